//! Validates the schema of a CRD version (`apiextensions/validation/validation.go`).

mod rules;

use fp_cel::program::CompileBudget;
use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};

use super::costs::{Cardinality, TotalCost};
use super::{defaults, structurality};
use crate::canceled;
use crate::structural::node::Node;
use crate::structural::types::Types;
use crate::structural::{Structural, UNSUPPORTED, check_size, for_each_child, is_set, validate};

/// Whether the version has a status subresource, which restricts the root of its schema.
#[derive(Clone, Copy)]
pub struct StatusSubresource {
    pub enabled: bool,
}

/// Whether to enforce the per-rule cost limit. It is skipped for schemas that were already
/// accepted.
#[derive(Clone, Copy, PartialEq)]
pub enum CostLimit {
    Enforce,
    Skip,
}

/// Options for [`validate_schema`].
#[derive(Clone, Copy)]
pub struct ValidationOptions<'a> {
    pub status: StatusSubresource,
    pub cost_limit: CostLimit,
    /// The compilation budget, shared by all versions of the CRD.
    pub budget: &'a CompileBudget,
}

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
/// Keywords that are forbidden at the root if the status subresource is enabled. Go checks the
/// first three before `type`.
const FORBIDDEN_AT_ROOT: [&str; 21] = [
    "id",
    "$schema",
    "$ref",
    "default",
    "enum",
    "maxProperties",
    "minProperties",
    "allOf",
    "oneOf",
    "anyOf",
    "not",
    "additionalProperties",
    "patternProperties",
    "dependencies",
    "additionalItems",
    "definitions",
    "x-kubernetes-embedded-resource",
    "x-kubernetes-int-or-string",
    "x-kubernetes-list-map-keys",
    "x-kubernetes-list-type",
    "x-kubernetes-map-type",
];
const ALLOWED_AT_ROOT: &str = "[Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum \
                       MaxLength MinLength Pattern MaxItems MinItems UniqueItems MultipleOf Required \
                       Items Properties ExternalDocs Example XPreserveUnknownFields XValidations]";

/// Validates the `openAPIV3Schema` located at `path`.
pub fn validate_schema(
    schema: &Value,
    options: ValidationOptions<'_>,
    path: &Path<'_>,
) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if let Err(detail) = check_size(schema) {
        errors.push(FieldError::invalid(path, "", detail));
        return errors;
    }
    let empty = Object::new();
    let root = schema.as_object().unwrap_or(&empty);
    if options.status.enabled {
        check_root(root, path, &mut errors);
    }
    if flag(root, "nullable") {
        errors.push(FieldError::forbidden(
            path.child("nullable"),
            "nullable cannot be true at the root",
        ));
    }
    let unsupported = first_unsupported(schema);
    let mut compiled = None;
    if unsupported.is_none() {
        let violations = structurality::validate(root, &options.budget.patterns, path);
        if violations.is_empty() {
            match Structural::compile_with_budget(schema, options.budget) {
                Ok(structural) => {
                    errors.extend(defaults::validate(
                        &structural,
                        options.budget.patterns.budget(),
                        path,
                    ));
                    compiled = errors.is_empty().then_some(structural);
                }
                Err(error) => errors.push(FieldError::invalid(path, "", error.to_string())),
            }
        }
        errors.extend(violations);
    }
    let cost_limit = options.cost_limit;
    let mut validator = SchemaValidator {
        cost_limit,
        errors: Vec::new(),
        cel_errors: Vec::new(),
        total_cost: TotalCost::default(),
    };
    // CEL rules are only checked if the schema is otherwise valid.
    let node = compiled.as_ref().map(Structural::root);
    validator.check_schema(root, true, Context { node, ..Context::default() }, path);
    errors.extend(validator.errors);
    errors.extend(validator.cel_errors);
    if compiled.is_some() {
        errors.extend(validator.total_cost.errors(path));
    }
    if let Some(key) = unsupported.filter(|_| errors.is_empty()) {
        let detail = format!("OpenAPIV3Schema '{key}' is not supported");
        errors.push(FieldError::invalid(path, "", detail));
    }
    errors
}

/// Returns the formats in `schema` that are not recognized and therefore not enforced.
pub fn unrecognized_formats(schema: &Value) -> Vec<String> {
    let mut formats = Vec::new();
    let mut stack = vec![schema];
    while let Some(schema) = stack.pop() {
        if let Some(format) = schema.get("format").and_then(Value::as_str).filter(|f| !f.is_empty())
        {
            let types = schema
                .get("type")
                .and_then(Value::as_str)
                .and_then(Types::parse)
                .unwrap_or_default();
            if validate::format::Format::parse(format, types).is_none() {
                formats.push(format.to_owned());
            }
        }
        for_each_child(schema, &mut |child| stack.push(child));
    }
    formats
}

fn flag(schema: &Object, key: &str) -> bool {
    schema.get(key) == Some(&Value::Bool(true))
}

fn text<'a>(schema: &'a Object, key: &str) -> &'a str {
    schema.get(key).and_then(Value::as_str).unwrap_or("")
}

/// Returns whether the value would decode to a non-zero Go value.
fn is_not_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(list) => !list.is_empty(),
        _ => true,
    }
}

fn has_non_zero(schema: &Object, key: &str) -> bool {
    schema.get(key).is_some_and(is_not_zero)
}

fn check_root(root: &Object, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    let kind = text(root, "type");
    let forbidden = |keys: &[&str]| keys.iter().any(|k| has_non_zero(root, k));
    let (before_type, after_type) = FORBIDDEN_AT_ROOT.split_at(3);
    if !forbidden(before_type) && !kind.is_empty() && kind != "object" {
        let detail = "only \"object\" is allowed as the type at the root of the schema if the status \
                   subresource is enabled";
        errors.push(FieldError::invalid(path.child("type"), kind, detail));
    } else if forbidden(before_type) || flag(root, "nullable") || forbidden(after_type) {
        let detail = format!(
            "only {ALLOWED_AT_ROOT} fields are allowed at the root of the schema if the status subresource is enabled"
        );
        errors.push(FieldError::invalid(path, Value::Object(root.clone()), detail));
    }
}

/// Returns the first keyword that prevents conversion to a structural schema.
fn first_unsupported(schema: &Value) -> Option<&'static str> {
    let mut stack = vec![schema];
    while let Some(schema) = stack.pop() {
        let object = schema.as_object()?;
        if object.get("items").is_some_and(Value::is_array) {
            return Some("items");
        }
        if let Some((_, name)) =
            UNSUPPORTED.into_iter().find(|(key, _)| object.get(*key).is_some_and(is_set))
        {
            return Some(name);
        }
        for_each_child(schema, &mut |child| {
            if child.is_object() {
                stack.push(child);
            }
        });
    }
    None
}

/// The state that a schema node inherits from its ancestors.
#[derive(Clone, Copy, Default)]
struct Context<'a> {
    inside_meta: bool,
    no_defaults_reason: Option<&'a str>,
    /// The compiled node. `None` inside `allOf`, `anyOf`, `oneOf` and `not`, where rules are not
    /// allowed.
    node: Option<&'a Node>,
    /// The maximum number of times this node can occur in one object.
    cardinality: Cardinality,
    /// The path of the outermost enclosing list whose old and new items cannot be correlated.
    uncorrelated: Option<&'a str>,
}

impl<'a> Context<'a> {
    /// Returns the context for a direct child of `schema`.
    fn for_child(self, schema: &Object, node: impl FnOnce(&'a Node) -> Option<&'a Node>) -> Self {
        let cardinality = self.cardinality.for_children(schema);
        Self { node: self.node.and_then(node), cardinality, ..self }
    }
}

struct SchemaValidator {
    cost_limit: CostLimit,
    errors: Vec<FieldError>,
    cel_errors: Vec<FieldError>,
    total_cost: TotalCost,
}

impl SchemaValidator {
    fn check_schema(&mut self, schema: &Object, root: bool, context: Context<'_>, path: &Path<'_>) {
        if canceled::is_set() {
            return;
        }
        let n_errors_before = self.errors.len();
        self.check_keywords(schema, context, path);
        self.check_children(schema, root, context, path);
        self.check_extensions(schema, path);
        self.check_list_type(schema, path);
        self.check_list_items(schema, path);
        self.check_rules(schema, context, n_errors_before, path);
    }

    fn forbid(&mut self, path: Path<'_>, detail: &str) {
        self.errors.push(FieldError::forbidden(path, detail));
    }

    fn check_keywords(&mut self, schema: &Object, context: Context<'_>, path: &Path<'_>) {
        let kind = text(schema, "type");
        if !kind.is_empty() && !TYPES.contains(&kind) {
            self.errors.push(FieldError::not_supported(path.child("type"), kind, &TYPES));
        }
        if let Some(reason) = context.no_defaults_reason.filter(|_| has_default(schema)) {
            self.forbid(path.child("default"), &format!("must not be set {reason}"));
        }
        for key in
            ["id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref"]
        {
            if has_non_zero(schema, key) {
                self.forbid(path.child(key), &format!("{key} is not supported"));
            }
        }
        if kind == "null" {
            self.forbid(
                path.child("type"),
                "type cannot be set to null, use nullable as an alternative",
            );
        }
        if schema.get("items").is_some_and(Value::is_array) {
            self.forbid(path.child("items"), "items must be a schema object and not an array");
        }
        if context.inside_meta && flag(schema, "x-kubernetes-embedded-resource") {
            let field_path = path.child("x-kubernetes-embedded-resource");
            self.forbid(field_path, "must not be used inside of resource meta");
        }
        if flag(schema, "uniqueItems") {
            let detail =
                "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
            self.forbid(path.child("uniqueItems"), detail);
        }
        let properties = schema.get("properties").and_then(Value::as_object);
        let additional =
            schema.get("additionalProperties").filter(|v| !v.is_null() && **v != Value::Bool(true));
        if additional.is_some() && properties.is_some_and(|p| !p.is_empty()) {
            let detail = "additionalProperties and properties are mutual exclusive";
            self.forbid(path.child("additionalProperties"), detail);
        }
    }

    fn check_children(
        &mut self,
        schema: &Object,
        root: bool,
        context: Context<'_>,
        path: &Path<'_>,
    ) {
        let object = |key: &str| schema.get(key).and_then(Value::as_object);
        if let Some(child) = object("additionalProperties") {
            let mut inner = context.for_child(schema, |node| node.additional.schema());
            if context.inside_meta {
                inner.no_defaults_reason =
                    Some("inside additionalProperties applying to object metadata");
            }
            self.check_schema(child, false, inner, &path.child("additionalProperties"));
        }
        let resource = root || flag(schema, "x-kubernetes-embedded-resource");
        let parent = path.child("properties");
        for (name, child) in object("properties").into_iter().flatten() {
            let Some(child) = child.as_object() else { continue };
            let reason = format!("in top-level {name}");
            let mut inner = context.for_child(schema, |node| node.property(name));
            if resource && matches!(&**name, "metadata" | "kind" | "apiVersion") {
                inner.inside_meta = true;
                if root {
                    inner.no_defaults_reason = Some(&reason);
                }
            }
            self.check_schema(child, false, inner, &parent.key(name));
        }
        let nested = Context { node: None, ..context };
        if let Some(child) = object("not") {
            self.check_schema(child, false, nested, &path.child("not"));
        }
        for key in ["allOf", "oneOf", "anyOf"] {
            let parent = path.child(key);
            let list = schema.get(key).and_then(Value::as_array).into_iter().flatten();
            for (i, child) in list.enumerate().filter_map(|(i, c)| Some((i, c.as_object()?))) {
                self.check_schema(child, false, nested, &parent.index(i));
            }
        }
        if let Some(child) = object("items") {
            let mut inner = context.for_child(schema, |node| node.items.as_deref());
            let list_path = path.to_string();
            if text(schema, "x-kubernetes-list-type") != "map" {
                inner.uncorrelated = inner.uncorrelated.or(Some(&list_path));
            }
            self.check_schema(child, false, inner, &path.child("items"));
        }
    }

    fn check_extensions(&mut self, schema: &Object, path: &Path<'_>) {
        const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
        const MAP_TYPE: &str = "x-kubernetes-map-type";
        if schema.get(PRESERVE) == Some(&Value::Bool(false)) {
            let field_path = path.child(PRESERVE);
            self.errors.push(FieldError::invalid(field_path, false, "must be true or undefined"));
        }
        let Some(map_type) = schema.get(MAP_TYPE).and_then(Value::as_str) else { return };
        let kind = text(schema, "type");
        if kind != "object" {
            let detail = "must be object if x-kubernetes-map-type is specified";
            self.errors.push(wrong_type(path, kind, detail));
        }
        if !matches!(map_type, "atomic" | "granular") {
            let field_path = path.child(MAP_TYPE);
            self.errors.push(FieldError::not_supported(
                field_path,
                map_type,
                &["atomic", "granular"],
            ));
        }
    }

    fn check_list_type(&mut self, schema: &Object, path: &Path<'_>) {
        const LIST_TYPE: &str = "x-kubernetes-list-type";
        let list_type = schema.get(LIST_TYPE).and_then(Value::as_str);
        let field_path = path.child(LIST_TYPE);
        let kind = text(schema, "type");
        let items = schema.get("items").and_then(Value::as_object);
        if list_type.is_some() && kind != "array" {
            let detail = "must be array if x-kubernetes-list-type is specified";
            self.errors.push(wrong_type(path, kind, detail));
        } else if let (Some("set"), Some(items)) = (list_type, items) {
            let parent = path.child("items");
            let detail = "must be atomic as item of a list with x-kubernetes-list-type=set";
            let inner = items.get(LIST_TYPE).cloned().unwrap_or_default();
            match text(items, "type") {
                "array" if !inner.is_null() && inner != "atomic" => {
                    self.errors.push(FieldError::invalid(parent.child(LIST_TYPE), inner, detail));
                }
                "object" if text(items, "x-kubernetes-map-type") != "atomic" => {
                    self.errors.push(FieldError::invalid(
                        parent.child("x-kubernetes-map-type"),
                        inner,
                        detail,
                    ));
                }
                _ => {}
            }
        }
        if let Some(other) = list_type.filter(|t| !matches!(*t, "atomic" | "set" | "map")) {
            self.errors.push(FieldError::not_supported(
                field_path,
                other,
                &["atomic", "set", "map"],
            ));
        }
        if has_non_zero(schema, "x-kubernetes-list-map-keys") && list_type != Some("map") {
            let detail = "must be map if x-kubernetes-list-map-keys is non-empty";
            self.errors.push(match list_type {
                None => FieldError::required(field_path, detail),
                Some(other) => FieldError::invalid(field_path, other, detail),
            });
        }
        if list_type == Some("map") {
            self.check_list_map(schema, items, path);
        }
    }

    fn check_list_map(&mut self, schema: &Object, items: Option<&Object>, path: &Path<'_>) {
        const KEYS: &str = "x-kubernetes-list-map-keys";
        let bad_value = schema.get(KEYS).cloned().unwrap_or_default();
        let keys: Vec<&str> = schema
            .get(KEYS)
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect();
        if keys.is_empty() {
            let detail = "must not be empty if x-kubernetes-list-type is map";
            self.errors.push(FieldError::required(path.child(KEYS), detail));
        }
        let Some(items) = items else {
            let detail = "must have a schema if x-kubernetes-list-type is map";
            self.errors.push(FieldError::required(path.child("items"), detail));
            return;
        };
        let parent = path.child("items");
        let kind = text(items, "type");
        if kind != "object" {
            let detail = "must be object if parent array's x-kubernetes-list-type is map";
            self.errors.push(FieldError::invalid(parent.child("type"), kind, detail));
            return;
        }
        let properties = items.get("properties").and_then(Value::as_object);
        let field_path = parent.child("properties");
        for (i, key) in keys.iter().enumerate() {
            match properties.and_then(|p| p.get(*key)) {
                Some(property) if matches!(property["type"].as_str(), Some("array" | "object")) => {
                    let detail =
                        "must be a scalar type if parent array's x-kubernetes-list-type is map";
                    let field_path = field_path.key(key);
                    self.errors.push(FieldError::invalid(field_path.child("type"), kind, detail));
                }
                Some(_) => {}
                None => {
                    let detail = "entries must all be names of item properties";
                    self.errors.push(FieldError::invalid(
                        path.child(KEYS),
                        bad_value.clone(),
                        detail,
                    ));
                }
            }
            if keys[..i].contains(key) {
                let detail = "must not contain duplicate entries";
                self.errors.push(FieldError::invalid(path.child(KEYS), bad_value.clone(), detail));
            }
        }
    }

    /// Checks that the items of set and map lists are not nullable, and that map keys always have a
    /// value.
    fn check_list_items(&mut self, schema: &Object, path: &Path<'_>) {
        let list_type = text(schema, "x-kubernetes-list-type");
        let Some(items) = schema.get("items").and_then(Value::as_object) else { return };
        if !matches!(list_type, "set" | "map") {
            return;
        }
        let parent = path.child("items");
        if flag(items, "nullable") {
            let detail = format!("cannot be nullable when x-kubernetes-list-type is {list_type}");
            self.forbid(parent.child("nullable"), &detail);
        }
        if list_type != "map" {
            return;
        }
        let string_list = |schema: &Object, key: &str| -> Vec<String> {
            let list = schema.get(key).and_then(Value::as_array).into_iter().flatten();
            list.filter_map(Value::as_str).map(str::to_owned).collect()
        };
        let required = string_list(items, "required");
        let field_path = parent.child("properties");
        for key in string_list(schema, "x-kubernetes-list-map-keys") {
            let property =
                items.get("properties").and_then(|p| p.get(&key)).and_then(Value::as_object);
            let Some(property) = property else { continue };
            let field_path = field_path.key(&key);
            if !required.contains(&key) && !has_default(property) {
                let detail = "this property is in x-kubernetes-list-map-keys, so it must have a default or \
                           be a required property";
                self.errors.push(FieldError::required(field_path.child("default"), detail));
            }
            if flag(property, "nullable") {
                let detail =
                    "this property is in x-kubernetes-list-map-keys, so it cannot be nullable";
                self.forbid(field_path.child("nullable"), detail);
            }
        }
    }
}

fn has_default(schema: &Object) -> bool {
    schema.get("default").is_some_and(|d| !d.is_null())
}

fn wrong_type(path: &Path<'_>, kind: &str, detail: &str) -> FieldError {
    let field_path = path.child("type");
    if kind.is_empty() {
        FieldError::required(field_path, detail)
    } else {
        FieldError::invalid(field_path, kind, detail)
    }
}

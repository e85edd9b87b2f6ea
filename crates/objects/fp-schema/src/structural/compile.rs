//! Compiles a JSON schema into a [`Node`] tree.
//!
//! The schema is either built in or has passed CRD validation, so keywords of the wrong type are
//! simply ignored. Constructs that structural schemas forbid are rejected.

use fp_cel::program::CompileBudget;
use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};

use super::cel::expressions;
use super::node::{
    Additional, Bound, Checks, DEPTH_MAX, ListType, NODES_MAX, Node, Pattern, Rule, RuleSet,
};
use super::types::Types;
use super::validate::enum_values::EnumValues;
use super::validate::format::Format;
use crate::canceled;

/// The JSON schema keywords that structural schemas forbid, each with its name in error messages
/// (`apiserver/schema/convert.go`).
pub const UNSUPPORTED: [(&str, &str); 7] = [
    ("id", "id"),
    ("$schema", "schema"),
    ("$ref", "$ref"),
    ("patternProperties", "patternProperties"),
    ("dependencies", "dependencies"),
    ("additionalItems", "additionalItems"),
    ("definitions", "definitions"),
];

pub fn compile(schema: &Value, budget: &CompileBudget) -> Result<Node, Error> {
    check_size(schema).map_err(|detail| Error(FieldError::invalid(Path::Root, "", detail)))?;
    let mut root = compile_node(schema, budget, &Path::Root)?;
    expressions::compile(&mut root, budget);
    Ok(root)
}

/// Checks the schema against [`MAX_DEPTH`] and [`NODES_MAX`] without recursing.
pub fn check_size(schema: &Value) -> Result<(), String> {
    let mut stack = vec![(schema, 1)];
    let mut nodes = 0;
    while let Some((schema, depth)) = stack.pop() {
        nodes += 1;
        if depth > DEPTH_MAX {
            return Err(format!("must not be nested deeper than {DEPTH_MAX} levels"));
        }
        if nodes > NODES_MAX {
            return Err(format!("must not have more than {NODES_MAX} subschemas"));
        }
        for_each_child(schema, &mut |child| stack.push((child, depth + 1)));
    }
    Ok(())
}

/// Calls `f` with each direct subschema.
pub fn for_each_child<'a>(schema: &'a Value, f: &mut dyn FnMut(&'a Value)) {
    let Some(schema) = schema.as_object() else { return };
    for key in ["items", "additionalProperties", "additionalItems", "not"] {
        match schema.get(key) {
            Some(Value::Array(list)) => list.iter().for_each(&mut *f),
            Some(child @ Value::Object(_)) => f(child),
            _ => {}
        }
    }
    for key in ["allOf", "anyOf", "oneOf"] {
        if let Some(list) = schema.get(key).and_then(Value::as_array) {
            list.iter().for_each(&mut *f);
        }
    }
    for key in ["properties", "patternProperties", "definitions", "dependencies"] {
        if let Some(map) = schema.get(key).and_then(Value::as_object) {
            map.values().for_each(&mut *f);
        }
    }
}

fn compile_node(schema: &Value, budget: &CompileBudget, path: &Path<'_>) -> Result<Node, Error> {
    if canceled::is_set() {
        return Err(Error(FieldError::internal(path, "canceled")));
    }
    let Some(schema) = schema.as_object() else { return Ok(Node::default()) };
    for (key, display_name) in UNSUPPORTED {
        if schema.get(key).is_some_and(is_set) {
            let detail = format!("OpenAPIV3Schema '{display_name}' is not supported");
            return Err(Error(FieldError::invalid(path, "", detail)));
        }
    }
    let mut node = Node {
        types: types(schema),
        nullable: flag(schema, "nullable"),
        preserve_unknown: flag(schema, "x-kubernetes-preserve-unknown-fields"),
        embedded: flag(schema, "x-kubernetes-embedded-resource"),
        list: list_type(schema),
        default: schema.get("default").filter(|v| !v.is_null()).cloned(),
        rules: rule_set(schema),
        ..Node::default()
    };
    node.format =
        schema.get("format").and_then(Value::as_str).and_then(|f| Format::parse(f, node.types));
    if let Some(items) = schema.get("items") {
        if items.is_array() {
            let detail = "OpenAPIV3Schema 'items' must be a schema, but is an array";
            return Err(Error(FieldError::invalid(path, "", detail)));
        }
        node.items = Some(Box::new(compile_node(items, budget, &path.child("items"))?));
    }
    if let Some(properties) = schema.get("properties").and_then(Value::as_object) {
        let parent = path.child("properties");
        let mut out = Vec::with_capacity(properties.len());
        for (name, child) in properties {
            out.push((name.as_str().into(), compile_node(child, budget, &parent.key(name))?));
        }
        out.sort_by(|(a, _): &(Box<str>, Node), (b, _)| a.cmp(b));
        node.properties = out.into();
    }
    node.additional = match schema.get("additionalProperties") {
        None | Some(Value::Null) => Additional::None,
        Some(Value::Bool(false)) => Additional::Forbidden,
        Some(child @ Value::Object(_)) => {
            let field_path = path.child("additionalProperties");
            Additional::Schema(Box::new(compile_node(child, budget, &field_path)?))
        }
        Some(_) => Additional::Any,
    };
    node.checks = compile_checks(schema, budget, path)?;
    node.has_rules = has_rules(&node);
    Ok(node)
}

fn compile_checks(
    schema: &Object,
    budget: &CompileBudget,
    path: &Path<'_>,
) -> Result<Option<Box<Checks>>, Error> {
    const KEYS: [&str; 16] = [
        "maximum",
        "minimum",
        "multipleOf",
        "maxLength",
        "minLength",
        "pattern",
        "maxItems",
        "minItems",
        "maxProperties",
        "minProperties",
        "required",
        "enum",
        "allOf",
        "anyOf",
        "oneOf",
        "not",
    ];
    if !KEYS.iter().any(|k| schema.contains_key(*k)) {
        return Ok(None);
    }
    let bound = |key, exclusive| {
        let value = schema.get(key).and_then(Value::as_f64)?;
        Some(Bound { value, exclusive: flag(schema, exclusive) })
    };
    let pattern = match schema.get("pattern").and_then(Value::as_str) {
        None | Some("") => None,
        Some(text) => {
            let regex = budget.patterns.compile(text).map_err(|detail| {
                let detail = format!("must be a valid regular expression, but isn't: {detail}");
                Error(FieldError::invalid(path.child("pattern"), text, detail))
            })?;
            Some(Pattern { text: text.into(), regex })
        }
    };
    let not = match schema.get("not") {
        Some(child @ Value::Object(_)) => {
            Some(Box::new(compile_nested(child, budget, &path.child("not"))?))
        }
        _ => None,
    };
    Ok(Some(Box::new(Checks {
        maximum: bound("maximum", "exclusiveMaximum"),
        minimum: bound("minimum", "exclusiveMinimum"),
        multiple_of: schema.get("multipleOf").and_then(Value::as_f64),
        max_length: integer(schema, "maxLength"),
        min_length: integer(schema, "minLength"),
        pattern,
        max_items: integer(schema, "maxItems"),
        min_items: integer(schema, "minItems"),
        max_properties: integer(schema, "maxProperties"),
        min_properties: integer(schema, "minProperties"),
        required: string_list(schema, "required"),
        enum_values: EnumValues::new(
            schema.get("enum").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default(),
        ),
        all_of: compile_junctor(schema, "allOf", budget, path)?,
        any_of: compile_junctor(schema, "anyOf", budget, path)?,
        one_of: compile_junctor(schema, "oneOf", budget, path)?,
        not,
    })))
}

fn compile_junctor(
    schema: &Object,
    key: &str,
    budget: &CompileBudget,
    path: &Path<'_>,
) -> Result<Box<[Node]>, Error> {
    let Some(list) = schema.get(key).and_then(Value::as_array) else {
        return Ok(Box::default());
    };
    let parent = path.child(key);
    list.iter()
        .enumerate()
        .map(|(i, child)| compile_nested(child, budget, &parent.index(i)))
        .collect()
}

/// Compiles a schema inside `allOf`, `anyOf`, `oneOf` or `not`, where CEL rules are forbidden.
fn compile_nested(schema: &Value, budget: &CompileBudget, path: &Path<'_>) -> Result<Node, Error> {
    let node = compile_node(schema, budget, path)?;
    if node.has_rules {
        let field_path = path.child("x-kubernetes-validations");
        return Err(Error(FieldError::forbidden(field_path, "must be empty to be structural")));
    }
    Ok(node)
}

fn rule_set(schema: &Object) -> Option<Box<RuleSet>> {
    let list = schema.get("x-kubernetes-validations").and_then(Value::as_array);
    let rule = |rule: &Value| {
        let text = |key| rule.get(key).and_then(Value::as_str).unwrap_or("");
        Rule {
            text: text("rule").trim().into(),
            message: text("message").trim().into(),
            message_expression: text("messageExpression").into(),
            reason: rule.get("reason").and_then(Value::as_str).map(Into::into),
            field_path: text("fieldPath").trim_start_matches('.').into(),
            optional_old_self: rule.get("optionalOldSelf") == Some(&Value::Bool(true)),
            program: None,
            message_program: None,
        }
    };
    let list = list.filter(|list| !list.is_empty())?.iter().map(rule).collect();
    Some(Box::new(RuleSet { decl: None, list }))
}

fn has_rules(node: &Node) -> bool {
    node.rules.is_some()
        || node.items.as_ref().is_some_and(|n| n.has_rules)
        || node.additional.schema().is_some_and(|n| n.has_rules)
        || node.properties.iter().any(|(_, n)| n.has_rules)
}

fn types(schema: &Object) -> Types {
    if flag(schema, "x-kubernetes-int-or-string") {
        return Types::INTEGER.union(Types::STRING);
    }
    schema.get("type").and_then(Value::as_str).and_then(Types::parse).unwrap_or_default()
}

fn list_type(schema: &Object) -> ListType {
    match schema.get("x-kubernetes-list-type").and_then(Value::as_str) {
        Some("set") => ListType::Set,
        Some("map") => ListType::Map(string_list(schema, "x-kubernetes-list-map-keys")),
        _ => ListType::Atomic,
    }
}

/// Returns whether a keyword is set. Go treats empty strings and maps as unset.
pub fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Object(map) => !map.is_empty(),
        _ => true,
    }
}

fn flag(schema: &Object, key: &str) -> bool {
    schema.get(key) == Some(&Value::Bool(true))
}

fn integer(schema: &Object, key: &str) -> Option<i64> {
    let value = schema.get(key)?;
    value.as_i64().or_else(|| value.as_f64().map(|f| f as i64))
}

fn string_list(schema: &Object, key: &str) -> Box<[Box<str>]> {
    let list = schema.get(key).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
}

/// A schema compilation error.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub FieldError);

impl Error {
    /// Returns the error reported for every object validated against the broken schema.
    pub(super) fn to_validation_error(&self) -> FieldError {
        FieldError::internal(
            Path::Root,
            format!("the schema of the resource cannot be used: {self}"),
        )
    }
}

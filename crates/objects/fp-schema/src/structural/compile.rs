//! From JSON to the compact tree. The schema has been through CRD validation or is our own: members
//! of a wrong type are read as absent, constructs that structural schemas forbid are refused.

use fp_cel::program::Effort;
use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};

use super::cel::expressions;
use super::node::{
    Additional, Bound, Checks, ListType, MAX_DEPTH, MAX_NODES, Node, Pattern, Rule, RuleSet,
};
use super::types::Types;
use super::validate::choices::Choices;
use super::validate::format::Format;
use crate::canceled;

/// Constructs of JSON schema that have no place in a structural schema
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

pub fn compile(schema: &Value, effort: &Effort) -> Result<Node, Error> {
    size(schema).map_err(|why| Error(FieldError::invalid(Path::Root, "", why)))?;
    let mut root = schema_node(schema, effort, &Path::Root)?;
    expressions::compile(&mut root, effort);
    Ok(root)
}

/// Whether the schema keeps to [`MAX_DEPTH`] and [`MAX_NODES`]; walks without recursion.
pub fn size(schema: &Value) -> Result<(), String> {
    let mut stack = vec![(schema, 1)];
    let mut nodes = 0;
    while let Some((schema, depth)) = stack.pop() {
        nodes += 1;
        if depth > MAX_DEPTH {
            return Err(format!("must not be nested deeper than {MAX_DEPTH} levels"));
        }
        if nodes > MAX_NODES {
            return Err(format!("must not have more than {MAX_NODES} properties"));
        }
        each_child(schema, &mut |child| stack.push((child, depth + 1)));
    }
    Ok(())
}

/// Calls `f` with every schema directly inside this one.
pub fn each_child<'a>(schema: &'a Value, f: &mut dyn FnMut(&'a Value)) {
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

fn schema_node(schema: &Value, effort: &Effort, path: &Path<'_>) -> Result<Node, Error> {
    if canceled::is_set() {
        return Err(Error(FieldError::internal(path, "canceled")));
    }
    let Some(schema) = schema.as_object() else { return Ok(Node::default()) };
    for (key, shown) in UNSUPPORTED {
        if schema.get(key).is_some_and(is_set) {
            let why = format!("OpenAPIV3Schema '{shown}' is not supported");
            return Err(Error(FieldError::invalid(path, "", why)));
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
            let why = "OpenAPIV3Schema 'items' must be a schema, but is an array";
            return Err(Error(FieldError::invalid(path, "", why)));
        }
        node.items = Some(Box::new(schema_node(items, effort, &path.child("items"))?));
    }
    if let Some(properties) = schema.get("properties").and_then(Value::as_object) {
        let up = path.child("properties");
        let mut out = Vec::with_capacity(properties.len());
        for (name, child) in properties {
            out.push((name.as_str().into(), schema_node(child, effort, &up.key(name))?));
        }
        out.sort_by(|(a, _): &(Box<str>, Node), (b, _)| a.cmp(b));
        node.properties = out.into();
    }
    node.additional = match schema.get("additionalProperties") {
        None | Some(Value::Null) => Additional::None,
        Some(Value::Bool(false)) => Additional::Forbidden,
        Some(child @ Value::Object(_)) => {
            let at = path.child("additionalProperties");
            Additional::Schema(Box::new(schema_node(child, effort, &at)?))
        }
        Some(_) => Additional::Any,
    };
    node.checks = value_checks(schema, effort, path)?;
    node.has_rules = has_rules(&node);
    Ok(node)
}

fn value_checks(
    schema: &Object,
    effort: &Effort,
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
            let regex = effort.patterns.compile(text).map_err(|why| {
                let why = format!("must be a valid regular expression, but isn't: {why}");
                Error(FieldError::invalid(path.child("pattern"), text, why))
            })?;
            Some(Pattern { text: text.into(), regex })
        }
    };
    let not = match schema.get("not") {
        Some(child @ Value::Object(_)) => {
            Some(Box::new(nested(child, effort, &path.child("not"))?))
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
        required: texts(schema, "required"),
        choices: Choices::new(
            schema.get("enum").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default(),
        ),
        all_of: junctor(schema, "allOf", effort, path)?,
        any_of: junctor(schema, "anyOf", effort, path)?,
        one_of: junctor(schema, "oneOf", effort, path)?,
        not,
    })))
}

fn junctor(
    schema: &Object,
    key: &str,
    effort: &Effort,
    path: &Path<'_>,
) -> Result<Box<[Node]>, Error> {
    let Some(list) = schema.get(key).and_then(Value::as_array) else {
        return Ok(Box::default());
    };
    let up = path.child(key);
    list.iter().enumerate().map(|(i, child)| nested(child, effort, &up.index(i))).collect()
}

/// A schema under a junctor, where rules have no place.
fn nested(schema: &Value, effort: &Effort, path: &Path<'_>) -> Result<Node, Error> {
    let node = schema_node(schema, effort, path)?;
    if node.has_rules {
        let at = path.child("x-kubernetes-validations");
        return Err(Error(FieldError::forbidden(at, "must be empty to be structural")));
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
            message_text: text("messageExpression").into(),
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
        Some("map") => ListType::Map(texts(schema, "x-kubernetes-list-map-keys")),
        _ => ListType::Atomic,
    }
}

/// Whether a member says anything: Go reads an empty string or map as absent.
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

fn texts(schema: &Object, key: &str) -> Box<[Box<str>]> {
    let list = schema.get(key).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
}

/// Why a schema does not compile.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub FieldError);

impl Error {
    /// What is wrong with every object of the schema.
    pub(super) fn broken(&self) -> FieldError {
        FieldError::internal(
            Path::Root,
            format!("the schema of the resource cannot be used: {self}"),
        )
    }
}

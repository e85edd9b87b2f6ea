//! Checks that a schema is structural (`apiserver/schema/validation.go`, `complete.go`).
//!
//! Every field must declare its type outside the logical junctors (`allOf`, `anyOf`, `oneOf` and
//! `not`), which may only add value constraints.

use fp_go::regexp::Patterns;
use fp_object::field::{FieldError, Path};
use fp_object::{Object, Value};
use serde_json::json;

use crate::canceled;

#[derive(Clone, Copy, PartialEq)]
enum Level {
    Root,
    Item,
    Field,
}

/// Returns the violations, sorted by message. `patterns` is shared by all schemas of a definition.
pub fn validate(schema: &Object, patterns: &Patterns, path: &Path<'_>) -> Vec<FieldError> {
    let mut violations = Violations { errors: Vec::new(), patterns };
    check_invariants(schema, Level::Root, path, &mut violations);
    let mut errors = violations.errors;
    check_completeness(schema, Some(schema), path, path, &mut errors);
    errors.sort_by_cached_key(FieldError::to_string);
    errors
}

/// The errors collected so far, and the cache used to compile patterns.
struct Violations<'a> {
    errors: Vec<FieldError>,
    patterns: &'a Patterns,
}

impl Violations<'_> {
    fn push(&mut self, error: FieldError) {
        self.errors.push(error);
    }
}

fn flag(schema: &Object, key: &str) -> bool {
    schema.get(key) == Some(&Value::Bool(true))
}

fn text<'a>(schema: &'a Object, key: &str) -> &'a str {
    schema.get(key).and_then(Value::as_str).unwrap_or("")
}

fn subschema<'a>(schema: &'a Object, key: &str) -> Option<&'a Object> {
    schema.get(key).and_then(Value::as_object)
}

/// Returns `additionalProperties` if it is a schema.
fn additional(schema: &Object) -> Option<&Object> {
    subschema(schema, "additionalProperties")
}

fn properties(schema: &Object) -> impl Iterator<Item = (&String, &Object)> {
    subschema(schema, "properties")
        .into_iter()
        .flatten()
        .filter_map(|(k, v)| Some((k, v.as_object()?)))
}

fn subschemas<'a>(schema: &'a Object, key: &str) -> impl Iterator<Item = (usize, &'a Object)> {
    let list = schema.get(key).and_then(Value::as_array).into_iter().flatten();
    list.enumerate().filter_map(|(i, v)| Some((i, v.as_object()?)))
}

fn check_invariants(
    schema: &Object,
    level: Level,
    path: &Path<'_>,
    violations: &mut Violations<'_>,
) {
    if canceled::is_set() {
        return;
    }
    let kind = text(schema, "type");
    match subschema(schema, "items") {
        Some(items) => check_invariants(items, Level::Item, &path.child("items"), violations),
        None if kind == "array" => {
            violations.push(FieldError::required(path.child("items"), "must be specified"));
        }
        None => {}
    }
    let parent = path.child("properties");
    for (name, child) in properties(schema) {
        check_invariants(child, Level::Field, &parent.key(name), violations);
    }
    let embedded = flag(schema, "x-kubernetes-embedded-resource");
    if schema.get("additionalProperties").is_some_and(|v| !v.is_null()) {
        let field_path = path.child("additionalProperties");
        if level == Level::Root {
            violations.push(FieldError::forbidden(field_path, "must not be used at the root"));
        }
        if let Some(child) = additional(schema) {
            check_invariants(child, Level::Field, &field_path, violations);
        }
        if embedded {
            let detail = "must not be used if x-kubernetes-embedded-resource is set";
            violations.push(FieldError::forbidden(field_path, detail));
        }
    }
    check_extensions(schema, path, violations);
    check_junctors(schema, level, path, violations);
    check_type(schema, kind, embedded, level, path, violations);
    check_metadata(schema, embedded, level, path, violations);
}

fn check_extensions(schema: &Object, path: &Path<'_>, violations: &mut Violations<'_>) {
    if !flag(schema, "x-kubernetes-int-or-string") {
        return;
    }
    for key in ["x-kubernetes-preserve-unknown-fields", "x-kubernetes-embedded-resource"] {
        if flag(schema, key) {
            let detail = "must be false if x-kubernetes-int-or-string is true";
            violations.push(FieldError::invalid(path.child(key), true, detail));
        }
    }
}

fn check_type(
    schema: &Object,
    kind: &str,
    embedded: bool,
    level: Level,
    path: &Path<'_>,
    violations: &mut Violations<'_>,
) {
    let field_path = path.child("type");
    let type_is_optional = flag(schema, "x-kubernetes-int-or-string")
        || flag(schema, "x-kubernetes-preserve-unknown-fields");
    if embedded && kind != "object" {
        let detail = "must be object if x-kubernetes-embedded-resource is true";
        violations.push(match kind {
            "" => FieldError::required(field_path, detail),
            kind => FieldError::invalid(field_path, kind, detail),
        });
    } else if kind.is_empty() && !type_is_optional {
        let detail = match level {
            Level::Root => "must not be empty at the root",
            Level::Item => "must not be empty for specified array items",
            Level::Field => "must not be empty for specified object fields",
        };
        violations.push(FieldError::required(field_path, detail));
    }
    if level == Level::Root && !kind.is_empty() && kind != "object" {
        violations.push(FieldError::invalid(field_path, kind, "must be object at the root"));
    }
}

/// Checks the types of `apiVersion`, `kind` and `metadata`. At the root, `metadata` may only
/// constrain `name` and `generateName`.
fn check_metadata(
    schema: &Object,
    embedded: bool,
    level: Level,
    path: &Path<'_>,
    violations: &mut Violations<'_>,
) {
    let resource = level == Level::Root || embedded;
    let parent = path.child("properties");
    let names = subschema(schema, "properties");
    let property = |name: &str| names.and_then(|p| subschema(p, name));
    for name in ["kind", "apiVersion"] {
        let Some(child) = property(name).filter(|c| resource && text(c, "type") != "string") else {
            continue;
        };
        let field_path = parent.key(name);
        violations.push(FieldError::invalid(
            field_path.child("type"),
            text(child, "type"),
            "must be string",
        ));
    }
    if let Some(child) = property("metadata") {
        let field_path = parent.key("metadata");
        if resource && text(child, "type") != "object" {
            violations.push(FieldError::invalid(
                field_path.child("type"),
                text(child, "type"),
                "must be object",
            ));
        }
        if level == Level::Root && !is_plain_metadata(child) {
            let detail = "must not specify anything other than name and generateName, but metadata is \
                       implicitly specified";
            violations.push(FieldError::forbidden(field_path, detail));
        }
    }
    let empty = names.is_none_or(Object::is_empty);
    if embedded && !flag(schema, "x-kubernetes-preserve-unknown-fields") && empty {
        let detail = "must not be empty if x-kubernetes-embedded-resource is true without \
                   x-kubernetes-preserve-unknown-fields";
        violations.push(FieldError::required(parent, detail));
    }
}

fn is_plain_metadata(schema: &Object) -> bool {
    schema.iter().all(|(key, value)| match &**key {
        "type" | "default" => true,
        "properties" => {
            value.as_object().is_none_or(|p| p.keys().all(|k| k == "name" || k == "generateName"))
        }
        _ => match value {
            Value::Null | Value::Bool(false) => true,
            Value::String(text) => text.is_empty(),
            Value::Array(list) => list.is_empty(),
            _ => false,
        },
    })
}

/// Returns whether `list` is the `anyOf` of `x-kubernetes-int-or-string`, the only junctor that may
/// specify types.
fn is_int_or_string(list: Option<&Value>) -> bool {
    list.is_some_and(|list| *list == json!([{"type": "integer"}, {"type": "string"}]))
}

fn check_junctors(schema: &Object, level: Level, path: &Path<'_>, violations: &mut Violations<'_>) {
    let skip_any_of = is_int_or_string(schema.get("anyOf"));
    check_value_validations(schema, skip_any_of, level, path, violations);
}

fn check_value_validations(
    schema: &Object,
    skip_any_of: bool,
    level: Level,
    path: &Path<'_>,
    violations: &mut Violations<'_>,
) {
    if !skip_any_of {
        let parent = path.child("anyOf");
        for (i, child) in subschemas(schema, "anyOf") {
            check_nested(child, false, level, &parent.index(i), violations);
        }
    }
    let parent = path.child("allOf");
    for (i, child) in subschemas(schema, "allOf") {
        let skip = i == 0 && is_int_or_string(child.get("anyOf"));
        check_nested(child, skip, level, &parent.index(i), violations);
    }
    let parent = path.child("oneOf");
    for (i, child) in subschemas(schema, "oneOf") {
        check_nested(child, false, level, &parent.index(i), violations);
    }
    if let Some(child) = subschema(schema, "not") {
        check_nested(child, false, level, &path.child("not"), violations);
    }
    let text = text(schema, "pattern");
    // An exhausted budget has already been reported.
    if text.is_empty() || violations.patterns.budget().is_exhausted() {
        return;
    }
    if let Err(detail) = violations.patterns.compile(text) {
        let detail = format!("must be a valid regular expression, but isn't: {detail}");
        violations.push(FieldError::invalid(path.child("pattern"), text, detail));
    }
}

/// Checks that a schema inside a junctor only constrains values and does not define structure.
fn check_nested(
    schema: &Object,
    skip_any_of: bool,
    level: Level,
    path: &Path<'_>,
    violations: &mut Violations<'_>,
) {
    check_value_validations(schema, skip_any_of, level, path, violations);
    if let Some(items) = subschema(schema, "items") {
        check_nested(items, false, level, &path.child("items"), violations);
    }
    let parent = path.child("properties");
    for (name, child) in properties(schema) {
        check_nested(child, false, Level::Field, &parent.key(name), violations);
    }
    const FORBIDDEN: [(&str, &str); 13] = [
        ("type", "must be empty to be structural"),
        ("additionalProperties", "must be undefined to be structural"),
        ("default", "must be undefined to be structural"),
        ("title", "must be empty to be structural"),
        ("description", "must be empty to be structural"),
        ("nullable", "must be false to be structural"),
        ("x-kubernetes-preserve-unknown-fields", "must be false to be structural"),
        ("x-kubernetes-embedded-resource", "must be false to be structural"),
        ("x-kubernetes-int-or-string", "must be false to be structural"),
        ("x-kubernetes-list-map-keys", "must be empty to be structural"),
        ("x-kubernetes-list-type", "must be undefined to be structural"),
        ("x-kubernetes-map-type", "must be undefined to be structural"),
        ("x-kubernetes-validations", "must be empty to be structural"),
    ];
    for (key, detail) in FORBIDDEN {
        let set = match schema.get(key) {
            None | Some(Value::Null | Value::Bool(false)) => false,
            Some(Value::String(text)) => !text.is_empty(),
            Some(Value::Array(list)) => !list.is_empty(),
            Some(_) => true,
        };
        if set {
            violations.push(FieldError::forbidden(path.child(key), detail));
        }
    }
    if subschema(schema, "properties").is_some_and(|p| p.contains_key("metadata")) {
        violations.push(FieldError::forbidden(
            parent.key("metadata"),
            "must not be specified in a nested context",
        ));
    }
}

/// Checks that every field constrained by a junctor is also specified outside of it.
fn check_completeness(
    schema: &Object,
    structure: Option<&Object>,
    at: &Path<'_>,
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    if let Some(child) = subschema(schema, "not") {
        check_nested_completeness(child, structure, at, &path.child("not"), errors);
    }
    for key in ["allOf", "anyOf", "oneOf"] {
        let parent = path.child(key);
        for (i, child) in subschemas(schema, key) {
            check_nested_completeness(child, structure, at, &parent.index(i), errors);
        }
    }
}

fn check_nested_completeness(
    schema: &Object,
    structure: Option<&Object>,
    at: &Path<'_>,
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    let Some(outer) = structure else {
        errors.push(FieldError::required(at, format!("because it is defined in {path}")));
        return;
    };
    check_completeness(schema, structure, at, path, errors);
    if let Some(items) = subschema(schema, "items") {
        check_nested_completeness(
            items,
            subschema(outer, "items"),
            &at.child("items"),
            &path.child("items"),
            errors,
        );
    }
    let (outer_properties, nested_properties) = (at.child("properties"), path.child("properties"));
    for (name, child) in properties(schema) {
        let structure = subschema(outer, "properties").and_then(|p| subschema(p, name));
        check_nested_completeness(
            child,
            structure,
            &outer_properties.key(name),
            &nested_properties.key(name),
            errors,
        );
    }
}

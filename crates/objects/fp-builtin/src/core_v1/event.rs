//! Events in the core and `events.k8s.io` groups (`pkg/registry/core/event`,
//! `pkg/apis/core/validation/events.go`).
//!
//! Both groups serve the same stored objects. `events.k8s.io` renames some fields (see [`to_core`]
//! and [`from_core`]) and validates more strictly.

use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::{Object, Value, names, object_meta};
use fp_schema::Strategy;

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

const REPORTING_INSTANCE_MAX: usize = 128;
const ACTION_MAX: usize = 128;
const REASON_MAX: usize = 128;
const NOTE_MAX: usize = 1024;

const API_VERSION: &str = "events.k8s.io/v1";

/// The fields whose names differ, as (`events.k8s.io` name, core name).
const RENAMED: [(&str, &str); 7] = [
    ("regarding", "involvedObject"),
    ("note", "message"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
    ("reportingController", "reportingComponent"),
];

pub const CORE_STRATEGY: Strategy = Strategy {
    validate: |object| validate_common(object, "reportingComponent"),
    validate_update: |object, _, _| validate_common(object, "reportingComponent"),
    field_labels: &[
        "involvedObject.kind",
        "involvedObject.namespace",
        "involvedObject.name",
        "involvedObject.uid",
        "involvedObject.apiVersion",
        "involvedObject.resourceVersion",
        "involvedObject.fieldPath",
        "reason",
        "reportingComponent",
        "source",
        "type",
    ],
    field_value,
    allow_create_on_update: true,
    ..DEFAULT_STRATEGY
};

pub const EVENTS_GROUP_STRATEGY: Strategy = Strategy {
    validate: |object| validate_strict(&clone_as_core(object)),
    validate_update: |object, old, _| {
        validate_strict_update(&clone_as_core(object), &clone_as_core(old))
    },
    field_labels: &[
        "regarding.kind",
        "regarding.namespace",
        "regarding.name",
        "regarding.uid",
        "regarding.apiVersion",
        "regarding.resourceVersion",
        "regarding.fieldPath",
        "reason",
        "reportingController",
        "type",
    ],
    field_value,
    allow_create_on_update: true,
    ..DEFAULT_STRATEGY
};

/// Converts an `events.k8s.io/v1` event to a core event, the storage format.
pub fn to_core(object: &mut Object) {
    rename(object, "v1", |(events, core)| (events, core));
}

/// Converts a core event to `events.k8s.io/v1`.
pub fn from_core(object: &mut Object) {
    rename(object, API_VERSION, |(events, core)| (core, events));
}

/// Translates a core field name to the name used by the object's API group.
pub fn field_name(object: &Object, core: &'static str) -> &'static str {
    let renamed = RENAMED.iter().find(|(_, name)| *name == core);
    match renamed {
        Some((events, _)) if object.api_version() == API_VERSION => events,
        _ => core,
    }
}

fn rename(
    object: &mut Object,
    api_version: &str,
    order: fn((&'static str, &'static str)) -> (&'static str, &'static str),
) {
    for (from, to) in RENAMED.map(order) {
        if let Some(value) = object.remove(from) {
            object.insert(to.into(), value);
        }
    }
    object.insert("apiVersion".into(), api_version.into());
}

fn clone_as_core(object: &Object) -> Object {
    let mut core = object.clone();
    to_core(&mut core);
    core
}

fn field_value(object: &Object, label: &str) -> String {
    if label == "source" {
        let component = rules::text(object, &[field_name(object, "source"), "component"]);
        let fallback = rules::text(object, &[field_name(object, "reportingComponent")]);
        return if component.is_empty() { fallback } else { component }.to_owned();
    }
    // A field selector from one group may be evaluated against an object from the other.
    let (head, rest) = label.split_once('.').unwrap_or((label, ""));
    let renamed = RENAMED.iter().find(|(events, core)| *events == head || *core == head);
    let head = renamed.map_or(head, |(_, core)| field_name(object, core));
    let path: &[&str] = if rest.is_empty() { &[head] } else { &[head, rest] };
    rules::text(object, path).to_owned()
}

fn validate_common(event: &Object, controller_field: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let namespace = event.namespace();
    let involved = rules::text(event, &["involvedObject", "namespace"]);
    let is_new_style = event.get("eventTime").is_some_and(|t| !t.is_null());
    let namespace_matches = match (is_new_style, involved.is_empty()) {
        (false, true) => matches!(namespace, "" | "default"),
        (false, false) => namespace == involved,
        (true, true) => matches!(namespace, "default" | "kube-system"),
        (true, false) => true,
    };
    if !namespace_matches {
        let detail = "does not match event.namespace";
        errors.push(FieldError::invalid("involvedObject.namespace", involved, detail));
    }
    if is_new_style {
        validate_new_style(event, controller_field, &mut errors);
    }
    for message in names::dns1123_subdomain_errors(namespace) {
        errors.push(FieldError::invalid("namespace", namespace, message));
    }
    errors
}

/// Validates the fields that are required when `eventTime` is set.
fn validate_new_style(event: &Object, controller_field: &str, errors: &mut Vec<FieldError>) {
    let controller = rules::text(event, &["reportingComponent"]);
    if controller.is_empty() {
        errors.push(FieldError::required(controller_field, ""));
    }
    for message in names::qualified_name_errors(controller) {
        errors.push(FieldError::invalid(controller_field, controller, message));
    }
    let limits = [
        ("reportingInstance", REPORTING_INSTANCE_MAX),
        ("action", ACTION_MAX),
        ("reason", REASON_MAX),
    ];
    for (field, max) in limits {
        let text = rules::text(event, &[field]);
        if text.is_empty() {
            errors.push(FieldError::required(field, ""));
        }
        validate_length(field, text, max, errors);
    }
    validate_length("message", rules::text(event, &["message"]), NOTE_MAX, errors);
}

fn validate_length(field: &str, text: &str, max: usize, errors: &mut Vec<FieldError>) {
    if text.len() > max {
        let detail = format!("can have at most {max} characters");
        errors.push(FieldError::invalid(field, "", detail));
    }
}

/// Applies the `events.k8s.io/v1` rules to an event that has been converted to the core group.
fn validate_strict(event: &Object) -> Vec<FieldError> {
    let mut errors = validate_common(event, "reportingController");
    errors.extend(rules::validate_meta(event, true, names::validate_subdomain_name));
    validate_series(event, &mut errors);
    let is_set = |field: &str| event.get(field).is_some_and(|v| !v.is_null());
    if !is_set("eventTime") {
        errors.push(FieldError::required("eventTime", ""));
    }
    let event_type = rules::text(event, &["type"]);
    if event_type != "Normal" && event_type != "Warning" {
        errors.push(FieldError::invalid("type", "", format!("has invalid value: {event_type}")));
    }
    let has_source =
        ["component", "host"].iter().any(|m| !rules::text(event, &["source", m]).is_empty());
    let has_count = event.get("count").and_then(Value::as_i64).unwrap_or(0) != 0;
    for (field, set) in [
        ("firstTimestamp", is_set("firstTimestamp")),
        ("lastTimestamp", is_set("lastTimestamp")),
        ("count", has_count),
        ("source", has_source),
    ] {
        if set {
            errors.push(FieldError::invalid(field, "", "needs to be unset"));
        }
    }
    errors
}

fn validate_series(event: &Object, errors: &mut Vec<FieldError>) {
    let Some(series) = event.get("series").and_then(Value::as_object) else { return };
    if series.get("count").and_then(Value::as_i64).unwrap_or(0) < 2 {
        errors.push(FieldError::invalid("series.count", "", "should be at least 2"));
    }
    if series.get("lastObservedTime").is_none_or(Value::is_null) {
        errors.push(FieldError::required("series.lastObservedTime", ""));
    }
}

fn validate_strict_update(event: &Object, old: &Object) -> Vec<FieldError> {
    let mut errors = validate_common(event, "reportingController");
    errors.extend(rules::validate_meta_update(event, old));
    if event.get("series") != old.get("series") {
        validate_series(event, &mut errors);
    }
    for field in [
        "involvedObject",
        "reason",
        "message",
        "source",
        "firstTimestamp",
        "lastTimestamp",
        "count",
        "type",
        "eventTime",
        "action",
        "related",
        "reportingComponent",
        "reportingInstance",
    ] {
        if event.get(field) != old.get(field) {
            let bad = event.get(field).cloned().unwrap_or(Value::Null);
            let path = if field == "reportingComponent" { "reportingController" } else { field };
            errors.push(FieldError::invalid(path, bad, object_meta::IMMUTABLE));
        }
    }
    errors
}

//! Reads and writes the conditions in the status of a CRD.

use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

/// The `status`, `reason` and `message` of a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    pub status: bool,
    pub reason: String,
    pub message: String,
}

impl Condition {
    pub(super) fn new(status: bool, reason: &str, message: impl Into<String>) -> Self {
        Self { status, reason: reason.into(), message: message.into() }
    }
}

pub(super) fn remove_condition(crd: &mut Object, kind: &str) {
    let status = crd.map_mut(&["status"]);
    if let Some(Value::Array(list)) = status.get_mut("conditions") {
        list.retain(|condition| condition["type"] != kind);
    }
}

/// Sets a condition. `lastTransitionTime` is only updated if the status changes.
pub fn set_condition(crd: &mut Object, kind: &str, condition: &Condition, now: &str) {
    let status = if condition.status { "True" } else { "False" };
    let mut new = json!({
        "type": kind, "status": status, "reason": condition.reason, "message": condition.message,
        "lastTransitionTime": now,
    });
    let list = crd.map_mut(&["status"]).entry("conditions").or_insert_with(|| json!([]));
    if !list.is_array() {
        *list = json!([]);
    }
    let list = list.as_array_mut().expect("set to an array above");
    match list.iter_mut().find(|c| c["type"] == kind) {
        None => list.push(new),
        Some(old) => {
            if old["status"] == status && old["lastTransitionTime"].is_string() {
                new["lastTransitionTime"] = old["lastTransitionTime"].clone();
            }
            if let Some(generation) = old.get("observedGeneration") {
                new["observedGeneration"] = generation.clone();
            }
            *old = new;
        }
    }
}

pub fn is_condition_true(crd: &Object, kind: &str) -> bool {
    let list = crd.at(&["status", "conditions"]).and_then(Value::as_array);
    list.into_iter().flatten().any(|c| c["type"] == kind && c["status"] == "True")
}

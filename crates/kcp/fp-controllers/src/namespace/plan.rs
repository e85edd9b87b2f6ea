//! Computes the conditions and finalizers of a terminating namespace.

use fp_base::ClusterName;
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

use crate::content::RemainingContent;
use crate::context::{CollectionRef, cluster_scoped, gvr};

const FINALIZER: &str = "kubernetes";

pub fn target(cluster: &ClusterName) -> CollectionRef {
    cluster_scoped(cluster, gvr::namespaces())
}

/// Returns the namespace with conditions describing the remaining content, or `None` if nothing
/// changed. An empty namespace needs no conditions, because it is removed immediately.
pub fn with_remaining_conditions(
    namespace: &Object,
    remaining: &RemainingContent,
    now: &str,
) -> Option<Object> {
    if remaining.is_empty() {
        return None;
    }
    let mut new = namespace.clone();
    let mut changed = false;
    let candidates = [
        ("NamespaceContentRemaining", "SomeResourcesRemain", remaining.resources_message()),
        (
            "NamespaceFinalizersRemaining",
            "SomeFinalizersRemain",
            remaining.finalizers_message("namespace"),
        ),
        ("NamespaceDeletionContentFailure", "ContentDeletionFailed", remaining.error_message()),
    ];
    for (kind, reason, message) in candidates.into_iter().filter_map(|(k, r, m)| Some((k, r, m?))) {
        let status = new.map_mut(&["status"]);
        let list = status.entry("conditions").or_insert_with(|| Value::Array(Vec::new()));
        let Some(list) = list.as_array_mut() else { continue };
        if list.iter().any(|c| c["type"] == kind && c["message"] == message.as_str()) {
            continue;
        }
        list.retain(|c| c["type"] != kind);
        list.push(json!({
            "type": kind, "status": "True", "reason": reason, "message": message, "lastTransitionTime": now,
        }));
        changed = true;
    }
    changed.then_some(new)
}

pub fn has_other_finalizers(namespace: &Object) -> bool {
    let spec_finalizers = namespace.at(&["spec", "finalizers"]).and_then(Value::as_array);
    !namespace.finalizers().is_empty()
        || spec_finalizers.into_iter().flatten().any(|f| f != FINALIZER)
}

/// Returns a copy of the namespace without the `kubernetes` finalizer.
pub fn without_finalizer(namespace: &Object) -> Object {
    let mut new = namespace.clone();
    let spec = new.map_mut(&["spec"]);
    if let Some(Value::Array(list)) = spec.get_mut("finalizers") {
        list.retain(|f| f != FINALIZER);
    }
    new
}

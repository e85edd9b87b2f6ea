//! Maps ownership of the replica count between the managed fields of an object and those of its
//! Scale.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use fp_apply::scale::{API_VERSION, ReplicasPaths};
use fp_apply::updater::Updater;
use fp_apply::{ConvertError, Element, FieldManager, ManagedFields, managed};
use fp_go::time;
use fp_object::Object;
use fp_object::status::Status;
use fp_schema::Scale;
use fp_schema::merge::Schema;
use serde_json::json;

use crate::resolved_request::ResolvedRequest;
use crate::write::fields::apply_error_status;
use crate::write::replicas::split_path;

/// The merge schema of an `autoscaling/v1` Scale.
static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let number = json!({"type": "integer"});
    let status = json!({"replicas": number, "selector": {"type": "string"}});
    let properties = json!({
        "spec": {"type": "object", "properties": {"replicas": number}},
        "status": {"type": "object", "properties": status},
    });
    let schema = json!({"type": "object", "properties": properties});
    Schema::custom(&schema, &fp_builtin::merge::component)
});

fn decode_managers(object: &Object) -> ManagedFields {
    let entries = managed::entries(object).map_or(&[][..], Vec::as_slice);
    ManagedFields::decode(entries).unwrap_or_default()
}

fn replicas_path(scale: &Scale) -> Vec<Element> {
    split_path(&scale.spec_replicas).into_iter().map(Element::field).collect()
}

/// Returns the path of the replica count for each apiVersion.
fn replicas_paths(resolved: &ResolvedRequest<'_>) -> BTreeMap<String, Option<Vec<Element>>> {
    let versions = resolved.info.versions.iter();
    versions
        .map(|v| (resolved.info.api_version(&v.name), v.scale.as_ref().map(replicas_path)))
        .collect()
}

/// Copies the managers of the object's replica count to its Scale.
pub fn copy_to_scale(resolved: &ResolvedRequest<'_>, object: &Object, scale: &mut Object) {
    let (replicas, api_version) =
        (replicas_paths(resolved), resolved.info.api_version(&resolved.version.name));
    let paths = ReplicasPaths { api_version: &api_version, replicas: &replicas };
    paths.to_scale(&decode_managers(object)).encode_into(scale);
}

/// Copies the managers from an updated Scale back to the current object.
pub fn copy_to_parent(resolved: &ResolvedRequest<'_>, scale: &Object, object: &mut Object) {
    let (replicas, api_version) =
        (replicas_paths(resolved), resolved.info.api_version(&resolved.version.name));
    let paths = ReplicasPaths { api_version: &api_version, replicas: &replicas };
    paths.to_parent(&decode_managers(object), decode_managers(scale)).encode_into(object);
}

/// Records the manager's changes in the managed fields of the new Scale.
pub fn record_update(old: &Object, new: &mut Object, manager: &str) {
    with_field_manager(|fields| fields.update(old, new, manager));
}

/// Merges an applied configuration into a Scale.
pub fn apply(old: &Object, config: &Object, manager: &str, force: bool) -> Result<Object, Status> {
    with_field_manager(|fields| fields.apply(old, config, manager, force))
        .map_err(apply_error_status)
}

fn with_field_manager<T>(f: impl FnOnce(FieldManager<'_>) -> T) -> T {
    let empty = || {
        let mut empty = Object::new();
        empty.insert("apiVersion".into(), API_VERSION.into());
        empty.insert("kind".into(), "Scale".into());
        empty
    };
    f(FieldManager {
        updater: Updater {
            api_version: API_VERSION,
            schema: &|version| (version == API_VERSION).then_some(&*SCHEMA),
            convert: &|_, to| Err(ConvertError(format!("there is no version {to} of Scale"))),
            reset: &[],
        },
        kind_name: "Scale",
        subresource: "scale",
        empty: &empty,
        now: &time::now(),
    })
}

//! Managed fields of a Scale: the object's, as far as they are about the number of replicas.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use fp_apply::scale::{API_VERSION, Paths};
use fp_apply::updater::Kind;
use fp_apply::{ConvertError, Element, FieldManager, Managed, managed};
use fp_go::time;
use fp_object::Object;
use fp_object::status::Status;
use fp_schema::Scale;
use fp_schema::merge::Schema;
use serde_json::json;

use crate::target::Target;
use crate::write::fields::refused;
use crate::write::replicas::keys;

/// `autoscaling/v1` Scale.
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

fn of(object: &Object) -> Managed {
    let entries = managed::entries(object).map_or(&[][..], Vec::as_slice);
    Managed::decode(entries).unwrap_or_default()
}

fn path(scale: &Scale) -> Vec<Element> {
    keys(&scale.spec_replicas).into_iter().map(Element::field).collect()
}

/// By apiVersion, where the replicas stand.
fn replicas(target: &Target<'_>) -> BTreeMap<String, Option<Vec<Element>>> {
    let versions = target.info.versions.iter();
    versions.map(|v| (target.info.api_version(&v.name), v.scale.as_ref().map(path))).collect()
}

/// Shows in a Scale who manages the object's replicas.
pub fn show(target: &Target<'_>, object: &Object, scale: &mut Object) {
    let (replicas, api_version) = (replicas(target), target.info.api_version(&target.version.name));
    let paths = Paths { api_version: &api_version, replicas: &replicas };
    paths.to_scale(&of(object)).encode_into(scale);
}

/// Notes in the object what the write of its Scale has changed: `object` is the current one.
pub fn keep(target: &Target<'_>, scale: &Object, object: &mut Object) {
    let (replicas, api_version) = (replicas(target), target.info.api_version(&target.version.name));
    let paths = Paths { api_version: &api_version, replicas: &replicas };
    paths.to_parent(&of(object), of(scale)).encode_into(object);
}

/// Notes in a new Scale what the manager changes by it.
pub fn note(old: &Object, new: &mut Object, manager: &str) {
    with(|fields| fields.update(old, new, manager));
}

/// The Scale with a configuration applied.
pub fn apply(old: &Object, config: &Object, manager: &str, force: bool) -> Result<Object, Status> {
    with(|fields| fields.apply(old, config, manager, force)).map_err(refused)
}

fn with<T>(f: impl FnOnce(FieldManager<'_>) -> T) -> T {
    let empty = || {
        let mut empty = Object::new();
        empty.insert("apiVersion".into(), API_VERSION.into());
        empty.insert("kind".into(), "Scale".into());
        empty
    };
    f(FieldManager {
        kind: Kind {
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

//! Builds one OpenAPI v3 document per group-version of a cluster. kubectl uses these for
//! validation, `apply` and `explain` (`kube-openapi/pkg/builder3`,
//! `apiextensions/pkg/controller/openapi/builder`).
//!
//! CRDs keep their own descriptions. Descriptions of Kubernetes types come from [`docs`] and are
//! omitted where it has none.

pub mod docs;
mod listing;
mod names;
mod paths;
mod schema;
pub mod v2;

use std::collections::{BTreeMap, BTreeSet};

use fp_base::Gv;
use fp_object::{Object, Value, json};
use serde_json::json;
use sha2::{Digest, Sha512};

pub use self::listing::Listing;
use self::names::{META_V1, PREFIX};
pub use self::names::{component_name, path_of};
use crate::resource::SchemaSource;
use crate::{ResourceInfo, canceled};

/// Builds the JSON document for a group-version. `infos` lists the cluster's resources, of which
/// only those served in `gv` are included. `component` looks up built-in schemas by name.
pub fn document(
    gv: &Gv,
    infos: &[&ResourceInfo],
    component: &dyn Fn(&str) -> Option<Value>,
) -> Vec<u8> {
    let mut document = Document::default();
    let mut builtin = false;
    for info in infos.iter().filter(|i| i.gr.group == gv.group) {
        let Some(version) = info.version(&gv.version).filter(|v| v.served) else { continue };
        if canceled::is_set() {
            break;
        }
        let (mut paths, mut schemas) = (Object::new(), Object::new());
        match &version.openapi {
            SchemaSource::Builtin(_) => builtin = true,
            SchemaSource::Crd(schema) => schema::insert(info, version, Some(schema), &mut schemas),
            SchemaSource::None if info.is_builtin() => continue,
            SchemaSource::None => schema::insert(info, version, None, &mut schemas),
        }
        paths::insert(gv, info, version, &mut paths);
        document.add(paths, schemas);
    }
    if builtin {
        let mut paths = Object::new();
        paths::insert_root(gv, &mut paths);
        document.add(paths, Object::new());
        return document.finish(&builtin_info(), component);
    }
    let info = json!({"title": "Kubernetes CRD Swagger", "version": "v0.1.0"});
    document.finish(&info, &|name| {
        let mut schema = component(name)?;
        if name.strip_prefix(META_V1) == Some(".DeleteOptions") {
            trim_delete_options(&mut schema);
        }
        Some(schema)
    })
}

/// A document whose parts are serialized as soon as they are complete. A cluster may serve
/// thousands of resources, which would take ten times as much memory as `Value`s.
#[derive(Default)]
struct Document {
    paths: BTreeMap<String, Vec<u8>>,
    schemas: BTreeMap<String, Vec<u8>>,
    /// The components that the parts refer to.
    referenced: BTreeSet<String>,
}

impl Document {
    fn add(&mut self, paths: Object, schemas: Object) {
        for (parts, into) in [(paths, &mut self.paths), (schemas, &mut self.schemas)] {
            for (name, part) in parts {
                collect_references(&part, &mut self.referenced);
                into.insert(name, json::to_vec(&part));
            }
        }
    }

    /// Adds the referenced built-in components and serializes the document.
    fn finish(mut self, info: &Value, component: &dyn Fn(&str) -> Option<Value>) -> Vec<u8> {
        let is_present = |name: &str| self.schemas.contains_key(name);
        let builtin = resolve_components(self.referenced, &is_present, component);
        self.schemas.extend(builtin.into_iter().map(|(name, part)| (name, json::to_vec(&part))));
        let mut out = br#"{"components":{"schemas":"#.to_vec();
        write_members(&self.schemas, &mut out);
        out.extend(br#"},"info":"#);
        out.extend(json::to_vec(info));
        out.extend(br#","openapi":"3.0.0","paths":"#);
        write_members(&self.paths, &mut out);
        out.push(b'}');
        out
    }
}

fn write_members(members: &BTreeMap<String, Vec<u8>>, out: &mut Vec<u8>) {
    out.push(b'{');
    for (at, (name, encoded)) in members.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        out.extend(json::to_vec(name));
        out.push(b':');
        out.extend(encoded);
    }
    out.push(b'}');
}

/// Builds the index served at `/openapi/v3` from each document's path (`api/v1`, `apis/apps/v1`)
/// and hash.
pub fn index<'a>(documents: impl IntoIterator<Item = (&'a str, &'a str)>) -> Value {
    let mut paths = Object::new();
    for (path, hash) in documents {
        let url = format!("/openapi/v3/{path}?hash={hash}");
        paths.insert(path.to_owned(), json!({"serverRelativeURL": url}));
    }
    json!({"paths": paths})
}

/// Returns the hash that identifies a document in the index: the SHA-512 of `content` in uppercase
/// hex.
pub fn hash(content: &[u8]) -> String {
    hex::encode_upper(Sha512::digest(content))
}

fn builtin_info() -> Value {
    json!({"title": "Kubernetes", "version": "1.36"})
}

/// Removes three groups from the kinds of `DeleteOptions`, because Go builds CRD documents with a
/// scheme that lacks them.
fn trim_delete_options(schema: &mut Value) {
    let kinds = schema.get_mut("x-kubernetes-group-version-kind").and_then(Value::as_array_mut);
    if let Some(kinds) = kinds {
        let excluded = ["admission.k8s.io", "apiextensions.k8s.io", "imagepolicy.k8s.io"];
        kinds.retain(|kind| kind["group"].as_str().is_none_or(|group| !excluded.contains(&group)));
    }
}

/// Adds the built-in components that `paths` and `schemas` reference, directly or transitively.
fn add_components(paths: &Object, schemas: &mut Object, component: &dyn Fn(&str) -> Option<Value>) {
    let mut referenced = BTreeSet::new();
    paths.values().chain(schemas.values()).for_each(|v| collect_references(v, &mut referenced));
    let resolved = resolve_components(referenced, &|name| schemas.contains_key(name), component);
    schemas.extend(resolved);
}

/// Returns the `referenced` components and their transitive references, skipping any for which
/// `is_present` is true.
fn resolve_components(
    mut referenced: BTreeSet<String>,
    is_present: &dyn Fn(&str) -> bool,
    component: &dyn Fn(&str) -> Option<Value>,
) -> Object {
    let mut resolved = Object::new();
    while let Some(name) = referenced.pop_first() {
        if is_present(&name) || resolved.contains_key(&name) {
            continue;
        }
        if let Some(schema) = component(&name) {
            collect_references(&schema, &mut referenced);
            resolved.insert(name, schema);
        }
    }
    resolved
}

fn collect_references(value: &Value, out: &mut BTreeSet<String>) {
    match value {
        Value::Object(map) => {
            for (key, item) in map {
                match item.as_str().and_then(|text| text.strip_prefix(PREFIX)) {
                    Some(name) if key == "$ref" => {
                        out.insert(name.to_owned());
                    }
                    _ => collect_references(item, out),
                }
            }
        }
        Value::Array(list) => list.iter().for_each(|item| collect_references(item, out)),
        _ => {}
    }
}

#[cfg(test)]
mod tests;

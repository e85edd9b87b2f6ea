//! OpenAPI v3: one document per group-version of a cluster, as kubectl reads it to validate, apply
//! and explain (`kube-openapi/pkg/builder3`, `apiextensions/pkg/controller/openapi/builder`).
//!
//! A CRD's descriptions are kept; Kubernetes' own come from a dependency ([`crate::openapi::docs`]), and
//! what it does not have is left out.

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
use crate::resource::Source;
use crate::{ResourceInfo, canceled};

/// The document of a group-version, as JSON. `infos` are the cluster's resources; those that the
/// group-version does not serve are passed over. `component` gives the schema of a built-in
/// component by its name.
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
            Source::Builtin(_) => builtin = true,
            Source::Crd(schema) => schema::insert(info, version, Some(schema), &mut schemas),
            Source::None if info.is_builtin() => continue,
            Source::None => schema::insert(info, version, None, &mut schemas),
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

/// A document whose parts are written as soon as they are complete. A cluster may serve thousands
/// of resources, and as values they would take ten times the memory.
#[derive(Default)]
struct Document {
    paths: BTreeMap<String, Vec<u8>>,
    schemas: BTreeMap<String, Vec<u8>>,
    /// The components that the parts refer to.
    wanted: BTreeSet<String>,
}

impl Document {
    fn add(&mut self, paths: Object, schemas: Object) {
        for (parts, into) in [(paths, &mut self.paths), (schemas, &mut self.schemas)] {
            for (name, part) in parts {
                references(&part, &mut self.wanted);
                into.insert(name, json::to_vec(&part));
            }
        }
    }

    /// Adds the built-in components that are referred to, and writes the whole.
    fn finish(mut self, info: &Value, component: &dyn Fn(&str) -> Option<Value>) -> Vec<u8> {
        let known = |name: &str| self.schemas.contains_key(name);
        let builtin = components(self.wanted, &known, component);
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
    for (at, (name, written)) in members.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        out.extend(json::to_vec(name));
        out.push(b':');
        out.extend(written);
    }
    out.push(b'}');
}

/// The index at `/openapi/v3` of documents by their path (`api/v1`, `apis/apps/v1`) and hash.
pub fn index<'a>(documents: impl IntoIterator<Item = (&'a str, &'a str)>) -> Value {
    let mut paths = Object::new();
    for (path, hash) in documents {
        let url = format!("/openapi/v3/{path}?hash={hash}");
        paths.insert(path.to_owned(), json!({"serverRelativeURL": url}));
    }
    json!({"paths": paths})
}

/// A document's hash in the index, from what it is made of: SHA-512 in capitals.
pub fn hash(content: &[u8]) -> String {
    hex::encode_upper(Sha512::digest(content))
}

fn builtin_info() -> Value {
    json!({"title": "Kubernetes", "version": "1.36"})
}

/// Go builds the documents of definitions with a scheme that lacks three groups of the server's.
fn trim_delete_options(schema: &mut Value) {
    let kinds = schema.get_mut("x-kubernetes-group-version-kind").and_then(Value::as_array_mut);
    if let Some(kinds) = kinds {
        let lacks = ["admission.k8s.io", "apiextensions.k8s.io", "imagepolicy.k8s.io"];
        kinds.retain(|kind| kind["group"].as_str().is_none_or(|group| !lacks.contains(&group)));
    }
}

/// Adds the built-in components that paths and schemas refer to, and those that these refer to.
fn add_components(paths: &Object, schemas: &mut Object, component: &dyn Fn(&str) -> Option<Value>) {
    let mut wanted = BTreeSet::new();
    paths.values().chain(schemas.values()).for_each(|v| references(v, &mut wanted));
    let found = components(wanted, &|name| schemas.contains_key(name), component);
    schemas.extend(found);
}

/// The components that are wanted, and those that they refer to, but for those that are known.
fn components(
    mut wanted: BTreeSet<String>,
    known: &dyn Fn(&str) -> bool,
    component: &dyn Fn(&str) -> Option<Value>,
) -> Object {
    let mut found = Object::new();
    while let Some(name) = wanted.pop_first() {
        if known(&name) || found.contains_key(&name) {
            continue;
        }
        if let Some(schema) = component(&name) {
            references(&schema, &mut wanted);
            found.insert(name, schema);
        }
    }
    found
}

fn references(value: &Value, out: &mut BTreeSet<String>) {
    match value {
        Value::Object(map) => {
            for (key, item) in map {
                match item.as_str().and_then(|text| text.strip_prefix(PREFIX)) {
                    Some(name) if key == "$ref" => {
                        out.insert(name.to_owned());
                    }
                    _ => references(item, out),
                }
            }
        }
        Value::Array(list) => list.iter().for_each(|item| references(item, out)),
        _ => {}
    }
}

#[cfg(test)]
mod tests;

//! Test helpers that build informer entries from JSON.

use fp_base::{ClusterName, Revision, Segment};
use fp_informer::{Entry, ObjectKey};
use fp_object::{Object, Value};
use sha2::{Digest, Sha256};

pub fn cluster(name: &str) -> ClusterName {
    ClusterName::parse(name).unwrap()
}

pub fn key(cluster_name: &str, namespace: &str, name: &str) -> ObjectKey {
    ObjectKey { cluster: cluster(cluster_name), namespace: namespace.into(), name: name.into() }
}

pub fn entry(key: &ObjectKey, object: Value) -> Entry {
    let labels = match &object["metadata"]["labels"] {
        Value::Object(labels) => labels
            .iter()
            .map(|(k, v)| (k.as_str().into(), v.as_str().unwrap_or("").into()))
            .collect(),
        _ => Box::default(),
    };
    let deleting = !object["metadata"]["deletionTimestamp"].is_null();
    Entry::new(key.clone(), Revision(1), object.to_string().into(), labels, deleting)
}

pub fn object(value: Value) -> Object {
    match value {
        Value::Object(object) => object,
        other => panic!("not an object: {other}"),
    }
}

/// Returns the segment of an export whose identity is the hash of `key`.
pub fn identity(key: &str) -> Segment {
    Segment::parse(&hex::encode(Sha256::digest(key))).expect("a hash is a valid identity")
}

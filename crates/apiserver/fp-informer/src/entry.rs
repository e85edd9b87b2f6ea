//! Cached objects and their keys.

use std::cmp;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use fp_base::{ClusterName, Gr, Revision, Segment};
use fp_object::Object;

/// Identifies a table of the informer by the resource and segment in its storage keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TableId {
    pub gr: Gr,
    pub segment: Segment,
}

/// Identifies an object within its table. `namespace` is empty for cluster-scoped objects.
///
/// Keys sort in the byte order of `cluster/namespace/name`, so `a-b/` comes before `a/`. This gives
/// lists from the informer and lists from the store's history the same order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ObjectKey {
    pub cluster: ClusterName,
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

impl std::fmt::Display for ObjectKey {
    /// Formats as `cluster|namespace/name`, like kcp's logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let slash = if self.namespace.is_empty() { "" } else { "/" };
        write!(f, "{}|{}{slash}{}", self.cluster, self.namespace, self.name)
    }
}

impl Ord for ObjectKey {
    fn cmp(&self, other: &Self) -> cmp::Ordering {
        cmp_component(self.cluster.as_str(), other.cluster.as_str())
            .then_with(|| cmp_component(&self.namespace, &other.namespace))
            .then_with(|| self.name.cmp(&other.name))
    }
}

impl PartialOrd for ObjectKey {
    fn partial_cmp(&self, other: &Self) -> Option<cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// Compares two key components as if each ended with a slash. An empty component sorts first.
pub(crate) fn cmp_component(a: &str, b: &str) -> cmp::Ordering {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    let shared = a.len().min(b.len());
    a[..shared].cmp(&b[..shared]).then_with(|| match (a.get(shared), b.get(shared)) {
        (None, None) => cmp::Ordering::Equal,
        _ if a.is_empty() => cmp::Ordering::Less,
        _ if b.is_empty() => cmp::Ordering::Greater,
        (next, other) => next.unwrap_or(&b'/').cmp(other.unwrap_or(&b'/')),
    })
}

/// An object at one revision, with frequently used metadata extracted.
///
/// The JSON is ready to be served in the storage version. It includes `metadata.resourceVersion`
/// and the `kcp.io/cluster` annotation.
#[derive(Debug)]
pub struct Entry {
    pub key: ObjectKey,
    pub revision: Revision,
    /// The object as compact JSON.
    pub json: Bytes,
    /// Sorted by key.
    pub labels: Box<[(Box<str>, Box<str>)]>,
    pub deleting: bool,
    /// The content hash recorded for [`Entry::is_clean`], or 0 if there is none.
    clean_for_hash: AtomicU64,
}

impl Entry {
    pub fn new(
        key: ObjectKey,
        revision: Revision,
        json: Bytes,
        labels: Box<[(Box<str>, Box<str>)]>,
        deleting: bool,
    ) -> Self {
        Self { key, revision, json, labels, deleting, clean_for_hash: AtomicU64::new(0) }
    }

    /// Returns whether the JSON is known to need no pruning or defaulting under the definition with
    /// this content hash. Readers cache this fact to avoid parsing the JSON again.
    pub fn is_clean(&self, content_hash: u64) -> bool {
        content_hash != 0 && self.clean_for_hash.load(Ordering::Relaxed) == content_hash
    }

    pub fn mark_clean(&self, content_hash: u64) {
        self.clean_for_hash.store(content_hash, Ordering::Relaxed);
    }

    /// Parses the JSON. The result is not cached.
    pub fn object(&self) -> Object {
        let decoded = fp_object::json::decode_stored(&self.json);
        decoded.expect("an entry always holds valid JSON")
    }

    /// Parses only the `metadata` field.
    pub fn metadata(&self) -> Object {
        let Some(raw) = fp_object::json::metadata_slice(&self.json) else { return self.object() };
        let (metadata, _) =
            fp_object::json::decode_value(raw).expect("an entry always holds valid JSON");
        Object::from_iter([("metadata".to_owned(), metadata)])
    }

    /// Returns an object that contains at least the fields at `paths`. This is cheaper than a full
    /// parse.
    pub fn pick(&self, paths: &[&[&str]]) -> Object {
        fp_object::json::pick(&self.json, paths).unwrap_or_else(|| self.object())
    }

    /// Returns the approximate memory usage, including overhead.
    pub fn bytes(&self) -> usize {
        const OVERHEAD_BYTES: usize = 256;
        OVERHEAD_BYTES + self.json.len()
    }

    /// Returns whether the JSON contains `text`. Useful as a cheap filter before parsing.
    pub fn json_contains(&self, text: &str) -> bool {
        memchr::memmem::find(&self.json, text.as_bytes()).is_some()
    }

    /// Returns the value of a label.
    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.binary_search_by(|(k, _)| (**k).cmp(key)).ok().map(|i| &*self.labels[i].1)
    }
}

//! An index of objects that are referenced by workspace path and name, such as WorkspaceTypes.
//!
//! Invariant: objects are looked up by the cluster in which they are stored. Callers resolve a path
//! through the workspace tree (`directory::Paths`) first.

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::{ClusterName, Segment};
use fp_informer::{Entry, ObjectKey};
use fp_object::Object;
use fp_object::meta::Meta;
use parking_lot::RwLock;

use crate::names;

/// An indexed object and its location.
#[derive(Clone, Debug, PartialEq)]
pub struct NamedObject<T> {
    pub cluster: ClusterName,
    /// Annotation `kcp.io/path`; empty until it is set.
    pub path: String,
    pub name: Arc<str>,
    pub value: T,
}

impl<T> NamedObject<T> {
    /// Returns `path:name`, the form used in messages and aliases.
    pub fn qualified_name(&self) -> String {
        format!("{}:{}", self.path, self.name)
    }
}

/// An index of one kind, fed by an informer observer.
pub struct NamedIndex<T> {
    read: fn(&Object) -> T,
    /// One table per storage segment (an identity, or `customresources`). If a tenant exports one
    /// of kcp's groups, its objects are a separate kind.
    tables: RwLock<HashMap<Segment, Table<T>>>,
}

type Table<T> = HashMap<(ClusterName, Arc<str>), Arc<NamedObject<T>>>;

impl<T> NamedIndex<T> {
    pub fn new(read: fn(&Object) -> T) -> Self {
        Self { read, tables: RwLock::default() }
    }

    /// Updates the index for an object in `segment`. `None` means that it was deleted.
    pub fn apply(&self, segment: &Segment, key: &ObjectKey, entry: Option<&Entry>) {
        let index_key = (key.cluster.clone(), key.name.clone());
        let named = entry.map(|e| {
            let object = e.object();
            Arc::new(NamedObject {
                cluster: key.cluster.clone(),
                path: object.annotation(names::PATH).unwrap_or_default().to_owned(),
                name: key.name.clone(),
                value: (self.read)(&object),
            })
        });
        let tables = &mut *self.tables.write();
        if let Some(named) = named {
            tables.entry(segment.clone()).or_default().insert(index_key, named);
            return;
        }
        let Some(table) = tables.get_mut(segment) else { return };
        table.remove(&index_key);
        if table.is_empty() {
            tables.remove(segment);
        }
    }

    pub fn get(
        &self,
        segment: &Segment,
        cluster: &ClusterName,
        name: &str,
    ) -> Option<Arc<NamedObject<T>>> {
        self.tables.read().get(segment)?.get(&(cluster.clone(), name.into())).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::identity;
    use crate::testing::{cluster, entry, key};
    use serde_json::json;

    fn put(
        index: &NamedIndex<i64>,
        segment: &str,
        cluster_name: &str,
        path: &str,
        generation: i64,
    ) {
        let key = key(cluster_name, "", "t");
        let object = json!({"metadata": {"name": "t", "generation": generation, "annotations": {names::PATH: path}}});
        index.apply(&identity(segment), &key, Some(&entry(&key, object)));
    }

    /// An object is only found in the cluster that stores it, whatever path it claims.
    #[test]
    fn found_by_cluster() {
        let index = NamedIndex::new(|o| o.generation());
        put(&index, "id", "c1", "root:a", 1);
        put(&index, "id", "c2", "root:a", 2);
        put(&index, "other", "c3", "root:a", 9);
        let get =
            |cluster_name| index.get(&identity("id"), &cluster(cluster_name), "t").map(|n| n.value);
        assert_eq!((get("c1"), get("c2"), get("c3")), (Some(1), Some(2), None));
        index.apply(&identity("id"), &key("c1", "", "t"), None);
        assert_eq!((get("c1"), get("c2")), (None, Some(2)));
        assert_eq!(index.tables.read()[&identity("id")].len(), 1);
        index.apply(&identity("id"), &key("c2", "", "t"), None);
        assert_eq!(index.tables.read().len(), 1);
    }
}

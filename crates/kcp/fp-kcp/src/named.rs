//! Objects that others refer to by workspace path and name: WorkspaceTypes and APIExports.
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

/// One object and where it is.
#[derive(Clone, Debug, PartialEq)]
pub struct Named<T> {
    pub cluster: ClusterName,
    /// Annotation `kcp.io/path`; empty until it is set.
    pub path: String,
    pub name: Arc<str>,
    pub value: T,
}

impl<T> Named<T> {
    /// `path:name`, as messages and aliases have it.
    pub fn qualified(&self) -> String {
        format!("{}:{}", self.path, self.name)
    }
}

/// An index of one kind, fed by an informer observer.
pub struct NamedIndex<T> {
    read: fn(&Object) -> T,
    /// By storage segment (an identity, or `customresources`): a tenant's own export of a group
    /// of kcp's is another kind.
    tables: RwLock<HashMap<Segment, Table<T>>>,
}

type Table<T> = HashMap<(ClusterName, Arc<str>), Arc<Named<T>>>;

impl<T> NamedIndex<T> {
    pub fn new(read: fn(&Object) -> T) -> Self {
        Self { read, tables: RwLock::default() }
    }

    /// Takes in an object of the table with this segment; `None` is a delete.
    pub fn apply(&self, segment: &Segment, key: &ObjectKey, entry: Option<&Entry>) {
        let at = (key.cluster.clone(), key.name.clone());
        let named = entry.map(|e| {
            let object = e.object();
            Arc::new(Named {
                cluster: key.cluster.clone(),
                path: object.annotation(names::PATH).unwrap_or_default().to_owned(),
                name: key.name.clone(),
                value: (self.read)(&object),
            })
        });
        let tables = &mut *self.tables.write();
        if let Some(named) = named {
            tables.entry(segment.clone()).or_default().insert(at, named);
            return;
        }
        let Some(table) = tables.get_mut(segment) else { return };
        table.remove(&at);
        if table.is_empty() {
            tables.remove(segment);
        }
    }

    pub fn get(
        &self,
        segment: &Segment,
        cluster: &ClusterName,
        name: &str,
    ) -> Option<Arc<Named<T>>> {
        self.tables.read().get(segment)?.get(&(cluster.clone(), name.into())).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::identity;
    use crate::testing::{cluster, entry, key};
    use serde_json::json;

    fn put(index: &NamedIndex<i64>, segment: &str, at: &str, path: &str, generation: i64) {
        let key = key(at, "", "t");
        let object = json!({"metadata": {"name": "t", "generation": generation, "annotations": {names::PATH: path}}});
        index.apply(&identity(segment), &key, Some(&entry(&key, object)));
    }

    /// An object may claim any path; it is found only where it is stored.
    #[test]
    fn found_by_cluster() {
        let index = NamedIndex::new(|o| o.generation());
        put(&index, "id", "c1", "root:a", 1);
        put(&index, "id", "c2", "root:a", 2);
        put(&index, "other", "c3", "root:a", 9);
        let get = |at| index.get(&identity("id"), &cluster(at), "t").map(|n| n.value);
        assert_eq!((get("c1"), get("c2"), get("c3")), (Some(1), Some(2), None));
        index.apply(&identity("id"), &key("c1", "", "t"), None);
        assert_eq!((get("c1"), get("c2")), (None, Some(2)));
        assert_eq!(index.tables.read()[&identity("id")].len(), 1);
        index.apply(&identity("id"), &key("c2", "", "t"), None);
        assert_eq!(index.tables.read().len(), 1);
    }
}

//! Reads individual objects from the informer by resource, without knowing their table.

use std::sync::Arc;

use fp_base::{ClusterName, Gr};
use fp_informer::{Entry, Informer, ObjectKey};
use fp_object::Object;

#[derive(Clone)]
pub struct ObjectReader(pub Arc<Informer>);

impl ObjectReader {
    /// Searches all tables of a resource for an entry. A resource has one table per export, but
    /// each object is in only one of them.
    pub fn entry(
        &self,
        cluster: &ClusterName,
        gr: &Gr,
        namespace: &str,
        name: &str,
    ) -> Option<Arc<Entry>> {
        let key =
            ObjectKey { cluster: cluster.clone(), namespace: namespace.into(), name: name.into() };
        self.0.tables_of(gr).iter().find_map(|t| t.get(&key))
    }

    pub fn get(
        &self,
        cluster: &ClusterName,
        gr: &Gr,
        namespace: &str,
        name: &str,
    ) -> Option<Object> {
        self.entry(cluster, gr, namespace, name).map(|e| e.object())
    }
}

//! Interns the strings in object keys. Thousands of clusters use the same few namespaces and names.

use std::collections::HashSet;
use std::sync::Arc;

use fp_base::ClusterName;
use fp_informer::ObjectKey;
use parking_lot::Mutex;

/// The maximum size of each set. A full set is cleared, which does not affect strings that are in
/// use.
const STRINGS_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct Interner {
    sets: Mutex<Sets>,
}

#[derive(Default)]
struct Sets {
    clusters: HashSet<ClusterName>,
    texts: HashSet<Arc<str>>,
}

impl Interner {
    /// Builds an object key from interned strings.
    pub fn key(&self, cluster: ClusterName, namespace: &str, name: &str) -> ObjectKey {
        let mut sets = self.sets.lock();
        ObjectKey {
            cluster: sets.intern_cluster(cluster),
            namespace: sets.intern(namespace),
            name: sets.intern(name),
        }
    }
}

impl Sets {
    fn intern_cluster(&mut self, cluster: ClusterName) -> ClusterName {
        if let Some(interned) = self.clusters.get(&cluster) {
            return interned.clone();
        }
        if self.clusters.len() >= STRINGS_MAX {
            self.clusters.clear();
        }
        self.clusters.insert(cluster.clone());
        cluster
    }

    fn intern(&mut self, text: &str) -> Arc<str> {
        if let Some(interned) = self.texts.get(text) {
            return interned.clone();
        }
        if self.texts.len() >= STRINGS_MAX {
            self.texts.clear();
        }
        let text: Arc<str> = text.into();
        self.texts.insert(text.clone());
        text
    }
}

//! The CRDs of one cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use fp_base::Gr;
use fp_schema::ResourceInfo;
use parking_lot::Mutex;

use super::view::{ResourceView, ServedResources};

/// A cluster's own established CRDs. There may be thousands, so updates never iterate over all of
/// them.
#[derive(Default)]
pub struct LocalCrds {
    by_name: BTreeMap<Arc<str>, Arc<ResourceInfo>>,
    /// The names of the CRDs that define each resource. Only `system:bound-crds` can have more than
    /// one.
    names: HashMap<Gr, BTreeSet<Arc<str>>>,
    discovery_cache: DiscoveryCache,
}

/// The lazily computed discovery list for these CRDs, with the view of the other tiers that it was
/// built from.
pub type DiscoveryCache = Arc<Mutex<Option<(Arc<ResourceView>, Arc<ServedResources>)>>>;

impl LocalCrds {
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Sets or removes a CRD, and returns the previous one with that name.
    pub fn set(
        &mut self,
        name: &Arc<str>,
        info: Option<Arc<ResourceInfo>>,
    ) -> Option<Arc<ResourceInfo>> {
        self.discovery_cache = DiscoveryCache::default();
        let old = self.by_name.remove(name);
        if let Some(old) = &old
            && let Some(names) = self.names.get_mut(&old.gr)
        {
            names.remove(name);
            if names.is_empty() {
                self.names.remove(&old.gr);
            }
        }
        if let Some(info) = info {
            self.names.entry(info.gr.clone()).or_default().insert(name.clone());
            self.by_name.insert(name.clone(), info);
        }
        old
    }

    pub fn get(&self, group: &str, resource: &str) -> Option<&Arc<ResourceInfo>> {
        let names = self.names.get(&Gr::new(group, resource))?;
        self.by_name.get(names.first()?)
    }

    /// Returns all resources, sorted by CRD name.
    pub fn infos(&self) -> Vec<Arc<ResourceInfo>> {
        self.by_name.values().cloned().collect()
    }

    /// Returns the discovery cache, which is replaced on every change.
    pub fn discovery_cache(&self) -> &DiscoveryCache {
        &self.discovery_cache
    }
}

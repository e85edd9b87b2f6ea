//! The resource locks in a LogicalCluster, which record the binding or CRD that provides each
//! resource (kcp `pkg/reconciler/apis/{apibinding,logicalclustercleanup}`).

use std::collections::{BTreeMap, HashSet};

use fp_kcp::api::{self, ResourceLock};
use fp_kcp::names;
use fp_object::Object;
use fp_object::meta::Meta;

/// The locks of one cluster. There may be thousands, so they are parsed once for all its bindings.
pub struct Locks {
    held: BTreeMap<String, ResourceLock>,
    is_changed: bool,
}

impl Locks {
    pub fn read(logical_cluster: &Object) -> Result<Self, serde_json::Error> {
        Ok(Self { held: api::resource_locks(logical_cluster)?, is_changed: false })
    }

    /// Removes the locks of bindings and CRDs that do not exist. `bindings` and `crds` list the
    /// existing ones by name. A CRD's name is also the key of its lock.
    pub fn release_stale(&mut self, bindings: &[&str], crds: &HashSet<&str>, now: &str) {
        let n_before = self.held.len();
        self.held.retain(|gr, lock| {
            if lock.crd {
                crds.contains(gr.as_str()) || is_provisional(lock, now)
            } else {
                bindings.contains(&lock.binding.as_str())
            }
        });
        self.is_changed |= self.held.len() != n_before;
    }

    /// Tries to lock a resource. Returns the existing lock if it has a different holder.
    pub fn try_acquire(&mut self, gr: &str, own: &ResourceLock) -> Option<ResourceLock> {
        match self.held.get(gr) {
            Some(lock) => (lock != own).then(|| lock.clone()),
            None => {
                self.held.insert(gr.to_owned(), own.clone());
                self.is_changed = true;
                None
            }
        }
    }

    /// Returns the LogicalCluster updated with these locks, or `None` if they are unchanged.
    pub fn write(&self, logical_cluster: &Object) -> Option<Object> {
        self.is_changed.then(|| {
            let text = serde_json::to_string(&self.held).expect("locks are serializable");
            let mut new = logical_cluster.clone();
            new.set_annotation(names::RESOURCE_BINDINGS, &text);
            new
        })
    }
}

/// Returns whether the lock is reserved for a CRD that may still be created. RFC 3339 timestamps in
/// UTC can be compared as strings.
fn is_provisional(lock: &ResourceLock, now: &str) -> bool {
    lock.expiry.as_deref().is_some_and(|expiry| expiry >= now)
}

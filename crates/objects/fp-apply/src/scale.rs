//! Maps ownership of the replicas field between an object and its Scale subresource
//! (`managedfields/scalehandler.go`).

use std::collections::BTreeMap;

use crate::element::Element;
use crate::managed::{ManagedFields, OwnedFields};
use crate::set::Set;

/// The API version of a Scale.
pub const API_VERSION: &str = "autoscaling/v1";

/// The path of the replicas field in each version of a kind.
pub struct ReplicasPaths<'a> {
    /// The apiVersion of the request.
    pub api_version: &'a str,
    /// The path for each apiVersion, or `None` if the version has no scale subresource. Unlisted
    /// versions no longer exist.
    pub replicas: &'a BTreeMap<String, Option<Vec<Element>>>,
}

fn scale_replicas_set() -> Set {
    Set::field(&["spec", "replicas"])
}

impl ReplicasPaths<'_> {
    fn path_for(&self, version: &str) -> Option<&[Element]> {
        self.replicas.get(version)?.as_deref()
    }

    /// Returns the Scale's managed fields, which list the managers that own the parent's replicas
    /// field.
    pub fn to_scale(&self, parent: &ManagedFields) -> ManagedFields {
        let managers = parent.managers.iter().filter_map(|(manager, owned)| {
            let path = self.path_for(&owned.api_version)?;
            let mapped = OwnedFields {
                set: scale_replicas_set(),
                api_version: API_VERSION.into(),
                ..owned.clone()
            };
            owned.set.has(path).then(|| (manager.clone(), mapped))
        });
        ManagedFields { managers: managers.collect() }
    }

    /// Returns the parent's managed fields after a write to its Scale.
    pub fn to_parent(&self, parent: &ManagedFields, mut scale: ManagedFields) -> ManagedFields {
        let mut out = ManagedFields::default();
        for (manager, owned) in &parent.managers {
            if !self.replicas.contains_key(&owned.api_version) {
                continue;
            }
            let mut owned = owned.clone();
            if let Some(path) = self.path_for(&owned.api_version).filter(|path| owned.set.has(path))
                && scale.managers.remove(manager).is_none()
            {
                owned.set = owned.set.difference(&Set::from_paths([path]));
                if owned.set.is_empty() {
                    continue;
                }
            }
            out.managers.insert(manager.clone(), owned);
        }
        let Some(path) = self.path_for(self.api_version) else { return out };
        let replicas = [Element::field("spec"), Element::field("replicas")];
        for (manager, owned) in scale.managers {
            if owned.set.has(&replicas) {
                let time = parent.managers.get(&manager).and_then(|owned| owned.time.clone());
                let api_version = self.api_version.into();
                let owned = OwnedFields {
                    set: Set::from_paths([path]),
                    api_version,
                    applied: owned.applied,
                    time,
                };
                out.managers.insert(manager, owned);
            }
        }
        out
    }
}

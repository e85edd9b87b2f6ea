//! Limits an object to ten `Update` managers by merging the oldest entries of each API version.

use crate::managed::{ManagedFields, Manager, unix_seconds};
use crate::set::Set;

/// The same limit as in `managedfields/internal/manager.go`.
const UPDATERS_MAX: usize = 10;
const BUCKET: &str = "ancient-changes";

pub fn cap_updaters(managed: &mut ManagedFields) {
    let updates = managed.managers.iter().filter(|(_, owned)| !owned.applied);
    let mut updaters: Vec<(i64, String, Manager)> = updates
        .map(|(manager, owned)| {
            (unix_seconds(owned.time.as_deref()), manager.identity(), manager.clone())
        })
        .collect();
    if updaters.len() <= UPDATERS_MAX {
        return;
    }
    updaters.sort();
    let mut excess = updaters.len() - UPDATERS_MAX;
    // The oldest entry of each version is only merged once a second entry with that version is
    // found.
    let mut oldest_per_version: Vec<Manager> = Vec::new();
    for (_, _, manager) in updaters {
        if excess == 0 {
            return;
        }
        let Some(owned) = managed.managers.get(&manager) else { continue };
        let version = owned.api_version.clone();
        let has_version = |first: &&Manager| first.api_version == version;
        let Some(first) = oldest_per_version.iter().find(has_version).cloned() else {
            oldest_per_version.push(manager);
            continue;
        };
        let bucket = Manager {
            name: BUCKET.into(),
            is_apply: false,
            api_version: version,
            subresource: String::new(),
        };
        if !managed.managers.contains_key(&bucket)
            && let Some(owned) = managed.managers.remove(&first)
        {
            managed.managers.insert(bucket.clone(), owned);
        }
        let time = managed.managers.get(&manager).and_then(|owned| owned.time.clone());
        let moved = managed.managers.get(&manager).map(|owned| owned.set.clone());
        if let (Some(moved), Some(owned)) = (moved, managed.managers.get_mut(&bucket)) {
            owned.set = Set::union([moved, std::mem::take(&mut owned.set)]);
            owned.applied = false;
            owned.time = time;
        }
        managed.managers.remove(&manager);
        excess -= 1;
    }
}

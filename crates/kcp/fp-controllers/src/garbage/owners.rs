//! The ownership index, which maps owner UIDs to their dependents. It is fed by informer changes,
//! and only tracks objects that have owners or are waiting for their dependents.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fp_base::ClusterName;
use fp_informer::{Change, ChangeKind, ObjectKey, TableId};
use fp_object::meta::Meta;
use fp_object::{Object, json};
use parking_lot::Mutex;

use super::plan::{self, OwnerReference, OwnerState};

const WAIT_PER_DEPENDENT: Duration = Duration::from_millis(5);
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The table and key of an object in the informer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ObjectLocation {
    pub table: TableId,
    pub key: ObjectKey,
}

#[derive(Default)]
pub struct OwnerIndex {
    state: Mutex<State>,
}

/// An object's cluster and UID.
type Uid = (ClusterName, Arc<str>);

#[derive(Default)]
struct State {
    /// The dependents of each owner, and whether they block its deletion.
    dependents: HashMap<Uid, HashMap<Arc<ObjectLocation>, bool>>,
    /// All objects that have owner references.
    owned: HashMap<Arc<ObjectLocation>, Dependent>,
    /// The locations of those objects, by their own UID.
    locations: HashMap<Uid, Arc<ObjectLocation>>,
    /// Terminating objects that are waiting for the collector to remove a finalizer.
    terminating: HashMap<Uid, TerminatingOwner>,
    /// Deleted owners whose dependents have not been processed yet.
    gone: HashSet<Uid>,
    /// Whether all existing objects have been indexed. Until then, an owner may appear to have no
    /// dependents.
    is_complete: bool,
}

struct TerminatingOwner {
    location: Arc<ObjectLocation>,
    since: Instant,
    /// Whether the object has the `foregroundDeletion` finalizer.
    foreground: bool,
}

struct Dependent {
    uid: Arc<str>,
    /// The owners' uids, and whether the object blocks their deletion.
    owners: HashMap<Arc<str>, bool>,
}

impl OwnerIndex {
    /// Updates the index and returns the keys to reconcile: the object itself if its owners changed
    /// or its deletion affects dependents, and any owners waiting for it. An object is queued only
    /// once, however many owners it has.
    pub fn apply(&self, table: &TableId, change: &Change) -> Vec<ObjectKey> {
        let entry = &change.entry;
        let is_gone = change.kind == ChangeKind::Deleted;
        let has_owners = !is_gone && plan::may_have_owners(&entry.json);
        let is_waiting = !is_gone && entry.deleting && plan::may_have_gc_finalizer(&entry.json);
        let location = ObjectLocation { table: table.clone(), key: entry.key.clone() };
        let is_terminating = is_gone || entry.deleting;
        if !has_owners && !is_terminating && !self.state.lock().owned.contains_key(&location) {
            return Vec::new();
        }
        let uid: Arc<str> = json::scan_meta(&entry.json).map(|m| m.uid).unwrap_or_default().into();
        let object = if has_owners || is_waiting { entry.metadata() } else { Object::new() };
        let foreground = is_waiting && object.finalizers().contains(&plan::FOREGROUND);
        let references = plan::references(&object);
        let mut owners: HashMap<Arc<str>, bool> = HashMap::with_capacity(references.len());
        for reference in references {
            *owners.entry(reference.uid.into()).or_default() |= reference.blocks;
        }
        let id = (entry.key.cluster.clone(), uid.clone());
        let state = &mut *self.state.lock();
        let location = Arc::new(location);
        let mut to_reconcile = state.set_owners(&location, Dependent { uid: uid.clone(), owners });
        to_reconcile.retain(|to_reconcile| *to_reconcile != uid || !is_gone);
        let since = state
            .terminating
            .remove(&id)
            .map_or_else(Instant::now, |terminating| terminating.since);
        let was_owner = is_gone && state.dependents.contains_key(&id);
        if (is_waiting || was_owner) && !to_reconcile.contains(&uid) {
            to_reconcile.push(uid);
        }
        if is_waiting {
            state.terminating.insert(id, TerminatingOwner { location, since, foreground });
        } else if was_owner {
            state.gone.insert(id);
        }
        let key = |uid: Arc<str>| ObjectKey {
            cluster: entry.key.cluster.clone(),
            namespace: "".into(),
            name: uid,
        };
        to_reconcile.into_iter().map(key).collect()
    }

    pub fn dependents(&self, cluster: &ClusterName, uid: &str) -> Vec<Arc<ObjectLocation>> {
        self.select(cluster, uid, |_| true)
    }

    /// Returns the dependents that block an owner's deletion.
    pub fn blocking(&self, cluster: &ClusterName, uid: &str) -> Vec<Arc<ObjectLocation>> {
        self.select(cluster, uid, |blocks| blocks)
    }

    fn select(
        &self,
        cluster: &ClusterName,
        uid: &str,
        filter: fn(bool) -> bool,
    ) -> Vec<Arc<ObjectLocation>> {
        let state = self.state.lock();
        let all = state.dependents.get(&(cluster.clone(), uid.into())).into_iter().flatten();
        all.filter(|(_, blocks)| filter(**blocks)).map(|(location, _)| location.clone()).collect()
    }

    pub fn has_dependents(&self, cluster: &ClusterName, uid: &str) -> bool {
        self.state.lock().dependents.contains_key(&(cluster.clone(), uid.into()))
    }

    /// Returns the location of the object with this UID, if it has owner references.
    pub fn location_of(&self, cluster: &ClusterName, uid: &str) -> Option<Arc<ObjectLocation>> {
        self.state.lock().locations.get(&(cluster.clone(), uid.into())).cloned()
    }

    /// If the object with this UID is waiting for the collector, returns its location and the
    /// remaining delay before it should be processed.
    ///
    /// Owners that are deleted together often share dependents. The delay lets the collector update
    /// each dependent once instead of once per owner, so it grows with the number of dependents.
    pub fn terminating(
        &self,
        cluster: &ClusterName,
        uid: &str,
    ) -> Option<(Arc<ObjectLocation>, Duration)> {
        let state = self.state.lock();
        let id = (cluster.clone(), uid.into());
        let terminating = state.terminating.get(&id)?;
        Some((terminating.location.clone(), state.remaining_delay(&id, terminating)))
    }

    /// Returns the location and state of each referenced owner that is in the index.
    pub fn owner_states(
        &self,
        cluster: &ClusterName,
        references: &[OwnerReference],
    ) -> Vec<Option<(Arc<ObjectLocation>, OwnerState)>> {
        let state = self.state.lock();
        let state_of = |reference: &OwnerReference| {
            let id = (cluster.clone(), reference.uid.as_str().into());
            let Some(terminating) = state.terminating.get(&id) else {
                return Some((state.locations.get(&id)?.clone(), OwnerState::Present));
            };
            let owner = match terminating.foreground {
                true if state.remaining_delay(&id, terminating).is_zero() => OwnerState::Waiting,
                true => OwnerState::WaitingDelayed,
                false => OwnerState::Present,
            };
            Some((terminating.location.clone(), owner))
        };
        references.iter().map(state_of).collect()
    }

    /// Returns whether the object with this UID was deleted while it had dependents.
    pub fn is_gone(&self, cluster: &ClusterName, uid: &str) -> bool {
        self.state.lock().gone.contains(&(cluster.clone(), uid.into()))
    }

    /// Forgets a deleted owner after its dependents have been processed.
    pub fn forget(&self, cluster: &ClusterName, uid: &str) {
        self.state.lock().gone.remove(&(cluster.clone(), uid.into()));
    }

    /// Empties the index so that it can be rebuilt.
    pub fn clear(&self) {
        *self.state.lock() = State::default();
    }

    /// Records that all existing objects have been indexed.
    pub fn set_complete(&self) {
        self.state.lock().is_complete = true;
    }

    pub fn is_complete(&self) -> bool {
        self.state.lock().is_complete
    }
}

impl State {
    /// Returns the remaining delay before the collector processes an owner.
    fn remaining_delay(&self, id: &Uid, terminating: &TerminatingOwner) -> Duration {
        let n_dependents = self.dependents.get(id).map_or(0, HashMap::len);
        let wait = (WAIT_PER_DEPENDENT * n_dependents as u32).min(WAIT_MAX);
        wait.saturating_sub(terminating.since.elapsed())
    }

    /// Replaces an object's owners. If any changed, returns the UID of the object itself and of
    /// each changed owner that is waiting for its dependents.
    fn set_owners(&mut self, location: &Arc<ObjectLocation>, new: Dependent) -> Vec<Arc<str>> {
        let id = |uid: &Arc<str>| (location.key.cluster.clone(), uid.clone());
        let before = self.owned.remove(location);
        if let Some(before) = &before {
            self.locations.remove(&id(&before.uid));
        }
        let before = before.map(|b| b.owners).unwrap_or_default();
        let mut changed: Vec<Arc<str>> = Vec::new();
        for uid in before.keys().filter(|uid| !new.owners.contains_key(*uid)) {
            if let Some(locations) = self.dependents.get_mut(&id(uid)) {
                locations.remove(location);
                if locations.is_empty() {
                    self.dependents.remove(&id(uid));
                }
            }
            changed.push(uid.clone());
        }
        for (uid, blocks) in &new.owners {
            if before.get(uid) != Some(blocks) {
                self.dependents.entry(id(uid)).or_default().insert(location.clone(), *blocks);
                changed.push(uid.clone());
            }
        }
        let own = (!changed.is_empty()).then(|| new.uid.clone());
        changed.retain(|uid| self.terminating.contains_key(&id(uid)));
        if !new.owners.is_empty() {
            self.locations.insert(id(&new.uid), location.clone());
            self.owned.insert(location.clone(), new);
        }
        own.into_iter().chain(changed).collect()
    }
}

#[cfg(test)]
mod tests {
    use fp_base::Segment;
    use fp_base::{Gr, Revision};
    use fp_informer::Entry;
    use serde_json::{Value, json};

    use super::*;

    fn change(kind: ChangeKind, name: &str, metadata: Value) -> Change {
        let key = ObjectKey {
            cluster: ClusterName::parse("one").expect("valid cluster name"),
            namespace: "default".into(),
            name: name.into(),
        };
        let deleting = metadata.get("deletionTimestamp").is_some();
        let body = json!({"metadata": metadata}).to_string();
        let entry = Entry::new(key, Revision(1), body.into(), Box::default(), deleting);
        Change { kind, entry: Arc::new(entry), old: None }
    }

    #[test]
    fn queues_affected_objects() {
        let owners = OwnerIndex::default();
        let table = TableId { gr: Gr::new("", "configmaps"), segment: Segment::Builtin };
        let apply = |kind, name: &str, metadata: Value| -> String {
            let mut to_reconcile: Vec<String> = owners
                .apply(&table, &change(kind, name, metadata))
                .iter()
                .map(|k| k.name.to_string())
                .collect();
            to_reconcile.sort();
            to_reconcile.join(" ")
        };
        use ChangeKind::{Added, Deleted, Modified};
        let owned = |uids: &[&str]| {
            let list: Vec<Value> = uids
                .iter()
                .map(|uid| json!({"uid": uid, "name": "n", "kind": "K", "apiVersion": "v1"}))
                .collect();
            json!({"uid": "d", "ownerReferences": list})
        };
        assert_eq!(apply(Added, "plain", json!({"uid": "p"})), "");
        assert_eq!(apply(Added, "dep", owned(&["a", "b"])), "d");
        assert_eq!(apply(Modified, "dep", owned(&["a", "b"])), "");
        assert_eq!(apply(Modified, "dep", owned(&["a", "c"])), "d");
        let cluster = ClusterName::parse("one").expect("valid cluster name");
        let count = |uid| owners.dependents(&cluster, uid).len();
        assert_eq!((count("a"), count("b"), count("c")), (1, 0, 1));
        assert!(owners.location_of(&cluster, "d").is_some());
        assert_eq!(apply(Deleted, "owner", json!({"uid": "a"})), "a");
        assert!(owners.is_gone(&cluster, "a"));
        owners.forget(&cluster, "a");
        assert_eq!(apply(Deleted, "stranger", json!({"uid": "z"})), "");
        let is_waiting =
            json!({"uid": "c", "deletionTimestamp": "t", "finalizers": ["foregroundDeletion"]});
        assert_eq!(apply(Modified, "other", is_waiting), "c");
        assert!(owners.terminating(&cluster, "c").is_some());
        assert_eq!(apply(Deleted, "dep", json!({"uid": "d"})), "c");
        assert_eq!(apply(Deleted, "other", json!({"uid": "c"})), "");
        // An object is queued only once, however many owners it has.
        let many: Vec<String> = (0..1000).map(|i| format!("o{i}")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        assert_eq!(apply(Added, "dep", owned(&many)), "d");
        assert_eq!(apply(Modified, "dep", owned(&many[1..])), "d");
        assert_eq!(apply(Deleted, "dep", json!({"uid": "d"})), "");
        let state = owners.state.lock();
        assert!(
            state.dependents.is_empty() && state.owned.is_empty() && state.locations.is_empty()
        );
        assert!(state.terminating.is_empty() && state.gone.is_empty());
    }
}

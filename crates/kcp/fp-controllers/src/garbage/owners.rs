//! The index of owners: who names which uid. It is filled by the informer's changes, and holds only
//! objects that have owners or wait for their dependents.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fp_base::ClusterName;
use fp_informer::{Change, ChangeKind, ObjectKey, TableId};
use fp_object::meta::Meta;
use fp_object::{Object, json};
use parking_lot::Mutex;

use super::plan::{self, Owner, Reference};

const WAIT_PER_DEPENDENT: Duration = Duration::from_millis(5);
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Where an object is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Place {
    pub table: TableId,
    pub key: ObjectKey,
}

#[derive(Default)]
pub struct Owners {
    state: Mutex<State>,
}

/// An object's uid in its cluster.
type Uid = (ClusterName, Arc<str>);

#[derive(Default)]
struct State {
    /// The dependents of each owner, and whether they block its deletion.
    dependents: HashMap<Uid, HashMap<Arc<Place>, bool>>,
    /// Each object that names owners.
    named: HashMap<Arc<Place>, Dependent>,
    /// The same objects by their own uid.
    places: HashMap<Uid, Arc<Place>>,
    /// Objects that wait for the collector before they go.
    leaving: HashMap<Uid, Leaving>,
    /// Deleted owners whose dependents are not settled yet.
    gone: HashSet<Uid>,
    /// Every object has been taken in. Before that, an owner may seem to have no dependents.
    is_complete: bool,
}

struct Leaving {
    place: Arc<Place>,
    since: Instant,
    /// It waits until its dependents are gone, too.
    foreground: bool,
}

struct Dependent {
    uid: Arc<str>,
    /// The owners' uids, and whether the object blocks their deletion.
    owners: HashMap<Arc<str>, bool>,
}

impl Owners {
    /// Takes in a change. Returns the uids of the objects to look at: the changed object when its
    /// owners changed, and owners that wait for it. An object with many owners is looked at once.
    pub fn apply(&self, table: &TableId, change: &Change) -> Vec<ObjectKey> {
        let entry = &change.entry;
        let is_gone = change.kind == ChangeKind::Deleted;
        let names_owners = !is_gone && plan::may_name_owners(&entry.json);
        let waits = !is_gone && entry.deleting && plan::may_wait(&entry.json);
        let place = Place { table: table.clone(), key: entry.key.clone() };
        let is_leaving = is_gone || entry.deleting;
        if !names_owners && !is_leaving && !self.state.lock().named.contains_key(&place) {
            return Vec::new();
        }
        let uid: Arc<str> = json::scan_meta(&entry.json).map(|m| m.uid).unwrap_or_default().into();
        let object = if names_owners || waits { entry.metadata() } else { Object::new() };
        let foreground = waits && object.finalizers().contains(&plan::FOREGROUND);
        let references = plan::references(&object);
        let mut owners: HashMap<Arc<str>, bool> = HashMap::with_capacity(references.len());
        for reference in references {
            *owners.entry(reference.uid.into()).or_default() |= reference.blocks;
        }
        let of = (entry.key.cluster.clone(), uid.clone());
        let state = &mut *self.state.lock();
        let place = Arc::new(place);
        let mut woken = state.set_owners(&place, Dependent { uid: uid.clone(), owners });
        woken.retain(|woken| *woken != uid || !is_gone);
        let since = state.leaving.remove(&of).map_or_else(Instant::now, |leaving| leaving.since);
        let was_owner = is_gone && state.dependents.contains_key(&of);
        if (waits || was_owner) && !woken.contains(&uid) {
            woken.push(uid);
        }
        if waits {
            state.leaving.insert(of, Leaving { place, since, foreground });
        } else if was_owner {
            state.gone.insert(of);
        }
        let key = |uid: Arc<str>| ObjectKey {
            cluster: entry.key.cluster.clone(),
            namespace: "".into(),
            name: uid,
        };
        woken.into_iter().map(key).collect()
    }

    pub fn dependents(&self, cluster: &ClusterName, uid: &str) -> Vec<Arc<Place>> {
        self.select(cluster, uid, |_| true)
    }

    /// The dependents that block an owner's deletion.
    pub fn blocking(&self, cluster: &ClusterName, uid: &str) -> Vec<Arc<Place>> {
        self.select(cluster, uid, |blocks| blocks)
    }

    fn select(&self, cluster: &ClusterName, uid: &str, which: fn(bool) -> bool) -> Vec<Arc<Place>> {
        let state = self.state.lock();
        let all = state.dependents.get(&(cluster.clone(), uid.into())).into_iter().flatten();
        all.filter(|(_, blocks)| which(**blocks)).map(|(place, _)| place.clone()).collect()
    }

    pub fn has_dependents(&self, cluster: &ClusterName, uid: &str) -> bool {
        self.state.lock().dependents.contains_key(&(cluster.clone(), uid.into()))
    }

    /// Where the object with this uid is, if it names owners.
    pub fn place_of(&self, cluster: &ClusterName, uid: &str) -> Option<Arc<Place>> {
        self.state.lock().places.get(&(cluster.clone(), uid.into())).cloned()
    }

    /// The object with this uid, if it waits for the collector, and for how long it should still
    /// wait.
    ///
    /// Owners that are deleted together share their dependents: each dependent is then written
    /// once, not once for each owner. So the more dependents there are, the longer the collector
    /// waits for further owners.
    pub fn leaving(&self, cluster: &ClusterName, uid: &str) -> Option<(Arc<Place>, Duration)> {
        let state = self.state.lock();
        let of = (cluster.clone(), uid.into());
        let leaving = state.leaving.get(&of)?;
        Some((leaving.place.clone(), state.wait(&of, leaving)))
    }

    /// What is known of the objects that references name, without reading them.
    pub fn known(
        &self,
        cluster: &ClusterName,
        references: &[Reference],
    ) -> Vec<Option<(Arc<Place>, Owner)>> {
        let state = self.state.lock();
        let known = |reference: &Reference| {
            let of = (cluster.clone(), reference.uid.as_str().into());
            let Some(leaving) = state.leaving.get(&of) else {
                return Some((state.places.get(&of)?.clone(), Owner::Solid));
            };
            let owner = match leaving.foreground {
                true if state.wait(&of, leaving).is_zero() => Owner::Waits,
                true => Owner::WaitsSoon,
                false => Owner::Solid,
            };
            Some((leaving.place.clone(), owner))
        };
        references.iter().map(known).collect()
    }

    /// Whether the object with this uid was deleted and had dependents.
    pub fn is_gone(&self, cluster: &ClusterName, uid: &str) -> bool {
        self.state.lock().gone.contains(&(cluster.clone(), uid.into()))
    }

    /// The dependents of a deleted owner are settled.
    pub fn forget(&self, cluster: &ClusterName, uid: &str) {
        self.state.lock().gone.remove(&(cluster.clone(), uid.into()));
    }

    /// Forgets everything, to be told again of all that exists.
    pub fn clear(&self) {
        *self.state.lock() = State::default();
    }

    /// All that exists has been taken in.
    pub fn set_complete(&self) {
        self.state.lock().is_complete = true;
    }

    pub fn is_complete(&self) -> bool {
        self.state.lock().is_complete
    }
}

impl State {
    /// How much longer the collector waits before it processes an owner.
    fn wait(&self, of: &Uid, leaving: &Leaving) -> Duration {
        let n_dependents = self.dependents.get(of).map_or(0, HashMap::len);
        let wait = (WAIT_PER_DEPENDENT * n_dependents as u32).min(WAIT_MAX);
        wait.saturating_sub(leaving.since.elapsed())
    }

    /// Replaces what an object says of its owners. Returns whom that concerns: the object itself,
    /// and the owners that have come or gone and wait for their dependents.
    fn set_owners(&mut self, place: &Arc<Place>, new: Dependent) -> Vec<Arc<str>> {
        let of = |uid: &Arc<str>| (place.key.cluster.clone(), uid.clone());
        let before = self.named.remove(place);
        if let Some(before) = &before {
            self.places.remove(&of(&before.uid));
        }
        let before = before.map(|b| b.owners).unwrap_or_default();
        let mut changed: Vec<Arc<str>> = Vec::new();
        for uid in before.keys().filter(|uid| !new.owners.contains_key(*uid)) {
            if let Some(places) = self.dependents.get_mut(&of(uid)) {
                places.remove(place);
                if places.is_empty() {
                    self.dependents.remove(&of(uid));
                }
            }
            changed.push(uid.clone());
        }
        for (uid, blocks) in &new.owners {
            if before.get(uid) != Some(blocks) {
                self.dependents.entry(of(uid)).or_default().insert(place.clone(), *blocks);
                changed.push(uid.clone());
            }
        }
        let own = (!changed.is_empty()).then(|| new.uid.clone());
        changed.retain(|uid| self.leaving.contains_key(&of(uid)));
        if !new.owners.is_empty() {
            self.places.insert(of(&new.uid), place.clone());
            self.named.insert(place.clone(), new);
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
            cluster: ClusterName::parse("one").expect("a name"),
            namespace: "default".into(),
            name: name.into(),
        };
        let deleting = metadata.get("deletionTimestamp").is_some();
        let body = json!({"metadata": metadata}).to_string();
        let entry = Entry::new(key, Revision(1), body.into(), Box::default(), deleting);
        Change { kind, entry: Arc::new(entry), old: None }
    }

    #[test]
    fn who_is_woken() {
        let owners = Owners::default();
        let table = TableId { gr: Gr::new("", "configmaps"), segment: Segment::Builtin };
        let apply = |kind, name: &str, metadata: Value| -> String {
            let mut woken: Vec<String> = owners
                .apply(&table, &change(kind, name, metadata))
                .iter()
                .map(|k| k.name.to_string())
                .collect();
            woken.sort();
            woken.join(" ")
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
        let cluster = ClusterName::parse("one").expect("a name");
        let count = |uid| owners.dependents(&cluster, uid).len();
        assert_eq!((count("a"), count("b"), count("c")), (1, 0, 1));
        assert!(owners.place_of(&cluster, "d").is_some());
        assert_eq!(apply(Deleted, "owner", json!({"uid": "a"})), "a");
        assert!(owners.is_gone(&cluster, "a"));
        owners.forget(&cluster, "a");
        assert_eq!(apply(Deleted, "stranger", json!({"uid": "z"})), "");
        let waits =
            json!({"uid": "c", "deletionTimestamp": "t", "finalizers": ["foregroundDeletion"]});
        assert_eq!(apply(Modified, "other", waits), "c");
        assert!(owners.leaving(&cluster, "c").is_some());
        assert_eq!(apply(Deleted, "dep", json!({"uid": "d"})), "c");
        assert_eq!(apply(Deleted, "other", json!({"uid": "c"})), "");
        // However many owners an object names, it is one object to look at.
        let many: Vec<String> = (0..1000).map(|i| format!("o{i}")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        assert_eq!(apply(Added, "dep", owned(&many)), "d");
        assert_eq!(apply(Modified, "dep", owned(&many[1..])), "d");
        assert_eq!(apply(Deleted, "dep", json!({"uid": "d"})), "");
        let state = owners.state.lock();
        assert!(state.dependents.is_empty() && state.named.is_empty() && state.places.is_empty());
        assert!(state.leaving.is_empty() && state.gone.is_empty());
    }
}

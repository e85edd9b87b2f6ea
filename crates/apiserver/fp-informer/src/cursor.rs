//! A watcher's place in a table's changes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fp_base::{ClusterScope, Revision};

use crate::subscription::Slot;
use crate::table::{Behind, Query, State, Table};
use crate::{Change, Entry};

/// About how large the objects are that a watcher gets at once, so that one whose client does not
/// read holds little. A step ends where a revision does, and has one object at least.
pub const STEP_BYTES: usize = 16 << 10;

/// Follows one table's changes in one cluster, or in all. Dropping it ends it.
pub struct Cursor {
    table: Arc<Table>,
    scope: ClusterScope,
    slot: Arc<Slot>,
    delivered: Revision,
}

impl Cursor {
    pub(crate) fn new(
        table: Arc<Table>,
        scope: ClusterScope,
        slot: Arc<Slot>,
        delivered: Revision,
    ) -> Self {
        Self { table, scope, slot, delivered }
    }

    /// Every change up to this revision has been returned by [`Cursor::take`].
    pub fn delivered(&self) -> Revision {
        self.delivered
    }

    /// The changes since the last call, in revision order, see [`STEP_BYTES`]. None: nothing
    /// is pending, and `delivered` stands at the informer's revision. `Behind`: the ring has lost
    /// some; they come after `delivered`.
    pub fn take(&mut self) -> Result<Vec<Change>, Behind> {
        let state = self.table.state.read();
        let unseen = Revision(self.slot.unseen.load(Ordering::Relaxed));
        // The informer's revision moves after its tables: what it covers is in the state already.
        let known = self.table.known(&state);
        if unseen == Revision::ZERO {
            self.delivered = self.delivered.max(known);
            return Ok(Vec::new());
        }
        let floor = state.ring.floor();
        if unseen <= floor {
            return Err(Behind { floor });
        }
        let delivered = self.delivered;
        let wanted = state.ring.from(unseen).filter(|change| {
            let key = &change.entry.key;
            change.revision() > delivered
                && self.scope.contains(key.cluster.as_str())
                && self.slot.wants(&key.namespace)
        });
        let mut wanted = wanted.peekable();
        let mut changes: Vec<Change> = Vec::new();
        let (mut bytes, mut last) = (0, None);
        while let Some(change) =
            wanted.next_if(|change| bytes < STEP_BYTES || Some(change.revision()) == last)
        {
            bytes += change.entry.bytes();
            last = Some(change.revision());
            changes.push(change.clone());
        }
        let next = wanted.peek().map_or(Revision::ZERO, |change| change.revision());
        self.slot.unseen.store(next.0, Ordering::Relaxed);
        self.delivered = match changes.last() {
            Some(last) if next != Revision::ZERO => last.revision(),
            _ => delivered.max(known),
        };
        Ok(changes)
    }

    /// Moves `delivered` to the informer's revision when nothing is pending, and returns it.
    pub fn progress(&mut self) -> Revision {
        let state = self.table.state.read();
        if self.slot.unseen.load(Ordering::Relaxed) == 0 {
            self.delivered = self.delivered.max(self.table.known(&state));
        }
        self.delivered
    }

    /// Waits until something is pending.
    pub async fn pending(&self) {
        while self.slot.unseen.load(Ordering::Relaxed) == 0 {
            self.slot.notify.notified().await;
        }
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        let mut state = self.table.state.write();
        match &self.scope {
            ClusterScope::All => drop(state.of_all.remove(&self.slot.id())),
            ClusterScope::One(cluster) => {
                if let Some(slots) = state.of_cluster.get_mut(cluster) {
                    slots.remove(&self.slot.id());
                    if slots.is_empty() {
                        state.of_cluster.remove(cluster);
                    }
                }
            }
        }
    }
}

impl Table {
    /// Follows the changes after `after`.
    pub fn watch(
        self: &Arc<Self>,
        scope: &ClusterScope,
        namespace: Option<&str>,
        after: Revision,
    ) -> Result<Cursor, Behind> {
        let mut state = self.state.write();
        let floor = state.ring.floor();
        if after < floor {
            return Err(Behind { floor });
        }
        Ok(self.cursor(&mut state, scope, namespace, after))
    }

    /// Everything that exists, in key order, and a cursor over the changes from then on.
    pub fn snapshot(
        self: &Arc<Self>,
        scope: &ClusterScope,
        namespace: Option<&str>,
    ) -> (Vec<Arc<Entry>>, Cursor) {
        let mut state = self.state.write();
        let query = Query { scope, namespace, start_after: None, limit: 0, filter: None };
        let entries = state.range(&query).cloned().collect();
        let revision = self.known(&state);
        (entries, self.cursor(&mut state, scope, namespace, revision))
    }

    fn cursor(
        self: &Arc<Self>,
        state: &mut State,
        scope: &ClusterScope,
        namespace: Option<&str>,
        after: Revision,
    ) -> Cursor {
        let slot = Arc::new(Slot::new(namespace));
        let first = state.ring.from(after.next()).find(|c| {
            scope.contains(c.entry.key.cluster.as_str()) && slot.wants(&c.entry.key.namespace)
        });
        if let Some(first) = first {
            slot.mark(first.revision());
        }
        match scope {
            ClusterScope::One(cluster) => {
                state
                    .of_cluster
                    .entry(cluster.clone())
                    .or_default()
                    .insert(slot.id(), slot.clone());
            }
            ClusterScope::All => drop(state.of_all.insert(slot.id(), slot.clone())),
        }
        Cursor::new(self.clone(), scope.clone(), slot, after)
    }
}

//! The [`Informer`], which keeps all tables at a common revision.

use std::collections::{BTreeMap, HashMap};
use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use fp_base::{ClusterScope, Gr, Revision};
use fp_object::json::STACK_BYTES;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use crate::notifier::{Notifier, Observer};
use crate::subscription::WatcherState;
use crate::table::{Query, Table};
use crate::{Change, ChangeKind, Entry, ObjectKey, TableId};

/// The maximum combined size of all rings. This bounds the memory used by old object versions. A
/// watcher that falls further behind reads the store's log instead.
pub const RING_BYTES_MAX: usize = 16 << 20;
/// [`Informer::trim`] only frees memory if at most this many bytes of changes have arrived since
/// its last call.
const QUIET_BYTES: usize = 256 << 10;
/// The minimum number of changes that justifies an extra thread during a load.
const CHANGES_PER_THREAD_MIN: usize = 1000;

/// An input to [`Informer::apply`].
pub struct Event {
    pub table: Arc<Table>,
    /// The new state. For a delete, this is the last state with the revision of the delete.
    pub entry: Arc<Entry>,
    pub deleted: bool,
}

/// The in-memory copy of the store.
pub struct Informer {
    tables: RwLock<Tables>,
    observers: RwLock<Vec<(Option<TableId>, Observer)>>,
    /// Each follower with its id for [`Informer::unfollow`].
    followers: RwLock<Vec<(u64, Observer)>>,
    notifier: Notifier,
    /// Serializes all changes to the tables.
    feed: Mutex<FeedState>,
    revision: Arc<AtomicI64>,
    revision_tx: watch::Sender<Revision>,
    ring_bytes_max: usize,
}

#[derive(Default)]
struct FeedState {
    ring_bytes: usize,
    /// The number of bytes added to the rings since the last trim.
    new_bytes: usize,
    /// The revision at the last trim.
    trimmed_at: Revision,
    last_follower_id: u64,
}

struct Tables {
    /// A resource provided by several APIExports has one table per export.
    by_resource: HashMap<Gr, Vec<Arc<Table>>>,
    /// The revision of the last load. A table that is created later has been empty since this
    /// revision.
    loaded: Revision,
}

impl Tables {
    fn find(&self, id: &TableId) -> Option<&Arc<Table>> {
        self.by_resource.get(&id.gr)?.iter().find(|table| table.id().segment == id.segment)
    }
}

impl Informer {
    pub fn new() -> Self {
        Self::with_ring(RING_BYTES_MAX)
    }

    /// Creates an informer whose rings hold at most `ring_bytes_max` bytes in total.
    pub fn with_ring(ring_bytes_max: usize) -> Self {
        Self {
            tables: RwLock::new(Tables { by_resource: HashMap::new(), loaded: Revision::ZERO }),
            observers: RwLock::default(),
            followers: RwLock::default(),
            notifier: Notifier::default(),
            feed: Mutex::default(),
            revision: Arc::default(),
            revision_tx: watch::Sender::new(Revision::ZERO),
            ring_bytes_max,
        }
    }

    /// Returns the revision up to which all changes have been applied.
    pub fn revision(&self) -> Revision {
        Revision(self.revision.load(Ordering::Acquire))
    }

    /// Waits until the informer has reached `revision`. On timeout, returns the current revision as
    /// the error.
    pub async fn wait_for(&self, revision: Revision, timeout: Duration) -> Result<(), Revision> {
        if self.revision() >= revision {
            return Ok(());
        }
        let mut revision_rx = self.revision_tx.subscribe();
        let reached = revision_rx.wait_for(|now| *now >= revision);
        match tokio::time::timeout(timeout, reached).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(self.revision()),
        }
    }

    /// Returns a table, creating it on first use.
    pub fn table(&self, id: &TableId) -> Arc<Table> {
        if let Some(table) = self.tables.read().find(id) {
            return table.clone();
        }
        // Do not take the feed lock here, because observers and followers call this while it is
        // held.
        let mut tables = self.tables.write();
        if let Some(table) = tables.find(id) {
            return table.clone();
        }
        let table = Arc::new(Table::new(id.clone(), self.revision.clone(), tables.loaded));
        tables.by_resource.entry(id.gr.clone()).or_default().push(table.clone());
        table
    }

    /// Returns the existing tables of a resource, one per segment.
    pub fn tables_of(&self, gr: &Gr) -> Vec<Arc<Table>> {
        self.tables.read().by_resource.get(gr).cloned().unwrap_or_default()
    }

    /// Returns the entries of all of a resource's tables in key order, along with the revision of
    /// that snapshot. The same key can appear in several tables.
    pub fn list_all(
        &self,
        gr: &Gr,
        namespace: Option<&str>,
        start_after: Option<&ObjectKey>,
    ) -> (Vec<Arc<Entry>>, Revision) {
        // Hold the feed lock, so that all tables are read at the same revision.
        let feed = self.feed.lock();
        let query = Query { start_after, ..Query::new(&ClusterScope::All, namespace) };
        let tables = self.tables_of(gr);
        let mut entries: Vec<_> = tables.iter().flat_map(|t| t.list(query).entries).collect();
        let revision = self.revision();
        drop(feed);
        entries.sort_by(|a, b| a.key.cmp(&b.key));
        (entries, revision)
    }

    /// Returns all tables in arbitrary order.
    pub fn tables(&self) -> Vec<Arc<Table>> {
        self.tables.read().by_resource.values().flatten().cloned().collect()
    }

    /// Registers an observer for one table, or for all tables if `table` is `None`. It receives
    /// existing objects as additions, followed by all future changes.
    pub fn observe(&self, table: Option<TableId>, observer: Observer) {
        let _feed = self.feed.lock();
        for existing in
            self.tables().iter().filter(|t| table.as_ref().is_none_or(|id| id == t.id()))
        {
            let entries: Vec<_> = existing.state.read().entries.values().cloned().collect();
            for entry in entries {
                let change = Change { kind: ChangeKind::Added, entry, old: None };
                self.notifier.notify(&observer, existing.id(), &change);
            }
        }
        self.observers.write().push((table, observer));
    }

    /// Calls `follower` for every change from now on, after readers can see it, so a follower may
    /// read the informer. Use [`Informer::visit`] for existing objects. Returns the id for
    /// [`Informer::unfollow`].
    pub fn follow(&self, follower: Observer) -> u64 {
        let mut feed = self.feed.lock();
        feed.last_follower_id += 1;
        let id = feed.last_follower_id;
        self.followers.write().push((id, follower));
        id
    }

    /// Passes up to `n` entries after the key `after` to `visitor` as additions, and returns the
    /// last key. Changes are blocked during the call, so followers only see newer versions
    /// afterwards.
    pub fn visit(
        &self,
        table: &Table,
        after: Option<&ObjectKey>,
        n: usize,
        mut visitor: impl FnMut(&Change),
    ) -> Option<ObjectKey> {
        let _feed = self.feed.lock();
        let scope = &ClusterScope::All;
        let query = Query { start_after: after, ..Query::new(scope, None) };
        let entries: Vec<_> = table.state.read().range(&query).take(n).cloned().collect();
        let last = entries.last().map(|entry| entry.key.clone());
        for entry in entries {
            visitor(&Change { kind: ChangeKind::Added, entry, old: None });
        }
        last
    }

    /// Removes a follower. It is dropped and never called again.
    pub fn unfollow(&self, id: u64) {
        let _feed = self.feed.lock();
        self.followers.write().retain(|(follower_id, follower)| {
            let keep = *follower_id != id;
            if !keep {
                self.notifier.cancel_retries(follower);
            }
            keep
        });
    }

    /// Retries notifications that caused an observer to panic. Never returns.
    pub async fn retry_notifications(&self) {
        loop {
            self.notifier.wait_until_due().await;
            let _feed = self.feed.lock();
            self.notifier.run_due_retries();
        }
    }

    /// Returns the number of observer panics so far.
    pub fn n_panics(&self) -> u64 {
        self.notifier.n_panics()
    }

    /// Applies events, which must be in revision order, and advances the revision to `progress`.
    /// Skips events that have already been applied. Each table is updated atomically.
    pub fn apply(&self, events: Vec<Event>, progress: Revision) {
        let mut feed = self.feed.lock();
        let changes = self.prepare_changes(events);
        let followers = self.followers.read().clone();
        let followed = if followers.is_empty() { Vec::new() } else { changes.clone() };
        let mut to_wake = Vec::new();
        for (table, changes) in group_by_table(changes) {
            let mut state = table.state.write();
            for change in changes {
                let n_bytes = state.apply(change, &mut to_wake);
                feed.ring_bytes += n_bytes;
                feed.new_bytes += n_bytes;
            }
        }
        self.advance(progress, &to_wake);
        self.notify_followers(&followers, &followed);
        if feed.ring_bytes > self.ring_bytes_max {
            self.evict(&mut feed, self.ring_bytes_max - self.ring_bytes_max / 8);
        }
    }

    /// If there has been little activity, evicts the changes that predate the previous call. Even a
    /// few old changes can keep the allocator from returning a lot of memory to the system. The
    /// pump calls this periodically.
    pub fn trim(&self) {
        let mut feed = self.feed.lock();
        let last = std::mem::replace(&mut feed.trimmed_at, self.revision());
        if std::mem::take(&mut feed.new_bytes) <= QUIET_BYTES {
            for table in self.tables() {
                feed.ring_bytes -= table.state.write().ring.evict_through(last);
            }
        }
    }

    /// Replaces the contents with `entries`, a snapshot of the whole store at revision `at`.
    /// Observers receive the differences, with tables in arbitrary order. Existing cursors fall
    /// behind.
    pub fn load(&self, entries: Vec<(Arc<Table>, Arc<Entry>)>, at: Revision) {
        let mut feed = self.feed.lock();
        self.tables.write().loaded = at;
        feed.ring_bytes = 0;
        let mut loaded = group_by_table_and_key(&entries);
        drop(entries);
        let mut to_wake = Vec::new();
        let mut followed = Vec::new();
        let is_followed = !self.followers.read().is_empty();
        for table in self.tables() {
            let new = loaded.remove(table.id()).unwrap_or_default();
            let changes = diff_entries(&table.state.read().entries, &new, at);
            self.notify_loaded(table.id(), &changes);
            if is_followed {
                followed.extend(changes.into_iter().map(|change| (table.clone(), change)));
            }
            table.state.write().replace(new, at, &mut to_wake);
        }
        self.advance(at, &to_wake);
        self.notify_followers(&self.followers.read(), &followed);
    }

    /// Turns events into changes by looking up the previous entries, and notifies the observers.
    fn prepare_changes(&self, events: Vec<Event>) -> Vec<(Arc<Table>, Change)> {
        let observers = self.observers.read();
        let many = events.len() > 1;
        // The state of each key after the earlier events in this batch.
        let mut batch: HashMap<(*const Table, ObjectKey), Option<Arc<Entry>>> = HashMap::new();
        let mut changes = Vec::with_capacity(events.len());
        // Events may be repeated after the pump reconnects.
        let applied = self.revision();
        for Event { table, entry, deleted } in
            events.into_iter().filter(|e| e.entry.revision > applied)
        {
            let old = if many {
                let key = (Arc::as_ptr(&table), entry.key.clone());
                let new = (!deleted).then(|| entry.clone());
                batch.insert(key, new).unwrap_or_else(|| table.get(&entry.key))
            } else {
                table.get(&entry.key)
            };
            let kind = match (deleted, &old) {
                (true, None) => continue,
                (true, _) => ChangeKind::Deleted,
                (false, None) => ChangeKind::Added,
                (false, Some(_)) => ChangeKind::Modified,
            };
            let change = Change { kind, entry, old };
            self.notify_observers(&observers, table.id(), &change);
            changes.push((table, change));
        }
        changes
    }

    /// Notifies the observers of the changes that a load makes to a table. Uses all cores, because
    /// most observers parse the objects.
    fn notify_loaded(&self, table: &TableId, changes: &[Change]) {
        let observers = &*self.observers.read();
        let n_threads = std::thread::available_parallelism().map_or(1, NonZero::get);
        let chunk_len = changes.len().div_ceil(n_threads).max(CHANGES_PER_THREAD_MIN);
        std::thread::scope(|scope| {
            let mut chunks = changes.chunks(chunk_len);
            let first_chunk = chunks.next().unwrap_or_default();
            for chunk in chunks {
                let notify_chunk = || {
                    chunk.iter().for_each(|change| self.notify_observers(observers, table, change))
                };
                let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
                if thread.spawn_scoped(scope, notify_chunk).is_err() {
                    notify_chunk();
                }
            }
            first_chunk.iter().for_each(|change| self.notify_observers(observers, table, change));
        });
    }

    fn notify_observers(
        &self,
        observers: &[(Option<TableId>, Observer)],
        table: &TableId,
        change: &Change,
    ) {
        let matches_table = |filter: &Option<TableId>| filter.as_ref().is_none_or(|id| id == table);
        for (_, observer) in observers.iter().filter(|(filter, _)| matches_table(filter)) {
            self.notifier.notify(observer, table, change);
        }
    }

    fn notify_followers(&self, followers: &[(u64, Observer)], changes: &[(Arc<Table>, Change)]) {
        for (_, follower) in followers {
            let notify = |(table, change): &(Arc<Table>, Change)| {
                self.notifier.notify(follower, table.id(), change);
            };
            changes.iter().for_each(notify);
        }
    }

    fn advance(&self, to: Revision, to_wake: &[Arc<WatcherState>]) {
        if to > self.revision() {
            self.revision.store(to.0, Ordering::Release);
            self.revision_tx.send_replace(to);
        }
        for watcher in to_wake {
            watcher.wake();
        }
    }

    /// Evicts from the largest rings until the total is at most `goal` bytes. This keeps a busy
    /// table from evicting the changes of quiet tables.
    fn evict(&self, feed: &mut FeedState, goal: usize) {
        let ring_bytes = |table: &Table| table.state.read().ring.bytes();
        let mut tables: Vec<_> = self.tables().into_iter().map(|t| (ring_bytes(&t), t)).collect();
        tables.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        while feed.ring_bytes > goal {
            // Shrink the `n` largest rings to the size of the next largest, or until the goal is
            // met.
            let first = tables[0].0;
            assert!(
                first > 0,
                "all rings are empty, but their recorded size is {} bytes",
                feed.ring_bytes
            );
            let n = tables.iter().take_while(|(bytes, _)| *bytes == first).count();
            let next = tables.get(n).map_or(0, |(bytes, _)| *bytes);
            let excess = (feed.ring_bytes - goal).div_ceil(n);
            let floor = next.max(first.saturating_sub(excess));
            for (bytes, table) in &mut tables[..n] {
                let mut state = table.state.write();
                while state.ring.bytes() > floor {
                    feed.ring_bytes -= state.ring.pop();
                }
                *bytes = floor;
            }
        }
    }
}

impl Default for Informer {
    fn default() -> Self {
        Self::new()
    }
}

type Entries = BTreeMap<ObjectKey, Arc<Entry>>;

/// Groups entries by table and key. Optimized for input that is mostly grouped and sorted already.
fn group_by_table_and_key(entries: &[(Arc<Table>, Arc<Entry>)]) -> HashMap<TableId, Entries> {
    let mut tables: HashMap<TableId, Entries> = HashMap::new();
    for run in entries.chunk_by(|(a, _), (b, _)| Arc::ptr_eq(a, b)) {
        let map = tables.entry(run[0].0.id().clone()).or_default();
        map.append(&mut run.iter().map(|(_, entry)| (entry.key.clone(), entry.clone())).collect());
    }
    tables
}

/// Returns the changes that turn `old` into `new`, which is the table's state at revision `at`.
fn diff_entries(old: &Entries, new: &Entries, at: Revision) -> Vec<Change> {
    let deleted = old.values().filter(|entry| !new.contains_key(&entry.key)).map(|entry| {
        let Entry { key, json, labels, deleting, .. } = &**entry;
        let deleted = Entry::new(key.clone(), at, json.clone(), labels.clone(), *deleting);
        Change { kind: ChangeKind::Deleted, entry: Arc::new(deleted), old: Some(entry.clone()) }
    });
    let upserted = new.values().filter_map(|entry| {
        let before = old.get(&entry.key);
        let kind = match before {
            Some(before) if before.revision == entry.revision => return None,
            Some(_) => ChangeKind::Modified,
            None => ChangeKind::Added,
        };
        Some(Change { kind, entry: entry.clone(), old: before.cloned() })
    });
    deleted.chain(upserted).collect()
}

/// Groups changes by table, preserving their order within each table.
fn group_by_table(changes: Vec<(Arc<Table>, Change)>) -> Vec<(Arc<Table>, Vec<Change>)> {
    let mut groups: Vec<(Arc<Table>, Vec<Change>)> = Vec::new();
    for (table, change) in changes {
        match groups.iter_mut().find(|(existing, _)| Arc::ptr_eq(existing, &table)) {
            Some((_, group)) => group.push(change),
            None => groups.push((table, vec![change])),
        }
    }
    groups
}

#[cfg(test)]
mod tests;

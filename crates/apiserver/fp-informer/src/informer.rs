//! [`Informer`]: all tables, one revision.

use std::collections::{BTreeMap, HashMap};
use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use fp_base::{ClusterScope, Gr, Revision};
use fp_object::json::STACK_BYTES;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use crate::subscription::Slot;
use crate::table::{Query, Table};
use crate::telling::{Observer, Telling};
use crate::{Change, ChangeKind, Entry, ObjectKey, TableId};

/// What all rings together may hold, in bytes. It bounds how much memory superseded states take;
/// a watcher that falls behind it reads the store's log instead.
pub const RING_BYTES_MAX: usize = 16 << 20;
/// When no more bytes of changes come between two calls of [`Informer::trim`], it frees memory.
const QUIET_BYTES: usize = 256 << 10;
/// Fewer changes of a load are not worth a thread.
const CHANGES_PER_THREAD_MIN: usize = 1000;

/// One change as the feeder hands it in.
pub struct Event {
    pub table: Arc<Table>,
    /// For a delete: the last state, at the revision of the delete.
    pub entry: Arc<Entry>,
    pub deleted: bool,
}

/// The one copy of the store in memory.
pub struct Informer {
    tables: RwLock<Tables>,
    observers: RwLock<Vec<(Option<TableId>, Observer)>>,
    /// With the number that [`Informer::unfollow`] knows them by.
    followers: RwLock<Vec<(u64, Observer)>>,
    telling: Telling,
    /// Held while changes are made: there is one feeder at a time.
    feed: Mutex<Feed>,
    revision: Arc<AtomicI64>,
    moved: watch::Sender<Revision>,
    ring_bytes_max: usize,
}

#[derive(Default)]
struct Feed {
    ring_bytes: usize,
    /// What the rings got since the last trim.
    new_bytes: usize,
    /// The revision at the last trim.
    trimmed_at: Revision,
    n_followed: u64,
}

struct Tables {
    /// A resource that several exports bring has a table for each.
    by_resource: HashMap<Gr, Vec<Arc<Table>>>,
    /// The revision of the last load. Tables made later have been empty since then.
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

    /// An informer whose rings together hold at most `ring_bytes_max`.
    pub fn with_ring(ring_bytes_max: usize) -> Self {
        Self {
            tables: RwLock::new(Tables { by_resource: HashMap::new(), loaded: Revision::ZERO }),
            observers: RwLock::default(),
            followers: RwLock::default(),
            telling: Telling::default(),
            feed: Mutex::default(),
            revision: Arc::default(),
            moved: watch::Sender::new(Revision::ZERO),
            ring_bytes_max,
        }
    }

    /// Everything up to this revision is in memory.
    pub fn revision(&self) -> Revision {
        Revision(self.revision.load(Ordering::Acquire))
    }

    /// Waits until memory has reached `revision`. After `timeout` the error says where it stands.
    pub async fn wait_for(&self, revision: Revision, timeout: Duration) -> Result<(), Revision> {
        if self.revision() >= revision {
            return Ok(());
        }
        let mut moved = self.moved.subscribe();
        let reached = moved.wait_for(|now| *now >= revision);
        match tokio::time::timeout(timeout, reached).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(self.revision()),
        }
    }

    /// The table, made when it is asked for the first time.
    pub fn table(&self, id: &TableId) -> Arc<Table> {
        if let Some(table) = self.tables.read().find(id) {
            return table.clone();
        }
        // Observers and followers come here too, while the feed is locked.
        let mut tables = self.tables.write();
        if let Some(table) = tables.find(id) {
            return table.clone();
        }
        let table = Arc::new(Table::new(id.clone(), self.revision.clone(), tables.loaded));
        tables.by_resource.entry(id.gr.clone()).or_default().push(table.clone());
        table
    }

    /// The tables of one resource: one for each of its segments that has been asked for.
    pub fn tables_of(&self, gr: &Gr) -> Vec<Arc<Table>> {
        self.tables.read().by_resource.get(gr).cloned().unwrap_or_default()
    }

    /// The entries of all tables of a resource in key order, and the revision at which they are
    /// its state. Equal keys can stand in two tables.
    pub fn list_all(
        &self,
        gr: &Gr,
        namespace: Option<&str>,
        start_after: Option<&ObjectKey>,
    ) -> (Vec<Arc<Entry>>, Revision) {
        // While the feed is held nothing changes: the tables are of one revision.
        let feed = self.feed.lock();
        let query =
            Query { scope: &ClusterScope::All, namespace, start_after, limit: 0, filter: None };
        let tables = self.tables_of(gr);
        let mut entries: Vec<_> = tables.iter().flat_map(|t| t.list(query).entries).collect();
        let revision = self.revision();
        drop(feed);
        entries.sort_by(|a, b| a.key.cmp(&b.key));
        (entries, revision)
    }

    /// Every table there is, in no order.
    pub fn tables(&self) -> Vec<Arc<Table>> {
        self.tables.read().by_resource.values().flatten().cloned().collect()
    }

    /// Calls `observer` for what exists (as added) and from then on for every change of the table,
    /// or of all tables.
    pub fn observe(&self, table: Option<TableId>, observer: Observer) {
        let _feed = self.feed.lock();
        for known in self.tables().iter().filter(|t| table.as_ref().is_none_or(|id| id == t.id())) {
            let entries: Vec<_> = known.state.read().entries.values().cloned().collect();
            for entry in entries {
                let change = Change { kind: ChangeKind::Added, entry, old: None };
                self.telling.tell(&observer, known.id(), &change);
            }
        }
        self.observers.write().push((table, observer));
    }

    /// Calls `follower` for every change from now on, after readers can see it, so a follower may
    /// read the informer. Use [`Informer::visit`] for existing objects. Returns the id for
    /// [`Informer::unfollow`].
    pub fn follow(&self, follower: Observer) -> u64 {
        let mut feed = self.feed.lock();
        feed.n_followed += 1;
        let number = feed.n_followed;
        self.followers.write().push((number, follower));
        number
    }

    /// Calls `visitor` for up to `n` entries that follow a key of the table (as added), and returns
    /// the last one's key. Changes wait meanwhile, so a follower learns of newer states afterwards.
    pub fn visit(
        &self,
        table: &Table,
        after: Option<&ObjectKey>,
        n: usize,
        mut visitor: impl FnMut(&Change),
    ) -> Option<ObjectKey> {
        let _feed = self.feed.lock();
        let scope = &ClusterScope::All;
        let query = Query { scope, namespace: None, start_after: after, limit: 0, filter: None };
        let entries: Vec<_> = table.state.read().range(&query).take(n).cloned().collect();
        let last = entries.last().map(|entry| entry.key.clone());
        for entry in entries {
            visitor(&Change { kind: ChangeKind::Added, entry, old: None });
        }
        last
    }

    /// Ends what [`Informer::follow`] began: the follower is not called again, and is dropped.
    pub fn unfollow(&self, number: u64) {
        let _feed = self.feed.lock();
        self.followers.write().retain(|(own, follower)| {
            let stays = *own != number;
            if !stays {
                self.telling.forget(follower);
            }
            stays
        });
    }

    /// Tells observers again of what they have missed because they panicked, for as long as it is
    /// polled.
    pub async fn tell_again(&self) {
        loop {
            self.telling.due().await;
            let _feed = self.feed.lock();
            self.telling.tell_again();
        }
    }

    /// How often an observer has panicked.
    pub fn n_panics(&self) -> u64 {
        self.telling.n_panics()
    }

    /// Makes changes, which are in revision order, and moves the revision to `progress`. What is
    /// not after the informer's revision was made before and is passed over. Readers of one table
    /// see all of them or none.
    pub fn apply(&self, events: Vec<Event>, progress: Revision) {
        let mut feed = self.feed.lock();
        let changes = self.resolve(events);
        let followers = self.followers.read().clone();
        let followed = if followers.is_empty() { Vec::new() } else { changes.clone() };
        let mut woken = Vec::new();
        for (table, changes) in by_table(changes) {
            let mut state = table.state.write();
            for change in changes {
                let n_bytes = state.apply(change, &mut woken);
                feed.ring_bytes += n_bytes;
                feed.new_bytes += n_bytes;
            }
        }
        self.advance(progress, &woken);
        self.tell_all(&followers, &followed);
        if feed.ring_bytes > self.ring_bytes_max {
            self.evict(&mut feed, self.ring_bytes_max - self.ring_bytes_max / 8);
        }
    }

    /// In quiet times, forgets the changes that were there at the last call: a few of them could
    /// keep much memory from going back to the system. Its feeder calls this regularly.
    pub fn trim(&self) {
        let mut feed = self.feed.lock();
        let last = std::mem::replace(&mut feed.trimmed_at, self.revision());
        if std::mem::take(&mut feed.new_bytes) <= QUIET_BYTES {
            for table in self.tables() {
                feed.ring_bytes -= table.state.write().ring.forget(last);
            }
        }
    }

    /// Puts `entries`, the whole store at revision `at`, in place of what there is. Observers see
    /// the differences, in no order between tables. Changes between are lost to cursors.
    pub fn load(&self, entries: Vec<(Arc<Table>, Arc<Entry>)>, at: Revision) {
        let mut feed = self.feed.lock();
        self.tables.write().loaded = at;
        feed.ring_bytes = 0;
        let mut loaded = by_key(&entries);
        drop(entries);
        let mut woken = Vec::new();
        let mut followed = Vec::new();
        let is_followed = !self.followers.read().is_empty();
        for table in self.tables() {
            let new = loaded.remove(table.id()).unwrap_or_default();
            let changes = difference(&table.state.read().entries, &new, at);
            self.tell_loaded(table.id(), &changes);
            if is_followed {
                followed.extend(changes.into_iter().map(|change| (table.clone(), change)));
            }
            table.state.write().replace(new, at, &mut woken);
        }
        self.advance(at, &woken);
        self.tell_all(&self.followers.read(), &followed);
    }

    /// Finds what was there before each event, and tells the observers.
    fn resolve(&self, events: Vec<Event>) -> Vec<(Arc<Table>, Change)> {
        let observers = self.observers.read();
        let many = events.len() > 1;
        // What earlier events of this batch have made of a key.
        let mut batch: HashMap<(*const Table, ObjectKey), Option<Arc<Entry>>> = HashMap::new();
        let mut changes = Vec::with_capacity(events.len());
        // After a feeder's reconnect events may come again.
        let known = self.revision();
        for Event { table, entry, deleted } in
            events.into_iter().filter(|e| e.entry.revision > known)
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
            self.tell(&observers, table.id(), &change);
            changes.push((table, change));
        }
        changes
    }

    /// Tells the observers what a load changes in a table, on all cores: most of them parse
    /// objects.
    fn tell_loaded(&self, table: &TableId, changes: &[Change]) {
        let observers = &*self.observers.read();
        let n_threads = std::thread::available_parallelism().map_or(1, NonZero::get);
        let share = changes.len().div_ceil(n_threads).max(CHANGES_PER_THREAD_MIN);
        std::thread::scope(|scope| {
            let mut shares = changes.chunks(share);
            let own = shares.next().unwrap_or_default();
            for share in shares {
                let tell_share =
                    || share.iter().for_each(|change| self.tell(observers, table, change));
                let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
                if thread.spawn_scoped(scope, tell_share).is_err() {
                    tell_share();
                }
            }
            own.iter().for_each(|change| self.tell(observers, table, change));
        });
    }

    fn tell(&self, observers: &[(Option<TableId>, Observer)], table: &TableId, change: &Change) {
        let of_table = |own: &Option<TableId>| own.as_ref().is_none_or(|id| id == table);
        for (_, observer) in observers.iter().filter(|(own, _)| of_table(own)) {
            self.telling.tell(observer, table, change);
        }
    }

    fn tell_all(&self, followers: &[(u64, Observer)], changes: &[(Arc<Table>, Change)]) {
        for (_, follower) in followers {
            let tell = |(table, change): &(Arc<Table>, Change)| {
                self.telling.tell(follower, table.id(), change);
            };
            changes.iter().for_each(tell);
        }
    }

    fn advance(&self, to: Revision, woken: &[Arc<Slot>]) {
        if to > self.revision() {
            self.revision.store(to.0, Ordering::Release);
            self.moved.send_replace(to);
        }
        for slot in woken {
            slot.wake();
        }
    }

    /// Shortens the longest rings until all hold `goal` bytes: a busy table cannot push out the
    /// changes of the quiet ones.
    fn evict(&self, feed: &mut Feed, goal: usize) {
        let ring_bytes = |table: &Table| table.state.read().ring.bytes();
        let mut tables: Vec<_> = self.tables().into_iter().map(|t| (ring_bytes(&t), t)).collect();
        tables.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        while feed.ring_bytes > goal {
            // The first `n` tables are cut down to the size of the next one, or to the goal.
            let first = tables[0].0;
            assert!(first > 0, "rings are empty and hold {} bytes", feed.ring_bytes);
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

/// Entries by table and key. Those of one table mostly come together, in key order.
fn by_key(entries: &[(Arc<Table>, Arc<Entry>)]) -> HashMap<TableId, Entries> {
    let mut tables: HashMap<TableId, Entries> = HashMap::new();
    for run in entries.chunk_by(|(a, _), (b, _)| Arc::ptr_eq(a, b)) {
        let map = tables.entry(run[0].0.id().clone()).or_default();
        map.append(&mut run.iter().map(|(_, entry)| (entry.key.clone(), entry.clone())).collect());
    }
    tables
}

/// What changes a table's entries from `old` to `new`, which is its state at revision `at`.
fn difference(old: &Entries, new: &Entries, at: Revision) -> Vec<Change> {
    let gone = old.values().filter(|entry| !new.contains_key(&entry.key)).map(|entry| {
        let Entry { key, json, labels, deleting, .. } = &**entry;
        let gone = Entry::new(key.clone(), at, json.clone(), labels.clone(), *deleting);
        Change { kind: ChangeKind::Deleted, entry: Arc::new(gone), old: Some(entry.clone()) }
    });
    let there = new.values().filter_map(|entry| {
        let before = old.get(&entry.key);
        let kind = match before {
            Some(before) if before.revision == entry.revision => return None,
            Some(_) => ChangeKind::Modified,
            None => ChangeKind::Added,
        };
        Some(Change { kind, entry: entry.clone(), old: before.cloned() })
    });
    gone.chain(there).collect()
}

/// Groups changes, keeping the order within each table.
fn by_table(changes: Vec<(Arc<Table>, Change)>) -> Vec<(Arc<Table>, Vec<Change>)> {
    let mut groups: Vec<(Arc<Table>, Vec<Change>)> = Vec::new();
    for (table, change) in changes {
        match groups.iter_mut().find(|(known, _)| Arc::ptr_eq(known, &table)) {
            Some((_, group)) => group.push(change),
            None => groups.push((table, vec![change])),
        }
    }
    groups
}

#[cfg(test)]
mod tests;

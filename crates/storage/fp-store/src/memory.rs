//! An in-memory store for tests. It implements the full contract but persists nothing.
//!
//! There is no background task. Keys and leases expire lazily, on the next call.
//!
//! Invariant: `log` contains every event above the compact revision, in order.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use fp_base::Revision;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::store::Store;
use crate::{
    Batch, Compare, Error, Event, EventKind, Key, Lease, LeaseId, LeaseState, Lifetime, ListQuery,
    Op, Outcome, Page, Row, Txn, Watcher, check_key, check_prefix,
};

/// An in-memory store.
pub struct MemoryStore {
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    /// Wakes watchers when the head changes or the store closes.
    head: watch::Sender<Revision>,
}

#[derive(Default)]
struct State {
    /// The uncompacted versions of each key, oldest first. `None` is a delete.
    versions: BTreeMap<Key, Vec<(Revision, Option<Row>)>>,
    log: Vec<Event>,
    head: Revision,
    compacted: Revision,
    expiries: BTreeSet<(Instant, Key, Revision)>,
    /// The TTL and deadline of each lease.
    leases: BTreeMap<LeaseId, (NonZeroU32, Instant)>,
    closed: bool,
}

struct MemoryWatcher {
    shared: Arc<Shared>,
    head: watch::Receiver<Revision>,
    prefix: String,
    /// All events up to this revision have been delivered.
    cursor: Revision,
}

impl MemoryStore {
    pub fn new() -> Arc<Self> {
        Self::starting_at(Revision::ZERO)
    }

    /// Creates an empty store at revision `head`. An empty etcd is at revision 1, and its clients
    /// treat 0 as an error.
    pub fn starting_at(head: Revision) -> Arc<Self> {
        let state = Mutex::new(State { head, ..State::default() });
        let (head, _) = watch::channel(head);
        Arc::new(Self { shared: Arc::new(Shared { state, head }) })
    }
}

impl Shared {
    /// Removes expired keys and leases, then runs `f` on the state. Fails if the store is closed.
    fn with_state<T>(&self, f: impl FnOnce(&mut State) -> Result<T, Error>) -> Result<T, Error> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(Error::closed());
        }
        state.expire(Instant::now());
        let result = f(&mut state);
        let head = state.head;
        drop(state);
        self.head.send_if_modified(|seen| std::mem::replace(seen, head) != head);
        result
    }
}

impl State {
    fn row(&self, key: &str, at: Revision) -> Option<&Row> {
        visible_at(self.versions.get(key)?, at)
    }

    /// Checks that `at` is readable, resolving zero to the head.
    fn resolve_revision(&self, at: Revision) -> Result<Revision, Error> {
        if at == Revision::ZERO {
            Ok(self.head)
        } else if at > self.head {
            Err(Error::Future { requested: at, newest: self.head })
        } else if at < self.compacted {
            Err(Error::Compacted { requested: at, oldest: self.compacted })
        } else {
            Ok(at)
        }
    }

    /// Returns the rows that are live at `at` and start with `prefix`, in key order.
    fn live<'a>(&'a self, prefix: &'a str, at: Revision) -> impl Iterator<Item = &'a Row> {
        self.versions
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(move |(key, _)| key.starts_with(prefix))
            .filter_map(move |(_, versions)| visible_at(versions, at))
    }

    fn commit(&mut self, txn: &Txn, now: Instant) -> Outcome {
        let newest = self.head;
        let holds = |compare: &Compare| match compare {
            Compare::Absent(key) => self.row(key, newest).is_none(),
            Compare::At(key, at) => self.row(key, newest).is_some_and(|row| row.revision == *at),
            Compare::Unchanged { from, end, since } => {
                let start = self.log.partition_point(|event| event.row.revision <= *since);
                let within = |event: &Event| {
                    *event.row.key >= **from
                        && end.as_ref().is_none_or(|end| *event.row.key < **end)
                };
                *since >= self.compacted && !self.log[start..].iter().any(within)
            }
            Compare::Lease(id, expected) => {
                self.leases.contains_key(id) == (*expected == LeaseState::Present)
            }
        };
        let has_lease =
            |op: &Op| op.required_lease().is_none_or(|id| self.leases.contains_key(&id));
        if !txn.compares.iter().all(holds) || !txn.ops.iter().all(has_lease) {
            let rows = txn.compares.iter().map(|c| self.row(c.key()?, newest).cloned());
            return Outcome::Failed(rows.collect());
        }
        let mut revisions = Vec::new();
        txn.ops.iter().for_each(|op| self.write(op, now, &mut revisions));
        Outcome::Committed(revisions)
    }

    fn write(&mut self, op: &Op, now: Instant, revisions: &mut Vec<Revision>) {
        match op {
            Op::Put { key, value, lifetime } => {
                revisions.push(self.put(key, value, *lifetime, now))
            }
            Op::Delete { key } => revisions.extend(self.delete(key)),
            Op::Grant { lease, ttl_secs } => {
                let end = now + Duration::from_secs(ttl_secs.get().into());
                self.leases.insert(*lease, (*ttl_secs, end));
            }
            Op::Revoke { lease } => {
                let keys = self.lease_keys(*lease);
                revisions.extend(keys.iter().filter_map(|key| self.delete(key)));
                self.leases.remove(lease);
            }
        }
    }

    fn put(&mut self, key: &Key, value: &Bytes, lifetime: Lifetime, now: Instant) -> Revision {
        let revision = self.head.next();
        let before = self.row(key, self.head).cloned();
        if let Lifetime::Secs(n) = lifetime {
            let deadline = now + Duration::from_secs(n.get().into());
            self.expiries.insert((deadline, key.clone(), revision));
        }
        let created = before.as_ref().map_or(revision, |row| row.created);
        let row = Row { key: key.clone(), value: value.clone(), revision, created, lifetime };
        let kind = if before.is_some() { EventKind::Updated } else { EventKind::Created };
        let previous_revision = before.as_ref().map_or(Revision::ZERO, |row| row.revision);
        let previous = before.map(|row| row.value);
        self.append(Event { kind, row, previous, previous_revision })
    }

    fn delete(&mut self, key: &Key) -> Option<Revision> {
        let before = self.row(key, self.head)?.clone();
        let (previous, previous_revision) = (Some(before.value.clone()), before.revision);
        let row = Row { revision: self.head.next(), lifetime: Lifetime::Forever, ..before };
        Some(self.append(Event { kind: EventKind::Deleted, row, previous, previous_revision }))
    }

    fn append(&mut self, event: Event) -> Revision {
        let Event { kind, row, .. } = &event;
        let (key, revision) = (row.key.clone(), row.revision);
        let row = (*kind != EventKind::Deleted).then(|| row.clone());
        self.versions.entry(key).or_default().push((revision, row));
        self.log.push(event);
        self.head = revision;
        revision
    }

    fn lease_keys(&self, lease: LeaseId) -> Vec<Key> {
        let rows = self.live("", self.head).filter(|row| row.lifetime == Lifetime::Lease(lease));
        rows.map(|row| row.key.clone()).collect()
    }

    /// Returns when the next key or lease expires.
    fn next_expiry(&self) -> Option<Instant> {
        let key = self.expiries.first().map(|(at, ..)| *at);
        let lease = self.leases.values().map(|(_, end)| *end).min();
        key.into_iter().chain(lease).min()
    }

    fn expire(&mut self, now: Instant) {
        while self.expiries.first().is_some_and(|(at, ..)| *at <= now) {
            let (_, key, revision) =
                self.expiries.pop_first().expect("the first entry was just checked");
            let compares = vec![Compare::At(key.clone(), revision)];
            self.commit(&Txn { compares, ops: vec![Op::Delete { key }] }, now);
        }
        let expired = self.leases.iter().filter(|(_, (_, end))| *end <= now);
        for lease in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.write(&Op::Revoke { lease }, now, &mut Vec::new());
        }
    }

    fn compact(&mut self, at: Revision) -> Result<Revision, Error> {
        if at > self.head {
            return Err(Error::Future { requested: at, newest: self.head });
        }
        if at > self.compacted {
            self.compacted = at;
            self.versions.retain(|_, versions| {
                // Keep the version that is visible at `at`, unless it is a delete.
                let below = versions.partition_point(|(revision, _)| *revision <= at);
                let keep_from = match below.checked_sub(1) {
                    Some(last) if versions[last].1.is_none() => below,
                    Some(last) => last,
                    None => 0,
                };
                versions.drain(..keep_from);
                !versions.is_empty()
            });
            self.log.retain(|event| event.row.revision > at);
        }
        Ok(self.compacted)
    }

    fn check_watchable(&self, cursor: Revision) -> Result<(), Error> {
        if cursor < self.compacted {
            return Err(Error::Compacted {
                requested: cursor.next(),
                oldest: self.compacted.next(),
            });
        }
        Ok(())
    }

    /// Returns the events after `cursor` for keys that start with `prefix`.
    fn events_after(&self, prefix: &str, cursor: Revision) -> Result<Batch, Error> {
        self.check_watchable(cursor)?;
        let start = self.log.partition_point(|event| event.row.revision <= cursor);
        let matching = self.log[start..].iter().filter(|event| event.row.key.starts_with(prefix));
        Ok(Batch { events: matching.cloned().collect(), progress: self.head })
    }
}

#[async_trait]
impl Store for MemoryStore {
    async fn head(&self) -> Result<Revision, Error> {
        self.shared.with_state(|state| Ok(state.head))
    }

    async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        check_key(key)?;
        self.shared.with_state(|state| Ok(state.row(key, state.resolve_revision(at)?).cloned()))
    }

    async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error> {
        check_prefix(query.prefix)?;
        self.shared.with_state(|state| {
            let revision = state.resolve_revision(query.at)?;
            let limit = if query.limit == 0 { usize::MAX } else { query.limit };
            let mut rest = state
                .live(query.prefix, revision)
                .filter(|row| query.start_after.is_none_or(|after| &*row.key > after));
            let rows = rest.by_ref().take(limit).cloned().collect();
            Ok(Page { rows, revision, more: rest.next().is_some() })
        })
    }

    async fn count(&self, prefix: &str, at: Revision) -> Result<u64, Error> {
        check_prefix(prefix)?;
        self.shared
            .with_state(|state| Ok(state.live(prefix, state.resolve_revision(at)?).count() as u64))
    }

    async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        txn.check()?;
        self.shared.with_state(|state| Ok(state.commit(&txn, Instant::now())))
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        self.shared.with_state(|state| {
            let lease = |(ttl_secs, end): &(NonZeroU32, Instant)| Lease {
                ttl_secs: ttl_secs.get(),
                remaining: end.saturating_duration_since(Instant::now()),
            };
            Ok(state.leases.get(&id).map(lease))
        })
    }

    async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        self.shared.with_state(|state| Ok(state.lease_keys(id)))
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        self.shared.with_state(|state| Ok(state.leases.keys().copied().collect()))
    }

    async fn watch(&self, prefix: &str, from: Revision) -> Result<Box<dyn Watcher>, Error> {
        check_prefix(prefix)?;
        self.shared.with_state(|state| {
            let cursor = Revision(from.0 - 1).max(Revision::ZERO);
            state.check_watchable(cursor)?;
            Ok(Box::new(MemoryWatcher {
                shared: self.shared.clone(),
                head: self.shared.head.subscribe(),
                prefix: prefix.to_owned(),
                cursor,
            }) as Box<dyn Watcher>)
        })
    }

    async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        self.shared.with_state(|state| state.compact(at))
    }

    async fn compacted(&self) -> Result<Revision, Error> {
        self.shared.with_state(|state| Ok(state.compacted))
    }

    async fn close(&self) {
        self.shared.state.lock().closed = true;
        self.shared.head.send_modify(|_| ());
    }
}

#[async_trait]
impl Watcher for MemoryWatcher {
    async fn next(&mut self) -> Result<Batch, Error> {
        loop {
            self.head.borrow_and_update();
            let (batch, due) = self.shared.with_state(|state| {
                let batch = state.events_after(&self.prefix, self.cursor)?;
                Ok((batch, state.next_expiry()))
            })?;
            if batch.progress > self.cursor {
                self.cursor = batch.progress;
                return Ok(batch);
            }
            let changed = self.head.changed();
            // The result does not matter. The next iteration detects both a closed store and due
            // expiries.
            match due {
                Some(due) => drop(tokio::time::timeout_at(due, changed).await),
                None => drop(changed.await),
            }
        }
    }
}

fn visible_at(versions: &[(Revision, Option<Row>)], at: Revision) -> Option<&Row> {
    let below = versions.partition_point(|(revision, _)| *revision <= at);
    versions[..below].last()?.1.as_ref()
}

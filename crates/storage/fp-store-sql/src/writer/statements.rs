//! Applies a transaction to SQLite: evaluates compares, inserts rows, and grants and revokes
//! leases.
//!
//! Invariant: everything runs in the caller's open transaction. Changes that must wait for the
//! commit are collected in [`Effects`].

use std::time::{Duration, Instant};

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{
    Compare, Event, EventKind, Key, LeaseId, LeaseState, Lifetime, Op, Outcome, Row, Txn,
};
use rusqlite::{Connection, OptionalExtension, Statement, params};

use crate::record::{COMPACT_KEY, Job, LeaseRow, NewestRow, is_key};
use crate::{expiry, rows};

/// The writer's prepared statements.
pub(super) struct Statements<'c> {
    pub(super) begin: Statement<'c>,
    pub(super) commit: Statement<'c>,
    head: Statement<'c>,
    newest_id: Statement<'c>,
    written_since: Statement<'c>,
    compacted: Statement<'c>,
    newest: Statement<'c>,
    insert: Statement<'c>,
    name_of: Statement<'c>,
    insert_span: Statement<'c>,
    insert_expiry: Statement<'c>,
    delete_expiry: Statement<'c>,
    lease: Statement<'c>,
    lease_keys: Statement<'c>,
    grant: Statement<'c>,
    revoke: Statement<'c>,
    insert_leased: Statement<'c>,
}

impl<'c> Statements<'c> {
    pub(super) fn prepare(conn: &'c Connection) -> rusqlite::Result<Self> {
        Ok(Self {
            begin: conn.prepare("BEGIN IMMEDIATE")?,
            commit: conn.prepare("COMMIT")?,
            head: conn.prepare(rows::HEAD)?,
            newest_id: conn.prepare(rows::NEWEST_ID)?,
            written_since: conn.prepare(rows::WRITTEN_SINCE)?,
            compacted: conn.prepare(rows::COMPACTED)?,
            newest: conn.prepare(rows::NEWEST)?,
            insert: conn.prepare(
                "INSERT INTO kine (id, name, created, deleted, create_revision, prev_revision, \
                 lease, value, old_value) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
            )?,
            name_of: conn.prepare("SELECT name FROM kine WHERE id = ?1 AND deleted = 0")?,
            insert_span: conn.prepare("INSERT INTO fp_span (first, last) VALUES (?1, ?2)")?,
            insert_expiry: conn
                .prepare("INSERT OR REPLACE INTO fp_expiry (id, expires_ms) VALUES (?1, ?2)")?,
            delete_expiry: conn.prepare("DELETE FROM fp_expiry WHERE id = ?1")?,
            lease: conn.prepare(rows::LEASE)?,
            lease_keys: conn.prepare(rows::LEASE_KEYS)?,
            grant: conn.prepare(
                "INSERT OR REPLACE INTO fp_lease (id, ttl_secs, expires_ms) VALUES (?1, ?2, ?3)",
            )?,
            revoke: conn.prepare("DELETE FROM fp_lease WHERE id = ?1")?,
            insert_leased: conn
                .prepare("INSERT OR REPLACE INTO fp_leased (id, lease) VALUES (?1, ?2)")?,
        })
    }

    pub(super) fn head(&mut self) -> rusqlite::Result<Revision> {
        let id: Option<i64> = self.head.query_row([], |row| row.get(0)).optional()?;
        Ok(Revision(id.unwrap_or(0)))
    }

    pub(super) fn apply(
        &mut self,
        Job { txn, expected_expiry: unrenewed }: Job<'_>,
        effects: &mut Effects,
    ) -> rusqlite::Result<Outcome> {
        if !self.all_hold(txn, unrenewed)? {
            let rows = txn.compares.iter().map(|compare| {
                let Some(key) = compare.key() else { return Ok(None) };
                Ok(self.newest(key)?.and_then(|newest| newest.into_row(key)))
            });
            return Ok(Outcome::Failed(rows.collect::<rusqlite::Result<_>>()?));
        }
        let mut revisions = Vec::with_capacity(txn.ops.len());
        for op in &txn.ops {
            match op {
                Op::Put { key, value, lifetime: life } => {
                    revisions.extend(self.write(key, Some((value, *life)), effects)?);
                }
                Op::Delete { key } => revisions.extend(self.write(key, None, effects)?),
                Op::Grant { lease, ttl_secs } => {
                    let secs = ttl_secs.get();
                    let expires_ms = effects.now_ms.saturating_add(i64::from(secs) * 1000);
                    self.grant.execute(params![lease, secs, expires_ms])?;
                    let deadline = effects.now + Duration::from_secs(secs.into());
                    effects.leases.push((*lease, expires_ms, deadline));
                }
                Op::Revoke { lease } => {
                    let keys = self.lease_keys.query_map([lease], |row| row.get::<_, String>(0))?;
                    for key in keys.collect::<rusqlite::Result<Vec<_>>>()? {
                        revisions.extend(self.write(&key.into(), None, effects)?);
                    }
                    self.revoke.execute([lease])?;
                }
            }
        }
        if let [first, .., last] = revisions[..] {
            self.insert_span.execute([first.0, last.0])?;
        }
        Ok(Outcome::Committed(revisions))
    }

    fn all_hold(
        &mut self,
        txn: &Txn,
        expected_expiry: Option<(LeaseId, i64)>,
    ) -> rusqlite::Result<bool> {
        for compare in &txn.compares {
            if !self.holds(compare)? {
                return Ok(false);
            }
        }
        for lease in txn.ops.iter().filter_map(Op::required_lease) {
            if self.lease(lease)?.is_none() {
                return Ok(false);
            }
        }
        match expected_expiry {
            None => Ok(true),
            Some((id, expires_ms)) => {
                Ok(self.lease(id)?.is_some_and(|lease| lease.expires_ms == expires_ms))
            }
        }
    }

    pub(super) fn lease(&mut self, id: LeaseId) -> rusqlite::Result<Option<LeaseRow>> {
        self.lease.query_row([id], rows::lease_row).optional()
    }

    fn holds(&mut self, compare: &Compare) -> rusqlite::Result<bool> {
        match compare {
            Compare::Absent(key) => Ok(self.live_revision(key)?.is_none()),
            Compare::At(key, at) => Ok(self.live_revision(key)? == Some(*at)),
            Compare::Unchanged { from, end, since } => {
                let compacted: Option<i64> =
                    self.compacted.query_row([COMPACT_KEY], |row| row.get(0))?;
                let range = rows::Range::between(from, end.as_deref());
                let written = self.written_since.exists(params![since.0, range.from, range.end])?;
                Ok(!written && since.0 >= compacted.unwrap_or(0))
            }
            Compare::Lease(id, expected) => {
                Ok(self.lease(*id)?.is_some() == (*expected == LeaseState::Present))
            }
        }
    }

    /// Returns the revision of the key's last write, if the key is live.
    fn live_revision(&mut self, key: &Key) -> rusqlite::Result<Option<Revision>> {
        let read = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, row.get::<_, i64>(1)? == 0));
        let newest = self.newest_id.query_row([&**key], read).optional()?;
        Ok(newest.filter(|(_, live)| *live).map(|(id, _)| Revision(id)))
    }

    pub(super) fn newest(&mut self, key: &Key) -> rusqlite::Result<Option<NewestRow>> {
        self.newest.query_row([&**key], NewestRow::read).optional()
    }

    /// Inserts the row for a put or a delete and returns its revision. Returns `None` when deleting
    /// a missing key.
    fn write(
        &mut self,
        key: &Key,
        put: Option<(&Bytes, Lifetime)>,
        effects: &mut Effects,
    ) -> rusqlite::Result<Option<Revision>> {
        let revision = effects.head.next();
        let last = self.newest(key)?;
        let previous_id = last.as_ref().map_or(0, |last| last.id);
        let live = last.filter(|last| !last.deleted);
        if live.as_ref().is_some_and(|live| matches!(live.lifetime, Lifetime::Secs(_))) {
            self.delete_expiry.execute([previous_id])?;
        }
        let event = match (put, live) {
            (Some((value, lifetime)), live) => {
                let created = live.as_ref().map_or(revision, |live| live.created);
                let kind = if live.is_some() { EventKind::Updated } else { EventKind::Created };
                let row =
                    Row { key: key.clone(), value: value.clone(), revision, created, lifetime };
                let previous_revision =
                    live.as_ref().map_or(Revision::ZERO, |_| Revision(previous_id));
                Event { kind, row, previous: live.map(|live| live.value), previous_revision }
            }
            (None, Some(live)) => {
                let (value, created, lifetime) =
                    (live.value.clone(), live.created, Lifetime::Forever);
                let row = Row { key: key.clone(), value, revision, created, lifetime };
                let previous_revision = Revision(previous_id);
                Event {
                    kind: EventKind::Deleted,
                    row,
                    previous: Some(live.value),
                    previous_revision,
                }
            }
            (None, None) => return Ok(None),
        };
        let lease_secs = match event.row.lifetime {
            Lifetime::Forever => 0,
            Lifetime::Secs(n) => {
                let secs = i64::from(n.get());
                let expires_ms = effects.now_ms.saturating_add(secs * 1000);
                self.insert_expiry.execute([revision.0, expires_ms])?;
                let ttl = Duration::from_secs(n.get().into());
                effects.expiries.push((revision.0, effects.now + ttl));
                secs
            }
            Lifetime::Lease(id) => {
                self.insert_leased.execute([revision.0, id])?;
                self.lease(id)?.map_or(0, |lease| lease.ttl_secs)
            }
        };
        self.insert_row(&event, previous_id, lease_secs)?;
        effects.events.push(event);
        effects.head = revision;
        Ok(Some(revision))
    }

    /// Inserts a row using kine's conventions: a create sets `created` and has `create_revision` 0,
    /// and a delete has no `value`.
    fn insert_row(
        &mut self,
        event: &Event,
        previous_id: i64,
        lease_secs: i64,
    ) -> rusqlite::Result<()> {
        let Event { kind, row, previous, .. } = event;
        let (created, deleted) = (*kind == EventKind::Created, *kind == EventKind::Deleted);
        self.insert.execute(params![
            row.revision.0,
            &*row.key,
            created,
            deleted,
            if created { 0 } else { row.created.0 },
            previous_id,
            lease_secs,
            (!deleted).then_some(&*row.value),
            previous.as_deref(),
        ])?;
        Ok(())
    }

    /// Builds the transaction that deletes the expired row `id`, if that row still exists.
    pub(super) fn expire_row_txn(&mut self, id: i64) -> rusqlite::Result<Option<Txn>> {
        let name = self
            .name_of
            .query_row([id], |row| rows::read_name(row, 0).map(Key::from))
            .optional()?;
        Ok(name.filter(|name| is_key(name)).map(|key| {
            let compares = vec![Compare::At(key.clone(), Revision(id))];
            Txn { compares, ops: vec![Op::Delete { key }] }
        }))
    }
}

/// The in-memory changes to apply after a group has committed.
pub(super) struct Effects {
    pub(super) now: Instant,
    now_ms: i64,
    /// The newest revision so far.
    pub(super) head: Revision,
    pub(super) events: Vec<Event>,
    /// The ids and deadlines of new rows with a TTL.
    pub(super) expiries: Vec<(i64, Instant)>,
    /// The granted leases, each with its `expires_ms` and deadline.
    pub(super) leases: Vec<(LeaseId, i64, Instant)>,
    /// Whether `events` lacks some commits by other processes, so that watchers must read the
    /// table.
    pub(super) is_incomplete: bool,
}

impl Effects {
    /// Creates empty effects for a group that starts at `head`.
    pub(super) fn new(head: Revision) -> Self {
        let (now, now_ms) = (Instant::now(), expiry::wall_ms());
        let (events, expiries, leases) = (Vec::new(), Vec::new(), Vec::new());
        Self { now, now_ms, head, events, is_incomplete: false, expiries, leases }
    }
}

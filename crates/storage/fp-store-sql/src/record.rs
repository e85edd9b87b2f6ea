//! Interprets the rows of kine's table, for both SQLite and PostgreSQL.

use std::sync::Arc;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{Error, Event, EventKind, Key, LeaseId, Lifetime, Op, Row, Txn};

/// The name of the row whose `prev_revision` is the compact revision.
pub(crate) const COMPACT_KEY: &str = "compact_rev_key";
/// kine fills unused ids with rows named `gap-<id>`.
pub(crate) const GAP_PREFIX: &str = "gap-";

/// Returns whether `name` is a real key, as opposed to an empty name or one of kine's internal
/// rows.
pub(crate) fn is_key(name: &str) -> bool {
    !name.is_empty() && name != COMPACT_KEY && !name.starts_with(GAP_PREFIX)
}

/// Rejects writes to the names that kine reserves.
pub(crate) fn check_names(txn: &Txn) -> Result<(), Error> {
    match txn.ops.iter().filter_map(|op| op.key()).find(|key| !is_key(key)) {
        Some(key) => Err(Error::Key(key.to_string())),
        None => Ok(()),
    }
}

/// A row of the log, with the columns needed to build an event.
pub(crate) struct LogRow<'a> {
    pub(crate) id: i64,
    pub(crate) name: &'a str,
    pub(crate) created: bool,
    pub(crate) deleted: bool,
    pub(crate) create_revision: i64,
    pub(crate) lifetime: Lifetime,
    pub(crate) value: Option<Bytes>,
    pub(crate) old_value: Option<Bytes>,
    /// The id of the key's previous row.
    pub(crate) previous_id: i64,
}

impl LogRow<'_> {
    pub(crate) fn into_event(self) -> Event {
        let (kind, value, previous) = if self.deleted {
            // kine before 0.14 repeats the last value in `value`.
            let last = self.old_value.or(self.value).unwrap_or_default();
            (EventKind::Deleted, last.clone(), Some(last))
        } else if self.created {
            (EventKind::Created, self.value.unwrap_or_default(), None)
        } else {
            let previous = self.old_value.unwrap_or_default();
            (EventKind::Updated, self.value.unwrap_or_default(), Some(previous))
        };
        let row = Row {
            key: Arc::from(self.name),
            value,
            revision: Revision(self.id),
            created: Revision(if self.created { self.id } else { self.create_revision }),
            lifetime: self.lifetime,
        };
        let previous_revision = Revision(if self.created { 0 } else { self.previous_id });
        Event { kind, row, previous, previous_revision }
    }
}

/// The newest row of a key, which may be a delete.
#[derive(Clone)]
pub(crate) struct NewestRow {
    pub(crate) id: i64,
    pub(crate) deleted: bool,
    pub(crate) created: Revision,
    pub(crate) lifetime: Lifetime,
    pub(crate) value: Bytes,
}

impl NewestRow {
    pub(crate) fn into_row(self, key: &Key) -> Option<Row> {
        let Self { id, deleted, created, lifetime, value } = self;
        let row = Row { key: key.clone(), value, revision: Revision(id), created, lifetime };
        (!deleted).then_some(row)
    }
}

/// Derives a row's lifetime from its `lease` column, which is a TTL in seconds, and its lease id in
/// `fp_leased`.
pub(crate) fn lifetime(secs: i64, lease: Option<LeaseId>) -> Lifetime {
    let own_ttl = || Lifetime::secs(u32::try_from(secs.max(0)).unwrap_or(u32::MAX));
    lease.map_or_else(own_ttl, Lifetime::Lease)
}

/// A row of `fp_lease`. Each grant updates `expires_ms`, which counts from the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaseRow {
    pub(crate) ttl_secs: i64,
    pub(crate) expires_ms: i64,
}

/// One transaction in a group commit.
#[derive(Clone, Copy)]
pub(crate) struct Job<'t> {
    pub(crate) txn: &'t Txn,
    /// An extra guard: the lease must still have this `expires_ms`, which shows that it was not
    /// renewed.
    pub(crate) expected_expiry: Option<(LeaseId, i64)>,
}

impl<'t> Job<'t> {
    pub(crate) fn new(txn: &'t Txn) -> Self {
        Self { txn, expected_expiry: None }
    }
}

/// Builds the transaction that revokes an expired lease.
pub(crate) fn expire_lease_txn(lease: LeaseId) -> Txn {
    Txn { compares: Vec::new(), ops: vec![Op::Revoke { lease }] }
}

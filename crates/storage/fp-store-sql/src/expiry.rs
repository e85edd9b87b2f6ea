//! Tracks when keys and leases expire.
//!
//! kine's table only stores a key's TTL. To keep a restart from resetting it, the same commit
//! records the expiry time in `fp_expiry`, or in `fp_lease` for a lease.
//!
//! Invariant: a running process measures time with the monotonic clock. Across restarts it has to
//! use the wall clock, but caps the remaining time at the TTL.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use fp_base::Revision;
use fp_store::LeaseId;
use rusqlite::{Connection, OptionalExtension, Transaction, TransactionBehavior, params};

/// The maximum number of keys to expire in one commit.
pub(crate) const EXPIRE_MAX: usize = 256;
/// The delay before retrying a failed expiry.
pub(crate) const EXPIRE_RETRY: Duration = Duration::from_secs(1);

/// The `fp_meta` entry with the id up to which all rows with a TTL are recorded in `fp_expiry`.
const SCANNED_UP_TO: &str = "leases_seen";

/// Selects the live rows after id `?1` that have a TTL but no entry in the side tables.
const UNRECORDED: &str = "FROM kine WHERE id > ?1 AND lease > 0 AND deleted = 0 \
     AND id NOT IN (SELECT id FROM fp_expiry) AND id NOT IN (SELECT id FROM fp_leased) \
     AND NOT EXISTS \
     (SELECT 1 FROM kine AS later WHERE later.name = kine.name AND later.id > kine.id)";

#[derive(Default)]
pub(crate) struct ExpiryQueue {
    /// The deadlines of rows with a TTL, by row id. A row that has been superseded is skipped when
    /// its deadline arrives.
    due: BinaryHeap<Reverse<(Instant, i64)>>,
    /// Each lease's `expires_ms` from the table, and the corresponding deadline.
    leases: HashMap<LeaseId, (i64, Instant)>,
    /// Lease deadlines in order. After a renewal, the old entry no longer matches `leases` and is
    /// skipped.
    leases_due: BinaryHeap<Reverse<(Instant, LeaseId)>>,
}

impl ExpiryQueue {
    /// Loads all deadlines, first recording expiry times for rows that an external process wrote.
    pub(crate) fn load(conn: &Connection, head: Revision) -> rusqlite::Result<Self> {
        let seen = "SELECT value FROM fp_meta WHERE name = ?1";
        let seen: Option<i64> =
            conn.query_row(seen, [SCANNED_UP_TO], |row| row.get(0)).optional()?;
        let transaction = Transaction::new_unchecked(conn, TransactionBehavior::Immediate)?;
        adopt(conn, Revision(seen.unwrap_or(0)))?;
        record_scanned(conn, head)?;
        conn.execute("DELETE FROM fp_expiry WHERE id NOT IN (SELECT id FROM kine)", [])?;
        prune_leased(conn)?;
        transaction.commit()?;
        let mut expiry = Self::default();
        expiry.read(conn, 0)?;
        expiry.read_leases(conn, "SELECT id, ttl_secs, expires_ms FROM fp_lease", [])?;
        Ok(expiry)
    }

    /// Records and loads the deadlines of rows that other processes wrote after `cursor`.
    pub(crate) fn adopt_after(
        &mut self,
        conn: &Connection,
        cursor: Revision,
    ) -> rusqlite::Result<()> {
        adopt(conn, cursor)?;
        self.read_after(conn, cursor)
    }

    fn read_after(&mut self, conn: &Connection, cursor: Revision) -> rusqlite::Result<()> {
        self.read(conn, cursor.0)?;
        let select = "SELECT DISTINCT fp_lease.id, ttl_secs, expires_ms FROM fp_leased AS held \
                       JOIN fp_lease ON fp_lease.id = held.lease WHERE held.id > ?1";
        self.read_leases(conn, select, [cursor.0])
    }

    fn read_leases(
        &mut self,
        conn: &Connection,
        select: &str,
        params: impl rusqlite::Params,
    ) -> rusqlite::Result<()> {
        let (now, now_ms) = (Instant::now(), wall_ms());
        let mut statement = conn.prepare_cached(select)?;
        let mut rows = statement.query(params)?;
        while let Some(row) = rows.next()? {
            let (ttl_secs, expires_ms) = (row.get(1)?, row.get(2)?);
            self.schedule_lease(
                row.get(0)?,
                expires_ms,
                now + remaining_ttl(ttl_secs, expires_ms, now_ms),
            );
        }
        Ok(())
    }

    /// Schedules a lease to expire at `at`. `expires_ms` is its expiry time in the table.
    pub(crate) fn schedule_lease(&mut self, id: LeaseId, expires_ms: i64, at: Instant) {
        self.leases.insert(id, (expires_ms, at));
        self.leases_due.push(Reverse((at, id)));
    }

    /// Loads the deadlines that peers recorded for rows after `cursor`. Returns `false` if an
    /// external process wrote rows without recording them. Those need [`Self::adopt_after`], which
    /// writes.
    pub(crate) fn try_load_after(
        &mut self,
        conn: &Connection,
        cursor: Revision,
    ) -> rusqlite::Result<bool> {
        let unrecorded = format!("SELECT EXISTS (SELECT 1 {UNRECORDED})");
        let mut unrecorded = conn.prepare_cached(&unrecorded)?;
        if unrecorded.query_row([cursor.0], |row| row.get(0))? {
            return Ok(false);
        }
        self.read_after(conn, cursor)?;
        Ok(true)
    }

    fn read(&mut self, conn: &Connection, after: i64) -> rusqlite::Result<()> {
        // CROSS JOIN fixes the join order. Otherwise SQLite scans all of kine.
        let select = "SELECT ends.id, expires_ms, lease FROM fp_expiry AS ends \
                      CROSS JOIN kine USING (id) WHERE ends.id > ?1";
        let (now, now_ms) = (Instant::now(), wall_ms());
        let mut statement = conn.prepare_cached(select)?;
        let mut rows = statement.query([after])?;
        while let Some(row) = rows.next()? {
            let (expires_ms, lease): (i64, i64) = (row.get(1)?, row.get(2)?);
            self.schedule_row(row.get(0)?, now + remaining_ttl(lease, expires_ms, now_ms));
        }
        Ok(())
    }

    pub(crate) fn schedule_row(&mut self, id: i64, at: Instant) {
        self.due.push(Reverse((at, id)));
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let key = self.due.peek().map(|Reverse((at, _))| *at);
        let lease = self.leases_due.peek().map(|Reverse((at, _))| *at);
        key.into_iter().chain(lease).min()
    }

    /// Removes and returns the ids of up to `max` expired rows.
    pub(crate) fn take_due(&mut self, now: Instant, max: usize) -> Vec<i64> {
        let mut ids = Vec::new();
        let is_due = |Reverse((at, _)): &Reverse<(Instant, i64)>| *at <= now;
        while ids.len() < max && self.due.peek().is_some_and(is_due) {
            ids.extend(self.due.pop().map(|Reverse((_, id))| id));
        }
        ids
    }

    /// Removes and returns up to `max` expired leases, each with its `expires_ms`.
    pub(crate) fn take_due_leases(&mut self, now: Instant, max: usize) -> Vec<(LeaseId, i64)> {
        let mut due = Vec::new();
        let is_due = |Reverse((at, _)): &Reverse<(Instant, LeaseId)>| *at <= now;
        while due.len() < max && self.leases_due.peek().is_some_and(is_due) {
            let Some(Reverse((at, id))) = self.leases_due.pop() else { break };
            // Skip stale entries. A renewed lease has a later entry in the queue.
            if self.leases.get(&id).is_some_and(|(_, end)| *end == at)
                && let Some((expires_ms, _)) = self.leases.remove(&id)
            {
                due.push((id, expires_ms));
            }
        }
        due
    }
}

/// Deletes the `fp_leased` entries of rows that no longer exist.
pub(crate) fn prune_leased(conn: &Connection) -> rusqlite::Result<()> {
    let orphans = "DELETE FROM fp_leased WHERE id NOT IN (SELECT id FROM kine)";
    conn.prepare_cached(orphans)?.execute([])?;
    Ok(())
}

fn adopt(conn: &Connection, after: Revision) -> rusqlite::Result<()> {
    let insert =
        format!("INSERT INTO fp_expiry (id, expires_ms) SELECT id, ?2 + lease * 1000 {UNRECORDED}");
    conn.prepare_cached(&insert)?.execute(params![after.0, wall_ms()])?;
    Ok(())
}

/// Records that rows up to `head` do not need to be scanned for TTLs again.
pub(crate) fn record_scanned(conn: &Connection, head: Revision) -> rusqlite::Result<()> {
    let upsert = "INSERT INTO fp_meta (name, value) VALUES (?1, ?2) \
                  ON CONFLICT DO UPDATE SET value = excluded.value WHERE value != excluded.value";
    conn.prepare_cached(upsert)?.execute(params![SCANNED_UP_TO, head.0])?;
    Ok(())
}

/// Returns the remaining time, capped at the TTL in case the wall clock was set back.
pub(crate) fn remaining_ttl(ttl_secs: i64, expires_ms: i64, now_ms: i64) -> Duration {
    let ttl_ms = ttl_secs.saturating_mul(1000);
    let left_ms = expires_ms.saturating_sub(now_ms).clamp(0, ttl_ms);
    Duration::from_millis(left_ms.unsigned_abs())
}

/// Returns the wall clock time in milliseconds since the Unix epoch.
pub(crate) fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

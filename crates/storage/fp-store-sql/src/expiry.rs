//! When keys and leases end. kine's table holds only how long a key lives; the moment it ends lies
//! in `fp_expiry`, that of a lease in `fp_lease`, written in the same commit, so that a restart
//! does not give it a second life.
//!
//! Invariant: while the process lives, time is measured by the monotonic clock. Across a restart
//! the wall clock is all there is, and nothing ever gets more than its TTL.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use fp_base::Revision;
use fp_store::LeaseId;
use rusqlite::{Connection, OptionalExtension, Transaction, TransactionBehavior, params};

/// How many keys expire in one commit.
pub(crate) const EXPIRE_MAX: usize = 256;
/// After a commit failed, expiry is tried again so much later.
pub(crate) const EXPIRE_RETRY: Duration = Duration::from_secs(1);

/// In `fp_meta`: every leased row up to this id has its line in `fp_expiry`.
const SEEN: &str = "leases_seen";

/// Leased rows after ?1 that are their keys' newest and have no line in the side tables.
const UNRECORDED: &str = "FROM kine WHERE id > ?1 AND lease > 0 AND deleted = 0 \
     AND id NOT IN (SELECT id FROM fp_expiry) AND id NOT IN (SELECT id FROM fp_leased) \
     AND NOT EXISTS \
     (SELECT 1 FROM kine AS later WHERE later.name = kine.name AND later.id > kine.id)";

#[derive(Default)]
pub(crate) struct Expiry {
    /// The id of the row that put the key under its lease. A row that is no longer its key's
    /// newest is dropped when its time comes.
    due: BinaryHeap<Reverse<(Instant, i64)>>,
    /// By the lease: the end that the table has, and when that is.
    leases: HashMap<LeaseId, (i64, Instant)>,
    /// A lease that was granted anew since has another end in `leases`.
    leases_due: BinaryHeap<Reverse<(Instant, LeaseId)>>,
}

impl Expiry {
    /// Reads what is due, and takes over the leased rows that another program wrote.
    pub(crate) fn load(conn: &Connection, head: Revision) -> rusqlite::Result<Self> {
        let seen = "SELECT value FROM fp_meta WHERE name = ?1";
        let seen: Option<i64> = conn.query_row(seen, [SEEN], |row| row.get(0)).optional()?;
        let transaction = Transaction::new_unchecked(conn, TransactionBehavior::Immediate)?;
        adopt(conn, Revision(seen.unwrap_or(0)))?;
        note_seen(conn, head)?;
        conn.execute("DELETE FROM fp_expiry WHERE id NOT IN (SELECT id FROM kine)", [])?;
        forget_leased(conn)?;
        transaction.commit()?;
        let mut expiry = Self::default();
        expiry.read(conn, 0)?;
        expiry.read_leases(conn, "SELECT id, ttl_secs, expires_ms FROM fp_lease", [])?;
        Ok(expiry)
    }

    /// Takes over the leased rows after `cursor`, which another program wrote just now.
    pub(crate) fn absorb(&mut self, conn: &Connection, cursor: Revision) -> rusqlite::Result<()> {
        adopt(conn, cursor)?;
        self.read_after(conn, cursor)
    }

    fn read_after(&mut self, conn: &Connection, cursor: Revision) -> rusqlite::Result<()> {
        self.read(conn, cursor.0)?;
        let of_rows = "SELECT DISTINCT fp_lease.id, ttl_secs, expires_ms FROM fp_leased AS held \
                       JOIN fp_lease ON fp_lease.id = held.lease WHERE held.id > ?1";
        self.read_leases(conn, of_rows, [cursor.0])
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
            self.lease(row.get(0)?, expires_ms, now + left(ttl_secs, expires_ms, now_ms));
        }
        Ok(())
    }

    /// The lease ends then, where the table says `expires_ms`.
    pub(crate) fn lease(&mut self, id: LeaseId, expires_ms: i64, at: Instant) {
        self.leases.insert(id, (expires_ms, at));
        self.leases_due.push(Reverse((at, id)));
    }

    /// Takes over the leased rows after `cursor` whose ends other processes of ours have recorded.
    /// `false`: a program that is not ours has written others, which only [`Self::absorb`] can
    /// take over.
    pub(crate) fn follow(&mut self, conn: &Connection, cursor: Revision) -> rusqlite::Result<bool> {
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
            self.add(row.get(0)?, now + left(lease, expires_ms, now_ms));
        }
        Ok(())
    }

    pub(crate) fn add(&mut self, id: i64, at: Instant) {
        self.due.push(Reverse((at, id)));
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        let key = self.due.peek().map(|Reverse((at, _))| *at);
        let lease = self.leases_due.peek().map(|Reverse((at, _))| *at);
        key.into_iter().chain(lease).min()
    }

    /// Up to `max` ids whose time has come.
    pub(crate) fn take_due(&mut self, now: Instant, max: usize) -> Vec<i64> {
        let mut ids = Vec::new();
        let is_due = |Reverse((at, _)): &Reverse<(Instant, i64)>| *at <= now;
        while ids.len() < max && self.due.peek().is_some_and(is_due) {
            ids.extend(self.due.pop().map(|Reverse((_, id))| id));
        }
        ids
    }

    /// Up to `max` leases whose time has come, with their ends as the table had them.
    pub(crate) fn take_due_leases(&mut self, now: Instant, max: usize) -> Vec<(LeaseId, i64)> {
        let mut due = Vec::new();
        let is_due = |Reverse((at, _)): &Reverse<(Instant, LeaseId)>| *at <= now;
        while due.len() < max && self.leases_due.peek().is_some_and(is_due) {
            let Some(Reverse((at, id))) = self.leases_due.pop() else { break };
            // Granted anew: that has its own place in the queue.
            if self.leases.get(&id).is_some_and(|(_, end)| *end == at)
                && let Some((expires_ms, _)) = self.leases.remove(&id)
            {
                due.push((id, expires_ms));
            }
        }
        due
    }
}

/// Forgets what lease the rows were under that are gone.
pub(crate) fn forget_leased(conn: &Connection) -> rusqlite::Result<()> {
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

/// Leased rows up to `head` need not be looked for again.
pub(crate) fn note_seen(conn: &Connection, head: Revision) -> rusqlite::Result<()> {
    let upsert = "INSERT INTO fp_meta (name, value) VALUES (?1, ?2) \
                  ON CONFLICT DO UPDATE SET value = excluded.value WHERE value != excluded.value";
    conn.prepare_cached(upsert)?.execute(params![SEEN, head.0])?;
    Ok(())
}

/// What is left of a time to live; a clock that stepped gives nothing more than that.
pub(crate) fn left(ttl_secs: i64, expires_ms: i64, now_ms: i64) -> Duration {
    let ttl_ms = ttl_secs.saturating_mul(1000);
    let left_ms = expires_ms.saturating_sub(now_ms).clamp(0, ttl_ms);
    Duration::from_millis(left_ms.unsigned_abs())
}

/// The wall clock, in milliseconds since 1970.
pub(crate) fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

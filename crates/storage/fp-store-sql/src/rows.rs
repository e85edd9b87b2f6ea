//! Reads keys, ranges and the log from kine's table on SQLite.
//!
//! Invariant: each result is consistent with a single revision. A SQLite snapshot is only held for
//! a bounded number of rows or for an index-only scan, so readers never delay a WAL reset for long.

use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{
    BATCH_BYTES_MAX, Batch, Error, Event, IndexedRow, Key, Lease, LeaseId, Page, Row, prefix_end,
};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, OptionalExtension, params};

use crate::expiry::{remaining_ttl, wall_ms};
use crate::record::{COMPACT_KEY, LeaseRow, LogRow, NewestRow, is_key, lifetime};

/// Limits on the work done in one snapshot: rows returned, their size, and index entries scanned.
const SNAPSHOT_ROWS_MAX: usize = 2_000;
const SNAPSHOT_BYTES_MAX: usize = 8 << 20;
const SNAPSHOT_SCANNED_MAX: usize = 200_000;
/// The maximum number of attempts to list the newest state when compaction removes the revision
/// being read.
const LIST_TRIES_MAX: usize = 3;

/// The id of the lease that a row is attached to. A row without a TTL has none.
macro_rules! lease_of_row {
    () => {
        "CASE WHEN lease > 0 THEN (SELECT held.lease FROM fp_leased AS held WHERE held.id = kine.id) END"
    };
}

/// Selects the id of a key's newest row, using only the index.
pub(crate) const NEWEST_ID: &str = "SELECT id, deleted FROM kine \
     INDEXED BY kine_list_query_index WHERE name = ?1 ORDER BY id DESC LIMIT 1";
pub(crate) const NEWEST: &str = concat!(
    "SELECT id, deleted, created, create_revision, lease, value, ",
    lease_of_row!(),
    " FROM kine INDEXED BY kine_list_query_index WHERE name = ?1 ORDER BY id DESC LIMIT 1"
);
const NEWEST_AT: &str = concat!(
    "SELECT id, deleted, created, create_revision, lease, value, ",
    lease_of_row!(),
    " FROM kine INDEXED BY kine_list_query_index WHERE name = ?1 AND id <= ?2 \
     ORDER BY id DESC LIMIT 1"
);
const SCAN: &str = "SELECT name, id, deleted FROM kine INDEXED BY kine_list_query_index \
     WHERE name >= ?1 AND name < ?2 AND id <= ?3 ORDER BY name, id DESC";
const BY_ID: &str = concat!(
    "SELECT id, deleted, created, create_revision, lease, value, ",
    lease_of_row!(),
    ", name FROM kine WHERE id = ?1"
);
/// Selects the id of the newest row of each key in a range.
const NEWEST_IDS: &str = "SELECT MAX(id), deleted FROM kine INDEXED BY kine_list_query_index \
     WHERE name >= ?1 AND name < ?2 AND id <= ?3 GROUP BY name ORDER BY name";
const COUNT: &str = "SELECT COUNT(*) FROM (SELECT deleted, MAX(id) FROM kine \
     INDEXED BY kine_list_query_index \
     WHERE name >= ?1 AND name < ?2 AND id <= ?3 AND name != ?4 GROUP BY name) WHERE deleted = 0";
/// Checks whether any key in a range was written after a revision, by scanning the newer rows.
pub(crate) const WRITTEN_SINCE: &str =
    "SELECT 1 FROM kine WHERE id > ?1 AND +name >= ?2 AND +name < ?3 LIMIT 1";
const LOG: &str = concat!(
    "SELECT id, name, created, deleted, create_revision, lease, value, old_value, prev_revision, ",
    lease_of_row!(),
    " FROM kine WHERE id > ?1 AND id <= ?2 ORDER BY id"
);
pub(crate) const LEASE: &str = "SELECT ttl_secs, expires_ms FROM fp_lease WHERE id = ?1";
/// Selects the live keys attached to a lease.
pub(crate) const LEASE_KEYS: &str = "SELECT name FROM fp_leased AS held JOIN kine USING (id) \
     WHERE held.lease = ?1 AND deleted = 0 AND NOT EXISTS \
     (SELECT 1 FROM kine AS later WHERE later.name = kine.name AND later.id > kine.id) ORDER BY name";
const SPAN_END: &str = "SELECT last FROM fp_span WHERE first <= ?1 ORDER BY first DESC LIMIT 1";
pub(crate) const HEAD: &str = "SELECT seq FROM sqlite_sequence WHERE name = 'kine'";
pub(crate) const COMPACTED: &str = "SELECT MAX(prev_revision) FROM kine WHERE name = ?1";

/// The revision to read at.
#[derive(Clone, Copy)]
pub(crate) enum ReadAt {
    Revision(Revision),
    /// The newest revision announced to peers before the read started. Newer rows must not be
    /// returned yet, because a later read in another process might not see them.
    Newest {
        announced: Revision,
    },
}

/// The names in `[from, end)`.
#[derive(Clone)]
pub(crate) struct Range {
    pub(crate) from: String,
    /// A text bound, or a blob for an unbounded range. Blobs sort after all text.
    pub(crate) end: Value,
}

impl Range {
    /// Returns the range `[from, end)`.
    pub(crate) fn between(from: &str, end: Option<&str>) -> Self {
        let end = end.map_or(Value::Blob(Vec::new()), |end| Value::Text(end.to_owned()));
        Self { from: from.to_owned(), end }
    }

    /// Returns the range of keys that start with `prefix` and sort after `start_after`.
    pub(crate) fn new(prefix: &str, start_after: Option<&str>) -> Self {
        let end = prefix_end(prefix).map_or(Value::Blob(Vec::new()), Value::Text);
        let mut range = Self { from: prefix.to_owned(), end };
        if let Some(after) = start_after.filter(|after| *after >= prefix) {
            range.start_after(after);
        }
        range
    }

    fn start_after(&mut self, key: &str) {
        self.from.clear();
        self.from.push_str(key);
        // This is the immediate successor of `key`. Keys never contain NUL.
        self.from.push('\0');
    }
}

/// Returns the highest id ever assigned, even if its row was compacted.
pub(crate) fn head(conn: &Connection) -> rusqlite::Result<Revision> {
    let id = conn.prepare_cached(HEAD)?.query_row([], |row| row.get(0)).optional()?;
    Ok(Revision(id.unwrap_or(0)))
}

pub(crate) fn compact_revision(conn: &Connection) -> rusqlite::Result<Revision> {
    let id: Option<i64> =
        conn.prepare_cached(COMPACTED)?.query_row([COMPACT_KEY], |row| row.get(0))?;
    Ok(Revision(id.unwrap_or(0)))
}

/// Like [`head`], but returns a store error.
pub(crate) fn newest(conn: &Connection) -> Result<Revision, Error> {
    head(conn).map_err(read_error)
}

pub(crate) fn compacted(conn: &Connection) -> Result<Revision, Error> {
    compact_revision(conn).map_err(read_error)
}

pub(crate) fn get(conn: &Connection, key: &str, at: ReadAt) -> Result<Option<Row>, Error> {
    let _snapshot = conn.unchecked_transaction().map_err(read_error)?;
    let revision = resolve_revision(conn, at)?;
    if !is_key(key) {
        return Ok(None);
    }
    let mut statement = conn.prepare_cached(NEWEST_AT).map_err(read_error)?;
    let newest = statement.query_row(params![key, revision.0], NewestRow::read).optional();
    Ok(newest.map_err(read_error)?.and_then(|newest| newest.into_row(&key.into())))
}

pub(crate) fn list(
    conn: &Connection,
    range: &Range,
    limit: usize,
    at: ReadAt,
) -> Result<Page, Error> {
    for _ in 1..LIST_TRIES_MAX {
        match list_once(conn, range.clone(), limit, at) {
            Err(Error::Compacted { .. }) if matches!(at, ReadAt::Newest { .. }) => {}
            result => return result,
        }
    }
    list_once(conn, range.clone(), limit, at)
}

/// Lists using as many snapshots as needed, all reading at the revision of the first.
fn list_once(
    conn: &Connection,
    mut range: Range,
    limit: usize,
    mut at: ReadAt,
) -> Result<Page, Error> {
    let mut rows = Vec::new();
    loop {
        let snapshot = conn.unchecked_transaction().map_err(read_error)?;
        let revision = resolve_revision(conn, at)?;
        at = ReadAt::Revision(revision);
        let end = scan(conn, &mut range, limit, revision, &mut rows).map_err(read_error)?;
        drop(snapshot);
        match end {
            ScanEnd::SnapshotLimit => {}
            ScanEnd::Range => return Ok(Page { rows, revision, more: false }),
            ScanEnd::Limit => return Ok(Page { rows, revision, more: true }),
        }
    }
}

enum ScanEnd {
    Range,
    /// `limit` rows were read, and more live keys follow.
    Limit,
    /// The snapshot's work limit was reached. `range` now starts where the scan stopped.
    SnapshotLimit,
}

fn scan(
    conn: &Connection,
    range: &mut Range,
    limit: usize,
    at: Revision,
    rows: &mut Vec<Row>,
) -> rusqlite::Result<ScanEnd> {
    let mut names = conn.prepare_cached(SCAN)?;
    let mut by_id = conn.prepare_cached(BY_ID)?;
    let mut found = names.query(params![range.from, range.end, at.0])?;
    let (mut name, mut n_scanned, mut n_rows, mut n_bytes) = (String::new(), 0, 0, 0);
    while let Some(row) = found.next()? {
        n_scanned += 1;
        let next = read_name(row, 0)?;
        // The newest row of each key comes first. Skip the older ones.
        if next == name && n_scanned > 1 {
            continue;
        }
        if n_rows == SNAPSHOT_ROWS_MAX
            || n_bytes >= SNAPSHOT_BYTES_MAX
            || n_scanned >= SNAPSHOT_SCANNED_MAX
        {
            range.start_after(&name);
            return Ok(ScanEnd::SnapshotLimit);
        }
        next.clone_into(&mut name);
        if row.get::<_, i64>(2)? != 0 || !is_key(&name) {
            continue;
        }
        if limit > 0 && rows.len() == limit {
            return Ok(ScanEnd::Limit);
        }
        let newest = by_id.query_row([row.get::<_, i64>(1)?], NewestRow::read)?;
        let row = newest.into_row(&Key::from(&*name)).expect("the index marks the row as live");
        n_rows += 1;
        n_bytes += row.value.len();
        rows.push(row);
    }
    Ok(ScanEnd::Range)
}

/// Returns the read revision and, for each live key in the range, its row id and its index in key
/// order. The result is sorted by id, which is the fastest order for reading the rows.
pub(crate) fn ids(
    conn: &Connection,
    range: &Range,
    at: ReadAt,
) -> Result<(Revision, Vec<(i64, usize)>), Error> {
    let _snapshot = conn.unchecked_transaction().map_err(read_error)?;
    let revision = resolve_revision(conn, at)?;
    let mut newest = conn.prepare_cached(NEWEST_IDS).map_err(read_error)?;
    let newest = newest.query_map(params![range.from, range.end, revision.0], |row| {
        Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)? != 0))
    });
    let mut ids = Vec::new();
    for row in newest.map_err(read_error)? {
        let (id, deleted) = row.map_err(read_error)?;
        if !deleted {
            ids.push((id, ids.len()));
        }
    }
    ids.sort_unstable();
    Ok((revision, ids))
}

/// Reads as many of `ids` as one snapshot allows. Returns the rows and the number of ids consumed.
pub(crate) fn by_ids(
    conn: &Connection,
    ids: &[(i64, usize)],
    at: ReadAt,
) -> Result<(Vec<IndexedRow>, usize), Error> {
    let _snapshot = conn.unchecked_transaction().map_err(read_error)?;
    resolve_revision(conn, at)?;
    let mut by_id = conn.prepare_cached(BY_ID).map_err(read_error)?;
    let (mut rows, mut n_read, mut n_bytes) = (Vec::new(), 0, 0);
    for (id, index) in ids.iter().take(SNAPSHOT_ROWS_MAX) {
        let row = by_id.query_row([id], |row| {
            let name = read_name(row, 7)?;
            Ok(is_key(name).then_some((Key::from(name), NewestRow::read(row)?)))
        });
        n_read += 1;
        if let Some((key, newest)) = row.map_err(read_error)? {
            let row = newest.into_row(&key).expect("the index marks the row as live");
            n_bytes += row.value.len();
            rows.push(IndexedRow { index: *index, row });
        }
        if n_bytes >= SNAPSHOT_BYTES_MAX {
            break;
        }
    }
    Ok((rows, n_read))
}

pub(crate) fn count(conn: &Connection, range: &Range, at: ReadAt) -> Result<u64, Error> {
    let _snapshot = conn.unchecked_transaction().map_err(read_error)?;
    let revision = resolve_revision(conn, at)?;
    let mut statement = conn.prepare_cached(COUNT).map_err(read_error)?;
    let params = params![range.from, range.end, revision.0, COMPACT_KEY];
    let n: i64 = statement.query_row(params, |row| row.get(0)).map_err(read_error)?;
    Ok(n.unsigned_abs())
}

/// Returns a lease if it exists and has not expired.
pub(crate) fn lease(conn: &Connection, id: LeaseId) -> Result<Option<Lease>, Error> {
    let found =
        conn.prepare_cached(LEASE).map_err(read_error)?.query_row([id], lease_row).optional();
    let Some(LeaseRow { ttl_secs, expires_ms }) = found.map_err(read_error)? else {
        return Ok(None);
    };
    let remaining = remaining_ttl(ttl_secs, expires_ms, wall_ms());
    let ttl_secs = u32::try_from(ttl_secs).unwrap_or(u32::MAX);
    Ok((remaining > Duration::ZERO).then_some(Lease { ttl_secs, remaining }))
}

pub(crate) fn lease_keys(conn: &Connection, id: LeaseId) -> Result<Vec<Key>, Error> {
    let mut statement = conn.prepare_cached(LEASE_KEYS).map_err(read_error)?;
    let keys = statement
        .query_map([id], |row| row.get_ref(0)?.as_str().map(Key::from).map_err(Into::into));
    keys.map_err(read_error)?.collect::<rusqlite::Result<_>>().map_err(read_error)
}

pub(crate) fn leases(conn: &Connection) -> Result<Vec<LeaseId>, Error> {
    let select = "SELECT id FROM fp_lease WHERE expires_ms > ?1 ORDER BY id";
    let mut statement = conn.prepare_cached(select).map_err(read_error)?;
    let ids = statement.query_map([wall_ms()], |row| row.get(0)).map_err(read_error)?;
    ids.collect::<rusqlite::Result<_>>().map_err(read_error)
}

pub(crate) fn lease_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<LeaseRow> {
    Ok(LeaseRow { ttl_secs: row.get(0)?, expires_ms: row.get(1)? })
}

/// Returns the total size of the database's pages.
pub(crate) fn size_bytes(conn: &Connection) -> Result<u64, Error> {
    let number = |pragma: &str| conn.pragma_query_value(None, pragma, |row| row.get::<_, i64>(0));
    let bytes =
        number("page_count").map_err(read_error)? * number("page_size").map_err(read_error)?;
    Ok(bytes.unsigned_abs())
}

/// Reads a page of events in `(cursor, last]` for keys that start with `prefix`. `last` must be the
/// end of a transaction. The page never splits a transaction.
pub(crate) fn log_page(
    conn: &Connection,
    prefix: &str,
    cursor: Revision,
    last: Revision,
) -> Result<Batch, Error> {
    let _snapshot = conn.unchecked_transaction().map_err(read_error)?;
    let oldest = compacted(conn)?;
    if cursor < oldest {
        return Err(Error::Compacted { requested: cursor.next(), oldest: oldest.next() });
    }
    read_log(conn, prefix, cursor, last).map_err(read_error)
}

pub(crate) fn read_log(
    conn: &Connection,
    prefix: &str,
    cursor: Revision,
    last: Revision,
) -> rusqlite::Result<Batch> {
    let mut batch = Batch { events: Vec::new(), progress: cursor };
    let (mut n_rows, mut n_bytes) = (0, 0);
    // Once a limit is reached, this is the last id of the current transaction.
    let mut until = None;
    let mut log = conn.prepare_cached(LOG)?;
    let mut found = log.query([cursor.0, last.0])?;
    while let Some(row) = found.next()? {
        let id: i64 = row.get(0)?;
        if n_rows >= SNAPSHOT_ROWS_MAX || n_bytes >= BATCH_BYTES_MAX {
            let until = match until {
                Some(until) => until,
                None => *until.insert(span_end(conn, batch.progress)?),
            };
            if id > until {
                return Ok(batch);
            }
        }
        n_rows += 1;
        batch.progress = Revision(id);
        let name = read_name(row, 1)?;
        if name.starts_with(prefix) && is_key(name) {
            let event = read_event(row, name)?;
            n_bytes += event.row.value.len() + event.previous.as_ref().map_or(0, Bytes::len);
            batch.events.push(event);
        }
    }
    batch.progress = last.max(cursor);
    Ok(batch)
}

/// Reads a column as a key name. SQLite allows any type in any column. Values other than text
/// become the empty name, so that the row is skipped instead of failing the read.
pub(crate) fn read_name<'r>(
    row: &'r rusqlite::Row<'_>,
    column: usize,
) -> rusqlite::Result<&'r str> {
    Ok(row.get_ref(column)?.as_str().unwrap_or_default())
}

/// Returns the last id of the transaction that wrote `revision`.
fn span_end(conn: &Connection, revision: Revision) -> rusqlite::Result<i64> {
    let mut statement = conn.prepare_cached(SPAN_END)?;
    let last = statement.query_row([revision.0], |row| row.get::<_, i64>(0)).optional()?;
    Ok(last.unwrap_or(0).max(revision.0))
}

fn read_event(row: &rusqlite::Row<'_>, name: &str) -> rusqlite::Result<Event> {
    Ok(LogRow {
        id: row.get(0)?,
        name,
        created: row.get::<_, i64>(2)? != 0,
        deleted: row.get::<_, i64>(3)? != 0,
        create_revision: row.get::<_, Option<i64>>(4)?.unwrap_or(0),
        lifetime: lifetime(row.get::<_, Option<i64>>(5)?.unwrap_or(0), row.get(9)?),
        value: blob(row, 6)?,
        old_value: blob(row, 7)?,
        previous_id: row.get::<_, Option<i64>>(8)?.unwrap_or(0),
    }
    .into_event())
}

impl NewestRow {
    /// Parses the columns of [`NEWEST`].
    pub(crate) fn read(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        let id: i64 = row.get(0)?;
        let created = row.get::<_, i64>(2)? != 0;
        Ok(Self {
            id,
            deleted: row.get::<_, i64>(1)? != 0,
            created: Revision(if created { id } else { row.get(3)? }),
            lifetime: lifetime(row.get::<_, Option<i64>>(4)?.unwrap_or(0), row.get(6)?),
            value: blob(row, 5)?.unwrap_or_default(),
        })
    }
}

fn blob(row: &rusqlite::Row<'_>, column: usize) -> rusqlite::Result<Option<Bytes>> {
    Ok(match row.get_ref(column)? {
        ValueRef::Blob(bytes) | ValueRef::Text(bytes) => Some(Bytes::copy_from_slice(bytes)),
        _ => None,
    })
}

/// Returns `announced`, unless it has been compacted since. In that case, returns the end of the
/// transaction that contains the compact revision, which must have been announced too.
fn newest_readable(conn: &Connection, announced: Revision) -> Result<Revision, Error> {
    let oldest = compacted(conn)?;
    if oldest <= announced {
        return Ok(announced);
    }
    span_end(conn, oldest).map(Revision).map_err(read_error)
}

/// Resolves `at` to a revision that is readable in the current snapshot.
fn resolve_revision(conn: &Connection, at: ReadAt) -> Result<Revision, Error> {
    let revision = match at {
        ReadAt::Revision(at) => at,
        ReadAt::Newest { announced } => return newest_readable(conn, announced),
    };
    let newest = head(conn).map_err(read_error)?;
    if revision > newest {
        return Err(Error::Future { requested: revision, newest });
    }
    let oldest = compacted(conn)?;
    if revision < oldest {
        return Err(Error::Compacted { requested: revision, oldest });
    }
    Ok(revision)
}

fn read_error(e: rusqlite::Error) -> Error {
    Error::Unavailable { reason: "cannot read the kine table".into(), source: Some(Box::new(e)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_racing_with_compaction_sees_whole_transactions() {
        let conn = Connection::open_in_memory().expect("open");
        crate::schema::prepare(&conn).expect("create the tables");
        // Rows 3 to 5 are one transaction, and the compact revision is 4. Row 1 is the compact row.
        conn.execute_batch(
            "INSERT INTO kine (id, name, created, deleted, create_revision, prev_revision, lease, value)
             VALUES (2, '/k/a', 1, 0, 0, 0, 0, 'x'), (3, '/k/b', 1, 0, 0, 0, 0, 'x'),
                    (4, '/k/c', 1, 0, 0, 0, 0, 'x'), (5, '/k/d', 1, 0, 0, 0, 0, 'x');
             INSERT INTO fp_span VALUES (3, 5);
             UPDATE kine SET prev_revision = 4 WHERE name = 'compact_rev_key';",
        )
        .expect("fill");
        let range = Range::new("/k/", None);
        let page = list(&conn, &range, 0, ReadAt::Newest { announced: Revision(2) }).expect("list");
        assert_eq!((page.revision, page.rows.len()), (Revision(5), 4));
    }
}

//! The state and the queries that a PostgreSQL store shares with its writer and its watchers.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{Batch, Error, KEY_BYTES_MAX, Key, ListQuery, Page, Row, prefix_end};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::heads::HeadReader;
use super::session::{self, ManagedConnection, Session, read_error};
use super::sql::Sql;
use crate::hub::Hub;
use crate::queue::Queue;
use crate::record::{self, LogRow, NewestRow, lifetime};

/// How long a read waits for another process's open transaction that holds an older revision.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Soft limits on a page of the log. A page never splits a transaction.
const PAGE_ROWS_MAX: i64 = 2_000;
const PAGE_BYTES_MAX: i64 = fp_store::BATCH_BYTES_MAX as i64;

/// State shared by the store, its tasks and its watchers.
pub(crate) struct Shared {
    pub(crate) hub: Hub,
    pub(crate) queue: Queue,
    pub(super) head_reader: HeadReader,
    pub(super) write_conn: ManagedConnection,
    pub(super) listen_conn: Arc<ManagedConnection>,
    pub(super) readers: Vec<ManagedConnection>,
    pub(super) next_reader: AtomicUsize,
    pub(super) read_permits: Semaphore,
}

impl Shared {
    pub(super) fn reader(&self) -> Result<Arc<Session>, Error> {
        let n = self.readers.len();
        let first = self.next_reader.fetch_add(1, Ordering::Relaxed);
        let session = (0..n).find_map(|i| self.readers[(first + i) % n].session().ok());
        session.ok_or_else(session::not_connected)
    }

    /// Returns a read session and a permit to run a query.
    pub(super) async fn acquire_reader(
        &self,
    ) -> Result<(Arc<Session>, SemaphorePermit<'_>), Error> {
        let permit = self.read_permits.acquire().await;
        Ok((self.reader()?, permit.expect("the semaphore is never closed")))
    }

    /// Waits briefly until `at` can be read. Zero means the newest revision, which is always
    /// readable.
    pub(super) async fn wait_readable(&self, at: Revision) -> Result<(), Error> {
        let settled = self.hub.head()?;
        if at <= settled { Ok(()) } else { self.wait_settled(at).await }
    }

    /// Waits until `at` is settled. Fails if it is a future revision.
    pub(super) async fn wait_settled(&self, at: Revision) -> Result<(), Error> {
        if self.hub.head()? >= at {
            return Ok(());
        }
        let newest = self.head_reader.newest().await?;
        if at > newest {
            return Err(Error::Future { requested: at, newest });
        }
        self.wait_for(at).await
    }

    async fn wait_for(&self, revision: Revision) -> Result<(), Error> {
        let waited = timeout(SETTLE_TIMEOUT, self.hub.wait_for(revision)).await;
        waited.unwrap_or_else(|_| {
            let reason = "another process holds an older revision in an open transaction".into();
            Err(Error::Unavailable { reason, source: None })
        })
    }

    pub(super) async fn count(&self, from: &str, end: &str, at: Revision) -> Result<u64, Error> {
        self.wait_readable(at).await?;
        let up_to = if at == Revision::ZERO { i64::MAX } else { at.0 };
        let (session, _permit) = self.acquire_reader().await?;
        let row = session.client.query_one(session.sql(Sql::Count), &[&from, &end, &up_to]).await;
        let row = row.map_err(read_error)?;
        check_compacted(at, Revision(row.get(0)))?;
        Ok(row.get::<_, i64>(1).unsigned_abs())
    }

    pub(super) async fn list(&self, query: &ListQuery<'_>) -> Result<Page, Error> {
        let revision = if query.at == Revision::ZERO {
            self.hub.head()?;
            self.wait_for(self.head_reader.newest().await?).await?;
            self.hub.head()?
        } else {
            self.wait_readable(query.at).await?;
            query.at
        };
        let end = range_end(query.prefix);
        let after = query.start_after.unwrap_or_default();
        let limit = i64::try_from(query.limit).ok().filter(|limit| *limit > 0);
        let (session, _permit) = self.acquire_reader().await?;
        let params: [&(dyn tokio_postgres::types::ToSql + Sync); 5] =
            [&query.prefix, &end, &after, &revision.0, &limit.map(|limit| limit.saturating_add(1))];
        let found =
            session.client.query(session.sql(Sql::List), &params).await.map_err(read_error)?;
        let compacted = found.first().map_or(Revision::ZERO, |row| Revision(row.get(0)));
        check_compacted(revision, compacted)?;
        let live = |row: &tokio_postgres::Row| {
            row.get::<_, Option<i64>>(1)?;
            newest_row(row, 1).into_row(&Key::from(row.get::<_, &str>(8)))
        };
        let mut rows: Vec<Row> = found.iter().filter_map(live).collect();
        let more = limit.is_some() && rows.len() > query.limit;
        if more {
            rows.truncate(query.limit);
        }
        Ok(Page { rows, revision, more })
    }

    /// Reads a page of settled events after `cursor`.
    pub(crate) async fn log_page(&self, prefix: &str, cursor: Revision) -> Result<Batch, Error> {
        let settled = self.hub.head()?;
        let (session, _permit) = self.acquire_reader().await?;
        let params: [&(dyn tokio_postgres::types::ToSql + Sync); 4] =
            [&cursor.0, &settled.0, &PAGE_ROWS_MAX, &PAGE_BYTES_MAX];
        let rows =
            session.client.query(session.sql(Sql::Page), &params).await.map_err(read_error)?;
        let oldest = rows.first().map_or(Revision::ZERO, |row| Revision(row.get(10)));
        if cursor < oldest {
            return Err(Error::Compacted { requested: cursor.next(), oldest: oldest.next() });
        }
        let mut batch = Batch { events: Vec::new(), progress: settled };
        for row in rows.iter().filter(|row| row.get::<_, Option<i64>>(0).is_some()) {
            let logged = log_row(row);
            batch.progress = Revision(logged.id);
            if logged.name.starts_with(prefix) && record::is_key(logged.name) {
                batch.events.push(logged.into_event());
            }
        }
        Ok(batch)
    }
}

pub(super) fn check_compacted(at: Revision, oldest: Revision) -> Result<(), Error> {
    if at != Revision::ZERO && at < oldest {
        return Err(Error::Compacted { requested: at, oldest });
    }
    Ok(())
}

/// Returns an exclusive upper bound for the names that start with `prefix`. If there is none,
/// returns a string that sorts after every valid key.
pub(super) fn range_end(prefix: &str) -> String {
    const LAST: char = char::MAX;
    prefix_end(prefix)
        .unwrap_or_else(|| LAST.to_string().repeat(KEY_BYTES_MAX / LAST.len_utf8() + 1))
}

/// Converts a range bound for PostgreSQL, whose text cannot contain NUL. Keys cannot either, so
/// `a\0...` selects the same keys as `a\x01`.
pub(super) fn bound(text: &str) -> Cow<'_, str> {
    match text.split_once('\0') {
        Some((head, _)) => Cow::Owned(format!("{head}\u{1}")),
        None => Cow::Borrowed(text),
    }
}

/// Parses the columns `id, deleted, created, create_revision, lease, value` and the lease id,
/// starting at index `first`.
pub(super) fn newest_row(row: &tokio_postgres::Row, first: usize) -> NewestRow {
    let number = |i: usize| row.get::<_, Option<i32>>(first + i).unwrap_or(0);
    let id: i64 = row.get(first);
    let created = if number(2) != 0 { Some(id) } else { row.get(first + 3) };
    NewestRow {
        id,
        deleted: number(1) != 0,
        created: Revision(created.unwrap_or(0)),
        lifetime: lifetime(number(4).into(), row.get(first + 6)),
        value: bytes(row, first + 5).unwrap_or_default(),
    }
}

/// Parses the columns `id, name, created, deleted, create_revision, lease, value, old_value,
/// prev_revision` and the lease id.
pub(super) fn log_row(row: &tokio_postgres::Row) -> LogRow<'_> {
    let number = |i: usize| row.get::<_, Option<i32>>(i).unwrap_or(0);
    LogRow {
        id: row.get(0),
        name: row.get::<_, Option<&str>>(1).unwrap_or_default(),
        created: number(2) != 0,
        deleted: number(3) != 0,
        create_revision: row.get::<_, Option<i64>>(4).unwrap_or(0),
        lifetime: lifetime(number(5).into(), row.get(9)),
        value: bytes(row, 6),
        old_value: bytes(row, 7),
        previous_id: row.get::<_, Option<i64>>(8).unwrap_or(0),
    }
}

pub(super) fn bytes(row: &tokio_postgres::Row, column: usize) -> Option<Bytes> {
    row.get::<_, Option<&[u8]>>(column).map(Bytes::copy_from_slice)
}

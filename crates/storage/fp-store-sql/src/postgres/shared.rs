//! The state and the queries that a PostgreSQL store shares with its writer and its watchers.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{
    Batch, Error, KEY_BYTES_MAX, Key, ListQuery, Page, Row, Store, Watcher, prefix_end,
};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::heads::Heads;
use super::session::{self, Link, Session, unread};
use super::sql::Sql;
use crate::hub::Hub;
use crate::queue::Queue;
use crate::record::{self, LogRow, Newest, life};

/// How long a read waits for a transaction of another program that holds an older revision.
pub(super) const SETTLE_PATIENCE: Duration = Duration::from_secs(3);
/// What a page of the log has at most, transactions whole.
const PAGE_ROWS_MAX: i64 = 2_000;
const PAGE_BYTES_MAX: i64 = fp_store::BATCH_BYTES_MAX as i64;

/// What watchers and tasks share with the store.
pub(crate) struct Shared {
    pub(crate) hub: Hub,
    pub(crate) queue: Queue,
    pub(super) heads: Heads,
    pub(super) writing: Link,
    pub(super) listening: Arc<Link>,
    pub(super) readers: Vec<Link>,
    pub(super) next_reader: AtomicUsize,
    pub(super) turns: Semaphore,
}

impl Shared {
    pub(super) fn reader(&self) -> Result<Arc<Session>, Error> {
        let n = self.readers.len();
        let first = self.next_reader.fetch_add(1, Ordering::Relaxed);
        let session = (0..n).find_map(|i| self.readers[(first + i) % n].session().ok());
        session.ok_or_else(session::away)
    }

    /// A connection and a turn on it.
    pub(super) async fn reading(&self) -> Result<(Arc<Session>, SemaphorePermit<'_>), Error> {
        let turn = self.turns.acquire().await;
        Ok((self.reader()?, turn.expect("the semaphore is never closed")))
    }

    /// May be read at `at`, now or after a short wait; zero is always the newest.
    pub(super) async fn readable(&self, at: Revision) -> Result<(), Error> {
        let settled = self.hub.head()?;
        if at <= settled { Ok(()) } else { self.settled(at).await }
    }

    /// Waits until `at` is settled; there must be such a revision.
    pub(super) async fn settled(&self, at: Revision) -> Result<(), Error> {
        if self.hub.head()? >= at {
            return Ok(());
        }
        let newest = self.heads.newest().await?;
        if at > newest {
            return Err(Error::Future { asked: at, newest });
        }
        self.wait_for(at).await
    }

    async fn wait_for(&self, revision: Revision) -> Result<(), Error> {
        let waited = timeout(SETTLE_PATIENCE, self.hub.reaches(revision)).await;
        waited.unwrap_or_else(|_| {
            let what = "another program holds an older revision in an open transaction".into();
            Err(Error::Unavailable { what, source: None })
        })
    }

    pub(super) async fn count(&self, from: &str, end: &str, at: Revision) -> Result<u64, Error> {
        self.readable(at).await?;
        let upto = if at == Revision::ZERO { i64::MAX } else { at.0 };
        let (session, _turn) = self.reading().await?;
        let row = session.client.query_one(session.sql(Sql::Count), &[&from, &end, &upto]).await;
        let row = row.map_err(unread)?;
        check_compacted(at, Revision(row.get(0)))?;
        Ok(row.get::<_, i64>(1).unsigned_abs())
    }

    pub(super) async fn list(&self, query: &ListQuery<'_>) -> Result<Page, Error> {
        let at = if query.at == Revision::ZERO {
            self.hub.head()?;
            self.wait_for(self.heads.newest().await?).await?;
            self.hub.head()?
        } else {
            self.readable(query.at).await?;
            query.at
        };
        let end = range_end(query.prefix);
        let after = query.start_after.unwrap_or_default();
        let limit = i64::try_from(query.limit).ok().filter(|limit| *limit > 0);
        let (session, _turn) = self.reading().await?;
        let params: [&(dyn tokio_postgres::types::ToSql + Sync); 5] =
            [&query.prefix, &end, &after, &at.0, &limit.map(|limit| limit.saturating_add(1))];
        let found = session.client.query(session.sql(Sql::List), &params).await.map_err(unread)?;
        let compacted = found.first().map_or(Revision::ZERO, |row| Revision(row.get(0)));
        check_compacted(at, compacted)?;
        let live = |row: &tokio_postgres::Row| {
            row.get::<_, Option<i64>>(1)?;
            newest(row, 1).into_row(&Key::from(row.get::<_, &str>(8)))
        };
        let mut rows: Vec<Row> = found.iter().filter_map(live).collect();
        let more = limit.is_some() && rows.len() > query.limit;
        if more {
            rows.truncate(query.limit);
        }
        Ok(Page { rows, revision: at, more })
    }

    /// A page of the log after `cursor`, as far as it is settled.
    pub(crate) async fn log_page(&self, prefix: &str, cursor: Revision) -> Result<Batch, Error> {
        let settled = self.hub.head()?;
        let (session, _turn) = self.reading().await?;
        let params: [&(dyn tokio_postgres::types::ToSql + Sync); 4] =
            [&cursor.0, &settled.0, &PAGE_ROWS_MAX, &PAGE_BYTES_MAX];
        let rows = session.client.query(session.sql(Sql::Page), &params).await.map_err(unread)?;
        let oldest = rows.first().map_or(Revision::ZERO, |row| Revision(row.get(10)));
        if cursor < oldest {
            return Err(Error::Compacted { asked: cursor.next(), oldest: oldest.next() });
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
        return Err(Error::Compacted { asked: at, oldest });
    }
    Ok(())
}

/// The first name after all that begin with `prefix`; no key is as long as the last resort.
pub(super) fn range_end(prefix: &str) -> String {
    const LAST: char = char::MAX;
    prefix_end(prefix)
        .unwrap_or_else(|| LAST.to_string().repeat(KEY_BYTES_MAX / LAST.len_utf8() + 1))
}

/// A bound of a range as PostgreSQL can hold it, which knows no NUL. No key has one either, so what
/// is behind it says nothing, and the least key after `a` and NUL begins with `a` and 1.
pub(super) fn bound(text: &str) -> Cow<'_, str> {
    match text.split_once('\0') {
        Some((head, _)) => Cow::Owned(format!("{head}\u{1}")),
        None => Cow::Borrowed(text),
    }
}

/// From the columns id, deleted, created, create_revision, lease, value and the lease it is under,
/// of which `first` is the first.
pub(super) fn newest(row: &tokio_postgres::Row, first: usize) -> Newest {
    let number = |i: usize| row.get::<_, Option<i32>>(first + i).unwrap_or(0);
    let id: i64 = row.get(first);
    let created = if number(2) != 0 { Some(id) } else { row.get(first + 3) };
    Newest {
        id,
        deleted: number(1) != 0,
        created: Revision(created.unwrap_or(0)),
        life: life(number(4).into(), row.get(first + 6)),
        value: bytes(row, first + 5).unwrap_or_default(),
    }
}

/// From the columns id, name, created, deleted, create_revision, lease, value, old_value,
/// prev_revision and the lease it is under.
pub(super) fn log_row(row: &tokio_postgres::Row) -> LogRow<'_> {
    let number = |i: usize| row.get::<_, Option<i32>>(i).unwrap_or(0);
    LogRow {
        id: row.get(0),
        name: row.get::<_, Option<&str>>(1).unwrap_or_default(),
        created: number(2) != 0,
        deleted: number(3) != 0,
        create_revision: row.get::<_, Option<i64>>(4).unwrap_or(0),
        life: life(number(5).into(), row.get(9)),
        value: bytes(row, 6),
        old_value: bytes(row, 7),
        previous_id: row.get::<_, Option<i64>>(8).unwrap_or(0),
    }
}

pub(super) fn bytes(row: &tokio_postgres::Row, column: usize) -> Option<Bytes> {
    row.get::<_, Option<&[u8]>>(column).map(Bytes::copy_from_slice)
}

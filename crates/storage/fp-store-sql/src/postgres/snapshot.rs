//! A read-only snapshot of a PostgreSQL store. Servers can keep using the store meanwhile.

use fp_base::{Revision, error_chain};
use fp_store::{Key, Row};
use futures_util::TryStreamExt;
use tokio_postgres::{Client, Row as Record};

use super::dsn::Dsn;
use super::open::{PostgresError, settled_head};
use super::session::{OwnedTask, connect};
use super::shared::{newest_row, range_end};
use super::sql::{Sql, text};
use crate::record::is_key;
use crate::tools::{
    Checker, Inconsistency, PAGE_BYTES, PAGE_ROWS, RawRow, Tally, ToolError, Usage,
};

const BEGIN: &str = "SET idle_in_transaction_session_timeout = 0; SET statement_timeout = 0; \
     BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";
/// Selects a page of the keys that are live at a revision, limited by rows and bytes. It selects
/// NULL as the lease id, because a database written by kine has no `fp_leased` table.
const PAGE: &str = "SELECT id, deleted, created, create_revision, lease, value, NULL::bigint, name FROM \
     (SELECT kine.*, sum(octet_length(kine.value)::bigint) OVER (ORDER BY kine.name) \
      - coalesce(octet_length(kine.value), 0) AS bytes_before FROM \
      (SELECT id FROM (SELECT DISTINCT ON (name) name, id, deleted FROM kine \
       WHERE name >= $1 AND name < $2 AND name > $3 AND id <= $4 AND name <> 'compact_rev_key' \
       ORDER BY name, id DESC) AS newest WHERE deleted = 0 ORDER BY name LIMIT $5) AS live \
      JOIN kine USING (id)) AS page WHERE bytes_before < $6::bigint ORDER BY name";
const KEY_SIZES: &str = "SELECT DISTINCT ON (name) name, deleted, octet_length(value)::bigint \
     FROM kine WHERE name >= $1 AND name < $2 AND id <= $3 ORDER BY name, id DESC";
const ALL_ROWS: &str = "SELECT id, name, coalesce(created, 0), coalesce(deleted, 0), \
     coalesce(create_revision, 0), coalesce(prev_revision, 0), coalesce(lease, 0) \
     FROM kine WHERE id <= $1 OR name = 'compact_rev_key' ORDER BY name, id";

/// A read transaction. Until it is dropped, vacuum cannot remove the rows that it sees.
pub struct PostgresSnapshot {
    client: Client,
    _driver: OwnedTask,
    dsn: Dsn,
    pub head: Revision,
    pub compacted: Revision,
}

impl PostgresSnapshot {
    /// Opens a snapshot without modifying the database. Fails if there is no kine table.
    pub async fn open(dsn: Dsn) -> Result<Self, ToolError> {
        let (client, driver, sequence) = connect_existing(&dsn).await?;
        let redacted = dsn.to_string();
        // Wait for the head to settle first, or the snapshot could miss a transaction that holds an
        // older revision.
        let (head, _) = settled_head(&client, sequence, &redacted).await?;
        let read = |e| query_error(&dsn, "cannot read the kine table", &e);
        client.batch_execute(BEGIN).await.map_err(read)?;
        let compacted = client.query_one(text(Sql::Compacted), &[]).await.map_err(read)?.get(0);
        let compacted = Revision(compacted);
        if compacted > head {
            let reason = format!("the store was concurrently compacted to {compacted}: try again");
            return Err(ToolError::Failed {
                store: redacted,
                what: "cannot take a snapshot",
                reason,
            });
        }
        Ok(Self { client, _driver: driver, dsn, head, compacted })
    }

    fn read_error(&self, e: &tokio_postgres::Error) -> ToolError {
        query_error(&self.dsn, "cannot read the kine table", e)
    }

    /// Returns the store's current head, which may be newer than the snapshot.
    pub async fn current_head(&self) -> Result<Revision, ToolError> {
        let (client, _driver, sequence) = connect_existing(&self.dsn).await?;
        let (head, _) = settled_head(&client, sequence, &self.dsn.to_string()).await?;
        Ok(head)
    }

    pub async fn count(&self, prefix: &str) -> Result<u64, ToolError> {
        let mut n = 0;
        self.for_each_key(prefix, |_, _| n += 1).await?;
        Ok(n)
    }

    /// Calls `f` with each live key and the length of its value.
    async fn for_each_key(
        &self,
        prefix: &str,
        mut f: impl FnMut(&str, u64),
    ) -> Result<(), ToolError> {
        let end = range_end(prefix);
        let bounds: [&(dyn tokio_postgres::types::ToSql + Sync); 3] = [&prefix, &end, &self.head.0];
        let found =
            self.client.query_raw(KEY_SIZES, bounds).await.map_err(|e| self.read_error(&e))?;
        let mut found = std::pin::pin!(found);
        while let Some(row) = found.try_next().await.map_err(|e| self.read_error(&e))? {
            let (name, deleted): (&str, i32) = (row.get(0), row.get(1));
            if deleted == 0 && is_key(name) {
                f(name, row.get::<_, Option<i64>>(2).unwrap_or(0).unsigned_abs());
            }
        }
        Ok(())
    }

    /// Returns the next page of live keys after `after`, in order. An empty page marks the end.
    pub async fn page(&self, prefix: &str, after: &str) -> Result<Vec<Row>, ToolError> {
        let end = range_end(prefix);
        let mut after = after.to_owned();
        loop {
            let (rows_max, bytes_max) = (PAGE_ROWS as i64, PAGE_BYTES as i64);
            let found = self
                .client
                .query(PAGE, &[&prefix, &end, &after, &self.head.0, &rows_max, &bytes_max])
                .await
                .map_err(|e| self.read_error(&e))?;
            let to_row = |record: &Record| {
                let key = Key::from(record.get::<_, &str>(7));
                newest_row(record, 0).into_row(&key)
            };
            let page: Vec<_> =
                found.iter().filter_map(to_row).filter(|row| is_key(&row.key)).collect();
            match found.last() {
                // The page contained only kine's internal rows.
                Some(last) if page.is_empty() => after = last.get(7),
                _ => return Ok(page),
            }
        }
    }

    pub async fn usage(&self, prefix_depth: usize) -> Result<Usage, ToolError> {
        let sizes = "SELECT pg_table_size('kine'), pg_indexes_size('kine'), \
                     pg_database_size(current_database()), \
                     (SELECT count(*) FROM kine)";
        let sizes = self.client.query_one(sizes, &[]).await.map_err(|e| self.read_error(&e))?;
        let number = |i: usize| sizes.get::<_, i64>(i).unsigned_abs();
        let parts = vec![("table", number(0)), ("indexes", number(1)), ("database", number(2))];
        let mut tally = Tally::new(prefix_depth);
        self.for_each_key("", |name, bytes| tally.add(name, bytes)).await?;
        Ok(tally.into_usage(number(3), parts))
    }

    /// Checks all rows. Returns the problems found, the number of rows and the number of live keys.
    pub async fn check(
        &self,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(Vec<Inconsistency>, u64, u64), ToolError> {
        let mut checker = Checker::new(self.head.0, self.compacted.0);
        let up_to: [&(dyn tokio_postgres::types::ToSql + Sync); 1] = [&self.head.0];
        let found =
            self.client.query_raw(ALL_ROWS, up_to).await.map_err(|e| self.read_error(&e))?;
        let mut found = std::pin::pin!(found);
        while let Some(row) = found.try_next().await.map_err(|e| self.read_error(&e))? {
            checker.add_row(raw_row(&row));
            progress(checker.n_rows);
        }
        checker.finish();
        Ok((checker.problems, checker.n_rows, checker.n_live))
    }
}

fn raw_row(row: &Record) -> RawRow {
    RawRow {
        id: row.get(0),
        name: row.get(1),
        created: row.get::<_, i32>(2).into(),
        deleted: row.get::<_, i32>(3).into(),
        create_revision: row.get(4),
        previous: row.get(5),
        lease: row.get::<_, i32>(6).into(),
    }
}

/// Connects to a database that has a kine table. Also returns the OID of its id sequence.
async fn connect_existing(dsn: &Dsn) -> Result<(Client, OwnedTask, u32), ToolError> {
    let redacted = dsn.to_string();
    let tls = dsn.connector().map_err(PostgresError::Dsn)?;
    let (client, driver) = connect(dsn, &tls, None)
        .await
        .map_err(|e| PostgresError::Connect { dsn: redacted.clone(), reason: e.to_string() })?;
    let find = "SELECT CASE WHEN to_regclass('kine') IS NULL THEN NULL \
                ELSE pg_get_serial_sequence('kine', 'id')::regclass::oid END";
    let found = client.query_one(find, &[]).await;
    let sequence: Option<u32> =
        found.map_err(|e| query_error(dsn, "cannot look up the kine table", &e))?.get(0);
    let sequence = sequence.ok_or(ToolError::Absent { store: redacted })?;
    Ok((client, driver, sequence))
}

pub(crate) fn query_error(dsn: &Dsn, what: &'static str, e: &tokio_postgres::Error) -> ToolError {
    ToolError::Failed { store: dsn.to_string(), what, reason: error_chain(e) }
}

//! Creates and checks the schema: kine's table (`pkg/drivers/pgsql/pgsql.go`), the two kine indexes
//! that we use, and our side tables.
//!
//! Invariants:
//! - A table with an unknown layout is rejected before anything is changed.
//! - Setup succeeds even if other Ferroplane or kine servers start at the same time.

use std::time::Duration;

use fp_base::error_chain;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::session::is_rejection;

const COLUMNS: [&str; 9] = [
    "id",
    "name",
    "created",
    "deleted",
    "create_revision",
    "prev_revision",
    "lease",
    "value",
    "old_value",
];

const TABLE: &str = "
CREATE TABLE IF NOT EXISTS kine (
    id BIGSERIAL PRIMARY KEY,
    name text COLLATE \"C\",
    created INTEGER,
    deleted INTEGER,
    create_revision BIGINT,
    prev_revision BIGINT,
    lease INTEGER,
    value bytea,
    old_value bytea
)";

/// Every index slows down writes, so we drop the ones we do not use. kine recreates them when it
/// starts.
const INDEXES: &str = "
CREATE UNIQUE INDEX IF NOT EXISTS kine_name_prev_revision_uindex ON kine (name, prev_revision);
CREATE INDEX IF NOT EXISTS kine_list_query_index ON kine (name, id DESC, deleted);
DROP INDEX IF EXISTS kine_name_index;
DROP INDEX IF EXISTS kine_name_id_index;
DROP INDEX IF EXISTS kine_id_deleted_index;
DROP INDEX IF EXISTS kine_prev_revision_index;
";

/// The same side tables as on SQLite. They are described in `crate::schema`.
const SIDE_TABLES: &str = "
CREATE TABLE IF NOT EXISTS fp_expiry (id BIGINT PRIMARY KEY, expires_ms BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS fp_lease (id BIGINT PRIMARY KEY, ttl_secs BIGINT NOT NULL, expires_ms BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS fp_leased (id BIGINT PRIMARY KEY, lease BIGINT NOT NULL);
CREATE INDEX IF NOT EXISTS fp_leased_lease ON fp_leased (lease);
CREATE TABLE IF NOT EXISTS fp_span (first BIGINT PRIMARY KEY, last BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS fp_meta (name TEXT PRIMARY KEY, value BIGINT NOT NULL);
";

/// kine's migrations 1 and 2 (`schemaMigrations`), which it runs if `KINE_SCHEMA_MIGRATION` enables
/// them.
const WIDER_IDS: &str = "
ALTER TABLE kine ALTER COLUMN id SET DATA TYPE BIGINT,
    ALTER COLUMN create_revision SET DATA TYPE BIGINT, ALTER COLUMN prev_revision SET DATA TYPE BIGINT";
const BYTE_ORDER: &str = "
ALTER TABLE kine ALTER COLUMN name SET DATA TYPE TEXT COLLATE \"C\" USING name::TEXT COLLATE \"C\"";

/// Ensures that there is exactly one compact row. An old kine bug could create several, in which
/// case the highest revision wins.
const COMPACT_ROW: &str = "
DELETE FROM kine WHERE name = 'compact_rev_key' AND id <> (SELECT id FROM kine
    WHERE name = 'compact_rev_key' ORDER BY prev_revision DESC, id DESC LIMIT 1);
INSERT INTO kine (name, created, deleted, create_revision, prev_revision, lease, value)
    SELECT 'compact_rev_key', 1, 0, 0, 0, 0, ''
    WHERE NOT EXISTS (SELECT FROM kine WHERE name = 'compact_rev_key')";

const LOCK: &str = "SELECT pg_advisory_xact_lock(5063266103265853)";
/// The maximum number of setup attempts when racing with other servers.
const TRIES_MAX: usize = 50;
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) enum SchemaError {
    /// The kine table has an unknown layout. The message describes the difference.
    UnknownLayout(String),
    Postgres(tokio_postgres::Error),
}

impl From<tokio_postgres::Error> for SchemaError {
    fn from(e: tokio_postgres::Error) -> Self {
        Self::Postgres(e)
    }
}

/// Creates or updates the table, indexes, side tables and compact row. Returns the OID of the id
/// sequence.
pub(crate) async fn prepare(client: &Client) -> Result<u32, SchemaError> {
    for _ in 1..TRIES_MAX {
        match prepare_once(client).await {
            Err(SchemaError::Postgres(e)) if is_race(&e) => {
                tracing::info!(error = %error_chain(&e), "another server is setting up the database, retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
    prepare_once(client).await
}

/// Returns whether a concurrent setup could have caused the error. `IF NOT EXISTS` is racy because
/// it checks before it locks.
fn is_race(e: &tokio_postgres::Error) -> bool {
    let races = [
        SqlState::UNIQUE_VIOLATION,
        SqlState::DUPLICATE_TABLE,
        SqlState::DUPLICATE_OBJECT,
        SqlState::UNDEFINED_OBJECT,
        SqlState::T_R_DEADLOCK_DETECTED,
        SqlState::LOCK_NOT_AVAILABLE,
        SqlState::INTERNAL_ERROR,
    ];
    is_rejection(e) && e.code().is_some_and(|code| races.contains(code))
}

async fn prepare_once(client: &Client) -> Result<u32, SchemaError> {
    client.batch_execute("BEGIN").await?;
    let result = in_transaction(client).await;
    let end = if result.is_ok() { "COMMIT" } else { "ROLLBACK" };
    let ended = client.batch_execute(end).await;
    let sequence = result?;
    ended?;
    Ok(sequence)
}

async fn in_transaction(client: &Client) -> Result<u32, SchemaError> {
    client.query(LOCK, &[]).await?;
    check_table(client).await?;
    client.batch_execute(TABLE).await?;
    client.batch_execute(INDEXES).await?;
    client.batch_execute(SIDE_TABLES).await?;
    let sequence = check_sequence(client).await?;
    client.batch_execute(COMPACT_ROW).await?;
    Ok(sequence)
}

/// Checks that the table, if it exists, has kine's layout. Migrates older kine layouts.
async fn check_table(client: &Client) -> Result<(), SchemaError> {
    let columns = "SELECT attname::text, format_type(atttypid, atttypmod), coalesce(collname, '')::text, \
                   coalesce(datcollate, '')::text \
                   FROM pg_attribute LEFT JOIN pg_collation ON pg_collation.oid = attcollation, \
                   pg_database WHERE datname = current_database() \
                   AND attrelid = to_regclass('kine') AND attnum > 0 AND NOT attisdropped \
                   ORDER BY attnum";
    let rows = client.query(columns, &[]).await?;
    if rows.is_empty() {
        return Ok(());
    }
    let found: Vec<(String, String)> = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
    let column = |i: usize| found.get(i).map_or("", |(_, kind)| kind.as_str());
    let names_match = found.iter().map(|(name, _)| name).eq(COLUMNS);
    let is_id = |kind: &str| kind == "bigint" || kind == "integer";
    let is_text = |kind: &str| kind == "text" || kind.starts_with("character varying");
    let kinds_match = is_id(column(0))
        && is_text(column(1))
        && [2, 3, 6].iter().all(|i| column(*i) == "integer")
        && [4, 5].iter().all(|i| is_id(column(*i)))
        && [7, 8].iter().all(|i| column(*i) == "bytea");
    if !names_match || !kinds_match {
        let columns: Vec<_> = found.iter().map(|(name, kind)| format!("{name} {kind}")).collect();
        return Err(SchemaError::UnknownLayout(format!("its columns are {}", columns.join(", "))));
    }
    if [0, 4, 5].iter().any(|i| column(*i) == "integer") {
        tracing::warn!("the kine table has 32-bit ids: widening them as kine's own migration does");
        client.batch_execute(WIDER_IDS).await?;
    }
    let (collation, default): (String, String) = (rows[1].get(2), rows[1].get(3));
    let bytewise = ["C", "POSIX"];
    let sorts_by_bytes =
        bytewise.contains(&&*collation) || collation == "default" && bytewise.contains(&&*default);
    if column(1) != "text" || !sorts_by_bytes {
        let kind = column(1);
        tracing::warn!(
            kind,
            collation,
            "changing the kine table's names to text in byte order as kine's own migration does"
        );
        client.batch_execute(BYTE_ORDER).await?;
    }
    Ok(())
}

/// Checks that the id sequence advances one id at a time, and moves it past all existing rows.
/// Returns its OID.
async fn check_sequence(client: &Client) -> Result<u32, SchemaError> {
    let find = "SELECT pg_get_serial_sequence('kine', 'id')::regclass::oid";
    let Some(sequence) = client.query_one(find, &[]).await?.get::<_, Option<u32>>(0) else {
        return Err(SchemaError::UnknownLayout("its id has no sequence".into()));
    };
    let query = "SELECT seqincrement, seqcache, seqcycle, format_type(seqtypid, NULL), \
                 (SELECT coalesce(max(id), 0) FROM kine), seqrelid::regclass::text \
                 FROM pg_sequence WHERE seqrelid = $1";
    let row = client.query_one(query, &[&sequence]).await?;
    let (step, cache, cycles): (i64, i64, bool) = (row.get(0), row.get(1), row.get(2));
    if (step, cache, cycles) != (1, 1, false) {
        let reason = format!("its sequence has INCREMENT {step}, CACHE {cache}, CYCLE {cycles}");
        return Err(SchemaError::UnknownLayout(reason));
    }
    let name: String = row.get(5);
    if row.get::<_, &str>(3) != "bigint" {
        tracing::warn!("the kine table's sequence is 32 bits wide: widening it");
        client.batch_execute(&format!("ALTER SEQUENCE {name} AS BIGINT")).await?;
    }
    let highest: i64 = row.get(4);
    let next = format!("SELECT last_value FROM {name}");
    let last: i64 = client.query_one(&next, &[]).await?.get(0);
    if last < highest {
        tracing::warn!(last, highest, "the kine table's sequence is behind its rows: advancing it");
        client.query("SELECT setval($1::oid::regclass, $2)", &[&sequence, &highest]).await?;
    }
    Ok(sequence)
}

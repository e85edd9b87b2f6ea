//! Creates and checks the schema: kine's table (`pkg/drivers/sqlite/sqlite.go`), the two kine
//! indexes that we use, and our side tables.
//!
//! Invariant: any other database is rejected before it is changed.

use rusqlite::{Connection, OptionalExtension, Transaction, TransactionBehavior};

use crate::record::COMPACT_KEY;

const COLUMNS: [(&str, &str); 9] = [
    ("id", "INTEGER"),
    ("name", "TEXT"),
    ("created", "INTEGER"),
    ("deleted", "INTEGER"),
    ("create_revision", "INTEGER"),
    ("prev_revision", "INTEGER"),
    ("lease", "INTEGER"),
    ("value", "BLOB"),
    ("old_value", "BLOB"),
];

const TABLE: &str = "
CREATE TABLE IF NOT EXISTS kine (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    name TEXT,
    created INTEGER,
    deleted INTEGER,
    create_revision INTEGER,
    prev_revision INTEGER,
    lease INTEGER,
    value BLOB,
    old_value BLOB
)";

/// Every index slows down writes, so we drop the ones we do not use. kine recreates them when it
/// starts. The list index has the same name and definition as kine's on PostgreSQL.
const INDEXES: &str = "
CREATE UNIQUE INDEX IF NOT EXISTS kine_name_prev_revision_uindex ON kine (name, prev_revision);
CREATE INDEX IF NOT EXISTS kine_list_query_index ON kine (name, id DESC, deleted);
DROP INDEX IF EXISTS kine_name_index;
DROP INDEX IF EXISTS kine_name_id_index;
DROP INDEX IF EXISTS kine_id_deleted_index;
DROP INDEX IF EXISTS kine_prev_revision_index;
DROP INDEX IF EXISTS kine_id_compact_rev_key_with_prev_revision_index;
";

/// Our side tables. Times are in milliseconds since the Unix epoch.
///
/// - `fp_expiry`: the expiry time of row `id`.
/// - `fp_lease`: leases and their expiry times.
/// - `fp_leased`: the lease that row `id` is attached to.
/// - `fp_span`: the first and last id of each transaction with several writes.
/// - `fp_meta`: named counters.
const SIDE_TABLES: &str = "
CREATE TABLE IF NOT EXISTS fp_expiry (id INTEGER PRIMARY KEY, expires_ms INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS fp_lease (id INTEGER PRIMARY KEY, ttl_secs INTEGER NOT NULL, expires_ms INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS fp_leased (id INTEGER PRIMARY KEY, lease INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS fp_leased_lease ON fp_leased (lease);
CREATE TABLE IF NOT EXISTS fp_span (first INTEGER PRIMARY KEY, last INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS fp_meta (name TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
";

/// The schema version, for storage manifests. Version 1 is kine's table plus side tables that other
/// software may ignore. Increment it for any change that would break another version using the same
/// store.
pub const TABLE_VERSION: u64 = 1;

/// A failed schema check.
pub(crate) enum SchemaError {
    /// The database is not empty but has no kine table.
    NotKine,
    /// The kine table has an unknown layout. The message describes the difference.
    UnknownLayout(String),
    Sqlite(rusqlite::Error),
}

impl From<rusqlite::Error> for SchemaError {
    fn from(e: rusqlite::Error) -> Self {
        Self::Sqlite(e)
    }
}

/// Checks that the database is empty or has a valid kine table, without modifying it.
pub(crate) fn check(conn: &Connection) -> Result<(), SchemaError> {
    let find = "SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = 'kine'";
    let sql: Option<String> = conn.query_row(find, [], |row| row.get(0)).optional()?;
    if let Some(sql) = sql {
        return check_table(conn, &sql);
    }
    let count_objects = "SELECT COUNT(*) FROM sqlite_schema";
    if conn.query_row(count_objects, [], |row| row.get::<_, i64>(0))? > 0 {
        return Err(SchemaError::NotKine);
    }
    Ok(())
}

/// Creates or updates the table, indexes, side tables and compact row.
pub(crate) fn prepare(conn: &Connection) -> rusqlite::Result<()> {
    let transaction = Transaction::new_unchecked(conn, TransactionBehavior::Immediate)?;
    conn.execute_batch(TABLE)?;
    conn.execute_batch(INDEXES)?;
    conn.execute_batch(SIDE_TABLES)?;
    ensure_compact_row(conn)?;
    transaction.commit()
}

fn check_table(conn: &Connection, sql: &str) -> Result<(), SchemaError> {
    let mut statement = conn.prepare("SELECT name, upper(type) FROM pragma_table_info('kine')")?;
    let found = statement
        .query_map([], |row| Ok((row.get::<_, String>(0)?, row.get::<_, String>(1)?)))?
        .collect::<Result<Vec<_>, _>>()?;
    let same = |(found, known): (&(String, String), &(&str, &str))| {
        found.0 == known.0 && found.1 == known.1
    };
    if found.len() != COLUMNS.len() || !found.iter().zip(&COLUMNS).all(same) {
        let columns: Vec<_> = found.iter().map(|(name, kind)| format!("{name} {kind}")).collect();
        return Err(SchemaError::UnknownLayout(format!("its columns are {}", columns.join(", "))));
    }
    if !sql.to_ascii_uppercase().contains("AUTOINCREMENT") {
        return Err(SchemaError::UnknownLayout("its id does not autoincrement".into()));
    }
    Ok(())
}

/// Ensures that there is exactly one compact row. An old kine bug could create several, in which
/// case the highest revision wins, as in `compactStart` in `pkg/logstructured/sqllog/sql.go`.
fn ensure_compact_row(conn: &Connection) -> rusqlite::Result<()> {
    let best = "SELECT id FROM kine WHERE name = ?1 ORDER BY prev_revision DESC, id DESC LIMIT 1";
    match conn.query_row(best, [COMPACT_KEY], |row| row.get::<_, i64>(0)).optional()? {
        Some(id) => {
            conn.execute("DELETE FROM kine WHERE name = ?1 AND id != ?2", (COMPACT_KEY, id))?;
        }
        None => {
            let insert = "INSERT INTO kine(name, created, deleted, create_revision, prev_revision, \
                          lease, value, old_value) VALUES (?1, 1, 0, 0, 0, 0, x'', NULL)";
            conn.execute(insert, [COMPACT_KEY])?;
        }
    }
    Ok(())
}

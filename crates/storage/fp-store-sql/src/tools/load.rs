//! Bulk-loads rows into an empty SQLite database, preserving their revisions.

use std::path::{Path, PathBuf};

use fp_base::Revision;
use fp_store::Row;
use rusqlite::{Connection, params};

use crate::lock::FileLock;
use crate::open::{self, sqlite_error};
use crate::record::{COMPACT_KEY, is_key};
use crate::tools::{FREE_ID, SqliteSnapshot, ToolError};

const INSERT: &str = "INSERT INTO kine (id, name, created, deleted, create_revision, \
     prev_revision, lease, value, old_value) VALUES (?1, ?2, ?3, 0, ?4, 0, ?5, ?6, NULL)";

/// A bulk load in a single transaction. Dropping it before [`SqliteLoad::commit`] restores the
/// previous state.
pub struct SqliteLoad {
    connection: Option<(Connection, FileLock)>,
    path: PathBuf,
    existed: bool,
    committed: bool,
}

impl SqliteLoad {
    pub fn begin(path: &Path) -> Result<Self, ToolError> {
        let existed = path.exists();
        // First check that the store is empty, without changing it.
        if std::fs::metadata(path).is_ok_and(|metadata| metadata.len() > 0) {
            check_empty(path)?;
        }
        let connection = Some(open::open_exclusive(path)?);
        let load = Self { connection, path: path.to_owned(), existed, committed: false };
        // Check again now that the exclusive lock keeps other writers out.
        check_empty(path)?;
        load.write(|conn| {
            conn.execute_batch(
                "BEGIN IMMEDIATE; DELETE FROM kine; DELETE FROM fp_expiry; DELETE FROM fp_span; \
                 DELETE FROM fp_meta",
            )
        })?;
        Ok(load)
    }

    fn write<T>(&self, f: impl FnOnce(&Connection) -> rusqlite::Result<T>) -> Result<T, ToolError> {
        let (conn, _) = self.connection.as_ref().expect("only `drop` takes the connection");
        f(conn).map_err(|e| sqlite_error(&self.path, e).into())
    }

    pub fn insert_rows(&mut self, rows: &[Row]) -> Result<(), ToolError> {
        if let Some(row) = rows.iter().find(|row| !is_key(&row.key)) {
            return Err(ToolError::ReservedKey(row.key.to_string()));
        }
        self.write(|conn| {
            let mut insert = conn.prepare_cached(INSERT)?;
            for row in rows {
                let created = row.created == row.revision;
                let create_revision = if created { 0 } else { row.created.0 };
                let (key, value) = (&*row.key, &*row.value);
                let lease = row.lifetime.ttl_secs();
                insert.execute(params![
                    row.revision.0,
                    key,
                    created,
                    create_revision,
                    lease,
                    value
                ])?;
            }
            Ok(())
        })
    }

    /// Commits the load. `revision` becomes the compact revision, and new writes get higher
    /// revisions.
    pub fn commit(mut self, revision: Revision) -> Result<(), ToolError> {
        self.write(|conn| {
            let free: i64 = conn.query_row(FREE_ID, [], |row| row.get(0))?;
            let insert = "INSERT INTO kine (id, name, created, deleted, create_revision, \
                          prev_revision, lease, value, old_value) \
                          VALUES (?1, ?2, 1, 0, 0, ?3, 0, x'', NULL)";
            conn.execute(insert, params![free, COMPACT_KEY, revision.0])?;
            let counter = "UPDATE sqlite_sequence SET seq = max(seq, ?1) WHERE name = 'kine'";
            conn.execute(counter, [revision.0])?;
            conn.execute_batch("COMMIT")
        })?;
        self.committed = true;
        Ok(())
    }
}

fn check_empty(path: &Path) -> Result<(), ToolError> {
    let snapshot = SqliteSnapshot::open(path)?;
    match snapshot.page("", "")?.first() {
        None => Ok(()),
        Some(row) => Err(ToolError::NotEmpty {
            store: path.display().to_string(),
            n_keys: snapshot.count("")?,
            first: row.key.to_string(),
        }),
    }
}

impl Drop for SqliteLoad {
    fn drop(&mut self) {
        // The connection rolls back when it closes.
        let connection = self.connection.take();
        if let Some((conn, lock)) = connection {
            drop(conn);
            if !self.committed && !self.existed {
                for suffix in ["", "-wal", "-shm"] {
                    let mut path = self.path.as_os_str().to_owned();
                    path.push(suffix);
                    // Best effort. A leftover file contains no keys.
                    let _ = std::fs::remove_file(path);
                }
            }
            drop(lock);
        }
    }
}

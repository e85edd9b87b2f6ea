//! A read-only snapshot of a SQLite store, which may be in use by servers.

use std::path::{Path, PathBuf};

use fp_base::Revision;
use fp_store::{Key, Row, prefix_end};
use rusqlite::types::Value;
use rusqlite::{Connection, OptionalExtension, params};

use crate::open::{OpenError, open_reader, sqlite_error};
use crate::record::{NewestRow, is_key};
use crate::rows;
use crate::schema::{self, SchemaError};
use crate::tools::{
    Checker, Inconsistency, PAGE_BYTES, PAGE_ROWS, RawRow, Tally, ToolError, Usage,
};

/// Leaves the choice of index to SQLite, because a file written by kine may have different indexes.
const SCAN: &str = "SELECT name, id, deleted FROM kine WHERE name > ?1 AND name >= ?2 \
     AND name < ?3 ORDER BY name, id DESC";
/// The lease id is always NULL, because a file written by kine only has TTLs.
const BY_ID: &str =
    "SELECT id, deleted, created, create_revision, lease, value, NULL FROM kine WHERE id = ?1";
const SIZES: &str = "SELECT name, deleted, length(value) FROM kine ORDER BY name, id DESC";
const ALL_ROWS: &str = "SELECT id, name, created, deleted, create_revision, prev_revision, lease \
     FROM kine ORDER BY name, id";

/// A transaction on a read-only connection. The WAL cannot be reset until it is dropped.
pub struct SqliteSnapshot {
    conn: Connection,
    path: PathBuf,
    pub head: Revision,
    pub compacted: Revision,
}

impl SqliteSnapshot {
    pub fn open(path: &Path) -> Result<Self, ToolError> {
        if !path.exists() {
            return Err(ToolError::Absent { store: path.display().to_string() });
        }
        let conn = open_reader(path).map_err(|e| sqlite_error(path, e))?;
        schema::check(&conn).map_err(|e| match e {
            SchemaError::NotKine => OpenError::NotKine { path: path.to_owned() },
            SchemaError::UnknownLayout(what) => OpenError::Schema { path: path.to_owned(), what },
            SchemaError::Sqlite(e) => sqlite_error(path, e),
        })?;
        let find = "SELECT 1 FROM sqlite_schema WHERE name = 'kine'";
        let found = conn.query_row(find, [], |_| Ok(())).optional();
        if found.map_err(|e| sqlite_error(path, e))?.is_none() {
            return Err(ToolError::Absent { store: path.display().to_string() });
        }
        let begin = || {
            conn.execute_batch("BEGIN")?;
            Ok((rows::head(&conn)?, rows::compact_revision(&conn)?))
        };
        let (head, compacted) = begin().map_err(|e| sqlite_error(path, e))?;
        Ok(Self { conn, path: path.to_owned(), head, compacted })
    }

    fn read<T>(&self, f: impl FnOnce(&Connection) -> rusqlite::Result<T>) -> Result<T, ToolError> {
        f(&self.conn).map_err(|e| sqlite_error(&self.path, e).into())
    }

    /// Returns the store's current head, which may be newer than the snapshot.
    pub fn current_head(&self) -> Result<Revision, ToolError> {
        let head = open_reader(&self.path).and_then(|conn| rows::head(&conn));
        head.map_err(|e| sqlite_error(&self.path, e).into())
    }

    pub fn count(&self, prefix: &str) -> Result<u64, ToolError> {
        self.read(|conn| {
            let mut scan = conn.prepare_cached(SCAN)?;
            let mut found = scan.query(params!["", prefix, range_end(prefix)])?;
            let (mut name, mut n) = (String::new(), 0);
            while let Some(row) = found.next()? {
                let next = row.get_ref(0)?.as_str()?;
                if next == name {
                    continue;
                }
                next.clone_into(&mut name);
                n += u64::from(row.get::<_, i64>(2)? == 0 && is_key(&name));
            }
            Ok(n)
        })
    }

    /// Returns the next page of live keys after `after`, in order. An empty page marks the end.
    pub fn page(&self, prefix: &str, after: &str) -> Result<Vec<Row>, ToolError> {
        self.read(|conn| {
            let (mut scan, mut by_id) = (conn.prepare_cached(SCAN)?, conn.prepare_cached(BY_ID)?);
            let mut found = scan.query(params![after, prefix, range_end(prefix)])?;
            let (mut name, mut page, mut n_bytes) = (String::new(), Vec::new(), 0);
            while let Some(row) = found.next()? {
                // The newest row of each key comes first. Skip the older ones.
                let next = row.get_ref(0)?.as_str()?;
                if next == name {
                    continue;
                }
                next.clone_into(&mut name);
                if row.get::<_, i64>(2)? != 0 || !is_key(&name) {
                    continue;
                }
                let newest = by_id.query_row([row.get::<_, i64>(1)?], NewestRow::read)?;
                let row = newest.into_row(&Key::from(&*name)).expect("deleted rows were skipped");
                n_bytes += row.value.len();
                page.push(row);
                if page.len() == PAGE_ROWS || n_bytes >= PAGE_BYTES {
                    break;
                }
            }
            Ok(page)
        })
    }

    pub fn usage(&self, prefix_depth: usize) -> Result<Usage, ToolError> {
        let file_size = |suffix: &str| {
            let mut path = self.path.as_os_str().to_owned();
            path.push(suffix);
            std::fs::metadata(path).map_or(0, |metadata| metadata.len())
        };
        self.read(|conn| {
            let number = |name: &str| {
                conn.pragma_query_value(None, name, |row| row.get::<_, i64>(0))
                    .map(i64::unsigned_abs)
            };
            let page_bytes = number("page_size")?;
            let parts = vec![
                ("file", file_size("")),
                ("wal", file_size("-wal")),
                ("pages", number("page_count")? * page_bytes),
                ("freePages", number("freelist_count")? * page_bytes),
            ];
            let mut tally = Tally::new(prefix_depth);
            let mut sizes = conn.prepare(SIZES)?;
            let mut found = sizes.query([])?;
            let (mut name, mut n_rows) = (String::new(), 0);
            while let Some(row) = found.next()? {
                n_rows += 1;
                let next = row.get_ref(0)?.as_str_or_null()?.unwrap_or_default();
                if next == name {
                    continue;
                }
                next.clone_into(&mut name);
                if row.get::<_, i64>(1)? == 0 && is_key(&name) {
                    let bytes = row.get::<_, Option<i64>>(2)?.unwrap_or(0);
                    tally.add(&name, bytes.unsigned_abs());
                }
            }
            Ok(tally.into_usage(n_rows, parts))
        })
    }

    /// Checks the file and all rows. Returns the problems found, the number of rows and the number
    /// of live keys.
    pub fn check(
        &self,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(Vec<Inconsistency>, u64, u64), ToolError> {
        self.read(|conn| {
            let mut checker = Checker::new(self.head.0, self.compacted.0);
            let mut integrity = conn.prepare("PRAGMA integrity_check")?;
            let findings = integrity.query_map([], |row| row.get::<_, String>(0))?;
            for message in
                findings.collect::<Result<Vec<_>, _>>()?.into_iter().filter(|s| s != "ok")
            {
                let message = format!("SQLite integrity check: {message}");
                checker.problems.push(Inconsistency { id: None, key: String::new(), message });
            }
            let mut statement = conn.prepare(ALL_ROWS)?;
            let mut found = statement.query([])?;
            while let Some(row) = found.next()? {
                checker.add_row(raw_row(row)?);
                progress(checker.n_rows);
            }
            checker.finish();
            Ok((checker.problems, checker.n_rows, checker.n_live))
        })
    }
}

fn raw_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<RawRow> {
    let number = |i: usize| row.get::<_, Option<i64>>(i).map(|n| n.unwrap_or(0));
    Ok(RawRow {
        id: number(0)?,
        name: row.get(1)?,
        created: number(2)?,
        deleted: number(3)?,
        create_revision: number(4)?,
        previous: number(5)?,
        lease: number(6)?,
    })
}

fn range_end(prefix: &str) -> Value {
    prefix_end(prefix).map_or(Value::Blob(Vec::new()), Value::Text)
}

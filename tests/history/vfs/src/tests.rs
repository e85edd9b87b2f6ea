//! Tests that a power failure only loses unsynced writes, and that SQLite recovers the rest.

use std::path::Path;

use rusqlite::Connection;

use super::*;

fn open(dir: &Path, synchronous: &str) -> Connection {
    let conn = Connection::open(dir.join("state.db")).expect("open");
    conn.pragma_update_and_check(None, "journal_mode", "wal", |_| Ok(())).expect("WAL");
    conn.pragma_update(None, "synchronous", synchronous).expect("synchronous");
    conn.execute_batch("CREATE TABLE IF NOT EXISTS t (n INTEGER PRIMARY KEY)").expect("a table");
    conn
}

/// Returns the smallest number of ten acknowledged rows that survive a power failure, over many
/// seeds.
fn min_surviving_rows(synchronous: &str) -> i64 {
    let surviving_rows = |seed| {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let recovered = tempfile::tempdir().expect("a temporary directory");
        let disk = Disk::watch(dir.path());
        let conn = open(dir.path(), synchronous);
        for n in 0..10 {
            conn.execute("INSERT INTO t VALUES (?1)", [n]).expect("insert");
        }
        disk.cut_power();
        assert!(conn.execute("INSERT INTO t VALUES (10)", []).is_err());
        disk.write_surviving_files(recovered.path(), seed).expect("write the files");
        let conn = open(recovered.path(), synchronous);
        let intact: String =
            conn.query_row("PRAGMA integrity_check", [], |row| row.get(0)).expect("check");
        assert_eq!(intact, "ok");
        conn.query_row("SELECT count(*) FROM t WHERE n < 10", [], |row| row.get(0)).expect("count")
    };
    (1..=20).map(surviving_rows).min().expect("there is at least one seed")
}

#[test]
fn synced_writes_survive() {
    assert_eq!(min_surviving_rows("FULL"), 10);
}

#[test]
fn unsynced_writes_may_be_lost() {
    assert!(min_surviving_rows("NORMAL") < 10);
}

#[test]
fn full_disk_and_failed_sync_return_errors() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let disk = Disk::watch(dir.path());
    let conn = open(dir.path(), "FULL");
    disk.set_full(true);
    let error = conn.execute("INSERT INTO t VALUES (1)", []).expect_err("the disk is full");
    assert_eq!(error.sqlite_error_code(), Some(rusqlite::ErrorCode::DiskFull));
    disk.set_full(false);
    conn.execute("INSERT INTO t VALUES (1)", []).expect("insert");
    disk.set_sync_fails(true);
    assert!(conn.execute("INSERT INTO t VALUES (2)", []).is_err());
    assert!(disk.n_syncs() > 0);
}

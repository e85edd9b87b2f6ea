//! Tests that a file that cannot be opened produces a one-line error and is left unchanged.

use std::path::Path;

use expect_test::{Expect, expect};
use fp_store_sql::{OpenError, SqliteStore};
use rusqlite::Connection;

use crate::tuning;

/// Creates a file with `set_up` and checks the error from opening it, with the path replaced by
/// `PATH`.
fn check(set_up: impl FnOnce(&Path), expect: Expect) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    set_up(&path);
    let before = std::fs::read(&path).ok();
    let error = SqliteStore::open(&path, tuning(0)).err().expect("an error");
    expect.assert_eq(&error.to_string().replace(&path.display().to_string(), "PATH"));
    assert_eq!(std::fs::read(&path).ok(), before);
}

fn create_database(path: &Path, sql: &str) {
    Connection::open(path).expect("create").execute_batch(sql).expect(sql);
}

#[test]
fn rejects_non_kine_files() {
    check(
        |path| {
            std::fs::write(path, "not a database, and rather long for a file of text".repeat(40))
                .expect("write")
        },
        expect!["PATH is not a kine database: move it away or specify another file"],
    );
    check(
        |path| create_database(path, "CREATE TABLE bookmarks (url TEXT)"),
        expect!["PATH is not a kine database: move it away or specify another file"],
    );
    check(
        |path| {
            create_database(
                path,
                "CREATE TABLE kine (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)",
            )
        },
        expect![
            "PATH has a kine table with an unknown layout (its columns are id INTEGER, name \
             TEXT): use the kine version that created it"
        ],
    );
    check(
        |path| {
            create_database(
                path,
                "CREATE TABLE kine (id INTEGER PRIMARY KEY, name TEXT, created INTEGER, deleted INTEGER, \
                 create_revision INTEGER, prev_revision INTEGER, lease INTEGER, value BLOB, old_value BLOB)",
            );
        },
        expect![
            "PATH has a kine table with an unknown layout (its id does not autoincrement): use \
             the kine version that created it"
        ],
    );
}

#[test]
fn rejects_unusable_paths() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("absent/state.db");
    let error = SqliteStore::open(&path, tuning(0)).err().expect("an error");
    assert!(matches!(error, OpenError::NoDirectory { .. }), "{error}");
    let error = SqliteStore::open(dir.path(), tuning(0)).err().expect("an error");
    assert!(matches!(error, OpenError::Io { .. }), "{error}");
}

#[test]
fn rejects_file_without_permission() {
    use std::os::unix::fs::PermissionsExt;
    if rustix::process::geteuid().is_root() {
        eprintln!("skipped: root ignores file permissions");
        return;
    }
    check(
        |path| {
            std::fs::write(path, "").expect("write");
            let no_access = std::fs::Permissions::from_mode(0o000);
            std::fs::set_permissions(path, no_access).expect("set permissions");
        },
        expect![
            "no permission for PATH: make it and its directory readable and writable for this user"
        ],
    );
}

/// The store cannot open without its peers directory.
#[test]
fn rejects_unusable_peers_directory() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    std::fs::write(dir.path().join("state.db.peers"), "").expect("write");
    let error = SqliteStore::open(&path, tuning(0)).err().expect("an error");
    assert!(matches!(error, OpenError::Io { .. }), "{error}");
}

/// SQLite would create an empty database and delete the WAL, losing the commits in it.
#[tokio::test]
async fn rejects_wal_without_database() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let store = crate::open(&path);
    crate::put(&store, "/a", "x").await;
    let log = dir.path().join("copy.db-wal");
    std::fs::copy(dir.path().join("state.db-wal"), &log).expect("copy");
    let path = dir.path().join("copy.db");
    let error = SqliteStore::open(&path, tuning(0)).err().expect("an error").to_string();
    let dir = format!("{}/", dir.path().display());
    expect![
        "copy.db is missing, but its log copy.db-wal exists: put the file back, restore a \
         backup, or remove the log to start with an empty store"
    ]
    .assert_eq(&error.replace(&dir, ""));
    assert!(!path.exists());
    std::fs::remove_file(log).expect("remove the log");
    crate::open(&path);
}

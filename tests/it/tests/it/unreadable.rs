//! Tests that corrupt stored objects are reported, can be deleted and don't affect other objects.

use std::path::Path;

use it::{Server, TIMEOUT};
use serde_json::{Value, json};

const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

/// Inserts a row directly into the database. `name` is an SQL expression.
pub(super) fn insert_row(root: &Path, name: &str, value: &str) {
    let store = rusqlite::Connection::open(root.join("ferroplane.db")).expect("open the store");
    store.busy_timeout(TIMEOUT).expect("set the busy timeout");
    let row = format!(
        "INSERT INTO kine (name, created, deleted, create_revision, prev_revision, lease, value) \
         VALUES ({name}, 1, 0, 0, 0, 0, ?1)"
    );
    assert_eq!(store.execute(&row, [value]).expect("insert"), 1);
}

#[test]
fn an_object_that_cannot_be_read_can_be_deleted() {
    let mut server = Server::start_with(&["--etcd-servers=embedded"]);
    server.stop();
    insert_row(&server.root, "'/registry/core/configmaps/root/default/broken'", "?");
    let server =
        Server::start_in(&server.root, &["--etcd-servers=embedded"]).expect("restart the server");
    let (path, object) = (format!("{CONFIGMAPS}/broken"), json!({"metadata": {"name": "broken"}}));
    let unreadable =
        "cannot be read: stored value is neither JSON nor Kubernetes protobuf; delete it";
    for (method, path, body, want) in [
        ("GET", &*path, &Value::Null, "500 InternalError"),
        ("DELETE", &*path, &Value::Null, "500 InternalError"),
        ("POST", CONFIGMAPS, &object, "409 AlreadyExists"),
    ] {
        let rejected = server.admin(method, path, body).error_summary();
        assert!(
            rejected.starts_with(want) && rejected.contains(unreadable),
            "{method}: {rejected}"
        );
    }
    let list = server.admin("GET", CONFIGMAPS, &Value::Null);
    let warning = list.header("warning").unwrap_or_default();
    assert!(warning.contains("not in this list"), "{}: {warning}", list.code);
    assert!(warning.contains("default/broken"), "{warning}");
    let metrics = server.shard_admin("GET", "/metrics", &Value::Null).text();
    assert!(metrics.contains("\nferroplane_unreadable_objects 1\n"), "{metrics}");

    let ignore = json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true});
    let deleted = server.admin("DELETE", &path, &ignore);
    assert_eq!(deleted.code, 200, "{}", deleted.text());
    assert_eq!(server.admin("GET", &path, &Value::Null).code, 404);
    assert_eq!(server.admin("POST", CONFIGMAPS, &object).code, 201);
    // The option is rejected for readable objects.
    let rejected = server.admin("DELETE", &path, &ignore).error_summary();
    assert!(rejected.starts_with("422 Invalid"), "{rejected}");
}

/// SQLite allows any type of value in a text column.
#[test]
fn row_with_a_binary_name_does_not_block_writes() {
    let server = Server::start_with(&["--etcd-servers=embedded"]);
    insert_row(&server.root, "x'ff00'", "?");
    for n in 0..3 {
        let created =
            server.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": format!("n{n}")}}));
        assert_eq!(created.code, 201, "{}", created.text());
    }
    assert_eq!(server.admin("GET", CONFIGMAPS, &Value::Null).code, 200);
}

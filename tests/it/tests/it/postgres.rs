//! Tests behaviour that is specific to the PostgreSQL store. Set `STORE=postgres` to run other
//! tests on PostgreSQL too.

use std::path::Path;
use std::process::Command;

use it::{Server, binary};
use serde_json::{Value, json};
use test_servers::postgres;

const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

fn start_server(url: &str, root: &Path) -> Server {
    Server::start_in(root, &[&format!("--etcd-servers={url}")]).expect("start the server")
}

/// Both servers race to create the database and table and to bootstrap root. Afterwards they see
/// each other's writes.
#[test]
fn two_servers_start_concurrently_on_an_empty_database() {
    let url = postgres::fresh_database();
    let dir = tempfile::tempdir().expect("create a directory");
    let roots = ["a", "b"].map(|name| dir.path().join(name));
    let [one, two] = std::thread::scope(|scope| {
        let starts = roots.each_ref().map(|root| scope.spawn(|| start_server(&url, root)));
        starts.map(|start| start.join().expect("start the server"))
    });
    for (writer, reader) in [(&one, &two), (&two, &one)] {
        let name = format!("of-{}", writer.port());
        let created = writer.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": name}}));
        assert_eq!(created.code, 201, "{}", created.text());
        // A read without a resourceVersion checks the store's head, so it is never stale.
        let read = reader.admin("GET", &format!("{CONFIGMAPS}/{name}"), &Value::Null);
        assert_eq!(read.code, 200, "{}", read.text());
    }
}

#[test]
fn the_root_directory_holds_no_objects() {
    let dir = tempfile::tempdir().expect("create a directory");
    let mut server = start_server(&postgres::fresh_database(), &dir.path().join("root"));
    assert_eq!(server.admin("GET", CONFIGMAPS, &Value::Null).code, 200);
    let files = std::fs::read_dir(&server.root).expect("read the root").flatten();
    let mut names: Vec<_> =
        files.map(|file| file.file_name().into_string().expect("text")).collect();
    names.sort();
    assert!(!names.iter().any(|name| name.contains(".db")), "{names:?}");
    server.stop();
}

#[test]
fn startup_errors_give_the_cause_but_not_the_password() {
    let good = postgres::fresh_database();
    let (_, rest) = good.split_once('@').expect("user@host");
    let cases = [
        (
            format!("postgres://kine:wr0ng@{rest}"),
            "password authentication failed for user \"kine\"",
        ),
        (format!("{good}?sslmode=require"), "server does not support TLS"),
        (format!("{good}?sslmode=verify-full"), "sslmode=verify-full needs sslrootcert=<file>"),
        (format!("{good}?colour=blue"), "unknown option `colour`"),
    ];
    for (url, expected) in cases {
        let dir = tempfile::tempdir().expect("create a directory");
        let output = Command::new(binary())
            .args(["start", "--bind-address=127.0.0.1", "--secure-port=0"])
            .arg("--experimental-bind-free-port")
            .arg(format!("--root-directory={}", dir.path().join("root").display()))
            .arg(format!("--etcd-servers={url}"))
            .output()
            .expect("run the binary");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_ne!(output.status.code(), Some(0), "{stderr}");
        assert!(stderr.contains(expected), "{expected}: {stderr}");
        for secret in ["wr0ng", postgres::PASSWORD, "s3%3A"] {
            assert!(!stderr.contains(secret), "{stderr}");
        }
    }
}

//! Tests `ferroplane store backup|restore|migrate|verify` by moving a server's data from SQLite to
//! PostgreSQL and back.

use std::path::Path;
use std::process::Command;

use it::{Server, binary};
use serde_json::{Value, json};
use test_servers::postgres;

const WORKSPACES: &str = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces";
const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

/// Runs `ferroplane store` and returns its exit code, stdout and stderr.
fn run_store(args: &[&str]) -> (i32, String, String) {
    let output = Command::new(binary()).arg("store").args(args).output().expect("run the binary");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr))
}

fn run_store_ok(args: &[&str]) -> Value {
    let (code, stdout, stderr) = run_store(&[args, &["-o", "json"]].concat());
    assert_eq!(code, 0, "{args:?}: {stderr}{stdout}");
    serde_json::from_str(&stdout).unwrap_or_else(|e| panic!("{e}: {stdout}"))
}

/// Returns the name, uid and resourceVersion of each object in a collection.
fn list_versions(server: &Server, path: &str) -> Vec<String> {
    let response = server.admin("GET", path, &Value::Null);
    assert_eq!(response.code, 200, "{}", response.text());
    let items = response.json()["items"].as_array().cloned().unwrap_or_default();
    let describe = |item: &Value| {
        let meta = &item["metadata"];
        format!("{} {} {}", meta["name"], meta["uid"], meta["resourceVersion"])
    };
    items.iter().map(describe).collect()
}

fn create(server: &Server, path: &str, name: &str) {
    let mut object = json!({"metadata": {"name": name}});
    if path == WORKSPACES {
        object["apiVersion"] = "tenancy.kcp.io/v1alpha1".into();
        object["kind"] = "Workspace".into();
    }
    let created = server.admin("POST", path, &object);
    assert_eq!(created.code, 201, "{}", created.text());
}

/// Waits until all workspaces are ready.
fn await_workspaces(server: &Server) {
    let deadline = std::time::Instant::now() + it::TIMEOUT;
    loop {
        let list = server.admin("GET", WORKSPACES, &Value::Null).json();
        let items = list["items"].as_array().expect("a list");
        if items.iter().all(|item| item["status"]["phase"] == "Ready") {
            return;
        }
        assert!(std::time::Instant::now() < deadline, "not ready: {list:#}");
    }
}

/// Lists the ConfigMaps and the workspaces.
fn content(server: &Server) -> (Vec<String>, Vec<String>) {
    let workspaces = list_versions(server, WORKSPACES);
    (list_versions(server, CONFIGMAPS), workspaces)
}

#[test]
fn a_server_moves_to_postgresql_and_back() {
    let dir = tempfile::tempdir().expect("create a directory");
    let root = dir.path().join("root");
    let sqlite = format!("--etcd-servers=sqlite://{}", dir.path().join("a.db").display());
    let from = sqlite.replace("--etcd-servers", "--endpoint");
    let mut server = Server::start_in(&root, &[&sqlite]).expect("start");
    // Workspaces contain the server's URL, so restarting on a different port would update all of
    // them.
    let port = server.port();
    let start_on =
        |flag: &str| Server::start_on(&root, port, &[flag]).expect("restart on the same port");
    for name in ["one", "two"] {
        create(&server, WORKSPACES, name);
        create(&server, CONFIGMAPS, name);
    }
    // Take a backup while the server is running.
    let online = dir.path().join("online").display().to_string();
    assert!(run_store_ok(&["backup", &from, &online])["keys"].as_u64().expect("keys") > 10);
    assert_eq!(run_store_ok(&["verify", &online])["ok"], true);
    run_store_ok(&["compact", &from, "--keep=0"]);
    await_workspaces(&server);
    let mut first = content(&server);
    server.stop();
    // The shutdown may have interrupted a controller. Restart until nothing changes any more.
    for tries in 0.. {
        let mut server = start_on(&sqlite);
        await_workspaces(&server);
        let before = std::mem::replace(&mut first, content(&server));
        server.stop();
        if before == first {
            break;
        }
        assert!(tries < 10, "the data never settled: {before:?} {first:?}");
    }

    let file = dir.path().join("backup").display().to_string();
    let backup = run_store_ok(&["backup", &from, &file]);
    let url = postgres::fresh_database();
    let to = format!("--endpoint={url}");
    let restored = run_store_ok(&["restore", &to, &file]);
    assert_eq!((&restored["keys"], &restored["revision"]), (&backup["keys"], &backup["revision"]));
    assert_eq!(run_store_ok(&["verify", &to])["keys"], backup["keys"]);
    // Backups of both stores must contain identical records, including the revisions.
    let again = dir.path().join("again").display().to_string();
    run_store_ok(&["backup", &to, &again]);
    assert_eq!(records(&file), records(&again));

    let mut server = start_on(&format!("--etcd-servers={url}"));
    assert_eq!(content(&server), first);
    assert_eq!(first.1.len(), 2, "{first:?}");
    create(&server, CONFIGMAPS, "three");
    let before = content(&server);
    server.stop();

    let back = dir.path().join("b.db").display().to_string();
    run_store_ok(&["migrate", &to, &format!("--to=sqlite://{back}")]);
    assert_eq!(run_store_ok(&["verify", &format!("--endpoint=sqlite://{back}")])["ok"], true);
    let server = start_on(&format!("--etcd-servers=sqlite://{back}"));
    assert_eq!(content(&server), before);
}

/// Returns the record blocks of a backup file, without the header and trailer.
fn records(file: &str) -> Vec<u8> {
    const TRAILER: usize = 1 + 4 + 8 + 8 + 32 + 8;
    let bytes = std::fs::read(file).expect("read");
    let first = bytes.iter().position(|b| *b == b'\n').expect("a first line") + 1;
    let length = u32::from_le_bytes(bytes[first + 1..first + 5].try_into().expect("four"));
    bytes[first + 5 + length as usize + 8..bytes.len() - TRAILER].to_vec()
}

fn assert_fails(args: &[&str], code: i32, expected: &str) {
    let (actual_code, stdout, stderr) = run_store(args);
    assert_eq!(actual_code, code, "{args:?}: {stderr}{stdout}");
    assert!(
        format!("{stdout}{stderr}").contains(expected),
        "{args:?}: {expected}: {stderr}{stdout}"
    );
    assert!(code != 1 || stderr.lines().count() == 1, "{stderr}");
}

#[test]
fn failures_are_reported_and_leave_no_files_behind() {
    let dir = tempfile::tempdir().expect("create a directory");
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (from, file) = (format!("--endpoint=sqlite://{}", path("a.db")), path("backup"));
    let root = dir.path().join("root");
    let serve = from.replace("--endpoint", "--etcd-servers");
    Server::start_in(&root, &[&serve]).expect("start").stop();
    run_store_ok(&["backup", &from, &file]);
    let good = std::fs::read(&file).expect("read");
    let write = |name: &str, bytes: &[u8]| {
        std::fs::write(dir.path().join(name), bytes).expect("write");
        path(name)
    };
    let mut flipped = good.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    let bad = [
        (write("cut", &good[..good.len() - 9]), "the backup is truncated"),
        (write("flipped", &flipped), "the checksum does not match"),
        (write("foreign", b"SQLite format 3\0"), "not a Ferroplane backup"),
        (write("newer", b"ferroplane-backup 7\n"), "the backup has format version 7"),
    ];
    let to = format!("--endpoint=sqlite://{}", path("b.db"));
    for (name, expected) in &bad {
        assert_fails(&["verify", name], 3, expected);
        assert_fails(&["restore", &to, name], 1, expected);
        assert!(!Path::new(&path("b.db")).exists(), "{name}");
    }
    assert_fails(&["restore", &from, &file], 1, "is not empty: it holds");
    assert_fails(&["backup", &from, &file], 1, "the file already exists: choose another name");
    assert_fails(&["backup", &to, &path("c")], 1, "does not exist or has no kine table");
    assert_fails(&["compact", &from, "--revision=999999999"], 1, "is in the future, newest is");
    assert_fails(&["stats", "--endpoint=what"], 2, "is not a valid store");
    let wrong = postgres::fresh_database().replace("kine:", "kine:wr0ng");
    assert_fails(&["stats", &format!("--endpoint={wrong}")], 1, "password authentication failed");
    let names = std::fs::read_dir(dir.path()).expect("read").flatten();
    let partial =
        |entry: &std::fs::DirEntry| entry.file_name().to_string_lossy().contains("partial");
    assert!(!names.into_iter().any(|entry| partial(&entry)));
}

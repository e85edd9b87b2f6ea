//! `start` on etcd: what only that store has. More of the tests run on it with STORE=etcd.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use it::{Server, program};
use serde_json::{Value, json};
use test_servers::etcd;

const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

fn on(etcd: &etcd::Etcd, prefix: &str, root: &Path) -> Server {
    let flags = [format!("--etcd-servers={}", etcd.url()), format!("--etcd-prefix={prefix}")];
    Server::start_in(root, &flags.each_ref().map(String::as_str)).expect("start the server")
}

fn make(server: &Server, name: &str) -> u16 {
    server.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": name}})).code
}

fn get(server: &Server, name: &str) -> it::Answer {
    server.admin("GET", &format!("{CONFIGMAPS}/{name}"), &Value::Null)
}

/// Both write the content of root, both see what either writes, and a third at another prefix
/// sees nothing of it.
#[test]
fn two_servers_start_at_once_and_a_third_beside_them() {
    let etcd = etcd::Etcd::start(&[]);
    let dir = tempfile::tempdir().expect("make a folder");
    let starts = [("/registry", "a"), ("registry/", "b"), ("/other", "c")];
    let [one, two, other] = std::thread::scope(|scope| {
        let start = |(prefix, root)| {
            let root = dir.path().join(root);
            let etcd = &etcd;
            scope.spawn(move || on(etcd, prefix, &root))
        };
        starts.map(start).map(|start| start.join().expect("it starts"))
    });
    for (writer, reader) in [(&one, &two), (&two, &one)] {
        let name = format!("of-{}", writer.port());
        assert_eq!(make(writer, &name), 201);
        // Never stale: a read without a version asks the store what is newest.
        assert_eq!(get(reader, &name).code, 200);
        assert_eq!(get(&other, &name).code, 404);
    }
}

/// While etcd is away nothing is served as new and nothing ends; when it is back all goes on.
#[test]
fn etcd_ends_and_comes_back() {
    let etcd = etcd::Etcd::start(&[]);
    let dir = tempfile::tempdir().expect("make a folder");
    let server = on(&etcd, "/registry", &dir.path().join("root"));
    assert_eq!(make(&server, "before"), 201);
    etcd.down();
    let refused = get(&server, "before");
    assert!(refused.code >= 500, "{} {}", refused.code, refused.text());
    let old = server.admin("GET", &format!("{CONFIGMAPS}?resourceVersion=0"), &Value::Null);
    assert_eq!(old.code, 200, "what is not asked to be new is answered: {}", old.text());
    assert!(make(&server, "lost") >= 500);
    etcd.up();
    server.until("it writes again", || (make(&server, "after") == 201).then_some(()));
    assert_eq!(get(&server, "before").code, 200);
    assert_eq!(get(&server, "after").code, 200);
}

fn store(args: &[&str]) -> Output {
    Command::new(program()).arg("store").args(args).output().expect("run the program")
}

/// The keys go from etcd to SQLite by `migrate`, and by a backup, with their revisions.
#[test]
fn from_etcd_to_sqlite() {
    let etcd = etcd::Etcd::start(&[]);
    let dir = tempfile::tempdir().expect("make a folder");
    let mut server = on(&etcd, "/registry", &dir.path().join("root"));
    assert_eq!(make(&server, "kept"), 201);
    let wanted = get(&server, "kept").json()["metadata"]["resourceVersion"].clone();
    server.stop();
    let endpoint = format!("--endpoint={}", etcd.url());
    let path = |name: &str| dir.path().join(name).display().to_string();
    let to = |name: &str| format!("sqlite://{}", path(name));
    let runs = [
        vec![endpoint.clone(), "stats".into()],
        vec![endpoint.clone(), "backup".into(), path("backup")],
        vec!["verify".into(), path("backup")],
        vec![format!("--endpoint={}", to("a.db")), "restore".into(), path("backup")],
        vec![endpoint.clone(), "migrate".into(), format!("--to={}", to("b.db"))],
    ];
    for mut run in runs {
        // The command comes first, and its flags after it.
        if run[0].starts_with("--endpoint") {
            run.swap(0, 1);
        }
        let output = store(&run.iter().map(String::as_str).collect::<Vec<_>>());
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{run:?}: {said}");
    }
    for name in ["a.db", "b.db"] {
        let flag = format!("--etcd-servers={}", to(name));
        let server = Server::start_in(&dir.path().join(format!("{name}.root")), &[&flag]);
        let server = server.expect("start the server");
        assert_eq!(get(&server, "kept").json()["metadata"]["resourceVersion"], wanted);
    }
    let back = store(&["restore", &endpoint, &path("backup")]);
    let said = String::from_utf8_lossy(&back.stderr).into_owned();
    assert_eq!(back.status.code(), Some(1), "{said}");
    assert!(said.contains("putting a backup or another store into one is not built"), "{said}");
}

/// What stands in the way is said in one line.
#[test]
fn refused_starts() {
    let port = test_servers::free_port();
    let dir = tempfile::tempdir().expect("make a folder");
    let start = std::time::Instant::now();
    let output = Command::new(program())
        .args(["start", "--bind-address=127.0.0.1", "--secure-port=0"])
        .arg("--experimental-bind-free-port")
        .arg(format!("--root-directory={}", dir.path().join("root").display()))
        .arg(format!("--etcd-servers=http://127.0.0.1:{port}"))
        .output()
        .expect("run the program");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains(&format!("http://127.0.0.1:{port} cannot be used")), "{said}");
    assert!(start.elapsed() > Duration::from_secs(5), "it was not waited for");
}

//! Tests behaviour that is specific to the etcd store. Set `STORE=etcd` to run other tests on etcd
//! too.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use it::{Server, binary};
use serde_json::{Value, json};
use test_servers::etcd;

const CONFIGMAPS: &str = "/clusters/root/api/v1/namespaces/default/configmaps";

fn start_server(etcd: &etcd::Etcd, prefix: &str, root: &Path) -> Server {
    let flags = [format!("--etcd-servers={}", etcd.url()), format!("--etcd-prefix={prefix}")];
    Server::start_in(root, &flags.each_ref().map(String::as_str)).expect("start the server")
}

fn create(server: &Server, name: &str) -> u16 {
    server.admin("POST", CONFIGMAPS, &json!({"metadata": {"name": name}})).code
}

fn get(server: &Server, name: &str) -> it::Response {
    server.admin("GET", &format!("{CONFIGMAPS}/{name}"), &Value::Null)
}

/// Two servers bootstrap root concurrently and see each other's writes. A third server with a
/// different prefix sees none of them.
#[test]
fn servers_share_data_only_within_a_prefix() {
    let etcd = etcd::Etcd::start(&[]);
    let dir = tempfile::tempdir().expect("create a directory");
    let starts = [("/registry", "a"), ("registry/", "b"), ("/other", "c")];
    let [one, two, other] = std::thread::scope(|scope| {
        let start = |(prefix, root)| {
            let root = dir.path().join(root);
            let etcd = &etcd;
            scope.spawn(move || start_server(etcd, prefix, &root))
        };
        starts.map(start).map(|start| start.join().expect("start the server"))
    });
    for (writer, reader) in [(&one, &two), (&two, &one)] {
        let name = format!("of-{}", writer.port());
        assert_eq!(create(writer, &name), 201);
        // A read without a resourceVersion checks the store's head, so it is never stale.
        assert_eq!(get(reader, &name).code, 200);
        assert_eq!(get(&other, &name).code, 404);
    }
}

/// While etcd is down, the server keeps running but fails writes and consistent reads. It recovers
/// when etcd returns.
#[test]
fn survives_an_etcd_outage() {
    let etcd = etcd::Etcd::start(&[]);
    let dir = tempfile::tempdir().expect("create a directory");
    let server = start_server(&etcd, "/registry", &dir.path().join("root"));
    assert_eq!(create(&server, "before"), 201);
    etcd.down();
    let rejected = get(&server, "before");
    assert!(rejected.code >= 500, "{} {}", rejected.code, rejected.text());
    let old = server.admin("GET", &format!("{CONFIGMAPS}?resourceVersion=0"), &Value::Null);
    assert_eq!(old.code, 200, "stale reads should still be served: {}", old.text());
    assert!(create(&server, "lost") >= 500);
    etcd.up();
    server.wait_until("writes succeed again", || (create(&server, "after") == 201).then_some(()));
    assert_eq!(get(&server, "before").code, 200);
    assert_eq!(get(&server, "after").code, 200);
}

fn run_store(args: &[&str]) -> Output {
    Command::new(binary()).arg("store").args(args).output().expect("run the binary")
}

/// Both `migrate` and a backup followed by a restore preserve revisions.
#[test]
fn migrates_from_etcd_to_sqlite() {
    let etcd = etcd::Etcd::start(&[]);
    let dir = tempfile::tempdir().expect("create a directory");
    let mut server = start_server(&etcd, "/registry", &dir.path().join("root"));
    assert_eq!(create(&server, "kept"), 201);
    let expected = get(&server, "kept").json()["metadata"]["resourceVersion"].clone();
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
        // The subcommand must come before its flags.
        if run[0].starts_with("--endpoint") {
            run.swap(0, 1);
        }
        let output = run_store(&run.iter().map(String::as_str).collect::<Vec<_>>());
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{run:?}: {stderr}");
    }
    for name in ["a.db", "b.db"] {
        let flag = format!("--etcd-servers={}", to(name));
        let server = Server::start_in(&dir.path().join(format!("{name}.root")), &[&flag]);
        let server = server.expect("start the server");
        assert_eq!(get(&server, "kept").json()["metadata"]["resourceVersion"], expected);
    }
    let back = run_store(&["restore", &endpoint, &path("backup")]);
    let stderr = String::from_utf8_lossy(&back.stderr).into_owned();
    assert_eq!(back.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("restoring or migrating into etcd is not supported"), "{stderr}");
}

#[test]
fn startup_fails_if_etcd_is_unreachable() {
    let port = test_servers::free_port();
    let dir = tempfile::tempdir().expect("create a directory");
    let start = std::time::Instant::now();
    let output = Command::new(binary())
        .args(["start", "--bind-address=127.0.0.1", "--secure-port=0"])
        .arg("--experimental-bind-free-port")
        .arg(format!("--root-directory={}", dir.path().join("root").display()))
        .arg(format!("--etcd-servers=http://127.0.0.1:{port}"))
        .output()
        .expect("run the binary");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains(&format!("http://127.0.0.1:{port} cannot be used")), "{stderr}");
    assert!(start.elapsed() > Duration::from_secs(5), "the server did not wait for etcd");
}

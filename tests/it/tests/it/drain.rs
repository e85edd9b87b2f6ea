//! Tests graceful shutdown. Clients must not notice when a server behind the front is replaced.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use expect_test::expect;
use it::{Server, tool};

use crate::it::front::Front;

/// The delay between two server replacements. It is long enough for watches to reconnect.
const ROUND_DURATION: Duration = Duration::from_secs(4);

/// A client-go process that generates load until it is stopped.
struct Client(Child);

impl Client {
    fn start(kubeconfig: &Path, scenario: &str) -> Self {
        let mut child = Command::new(tool("clientgo"))
            .arg(kubeconfig)
            .arg(scenario)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("run clientgo");
        let mut line = [0; 6];
        child
            .stdout
            .as_mut()
            .expect("stdout is piped")
            .read_exact(&mut line)
            .expect("read the ready line");
        assert_eq!(&line, b"ready\n");
        Self(child)
    }

    /// Stops the client and returns its report and statistics.
    fn stop(mut self) -> (String, String) {
        self.0.stdin.take().expect("stdin is piped").write_all(b"\n").expect("signal the client");
        let output = self.0.wait_with_output().expect("wait for the client");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (text(&output.stdout), text(&output.stderr))
    }
}

/// Starts another server with the same keys and tokens as `server`.
fn start_replica(server: &Server, root: &Path, flags: &[&str]) -> Server {
    std::fs::create_dir(root).expect("create a directory");
    for entry in std::fs::read_dir(&server.root).expect("read the root directory") {
        let entry = entry.expect("an entry");
        if entry.file_type().expect("read the file type").is_file() {
            std::fs::copy(entry.path(), root.join(entry.file_name())).expect("copy a file");
        }
    }
    Server::start_in(root, flags).expect("start the replica")
}

/// Writes a copy of the server's kubeconfig that points at the front.
fn write_front_kubeconfig(front: &Front, server: &Server, path: PathBuf) -> PathBuf {
    let text = std::fs::read_to_string(server.kubeconfig()).expect("read the kubeconfig");
    let url = format!("https://{}", front.address());
    std::fs::write(&path, text.replace(&server.url, &url)).expect("write a kubeconfig");
    path
}

fn rounds() -> usize {
    let value = std::env::var("DRAIN_ROUNDS").ok();
    value.map_or(2, |n| n.parse().expect("DRAIN_ROUNDS is a number"))
}

/// Scale this test up with `DRAIN_ROUNDS`, `ROLL_INFORMERS` and `ROLL_RATE`. Use `--nocapture` to
/// see statistics.
#[test]
fn replacing_servers_does_not_disrupt_clients() {
    let dir = tempfile::tempdir().expect("create a directory");
    let store = format!("--etcd-servers=sqlite://{}", dir.path().join("shared/state.db").display());
    std::fs::create_dir(dir.path().join("shared")).expect("create a directory");
    let flags = [
        &*store,
        "--enable-leader-election",
        "--shutdown-idle-connections=95s",
        "--shutdown-watch-termination-grace-period=10s",
    ];
    let mut server =
        Server::start_in(&dir.path().join("0"), &flags).expect("start the first server");
    server.kubectl_ok(&["create", "workspace", "acme", "--enter"]);
    let front = Front::start(&dir.path().join("front"));
    front.set_slot("a", &server);
    front.flip("a");
    let kubeconfig = write_front_kubeconfig(&front, &server, dir.path().join("kubeconfig"));
    let clients = ["roll-h1", "roll-h2"].map(|scenario| Client::start(&kubeconfig, scenario));

    let (mut old_servers, mut gaps) = (Vec::new(), Vec::new());
    for round in 1..=rounds() {
        let next = start_replica(&server, &dir.path().join(round.to_string()), &flags);
        let slot = if round % 2 == 1 { "b" } else { "a" };
        front.set_slot(slot, &next);
        front.flip(slot);
        old_servers.push(std::mem::replace(&mut server, next));
        old_servers[round - 1].send_sigterm();
        let started = Instant::now();
        server.create_workspace(&format!("round-{round}"));
        gaps.push(started.elapsed());
        std::thread::sleep(ROUND_DURATION);
    }
    for client in clients {
        let (report, stats) = client.stop();
        println!("{stats}");
        expect![[r#"
            failed requests: 0
            lists since the start: 0
            views that stay behind: 0
            missed or repeated events: 0
        "#]]
        .assert_eq(&report);
    }
    gaps.sort();
    println!("workspace creation latency during leader shutdown: {gaps:?}");
    // The clients have disconnected, so the old servers can exit.
    for mut server in old_servers {
        assert_eq!(server.wait(), Some(0));
    }
}

/// A server that is shutting down serves one more request on an idle connection, and asks the
/// client to close it. It stays ready, because new connections already go to another server.
#[test]
fn idle_connection_is_closed_after_its_next_response() {
    let mut server = Server::start_with(&["--shutdown-idle-connections=20s"]);
    let mut connection = server.connect("http/1.1");
    let mut get_readyz = || {
        connection.write(b"GET /readyz HTTP/1.1\r\nHost: a\r\n\r\n");
        let response = connection.read_response();
        (response.code, response.header("connection").map(str::to_owned))
    };
    assert_eq!(get_readyz(), (200, None));
    server.send_sigterm();
    let started = Instant::now();
    while TcpStream::connect(("127.0.0.1", server.port())).is_ok() {
        assert!(started.elapsed() < it::TIMEOUT, "the server is still listening");
    }
    assert_eq!(get_readyz(), (200, Some("close".to_owned())));
    assert!(connection.read_to_end().is_empty());
    assert_eq!(server.wait(), Some(0));
    assert!(
        started.elapsed() < Duration::from_secs(20),
        "the server should exit once its last connection closes"
    );
}

/// The old leader keeps serving during its shutdown delay, while the other server has already taken
/// over.
#[test]
fn a_leader_hands_over_before_its_delay() {
    let dir = tempfile::tempdir().expect("create a directory");
    let store = format!("--etcd-servers=sqlite://{}", dir.path().join("shared/state.db").display());
    std::fs::create_dir(dir.path().join("shared")).expect("create a directory");
    let flags = [&*store, "--enable-leader-election", "--shutdown-delay-duration=1h"];
    let mut first =
        Server::start_in(&dir.path().join("a"), &flags).expect("start the first server");
    let second = start_replica(&first, &dir.path().join("b"), &flags);
    first.send_sigterm();
    second.create_workspace("meanwhile");
    let ready = first.get_anonymous("/readyz").expect("a response");
    assert_eq!(ready.code, 500, "{}", ready.text());
    assert_eq!(first.get_anonymous("/livez").expect("a response").code, 200);
    let path = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces/meanwhile";
    assert_eq!(first.admin("GET", path, &serde_json::Value::Null).code, 200);
    // A second SIGTERM skips the delay.
    first.send_sigterm();
    assert_eq!(first.wait(), Some(1));
}

#[test]
fn rejects_new_requests_but_completes_those_in_flight() {
    let mut server = Server::start_with(&["--shutdown-send-retry-after"]);
    let object = r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"late"}}"#;
    let (token, path) = (server.token("kcp-admin"), "/clusters/root/api/v1/namespaces/default");
    let mut slow = server.connect("http/1.1");
    let head = format!(
        "POST {path}/configmaps HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {token}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        object.len()
    );
    slow.write(head.as_bytes());
    server.wait_until("the request is in flight", || {
        let metrics = server.shard_admin("GET", "/metrics", &serde_json::Value::Null).text();
        metrics
            .contains("apiserver_current_inflight_requests{request_kind=\"mutating\"} 1\n")
            .then_some(())
    });
    server.send_sigterm();
    let rejected = server.wait_until("requests are rejected", || {
        let response = server.send("GET", path, Some(&token), &[], b"");
        (response.code == 429).then_some(response)
    });
    assert_eq!(rejected.header("retry-after"), Some("5"));
    assert_eq!(rejected.text(), "The apiserver is shutting down, please try again later.\n");
    slow.write(object.as_bytes());
    assert_eq!(slow.read_response().code, 201);
    drop(slow);
    assert_eq!(server.wait(), Some(0));
}

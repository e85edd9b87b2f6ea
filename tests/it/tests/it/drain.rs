//! Servers that leave while client-go works, behind a front that has another one: nobody notices.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use expect_test::expect;
use it::{Server, tool};

use crate::it::front::Front;

/// How long clients work between two exchanges: watches have ended and begun again by then.
const WORK: Duration = Duration::from_secs(4);

/// A program that works until it is told to stop.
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
        child.stdout.as_mut().expect("its output").read_exact(&mut line).expect("it says ready");
        assert_eq!(&line, b"ready\n");
        Self(child)
    }

    /// What it found, and its figures.
    fn stop(mut self) -> (String, String) {
        self.0.stdin.take().expect("its input").write_all(b"\n").expect("tell it");
        let output = self.0.wait_with_output().expect("wait for it");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (text(&output.stdout), text(&output.stderr))
    }
}

/// Another server with the keys and tokens of one.
fn start_like(server: &Server, root: &Path, flags: &[&str]) -> Server {
    std::fs::create_dir(root).expect("make a folder");
    for entry in std::fs::read_dir(&server.root).expect("read the root directory") {
        let entry = entry.expect("an entry");
        if entry.file_type().expect("its type").is_file() {
            std::fs::copy(entry.path(), root.join(entry.file_name())).expect("copy a file");
        }
    }
    Server::start_in(root, flags).expect("start a server like it")
}

/// The kubeconfig of a server, for the front's address.
fn through(front: &Front, server: &Server, path: PathBuf) -> PathBuf {
    let text = std::fs::read_to_string(server.kubeconfig()).expect("read the kubeconfig");
    let url = format!("https://{}", front.address());
    std::fs::write(&path, text.replace(&server.url, &url)).expect("write a kubeconfig");
    path
}

fn rounds() -> usize {
    let asked = std::env::var("DRAIN_ROUNDS").ok();
    asked.map_or(2, |n| n.parse().expect("DRAIN_ROUNDS is a number"))
}

/// `DRAIN_ROUNDS`, `ROLL_INFORMERS` and `ROLL_RATE` make it larger; `--nocapture` shows figures.
#[test]
fn clients_notice_nothing_of_servers_that_leave() {
    let dir = tempfile::tempdir().expect("make a folder");
    let store = format!("--etcd-servers=sqlite://{}", dir.path().join("shared/state.db").display());
    std::fs::create_dir(dir.path().join("shared")).expect("make a folder");
    let flags = [
        &*store,
        "--enable-leader-election",
        "--shutdown-idle-connections=95s",
        "--shutdown-watch-termination-grace-period=10s",
    ];
    let mut server = Server::start_in(&dir.path().join("0"), &flags).expect("start the first");
    server.kubectl_ok(&["create", "workspace", "acme", "--enter"]);
    let front = Front::start(&dir.path().join("front"));
    front.set("a", &server);
    front.flip("a");
    let kubeconfig = through(&front, &server, dir.path().join("kubeconfig"));
    let clients = ["roll-h1", "roll-h2"].map(|scenario| Client::start(&kubeconfig, scenario));

    let (mut left, mut gaps) = (Vec::new(), Vec::new());
    for round in 1..=rounds() {
        let next = start_like(&server, &dir.path().join(round.to_string()), &flags);
        let slot = if round % 2 == 1 { "b" } else { "a" };
        front.set(slot, &next);
        front.flip(slot);
        left.push(std::mem::replace(&mut server, next));
        left[round - 1].terminate();
        let began = Instant::now();
        server.workspace(&format!("round-{round}"));
        gaps.push(began.elapsed());
        std::thread::sleep(WORK);
    }
    for client in clients {
        let (found, figures) = client.stop();
        println!("{figures}");
        expect![[r#"
            failed requests: 0
            lists since the start: 0
            views that stay behind: 0
            missed or repeated events: 0
        "#]]
        .assert_eq(&found);
    }
    gaps.sort();
    println!("a workspace made when the leader was told to end waited for {gaps:?}");
    // With their clients gone nothing holds them.
    for mut server in left {
        assert_eq!(server.wait(), Some(0));
    }
}

/// A server that is shutting down answers one more request on an idle connection, and asks the
/// client to close it. It stays ready, because new connections already go to another server.
#[test]
fn an_idle_connection_is_told_with_its_next_answer() {
    let mut server = Server::start_with(&["--shutdown-idle-connections=20s"]);
    let mut connection = server.connect("http/1.1");
    let mut ask = || {
        connection.write(b"GET /readyz HTTP/1.1\r\nHost: a\r\n\r\n");
        let answer = connection.answer();
        (answer.code, answer.header("connection").map(str::to_owned))
    };
    assert_eq!(ask(), (200, None));
    server.terminate();
    let began = Instant::now();
    while TcpStream::connect(("127.0.0.1", server.port())).is_ok() {
        assert!(began.elapsed() < it::PATIENCE, "it listens on");
    }
    assert_eq!(ask(), (200, Some("close".to_owned())));
    assert!(connection.rest().is_empty());
    assert_eq!(server.wait(), Some(0));
    assert!(began.elapsed() < Duration::from_secs(20), "nothing was left to wait for");
}

/// The leader of a pair serves through its delay, while the other one leads already.
#[test]
fn a_leader_hands_over_before_its_delay() {
    let dir = tempfile::tempdir().expect("make a folder");
    let store = format!("--etcd-servers=sqlite://{}", dir.path().join("shared/state.db").display());
    std::fs::create_dir(dir.path().join("shared")).expect("make a folder");
    let flags = [&*store, "--enable-leader-election", "--shutdown-delay-duration=1h"];
    let mut first = Server::start_in(&dir.path().join("a"), &flags).expect("start the first");
    let second = start_like(&first, &dir.path().join("b"), &flags);
    first.terminate();
    second.workspace("meanwhile");
    let ready = first.get("/readyz").expect("an answer");
    assert_eq!(ready.code, 500, "{}", ready.text());
    assert_eq!(first.get("/livez").expect("an answer").code, 200);
    let path = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces/meanwhile";
    assert_eq!(first.admin("GET", path, &serde_json::Value::Null).code, 200);
    // Who does not want to wait says so again.
    first.terminate();
    assert_eq!(first.wait(), Some(1));
}

#[test]
fn late_requests_are_refused_while_one_in_flight_completes() {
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
    server.until("the request is in flight", || {
        let metrics = server.master("GET", "/metrics", &serde_json::Value::Null).text();
        metrics
            .contains("apiserver_current_inflight_requests{request_kind=\"mutating\"} 1\n")
            .then_some(())
    });
    server.terminate();
    let refused = server.until("requests are refused", || {
        let answer = server.send("GET", path, Some(&token), &[], b"");
        (answer.code == 429).then_some(answer)
    });
    assert_eq!(refused.header("retry-after"), Some("5"));
    assert_eq!(refused.text(), "The apiserver is shutting down, please try again later.\n");
    slow.write(object.as_bytes());
    assert_eq!(slow.answer().code, 201);
    drop(slow);
    assert_eq!(server.wait(), Some(0));
}

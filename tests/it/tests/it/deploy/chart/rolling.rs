//! Replaces three replicas on one PostgreSQL under load, as a Deployment's rolling update does.

use std::fs::File;
use std::io::Write;
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use it::Files;
use serde_json::{Value, json};
use test_servers::{free_port, postgres};

use super::pod::Pod;
use super::service::Service;
use super::{Release, schemaless_crd, text};

/// The flags of the client-go processes. Each has its own connections.
const CLIENTS: [&[&str]; 4] = [&[], &[], &[], &["--http1"]];
/// How long the load continues after the clients have moved to the new pods.
const TAIL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[test]
fn no_request_fails_during_a_rolling_update() {
    let service = Service::start();
    let url = format!("postgres://kine@127.0.0.1:{}/chart", postgres::shared().port);
    let values = format!("postgres.url={url},externalHostname=127.0.0.1");
    let mut release =
        Release::render("postgres", &[&values, &format!("externalPort={}", service.port)]);
    release.add("Secret", "postgres", &[("password", postgres::PASSWORD)]);
    let spec = &release.first("Deployment")["spec"];
    // The loop below implements this strategy.
    assert_eq!(spec["strategy"]["rollingUpdate"], json!({"maxSurge": 1, "maxUnavailable": 0}));
    assert_eq!(spec["replicas"], 3);

    // A Deployment starts its first pods at the same time, on an empty database.
    let mut old = [(); 3].map(|()| Pod::spawn(&release, free_port(), None)).map(Pod::ready);
    old.iter().for_each(|pod| service.add(pod));
    let files = Files::default();
    let kubeconfig = release.credential("admin.kubeconfig");
    prepare(&old[0], &kubeconfig, &files);
    let token = old[0].kubectl(&kubeconfig, &["create", "token", "default"]);
    let mut clients: Vec<_> =
        (0..CLIENTS.len()).map(|n| Client::start(n, &kubeconfig, &files)).collect();
    clients.iter_mut().for_each(|client| client.step(Some("ready"), "go"));

    let (running, stopped) = mpsc::channel::<()>();
    let (port, admin) = (service.port, release.credential("kcp-admin-token"));
    let newcomers = std::thread::spawn(move || connect_repeatedly(port, &admin, &stopped));
    let new = old.each_ref().map(|old| {
        let new = Pod::start(&release);
        service.add(&new);
        service.terminate(old);
        new
    });
    for pod in &old {
        wait_until("the pod stops listening", || {
            TcpStream::connect(("127.0.0.1", pod.port)).is_err()
        });
    }
    for client in &clients {
        wait_until("both watches resume", || client.output().matches(r#""gap""#).count() >= 2);
    }
    std::thread::sleep(TAIL);
    drop(running);
    clients.iter_mut().for_each(|client| client.step(None, "stop"));
    clients.iter_mut().for_each(|client| client.step(Some("stopped"), "end"));

    let records: Vec<Value> = clients.iter_mut().flat_map(Client::finish).collect();
    let is_normal = |record: &&Value| {
        let kinds = ["ready", "request", "late", "gap", "wrote", "stopped", "saw", "ended"];
        kinds.contains(&text(&record["t"])) && record.get("error").is_none()
    };
    let problems: Vec<&Value> = records.iter().filter(|record| !is_normal(record)).collect();
    assert!(problems.is_empty(), "{problems:#?}");
    let (n_connections, failures) = newcomers.join().expect("join the thread");
    assert_eq!(failures, [""; 0]);
    let count = |kind: &str| records.iter().filter(|record| record["t"] == kind).count();
    let (n_requests, n_moved) = (count("request"), count("gap"));
    println!("{n_requests} requests, {n_moved} resumed watches, {n_connections} new connections");
    assert!(n_requests > 200 && n_connections > 20);
    old.iter_mut().for_each(Pod::wait_for_clean_exit);

    // The new pods accept the old pods' tokens, and one of them runs the controllers.
    let user = new[2].kubectl(&kubeconfig, &["auth", "whoami", "--token", token.trim()]);
    assert!(user.contains("system:serviceaccount:default:default"), "{user}");
    new[1].kubectl(&kubeconfig, &["create", "namespace", "after"]);
    new[1].kubectl(&kubeconfig, &["wait", "--for=create", "-n=after", "serviceaccount/default"]);
}

/// Creates the namespace and the CRD that rollclient uses.
fn prepare(pod: &Pod, kubeconfig: &str, files: &Files) {
    let crd = schemaless_crd("rolls.ferroplane.dev", "Load");
    let file = files.write("crd.json", &crd.to_string());
    pod.kubectl(kubeconfig, &["create", "--validate=false", "-f", &file]);
    pod.kubectl(kubeconfig, &["create", "namespace", "n0"]);
    pod.kubectl(kubeconfig, &["wait", "--for=condition=Established", "crd", "--all"]);
}

/// Sends each request on a new connection and never retries, unlike client-go. Returns the number
/// of requests and the failures.
fn connect_repeatedly(port: u16, token: &str, stop: &mpsc::Receiver<()>) -> (usize, Vec<String>) {
    let url = format!("https://127.0.0.1:{port}/clusters/root/api/v1/namespaces/n0");
    let (mut n, mut failures) = (0, Vec::new());
    while stop.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        match it::agent().get(&url).header("Authorization", format!("Bearer {token}")).call() {
            Ok(response) if response.status() == 200 => {}
            Ok(response) => failures.push(response.status().to_string()),
            Err(error) => failures.push(error.to_string()),
        }
        n += 1;
    }
    (n, failures)
}

fn wait_until(name: &str, mut is_done: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_done() {
        assert!(started.elapsed() < it::TIMEOUT, "timed out waiting until {name}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// A rollclient process with two informers. It is killed on drop.
struct Client {
    child: Child,
    records: String,
}

impl Client {
    fn start(n: usize, kubeconfig: &str, files: &Files) -> Self {
        let records = files.write(&format!("records-{n}"), "");
        let child = Command::new(it::tool("rollclient"))
            .arg(format!("--kubeconfig={}", files.write(&format!("kubeconfig-{n}"), kubeconfig)))
            .args(["--workspaces=root", "--informers=2", "--rate=25", &format!("--name=c{n}")])
            .args(CLIENTS[n])
            .stdin(Stdio::piped())
            .stdout(File::create(&records).expect("create a file"))
            .spawn();
        Self { child: child.expect("run rollclient"), records }
    }

    fn output(&self) -> String {
        std::fs::read_to_string(&self.records).expect("read the records")
    }

    /// Waits for the record `after`, if any, and sends a command.
    fn step(&mut self, after: Option<&str>, command: &str) {
        if let Some(kind) = after {
            let record = json!({"t": kind}).to_string();
            wait_until(&format!("the client is {kind}"), || self.output().contains(&record));
        }
        writeln!(self.child.stdin.as_mut().expect("piped"), "{command}").expect("send a command");
    }

    fn finish(&mut self) -> Vec<Value> {
        assert!(self.child.wait().expect("wait for rollclient").success());
        self.output().lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

//! Tests `ferroplane front` with two servers that share a store. Clients must not notice a flip or
//! the shutdown of the previously live server.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use it::Server;
use serde_json::{Value, json};

/// A running front and the directory that contains its control socket.
pub struct Front {
    child: Child,
    state_dir: PathBuf,
}

impl Front {
    pub fn start(state_dir: &Path) -> Self {
        let child = Command::new(it::binary())
            .arg("front")
            .arg(format!("--state-directory={}", state_dir.display()))
            .args(["--listen-address=127.0.0.1:0", "--drain-timeout=1s", "--fail-over"])
            .arg("--connections=250")
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("run the front");
        let started = Instant::now();
        // The socket file appears shortly before the front listens on it, so try to connect.
        while UnixStream::connect(state_dir.join("front.sock")).is_err() {
            assert!(started.elapsed() < it::TIMEOUT, "the front did not start");
            std::thread::sleep(Duration::from_millis(5));
        }
        Self { child, state_dir: state_dir.to_owned() }
    }

    /// Returns the front's public address.
    pub fn address(&self) -> String {
        let status = self.request(json!({"op": "status"}));
        status["status"]["listen"].as_str().expect("an address").to_owned()
    }

    /// Sends a request to the control socket and returns the response.
    pub fn request(&self, mut request: Value) -> Value {
        request["version"] = 1.into();
        let mut control =
            UnixStream::connect(self.state_dir.join("front.sock")).expect("connect to the front");
        writeln!(control, "{request}").expect("send the request");
        let mut line = String::new();
        BufReader::new(control).read_line(&mut line).expect("read the response");
        serde_json::from_str(&line).expect("a JSON response")
    }

    pub fn set_slot(&self, slot: &str, server: &Server) {
        let address = server.url.trim_start_matches("https://");
        let response = self
            .request(json!({"op": "set", "slot": slot, "address": address, "kind": "ferroplane"}));
        assert_eq!(response["error"], Value::Null, "{response}");
    }

    pub fn flip(&self, slot: &str) {
        let response = self.request(json!({"op": "flip", "slot": slot}));
        assert_eq!(response["status"]["live"], slot, "{response}");
    }
}

impl Front {
    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Front {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Polls `/readyz` through the front, with a new connection each time. Returns the number of
/// requests and the failures.
pub fn poll(address: &str, done: &AtomicBool) -> (usize, Vec<String>) {
    let (mut n, mut failed) = (0, Vec::new());
    while !done.load(Ordering::Relaxed) {
        let agent = it::agent();
        match agent.get(format!("https://{address}/readyz")).call() {
            Ok(response) if response.status() == 200 => {}
            Ok(response) => failed.push(response.status().to_string()),
            Err(error) => failed.push(error.to_string()),
        }
        n += 1;
    }
    (n, failed)
}

#[test]
fn the_front_flips_with_zero_failed_readyz_polls() {
    const FLIPS: usize = 10;
    let dir = tempfile::tempdir().expect("create a directory");
    let store = format!("--etcd-servers=sqlite://{}", dir.path().join("shared/state.db").display());
    std::fs::create_dir(dir.path().join("shared")).expect("create a directory");
    let flags = [&*store, "--enable-leader-election"];
    let mut a = Server::start_in(&dir.path().join("a"), &flags).expect("start the first server");
    let b = Server::start_in(&dir.path().join("b"), &flags).expect("start the second server");
    let front = Front::start(&dir.path().join("front"));
    front.set_slot("a", &a);
    front.set_slot("b", &b);
    front.flip("a");
    let address = front.address();
    let done = AtomicBool::new(false);
    let polled = std::thread::scope(|scope| {
        let polls: Vec<_> = (0..2).map(|_| scope.spawn(|| poll(&address, &done))).collect();
        for n in 0..FLIPS {
            std::thread::sleep(Duration::from_millis(50));
            front.flip(if n % 2 == 0 { "b" } else { "a" });
        }
        front.flip("b");
        // Wait for in-flight polls to slot A, which would fail if it started shutting down.
        while front.request(json!({"op": "status"}))["status"]["slots"]["a"]["open"] != 0 {
            std::thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(a.stop().0, Some(0));
        std::thread::sleep(Duration::from_millis(100));
        done.store(true, Ordering::Relaxed);
        polls.into_iter().map(|poll| poll.join().expect("join the thread")).collect::<Vec<_>>()
    });
    let n: usize = polled.iter().map(|(n, _)| n).sum();
    let failed: Vec<_> = polled.into_iter().flat_map(|(_, failed)| failed).collect();
    assert!(n > 50, "too few polls for a meaningful result: {n}");
    assert_eq!(failed, [""; 0], "out of {n} polls");
}

#[test]
fn rejects_invalid_requests_and_a_second_instance() {
    let dir = tempfile::tempdir().expect("create a directory");
    let front = Front::start(&dir.path().join("front"));
    let code = |request: Value| front.request(request)["error"]["code"].clone();
    assert_eq!(code(json!({"op": "flip", "slot": "c"})), "UnknownSlot");
    assert_eq!(code(json!({"op": "dance"})), "Malformed");
    // A second front in the same directory refuses to start, and the first keeps running.
    let second = Command::new(it::binary())
        .arg("front")
        .arg(format!("--state-directory={}", front.state_dir.display()))
        .arg("--listen-address=127.0.0.1:0")
        .output()
        .expect("run a second front");
    let output = String::from_utf8_lossy(&second.stderr).into_owned();
    assert_eq!((second.status.code(), output.lines().count()), (Some(1), 1), "{output}");
    assert_eq!(front.request(json!({"op": "status"}))["status"]["live"], Value::Null);
}

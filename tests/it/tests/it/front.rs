//! `ferroplane front` before two servers on one store: clients notice nothing of a flip, nor of the
//! end of the server that was live before.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use it::Server;
use serde_json::{Value, json};

/// A front that runs, and its control socket.
pub struct Front {
    child: Child,
    folder: PathBuf,
}

impl Front {
    pub fn start(folder: &Path) -> Self {
        let child = Command::new(it::program())
            .arg("front")
            .arg(format!("--state-directory={}", folder.display()))
            .args(["--listen-address=127.0.0.1:0", "--drain-timeout=1s", "--fail-over"])
            .arg("--connections=200")
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("run the front");
        let began = Instant::now();
        // The file is there a moment before it is listened on.
        while UnixStream::connect(folder.join("front.sock")).is_err() {
            assert!(began.elapsed() < it::PATIENCE, "the front does not start");
            std::thread::sleep(Duration::from_millis(5));
        }
        Self { child, folder: folder.to_owned() }
    }

    /// Where clients reach it.
    pub fn address(&self) -> String {
        let status = self.ask(json!({"op": "status"}));
        status["status"]["listen"].as_str().expect("an address").to_owned()
    }

    /// Asks the front for something; its answer.
    pub fn ask(&self, mut request: Value) -> Value {
        request["version"] = 1.into();
        let mut control =
            UnixStream::connect(self.folder.join("front.sock")).expect("connect to the front");
        writeln!(control, "{request}").expect("ask the front");
        let mut line = String::new();
        BufReader::new(control).read_line(&mut line).expect("hear the front");
        serde_json::from_str(&line).expect("an answer in JSON")
    }

    pub fn set(&self, slot: &str, server: &Server) {
        let address = server.url.trim_start_matches("https://");
        let answer =
            self.ask(json!({"op": "set", "slot": slot, "address": address, "kind": "ferroplane"}));
        assert_eq!(answer["error"], Value::Null, "{answer}");
    }

    pub fn flip(&self, slot: &str) {
        let answer = self.ask(json!({"op": "flip", "slot": slot}));
        assert_eq!(answer["status"]["live"], slot, "{answer}");
    }
}

impl Front {
    /// SIGKILL.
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

/// Polls readiness through the front, each time on a new connection; how many and which failed.
pub fn poll(address: &str, done: &AtomicBool) -> (usize, Vec<String>) {
    let (mut n, mut failed) = (0, Vec::new());
    while !done.load(Ordering::Relaxed) {
        let agent = it::agent();
        match agent.get(format!("https://{address}/readyz")).call() {
            Ok(answer) if answer.status() == 200 => {}
            Ok(answer) => failed.push(answer.status().to_string()),
            Err(error) => failed.push(error.to_string()),
        }
        n += 1;
    }
    (n, failed)
}

/// The seed's TestTheKcpFrontFlipsWithZeroFailedReadyzPolls.
#[test]
fn the_front_flips_with_zero_failed_readyz_polls() {
    const FLIPS: usize = 10;
    let dir = tempfile::tempdir().expect("make a folder");
    let store = format!("--etcd-servers=sqlite://{}", dir.path().join("shared/state.db").display());
    std::fs::create_dir(dir.path().join("shared")).expect("make a folder");
    let flags = [&*store, "--enable-leader-election"];
    let mut a = Server::start_in(&dir.path().join("a"), &flags).expect("start the first");
    let b = Server::start_in(&dir.path().join("b"), &flags).expect("start the second");
    let front = Front::start(&dir.path().join("front"));
    front.set("a", &a);
    front.set("b", &b);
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
        // A poll that is on its way to the first may still ask it whether it is ready.
        while front.ask(json!({"op": "status"}))["status"]["slots"]["a"]["open"] != 0 {
            std::thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(a.stop().0, Some(0));
        std::thread::sleep(Duration::from_millis(100));
        done.store(true, Ordering::Relaxed);
        polls.into_iter().map(|poll| poll.join().expect("no panic")).collect::<Vec<_>>()
    });
    let n: usize = polled.iter().map(|(n, _)| n).sum();
    let failed: Vec<_> = polled.into_iter().flat_map(|(_, failed)| failed).collect();
    assert!(n > 50, "{n} polls are too few to tell");
    assert_eq!(failed, [""; 0], "of {n} polls");
}

#[test]
fn what_the_front_is_asked_wrongly_is_answered() {
    let dir = tempfile::tempdir().expect("make a folder");
    let front = Front::start(&dir.path().join("front"));
    let code = |request: Value| front.ask(request)["error"]["code"].clone();
    assert_eq!(code(json!({"op": "flip", "slot": "c"})), "UnknownSlot");
    assert_eq!(code(json!({"op": "dance"})), "Malformed");
    // A second front of the folder is refused, and the first goes on.
    let second = Command::new(it::program())
        .arg("front")
        .arg(format!("--state-directory={}", front.folder.display()))
        .arg("--listen-address=127.0.0.1:0")
        .output()
        .expect("run a second front");
    let told = String::from_utf8_lossy(&second.stderr).into_owned();
    assert_eq!((second.status.code(), told.lines().count()), (Some(1), 1), "{told}");
    assert_eq!(front.ask(json!({"op": "status"}))["status"]["live"], Value::Null);
}

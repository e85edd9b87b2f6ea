//! Tests with two real processes on one file. The test binary runs itself as the second process.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Error, Lifetime, ListQuery, Op, Outcome, Store, Txn};
use fp_store_sql::SqliteStore;
use rustix::process::{Pid, Signal, kill_process};

use crate::{TIMEOUT, events_up_to, open, put};

const ROLE: &str = "FP_STORE_SQL_ROLE";
const FILE: &str = "FP_STORE_SQL_FILE";
/// The maximum number of unread output lines from a child.
const LINES_MAX: usize = 100_000;

/// The entry point of the child process. Does nothing when run as a normal test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child() {
    let (Ok(role), Some(file)) = (std::env::var(ROLE), std::env::var_os(FILE)) else { return };
    let store = open(Path::new(&file));
    report("open");
    match &*role {
        "write" => {
            for n in 0.. {
                let key = format!("/child/{}/{n}", std::process::id());
                report(&format!("wrote {}", put(&store, &key, "x").await));
            }
        }
        "watch" => {
            let from = store.head().await.expect("head").next();
            let mut watcher = store.watch("", from).await.expect("watch");
            report("watching");
            loop {
                match watcher.next().await {
                    Ok(batch) => {
                        for event in batch.events {
                            report(&format!("event {}", event.row.revision));
                        }
                    }
                    Err(Error::Compacted { .. }) => return report("compacted"),
                    Err(e) => panic!("{e}"),
                }
            }
        }
        role => panic!("{role}"),
    }
}

fn report(line: &str) {
    let mut out = std::io::stdout().lock();
    // The parent may have exited.
    let _ = writeln!(out, "child: {line}").and_then(|()| out.flush());
}

struct PeerProcess {
    child: Child,
    lines: Receiver<String>,
}

impl PeerProcess {
    fn start(role: &str, file: &Path) -> Self {
        let mut child = Command::new(std::env::current_exe().expect("the path of the test binary"))
            .args(["--exact", "processes::child", "--nocapture"])
            .envs([(ROLE, role.as_ref()), (FILE, file.as_os_str())])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("spawn the test binary");
        let (sender, lines) = sync_channel(LINES_MAX);
        let output = child.stdout.take().expect("stdout is piped");
        std::thread::spawn(move || read(output, |line| sender.send(line).is_ok()));
        let peer = Self { child, lines };
        assert_eq!(peer.line(), "open");
        peer
    }

    fn line(&self) -> String {
        self.lines.recv_timeout(TIMEOUT).expect("the child should print a line")
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("send a signal");
    }

    /// Kills the child and returns its unread output.
    fn kill(mut self) -> Vec<String> {
        self.signal(Signal::KILL);
        self.child.wait().expect("wait for the child");
        self.lines.iter().collect()
    }
}

fn read(output: ChildStdout, mut on_line: impl FnMut(String) -> bool) {
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        if let Some(line) = line.split_once("child: ").map(|(_, line)| line.to_owned())
            && !on_line(line)
        {
            return;
        }
    }
}

impl Drop for PeerProcess {
    fn drop(&mut self) {
        // The child may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn revision(line: &str, prefix: &str) -> Option<Revision> {
    line.strip_prefix(prefix)?.trim().parse().ok().map(Revision)
}

/// Kills the child with SIGKILL while it is writing. None of its acknowledged writes are lost, the
/// parent keeps writing without errors, and the parent's watchers miss nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survives_killed_peer() {
    const ROUNDS: u64 = 8;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let store = open(&path);
    let start = store.head().await.expect("head");
    let mut watcher = store.watch("", start.next()).await.expect("watch");
    let (mut acknowledged, mut n_child_writes) = (BTreeSet::new(), 0);
    for round in 0..ROUNDS {
        let peer = PeerProcess::start("write", &path);
        let end = Instant::now() + Duration::from_millis(60 + 37 * round);
        while Instant::now() < end {
            acknowledged.insert(put(&store, &format!("/own/{round}"), "x").await);
        }
        let killer = tokio::task::spawn_blocking(move || peer.kill());
        for _ in 0..20 {
            acknowledged.insert(put(&store, &format!("/own/{round}"), "x").await);
        }
        let output = killer.await.expect("kill the child");
        let written: Vec<_> = output.iter().filter_map(|line| revision(line, "wrote ")).collect();
        n_child_writes += written.len();
        for at in written {
            assert!(acknowledged.insert(at), "revision {at} was assigned twice");
        }
    }
    let last = store.head().await.expect("head");
    let delivered = events_up_to(&mut watcher, last).await;
    let delivered: Vec<_> = delivered.iter().map(|event| event.row.revision).collect();
    assert_eq!(delivered, (start.0 + 1..=last.0).map(Revision).collect::<Vec<_>>());
    assert!(acknowledged.iter().all(|at| *at <= last));
    let page = store.list(ListQuery { prefix: "/child/", ..ListQuery::default() }).await;
    let n_rows = page.expect("list").rows.len();
    println!("{n_child_writes} writes by {ROUNDS} children, {n_rows} found");
    assert!(n_child_writes > 0 && n_rows >= n_child_writes);
    store.close().await;
    let reopened = open(&path);
    assert_eq!(reopened.head().await.expect("head"), last);
}

/// Suspending a process at any point can delay its peer, but does no other harm. Rejected writes
/// are not applied, and acknowledged writes are kept.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survives_suspended_peer() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let store = open(&path);
    let peer = PeerProcess::start("write", &path);
    let mut n_rejected = 0;
    for round in 0..12 {
        tokio::time::sleep(Duration::from_millis(10 + round)).await;
        peer.signal(Signal::STOP);
        let key = format!("/own/{round}");
        let write = try_put(&store, &key);
        // Long enough to distinguish a blocked write from a slow one.
        let result = tokio::time::timeout(Duration::from_secs(1), write).await;
        if result.is_err() {
            n_rejected += 1;
            let error = try_put(&store, &key).await;
            assert!(matches!(error, Err(Error::Unavailable { .. })), "{error:?}");
        }
        assert!(store.head().await.is_ok());
        peer.signal(Signal::CONT);
        put(&store, &key, "after").await;
        if n_rejected == 2 {
            break;
        }
    }
    println!("the child was suspended during a write {n_rejected} times");
    let output = peer.kill();
    let n_written = output.iter().filter(|line| line.starts_with("wrote ")).count();
    let page = store.list(ListQuery { prefix: "/child/", ..ListQuery::default() }).await;
    assert!(page.expect("list").rows.len() >= n_written);
}

async fn try_put(store: &SqliteStore, key: &str) -> Result<Outcome, Error> {
    let ops = vec![Op::Put { key: key.into(), value: "x".into(), lifetime: Lifetime::Forever }];
    store.commit(Txn { compares: Vec::new(), ops }).await
}

/// If history is compacted while a process is suspended, its watcher gets an error instead of
/// skipping events.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspended_watcher_detects_compaction() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("state.db");
    let store = open(&path);
    let peer = PeerProcess::start("watch", &path);
    assert_eq!(peer.line(), "watching");
    let seen = put(&store, "/a", "0").await;
    assert_eq!(peer.line(), format!("event {seen}"));
    peer.signal(Signal::STOP);
    let mut last = seen;
    for i in 0..50 {
        last = put(&store, "/a", &i.to_string()).await;
    }
    assert_eq!(store.compact(last).await.expect("compact"), last);
    put(&store, "/a", "after").await;
    peer.signal(Signal::CONT);
    let mut next = seen.next();
    loop {
        // Events that the child received before it was suspended come first.
        match &*peer.line() {
            "compacted" => break,
            line => assert_eq!(revision(line, "event "), Some(next)),
        }
        next = next.next();
    }
    assert!(next <= last, "the child unexpectedly received all events");
}

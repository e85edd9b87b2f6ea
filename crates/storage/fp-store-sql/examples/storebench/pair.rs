//! Measures watch lag between two processes: the time from the acknowledgement of a write until the
//! other process receives the event. Both use the host's monotonic clock.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Compare, Key, Store};
use rustix::time::{ClockId, clock_gettime};

use crate::store::{open, put};

/// The delay between the child's writes.
const PAUSE: Duration = Duration::from_millis(2);

/// The child process. Prints the revision and acknowledgement time of each write until stdout is
/// closed.
pub async fn write(dir: &Path) {
    let store = open(dir);
    let key = Key::from("/registry/core/configmaps/root/default/watched");
    let mut revision = put(&*store, &key, Compare::Absent(key.clone())).await;
    loop {
        revision = put(&*store, &key, Compare::At(key.clone(), revision)).await;
        if writeln!(std::io::stdout(), "{revision} {}", now_ns()).is_err() {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

pub async fn run(dir: &Path, time: Duration) {
    for busy in [false, true] {
        let dir = tempfile::tempdir_in(dir).expect("a temporary directory");
        lag(dir.path(), time, busy).await;
    }
}

/// Measures the lag. If `busy` is set, the watching process also writes as fast as it can.
async fn lag(dir: &Path, time: Duration, busy: bool) {
    let store = open(dir);
    let binary = std::env::current_exe().expect("the path of this binary");
    let mut child = Command::new(binary)
        .args([dir.as_os_str(), "0".as_ref(), "writer".as_ref()])
        .stdout(Stdio::piped())
        .spawn()
        .expect("run the writer");
    let output = child.stdout.take().expect("stdout is piped");
    let ack_times = std::thread::spawn(move || -> HashMap<i64, i64> {
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        let parse_line = |line: String| {
            let (at, ns) = line.split_once(' ')?;
            Some((at.parse().ok()?, ns.parse().ok()?))
        };
        lines.filter_map(parse_line).collect()
    });
    let writing = busy.then(|| {
        let store = store.clone();
        tokio::spawn(async move {
            let key = Key::from("/own");
            let (end, mut n) = (Instant::now() + time, 0);
            let mut revision = put(&*store, &key, Compare::Absent(key.clone())).await;
            while Instant::now() < end {
                revision = put(&*store, &key, Compare::At(key.clone(), revision)).await;
                n += 1;
            }
            n
        })
    });
    let mut seen = Vec::new();
    let mut watcher = store.watch("/registry/", Revision(2)).await.expect("watch");
    let watching = async {
        loop {
            let batch = watcher.next().await.expect("next");
            let now = now_ns();
            seen.extend(batch.events.iter().map(|event| (event.row.revision.0, now)));
        }
    };
    // The loop only ends by timing out.
    let _ = tokio::time::timeout(time, watching).await;
    child.kill().expect("kill the writer");
    child.wait().expect("wait for the writer");
    let ack_times = ack_times.join().expect("join the reader thread");
    let lag = seen.iter().filter_map(|(at, ns)| Some(ns - ack_times.get(at)?));
    let mut lag: Vec<_> = lag.map(|ns| ns.max(0) as f64 / 1e6).collect();
    lag.sort_by(f64::total_cmp);
    let percentile = |part: f64| lag[((lag.len() - 1) as f64 * part) as usize];
    let (p50, p99, max) = (percentile(0.5), percentile(0.99), percentile(1.0));
    let n_own = match writing {
        Some(writing) => writing.await.expect("join the writer"),
        None => 0,
    };
    println!(
        "watch lag between two processes: {} events, p50 {p50:.2} ms, p99 {p99:.2} ms, max \
         {max:.2} ms; {n_own} concurrent writes",
        lag.len()
    );
    store.close().await;
}

fn now_ns() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}

//! How late one process sees what another has committed: from the answer to the writer until the
//! watcher has the event. The clock is the host's monotonic one.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Compare, Key, Store};
use rustix::time::{ClockId, clock_gettime};

use crate::store::{open, put};

/// Between two writes of the one that is watched.
const PAUSE: Duration = Duration::from_millis(2);

/// Writes until nobody reads what it says: a revision, and when its write was answered.
pub async fn write(folder: &Path) {
    let store = open(folder);
    let key = Key::from("/registry/core/configmaps/root/default/watched");
    let mut at = put(&*store, &key, Compare::Absent(key.clone())).await;
    loop {
        at = put(&*store, &key, Compare::At(key.clone(), at)).await;
        if writeln!(std::io::stdout(), "{at} {}", now_ns()).is_err() {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

pub async fn run(folder: &Path, time: Duration) {
    for busy in [false, true] {
        let folder = tempfile::tempdir_in(folder).expect("a folder");
        lag(folder.path(), time, busy).await;
    }
}

/// With `busy` the one that watches writes as fast as it can, too.
async fn lag(folder: &Path, time: Duration, busy: bool) {
    let store = open(folder);
    let program = std::env::current_exe().expect("its own path");
    let mut child = Command::new(program)
        .args([folder.as_os_str(), "0".as_ref(), "writer".as_ref()])
        .stdout(Stdio::piped())
        .spawn()
        .expect("run the writer");
    let output = child.stdout.take().expect("it is piped");
    let answers = std::thread::spawn(move || -> HashMap<i64, i64> {
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        let pair = |line: String| {
            let (at, ns) = line.split_once(' ')?;
            Some((at.parse().ok()?, ns.parse().ok()?))
        };
        lines.filter_map(pair).collect()
    });
    let writing = busy.then(|| {
        let store = store.clone();
        tokio::spawn(async move {
            let key = Key::from("/own");
            let (end, mut n) = (Instant::now() + time, 0);
            let mut at = put(&*store, &key, Compare::Absent(key.clone())).await;
            while Instant::now() < end {
                at = put(&*store, &key, Compare::At(key.clone(), at)).await;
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
    // It ends with the time.
    let _ = tokio::time::timeout(time, watching).await;
    child.kill().expect("end the writer");
    child.wait().expect("wait for the writer");
    let answers = answers.join().expect("it reads to the end");
    let lag = seen.iter().filter_map(|(at, ns)| Some(ns - answers.get(at)?));
    let mut lag: Vec<_> = lag.map(|ns| ns.max(0) as f64 / 1e6).collect();
    lag.sort_by(f64::total_cmp);
    let at = |part: f64| lag[((lag.len() - 1) as f64 * part) as usize];
    let (p50, p99, max) = (at(0.5), at(0.99), at(1.0));
    let n_own = match writing {
        Some(writing) => writing.await.expect("the writer ends"),
        None => 0,
    };
    println!(
        "watch lag between two processes: {} events, p50 {p50:.2} ms, p99 {p99:.2} ms, max {max:.2} ms; {n_own} writes beside",
        lag.len()
    );
    store.close().await;
}

fn now_ns() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}

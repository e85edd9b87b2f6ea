//! Benchmarks the SQLite store.
//!
//! `cargo run --release -p fp-store-sql --example storebench [directory] [seconds] [pair|steady]`
//!
//! By default it measures writes per second and CPU time per write with 1, 8 and 16 callers. Each
//! caller creates keys with 1,000-byte values for half of the time and updates them for the other
//! half. It also measures the cost of `head` and `get`.
//!
//! - `pair` measures how long a process takes to see another's commits to the same file.
//! - `steady` measures the cost of compaction at 1,000 writes per second.
//!
//! The directory selects the disk. On a shared machine, only the CPU time per write is reliable.

mod pair;
mod steady;
mod store;

use std::path::Path;
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Compare, Key, Store};

use crate::store::{open, put};

const CALLERS: [usize; 3] = [1, 8, 16];

type WrittenKeys = Vec<(Key, Revision)>;

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let mut args = std::env::args().skip(1);
    let dir = args.next().unwrap_or_else(|| ".".into());
    let seconds = args.next().and_then(|text| text.parse().ok()).unwrap_or(2.0);
    let duration = Duration::from_secs_f64(seconds);
    match args.next().as_deref() {
        None => {}
        Some("pair") => return pair::run(Path::new(&dir), duration).await,
        Some("steady") => return steady::run(Path::new(&dir), duration).await,
        Some("writer") => return pair::write(Path::new(&dir)).await,
        Some(mode) => panic!("unknown mode {mode}"),
    }
    println!("callers  creates/s  CPU us each   updates/s  CPU us each");
    for n_callers in CALLERS {
        let dir = tempfile::tempdir_in(&dir).expect("a temporary directory");
        run(dir.path(), n_callers, Duration::from_secs_f64(seconds / 2.0)).await;
    }
}

async fn run(dir: &Path, n_callers: usize, duration: Duration) {
    let store = open(dir);
    let (creates, written) = measure(n_callers, |caller| {
        let store = store.clone();
        tokio::spawn(async move { create(&*store, caller, duration).await })
    })
    .await;
    let mut written = written.into_iter();
    let (updates, _) = measure(n_callers, |_| {
        let (store, written) =
            (store.clone(), written.next().expect("one list of keys per caller"));
        tokio::spawn(async move { update(&*store, written, duration).await })
    })
    .await;
    println!("{n_callers:7}  {creates}   {updates}");
    if n_callers == 1 {
        let head = cpu_micros_per_call(async || assert!(store.head().await.is_ok())).await;
        let get =
            cpu_micros_per_call(async || assert!(store.get("/a", Revision::ZERO).await.is_ok()))
                .await;
        println!("         head {head:.2} CPU us, get {get:.2} CPU us");
    }
    store.close().await;
}

async fn create(store: &dyn Store, caller: usize, duration: Duration) -> (usize, WrittenKeys) {
    let (start, mut written) = (Instant::now(), Vec::new());
    while start.elapsed() < duration {
        let n = written.len();
        let key = Key::from(format!("/registry/core/configmaps/root/default/{caller}-{n:08}"));
        let revision = put(store, &key, Compare::Absent(key.clone())).await;
        written.push((key, revision));
    }
    (written.len(), written)
}

async fn update(
    store: &dyn Store,
    mut written: WrittenKeys,
    duration: Duration,
) -> (usize, WrittenKeys) {
    let (start, mut n) = (Instant::now(), 0);
    while start.elapsed() < duration {
        let i = n % written.len();
        let (key, revision) = &mut written[i];
        *revision = put(store, key, Compare::At(key.clone(), *revision)).await;
        n += 1;
    }
    (n, written)
}

/// Runs the callers. Returns the formatted write rate and CPU time per write, and the keys that
/// each caller wrote.
async fn measure(
    n_callers: usize,
    call: impl FnMut(usize) -> tokio::task::JoinHandle<(usize, WrittenKeys)>,
) -> (String, Vec<WrittenKeys>) {
    let (start, cpu_before) = (Instant::now(), cpu_time());
    let callers: Vec<_> = (0..n_callers).map(call).collect();
    let (mut n_writes, mut written) = (0, Vec::new());
    for caller in callers {
        let (n, keys) = caller.await.expect("a caller does not panic");
        n_writes += n;
        written.push(keys);
    }
    let rate = n_writes as f64 / start.elapsed().as_secs_f64();
    let each_us = (cpu_time() - cpu_before).as_secs_f64() * 1e6 / n_writes as f64;
    (format!("{rate:9.0}  {each_us:11.1}"), written)
}

/// Measures the average CPU time of a call, in microseconds.
async fn cpu_micros_per_call(call: impl AsyncFn()) -> f64 {
    const CALLS: u32 = 20_000;
    let before = cpu_time();
    for _ in 0..CALLS {
        call().await;
    }
    (cpu_time() - before).as_secs_f64() * 1e6 / f64::from(CALLS)
}

/// Returns the user and system time of this process.
fn cpu_time() -> Duration {
    let spent = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(spent.tv_sec.unsigned_abs(), u32::try_from(spent.tv_nsec).unwrap_or(0))
}

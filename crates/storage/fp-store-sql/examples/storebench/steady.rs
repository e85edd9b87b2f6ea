//! Measures how compaction affects write latency and file size. Runs a steady load of updates
//! without compaction, and then on a new file with continuous compaction.

use std::path::Path;
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Compare, Key, Store};

use crate::store::{VALUE_BYTES, open_with, put};

const WRITES_PER_SEC: u32 = 1_000;
const KEYS: usize = 10_000;
const CALLERS: u32 = 8;
/// How often compaction runs, and how much history it keeps at least.
const RETENTION: Duration = Duration::from_secs(60);

pub async fn run(dir: &Path, time: Duration) {
    for (compacts, time) in [(false, time / 5), (true, time)] {
        let dir = tempfile::tempdir_in(dir).expect("a temporary directory");
        let path = dir.path();
        let store = open_with(path, compacts.then_some(RETENTION));
        let started = Instant::now();
        let callers = (0..CALLERS).map(|caller| {
            let store = store.clone();
            tokio::spawn(async move { update(&*store, caller, started, time).await })
        });
        let (mut latencies, mut wal_max) = (Vec::new(), 0);
        let waiting = futures_util::future::join_all(callers);
        tokio::pin!(waiting);
        let mut ticks = tokio::time::interval(Duration::from_millis(200));
        loop {
            tokio::select! {
                done = &mut waiting => {
                    done.into_iter().for_each(|result| latencies.extend(result.expect("no panic")));
                    break;
                }
                _ = ticks.tick() => wal_max = wal_max.max(file_size(&path.join("state.db-wal"))),
            }
        }
        latencies.sort_unstable();
        let percentile = |percent: usize| latencies[(latencies.len() - 1) * percent / 100];
        let rate = latencies.len() as f64 / started.elapsed().as_secs_f64();
        let behind =
            store.head().await.expect("head").0 - store.compacted().await.expect("compacted").0;
        // The expected size: live rows plus retained history, each with its current and previous
        // value.
        let kept = RETENTION.as_secs() as usize * WRITES_PER_SEC as usize;
        let expected_mib = ((KEYS + kept) * 2 * VALUE_BYTES) >> 20;
        println!(
            "compacts {compacts}: {rate:.0} writes/s for {:?}, p50 {:?} p99 {:?} max {:?}; \
             {behind} revisions kept; file {} MiB (live and window {expected_mib} MiB), WAL at \
             most {} MiB",
            started.elapsed(),
            percentile(50),
            percentile(99),
            percentile(100),
            file_size(&path.join("state.db")) >> 20,
            wal_max >> 20,
        );
        store.close().await;
    }
}

/// Runs one caller's share of the load, updating its keys in order on a fixed schedule. Returns the
/// latencies.
async fn update(store: &dyn Store, caller: u32, started: Instant, time: Duration) -> Vec<Duration> {
    let key =
        |n: usize| Key::from(format!("/registry/core/configmaps/root/default/{caller}-{n:06}"));
    let n_keys = KEYS / CALLERS as usize;
    let mut revisions = vec![Revision::ZERO; n_keys];
    let mut latencies = Vec::new();
    for n in 0.. {
        let due = started + Duration::from_secs(1) * CALLERS / WRITES_PER_SEC * n;
        if due > started + time {
            break;
        }
        tokio::time::sleep_until(due.into()).await;
        let index = n as usize % n_keys;
        let key = key(index);
        if revisions[index] == Revision::ZERO {
            let existing = store.get(&key, Revision::ZERO).await.expect("get");
            revisions[index] = existing.map_or(Revision::ZERO, |row| row.revision);
        }
        let compare = match revisions[index] {
            Revision::ZERO => Compare::Absent(key.clone()),
            at => Compare::At(key.clone(), at),
        };
        let start = Instant::now();
        revisions[index] = put(store, &key, compare).await;
        latencies.push(start.elapsed());
    }
    latencies
}

fn file_size(path: &Path) -> u64 {
    std::fs::metadata(path).map_or(0, |metadata| metadata.len())
}

//! A steady load of updates, first while nothing is compacted and then, on a new file, while
//! history is compacted all the time: what it costs those who write, and what becomes of the file.

use std::path::Path;
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Compare, Key, Store};

use crate::store::{VALUE_BYTES, open_with, put};

const WRITES_PER_SEC: u32 = 1_000;
const KEYS: usize = 10_000;
const CALLERS: u32 = 8;
/// What compaction keeps, and how often it looks.
const KEEP: Duration = Duration::from_secs(60);

pub async fn run(folder: &Path, time: Duration) {
    for (compacts, time) in [(false, time / 5), (true, time)] {
        let folder = tempfile::tempdir_in(folder).expect("a folder");
        let path = folder.path();
        let store = open_with(path, compacts.then_some(KEEP / 2), KEEP);
        let began = Instant::now();
        let callers = (0..CALLERS).map(|caller| {
            let store = store.clone();
            tokio::spawn(async move { update(&*store, caller, began, time).await })
        });
        let (mut took, mut wal_max) = (Vec::new(), 0);
        let waiting = futures_util::future::join_all(callers);
        tokio::pin!(waiting);
        let mut looks = tokio::time::interval(Duration::from_millis(200));
        loop {
            tokio::select! {
                done = &mut waiting => {
                    done.into_iter().for_each(|of_one| took.extend(of_one.expect("no panic")));
                    break;
                }
                _ = looks.tick() => wal_max = wal_max.max(bytes_of(&path.join("state.db-wal"))),
            }
        }
        took.sort_unstable();
        let at = |percent: usize| took[(took.len() - 1) * percent / 100];
        let rate = took.len() as f64 / began.elapsed().as_secs_f64();
        let behind = store.head().await.expect("head").0 - store.compacted().await.expect("it").0;
        // Live rows, and the window that is kept, each row with its value and the one before.
        let kept = KEEP.as_secs() as usize * WRITES_PER_SEC as usize;
        let wanted_mib = ((KEYS + kept) * 2 * VALUE_BYTES) >> 20;
        println!(
            "compacts {compacts}: {rate:.0} writes/s for {:?}, p50 {:?} p99 {:?} most {:?}; \
             {behind} revisions kept; file {} MiB (live and window {wanted_mib} MiB), WAL at most {} MiB",
            began.elapsed(),
            at(50),
            at(99),
            at(100),
            bytes_of(&path.join("state.db")) >> 20,
            wal_max >> 20,
        );
        store.close().await;
    }
}

/// Its share of the load: one key after the other, each at its time.
async fn update(store: &dyn Store, caller: u32, began: Instant, time: Duration) -> Vec<Duration> {
    let key =
        |n: usize| Key::from(format!("/registry/core/configmaps/root/default/{caller}-{n:06}"));
    let n_keys = KEYS / CALLERS as usize;
    let mut revisions = vec![Revision::ZERO; n_keys];
    let mut took = Vec::new();
    for n in 0.. {
        let due = began + Duration::from_secs(1) * CALLERS / WRITES_PER_SEC * n;
        if due > began + time {
            break;
        }
        tokio::time::sleep_until(due.into()).await;
        let place = n as usize % n_keys;
        let key = key(place);
        if revisions[place] == Revision::ZERO {
            let there = store.get(&key, Revision::ZERO).await.expect("get");
            revisions[place] = there.map_or(Revision::ZERO, |row| row.revision);
        }
        let compare = match revisions[place] {
            Revision::ZERO => Compare::Absent(key.clone()),
            at => Compare::At(key.clone(), at),
        };
        let start = Instant::now();
        revisions[place] = put(store, &key, compare).await;
        took.push(start.elapsed());
    }
    took
}

fn bytes_of(path: &Path) -> u64 {
    std::fs::metadata(path).map_or(0, |about| about.len())
}

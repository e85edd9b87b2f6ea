//! Ids that come late or never, under load: who watches misses nothing, and waits only for a writer
//! that stands still with an id in its hands. `GAP_SECS` says for how long (3 by default).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use fp_base::Revision;
use fp_store::Watcher;
use parking_lot::Mutex;
use test_servers::postgres;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::beside::{execute, insert};
use crate::{PATIENCE, open, put, raw, watch};

/// 500 writes a second of all together.
const OURS: usize = 4;
const OURS_EVERY: Duration = Duration::from_millis(10);
const BESIDE: usize = 2;
const BESIDE_EVERY: Duration = Duration::from_millis(20);
/// Of ten inserts of the programs beside us so many are rolled back.
const FAILING_OF_TEN: usize = 3;
const STALL: Duration = Duration::from_secs(2);

/// When each write was acknowledged.
type Written = Arc<Mutex<HashMap<String, Instant>>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gaps_lose_nothing_and_hold_up_little() {
    let secs = std::env::var("GAP_SECS").ok().map_or(3, |n| n.parse().expect("a number"));
    let url = postgres::fresh_database();
    let (store, other) = (open(&url).await, open(&url).await);
    let start = put(&store, "/start", "").await;
    let mut watcher = watch(&other, start.next()).await;
    let written = Written::default();
    let end = Instant::now() + Duration::from_secs(secs);
    let mut tasks = Vec::new();
    for task in 0..OURS {
        let (store, written) = (store.clone(), written.clone());
        tasks.push(tokio::spawn(async move {
            let mut ticks = interval(OURS_EVERY);
            for n in 0.. {
                ticks.tick().await;
                if Instant::now() > end {
                    break;
                }
                let key = format!("/ours/{task}/{n}");
                put(&store, &key, "x").await;
                written.lock().insert(key, Instant::now());
            }
        }));
    }
    for task in 0..BESIDE {
        let (client, written) = (raw(&url).await, written.clone());
        tasks.push(tokio::spawn(async move {
            let mut ticks = interval(BESIDE_EVERY);
            for n in 0.. {
                ticks.tick().await;
                if Instant::now() > end {
                    break;
                }
                let key = format!("/beside/{task}/{n}");
                execute(&client, "BEGIN").await;
                insert(&client, &key).await;
                if n % 10 < FAILING_OF_TEN {
                    execute(&client, "ROLLBACK").await;
                } else {
                    execute(&client, "COMMIT").await;
                    written.lock().insert(key, Instant::now());
                }
            }
        }));
    }
    let odd = raw(&url).await;
    let stalled = tokio::spawn({
        let written = written.clone();
        async move {
            sleep(Duration::from_secs(secs) / 6).await;
            let jump = "SELECT setval('kine_id_seq', last_value + 1000000) FROM kine_id_seq";
            execute(&odd, jump).await;
            sleep(Duration::from_secs(secs) / 6).await;
            let began = Instant::now();
            execute(&odd, "BEGIN").await;
            insert(&odd, "/stalled").await;
            sleep(STALL).await;
            execute(&odd, "COMMIT").await;
            written.lock().insert("/stalled".to_owned(), Instant::now());
            (began, Instant::now())
        }
    });
    let seen = tokio::spawn(async move { see(&mut *watcher).await });
    for task in tasks {
        task.await.expect("a writer ends");
    }
    let (began, ended) = stalled.await.expect("the stalled one ends");
    put(&store, "/end", "").await;
    let seen = seen.await.expect("the watch goes on");
    let written = written.lock().clone();
    assert_eq!(seen.len(), written.len(), "each once, and no other");
    let mut lags: Vec<Duration> = Vec::new();
    for (key, acknowledged) in written.iter() {
        let seen = *seen.get(key).unwrap_or_else(|| panic!("{key} is missed"));
        if *acknowledged < began || *acknowledged > ended + OURS_EVERY {
            lags.push(seen.saturating_duration_since(*acknowledged));
        }
    }
    lags.sort_unstable();
    let at = |percent: usize| lags[(lags.len() - 1) * percent / 100];
    println!(
        "{} writes in {secs} s, lag of a watch through another store p50 {:?}, p99 {:?}, most {:?}",
        written.len(),
        at(50),
        at(99),
        at(100)
    );
    let n_rows = raw(&url).await.query_one("SELECT count(*) FROM kine", &[]).await.expect("count");
    let others = ["the compact row", "/start", "/end"].len();
    assert_eq!(n_rows.get::<_, i64>(0), (written.len() + others) as i64, "no row fills a gap");
}

/// When each key was seen, up to `/end`. A key that comes twice is a fault, as is order.
async fn see(watcher: &mut dyn Watcher) -> HashMap<String, Instant> {
    let mut seen = HashMap::new();
    let mut last = Revision::ZERO;
    loop {
        let batch = timeout(PATIENCE, watcher.next()).await.expect("in time").expect("a batch");
        for event in batch.events {
            assert!(event.row.revision > last, "{} after {last}", event.row.revision);
            last = event.row.revision;
            if &*event.row.key == "/end" {
                return seen;
            }
            let before = seen.insert(event.row.key.to_string(), Instant::now());
            assert!(before.is_none(), "{} twice", event.row.key);
        }
    }
}

//! A load test with ids that are committed late or never. Watchers must miss nothing, and only wait
//! for a stalled writer that holds an id. `GAP_SECS` sets the duration (default 3).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use fp_base::Revision;
use fp_store::Watcher;
use parking_lot::Mutex;
use test_servers::postgres;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::peers::{execute, insert};
use crate::{TIMEOUT, open, put, raw_client, watch};

/// Together, all writers attempt 500 writes per second.
const STORE_WRITERS: usize = 4;
const STORE_INTERVAL: Duration = Duration::from_millis(10);
const EXTERNAL_WRITERS: usize = 2;
const EXTERNAL_INTERVAL: Duration = Duration::from_millis(20);
/// How many out of ten external inserts are rolled back.
const ROLLBACKS_PER_TEN: usize = 3;
const STALL: Duration = Duration::from_secs(2);

/// When each write was acknowledged.
type AckTimes = Arc<Mutex<HashMap<String, Instant>>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gaps_lose_no_events_under_load() {
    let secs = std::env::var("GAP_SECS").ok().map_or(3, |n| n.parse().expect("a number"));
    let url = postgres::fresh_database();
    let (store, other) = (open(&url).await, open(&url).await);
    let start = put(&store, "/start", "").await;
    let mut watcher = watch(&other, start.next()).await;
    let written = AckTimes::default();
    let end = Instant::now() + Duration::from_secs(secs);
    let mut tasks = Vec::new();
    for task in 0..STORE_WRITERS {
        let (store, written) = (store.clone(), written.clone());
        tasks.push(tokio::spawn(async move {
            let mut ticks = interval(STORE_INTERVAL);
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
    for task in 0..EXTERNAL_WRITERS {
        let (client, written) = (raw_client(&url).await, written.clone());
        tasks.push(tokio::spawn(async move {
            let mut ticks = interval(EXTERNAL_INTERVAL);
            for n in 0.. {
                ticks.tick().await;
                if Instant::now() > end {
                    break;
                }
                let key = format!("/beside/{task}/{n}");
                execute(&client, "BEGIN").await;
                insert(&client, &key).await;
                if n % 10 < ROLLBACKS_PER_TEN {
                    execute(&client, "ROLLBACK").await;
                } else {
                    execute(&client, "COMMIT").await;
                    written.lock().insert(key, Instant::now());
                }
            }
        }));
    }
    let stalling_client = raw_client(&url).await;
    let stalled = tokio::spawn({
        let written = written.clone();
        async move {
            sleep(Duration::from_secs(secs) / 6).await;
            let jump = "SELECT setval('kine_id_seq', last_value + 1000000) FROM kine_id_seq";
            execute(&stalling_client, jump).await;
            sleep(Duration::from_secs(secs) / 6).await;
            let started = Instant::now();
            execute(&stalling_client, "BEGIN").await;
            insert(&stalling_client, "/stalled").await;
            sleep(STALL).await;
            execute(&stalling_client, "COMMIT").await;
            written.lock().insert("/stalled".to_owned(), Instant::now());
            (started, Instant::now())
        }
    });
    let seen = tokio::spawn(async move { record_arrivals(&mut *watcher).await });
    for task in tasks {
        task.await.expect("join the writer");
    }
    let (started, ended) = stalled.await.expect("join the stalled writer");
    put(&store, "/end", "").await;
    let seen = seen.await.expect("join the watcher");
    let written = written.lock().clone();
    assert_eq!(seen.len(), written.len(), "one event per write");
    let mut lags: Vec<Duration> = Vec::new();
    for (key, acknowledged) in written.iter() {
        let seen = *seen.get(key).unwrap_or_else(|| panic!("the watcher missed {key}"));
        if *acknowledged < started || *acknowledged > ended + STORE_INTERVAL {
            lags.push(seen.saturating_duration_since(*acknowledged));
        }
    }
    lags.sort_unstable();
    let percentile = |percent: usize| lags[(lags.len() - 1) * percent / 100];
    println!(
        "{} writes in {secs} s, watch lag on another store: p50 {:?}, p99 {:?}, max {:?}",
        written.len(),
        percentile(50),
        percentile(99),
        percentile(100)
    );
    let n_rows =
        raw_client(&url).await.query_one("SELECT count(*) FROM kine", &[]).await.expect("count");
    let others = ["the compact row", "/start", "/end"].len();
    assert_eq!(
        n_rows.get::<_, i64>(0),
        (written.len() + others) as i64,
        "there must be no gap rows"
    );
}

/// Returns the arrival time of each key until `/end`. Panics on duplicate or out-of-order events.
async fn record_arrivals(watcher: &mut dyn Watcher) -> HashMap<String, Instant> {
    let mut seen = HashMap::new();
    let mut last = Revision::ZERO;
    loop {
        let batch = timeout(TIMEOUT, watcher.next())
            .await
            .expect("the watcher should return in time")
            .expect("a batch");
        for event in batch.events {
            assert!(event.row.revision > last, "{} after {last}", event.row.revision);
            last = event.row.revision;
            if &*event.row.key == "/end" {
                return seen;
            }
            let before = seen.insert(event.row.key.to_string(), Instant::now());
            assert!(before.is_none(), "{} was delivered twice", event.row.key);
        }
    }
}

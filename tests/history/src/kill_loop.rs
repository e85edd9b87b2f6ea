//! Repeatedly kills a process with a large store. Checks that no acknowledged write is lost, and
//! measures the recovery time.

use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use fp_store::{Lifetime, Op, Txn};
use tokio::time::sleep;

use crate::check::check;
use crate::model;
use crate::record::{Recorder, SharedBuffer, monotonic_us};
use crate::rng::Rng;
use crate::site::{self, Backend, Requirement, Site};
use crate::worker::{Job, Worker};

/// After this many kills, the history is checked and a new one starts.
const KILLS_PER_HISTORY: u64 = 40;
const FILL_VALUE_BYTES: usize = 4 << 10;
const FILL_OPS_PER_TXN: usize = 500;

/// Runs the loop and prints the number of kills and the recovery times. Returns `true` if there
/// were no violations.
pub async fn run(backend: Backend, secs: u64, fill_mib: u64) -> Result<bool> {
    if !matches!(backend, Backend::Sqlite | Backend::Postgres) {
        bail!("kill-loop only supports the sqlite and postgres backends");
    }
    let end = Instant::now() + Duration::from_secs(secs);
    let (mut recovery_times, mut n_calls, mut n_violations) = (Vec::new(), 0, 0);
    let site = Site::new(backend, 2, None, Requirement::Nothing).await?;
    fill(&site, fill_mib).await?;
    let mut rng = Rng::new(secs);
    let mut number = 0;
    while Instant::now() < end {
        let lines = SharedBuffer::default();
        let recorder = Arc::new(Recorder::new(Box::new(lines.clone()), monotonic_us(), 1));
        clear(&site, &recorder).await?;
        for n in 0..=KILLS_PER_HISTORY {
            number += 1;
            let job = Job {
                backend,
                address: site.address.lock().clone(),
                ring_bytes_max: 1 << 20,
                seed: number,
                start_us: recorder.start_us(),
                number,
                scoped: true,
            };
            let (worker, took) = Worker::start(&job, recorder.clone()).await?;
            if n > 0 {
                recorder.mark("ready");
                recovery_times.push(took);
            }
            sleep(Duration::from_millis(rng.between(200, 2_500))).await;
            if n == KILLS_PER_HISTORY || Instant::now() >= end {
                worker.finish().await?;
                break;
            }
            recorder.mark("away");
            worker.kill().await?;
        }
        let text = lines.text();
        let history = model::parse(&text)?;
        let violations = check(&history);
        n_calls += history.calls.len();
        n_violations += violations.len();
        if let Some(first) = violations.first() {
            let path = std::env::temp_dir().join(format!("history-kill-{number}.txt"));
            std::fs::write(&path, &text).context("write the history")?;
            println!("{:?}: {}; the history is in {}", first.property, first.text, path.display());
        }
    }
    recovery_times.sort_unstable();
    let quantile = |fraction: f64| {
        let index = (recovery_times.len() as f64 * fraction) as usize;
        recovery_times
            .get(index.min(recovery_times.len().saturating_sub(1)))
            .copied()
            .unwrap_or_default()
    };
    println!(
        "{}: {} kills on {fill_mib} MiB, {n_calls} calls, {n_violations} violations; recovery \
         time p50 {:?} p99 {:?} max {:?}",
        backend.name(),
        recovery_times.len(),
        quantile(0.5),
        quantile(0.99),
        quantile(1.0)
    );
    Ok(n_violations == 0)
}

/// Fills the store with `mib` MiB of keys outside the clients' prefix.
async fn fill(site: &Site, mib: u64) -> Result<()> {
    if mib == 0 {
        return Ok(());
    }
    let store = site.open().await?;
    let n = (mib << 20) as usize / FILL_VALUE_BYTES;
    let value = Bytes::from(vec![b'f'; FILL_VALUE_BYTES]);
    let keys: Vec<usize> = (0..n).collect();
    for keys in keys.chunks(FILL_OPS_PER_TXN) {
        let put = |n: &usize| Op::Put {
            key: format!("/fill/{n}").into(),
            value: value.clone(),
            lifetime: Lifetime::Forever,
        };
        let txn = Txn { compares: Vec::new(), ops: keys.iter().map(put).collect() };
        store.commit(txn).await.context("fill the store")?;
    }
    store.close().await;
    std::io::stdout().flush().context("flush")?;
    Ok(())
}

/// Deletes the clients' keys and compacts, so that the next history starts from an empty state.
async fn clear(site: &Site, recorder: &Recorder) -> Result<()> {
    let address = site.address.lock().clone();
    let store = site::open(site.backend, &address, 1 << 20).await?;
    let query = fp_store::ListQuery { prefix: crate::drive::PREFIX, ..Default::default() };
    let page = store.list(query).await?;
    if !page.rows.is_empty() {
        let ops = page.rows.into_iter().map(|row| Op::Delete { key: row.key }).collect();
        store.commit(Txn { compares: Vec::new(), ops }).await?;
    }
    let head = store.head().await?;
    let id = recorder.begin("call", format_args!("compact {head}"));
    let compacted = store.compact(head).await?;
    recorder.append("back", id, format_args!("at {compacted}"));
    store.close().await;
    Ok(())
}

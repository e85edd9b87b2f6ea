//! Kills of the live slot beside a warm standby: the front notices and fails over by itself.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use fp_front::{Kind, SlotName};
use futures_util::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ObjectMeta, PostParams, WatchParams};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connect::Connect;
use crate::figures::{Spread, spread};
use crate::site::{Programs, Site};

/// Within this time a write must succeed again.
const SERVING_WITHIN: Duration = Duration::from_secs(1);
/// Within this time every watch must have ended.
const TOLD_WITHIN: Duration = Duration::from_millis(100);
/// When waiting is given up.
const PATIENCE: Duration = Duration::from_secs(60);
const TRY_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(5);

/// What came of the kills. Times are milliseconds since the kill.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Kills {
    kills: u32,
    /// Until a write on a new connection succeeded.
    serving: Spread,
    /// Until a watch ended.
    told: Spread,
    late_serving: usize,
    late_told: usize,
    /// Tries on new connections that failed.
    failed_tries: u32,
}

impl Kills {
    pub fn is_clean(&self) -> bool {
        self.late_serving + self.late_told == 0
    }

    pub fn table(&self) -> String {
        let Self { kills, serving, told, late_serving, late_told, failed_tries } = self;
        let times =
            |s: &Spread| format!("p50 {:.1} ms, p99 {:.1} ms, most {:.1} ms", s.p50, s.p99, s.max);
        format!(
            "{kills} kills of the live slot\n\
             a write succeeds again: {}; {late_serving} later than {SERVING_WITHIN:?}; {failed_tries} tries failed\n\
             {} watches ended: {}; {late_told} later than {TOLD_WITHIN:?}\n",
            times(serving),
            told.n,
            times(told),
        )
    }
}

pub async fn run(folder: &Path, programs: Programs, times: u32, watches: u32) -> Result<Kills> {
    let mut site = Site::start(folder, programs).await?;
    site.roll(Kind::Ferroplane, &Default::default()).await.context("start the slots")?;
    let kubeconfig = site.kubeconfig();
    let (mut serving, mut told, mut failed_tries) = (Vec::new(), Vec::new(), 0);
    for n in 0..times {
        let live =
            timeout(PATIENCE, await_standby(&site)).await.context("there is no standby")??;
        let open = watch(&kubeconfig, watches).await?;
        let killed = Instant::now();
        site.kill(&live)?;
        let (again, failed) = serve_again(&kubeconfig, n, killed).await?;
        let ended = timeout(PATIENCE, open.join_all()).await.context("a watch does not end")?;
        serving.push(again);
        told.extend(ended.iter().map(|at| at.saturating_duration_since(killed)));
        failed_tries += failed;
        let latest = told.iter().rev().take(ended.len()).max().copied().unwrap_or_default();
        eprintln!("kill {} of {times}: serving after {again:?}, told after {latest:?}", n + 1);
    }
    let late = |all: &[Duration], limit| all.iter().filter(|time| **time > limit).count();
    let micros = |all: Vec<Duration>| spread(all.iter().map(|d| d.as_micros() as i64).collect());
    Ok(Kills {
        kills: times,
        late_serving: late(&serving, SERVING_WITHIN),
        late_told: late(&told, TOLD_WITHIN),
        serving: micros(serving),
        told: micros(told),
        failed_tries,
    })
}

/// Waits until the supervisor has restarted the slot that was killed. Returns the live slot.
async fn await_standby(site: &Site) -> Result<SlotName> {
    loop {
        // Kills that follow each other closely would look like a crash loop.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = site.control.status().await?;
        if let Some(standby) = status.standby.and_then(|slot| status.slots.get(&slot))
            && tokio::net::TcpStream::connect(standby.address).await.is_ok()
        {
            return status.live.context("no slot is live");
        }
    }
}

/// Opens watches, half of them over HTTP/1.1; each task answers when its watch has ended.
async fn watch(kubeconfig: &Path, n: u32) -> Result<JoinSet<Instant>> {
    let connects = [Connect::new(kubeconfig, false).await?, Connect::new(kubeconfig, true).await?];
    let mut all = JoinSet::new();
    for connect in connects.iter().cycle().take(n as usize) {
        let api: Api<ConfigMap> = Api::namespaced(connect.workspace("root", None)?, "default");
        let mut events = api.watch(&WatchParams::default(), "0").await?.boxed();
        all.spawn(async move {
            while let Some(Ok(_)) = events.next().await {}
            Instant::now()
        });
    }
    Ok(all)
}

/// Writes on a new connection each time until it succeeds: how long after the kill that was, and
/// how many tries had failed.
async fn serve_again(kubeconfig: &Path, n: u32, killed: Instant) -> Result<(Duration, u32)> {
    let metadata =
        ObjectMeta { generate_name: Some(format!("kill-{n}-")), ..ObjectMeta::default() };
    let object = ConfigMap { metadata, ..ConfigMap::default() };
    for failed in 0.. {
        let connect = Connect::new(kubeconfig, true).await?;
        let api: Api<ConfigMap> = Api::namespaced(connect.workspace("root", None)?, "default");
        let params = PostParams::default();
        if let Ok(Ok(_)) = timeout(TRY_TIMEOUT, api.create(&params, &object)).await {
            return Ok((killed.elapsed(), failed));
        }
        if killed.elapsed() > PATIENCE {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    bail!("nobody serves {PATIENCE:?} after a kill")
}

//! Repeatedly kills the live slot and measures how quickly the front fails over to the standby.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use fp_front::{ServerKind, SlotName};
use futures_util::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ObjectMeta, PostParams, WatchParams};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::client_factory::ClientFactory;
use crate::deployment::{Deployment, DeploymentConfig};
use crate::figures::{Percentiles, percentiles};

/// Writes must succeed again within this time after a kill.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(1);
/// All watches must be closed within this time after a kill.
const WATCH_CLOSE_TIME_MAX: Duration = Duration::from_millis(100);
/// The run is aborted if any wait takes longer than this.
const TIMEOUT: Duration = Duration::from_secs(60);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// The results of a run. Times are in milliseconds since the kill.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KillStats {
    kills: u32,
    /// The time until a write on a new connection succeeded.
    serving: Percentiles,
    /// The time until each watch was closed.
    closed: Percentiles,
    late_serving: usize,
    late_closed: usize,
    /// The number of failed write attempts.
    failed_tries: u32,
}

impl KillStats {
    pub fn is_clean(&self) -> bool {
        self.late_serving + self.late_closed == 0
    }

    pub fn table(&self) -> String {
        let Self { kills, serving, closed, late_serving, late_closed, failed_tries } = self;
        let times = |s: &Percentiles| {
            format!("p50 {:.1} ms, p99 {:.1} ms, max {:.1} ms", s.p50, s.p99, s.max)
        };
        format!(
            "{kills} kills of the live slot\n\
             a write succeeds again: {}; {late_serving} later than {RECOVERY_TIME_MAX:?}; {failed_tries} tries failed\n\
             {} watches ended: {}; {late_closed} later than {WATCH_CLOSE_TIME_MAX:?}\n",
            times(serving),
            closed.n,
            times(closed),
        )
    }
}

pub async fn run(
    dir: &Path,
    config: DeploymentConfig,
    times: u32,
    watches: u32,
) -> Result<KillStats> {
    let mut deployment = Deployment::start(dir, config).await?;
    deployment
        .roll(ServerKind::Ferroplane, &Default::default())
        .await
        .context("start the slots")?;
    let kubeconfig = deployment.kubeconfig();
    let (mut serving, mut close_times, mut failed_tries) = (Vec::new(), Vec::new(), 0);
    for n in 0..times {
        let live =
            timeout(TIMEOUT, await_standby(&deployment)).await.context("there is no standby")??;
        let open = open_watches(&kubeconfig, watches).await?;
        let killed = Instant::now();
        deployment.kill(&live)?;
        let (recovery_time, failed) = await_recovery(&kubeconfig, n, killed).await?;
        let ended = timeout(TIMEOUT, open.join_all()).await.context("a watch was not closed")?;
        serving.push(recovery_time);
        close_times.extend(ended.iter().map(|at| at.saturating_duration_since(killed)));
        failed_tries += failed;
        let latest = close_times.iter().rev().take(ended.len()).max().copied().unwrap_or_default();
        eprintln!(
            "kill {} of {times}: serving after {recovery_time:?}, watches closed after {latest:?}",
            n + 1
        );
    }
    let late = |all: &[Duration], limit| all.iter().filter(|time| **time > limit).count();
    let micros =
        |all: Vec<Duration>| percentiles(all.iter().map(|d| d.as_micros() as i64).collect());
    Ok(KillStats {
        kills: times,
        late_serving: late(&serving, RECOVERY_TIME_MAX),
        late_closed: late(&close_times, WATCH_CLOSE_TIME_MAX),
        serving: micros(serving),
        closed: micros(close_times),
        failed_tries,
    })
}

/// Waits until the supervisor has restarted the slot that was killed. Returns the live slot.
async fn await_standby(deployment: &Deployment) -> Result<SlotName> {
    loop {
        // Kills that follow each other closely would look like a crash loop.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = deployment.control.status().await?;
        if let Some(standby) = status.standby.and_then(|slot| status.slots.get(&slot))
            && tokio::net::TcpStream::connect(standby.address).await.is_ok()
        {
            return status.live.context("no slot is live");
        }
    }
}

/// Opens `n` watches, half of them over HTTP/1.1. Each task returns the time at which its watch was
/// closed.
async fn open_watches(kubeconfig: &Path, n: u32) -> Result<JoinSet<Instant>> {
    let factories =
        [ClientFactory::new(kubeconfig, false).await?, ClientFactory::new(kubeconfig, true).await?];
    let mut all = JoinSet::new();
    for factory in factories.iter().cycle().take(n as usize) {
        let api: Api<ConfigMap> = Api::namespaced(factory.workspace("root", None)?, "default");
        let mut events = api.watch(&WatchParams::default(), "0").await?.boxed();
        all.spawn(async move {
            while let Some(Ok(_)) = events.next().await {}
            Instant::now()
        });
    }
    Ok(all)
}

/// Retries a write on new connections until it succeeds. Returns the time since the kill and the
/// number of failed attempts.
async fn await_recovery(kubeconfig: &Path, n: u32, killed: Instant) -> Result<(Duration, u32)> {
    let metadata =
        ObjectMeta { generate_name: Some(format!("kill-{n}-")), ..ObjectMeta::default() };
    let object = ConfigMap { metadata, ..ConfigMap::default() };
    for failed in 0.. {
        let factory = ClientFactory::new(kubeconfig, true).await?;
        let api: Api<ConfigMap> = Api::namespaced(factory.workspace("root", None)?, "default");
        let params = PostParams::default();
        if let Ok(Ok(_)) = timeout(ATTEMPT_TIMEOUT, api.create(&params, &object)).await {
            return Ok((killed.elapsed(), failed));
        }
        if killed.elapsed() > TIMEOUT {
            break;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    bail!("writes still fail {TIMEOUT:?} after a kill")
}

//! Runs a series of rolls under load.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use fp_front::control::Client as Control;
use fp_front::{ServerKind, SlotName};
use tokio::sync::watch;

use crate::client_factory::ClientFactory;
use crate::clients::{Clients, Route, Workload};
use crate::deployment::{Deployment, DeploymentConfig, POLL_INTERVAL};
use crate::figures::{RunStats, Swap, compute_stats};
use crate::kubeconfig;
use crate::pauses::PauseMonitor;
use crate::prober::Prober;
use crate::records::now;
use crate::setup;
use crate::writers::Writers;

/// How long to wait for clients to disconnect from the old slot. After that the swap counts as
/// finished, and the slot exits in the background.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to keep probing the controllers after the old slot has drained.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// The flags that configure the load.
#[derive(Args, Clone, Debug)]
pub struct LoadArgs {
    /// Requests per second, half of which are writes
    #[arg(long, default_value_t = 200)]
    pub rate: u32,
    #[arg(long, default_value_t = 500)]
    pub informers: u32,
    #[arg(long, default_value_t = 10)]
    pub workspaces: u32,
    /// Namespaces in each workspace
    #[arg(long, default_value_t = 5)]
    pub namespaces: u32,
    /// Seconds of steady load before the first swap and after each swap
    #[arg(long, default_value_t = 5)]
    pub secs_between: u64,
    /// Milliseconds between the probe workspaces that measure controller pauses during a swap
    #[arg(long, default_value_t = 50)]
    pub probe_ms: u64,
    /// Runs every client a second time, through Caddy with deploy/caddy/front.Caddyfile
    #[arg(long)]
    pub caddy: bool,
}

/// Starts a slot of the first kind, then rolls to each remaining kind in turn.
pub async fn run(
    label: &str,
    dir: &Path,
    config: DeploymentConfig,
    kinds: &[ServerKind],
    load: &LoadArgs,
) -> Result<RunStats> {
    let (first, others) = kinds.split_first().context("no slot to start")?;
    let mut deployment = Deployment::start(dir, config).await?;
    deployment.roll(*first, &watch::Sender::default()).await.context("start the first slot")?;
    let mut routes = Vec::new();
    let caddy = if load.caddy { Some(("-caddy", deployment.start_caddy().await?)) } else { None };
    for (suffix, address) in [("", deployment.address)].into_iter().chain(caddy) {
        let kubeconfig =
            kubeconfig::copy(&deployment.kubeconfig(), address, kinds.contains(&ServerKind::Kcp))?;
        routes.push(Route { suffix, address, kubeconfig });
    }
    let factory = ClientFactory::new(&routes[0].kubeconfig, false).await?;
    let workspaces = setup::create_workspaces(&factory, load.workspaces, load.namespaces).await?;
    let probes = setup::create_workspace(&factory, "probes").await?;

    let workload = Workload {
        routes: &routes,
        workspaces: &workspaces,
        n_namespaces: load.namespaces,
        n_informers: load.informers,
        rate: load.rate,
    };
    let clients = Clients::start(&workload).await.context("start the clients")?;
    let mut writers = Writers::default();
    routes.iter().try_for_each(|route| writers.start(route, &deployment.certificate()))?;
    let pauses = PauseMonitor::start();
    let between = Duration::from_secs(load.secs_between);
    tokio::time::sleep(between).await;
    let mut swaps = Vec::new();
    for (n, kind) in (1..).zip(others) {
        let interval = Duration::from_millis(load.probe_ms);
        let probe_config =
            ProbeConfig { factory: &factory, parent: &probes, interval, name: format!("p{n}") };
        let swap = swap(&mut deployment, *kind, probe_config).await;
        let swap = swap.with_context(|| format!("swap {n} of {}", others.len()))?;
        let longest = swap.waits.iter().max().map_or(0, Duration::as_millis);
        let took = (swap.ended - swap.started) / 1000;
        eprintln!("swap {n} of {}: {took} ms, controllers paused {longest} ms", others.len());
        swaps.push(swap);
        tokio::time::sleep(between).await;
    }
    let own_pause_ms = pauses.longest().as_secs_f64() * 1000.0;
    let reports = [writers.finish().await?, clients.finish().await?].concat();
    Ok(RunStats { own_pause_ms, ..compute_stats(label, &reports, &swaps) })
}

struct ProbeConfig<'a> {
    factory: &'a ClientFactory,
    parent: &'a str,
    interval: Duration,
    name: String,
}

/// Runs one roll, and waits until the old slot has drained and all probes are ready.
async fn swap(
    deployment: &mut Deployment,
    kind: ServerKind,
    probe_config: ProbeConfig<'_>,
) -> Result<Swap> {
    let ProbeConfig { factory, parent, interval, name } = probe_config;
    let (old, old_address) = deployment.live().await?;
    // The roll borrows the deployment mutably, so query the front through a separate handle.
    let front = deployment.control.clone();
    let started = now();
    let (step_tx, mut step) = watch::channel(String::new());
    let rolled = deployment.roll(kind, &step_tx);
    let probed = async {
        let direct = factory.for_address(old_address)?;
        let prober = Prober::prepare(factory, &direct, parent, interval, name).await?;
        // Don't probe before the flip. That could delay the roll's own probe workspace, which has a
        // ten-second timeout.
        if step.wait_for(|step| step == "flip").await.is_err() {
            bail!("the roll exited before the flip");
        }
        let new_address = wait_for_flip(&front, &old).await?;
        let prober = prober.begin(&factory.for_address(new_address)?).await?;
        wait_until_drained(&front, &old).await?;
        let ended = now();
        tokio::time::sleep(PROBE_AFTER).await;
        Ok((ended, prober.finish().await?))
    };
    let ((), (ended, probed)) = tokio::try_join!(rolled, probed)?;
    Ok(Swap { started, ended, waits: probed.waits, faults: probed.errors })
}

/// Waits until a different slot is live and returns its address.
async fn wait_for_flip(front: &Control, from: &SlotName) -> Result<SocketAddr> {
    loop {
        let status = front.status().await?;
        let live = status.live.filter(|live| live != from);
        if let Some(slot) = live.and_then(|live| status.slots.get(&live)) {
            return Ok(slot.address);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the front has no connections to a slot, for at most [`DRAIN_TIMEOUT`].
async fn wait_until_drained(front: &Control, slot: &SlotName) -> Result<()> {
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    while Instant::now() < deadline {
        if front.status().await?.slots.get(slot).is_none_or(|slot| slot.open == 0) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

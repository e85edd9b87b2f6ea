//! Swaps of the live slot under load.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use fp_front::control::Client as Control;
use fp_front::{Kind, SlotName};
use tokio::sync::watch;

use crate::clients::{Clients, Route, Share};
use crate::connect::Connect;
use crate::content;
use crate::figures::{Figures, Swap, figures};
use crate::kubeconfig;
use crate::pauses::Pauses;
use crate::prober::Prober;
use crate::records::now;
use crate::site::{POLL, Programs, Site};
use crate::writers::Writers;

/// How long an old slot may keep connections until the swap counts as over; it ends in the
/// background.
const LEAVE_WAIT: Duration = Duration::from_secs(30);
/// How long controllers are probed after everybody has left the old slot.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// The load.
#[derive(Args, Clone, Debug)]
pub struct Load {
    /// Requests a second, half of them writes
    #[arg(long, default_value_t = 200)]
    pub rate: u32,
    #[arg(long, default_value_t = 500)]
    pub informers: u32,
    #[arg(long, default_value_t = 10)]
    pub workspaces: u32,
    /// Namespaces in each workspace
    #[arg(long, default_value_t = 5)]
    pub namespaces: u32,
    /// Steady load before the first swap and after each
    #[arg(long, default_value_t = 5)]
    pub secs_between: u64,
    /// A workspace is made this often while slots are swapped, to see the controllers pause
    #[arg(long, default_value_t = 50)]
    pub probe_ms: u64,
    /// Runs every client a second time, through Caddy with deploy/caddy/front.Caddyfile
    #[arg(long)]
    pub caddy: bool,
}

/// Starts a slot of the first kind and swaps it for one of each other kind in turn.
pub async fn run(
    told_as: &str,
    folder: &Path,
    programs: Programs,
    kinds: &[Kind],
    load: &Load,
) -> Result<Figures> {
    let (first, others) = kinds.split_first().context("no slot to start")?;
    let mut site = Site::start(folder, programs).await?;
    site.roll(*first, &watch::Sender::default()).await.context("start the first slot")?;
    let mut routes = Vec::new();
    let caddy = if load.caddy { Some(("-caddy", site.start_caddy().await?)) } else { None };
    for (suffix, address) in [("", site.address)].into_iter().chain(caddy) {
        let kubeconfig = kubeconfig::copy(&site.kubeconfig(), address, kinds.contains(&Kind::Kcp))?;
        routes.push(Route { suffix, address, kubeconfig });
    }
    let connect = Connect::new(&routes[0].kubeconfig, false).await?;
    let workspaces = content::make(&connect, load.workspaces, load.namespaces).await?;
    let probes = content::make_workspace(&connect, "probes").await?;

    let share = Share {
        routes: &routes,
        workspaces: &workspaces,
        n_namespaces: load.namespaces,
        n_informers: load.informers,
        rate: load.rate,
    };
    let clients = Clients::start(&share).await.context("start the clients")?;
    let mut writers = Writers::default();
    routes.iter().try_for_each(|route| writers.start(route, &site.certificate()))?;
    let pauses = Pauses::start();
    let between = Duration::from_secs(load.secs_between);
    tokio::time::sleep(between).await;
    let mut swaps = Vec::new();
    for (n, kind) in (1..).zip(others) {
        let pace = Duration::from_millis(load.probe_ms);
        let probing = Probing { connect: &connect, parent: &probes, pace, name: format!("p{n}") };
        let swap = swap(&mut site, *kind, probing).await;
        let swap = swap.with_context(|| format!("swap {n} of {}", others.len()))?;
        let longest = swap.waits.iter().max().map_or(0, Duration::as_millis);
        let took = (swap.ended - swap.began) / 1000;
        eprintln!("swap {n} of {}: {took} ms, controllers paused {longest} ms", others.len());
        swaps.push(swap);
        tokio::time::sleep(between).await;
    }
    let own_pause_ms = pauses.most().as_secs_f64() * 1000.0;
    let told = [writers.end().await?, clients.end().await?].concat();
    Ok(Figures { own_pause_ms, ..figures(told_as, &told, &swaps) })
}

struct Probing<'a> {
    connect: &'a Connect,
    parent: &'a str,
    pace: Duration,
    name: String,
}

/// Rolls, and waits until nobody is connected to the old slot and the probes of the controllers
/// are ready.
async fn swap(site: &mut Site, kind: Kind, probing: Probing<'_>) -> Result<Swap> {
    let Probing { connect, parent, pace, name } = probing;
    let (old, old_address) = site.live().await?;
    // What the roll does not need of the front is asked for meanwhile.
    let front = site.control.clone();
    let began = now();
    let (tell, mut step) = watch::channel(String::new());
    let rolled = site.roll(kind, &tell);
    let probed = async {
        let direct = connect.directly(old_address)?;
        let prober = Prober::start(connect, &direct, parent, pace, name).await?;
        // Not before: the roll makes a workspace of its own, and gives it ten seconds.
        if step.wait_for(|step| step == "flip").await.is_err() {
            bail!("the roll has ended before its flip");
        }
        let new_address = flipped(&front, &old).await?;
        let prober = prober.begin(&connect.directly(new_address)?).await?;
        wait_until_left(&front, &old).await?;
        let ended = now();
        tokio::time::sleep(PROBE_AFTER).await;
        Ok((ended, prober.end().await?))
    };
    let ((), (ended, probed)) = tokio::try_join!(rolled, probed)?;
    Ok(Swap { began, ended, waits: probed.waits, faults: probed.faults })
}

/// Waits until another slot is live; its address.
async fn flipped(front: &Control, from: &SlotName) -> Result<SocketAddr> {
    loop {
        let status = front.status().await?;
        let live = status.live.filter(|live| live != from);
        if let Some(slot) = live.and_then(|live| status.slots.get(&live)) {
            return Ok(slot.address);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until a slot has no connections through the front, not for long.
async fn wait_until_left(front: &Control, slot: &SlotName) -> Result<()> {
    let deadline = Instant::now() + LEAVE_WAIT;
    while Instant::now() < deadline {
        if front.status().await?.slots.get(slot).is_none_or(|slot| slot.open == 0) {
            break;
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

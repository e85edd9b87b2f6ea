//! A single run: generates traffic, injects a fault, stops the traffic and checks the history.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;
use tokio::time::sleep;

use crate::bugs::Bug;
use crate::check::{Violation, check};
use crate::drive::{self, Profile};
use crate::faults::{self, FaultKind};
use crate::model::{self, History};
use crate::record::{Recorder, SharedBuffer, monotonic_us};
use crate::rng::Rng;
use crate::servers::Servers;
use crate::site::{Backend, Site};
use crate::worker::{Job, Worker};

/// How long traffic runs before the fault, and again after it.
const TRAFFIC_DURATION: Duration = Duration::from_millis(500);
/// The TTL of keys in runs that wait for expiry.
const LEASE_TTL: Duration = Duration::from_secs(4);
/// How long a process is suspended.
const SUSPEND_DURATION: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct Plan {
    /// The bug to add to the store, when the checker itself is tested.
    pub bug: Option<Bug>,
    pub backend: Backend,
    pub fault: FaultKind,
    pub seed: u64,
    /// The URL of a PostgreSQL database that does not exist yet. If `None`, the run starts its own
    /// server.
    pub postgres: Option<String>,
    /// Whether to give many keys a short TTL and wait for them to expire.
    pub leases: bool,
}

pub struct Report {
    pub text: String,
    pub history: History,
    pub violations: Vec<Violation>,
}

impl Report {
    pub fn n_events(&self) -> usize {
        let batches = self.history.streams.iter().flat_map(|stream| &stream.batches);
        batches.map(|batch| batch.events.len()).sum()
    }

    /// Saves the history to a temporary file, with the violations listed at the top.
    pub fn save(&self, plan: &Plan) -> Result<PathBuf> {
        let name =
            format!("history-{}-{}-{}.txt", plan.backend.name(), plan.fault.name(), plan.seed);
        let path = std::env::temp_dir().join(name);
        let mut text = String::new();
        for violation in &self.violations {
            text.push_str(&format!("# {:?}: {}\n", violation.property, violation.text));
        }
        std::fs::write(&path, text + &self.text).context("write the history")?;
        Ok(path)
    }
}

pub async fn run(plan: &Plan) -> Result<Report> {
    let lines = SharedBuffer::default();
    let recorder = Recorder::new(Box::new(lines.clone()), monotonic_us(), 1);
    let requirement = plan.fault.requirement();
    let mut site = Site::new(plan.backend, plan.seed, plan.postgres.clone(), requirement).await?;
    site.bug = plan.bug;
    let site = Arc::new(site);
    if plan.fault.needs_process(plan.backend) {
        run_in_workers(plan, &site, Arc::new(recorder)).await?;
    } else {
        run_in_process(plan, &site, recorder).await?;
    }
    let text = lines.text();
    let history = model::parse(&text).context("read the history")?;
    let violations = check(&history);
    Ok(Report { text, history, violations })
}

fn profile(plan: &Plan) -> Profile {
    let mut profile = Profile::DEFAULT;
    if plan.fault == FaultKind::CompactEach {
        profile.compact_after_writes = 3;
    }
    if plan.leases {
        (profile.leased_one_in, profile.lease_secs) = (2, LEASE_TTL.as_secs() as u32);
    }
    profile
}

async fn run_in_process(plan: &Plan, site: &Arc<Site>, recorder: Recorder) -> Result<()> {
    let n_servers = plan.backend.n_servers();
    let servers = Arc::new(Servers::new(n_servers, recorder));
    for server in 0..n_servers {
        servers.replace(server, Some(site.open().await?));
    }
    let mut rng = Rng::new(plan.seed).split(7);
    let profile = profile(plan);
    let mut running = drive::start(servers.clone(), profile, plan.seed, 1);
    sleep(TRAFFIC_DURATION + Duration::from_millis(rng.below(200))).await;
    if plan.leases {
        // Inject the fault when the TTLs have almost run out. If the fault resets a TTL, the key
        // then expires noticeably late.
        running.stop_clients().await;
        sleep(LEASE_TTL - Duration::from_millis(800)).await;
    }
    faults::inject(plan.fault, site, &servers, &mut rng).await?;
    sleep(if plan.leases { LEASE_TTL - Duration::from_millis(400) } else { TRAFFIC_DURATION })
        .await;
    running.finish().await;
    for server in 0..n_servers {
        if let Some(store) = servers.replace(server, None) {
            store.close().await;
        }
    }
    history_vfs::step_clock(0);
    Ok(())
}

async fn run_in_workers(plan: &Plan, site: &Arc<Site>, recorder: Arc<Recorder>) -> Result<()> {
    let mut rng = Rng::new(plan.seed).split(8);
    let job = |number| Job {
        backend: plan.backend,
        address: site.address.lock().clone(),
        ring_bytes_max: site.ring_bytes_max(),
        seed: plan.seed,
        start_us: recorder.start_us(),
        number,
        scoped: false,
    };
    match plan.fault {
        FaultKind::Stop => suspend_worker(&recorder, &mut rng, &job).await,
        _ => {
            for number in 0..2 {
                let (worker, _) = Worker::start(&job(number), recorder.clone()).await?;
                if number > 0 {
                    recorder.mark("ready");
                }
                sleep(Duration::from_millis(rng.between(100, 900))).await;
                recorder.mark("away");
                worker.kill().await?;
            }
            let (worker, _) = Worker::start(&job(2), recorder.clone()).await?;
            recorder.mark("ready");
            sleep(TRAFFIC_DURATION).await;
            worker.finish().await
        }
    }
}

/// Suspends one worker while another keeps writing and compacting.
async fn suspend_worker(
    recorder: &Arc<Recorder>,
    rng: &mut Rng,
    job: &dyn Fn(u64) -> Job,
) -> Result<()> {
    let (suspended, _) = Worker::start(&job(0), recorder.clone()).await?;
    let (peer, _) = Worker::start(&job(1), recorder.clone()).await?;
    sleep(Duration::from_millis(rng.between(300, 700))).await;
    recorder.mark("away");
    suspended.signal(Signal::STOP)?;
    sleep(SUSPEND_DURATION).await;
    suspended.signal(Signal::CONT)?;
    recorder.mark("ready");
    sleep(TRAFFIC_DURATION).await;
    suspended.finish().await?;
    peer.finish().await
}

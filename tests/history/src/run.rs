//! One run: traffic, a fault in the middle of it, quiet, and what the history says.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;
use tokio::time::sleep;

use crate::bugs::Bug;
use crate::check::{Violation, check};
use crate::dice::Dice;
use crate::drive::{self, Profile};
use crate::faults::{self, Fault};
use crate::model::{self, History};
use crate::record::{Lines, Recorder, monotonic_us};
use crate::servers::Servers;
use crate::site::{Backend, Site};
use crate::worker::{Job, Worker};

/// How long there is traffic before the fault, and after it.
const TRAFFIC: Duration = Duration::from_millis(500);
/// How long keys live in a run that waits for the end of their leases.
const LEASE: Duration = Duration::from_secs(4);
/// How long a process stands still: longer than a lock is waited for by who goes on.
const STOPPED: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct Plan {
    /// The bug to add to the store, when the checker itself is tested.
    pub bug: Option<Bug>,
    pub backend: Backend,
    pub fault: Fault,
    pub seed: u64,
    /// The URL of a PostgreSQL database that does not exist yet; without one the run starts a
    /// server.
    pub postgres: Option<String>,
    /// Many keys are under leases of a few seconds, and the run waits for their end.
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

    /// Writes the history down where a person can look at it, with what is wrong in front.
    pub fn keep(&self, plan: &Plan) -> Result<PathBuf> {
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
    let lines = Lines::default();
    let recorder = Recorder::new(Box::new(lines.clone()), monotonic_us(), 1);
    let needs = plan.fault.needs();
    let mut site = Site::new(plan.backend, plan.seed, plan.postgres.clone(), needs).await?;
    site.bug = plan.bug;
    let site = Arc::new(site);
    if plan.fault.needs_process(plan.backend) {
        in_processes(plan, &site, Arc::new(recorder)).await?;
    } else {
        in_this_process(plan, &site, recorder).await?;
    }
    let text = lines.text();
    let history = model::parse(&text).context("read the history")?;
    let violations = check(&history);
    Ok(Report { text, history, violations })
}

fn profile(plan: &Plan) -> Profile {
    let mut profile = Profile::DEFAULT;
    if plan.fault == Fault::CompactEach {
        profile.compact_each = 3;
    }
    if plan.leases {
        (profile.leased_one_in, profile.lease_secs) = (2, LEASE.as_secs() as u32);
    }
    profile
}

async fn in_this_process(plan: &Plan, site: &Arc<Site>, recorder: Recorder) -> Result<()> {
    let n_servers = plan.backend.n_servers();
    let servers = Arc::new(Servers::new(n_servers, recorder));
    for server in 0..n_servers {
        servers.replace(server, Some(site.open().await?));
    }
    let mut dice = Dice::new(plan.seed).split(7);
    let profile = profile(plan);
    let mut running = drive::start(servers.clone(), profile, plan.seed, 1);
    sleep(TRAFFIC + Duration::from_millis(dice.below(200))).await;
    if plan.leases {
        // The fault meets leases that are nearly over, and a lease that begins again with it is
        // seen to be late.
        running.calm().await;
        sleep(LEASE - Duration::from_millis(800)).await;
    }
    faults::happen(plan.fault, site, &servers, &mut dice).await?;
    sleep(if plan.leases { LEASE - Duration::from_millis(400) } else { TRAFFIC }).await;
    running.finish().await;
    for server in 0..n_servers {
        if let Some(store) = servers.replace(server, None) {
            store.close().await;
        }
    }
    history_vfs::step_clock(0);
    Ok(())
}

async fn in_processes(plan: &Plan, site: &Arc<Site>, recorder: Arc<Recorder>) -> Result<()> {
    let mut dice = Dice::new(plan.seed).split(8);
    let job = |number| Job {
        backend: plan.backend,
        address: site.address.lock().clone(),
        ring_bytes_max: site.ring_bytes_max(),
        seed: plan.seed,
        begin_us: recorder.begin_us(),
        number,
        scoped: false,
    };
    match plan.fault {
        Fault::Stop => stopped(&recorder, &mut dice, &job).await,
        _ => {
            for number in 0..2 {
                let (worker, _) = Worker::start(&job(number), recorder.clone()).await?;
                if number > 0 {
                    recorder.mark("ready");
                }
                sleep(Duration::from_millis(dice.between(100, 900))).await;
                recorder.mark("away");
                worker.kill().await?;
            }
            let (worker, _) = Worker::start(&job(2), recorder.clone()).await?;
            recorder.mark("ready");
            sleep(TRAFFIC).await;
            worker.finish().await
        }
    }
}

/// One process stands still; another goes on beside it, and compacts.
async fn stopped(
    recorder: &Arc<Recorder>,
    dice: &mut Dice,
    job: &dyn Fn(u64) -> Job,
) -> Result<()> {
    let (stopped, _) = Worker::start(&job(0), recorder.clone()).await?;
    let (beside, _) = Worker::start(&job(1), recorder.clone()).await?;
    sleep(Duration::from_millis(dice.between(300, 700))).await;
    recorder.mark("away");
    stopped.signal(Signal::STOP)?;
    sleep(STOPPED).await;
    stopped.signal(Signal::CONT)?;
    recorder.mark("ready");
    sleep(TRAFFIC).await;
    stopped.finish().await?;
    beside.finish().await
}

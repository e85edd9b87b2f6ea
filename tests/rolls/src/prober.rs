//! Measures how long controllers pause during a swap.
//!
//! The prober creates workspaces through the front at a steady rate and times how long they take to
//! become ready. It watches the servers directly, so that a reconnecting watch isn't mistaken for a
//! pause.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::{StreamExt, pin_mut};
use kube::ResourceExt;
use kube::api::{DeleteParams, DynamicObject, ListParams, PostParams};
use kube::runtime::watcher::{self, Event, watcher};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};

use crate::client_factory::ClientFactory;
use crate::setup::{is_ready, workspace, workspace_api};

/// How long the last probes may take to become ready. Go kcp may have to wait for a one-minute
/// lease to expire.
const READY_TIMEOUT: Duration = Duration::from_secs(150);
/// The maximum number of queued watch events.
const EVENTS_MAX: usize = 1000;
/// The maximum number of concurrent create or delete requests.
const IN_FLIGHT_MAX: usize = 50;

/// The probe results for one swap.
#[derive(Clone, Debug, Default)]
pub struct ProbeResults {
    /// The time from each probe's creation until it was seen to be ready.
    pub waits: Vec<Duration>,
    /// Failed creations, and probes that never became ready.
    pub errors: Vec<String>,
}

/// The name of a workspace and when it was seen to be ready.
type ReadyEvent = (String, Instant);
type Workspaces = kube::Api<DynamicObject>;

/// A prober that is watching the old slot but not yet creating workspaces.
pub struct Prober {
    parent: String,
    ready_tx: mpsc::Sender<ReadyEvent>,
    /// The watch tasks, which are aborted on drop.
    watching: JoinSet<()>,
    begin: oneshot::Sender<()>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<ProbeResults>>,
}

impl Prober {
    /// Prepares to create one workspace under `parent` per `interval`, and starts watching the
    /// server that `direct` connects to.
    pub async fn prepare(
        factory: &ClientFactory,
        direct: &ClientFactory,
        parent: &str,
        interval: Duration,
        name: String,
    ) -> Result<Self> {
        let create = workspace_api(factory.workspace(parent, None)?);
        let (ready_tx, seen) = mpsc::channel(EVENTS_MAX);
        let (begin, begun) = oneshot::channel();
        let (stop, stopping) = oneshot::channel();
        let mut watching = JoinSet::new();
        spawn_watch(direct, parent, &ready_tx, &mut watching).await?;
        let task = tokio::spawn(async move {
            begun.await.context("the swap failed")?;
            probe(create, interval, name, seen, stopping).await
        });
        Ok(Self { parent: parent.to_owned(), ready_tx, watching, begin, stop, task })
    }

    /// Starts creating workspaces. Also starts watching the new server, because the old one is
    /// about to exit.
    pub async fn begin(self, direct: &ClientFactory) -> Result<RunningProber> {
        let Self { parent, ready_tx, mut watching, begin, stop, task } = self;
        // If the task has already failed, `finish` returns its error.
        let _ = begin.send(());
        spawn_watch(direct, &parent, &ready_tx, &mut watching).await?;
        Ok(RunningProber { _watching: watching, stop, task })
    }
}

/// A prober that is creating workspaces.
pub struct RunningProber {
    _watching: JoinSet<()>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<ProbeResults>>,
}

impl RunningProber {
    /// Stops creating probes, waits until all of them are ready and deletes them.
    pub async fn finish(self) -> Result<ProbeResults> {
        // If the task has already failed, its error is returned below.
        let _ = self.stop.send(());
        self.task.await?
    }
}

async fn spawn_watch(
    direct: &ClientFactory,
    parent: &str,
    ready_tx: &mpsc::Sender<ReadyEvent>,
    watching: &mut JoinSet<()>,
) -> Result<()> {
    let watched = workspace_api(direct.workspace(parent, None)?);
    let (synced, has_synced) = oneshot::channel();
    watching.spawn(watch(watched, synced, ready_tx.clone()));
    has_synced.await.context("cannot watch the probes")
}

/// Sends an event whenever a workspace is seen to be ready.
async fn watch(api: Workspaces, synced: oneshot::Sender<()>, ready_tx: mpsc::Sender<ReadyEvent>) {
    let events = watcher(api, watcher::Config::default());
    pin_mut!(events);
    let mut synced = Some(synced);
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::InitDone) => drop(synced.take().map(|synced| synced.send(()))),
            Ok(Event::Apply(object) | Event::InitApply(object)) if is_ready(&object) => {
                // The receiver may already be gone.
                let _ = ready_tx.send((object.name_any(), Instant::now())).await;
            }
            _ => {}
        }
    }
}

async fn probe(
    api: Workspaces,
    interval: Duration,
    name: String,
    mut ready: mpsc::Receiver<ReadyEvent>,
    mut stopping: oneshot::Receiver<()>,
) -> Result<ProbeResults> {
    let mut results = ProbeResults::default();
    let mut creating = JoinSet::new();
    let mut waiting = BTreeMap::new();
    let mut seen = BTreeMap::new();
    let mut ticks = tokio::time::interval(interval);
    let mut deadline = None;
    for n in 0_usize.. {
        tokio::select! {
            _ = ticks.tick(), if deadline.is_none() && creating.len() < IN_FLIGHT_MAX => {
                let (api, probe) = (api.clone(), workspace(&format!("{name}-{n}"))?);
                creating.spawn(async move {
                    let response = api.create(&PostParams::default(), &probe).await;
                    (probe.name_any(), response, Instant::now())
                });
            }
            Some(response) = creating.join_next() => match response? {
                (name, Ok(_), at) => drop(waiting.insert(name, at)),
                (name, Err(error), _) => results.errors.push(format!("{name}: {error}")),
            },
            Some((name, at)) = ready.recv() => drop(seen.entry(name).or_insert(at)),
            _ = &mut stopping, if deadline.is_none() => deadline = Some(Instant::now() + READY_TIMEOUT),
            // Wake up to check the deadline even if no more events arrive.
            _ = tokio::time::sleep(Duration::from_millis(50)), if deadline.is_some() => {}
        }
        // A probe can become ready before its create request returns.
        let done: Vec<String> =
            waiting.keys().filter(|name| seen.contains_key(*name)).cloned().collect();
        for name in done {
            if let Some((begun, at)) = waiting.remove(&name).zip(seen.get(&name)) {
                results.waits.push(at.saturating_duration_since(begun));
            }
        }
        let finished = deadline.is_some_and(|deadline| {
            (waiting.is_empty() && creating.is_empty()) || Instant::now() > deadline
        });
        if finished {
            break;
        }
    }
    results.errors.extend(waiting.keys().map(|name| format!("{name} never became ready")));
    delete_probes(&api).await;
    Ok(results)
}

/// Deletes all probes. Errors are ignored, because leftovers don't affect the measurements.
async fn delete_probes(api: &Workspaces) {
    let Ok(all) = api.list(&ListParams::default()).await else { return };
    let mut deleting = JoinSet::new();
    for probe in all {
        let api = api.clone();
        deleting.spawn(async move {
            api.delete(&probe.name_any(), &DeleteParams::default()).await.map(drop)
        });
        if deleting.len() >= IN_FLIGHT_MAX {
            deleting.join_next().await;
        }
    }
    deleting.join_all().await;
}

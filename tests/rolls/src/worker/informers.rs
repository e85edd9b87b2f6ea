//! Runs kube watchers and checks their events against the write counter in each object.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::{StreamExt, pin_mut};
use kube::api::DynamicObject;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, ResourceExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::client_factory::ClientFactory;
use crate::collections::{COUNT_ANNOTATION, Collection, LABEL};
use crate::records::{Notice, Record, now};
use crate::watch_gaps::WatchGaps;

/// How long the informers may take to sync.
const SYNC_TIMEOUT: Duration = Duration::from_secs(300);

/// A handle to a running informer.
pub struct Informer {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<Record>>,
}

impl Informer {
    /// Stops the informer and returns a record with its event count.
    pub async fn stop(self) -> Result<Record> {
        // If the task has already failed, its error is returned below.
        let _ = self.stop.send(());
        self.task.await?
    }
}

/// Starts informers, and waits until they have synced.
pub async fn start(
    factory: &ClientFactory,
    collections: &[Collection],
    first: u32,
    n: u32,
    records: &mpsc::Sender<Record>,
) -> Result<Vec<Informer>> {
    let mut all = Vec::new();
    let mut synced = Vec::new();
    for id in first..first + n {
        let collection = collections
            .get(id as usize % collections.len())
            .context("no collection to watch")?
            .clone();
        let gaps = Arc::new(WatchGaps::new(id, records.clone()));
        let client = factory.workspace(&collection.workspace, Some(gaps))?;
        let api = Api::namespaced_with(client, &collection.namespace, &collection.kind.resource());
        let (stop, stopping) = oneshot::channel();
        let (synced_tx, synced_rx) = oneshot::channel();
        let checker = EventChecker::new(id, collection.to_string());
        let task = tokio::spawn(run_informer(api, checker, records.clone(), synced_tx, stopping));
        all.push(Informer { stop, task });
        synced.push(synced_rx);
    }
    let synced = timeout(SYNC_TIMEOUT, futures_util::future::try_join_all(synced));
    synced
        .await
        .context("the informers did not sync in time")?
        .context("an informer stopped before it synced")?;
    Ok(all)
}

async fn run_informer(
    api: Api<DynamicObject>,
    mut checker: EventChecker,
    records: mpsc::Sender<Record>,
    synced: oneshot::Sender<()>,
    mut stopping: oneshot::Receiver<()>,
) -> Result<Record> {
    let mut synced = Some(synced);
    let config = watcher::Config::default().labels(&format!("{LABEL}=load"));
    let events = watcher(api, config).default_backoff();
    pin_mut!(events);
    loop {
        let event = tokio::select! {
            event = events.next() => event.context("a watch stream ended unexpectedly")?,
            _ = &mut stopping => break,
        };
        let record = match event {
            Ok(Event::Init) if synced.is_none() => {
                Some(Record::Relist(checker.notice(String::new())))
            }
            Ok(Event::Init) => None,
            Ok(Event::InitDone) => {
                synced.take().map(|synced| synced.send(()));
                None
            }
            Ok(Event::InitApply(object)) => checker.on_listed(&object),
            Ok(Event::Apply(object)) => checker.on_changed(&object),
            Ok(Event::Delete(object)) => checker.on_deleted(&object),
            // The watcher retries on its own, and `WatchGaps` reports the failed request.
            Err(_) => None,
        };
        if let Some(record) = record {
            records.send(record).await?;
        }
    }
    Ok(Record::Saw { informer: checker.informer, place: checker.collection, n: checker.n_events })
}

/// Detects missed and repeated events for one informer.
struct EventChecker {
    informer: u32,
    collection: String,
    n_events: u64,
    /// The last counter value of each existing object.
    live: HashMap<String, u64>,
    deleted: HashSet<String>,
}

impl EventChecker {
    fn new(informer: u32, collection: String) -> Self {
        Self { informer, collection, n_events: 0, live: HashMap::new(), deleted: HashSet::new() }
    }

    /// Records an object from a list. This never reports a problem, because relists are reported
    /// separately.
    fn on_listed(&mut self, object: &DynamicObject) -> Option<Record> {
        self.live.insert(object.name_any(), count(object));
        None
    }

    fn on_changed(&mut self, object: &DynamicObject) -> Option<Record> {
        self.n_events += 1;
        let (name, count) = (object.name_any(), count(object));
        let last = self.live.insert(name.clone(), count).unwrap_or(0);
        let what = format!("{name}={count} after {last}");
        if self.deleted.contains(&name) {
            return Some(Record::Repeated(self.notice(format!("{what} and its deletion"))));
        }
        match count {
            _ if count == last + 1 => None,
            _ if count <= last => Some(Record::Repeated(self.notice(what))),
            _ => Some(Record::Missed(self.notice(what))),
        }
    }

    fn on_deleted(&mut self, object: &DynamicObject) -> Option<Record> {
        self.n_events += 1;
        let (name, count) = (object.name_any(), count(object));
        let last = self.live.remove(&name).unwrap_or(0);
        if !self.deleted.insert(name.clone()) {
            return Some(Record::Repeated(self.notice(format!("the deletion of {name}"))));
        }
        let what = format!("deleted {name}={count} after {last}");
        (count != last).then(|| Record::Missed(self.notice(what)))
    }

    fn notice(&self, what: String) -> Notice {
        Notice { at: now(), informer: self.informer, place: self.collection.clone(), what }
    }
}

fn count(object: &DynamicObject) -> u64 {
    object.annotations().get(COUNT_ANNOTATION).and_then(|count| count.parse().ok()).unwrap_or(0)
}

//! Sends requests through kube at a steady rate, alternating between writes and reads.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use kube::api::{Api, DeleteParams, DynamicObject, ListParams, PostParams};
use kube::{Client, ResourceExt};
use serde_json::json;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::client_factory::ClientFactory;
use crate::collections::{COUNT_ANNOTATION, Collection, LABEL};
use crate::records::{Record, Request, now};

/// The number of times that an object is written before it is deleted.
const WRITES_PER_OBJECT: u64 = 4;
/// The maximum number of concurrent requests.
const IN_FLIGHT_MAX: usize = 100;
/// The maximum number of objects waiting for their next operation.
const POOL_MAX: usize = 10 * IN_FLIGHT_MAX;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const TEXT_BYTES: usize = 300;

/// A handle to the running load.
pub struct Load {
    stop: watch::Sender<bool>,
    task: JoinHandle<Result<()>>,
}

impl Load {
    /// Stops the load and waits for in-flight requests.
    pub async fn stop(self) -> Result<()> {
        self.stop.send_replace(true);
        self.task.await?
    }
}

/// An existing object. Only the task that takes it from the pool may use it.
struct PooledObject {
    collection: usize,
    current: DynamicObject,
    count: u64,
}

struct Shared {
    collections: Vec<Collection>,
    clients: HashMap<String, Client>,
    name: String,
    records: mpsc::Sender<Record>,
    pool_tx: mpsc::Sender<PooledObject>,
    /// The number of acknowledged writes per collection.
    written: Vec<AtomicU64>,
    n_created: AtomicU64,
}

enum Operation {
    Create,
    Change(PooledObject),
    Get(PooledObject),
    List(usize),
}

pub fn start(
    factory: &ClientFactory,
    collections: Vec<Collection>,
    name: &str,
    rate: u32,
    records: &mpsc::Sender<Record>,
) -> Result<Load> {
    let mut clients = HashMap::new();
    for collection in &collections {
        if !clients.contains_key(&collection.workspace) {
            clients.insert(
                collection.workspace.clone(),
                factory.workspace(&collection.workspace, None)?,
            );
        }
    }
    let (pool_tx, pool) = mpsc::channel(POOL_MAX);
    let shared = Arc::new(Shared {
        written: collections.iter().map(|_| AtomicU64::new(0)).collect(),
        n_created: AtomicU64::new(0),
        collections,
        clients,
        name: name.to_owned(),
        records: records.clone(),
        pool_tx,
    });
    let (stop, stopping) = watch::channel(false);
    let task = tokio::spawn(run(shared, pool, rate, stopping));
    Ok(Load { stop, task })
}

/// Sends requests on a fixed schedule. Waiting for each response would hide the server's pauses.
async fn run(
    shared: Arc<Shared>,
    mut pool: mpsc::Receiver<PooledObject>,
    rate: u32,
    mut stopping: watch::Receiver<bool>,
) -> Result<()> {
    let mut ticks = interval(Duration::from_secs(1) / rate.max(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let permits = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let mut running = JoinSet::new();
    for n in 0_usize.. {
        tokio::select! {
            _ = stopping.wait_for(|stop| *stop) => break,
            _ = ticks.tick(), if rate > 0 => {}
        }
        while running.try_join_next().is_some() {}
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            shared.records.send(Record::Late { at: now() }).await?;
            continue;
        };
        let list = Operation::List(n / 4 % shared.collections.len().max(1));
        let operation = match n % 4 {
            0 | 2 => pool.try_recv().map_or(Operation::Create, Operation::Change),
            1 => list,
            _ => pool.try_recv().map_or(list, Operation::Get),
        };
        let shared = shared.clone();
        running.spawn(async move {
            // The record receiver outlives all senders.
            let _ = shared.execute(operation, n).await;
            drop(permit);
        });
    }
    running.join_all().await;
    for (collection, n) in shared.collections.iter().zip(&shared.written) {
        let wrote = Record::Wrote { place: collection.to_string(), n: n.load(Ordering::Relaxed) };
        shared.records.send(wrote).await?;
    }
    Ok(())
}

impl Shared {
    async fn execute(&self, operation: Operation, n: usize) -> Result<()> {
        match operation {
            Operation::Create => self.create(n).await,
            Operation::Change(object) if object.count < WRITES_PER_OBJECT => {
                self.update(object).await
            }
            Operation::Change(object) => self.delete(object).await,
            Operation::Get(object) => self.get(object).await,
            Operation::List(collection) => {
                let selector = ListParams::default().labels(&format!("{LABEL}=load"));
                let api = self.api(collection)?;
                self.send("list", collection, async { api.list(&selector).await.map(drop) })
                    .await?;
                Ok(())
            }
        }
    }

    async fn create(&self, n: usize) -> Result<()> {
        let sequence = self.n_created.fetch_add(1, Ordering::Relaxed);
        let collection = usize::try_from(sequence)? % self.collections.len().max(1);
        let name = format!("{}-{n}", self.name);
        let resource = self.collections[collection].kind.resource();
        let mut object = DynamicObject::new(&name, &resource)
            .data(json!({"data": {"text": "x".repeat(TEXT_BYTES)}}));
        object.labels_mut().insert(LABEL.into(), "load".into());
        object.annotations_mut().insert(COUNT_ANNOTATION.into(), "1".into());
        let api = self.api(collection)?;
        let create = async { api.create(&PostParams::default(), &object).await };
        let stored = self.send("create", collection, create).await?;
        self.return_to_pool(stored.map(|current| PooledObject { collection, current, count: 1 }));
        Ok(())
    }

    async fn update(&self, object: PooledObject) -> Result<()> {
        let PooledObject { collection, current: mut next, count } = object;
        next.annotations_mut().insert(COUNT_ANNOTATION.into(), (count + 1).to_string());
        let name = next.name_any();
        let api = self.api(collection)?;
        let replace = async { api.replace(&name, &PostParams::default(), &next).await };
        let stored = self.send("update", collection, replace).await?;
        self.return_to_pool(stored.map(|current| PooledObject {
            collection,
            current,
            count: count + 1,
        }));
        Ok(())
    }

    async fn delete(&self, object: PooledObject) -> Result<()> {
        let name = object.current.name_any();
        let api = self.api(object.collection)?;
        let delete = async { api.delete(&name, &DeleteParams::default()).await.map(drop) };
        self.send("delete", object.collection, delete).await?;
        Ok(())
    }

    async fn get(&self, object: PooledObject) -> Result<()> {
        let name = object.current.name_any();
        let api = self.api(object.collection)?;
        let started = now();
        let got = self.send("get", object.collection, async { api.get(&name).await }).await?;
        if got.is_some_and(|got| got.resource_version() != object.current.resource_version()) {
            let error = "stale read after an acknowledged write".into();
            let collection = self.collections[object.collection].to_string();
            let stale = Request {
                at: started,
                verb: "get".into(),
                place: collection,
                error,
                ..Request::default()
            };
            self.records.send(Record::Request(stale)).await?;
        }
        self.return_to_pool(Some(object));
        Ok(())
    }

    /// Returns an object to the pool. If the pool is full, the object is abandoned.
    fn return_to_pool(&self, object: Option<PooledObject>) {
        if let Some(object) = object {
            let _ = self.pool_tx.try_send(object);
        }
    }

    fn api(&self, collection: usize) -> Result<Api<DynamicObject>> {
        let collection = &self.collections[collection];
        let client =
            self.clients.get(&collection.workspace).context("no client for the workspace")?;
        Ok(Api::namespaced_with(client.clone(), &collection.namespace, &collection.kind.resource()))
    }

    /// Sends a request and records its outcome. Returns the response if it succeeded.
    async fn send<T>(
        &self,
        verb: &str,
        collection: usize,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Result<Option<T>> {
        let started = now();
        let response = timeout(REQUEST_TIMEOUT, request).await;
        let is_write = matches!(verb, "create" | "update" | "delete");
        let (response, error, unsure) = match response {
            Ok(Ok(response)) => (Some(response), String::new(), false),
            Ok(Err(kube::Error::Api(status))) => (None, status.message.clone(), false),
            Ok(Err(error)) => (None, error_chain(&error), is_write),
            Err(_) => (None, format!("no response within {REQUEST_TIMEOUT:?}"), is_write),
        };
        if response.is_some() && is_write {
            self.written[collection].fetch_add(1, Ordering::Relaxed);
        }
        let (verb, collection) = (verb.to_owned(), self.collections[collection].to_string());
        let record = Request {
            at: started,
            us: now() - started,
            verb,
            place: collection,
            error,
            unsure,
            retries: 0,
        };
        self.records.send(Record::Request(record)).await?;
        Ok(response)
    }
}

/// Formats an error and its causes on one line.
fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |message, cause| format!("{message}: {cause}"))
}

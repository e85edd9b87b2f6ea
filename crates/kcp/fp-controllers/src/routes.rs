//! Routes object changes to the controllers' queues.

use std::sync::Arc;

use fp_base::Revision;
use fp_informer::{Change, Informer, ObjectKey, TableId};
use fp_runtime::{Queue, Reconciler, Runner};
use tokio::task::{JoinHandle, yield_now};

use crate::context::ControllerContext;

/// A change that affects more keys than this goes to the backlog, so that other changes do not wait
/// behind it. For example, a new shard URL affects every workspace.
const FAN_OUT_MAX: usize = 16;
/// The number of existing objects queued per batch at startup. Writes are blocked during each
/// batch.
const STARTUP_BATCH_SIZE: usize = 500;

/// A resource whose changes trigger a controller. The segment is ignored, so the route also matches
/// the same resource under other export identities. The controller looks objects up in the table
/// that it needs.
pub struct Route {
    pub group: &'static str,
    pub resource: &'static str,
    pub keys: Keys,
}

/// The mapping from a changed object to queue keys.
pub enum Keys {
    /// Uses the key of the object itself.
    Own,
    /// Derives the keys from the change alone. This must be cheap, because it runs in an informer
    /// observer.
    Change(fn(&Change) -> Vec<ObjectKey>),
    /// Looks up other objects to find the keys. This runs in a separate worker.
    Lookup(fn(&ControllerContext, &ObjectKey) -> Vec<ObjectKey>),
    /// Derives keys as `Change` does, and passes each one to a `Lookup`.
    Indirect(fn(&Change) -> Vec<ObjectKey>, fn(&ControllerContext, &ObjectKey) -> Vec<ObjectKey>),
}

/// Maps a change of any resource to a controller's keys.
pub type Watch = fn(&ControllerContext, &TableId, &Change) -> Vec<ObjectKey>;

/// Returns the object's own key if it is being deleted.
pub fn key_if_deleting(change: &Change) -> Vec<ObjectKey> {
    if change.entry.deleting { vec![change.entry.key.clone()] } else { Vec::new() }
}

/// A controller's name, triggers and constructor.
pub struct Controller {
    pub name: &'static str,
    pub routes: &'static [Route],
    /// Receives the changes of all resources. This must be cheap, because it runs in an informer
    /// observer.
    pub watch: Option<Watch>,
    pub build: fn(Arc<ControllerContext>) -> Arc<dyn Reconciler>,
}

/// A handle to the running controllers.
pub struct RunningControllers {
    runner: Runner,
    informer: Arc<Informer>,
    follower: u64,
    /// The task that queues the objects that existed at startup.
    existing: JoinHandle<()>,
}

impl RunningControllers {
    /// Waits until a worker exits. Before [`RunningControllers::stop`], this only happens on a
    /// failure.
    pub async fn wait_for_exit(&mut self) {
        self.runner.wait_for_exit().await;
    }

    /// Stops queueing keys and waits for running reconciles to finish.
    pub async fn stop(self) {
        self.existing.abort();
        // The task only stops at its next yield. Wait for that, so that it cannot modify the index
        // after the controllers restart.
        let _ = self.existing.await;
        self.informer.unfollow(self.follower);
        self.runner.stop().await;
    }
}

/// Starts the controllers' workers and subscribes them to the informer. Existing objects are queued
/// in the background.
pub fn start(
    controllers: &'static [Controller],
    context: &Arc<ControllerContext>,
    informer: &Arc<Informer>,
) -> RunningControllers {
    let mut runner = Runner::default();
    let mut feeds = Feeds { context: context.clone(), routes: Vec::new(), watches: Vec::new() };
    context.owners.clear();
    for controller in controllers {
        let queue = runner.queue(controller.name);
        runner.start((controller.build)(context.clone()), queue.clone());
        feeds.watches.extend(controller.watch.map(|watch| (watch, queue.clone())));
        for route in controller.routes {
            let feed = match route.keys {
                Keys::Own | Keys::Change(_) => queue.clone(),
                Keys::Lookup(lookup) | Keys::Indirect(_, lookup) => {
                    let inbox = runner.queue(&format!("{}/{}", controller.name, route.resource));
                    let mapper = Mapper {
                        name: controller.name,
                        context: context.clone(),
                        lookup,
                        inbox: inbox.clone(),
                        out: queue.clone(),
                    };
                    runner.start(Arc::new(mapper), inbox.clone());
                    inbox
                }
            };
            feeds.routes.push((route, feed));
        }
    }
    let feeds = Arc::new(feeds);
    let follower = {
        let feeds = feeds.clone();
        informer.follow(Arc::new(move |table: &TableId, change: &Change| {
            feeds.routes_of(table).for_each(|route| enqueue_change(route, change, None));
            feeds.watch(table, change, |queue, key| queue.add(key));
        }))
    };
    let existing = tokio::spawn(enqueue_existing(feeds, informer.clone()));
    RunningControllers { runner, informer: informer.clone(), follower, existing }
}

/// A route and its destination queue.
type Feed = (&'static Route, Arc<Queue>);

/// The routes and watches of all controllers, with their queues.
struct Feeds {
    context: Arc<ControllerContext>,
    routes: Vec<Feed>,
    watches: Vec<(Watch, Arc<Queue>)>,
}

impl Feeds {
    fn routes_of(&self, table: &TableId) -> impl Iterator<Item = &Feed> {
        let matches_table = |route: &Route| {
            *route.resource == *table.gr.resource && *route.group == *table.gr.group
        };
        self.routes.iter().filter(move |(route, _)| matches_table(route))
    }

    fn watch(&self, table: &TableId, change: &Change, mut add: impl FnMut(&Arc<Queue>, ObjectKey)) {
        for (watch, queue) in &self.watches {
            watch(&self.context, table, change).into_iter().for_each(|key| add(queue, key));
        }
    }
}

/// Queues the keys for a change. If `backlog_revision` is set, they go to the backlog.
fn enqueue_change((route, queue): &Feed, change: &Change, backlog_revision: Option<Revision>) {
    match route.keys {
        Keys::Own | Keys::Lookup(_) => add(queue, change.entry.key.clone(), backlog_revision),
        Keys::Change(keys) | Keys::Indirect(keys, _) => {
            keys(change).into_iter().for_each(|key| add(queue, key, backlog_revision))
        }
    }
}

/// Adds all existing objects to the backlogs.
async fn enqueue_existing(feeds: Arc<Feeds>, informer: Arc<Informer>) {
    // A controller that watches all resources cannot act until it has seen every object.
    let mut watched = Vec::new();
    for table in informer.tables() {
        let routes: Vec<&Feed> = feeds.routes_of(table.id()).collect();
        let mut last = None;
        loop {
            last = informer.visit(&table, last.as_ref(), STARTUP_BATCH_SIZE, |change| {
                let backlog_revision = change.revision();
                routes
                    .iter()
                    .for_each(|route| enqueue_change(route, change, Some(backlog_revision)));
                feeds.watch(table.id(), change, |queue, key| {
                    watched.push((queue.clone(), key, backlog_revision));
                });
            });
            if last.is_none() {
                break;
            }
            yield_now().await;
        }
    }
    feeds.context.owners.set_complete();
    watched
        .into_iter()
        .for_each(|(queue, key, backlog_revision)| queue.add_to_backlog(key, backlog_revision));
}

/// Queues a key. If `backlog_revision` is set, it goes to the backlog.
fn add(queue: &Queue, key: ObjectKey, backlog_revision: Option<Revision>) {
    match backlog_revision {
        Some(backlog_revision) => queue.add_to_backlog(key, backlog_revision),
        None => queue.add(key),
    }
}

/// A worker that maps the keys of a changed resource to a controller's keys.
struct Mapper {
    name: &'static str,
    context: Arc<ControllerContext>,
    lookup: fn(&ControllerContext, &ObjectKey) -> Vec<ObjectKey>,
    inbox: Arc<Queue>,
    out: Arc<Queue>,
}

#[async_trait::async_trait]
impl Reconciler for Mapper {
    fn name(&self) -> &'static str {
        self.name
    }

    fn workers(&self) -> usize {
        1
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<fp_runtime::Next, fp_runtime::Error> {
        let keys = (self.lookup)(&self.context, key);
        let fan_out_revision = (keys.len() > FAN_OUT_MAX).then_some(Revision::ZERO);
        let backlog_revision = self.inbox.backlog_revision(key);
        for target in keys {
            let fan_out_revision = fan_out_revision.filter(|_| target != *key);
            add(&self.out, target, backlog_revision.or(fan_out_revision));
        }
        Ok(fp_runtime::Next::Done)
    }
}

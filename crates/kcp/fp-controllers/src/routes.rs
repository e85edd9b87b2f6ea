//! From a change of an object to the keys of a controller.

use std::sync::Arc;

use fp_base::Revision;
use fp_informer::{Change, Informer, ObjectKey, TableId};
use fp_runtime::{Queue, Reconciler, Runner};
use tokio::task::{JoinHandle, yield_now};

use crate::world::World;

/// A change that concerns more keys than these (a shard has another URL, and each workspace bears
/// it) is worked off as a backlog: what changes on its own does not wait behind them all.
const KEYS_AT_ONCE: usize = 16;
/// How many objects controllers that start are told of at once. Writes wait meanwhile.
const ENTRIES_AT_ONCE: usize = 500;

/// Which changes wake a controller. The table is named without its segment: exports of one
/// resource under other identities come too, and the controller looks its own up.
pub struct Route {
    pub group: &'static str,
    pub resource: &'static str,
    pub keys: Keys,
}

/// How a changed object becomes keys.
pub enum Keys {
    /// The object itself.
    Own,
    /// From the change alone, cheaply: this runs in the informer's feed.
    Change(fn(&Change) -> Vec<ObjectKey>),
    /// By looking things up, in a worker of its own.
    Lookup(fn(&World, &ObjectKey) -> Vec<ObjectKey>),
}

/// From a change of anything to the keys of a controller.
pub type Watch = fn(&World, &TableId, &Change) -> Vec<ObjectKey>;

/// The object itself, if it is being deleted.
pub fn deleting(change: &Change) -> Vec<ObjectKey> {
    if change.entry.deleting { vec![change.entry.key.clone()] } else { Vec::new() }
}

/// A controller: its name, what wakes it, and how it is made.
pub struct Controller {
    pub name: &'static str,
    pub routes: &'static [Route],
    /// Sees the changes of all resources, cheaply: this runs in the informer's feed.
    pub watch: Option<Watch>,
    pub make: fn(Arc<World>) -> Arc<dyn Reconciler>,
}

/// Controllers that run.
pub struct Running {
    runner: Runner,
    informer: Arc<Informer>,
    follower: u64,
    /// Queues what existed before.
    existing: JoinHandle<()>,
}

impl Running {
    /// Waits until a worker has ended, which none does before [`Running::stop`] unless something is
    /// broken.
    pub async fn ended(&mut self) {
        self.runner.ended().await;
    }

    /// Feeds them no more, lets passes that run finish, and returns when all have.
    pub async fn stop(self) {
        self.existing.abort();
        // It ends at its next pause, and must not touch the index of controllers that start later.
        let _ = self.existing.await;
        self.informer.unfollow(self.follower);
        self.runner.stop().await;
    }
}

/// Starts controllers: their workers, and what feeds them. What exists already they are told in the
/// background.
pub fn start(
    controllers: &'static [Controller],
    world: &Arc<World>,
    informer: &Arc<Informer>,
) -> Running {
    let mut runner = Runner::default();
    let mut feeds = Feeds { world: world.clone(), routes: Vec::new(), watches: Vec::new() };
    world.owners.clear();
    for controller in controllers {
        let queue = runner.queue(controller.name);
        runner.start((controller.make)(world.clone()), queue.clone());
        feeds.watches.extend(controller.watch.map(|watch| (watch, queue.clone())));
        for route in controller.routes {
            let feed = match route.keys {
                Keys::Own | Keys::Change(_) => queue.clone(),
                Keys::Lookup(lookup) => {
                    let inbox = runner.queue(&format!("{}/{}", controller.name, route.resource));
                    let mapper = Mapper {
                        name: controller.name,
                        world: world.clone(),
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
            feeds.routes_of(table).for_each(|route| tell(route, change, None));
            feeds.watch(table, change, |queue, key| queue.add(key));
        }))
    };
    let existing = tokio::spawn(enqueue_existing(feeds, informer.clone()));
    Running { runner, informer: informer.clone(), follower, existing }
}

/// A route and the queue that it leads to.
type Feed = (&'static Route, Arc<Queue>);

/// What feeds the controllers' queues.
struct Feeds {
    world: Arc<World>,
    routes: Vec<Feed>,
    watches: Vec<(Watch, Arc<Queue>)>,
}

impl Feeds {
    fn routes_of(&self, table: &TableId) -> impl Iterator<Item = &Feed> {
        let is_of = |route: &Route| {
            *route.resource == *table.gr.resource && *route.group == *table.gr.group
        };
        self.routes.iter().filter(move |(route, _)| is_of(route))
    }

    fn watch(&self, table: &TableId, change: &Change, mut add: impl FnMut(&Arc<Queue>, ObjectKey)) {
        for (watch, queue) in &self.watches {
            watch(&self.world, table, change).into_iter().for_each(|key| add(queue, key));
        }
    }
}

/// `written` is given for what is of the backlog.
fn tell((route, queue): &Feed, change: &Change, written: Option<Revision>) {
    match route.keys {
        Keys::Own | Keys::Lookup(_) => add(queue, change.entry.key.clone(), written),
        Keys::Change(keys) => keys(change).into_iter().for_each(|key| add(queue, key, written)),
    }
}

/// Adds all existing objects to the backlogs.
async fn enqueue_existing(feeds: Arc<Feeds>, informer: Arc<Informer>) {
    // Whoever watches all resources can do nothing before it has seen them all.
    let mut watched = Vec::new();
    for table in informer.tables() {
        let routes: Vec<&Feed> = feeds.routes_of(table.id()).collect();
        let mut last = None;
        loop {
            last = informer.visit(&table, last.as_ref(), ENTRIES_AT_ONCE, |change| {
                let written = change.revision();
                routes.iter().for_each(|route| tell(route, change, Some(written)));
                feeds.watch(table.id(), change, |queue, key| {
                    watched.push((queue.clone(), key, written));
                });
            });
            if last.is_none() {
                break;
            }
            yield_now().await;
        }
    }
    feeds.world.owners.set_complete();
    watched.into_iter().for_each(|(queue, key, written)| queue.add_behind(key, written));
}

/// `written` is given for what is of the backlog.
fn add(queue: &Queue, key: ObjectKey, written: Option<Revision>) {
    match written {
        Some(written) => queue.add_behind(key, written),
        None => queue.add(key),
    }
}

/// Turns keys of one resource into keys of a controller.
struct Mapper {
    name: &'static str,
    world: Arc<World>,
    lookup: fn(&World, &ObjectKey) -> Vec<ObjectKey>,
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
        let keys = (self.lookup)(&self.world, key);
        let many = (keys.len() > KEYS_AT_ONCE).then_some(Revision::ZERO);
        let written = self.inbox.behind(key);
        for to in keys {
            let many = many.filter(|_| to != *key);
            add(&self.out, to, written.or(many));
        }
        Ok(fp_runtime::Next::Done)
    }
}

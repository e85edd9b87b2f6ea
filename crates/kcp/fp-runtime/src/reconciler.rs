//! The trait every controller implements, and what runs it.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use async_trait::async_trait;
use fp_informer::ObjectKey;
use fp_object::status::Status;
use futures_util::FutureExt;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep};
use tracing::field::Empty;
use tracing::{Instrument, debug, info, info_span, trace, warn};

use crate::queue::Queue;

/// Passes over the backlogs of all queues of a runner that run at once: few, so that what changes
/// does not wait behind them for a core, and some, so that their writes share commits.
const BACKLOG_PASSES: usize = 4;
/// How long such a pass lets go first what has changed, most of it by the passes before.
const BACKLOG_WAIT: Duration = Duration::from_millis(20);

/// A reconcile that takes longer is logged.
const SLOW: Duration = Duration::from_secs(1);
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);

/// What to do with the key after a pass that did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Nothing until something changes.
    Done,
    /// Look again after this time.
    After(Duration),
    /// Look again, each time after a longer while: a change will most likely come first.
    Later,
}

/// Why a pass failed; the key is retried with back-off.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A refusal of the API: conflicts are usual and logged quietly.
    #[error("{0}")]
    Api(#[from] Status),
    #[error("{0}")]
    Other(String),
    /// A fault of ours that one object sets off. It must not stop the controller for all the
    /// others.
    #[error("the controller panicked")]
    Panicked,
}

/// One controller: a pass over one key. State between passes is the informer's and the store's.
#[async_trait]
pub trait Reconciler: Send + Sync + 'static {
    /// The name in logs and user agents.
    fn name(&self) -> &'static str;
    /// How many keys may be worked on at once; of one cluster all but one, if there are several.
    fn workers(&self) -> usize {
        3
    }
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, Error>;
}

/// Runs reconcilers until it is stopped, and owns their tasks.
#[derive(Default)]
pub struct Runner {
    tasks: JoinSet<()>,
    gauges: JoinSet<()>,
    queues: Vec<Arc<Queue>>,
    backlog: Arc<Backlog>,
}

/// What the workers of all backlogs share.
struct Backlog {
    turns: Semaphore,
    /// Keys of all queues that have changed and wait for a worker.
    n_waiting: Arc<AtomicUsize>,
}

impl Default for Backlog {
    fn default() -> Self {
        Self { turns: Semaphore::new(BACKLOG_PASSES), n_waiting: Arc::default() }
    }
}

impl Runner {
    /// A queue for [`Runner::start`].
    pub fn queue(&self, name: &str) -> Arc<Queue> {
        Arc::new(Queue::new(name, self.backlog.n_waiting.clone()))
    }

    /// Starts the workers of one reconciler over `queue`.
    pub fn start(&mut self, reconciler: Arc<dyn Reconciler>, queue: Arc<Queue>) {
        for _ in 0..reconciler.workers() {
            self.tasks.spawn(work(reconciler.clone(), queue.clone()));
        }
        self.tasks.spawn(work_off(reconciler, queue.clone(), self.backlog.clone()));
        self.gauges.spawn(update_gauges(queue.clone()));
        self.queues.push(queue);
    }

    /// Waits until a worker has ended, which none does before [`Runner::stop`] unless there is a
    /// fault in the queue itself.
    pub async fn ended(&mut self) {
        if self.tasks.join_next().await.is_none() {
            std::future::pending().await
        }
    }

    /// Lets passes that run finish, and returns when all have.
    pub async fn stop(mut self) {
        for queue in &self.queues {
            queue.close();
        }
        while self.tasks.join_next().await.is_some() {}
        self.queues.iter().for_each(|queue| queue.update_gauges());
    }
}

async fn work(reconciler: Arc<dyn Reconciler>, queue: Arc<Queue>) {
    while let Some(key) = queue.next().await {
        pass(&*reconciler, &queue, key).await;
    }
}

/// Works the backlog off, whenever it is its turn among the queues and little else waits.
async fn work_off(reconciler: Arc<dyn Reconciler>, queue: Arc<Queue>, backlog: Arc<Backlog>) {
    while queue.wait_for_backlog().await {
        let Ok(_turn) = backlog.turns.acquire().await else { return };
        let until = Instant::now() + BACKLOG_WAIT;
        while backlog.n_waiting.load(Ordering::Relaxed) > 0 && Instant::now() < until {
            sleep(Duration::from_millis(1)).await;
        }
        if let Some(key) = queue.take_behind() {
            pass(&*reconciler, &queue, key).await;
        }
        // A pass that has nothing to wait for would keep its core.
        yield_now().await;
    }
}

async fn update_gauges(queue: Arc<Queue>) {
    loop {
        // All queues wake up at the same moment.
        let into_second = UNIX_EPOCH.elapsed().unwrap_or_default().subsec_nanos();
        sleep(GAUGE_INTERVAL - Duration::from_nanos(into_second.into())).await;
        queue.update_gauges();
    }
}

async fn pass(reconciler: &dyn Reconciler, queue: &Queue, key: ObjectKey) {
    let (controller, began) = (reconciler.name(), Instant::now());
    let span =
        info_span!("reconcile", controller, cluster = %key.cluster, %key, otel.status_code = Empty);
    // The panic hook has logged where a panic happened.
    let outcome =
        AssertUnwindSafe(reconciler.reconcile(&key)).catch_unwind().instrument(span.clone()).await;
    let outcome =
        outcome.inspect_err(|_| queue.metrics.panics.inc()).unwrap_or(Err(Error::Panicked));
    let took = began.elapsed();
    queue.metrics.work_duration.observe(took.as_secs_f64());
    match &outcome {
        Ok(_) if took >= SLOW => info!(controller, %key, ?took, "reconcile was slow"),
        Ok(_) => trace!(controller, %key, ?took, "reconciled"),
        Err(Error::Api(error)) if matches!(error.code, 404 | 409) => {
            debug!(controller, %key, ?took, %error, "reconcile saw a stale object");
        }
        Err(error) => {
            span.record("otel.status_code", "error");
            warn!(controller, %key, ?took, %error, "reconcile failed");
        }
    }
    match outcome {
        Ok(Next::Done) => queue.forget(&key),
        Ok(Next::After(delay)) => {
            queue.forget(&key);
            queue.add_after(key.clone(), delay);
        }
        Ok(Next::Later) => queue.look_later(key.clone()),
        Err(_) => queue.retry(key.clone()),
    }
    queue.done(&key);
}

#[cfg(test)]
mod tests {
    use fp_base::ClusterName;
    use parking_lot::Mutex;
    use tokio::time::timeout;

    use super::*;

    /// Panics at the first two passes over `bad`, and notes the others.
    #[derive(Default)]
    struct Fragile {
        n_panics: AtomicUsize,
        done: Mutex<Vec<String>>,
    }

    #[async_trait]
    impl Reconciler for Fragile {
        fn name(&self) -> &'static str {
            "fragile"
        }

        fn workers(&self) -> usize {
            1
        }

        async fn reconcile(&self, key: &ObjectKey) -> Result<Next, Error> {
            if &*key.name == "bad" && self.n_panics.fetch_add(1, Ordering::Relaxed) < 2 {
                panic!("on purpose");
            }
            self.done.lock().push(key.name.to_string());
            Ok(Next::Done)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_costs_neither_the_key_nor_the_worker() {
        let key = |name: &str| ObjectKey {
            cluster: ClusterName::root(),
            namespace: "".into(),
            name: name.into(),
        };
        let before = crate::metrics::Metrics::of("test").panics.get();
        for backlog in [false, true] {
            let fragile = Arc::new(Fragile::default());
            let mut runner = Runner::default();
            let queue = runner.queue("test");
            runner.start(fragile.clone(), queue.clone());
            for name in ["bad", "good"] {
                match backlog {
                    true => queue.add_behind(key(name), fp_base::Revision(1)),
                    false => queue.add(key(name)),
                }
            }
            let ended = timeout(Duration::from_secs(60), runner.ended()).await;
            assert!(ended.is_err(), "a worker has ended");
            runner.stop().await;
            assert_eq!(*fragile.done.lock(), ["good", "bad"]);
        }
        assert_eq!(crate::metrics::Metrics::of("test").panics.get() - before, 4);
    }
}

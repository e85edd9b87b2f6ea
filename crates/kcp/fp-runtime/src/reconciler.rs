//! The [`Reconciler`] trait that every controller implements, and the [`Runner`] that drives it.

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

/// The number of concurrent backlog reconciles across all queues of a runner. It is low enough to
/// leave CPU for changed keys, and high enough for writes to share commits.
const BACKLOG_CONCURRENCY: usize = 4;
/// The longest time that a backlog reconcile yields to changed keys, most of which result from
/// earlier backlog reconciles.
const BACKLOG_WAIT: Duration = Duration::from_millis(20);

/// Reconciles that take longer than this are logged.
const SLOW_THRESHOLD: Duration = Duration::from_secs(1);
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);

/// Whether to requeue a key after a successful reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Do not requeue until something changes.
    Done,
    /// Requeue after this delay.
    After(Duration),
    /// Requeue with increasing delays. Use this when a change is expected to trigger the next
    /// reconcile first.
    Later,
}

/// A failed reconcile. The key is retried with backoff.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An API error. Conflicts are expected, and only logged at debug level.
    #[error("{0}")]
    Api(#[from] Status),
    #[error("{0}")]
    Other(String),
    /// A bug triggered by one object. It must not stop the controller from processing the others.
    #[error("the controller panicked")]
    Panicked,
}

/// A controller that reconciles one key at a time. State between reconciles belongs in the informer
/// and the store.
#[async_trait]
pub trait Reconciler: Send + Sync + 'static {
    /// Returns the name used in logs and user agents.
    fn name(&self) -> &'static str;
    /// Returns the number of workers. If there are several, a single cluster can occupy all but
    /// one.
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

/// State shared by the backlog workers of all queues.
struct Backlog {
    permits: Semaphore,
    /// The number of changed keys that are waiting for a worker, across all queues.
    n_waiting: Arc<AtomicUsize>,
}

impl Default for Backlog {
    fn default() -> Self {
        Self { permits: Semaphore::new(BACKLOG_CONCURRENCY), n_waiting: Arc::default() }
    }
}

impl Runner {
    /// Creates a queue for use with [`Runner::start`].
    pub fn queue(&self, name: &str) -> Arc<Queue> {
        Arc::new(Queue::new(name, self.backlog.n_waiting.clone()))
    }

    /// Starts a reconciler's workers on `queue`.
    pub fn start(&mut self, reconciler: Arc<dyn Reconciler>, queue: Arc<Queue>) {
        for _ in 0..reconciler.workers() {
            self.tasks.spawn(run_worker(reconciler.clone(), queue.clone()));
        }
        self.tasks.spawn(run_backlog_worker(reconciler, queue.clone(), self.backlog.clone()));
        self.gauges.spawn(update_gauges(queue.clone()));
        self.queues.push(queue);
    }

    /// Waits until a worker exits. Before [`Runner::stop`], this only happens if the queue itself
    /// has a bug.
    pub async fn wait_for_exit(&mut self) {
        if self.tasks.join_next().await.is_none() {
            std::future::pending().await
        }
    }

    /// Closes the queues and waits for running reconciles to finish.
    pub async fn stop(mut self) {
        for queue in &self.queues {
            queue.close();
        }
        while self.tasks.join_next().await.is_some() {}
        self.queues.iter().for_each(|queue| queue.update_gauges());
    }
}

async fn run_worker(reconciler: Arc<dyn Reconciler>, queue: Arc<Queue>) {
    while let Some(key) = queue.next().await {
        reconcile_key(&*reconciler, &queue, key).await;
    }
}

/// Processes a queue's backlog, sharing permits with the other queues and giving priority to
/// changed keys.
async fn run_backlog_worker(
    reconciler: Arc<dyn Reconciler>,
    queue: Arc<Queue>,
    backlog: Arc<Backlog>,
) {
    while queue.wait_for_backlog().await {
        let Ok(_permit) = backlog.permits.acquire().await else { return };
        let until = Instant::now() + BACKLOG_WAIT;
        while backlog.n_waiting.load(Ordering::Relaxed) > 0 && Instant::now() < until {
            sleep(Duration::from_millis(1)).await;
        }
        if let Some(key) = queue.take_from_backlog() {
            reconcile_key(&*reconciler, &queue, key).await;
        }
        // Otherwise, reconciles that never await would monopolize the thread.
        yield_now().await;
    }
}

async fn update_gauges(queue: Arc<Queue>) {
    loop {
        // Align to the second, so that all queues wake up together.
        let into_second = UNIX_EPOCH.elapsed().unwrap_or_default().subsec_nanos();
        sleep(GAUGE_INTERVAL - Duration::from_nanos(into_second.into())).await;
        queue.update_gauges();
    }
}

async fn reconcile_key(reconciler: &dyn Reconciler, queue: &Queue, key: ObjectKey) {
    let (controller, started) = (reconciler.name(), Instant::now());
    let span =
        info_span!("reconcile", controller, cluster = %key.cluster, %key, otel.status_code = Empty);
    // The panic hook logs the location of a panic.
    let outcome =
        AssertUnwindSafe(reconciler.reconcile(&key)).catch_unwind().instrument(span.clone()).await;
    let outcome =
        outcome.inspect_err(|_| queue.metrics.panics.inc()).unwrap_or(Err(Error::Panicked));
    let took = started.elapsed();
    queue.metrics.work_duration.observe(took.as_secs_f64());
    match &outcome {
        Ok(_) if took >= SLOW_THRESHOLD => info!(controller, %key, ?took, "reconcile was slow"),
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
        Ok(Next::Later) => queue.recheck_later(key.clone()),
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

    /// Panics the first two times it reconciles `bad`, and records all other reconciles.
    #[derive(Default)]
    struct PanickingReconciler {
        n_panics: AtomicUsize,
        done: Mutex<Vec<String>>,
    }

    #[async_trait]
    impl Reconciler for PanickingReconciler {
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
    async fn retries_key_and_keeps_worker_after_panic() {
        let key = |name: &str| ObjectKey {
            cluster: ClusterName::root(),
            namespace: "".into(),
            name: name.into(),
        };
        let before = crate::metrics::Metrics::for_queue("test").panics.get();
        for backlog in [false, true] {
            let reconciler = Arc::new(PanickingReconciler::default());
            let mut runner = Runner::default();
            let queue = runner.queue("test");
            runner.start(reconciler.clone(), queue.clone());
            for name in ["bad", "good"] {
                match backlog {
                    true => queue.add_to_backlog(key(name), fp_base::Revision(1)),
                    false => queue.add(key(name)),
                }
            }
            let exited = timeout(Duration::from_secs(60), runner.wait_for_exit()).await;
            assert!(exited.is_err(), "a worker exited");
            runner.stop().await;
            assert_eq!(*reconciler.done.lock(), ["good", "bad"]);
        }
        assert_eq!(crate::metrics::Metrics::for_queue("test").panics.get() - before, 4);
    }
}

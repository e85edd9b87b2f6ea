//! A thread pool for slow work: validating and compiling definitions, and rendering OpenAPI
//! documents. This keeps one busy tenant from tying up the few request threads.
//!
//! Each cluster has its own queue, and the queues are served round-robin.
//!
//! The threads run at normal priority, because the first request that uses a schema waits for them.
//! At a lower priority, other processes on a busy machine could delay that request indefinitely.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use fp_base::ClusterScope;
use fp_base::fair::FairQueue;
use fp_object::json::STACK_BYTES;
use fp_object::status::Status;
use fp_schema::{ResourceInfo, canceled};
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use super::keyed_lock::KeyedLock;

/// Limits on waiting jobs, in total and for one cluster. Each job may hold a large object. The
/// first job of a cluster is always accepted.
const JOBS_MAX: usize = 512;
const JOBS_PER_CLUSTER_MAX: usize = 64;
/// The `Retry-After` value for rejected requests.
const RETRY_SECS: u32 = 1;

type Job = Box<dyn FnOnce() + Send>;

/// A fair thread pool. Its threads exit when it is dropped.
pub struct Pool {
    shared: Arc<Shared>,
    /// Locks for compilations in progress, keyed by cluster and content hash.
    compiling: KeyedLock<(ClusterScope, u64)>,
}

#[derive(Default)]
struct Shared {
    jobs: Mutex<Jobs>,
    changed: Condvar,
}

#[derive(Default)]
struct Jobs {
    waiting: FairQueue<ClusterScope, Job>,
    closed: bool,
}

/// Returns the number of cores divided by `divisor`, but at least one.
pub(crate) fn fraction_of_cores(divisor: usize) -> usize {
    (thread::available_parallelism().map_or(1, usize::from) / divisor).max(1)
}

impl Default for Pool {
    /// Creates a pool with one thread for every two cores.
    fn default() -> Self {
        let shared = Arc::<Shared>::default();
        for _ in 0..fraction_of_cores(2) {
            let shared = shared.clone();
            let thread = thread::Builder::new().name("long-work".into()).stack_size(STACK_BYTES);
            thread.spawn(move || shared.run_worker()).expect("cannot spawn a pool thread");
        }
        Self { shared, compiling: KeyedLock::default() }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.shared.jobs.lock().closed = true;
        self.shared.changed.notify_all();
    }
}

/// Cancels a job when its caller stops waiting.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Pool {
    /// Runs `work` in the queue for `scope`. If the caller stops waiting, the work is canceled
    /// ([`canceled`]).
    ///
    /// # Errors
    /// 429 if the queue is full.
    pub async fn run<T: Send + 'static>(
        &self,
        scope: &ClusterScope,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let flag = Arc::new(AtomicBool::new(false));
        let (result_tx, outcome) = oneshot::channel();
        let _cancel = CancelOnDrop(flag.clone());
        let job = move || {
            if !flag.load(Ordering::Relaxed) {
                // The caller may have stopped waiting.
                let _ = result_tx.send(canceled::with_flag(flag, work));
            }
        };
        if !self.shared.jobs.lock().add(scope, Box::new(job)) {
            let reason = "the server is busy with other definitions and documents";
            return Err(Status::too_many_requests(reason, RETRY_SECS));
        }
        self.shared.changed.notify_one();
        // The job panicked, and the panic hook has logged the details.
        outcome.await.map_err(|_| Status::internal("a background job panicked"))
    }

    /// Compiles a resource's schemas unless they are already compiled.
    pub async fn compile(
        &self,
        scope: &ClusterScope,
        info: &Arc<ResourceInfo>,
    ) -> Result<(), Status> {
        if info.is_compiled() {
            return Ok(());
        }
        // Lock per cluster, so that a cluster never waits for another cluster's queue.
        let _guard = self.compiling.lock((scope.clone(), info.content_hash)).await;
        if info.is_compiled() {
            return Ok(());
        }
        let compiled = info.clone();
        let outcome = self.run(scope, move || compiled.ensure_compiled()).await?;
        if let Err(reason) = outcome {
            tracing::warn!(resource = %info.gr, %reason, "cannot compile a schema; all objects will fail validation");
        }
        Ok(())
    }
}

impl Jobs {
    /// Queues a job. Returns false if the queue is full.
    fn add(&mut self, scope: &ClusterScope, job: Job) -> bool {
        let has_room = match self.waiting.len_of(scope) {
            0 => true,
            n => n < JOBS_PER_CLUSTER_MAX && self.waiting.len() < JOBS_MAX,
        };
        if has_room {
            self.waiting.push(scope, job);
        }
        has_room
    }
}

impl Shared {
    /// Runs jobs until the pool is dropped.
    fn run_worker(&self) {
        loop {
            let mut jobs = self.jobs.lock();
            let job = loop {
                if jobs.closed {
                    return;
                }
                match jobs.waiting.pop() {
                    Some(job) => break job,
                    None => self.changed.wait(&mut jobs),
                }
            };
            drop(jobs);
            // A panic drops the job's sender, which notifies the caller.
            let _ = catch_unwind(AssertUnwindSafe(job));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use fp_base::ClusterName;

    use super::*;

    fn scope(name: &str) -> ClusterScope {
        ClusterScope::One(ClusterName::parse(name).expect("a name"))
    }

    #[test]
    fn busy_clusters_cannot_lock_out_others() {
        let mut jobs = Jobs::default();
        let mut add = |cluster: String| jobs.add(&scope(&cluster), Box::new(|| {}));
        for cluster in 0..10 {
            let n_accepted = (0..JOBS_MAX).filter(|_| add(format!("busy-{cluster}"))).count();
            let want = if cluster < 8 { JOBS_PER_CLUSTER_MAX } else { 1 };
            assert_eq!(n_accepted, want, "busy-{cluster}");
        }
        assert!(add("quiet".to_owned()));
    }

    #[tokio::test]
    async fn cancels_job_when_caller_stops_waiting() {
        let pool = Pool::default();
        assert_eq!(pool.run(&scope("a1"), || 7).await.expect("the queue is not full"), 7);
        let (stopped_tx, stopped) = oneshot::channel();
        let work = move || {
            while !canceled::is_set() {
                thread::yield_now();
            }
            stopped_tx.send(()).expect("the receiver is alive");
        };
        let scope = scope("a1");
        let run = tokio::time::timeout(Duration::from_millis(20), pool.run(&scope, work));
        assert!(run.await.is_err(), "the job should run until it is canceled");
        stopped.await.expect("the work has stopped");
    }

    #[tokio::test]
    async fn panic_fails_only_one_job() {
        let pool = Pool::default();
        let failed = pool.run(&scope("a1"), || panic!("deliberate panic")).await;
        assert_eq!(failed.map_err(|status: Status| status.code), Err::<(), _>(500));
        assert_eq!(pool.run(&scope("a1"), || 7).await.expect("the queue is not full"), 7);
    }
}

//! Threads for work that takes long: validating and compiling definitions, writing OpenAPI
//! documents. The threads that answer requests are few, and one busy tenant must not keep them from
//! the others.
//!
//! Clusters take turns, each with a queue of its own.
//!
//! The threads have no lower priority than others: a request that needs a schema for the first time
//! waits for them, and on a busy machine that took as long as the other processes allowed.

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

use super::turns::Turns;

/// Limits on waiting jobs, in total and for one cluster. Each job may hold a large object. The
/// first job of a cluster is always accepted.
const JOBS_MAX: usize = 512;
const JOBS_OF_CLUSTER_MAX: usize = 64;
/// When a client that was refused may try again.
const RETRY_SECS: u32 = 1;

type Job = Box<dyn FnOnce() + Send>;

/// The threads end when the last owner drops the pool.
pub struct Pool {
    shared: Arc<Shared>,
    /// Which cluster compiles which resource, by its content.
    compiling: Turns<(ClusterScope, u64)>,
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

/// The number of cores divided by `divisor`, but at least one.
pub(crate) fn part_of_cores(divisor: usize) -> usize {
    (thread::available_parallelism().map_or(1, usize::from) / divisor).max(1)
}

impl Default for Pool {
    /// A pool of half the cores.
    fn default() -> Self {
        let shared = Arc::<Shared>::default();
        for _ in 0..part_of_cores(2) {
            let shared = shared.clone();
            let thread = thread::Builder::new().name("long-work".into()).stack_size(STACK_BYTES);
            thread.spawn(move || shared.work()).expect("the process may start threads");
        }
        Self { shared, compiling: Turns::default() }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.shared.jobs.lock().closed = true;
        self.shared.changed.notify_all();
    }
}

/// Stops the work of a caller that no longer waits for it.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Pool {
    /// Runs `work` for a request of `scope`. If the caller stops waiting, the work is canceled
    /// ([`canceled`]).
    ///
    /// # Errors
    /// 429 if too much is waiting already.
    pub async fn run<T: Send + 'static>(
        &self,
        scope: &ClusterScope,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let flag = Arc::new(AtomicBool::new(false));
        let (done, outcome) = oneshot::channel();
        let _cancel = CancelOnDrop(flag.clone());
        let job = move || {
            if !flag.load(Ordering::Relaxed) {
                // The caller may have gone meanwhile.
                let _ = done.send(canceled::until(flag, work));
            }
        };
        if !self.shared.jobs.lock().add(scope, Box::new(job)) {
            let why = "the server is busy with other definitions and documents";
            return Err(Status::too_many_requests(why, RETRY_SECS));
        }
        self.shared.changed.notify_one();
        // The panic hook has printed why there is no outcome.
        outcome.await.map_err(|_| Status::internal("the work on a definition failed"))
    }

    /// Compiles the schemas of a resource that nobody has used yet.
    pub async fn compile(
        &self,
        scope: &ClusterScope,
        info: &Arc<ResourceInfo>,
    ) -> Result<(), Status> {
        if info.is_compiled() {
            return Ok(());
        }
        // Take turns within a cluster only, so that no cluster waits for another one's queue.
        let _turn = self.compiling.take((scope.clone(), info.content_hash)).await;
        if info.is_compiled() {
            return Ok(());
        }
        let compiled = info.clone();
        let outcome = self.run(scope, move || compiled.ensure_compiled()).await?;
        if let Err(why) = outcome {
            tracing::warn!(resource = %info.gr, %why, "a schema does not compile: no object is valid");
        }
        Ok(())
    }
}

impl Jobs {
    /// False if there is no room.
    fn add(&mut self, scope: &ClusterScope, job: Job) -> bool {
        let has_room = match self.waiting.len_of(scope) {
            0 => true,
            n => n < JOBS_OF_CLUSTER_MAX && self.waiting.len() < JOBS_MAX,
        };
        if has_room {
            self.waiting.push(scope, job);
        }
        has_room
    }
}

impl Shared {
    /// Runs jobs until the pool is dropped.
    fn work(&self) {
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
            // Its caller is told, since the job's sender is dropped.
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
    fn nobody_fills_the_queue() {
        let mut jobs = Jobs::default();
        let mut add = |cluster: String| jobs.add(&scope(&cluster), Box::new(|| {}));
        for cluster in 0..10 {
            let n_taken = (0..JOBS_MAX).filter(|_| add(format!("busy-{cluster}"))).count();
            let want = if cluster < 8 { JOBS_OF_CLUSTER_MAX } else { 1 };
            assert_eq!(n_taken, want, "busy-{cluster}");
        }
        assert!(add("quiet".to_owned()));
    }

    #[tokio::test]
    async fn work_ends_with_its_caller() {
        let pool = Pool::default();
        assert_eq!(pool.run(&scope("a1"), || 7).await.expect("room"), 7);
        let (told, stopped) = oneshot::channel();
        let work = move || {
            while !canceled::is_set() {
                thread::yield_now();
            }
            told.send(()).expect("the test waits");
        };
        let scope = scope("a1");
        let run = tokio::time::timeout(Duration::from_millis(20), pool.run(&scope, work));
        assert!(run.await.is_err(), "the work goes on until it is canceled");
        stopped.await.expect("the work has stopped");
    }

    #[tokio::test]
    async fn a_panic_is_one_callers() {
        let pool = Pool::default();
        let failed = pool.run(&scope("a1"), || panic!("on purpose")).await;
        assert_eq!(failed.map_err(|status: Status| status.code), Err::<(), _>(500));
        assert_eq!(pool.run(&scope("a1"), || 7).await.expect("room"), 7);
    }
}

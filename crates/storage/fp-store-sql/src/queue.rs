//! The writer's work queue. It is limited by size, and the writer always drains it completely.
//!
//! Invariant: a job that is rejected or left in a closed queue was never started, so it fails with
//! `Unavailable` and never with `Unknown`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Error, Outcome, Txn};
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use crate::record;

/// The maximum time to wait for more writes to join a commit.
const BATCH_DELAY_MAX: Duration = Duration::from_millis(1);

/// The limit on queued and in-flight writes, in units of [`UNIT_BYTES`]. This is 64 MiB, or 16,384
/// small writes.
const QUEUE_UNITS_MAX: u32 = 16 << 10;
const UNIT_BYTES: usize = 4 << 10;

pub(crate) type Reply<T> = oneshot::Sender<Result<T, Error>>;

pub(crate) struct QueuedWrite {
    pub(crate) txn: Txn,
    pub(crate) reply: Reply<Outcome>,
    /// The queue capacity that this write occupies until it gets its reply.
    _permit: OwnedSemaphorePermit,
}

#[derive(Default)]
pub(crate) struct PendingWork {
    pub(crate) writes: Vec<QueuedWrite>,
    pub(crate) compactions: Vec<(Revision, Reply<Revision>)>,
    /// Whether another process may have committed.
    pub(crate) poked: bool,
    /// Whether the queue is closed, so that no more work follows.
    pub(crate) closed: bool,
}

/// How many writes the writer tries to commit together, and how long it waits for them.
#[derive(Clone, Copy)]
pub(crate) struct Batching {
    pub(crate) n_writes: usize,
    pub(crate) max_delay: Duration,
}

pub(crate) struct Queue {
    state: Mutex<State>,
    /// Wakes the SQLite writer thread.
    wake: Condvar,
    /// Wakes the PostgreSQL writer task.
    notify: Notify,
    capacity: Arc<Semaphore>,
}

#[derive(Default)]
struct State {
    jobs: PendingWork,
    /// The number of queued writes that wakes the writer. Zero while it waits for the first job.
    wake_at: usize,
    /// Set once the queue is closed.
    close_reason: Option<String>,
}

impl Queue {
    pub(crate) fn new() -> Self {
        let capacity = Arc::new(Semaphore::new(QUEUE_UNITS_MAX as usize));
        Self { state: Mutex::default(), wake: Condvar::new(), notify: Notify::new(), capacity }
    }

    pub(crate) async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        txn.check()?;
        record::check_names(&txn)?;
        let units = 1 + txn.size_bytes() / UNIT_BYTES;
        let units = u32::try_from(units).map_or(QUEUE_UNITS_MAX, |n| n.min(QUEUE_UNITS_MAX));
        let permit = self.capacity.clone().acquire_many_owned(units).await;
        let permit = permit.expect("the semaphore is never closed");
        let (reply, response) = oneshot::channel();
        self.push(|jobs| jobs.writes.push(QueuedWrite { txn, reply, _permit: permit }))?;
        // The sender is only dropped if the writer panicked while processing the job.
        response.await.unwrap_or(Err(Error::Unknown(None)))
    }

    /// Queues a compaction and waits for it. Compactions are rare and requested one at a time, so
    /// they do not count towards the limit.
    pub(crate) async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        let (reply, response) = oneshot::channel();
        self.push(|jobs| jobs.compactions.push((at, reply)))?;
        response.await.unwrap_or(Err(Error::Unknown(None)))
    }

    fn push(&self, add: impl FnOnce(&mut PendingWork)) -> Result<(), Error> {
        let mut state = self.state.lock();
        if let Some(reason) = &state.close_reason {
            return Err(Error::Unavailable { reason: reason.clone(), source: None });
        }
        add(&mut state.jobs);
        let wakes = state.jobs.writes.len() >= state.wake_at;
        drop(state);
        if wakes {
            self.wake_writer();
        }
        Ok(())
    }

    fn wake_writer(&self) {
        self.wake.notify_one();
        self.notify.notify_one();
    }

    /// Wakes the writer to check for commits by other processes.
    pub(crate) fn poke(&self) {
        let mut state = self.state.lock();
        if state.close_reason.is_none() && !std::mem::replace(&mut state.jobs.poked, true) {
            drop(state);
            self.wake_writer();
        }
    }

    /// The async version of [`Self::take`].
    pub(crate) async fn take_async(&self, until: Instant, batching: Batching) -> PendingWork {
        self.wait(until, |state| !state.jobs.is_empty()).await;
        let has_writes = {
            let mut state = self.state.lock();
            state.wake_at = batching.n_writes;
            !state.jobs.writes.is_empty()
        };
        if has_writes {
            let enough = |state: &State| state.jobs.writes.len() >= batching.n_writes;
            self.wait(Instant::now() + batching.max_delay, enough).await;
        }
        let mut state = self.state.lock();
        state.wake_at = 0;
        PendingWork { closed: state.close_reason.is_some(), ..std::mem::take(&mut state.jobs) }
    }

    /// Waits until `done` returns `true`, the queue is closed, or the deadline `until` passes.
    async fn wait(&self, until: Instant, done: impl Fn(&State) -> bool) {
        loop {
            {
                let state = self.state.lock();
                if done(&state) || state.close_reason.is_some() {
                    return;
                }
            }
            // A leftover permit from an earlier wakeup only causes one extra iteration.
            let notified = self.notify.notified();
            if tokio::time::timeout_at(until.into(), notified).await.is_err() {
                return;
            }
        }
    }

    /// Blocks until there is work or the deadline `until` passes, then drains the queue. After the
    /// first job arrives, it briefly waits for more writes according to `batching`.
    pub(crate) fn take(&self, until: Option<Instant>, batching: Batching) -> PendingWork {
        let mut state = self.state.lock();
        state.wake_at = 0;
        while state.jobs.is_empty() && state.close_reason.is_none() {
            match until {
                Some(until) if self.wake.wait_until(&mut state, until).timed_out() => break,
                Some(_) => {}
                None => self.wake.wait(&mut state),
            }
        }
        let end = Instant::now() + batching.max_delay;
        state.wake_at = batching.n_writes;
        while !state.jobs.is_empty()
            && state.jobs.writes.len() < batching.n_writes
            && state.close_reason.is_none()
            && !self.wake.wait_until(&mut state, end).timed_out()
        {}
        PendingWork { closed: state.close_reason.is_some(), ..std::mem::take(&mut state.jobs) }
    }

    /// Drains the queued writes without waiting.
    pub(crate) fn drain_writes(&self) -> Vec<QueuedWrite> {
        std::mem::take(&mut self.state.lock().jobs.writes)
    }

    /// Closes the queue and fails all queued jobs. Used when the writer has stopped.
    pub(crate) fn abandon(&self, reason: &str) {
        self.close(reason);
        let pending = std::mem::take(&mut self.state.lock().jobs);
        let error = || Error::Unavailable { reason: reason.to_owned(), source: None };
        // The callers may have stopped waiting.
        pending.writes.into_iter().for_each(|write| drop(write.reply.send(Err(error()))));
        pending.compactions.into_iter().for_each(|(_, reply)| drop(reply.send(Err(error()))));
    }

    /// Returns why the queue was closed, or an empty string if it is open.
    pub(crate) fn close_reason(&self) -> String {
        self.state.lock().close_reason.clone().unwrap_or_default()
    }

    /// Rejects all future jobs with `reason`. If the queue is already closed, the first reason is
    /// kept.
    pub(crate) fn close(&self, reason: &str) {
        self.state.lock().close_reason.get_or_insert_with(|| reason.to_owned());
        self.wake_writer();
    }
}

impl PendingWork {
    fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.compactions.is_empty() && !self.poked
    }
}

/// Chooses the batching for the next commit.
///
/// Callers that were acknowledged together tend to send their next writes together. Without a
/// delay, the first would get a sync of its own while the rest wait. The delay is short compared to
/// the sync it saves, and a lone writer never waits.
pub(crate) fn batching_after(n_writes: usize, commit_time: Duration) -> Batching {
    Batching { n_writes, max_delay: (commit_time / 4).min(BATCH_DELAY_MAX) }
}

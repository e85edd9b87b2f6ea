//! A deduplicating work queue with delays and per-key backoff.
//!
//! The queue has two lanes. Changed keys are processed in arrival order, round-robin across
//! clusters. Objects that existed when the controller started go to the backlog, which is processed
//! alongside. The backlog starts with the most recently written objects, because clients are most
//! likely to be waiting for those.
//!
//! Some reconciles are slow, so a single cluster must not occupy all workers. The last idle worker
//! only takes keys from clusters that no other worker is processing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use fp_base::fair::FairQueue;
use fp_base::{ClusterName, Revision};
use fp_informer::ObjectKey;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::metrics::Metrics;

/// The delay before the first retry. It doubles with every failure.
pub const RETRY_DELAY_MIN: Duration = Duration::from_millis(5);
/// The initial delay of [`Queue::recheck_later`].
const RECHECK_DELAY_MIN: Duration = Duration::from_millis(250);
/// The longest delay between retries.
pub const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// The capacity, in keys, that an idle queue retains.
const IDLE_CAPACITY: usize = 256;

#[derive(Default)]
struct State {
    ready: FairQueue<ClusterName, ObjectKey>,
    /// The keys that are in `ready` or will be requeued when their worker finishes, with the time
    /// they were added.
    dirty: HashMap<ObjectKey, Instant>,
    /// Backlog keys, which are never in `dirty` or `processing`. Ordered by descending revision,
    /// then by insertion order.
    backlog: BTreeMap<(Reverse<Revision>, u64), ObjectKey>,
    /// The revision and sequence number of each key in the backlog.
    backlog_index: HashMap<ObjectKey, (Revision, u64)>,
    /// The keys being processed. The value is the write revision (if the key came from the backlog)
    /// and the start time.
    processing: HashMap<ObjectKey, (Option<Revision>, Instant)>,
    /// The number of keys being processed per cluster, excluding backlog keys.
    busy: HashMap<ClusterName, usize>,
    /// The number of workers waiting for a key.
    n_idle: usize,
    /// Delayed keys, ordered by due time and a sequence number that breaks ties.
    delayed: BTreeMap<(Instant, u64), ObjectKey>,
    /// The earliest time each delayed key is due.
    due: HashMap<ObjectKey, (Instant, u64)>,
    failures: HashMap<ObjectKey, u32>,
    next_sequence: u64,
    closed: bool,
}

/// The work queue of one controller. It holds each key at most once, so its size is bounded by the
/// number of objects.
pub struct Queue {
    pub(crate) metrics: Metrics,
    state: Mutex<State>,
    changed: Notify,
    backlogged: Notify,
    n_waiting: Arc<AtomicUsize>,
}

impl Queue {
    /// Creates a queue. It adds the number of changed keys that are waiting for a worker to
    /// `n_waiting`.
    pub fn new(name: &str, n_waiting: Arc<AtomicUsize>) -> Self {
        let (state, changed, backlogged) = Default::default();
        Self { metrics: Metrics::for_queue(name), state, changed, backlogged, n_waiting }
    }

    pub(crate) fn update_gauges(&self) {
        let state = self.state.lock();
        let depth = if state.closed { 0 } else { state.dirty.len() + state.backlog.len() };
        let longest = state.processing.values().map(|(_, started)| started.elapsed()).max();
        self.metrics.depth.set(depth as f64);
        self.metrics.longest_running.set(longest.unwrap_or_default().as_secs_f64());
    }

    /// Adds a key to be processed as soon as a worker is available.
    pub fn add(&self, key: ObjectKey) {
        if self.state.lock().add(key) {
            self.metrics.adds.inc();
            self.n_waiting.fetch_add(1, Ordering::Relaxed);
            self.changed.notify_one();
        }
    }

    /// Adds a key to the backlog. `revision` is the revision at which its object was last written.
    pub fn add_to_backlog(&self, key: ObjectKey, revision: Revision) {
        if self.state.lock().add_to_backlog(key, revision) {
            self.metrics.adds.inc();
            self.backlogged.notify_one();
        }
    }

    /// Waits until the backlog is non-empty. Returns `false` if the queue is closed.
    pub async fn wait_for_backlog(&self) -> bool {
        loop {
            let backlogged = self.backlogged.notified();
            if let Some(has_backlog) = self.state.lock().has_backlog() {
                return has_backlog;
            }
            backlogged.await;
        }
    }

    /// Takes the most recently written key from the backlog. The caller owns it until
    /// [`Queue::done`].
    pub fn take_from_backlog(&self) -> Option<ObjectKey> {
        let mut state = self.state.lock();
        let ((Reverse(revision), _), key) = state.backlog.pop_first()?;
        state.backlog_index.remove(&key);
        state.processing.insert(key.clone(), (Some(revision), Instant::now()));
        Some(key)
    }

    /// Returns the write revision of a key that is being processed, if it came from the backlog.
    pub fn backlog_revision(&self, key: &ObjectKey) -> Option<Revision> {
        self.state.lock().processing.get(key)?.0
    }

    /// Adds a key after a delay, unless it is already due sooner.
    pub fn add_after(&self, key: ObjectKey, delay: Duration) {
        let mut state = self.state.lock();
        let deadline = Instant::now() + delay;
        if let Some(&(due, sequence)) = state.due.get(&key) {
            if due <= deadline {
                return;
            }
            state.delayed.remove(&(due, sequence));
        }
        state.next_sequence += 1;
        let position = (deadline, state.next_sequence);
        state.delayed.insert(position, key.clone());
        state.due.insert(key, position);
        drop(state);
        self.changed.notify_one();
    }

    /// Adds a key after a backoff delay, which grows with every call until [`Queue::forget`].
    pub fn retry(&self, key: ObjectKey) {
        self.metrics.retries.inc();
        self.back_off(key, RETRY_DELAY_MIN);
    }

    /// Like [`Queue::retry`], but for a key that did not fail. The initial delay is longer.
    pub fn recheck_later(&self, key: ObjectKey) {
        self.back_off(key, RECHECK_DELAY_MIN);
    }

    fn back_off(&self, key: ObjectKey, first: Duration) {
        let failures = {
            let mut state = self.state.lock();
            let count = state.failures.entry(key.clone()).or_insert(0);
            *count += 1;
            *count - 1
        };
        self.add_after(key, first.saturating_mul(1 << failures.min(20)).min(RETRY_DELAY_MAX));
    }

    /// Resets a key's backoff.
    pub fn forget(&self, key: &ObjectKey) {
        self.state.lock().failures.remove(key);
    }

    /// Waits for the next changed key, which the caller owns until [`Queue::done`]. Returns `None`
    /// if the queue is closed.
    pub async fn next(&self) -> Option<ObjectKey> {
        let idle = IdleGuard::new(&self.state);
        loop {
            let changed = self.changed.notified();
            let due = {
                let mut state = self.state.lock();
                if state.closed {
                    self.changed.notify_one();
                    return None;
                }
                let promoted = state.promote(Instant::now());
                self.n_waiting.fetch_add(promoted, Ordering::Relaxed);
                if let Some((key, waited)) = state.take() {
                    self.metrics.queue_duration.observe(waited.as_secs_f64());
                    // Update the count under the lock, so that the next worker does not see this
                    // one as idle.
                    state.n_idle -= 1;
                    std::mem::forget(idle);
                    self.n_waiting.fetch_sub(1, Ordering::Relaxed);
                    if !state.ready.is_empty() {
                        self.changed.notify_one();
                    }
                    return Some(key);
                }
                state.delayed.keys().next().map(|(at, _)| *at)
            };
            match due {
                Some(at) => {
                    let _ = tokio::time::timeout_at(at, changed).await;
                }
                None => changed.await,
            }
        }
    }

    /// Marks a key as processed. Requeues it if it was added again in the meantime.
    pub fn done(&self, key: &ObjectKey) {
        let mut state = self.state.lock();
        state.release(key);
        state.shrink();
        if state.dirty.contains_key(key) {
            state.ready.push(&key.cluster, key.clone());
            self.n_waiting.fetch_add(1, Ordering::Relaxed);
        }
        // The last idle worker may have been waiting for this cluster.
        if !state.ready.is_empty() {
            self.changed.notify_one();
        }
    }

    /// Closes the queue, so that all calls to [`Queue::next`] return `None`.
    pub fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_one();
        self.backlogged.notify_one();
    }
}

/// Counts a worker as idle until dropped.
struct IdleGuard<'a>(&'a Mutex<State>);

impl<'a> IdleGuard<'a> {
    fn new(state: &'a Mutex<State>) -> Self {
        state.lock().n_idle += 1;
        Self(state)
    }
}

impl Drop for IdleGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().n_idle -= 1;
    }
}

impl State {
    /// Marks a key as dirty. Returns `true` if it became ready for a worker.
    fn add(&mut self, key: ObjectKey) -> bool {
        if let Some((revision, sequence)) = self.backlog_index.remove(&key) {
            self.backlog.remove(&(Reverse(revision), sequence));
        }
        let n_dirty = self.dirty.len();
        self.dirty.entry(key.clone()).or_insert_with(Instant::now);
        if self.dirty.len() == n_dirty || self.processing.contains_key(&key) {
            return false;
        }
        self.ready.push(&key.cluster.clone(), key);
        true
    }

    /// Takes the next key for a worker, and returns it with the time it spent waiting.
    fn take(&mut self) -> Option<(ObjectKey, Duration)> {
        let (is_last, busy) = (self.n_idle == 1, &self.busy);
        let key = self.ready.pop_matching(|cluster| !is_last || !busy.contains_key(cluster))?;
        let waited = self.dirty.remove(&key).map_or(Duration::ZERO, |since| since.elapsed());
        self.processing.insert(key.clone(), (None, Instant::now()));
        *self.busy.entry(key.cluster.clone()).or_default() += 1;
        Some((key, waited))
    }

    /// Records that a key is no longer being processed.
    fn release(&mut self, key: &ObjectKey) {
        if !matches!(self.processing.remove(key), Some((None, _))) {
            return;
        }
        if let Some(n) = self.busy.get_mut(&key.cluster) {
            *n -= 1;
            if *n == 0 {
                self.busy.remove(&key.cluster);
            }
        }
    }

    /// Adds a key to the backlog. Returns `true` if the backlog changed.
    fn add_to_backlog(&mut self, key: ObjectKey, revision: Revision) -> bool {
        if self.processing.contains_key(&key) {
            self.dirty.entry(key).or_insert_with(Instant::now);
            return false;
        }
        if self.dirty.contains_key(&key) {
            return false;
        }
        if let Some(&(before, sequence)) = self.backlog_index.get(&key) {
            if before >= revision {
                return false;
            }
            self.backlog.remove(&(Reverse(before), sequence));
        }
        self.next_sequence += 1;
        self.backlog_index.insert(key.clone(), (revision, self.next_sequence));
        self.backlog.insert((Reverse(revision), self.next_sequence), key);
        true
    }

    /// Returns `Some(false)` if the queue is closed, `Some(true)` if there is a backlog, and `None`
    /// if the caller should wait.
    fn has_backlog(&self) -> Option<bool> {
        (self.closed || !self.backlog.is_empty()).then_some(!self.closed)
    }

    /// Frees memory after a burst of keys.
    fn shrink(&mut self) {
        if self.ready.is_empty() {
            self.ready.shrink_to(IDLE_CAPACITY);
            self.dirty.shrink_to(IDLE_CAPACITY);
            self.processing.shrink_to(IDLE_CAPACITY);
        }
        if self.backlog_index.is_empty() {
            self.backlog_index.shrink_to(IDLE_CAPACITY);
        }
        if self.due.is_empty() {
            self.due.shrink_to(IDLE_CAPACITY);
        }
        if self.failures.is_empty() {
            self.failures.shrink_to(IDLE_CAPACITY);
        }
    }

    /// Queues the delayed keys that are due. Returns how many became ready.
    fn promote(&mut self, now: Instant) -> usize {
        let mut promoted = 0;
        while let Some(first) = self.delayed.first_entry() {
            if first.key().0 > now {
                break;
            }
            let key = first.remove();
            self.due.remove(&key);
            promoted += usize::from(self.add(key));
        }
        promoted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fp_base::ClusterName;

    fn key(name: &str) -> ObjectKey {
        ObjectKey { cluster: ClusterName::root(), namespace: "".into(), name: name.into() }
    }

    fn key_in(cluster: &str, name: &str) -> ObjectKey {
        ObjectKey { cluster: ClusterName::parse(cluster).expect("valid cluster name"), ..key(name) }
    }

    #[tokio::test(start_paused = true)]
    async fn key_is_never_processed_concurrently() {
        let queue = Queue::new("test", Arc::default());
        queue.add(key("a"));
        queue.add(key("a"));
        queue.add(key_in("other", "b"));
        assert_eq!(queue.next().await, Some(key("a")));
        queue.add(key("a"));
        assert_eq!(queue.next().await, Some(key_in("other", "b")));
        let result = tokio::time::timeout(Duration::from_secs(9), queue.next()).await;
        assert!(result.is_err(), "a is still being processed");
        queue.done(&key("a"));
        assert_eq!(queue.next().await, Some(key("a")));
    }

    #[tokio::test(start_paused = true)]
    async fn no_cluster_takes_all_workers() {
        let queue = Arc::new(Queue::new("test", Arc::default()));
        let worker = || {
            let queue = queue.clone();
            tokio::spawn(async move { queue.next().await.expect("the queue is open") })
        };
        let workers = [worker(), worker(), worker()];
        tokio::time::sleep(Duration::from_millis(1)).await;
        for name in ["1", "2", "3"] {
            queue.add(key_in("a1", name));
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(workers.iter().filter(|worker| worker.is_finished()).count(), 2);
        queue.add(key_in("b1", "4"));
        let mut taken = Vec::new();
        for worker in workers {
            taken.push(worker.await.expect("a key"));
        }
        taken.sort();
        assert_eq!(taken, [key_in("a1", "1"), key_in("a1", "2"), key_in("b1", "4")]);
        // The last idle worker takes a cluster's key once no other worker is processing that
        // cluster.
        let only = worker();
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!only.is_finished());
        for key in taken {
            queue.done(&key);
        }
        assert_eq!(only.await.expect("a key"), key_in("a1", "3"));
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_is_separate_and_newest_first() {
        let queue = Queue::new("test", Arc::default());
        for (name, revision) in
            [("a", 1), ("c", 3), ("b", 2), ("d", 4), ("b", 5), ("e", 0), ("_", 0)]
        {
            queue.add_to_backlog(key(name), Revision(revision));
        }
        for name in ["d", "x"] {
            queue.add(key(name));
        }
        queue.add_to_backlog(key("x"), Revision(9));
        let mut changed = String::new();
        for _ in 0..2 {
            let key = queue.next().await.unwrap();
            changed += &key.name;
            queue.done(&key);
        }
        assert_eq!(changed, "dx", "d changed, so it should have left the backlog");
        assert!(queue.wait_for_backlog().await);
        let mut backlog = String::new();
        while let Some(key) = queue.take_from_backlog() {
            let revision = queue.backlog_revision(&key).unwrap();
            backlog += &format!("{}@{revision} ", key.name);
            queue.done(&key);
        }
        assert_eq!(backlog, "b@5 c@3 a@1 e@0 _@0 ");
        let result = tokio::time::timeout(Duration::from_secs(9), queue.wait_for_backlog()).await;
        assert!(result.is_err(), "the backlog should be empty");
        queue.close();
        assert!(!queue.wait_for_backlog().await);
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_key_is_never_processed_concurrently() {
        let queue = Queue::new("test", Arc::default());
        queue.add_to_backlog(key("a"), Revision(1));
        assert_eq!(queue.take_from_backlog(), Some(key("a")));
        queue.add_to_backlog(key("a"), Revision(2));
        assert_eq!(queue.take_from_backlog(), None);
        let result = tokio::time::timeout(Duration::from_secs(9), queue.next()).await;
        assert!(result.is_err(), "a is still being processed");
        queue.done(&key("a"));
        assert_eq!(queue.next().await, Some(key("a")));
        assert_eq!(queue.backlog_revision(&key("a")), None);
    }

    #[tokio::test(start_paused = true)]
    async fn delays_and_back_off() {
        let queue = Queue::new("test", Arc::default());
        let start = Instant::now();
        queue.add_after(key("late"), Duration::from_secs(60));
        queue.add_after(key("late"), Duration::from_secs(5));
        queue.add_after(key("late"), Duration::from_secs(90));
        assert_eq!(queue.next().await, Some(key("late")));
        assert_eq!(start.elapsed().as_secs(), 5);
        queue.done(&key("late"));
        for want in [5, 10, 20] {
            let before = Instant::now();
            queue.retry(key("x"));
            let got = queue.next().await.unwrap();
            assert!(
                before.elapsed().as_millis() >= want && before.elapsed().as_millis() <= want + 2
            );
            queue.done(&got);
        }
        queue.close();
        assert_eq!(queue.next().await, None);
        assert_eq!(queue.next().await, None);
    }
}

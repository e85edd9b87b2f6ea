//! A queue of keys: deduplicating, delayed, with back-off per key.
//!
//! It has two lanes. What changes is worked on in the order it came, clusters taking turns; what
//! was there when the controller began is the backlog, worked on beside it and the last written
//! first: whoever waits for a controller that has just begun has written lately.
//!
//! Some passes take long, so one cluster may not occupy all workers: the last free worker takes
//! only keys of clusters that no other worker is busy with.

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

/// The first retry's delay; doubles with every failure.
pub const RETRY_FIRST: Duration = Duration::from_millis(5);
/// The first delay of [`Queue::look_later`].
const LATER_FIRST: Duration = Duration::from_millis(250);
/// The longest delay between retries.
pub const RETRY_MOST: Duration = Duration::from_secs(30);
/// How many keys an idle queue keeps memory for.
const CAPACITY_KEPT: usize = 256;

#[derive(Default)]
struct State {
    ready: FairQueue<ClusterName, ObjectKey>,
    /// Keys in `ready`, or to be added again when their worker is done, and since when they wait.
    dirty: HashMap<ObjectKey, Instant>,
    /// Keys that are neither `dirty` nor worked on: the last written comes first, and of those
    /// written at once the one that was added first.
    backlog: BTreeMap<(Reverse<Revision>, u64), ObjectKey>,
    /// When each key of the backlog was written, and its number.
    written: HashMap<ObjectKey, (Revision, u64)>,
    /// Keys that workers are busy with. The value is the write revision if the key came from the
    /// backlog, and when the work began.
    working: HashMap<ObjectKey, (Option<Revision>, Instant)>,
    /// How many keys of each cluster workers are busy with, the backlog apart.
    busy: HashMap<ClusterName, usize>,
    /// Workers that wait for a key.
    n_free: usize,
    /// By time and a number that keeps equal times apart.
    later: BTreeMap<(Instant, u64), ObjectKey>,
    /// The earliest time each delayed key is due.
    due: HashMap<ObjectKey, (Instant, u64)>,
    failures: HashMap<ObjectKey, u32>,
    next_number: u64,
    closed: bool,
}

/// The queue of one controller. It holds each key once, so its bound is the number of objects.
pub struct Queue {
    pub(crate) metrics: Metrics,
    state: Mutex<State>,
    changed: Notify,
    backlogged: Notify,
    n_waiting: Arc<AtomicUsize>,
}

impl Queue {
    /// A queue that counts its keys that have changed and wait for a worker in `n_waiting`.
    pub fn new(name: &str, n_waiting: Arc<AtomicUsize>) -> Self {
        let (state, changed, backlogged) = Default::default();
        Self { metrics: Metrics::of(name), state, changed, backlogged, n_waiting }
    }

    pub(crate) fn update_gauges(&self) {
        let state = self.state.lock();
        let depth = if state.closed { 0 } else { state.dirty.len() + state.backlog.len() };
        let longest = state.working.values().map(|(_, began)| began.elapsed()).max();
        self.metrics.depth.set(depth as f64);
        self.metrics.longest_running.set(longest.unwrap_or_default().as_secs_f64());
    }

    /// Adds a key, to be worked on as soon as a worker is free.
    pub fn add(&self, key: ObjectKey) {
        if self.state.lock().add(key) {
            self.metrics.adds.inc();
            self.n_waiting.fetch_add(1, Ordering::Relaxed);
            self.changed.notify_one();
        }
    }

    /// Adds a key of what was there when the controller began, with when it was written.
    pub fn add_behind(&self, key: ObjectKey, written: Revision) {
        if self.state.lock().add_behind(key, written) {
            self.metrics.adds.inc();
            self.backlogged.notify_one();
        }
    }

    /// Waits until there is a backlog; false when the queue is closed.
    pub async fn wait_for_backlog(&self) -> bool {
        loop {
            let backlogged = self.backlogged.notified();
            if let Some(there) = self.state.lock().has_backlog() {
                return there;
            }
            backlogged.await;
        }
    }

    /// The key of the backlog that was written last, which the caller owns until [`Queue::done`].
    pub fn take_behind(&self) -> Option<ObjectKey> {
        let mut state = self.state.lock();
        let ((Reverse(written), _), key) = state.backlog.pop_first()?;
        state.written.remove(&key);
        state.working.insert(key.clone(), (Some(written), Instant::now()));
        Some(key)
    }

    /// When a key that is worked on was written, if it is of the backlog.
    pub fn behind(&self, key: &ObjectKey) -> Option<Revision> {
        self.state.lock().working.get(key)?.0
    }

    /// Adds a key after a delay; an earlier due time that it already has stays.
    pub fn add_after(&self, key: ObjectKey, delay: Duration) {
        let mut state = self.state.lock();
        let at = Instant::now() + delay;
        if let Some(&(due, number)) = state.due.get(&key) {
            if due <= at {
                return;
            }
            state.later.remove(&(due, number));
        }
        state.next_number += 1;
        let slot = (at, state.next_number);
        state.later.insert(slot, key.clone());
        state.due.insert(key, slot);
        drop(state);
        self.changed.notify_one();
    }

    /// Adds a key after its back-off, which grows with every call until [`Queue::forget`].
    pub fn retry(&self, key: ObjectKey) {
        self.metrics.retries.inc();
        self.back_off(key, RETRY_FIRST);
    }

    /// The same for a key that did not fail: it begins with a longer time.
    pub fn look_later(&self, key: ObjectKey) {
        self.back_off(key, LATER_FIRST);
    }

    fn back_off(&self, key: ObjectKey, first: Duration) {
        let failures = {
            let mut state = self.state.lock();
            let count = state.failures.entry(key.clone()).or_insert(0);
            *count += 1;
            *count - 1
        };
        self.add_after(key, first.saturating_mul(1 << failures.min(20)).min(RETRY_MOST));
    }

    /// Ends a key's back-off.
    pub fn forget(&self, key: &ObjectKey) {
        self.state.lock().failures.remove(key);
    }

    /// The next key that has changed, which the caller owns until [`Queue::done`]. `None` when the
    /// queue is closed.
    pub async fn next(&self) -> Option<ObjectKey> {
        let free = Free::new(&self.state);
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
                    // The next worker that looks must not count this one.
                    state.n_free -= 1;
                    std::mem::forget(free);
                    self.n_waiting.fetch_sub(1, Ordering::Relaxed);
                    if !state.ready.is_empty() {
                        self.changed.notify_one();
                    }
                    return Some(key);
                }
                state.later.keys().next().map(|(at, _)| *at)
            };
            match due {
                Some(at) => {
                    let _ = tokio::time::timeout_at(at, changed).await;
                }
                None => changed.await,
            }
        }
    }

    /// Gives a key back; it is ready again when it was added meanwhile.
    pub fn done(&self, key: &ObjectKey) {
        let mut state = self.state.lock();
        state.release(key);
        state.shrink();
        if state.dirty.contains_key(key) {
            state.ready.push(&key.cluster, key.clone());
            self.n_waiting.fetch_add(1, Ordering::Relaxed);
        }
        // The last free worker may have waited for this cluster.
        if !state.ready.is_empty() {
            self.changed.notify_one();
        }
    }

    /// Ends every [`Queue::next`].
    pub fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_one();
        self.backlogged.notify_one();
    }
}

/// A worker that waits for a key.
struct Free<'a>(&'a Mutex<State>);

impl<'a> Free<'a> {
    fn new(state: &'a Mutex<State>) -> Self {
        state.lock().n_free += 1;
        Self(state)
    }
}

impl Drop for Free<'_> {
    fn drop(&mut self) {
        self.0.lock().n_free -= 1;
    }
}

impl State {
    /// True when a worker may have something to do.
    fn add(&mut self, key: ObjectKey) -> bool {
        if let Some((written, number)) = self.written.remove(&key) {
            self.backlog.remove(&(Reverse(written), number));
        }
        let n_dirty = self.dirty.len();
        self.dirty.entry(key.clone()).or_insert_with(Instant::now);
        if self.dirty.len() == n_dirty || self.working.contains_key(&key) {
            return false;
        }
        self.ready.push(&key.cluster.clone(), key);
        true
    }

    /// The next key for a worker, and how long it has waited.
    fn take(&mut self) -> Option<(ObjectKey, Duration)> {
        let (is_last, busy) = (self.n_free == 1, &self.busy);
        let key = self.ready.pop_of(|cluster| !is_last || !busy.contains_key(cluster))?;
        let waited = self.dirty.remove(&key).map_or(Duration::ZERO, |since| since.elapsed());
        self.working.insert(key.clone(), (None, Instant::now()));
        *self.busy.entry(key.cluster.clone()).or_default() += 1;
        Some((key, waited))
    }

    /// Notes that nobody works on a key any longer.
    fn release(&mut self, key: &ObjectKey) {
        if !matches!(self.working.remove(key), Some((None, _))) {
            return;
        }
        if let Some(n) = self.busy.get_mut(&key.cluster) {
            *n -= 1;
            if *n == 0 {
                self.busy.remove(&key.cluster);
            }
        }
    }

    /// True when the backlog has grown.
    fn add_behind(&mut self, key: ObjectKey, written: Revision) -> bool {
        if self.working.contains_key(&key) {
            self.dirty.entry(key).or_insert_with(Instant::now);
            return false;
        }
        if self.dirty.contains_key(&key) {
            return false;
        }
        if let Some(&(before, number)) = self.written.get(&key) {
            if before >= written {
                return false;
            }
            self.backlog.remove(&(Reverse(before), number));
        }
        self.next_number += 1;
        self.written.insert(key.clone(), (written, self.next_number));
        self.backlog.insert((Reverse(written), self.next_number), key);
        true
    }

    /// `None` while there may come one.
    fn has_backlog(&self) -> Option<bool> {
        (self.closed || !self.backlog.is_empty()).then_some(!self.closed)
    }

    /// Gives memory back after a burst of keys.
    fn shrink(&mut self) {
        if self.ready.is_empty() {
            self.ready.shrink_to(CAPACITY_KEPT);
            self.dirty.shrink_to(CAPACITY_KEPT);
            self.working.shrink_to(CAPACITY_KEPT);
        }
        if self.written.is_empty() {
            self.written.shrink_to(CAPACITY_KEPT);
        }
        if self.due.is_empty() {
            self.due.shrink_to(CAPACITY_KEPT);
        }
        if self.failures.is_empty() {
            self.failures.shrink_to(CAPACITY_KEPT);
        }
    }

    /// How many keys are ready now that were to come later.
    fn promote(&mut self, now: Instant) -> usize {
        let mut promoted = 0;
        while let Some(first) = self.later.first_entry() {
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

    fn of(cluster: &str, name: &str) -> ObjectKey {
        ObjectKey { cluster: ClusterName::parse(cluster).expect("a name"), ..key(name) }
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_is_worked_on_once_at_a_time() {
        let queue = Queue::new("test", Arc::default());
        queue.add(key("a"));
        queue.add(key("a"));
        queue.add(of("other", "b"));
        assert_eq!(queue.next().await, Some(key("a")));
        queue.add(key("a"));
        assert_eq!(queue.next().await, Some(of("other", "b")));
        let waits = tokio::time::timeout(Duration::from_secs(9), queue.next()).await;
        assert!(waits.is_err(), "a is still being worked on");
        queue.done(&key("a"));
        assert_eq!(queue.next().await, Some(key("a")));
    }

    #[tokio::test(start_paused = true)]
    async fn no_cluster_takes_all_workers() {
        let queue = Arc::new(Queue::new("test", Arc::default()));
        let worker = || {
            let queue = queue.clone();
            tokio::spawn(async move { queue.next().await.expect("it is open") })
        };
        let workers = [worker(), worker(), worker()];
        tokio::time::sleep(Duration::from_millis(1)).await;
        for name in ["1", "2", "3"] {
            queue.add(of("a1", name));
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(workers.iter().filter(|worker| worker.is_finished()).count(), 2);
        queue.add(of("b1", "4"));
        let mut taken = Vec::new();
        for worker in workers {
            taken.push(worker.await.expect("a key"));
        }
        taken.sort();
        assert_eq!(taken, [of("a1", "1"), of("a1", "2"), of("b1", "4")]);
        // A worker that is the only one works for every cluster, one key at a time.
        let only = worker();
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!only.is_finished());
        for key in taken {
            queue.done(&key);
        }
        assert_eq!(only.await.expect("a key"), of("a1", "3"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_backlog_is_beside_what_changes_and_the_last_written_first() {
        let queue = Queue::new("test", Arc::default());
        for (name, written) in
            [("a", 1), ("c", 3), ("b", 2), ("d", 4), ("b", 5), ("e", 0), ("_", 0)]
        {
            queue.add_behind(key(name), Revision(written));
        }
        for name in ["d", "x"] {
            queue.add(key(name));
        }
        queue.add_behind(key("x"), Revision(9));
        let mut changed = String::new();
        for _ in 0..2 {
            let key = queue.next().await.unwrap();
            changed += &key.name;
            queue.done(&key);
        }
        assert_eq!(changed, "dx", "d has changed since and is of the backlog no more");
        assert!(queue.wait_for_backlog().await);
        let mut backlog = String::new();
        while let Some(key) = queue.take_behind() {
            let written = queue.behind(&key).unwrap();
            backlog += &format!("{}@{written} ", key.name);
            queue.done(&key);
        }
        assert_eq!(backlog, "b@5 c@3 a@1 e@0 _@0 ");
        let waits = tokio::time::timeout(Duration::from_secs(9), queue.wait_for_backlog()).await;
        assert!(waits.is_err(), "there is none");
        queue.close();
        assert!(!queue.wait_for_backlog().await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_of_the_backlog_is_worked_on_once_at_a_time() {
        let queue = Queue::new("test", Arc::default());
        queue.add_behind(key("a"), Revision(1));
        assert_eq!(queue.take_behind(), Some(key("a")));
        queue.add_behind(key("a"), Revision(2));
        assert_eq!(queue.take_behind(), None);
        let waits = tokio::time::timeout(Duration::from_secs(9), queue.next()).await;
        assert!(waits.is_err(), "a is still being worked on");
        queue.done(&key("a"));
        assert_eq!(queue.next().await, Some(key("a")));
        assert_eq!(queue.behind(&key("a")), None);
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

//! Tracks how much server time each workspace uses.
//!
//! This is not a metric, because there would be a series for every workspace. Only workspaces that
//! have been active since the last report have an entry.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use fp_base::ClusterScope;
use parking_lot::Mutex;

const WORKSPACES_MAX: usize = 100_000;

#[derive(Default)]
pub struct Usage(Mutex<HashMap<ClusterScope, Cost>>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// The time for which requests occupied a thread.
    pub busy: Duration,
    pub n_requests: u64,
}

/// Adds up the time for which one request occupies a thread. Clones share the total.
#[derive(Clone, Default)]
pub struct Meter(Arc<AtomicU64>);

impl Usage {
    pub fn add(&self, cluster: &ClusterScope, busy: Duration, n_requests: u64) {
        let mut all = self.0.lock();
        if let Some(cost) = all.get_mut(cluster) {
            cost.busy += busy;
            cost.n_requests += n_requests;
        } else if all.len() < WORKSPACES_MAX {
            all.insert(cluster.clone(), Cost { busy, n_requests });
        }
    }

    /// Returns the `n` most expensive workspaces since the last call.
    pub fn take_top(&self, n: usize) -> Vec<(ClusterScope, Cost)> {
        let all = std::mem::take(&mut *self.0.lock());
        let mut all: Vec<_> = all.into_iter().collect();
        all.sort_unstable_by_key(|(_, cost)| std::cmp::Reverse(cost.busy));
        all.truncate(n);
        all
    }
}

impl Meter {
    /// Adds the time since `started` and returns it.
    pub fn add_since(&self, started: Instant) -> Duration {
        let elapsed = started.elapsed();
        self.0.fetch_add(elapsed.as_nanos() as u64, Relaxed);
        elapsed
    }

    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.0.load(Relaxed))
    }

    pub fn take(&self) -> Duration {
        Duration::from_nanos(self.0.swap(0, Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use fp_base::ClusterName;

    use super::*;

    #[test]
    fn the_most_expensive_come_first() {
        let cluster = |name| ClusterScope::One(ClusterName::parse(name).unwrap());
        let usage = Usage::default();
        for (name, secs) in [("aa", 3), ("bb", 2), ("cc", 1), ("bb", 2)] {
            usage.add(&cluster(name), Duration::from_secs(secs), 1);
        }
        let cost = |secs, n_requests| Cost { busy: Duration::from_secs(secs), n_requests };
        assert_eq!(usage.take_top(2), [(cluster("bb"), cost(4, 2)), (cluster("aa"), cost(3, 1))]);
        assert_eq!(usage.take_top(2), []);
    }
}

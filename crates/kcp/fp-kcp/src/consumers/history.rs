//! The recent changes to each cluster's claims. Labels lag behind the claims, and watches lag
//! behind the labels, so both need to know what was allowed before.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fp_base::{ClusterName, Revision};
use fp_informer::TableId;

use crate::claims::AcceptedClaim;

/// How long a cluster's history is kept after its last change, at least.
const RETENTION: Duration = Duration::from_secs(3600);
/// The maximum number of records per cluster. Further claims count as never watchable.
const RECORDS_MAX: usize = 1024;

#[derive(Default)]
pub struct History {
    clusters: HashMap<ClusterName, ClusterHistory>,
    hasher: RandomState,
    swept: Option<Instant>,
}

struct ClusterHistory {
    changed: Instant,
    /// Keyed by a hash of the export and the table, whose name a tenant can make long.
    records: HashMap<u64, Record>,
}

struct Record {
    could_watch: bool,
    revealed_at: Revision,
}

impl History {
    pub fn record_narrowed(&mut self, cluster: &ClusterName, old: &AcceptedClaim) {
        if let Some(record) = self.record_mut(cluster, old) {
            record.could_watch &= old.allows("watch");
        }
    }

    /// Records a new or wider claim. `previous` holds the claims that its binding had before.
    pub fn record_widened(
        &mut self,
        cluster: &ClusterName,
        new: &AcceptedClaim,
        previous: &[Arc<AcceptedClaim>],
        revision: Revision,
    ) {
        let gains = |verb| {
            new.allows(verb)
                && previous.iter().any(|old| old.table == new.table && !old.allows(verb))
        };
        let is_restored = self.record(cluster, &new.export, &new.table).is_some();
        if (is_restored || gains("list") || gains("watch"))
            && let Some(record) = self.record_mut(cluster, new)
        {
            record.revealed_at = revision;
        }
    }

    pub fn could_watch(
        &self,
        cluster: &ClusterName,
        export: &str,
        table: &TableId,
    ) -> Option<bool> {
        let could_watch =
            self.record(cluster, export, table).is_some_and(|record| record.could_watch);
        self.clusters.contains_key(cluster).then_some(could_watch)
    }

    pub fn revealed_at(&self, cluster: &ClusterName, claim: &AcceptedClaim) -> Revision {
        self.record(cluster, &claim.export, &claim.table)
            .map_or(Revision::ZERO, |record| record.revealed_at)
    }

    fn record(&self, cluster: &ClusterName, export: &str, table: &TableId) -> Option<&Record> {
        self.clusters.get(cluster)?.records.get(&self.hasher.hash_one((export, table)))
    }

    fn record_mut(&mut self, cluster: &ClusterName, claim: &AcceptedClaim) -> Option<&mut Record> {
        let now = Instant::now();
        if self.swept.is_none_or(|swept| now - swept > RETENTION / 10) {
            self.clusters.retain(|_, history| now - history.changed < RETENTION);
            self.swept = Some(now);
        }
        let empty = ClusterHistory { changed: now, records: HashMap::new() };
        let history = self.clusters.entry(cluster.clone()).or_insert(empty);
        history.changed = now;
        let key = self.hasher.hash_one((&*claim.export, &claim.table));
        let has_room = history.records.len() < RECORDS_MAX || history.records.contains_key(&key);
        has_room.then(|| {
            history
                .records
                .entry(key)
                .or_insert(Record { could_watch: true, revealed_at: Revision::ZERO })
        })
    }
}

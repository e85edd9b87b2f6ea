//! Determines which revisions are settled. A revision is settled when every id up to it is either
//! visible or will never be committed.
//!
//! Ids come from a sequence, so a kine server that shares the table may commit id 8 while another
//! of its transactions still holds id 7. If we published 8 at that point, every watcher would miss
//! 7.
//!
//! We find such transactions by their locks. `nextval` takes a RowExclusiveLock on the sequence
//! before it allocates an id, and the lock is held until the transaction ends
//! (`lock_and_open_sequence`). A transaction's rows become visible before its locks are released
//! (`CommitTransaction`). So if we see row N and then list the lock's holders, every id below N is
//! visible, belongs to one of those holders, or will never be used. Once those holders have
//! finished, a new query sees every row up to N.
//!
//! The locks only need checking when there is a gap. Compactions and dumps do not take this lock,
//! so they never delay us. Rows inserted with an explicit id (kine's gap rows) are not events.

use std::collections::HashSet;

use tokio_postgres::Row;

/// A transaction that may have allocated an id. `pid` is 0 for prepared transactions, which have no
/// process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Holder {
    pub(crate) transaction: String,
    pub(crate) pid: i32,
}

pub(crate) fn holders(rows: &[Row]) -> HashSet<Holder> {
    let holder = |row: &Row| {
        let pid: Option<i32> = row.get(1);
        Holder { transaction: row.get(0), pid: pid.unwrap_or(0) }
    };
    rows.iter().map(holder).collect()
}

/// The transactions that could still fill a gap. All ids through `up_to` are settled once `holders`
/// have finished.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PendingGap {
    pub(crate) up_to: i64,
    pub(crate) holders: HashSet<Holder>,
}

impl PendingGap {
    /// Removes the holders that have finished, and returns whether none are left.
    pub(crate) fn prune_finished(&mut self, alive: &HashSet<Holder>) -> bool {
        self.holders.retain(|holder| alive.contains(holder));
        self.holders.is_empty()
    }
}

/// Counts how many of the ascending `ids` follow `settled` without a gap.
pub(crate) fn n_without_gap(settled: i64, ids: &[i64]) -> usize {
    ids.iter().zip(settled + 1..).take_while(|(id, next)| *id == next).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_found() {
        let cases: [(i64, &[i64], usize); 5] = [
            (7, &[], 0),
            (7, &[8, 9], 2),
            (7, &[9], 0),
            (7, &[8, 10, 11], 1),
            (3_000_000_000, &[3_000_000_001, 3_001_000_001], 1),
        ];
        for (settled, ids, n) in cases {
            assert_eq!(n_without_gap(settled, ids), n, "{settled} {ids:?}");
        }
    }

    #[test]
    fn ignores_later_transactions() {
        let holder = |transaction: &str| Holder { transaction: transaction.into(), pid: 1 };
        let set = |names: &[&str]| names.iter().map(|name| holder(name)).collect::<HashSet<_>>();
        let mut gap = PendingGap { up_to: 9, holders: set(&["3/1", "4/7"]) };
        assert!(!gap.prune_finished(&set(&["4/7", "5/1"])));
        // `4/8` is the next transaction of the same backend.
        assert!(gap.prune_finished(&set(&["4/8", "3/1", "5/1"])));
    }
}

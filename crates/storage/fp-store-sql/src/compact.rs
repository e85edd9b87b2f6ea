//! Compacts history in small steps, so that writes never wait long.
//!
//! Invariant: each step is one transaction that reads the compact row, deletes the same rows as
//! kine would (`CompactSQL` in its SQLite driver), and advances the compact row. A crash therefore
//! leaves a valid compaction to an earlier revision. The row with the highest id is kept even if it
//! is a delete, because kine uses that id as the newest revision.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::Error;
use rusqlite::{Connection, params};

use crate::expiry;
use crate::queue::Reply;
use crate::record::COMPACT_KEY;
use crate::rows;

/// The number of log rows per step. For each, at most the row itself and its predecessor are
/// deleted.
pub(crate) const STEP_ROWS: i64 = 250;
/// The maximum number of 4 KiB pages that a step returns to the file system.
const STEP_PAGES: i64 = 512;
/// The minimum number of free pages to leave in the file when shrinking it.
const FREE_PAGES_KEPT: i64 = 4096;
/// The value of `PRAGMA auto_vacuum` that allows incremental shrinking.
const INCREMENTAL: i64 = 2;
/// The minimum delay between steps while the store is handling writes.
const STEP_PAUSE: Duration = Duration::from_millis(20);
/// The delay after a failed step, for example on a full disk.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The maximum number of head samples per retention period.
const SAMPLES_MAX: u32 = 64;

/// When background compaction runs and how much history it keeps.
pub(crate) struct CompactionPolicy {
    /// `None` disables background compaction.
    pub(crate) interval: Option<Duration>,
    pub(crate) keep: Duration,
    pub(crate) keep_revisions: u32,
}

pub(crate) struct Compactor {
    sample_interval: Option<Duration>,
    keep: Duration,
    keep_revisions: i64,
    /// Past values of the head within the retention period, oldest first.
    samples: VecDeque<(Instant, Revision)>,
    next_sample: Option<Instant>,
    next_step: Instant,
    compacted: Revision,
    target: Revision,
    /// Whether the file has excess free pages.
    can_shrink: bool,
    waiting: Vec<(Revision, Reply<Revision>)>,
}

impl Compactor {
    pub(crate) fn new(policy: CompactionPolicy, compacted: Revision, now: Instant) -> Self {
        let min_interval = policy.keep / SAMPLES_MAX;
        let sample_interval = policy.interval.map(|interval| interval.max(min_interval));
        Self {
            sample_interval,
            keep: policy.keep,
            keep_revisions: policy.keep_revisions.into(),
            samples: VecDeque::new(),
            next_sample: sample_interval.map(|interval| now + interval),
            next_step: now,
            compacted,
            target: compacted,
            can_shrink: false,
            waiting: Vec::new(),
        }
    }

    /// Requests a compaction to `at`. The reply is sent when it completes.
    pub(crate) fn request(&mut self, at: Revision, head: Revision, reply: Reply<Revision>) {
        // Ignore send errors, since the caller may have stopped waiting.
        if at > head {
            drop(reply.send(Err(Error::Future { requested: at, newest: head })));
        } else if at <= self.compacted {
            drop(reply.send(Ok(self.compacted)));
        } else {
            self.target = self.target.max(at);
            self.waiting.push((at, reply));
        }
    }

    /// Schedules a compaction of everything before `head`, regardless of the retention policy.
    pub(crate) fn force(&mut self, head: Revision) {
        self.target = self.target.max(head);
    }

    /// Samples the head if a sample is due, and advances the target past history that is no longer
    /// retained.
    pub(crate) fn tick(&mut self, now: Instant, head: Revision) {
        let Some(interval) =
            self.sample_interval.filter(|_| self.next_sample.is_some_and(|at| at <= now))
        else {
            return;
        };
        self.next_sample = Some(now + interval);
        self.samples.push_back((now, head));
        while self.samples.front().is_some_and(|(at, _)| now.duration_since(*at) >= self.keep) {
            let (_, old) = self.samples.pop_front().expect("the front was just checked");
            let kept = Revision(head.0 - self.keep_revisions);
            self.target = self.target.max(old.min(kept));
        }
    }

    /// Returns when the next step or sample is due.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let step = self.has_steps().then_some(self.next_step);
        [step, self.next_sample].into_iter().flatten().min()
    }

    fn has_steps(&self) -> bool {
        self.target > self.compacted || self.can_shrink
    }

    pub(crate) fn step_is_due(&self, now: Instant) -> bool {
        self.has_steps() && self.next_step <= now
    }

    pub(crate) fn target(&self) -> Revision {
        self.target
    }

    /// Records a committed step and replies to the requests that it completes.
    pub(crate) fn record_step(&mut self, step: StepOutcome, now: Instant, busy: bool) {
        let StepOutcome { compacted, can_shrink } = step;
        self.next_step = if busy { now + STEP_PAUSE } else { now };
        self.compacted = compacted;
        self.can_shrink = can_shrink;
        let (done, rest) =
            std::mem::take(&mut self.waiting).into_iter().partition(|(at, _)| *at <= compacted);
        self.waiting = rest;
        for (_, reply) in Vec::into_iter(done) {
            drop(reply.send(Ok(compacted)));
        }
    }

    /// Records a failed step. Fails all pending requests and delays the next attempt.
    pub(crate) fn record_failure(&mut self, make_error: &dyn Fn() -> Error, now: Instant) {
        self.next_step = now + RETRY_DELAY;
        for (_, reply) in self.waiting.drain(..) {
            drop(reply.send(Err(make_error())));
        }
    }
}

/// The result of a compaction step.
pub(crate) struct StepOutcome {
    pub(crate) compacted: Revision,
    /// Whether [`shrink_file`] has more pages to release.
    pub(crate) can_shrink: bool,
}

/// Compacts one step towards `target` in the caller's transaction. Returns the new compact
/// revision.
pub(crate) fn step(conn: &Connection, target: Revision) -> rusqlite::Result<Revision> {
    // Another process may have compacted in the meantime. kine makes the same check before it
    // starts.
    let from = rows::compact_revision(conn)?;
    if from >= target {
        return Ok(from);
    }
    let head = rows::head(conn)?;
    let mut log = conn.prepare_cached(
        "SELECT id, prev_revision, deleted FROM kine \
         WHERE id >= ?1 AND id <= ?2 AND name != ?3 ORDER BY id LIMIT ?4",
    )?;
    let read = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, row.get(1)?, row.get(2)?));
    let page: Vec<(i64, i64, i64)> = log
        .query_map(params![from.0, target.0, COMPACT_KEY, STEP_ROWS], read)?
        .collect::<Result<_, _>>()?;
    let mut delete = conn.prepare_cached("DELETE FROM kine WHERE id = ?1")?;
    for (id, previous, deleted) in &page {
        if *previous != 0 {
            delete.execute([previous])?;
        }
        if *deleted != 0 && *id != head.0 {
            delete.execute([id])?;
        }
    }
    let full = page.len() as i64 == STEP_ROWS;
    let reached = page.last().filter(|_| full).map_or(target, |(id, ..)| Revision(*id));
    let set = "UPDATE kine SET prev_revision = ?1 WHERE name = ?2";
    conn.prepare_cached(set)?.execute(params![reached.0, COMPACT_KEY])?;
    conn.prepare_cached("DELETE FROM fp_span WHERE last <= ?1")?.execute([reached.0])?;
    if reached == target {
        expiry::prune_leased(conn)?;
    }
    Ok(reached)
}

/// Returns free pages to the file system by moving used pages from the end of the file to the
/// front. Up to a quarter of the file stays free for future writes. Returns `true` if there are
/// more pages to release.
pub(crate) fn shrink_file(conn: &Connection) -> rusqlite::Result<bool> {
    let number = |pragma| conn.pragma_query_value(None, pragma, |row| row.get::<_, i64>(0));
    let (free, all) = (number("freelist_count")?, number("page_count")?);
    let excess = free - FREE_PAGES_KEPT.max(all / 4);
    if excess <= 0 || number("auto_vacuum")? != INCREMENTAL {
        return Ok(false);
    }
    conn.pragma(None, "incremental_vacuum", excess.min(STEP_PAGES), |_| Ok(()))?;
    Ok(excess > STEP_PAGES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Ticks once a minute with `per_minute` writes in between, and returns the target after each
    /// tick.
    fn targets(keep: Duration, keep_revisions: u32, per_minute: i64, minutes: i64) -> Vec<i64> {
        let policy = CompactionPolicy { interval: Some(MINUTE), keep, keep_revisions };
        let mut now = Instant::now();
        let mut compactor = Compactor::new(policy, Revision::ZERO, now);
        let minute = |n| {
            now += MINUTE;
            compactor.tick(now, Revision(n * per_minute));
            compactor.target().0
        };
        (1..=minutes).map(minute).collect()
    }

    #[test]
    fn respects_retention_policy() {
        assert_eq!(targets(3 * MINUTE, 0, 100, 6), [0, 0, 0, 100, 200, 300]);
        assert_eq!(targets(3 * MINUTE, 350, 100, 6), [0, 0, 0, 50, 150, 250]);
        assert_eq!(targets(3 * MINUTE, 1000, 100, 6), [0; 6]);
        assert_eq!(targets(Duration::ZERO, 0, 100, 3), [100, 200, 300]);
        // Samples are at least 1/64 of the retention period apart.
        assert_eq!(targets(128 * MINUTE, 0, 1, 132)[127..], [0, 0, 2, 2, 4]);
    }
}

//! Compacts history in small steps, so that writes never wait long.
//!
//! As in Kubernetes, each run compacts up to the mark, which is the head at the previous run. The
//! mark is saved with its time, so that a server that restarts often still compacts.
//!
//! Invariant: each step is one transaction that reads the compact row, deletes the same rows as
//! kine would (`CompactSQL` in its SQLite driver), and advances the compact row. A crash therefore
//! leaves a valid compaction to an earlier revision. The row with the highest id is kept even if it
//! is a delete, because kine uses that id as the newest revision.

use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::Error;
use rusqlite::{Connection, OptionalExtension as _, params};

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

/// Reads the saved mark and its time in milliseconds since the epoch.
pub(crate) const READ_MARK: &str = "SELECT mark.value, time.value FROM fp_meta mark, fp_meta time \
     WHERE mark.name = 'compact_mark' AND time.name = 'compact_mark_ms'";
pub(crate) const SAVE_MARK: &str = "INSERT INTO fp_meta (name, value) \
     VALUES ('compact_mark', $1), ('compact_mark_ms', $2) \
     ON CONFLICT (name) DO UPDATE SET value = excluded.value";

/// When background compaction runs and how much history it keeps.
pub(crate) struct CompactionPolicy {
    /// `None` disables background compaction.
    pub(crate) interval: Option<Duration>,
    pub(crate) keep_revisions: u32,
}

/// The mark that an earlier process saved.
#[derive(Clone, Copy)]
pub(crate) struct SavedMark {
    revision: Revision,
    age: Duration,
}

impl SavedMark {
    /// Converts the columns of [`READ_MARK`]. A time in the future counts as now.
    pub(crate) fn new(revision: i64, saved_ms: i64) -> Self {
        let age_ms = u64::try_from(expiry::wall_ms().saturating_sub(saved_ms)).unwrap_or(0);
        Self { revision: Revision(revision), age: Duration::from_millis(age_ms) }
    }
}

pub(crate) struct Compactor {
    policy: CompactionPolicy,
    mark: Revision,
    is_mark_saved: bool,
    next_run: Option<Instant>,
    next_step: Instant,
    compacted: Revision,
    target: Revision,
    /// Whether the file has excess free pages.
    can_shrink: bool,
    waiting: Vec<(Revision, Reply<Revision>)>,
}

impl Compactor {
    pub(crate) fn new(
        policy: CompactionPolicy,
        compacted: Revision,
        saved: Option<SavedMark>,
        now: Instant,
    ) -> Self {
        let saved = saved.unwrap_or(SavedMark { revision: Revision::ZERO, age: Duration::MAX });
        Self {
            mark: saved.revision,
            is_mark_saved: true,
            next_run: policy.interval.map(|interval| now + interval.saturating_sub(saved.age)),
            policy,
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

    /// Starts a run if one is due: advances the target to the mark, and the mark to the head.
    pub(crate) fn tick(&mut self, now: Instant, head: Revision) {
        if self.next_run.is_none_or(|at| at > now) {
            return;
        }
        self.next_run = self.policy.interval.map(|interval| now + interval);
        let kept = Revision(head.0 - i64::from(self.policy.keep_revisions));
        self.target = self.target.max(self.mark.min(kept));
        self.is_mark_saved &= self.mark == head;
        self.mark = head;
    }

    /// Returns the mark if the next step must save it.
    pub(crate) fn unsaved_mark(&self) -> Option<Revision> {
        (!self.is_mark_saved).then_some(self.mark)
    }

    /// Returns when the next step or run is due.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let step = self.has_steps().then_some(self.next_step);
        [step, self.next_run].into_iter().flatten().min()
    }

    fn has_steps(&self) -> bool {
        self.target > self.compacted || self.can_shrink || !self.is_mark_saved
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
        self.is_mark_saved = true;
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

pub(crate) fn read_mark(conn: &Connection) -> rusqlite::Result<Option<SavedMark>> {
    conn.query_row(READ_MARK, [], |row| Ok(SavedMark::new(row.get(0)?, row.get(1)?))).optional()
}

pub(crate) fn save_mark(conn: &Connection, mark: Revision) -> rusqlite::Result<()> {
    conn.execute(SAVE_MARK, params![mark.0, expiry::wall_ms()]).map(drop)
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

    /// Runs for six minutes with 100 writes per minute and an interval of two minutes. Returns the
    /// target at the start and after each minute.
    fn targets(keep_revisions: u32, saved: Option<(i64, Duration)>) -> Vec<i64> {
        let policy = CompactionPolicy { interval: Some(2 * MINUTE), keep_revisions };
        let saved = saved.map(|(mark, age)| SavedMark { revision: Revision(mark), age });
        let start = Instant::now();
        let mut compactor = Compactor::new(policy, Revision::ZERO, saved, start);
        let minute = |n: u32| {
            compactor.tick(start + n * MINUTE, Revision(100 + i64::from(n) * 100));
            compactor.target().0
        };
        (0..=6).map(minute).collect()
    }

    #[test]
    fn keeps_one_to_two_intervals_of_history() {
        assert_eq!(targets(0, None), [0, 0, 100, 100, 300, 300, 500]);
        assert_eq!(targets(350, None), [0, 0, 0, 0, 150, 150, 350]);
    }

    #[test]
    fn continues_from_the_saved_mark() {
        assert_eq!(targets(0, Some((70, 60 * MINUTE))), [70, 70, 100, 100, 300, 300, 500]);
        assert_eq!(targets(0, Some((70, MINUTE))), [0, 70, 70, 200, 200, 400, 400]);
    }
}

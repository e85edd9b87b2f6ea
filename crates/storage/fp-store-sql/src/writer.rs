//! The SQLite writer thread. It commits all queued writes in one transaction and then replies to
//! their callers.
//!
//! Invariants:
//! - A write is only acknowledged and published after its commit.
//! - An error before `COMMIT` means that nothing was written.
//! - If a failed `COMMIT` may have reached the disk, its outcome is unknown. The store then
//!   acknowledges nothing until it is reopened, because the kernel reports a failed sync only once.
//! - Every write transaction holds the write lock shared with peers.

mod error;
mod follow;
pub(crate) mod low_space;
mod statements;

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Error, LeaseId, Outcome};
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use self::error::{CommitError, FatalError, is_busy, is_full};
use self::statements::Statements;
use crate::compact::{self, CompactionPolicy, Compactor};
use crate::expiry::{self, EXPIRE_MAX, EXPIRE_RETRY, ExpiryQueue};
use crate::open::WriterResources;
use crate::peers::{Notifier, WriteGuard, WriteLock};
use crate::queue::{Batching, Queue, QueuedWrite, batching_after};
use crate::readers;
use crate::record::{Job, LeaseRow, expire_lease_txn};
use crate::reserve::Reserve;
use crate::sqlite::shared::Shared;

/// The WAL size that triggers a checkpoint (16 MiB).
const CHECKPOINT_PAGES: i32 = 4 << 10;
/// The WAL size at which a checkpoint waits for readers (128 MiB).
const WAL_PAGES_MAX: i32 = 32 << 10;
/// The WAL size that triggers a checkpoint when the disk is almost full (1 MiB).
const CHECKPOINT_PAGES_LOW_SPACE: i32 = 256;
/// How long to wait for the write lock. After that, writes fail with `Unavailable`.
const WRITE_LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// How often to free the page caches and the hub's ring while the store is quiet.
const FREE_MEMORY_INTERVAL: Duration = Duration::from_secs(30);
/// The store is quiet if at most this many rows were written in the last interval.
const QUIET_ROWS: i64 = 1000;

struct SqliteWriter<'c> {
    conn: &'c Connection,
    statements: Statements<'c>,
    shared: Arc<Shared>,
    head: Revision,
    expiry: ExpiryQueue,
    compactor: Compactor,
    /// The size of the WAL after the last commit.
    wal_pages: Arc<AtomicI32>,
    /// The WAL size at which the next checkpoint is due.
    checkpoint_at: i32,
    batching: Batching,
    write_lock: Arc<WriteLock>,
    notifier: Notifier,
    reserve: Reserve,
    /// When the writer last checked for commits by other processes.
    last_poll: Instant,
    /// When to free memory next, and the head at the time this was scheduled. `None` while there
    /// are no writes.
    free_memory: Option<(Instant, Revision)>,
}

pub(crate) fn spawn(
    shared: Arc<Shared>,
    resources: WriterResources,
    policy: CompactionPolicy,
) -> std::io::Result<JoinHandle<()>> {
    let WriterResources { mut conn, expiry, compacted, write_lock, notifier, reserve, lock } =
        resources;
    let wal_pages = Arc::new(AtomicI32::new(0));
    let pages = wal_pages.clone();
    conn.wal_hook(Some(move |_: &mut _, n| {
        pages.store(n, Ordering::Relaxed);
        Ok(())
    }))
    .map_err(std::io::Error::other)?;
    // This is the head at the time the file was opened. The writer catches up with later commits.
    let head = shared.hub.head().map_err(std::io::Error::other)?;
    let mark = compact::read_mark(&conn).map_err(std::io::Error::other)?;
    let compactor = Compactor::new(policy, compacted, mark, Instant::now());
    let thread = std::thread::Builder::new().name("fp-store-sql".into());
    let run = move || {
        // Close the queue and the hub even on a panic, so that no caller waits forever.
        let closing = CloseOnDrop(shared.clone());
        let result = Statements::prepare(&conn).map(|statements| {
            let (conn, checkpoint_at) = (&conn, CHECKPOINT_PAGES);
            let batching = batching_after(0, Duration::ZERO);
            SqliteWriter {
                conn,
                statements,
                shared,
                head,
                expiry,
                compactor,
                wal_pages,
                checkpoint_at,
                batching,
                write_lock,
                notifier,
                reserve,
                last_poll: Instant::now(),
                free_memory: None,
            }
            .run();
        });
        if let Err(e) = result {
            tracing::error!(error = %e, "cannot prepare the store's statements");
        }
        drop(closing);
        drop(conn);
        drop(lock);
    };
    thread.spawn(run)
}

struct CloseOnDrop(Arc<Shared>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.queue.abandon("its writer has stopped");
        self.0.hub.close();
    }
}

impl SqliteWriter<'_> {
    fn run(mut self) {
        loop {
            let until = [
                self.expiry.next_deadline(),
                self.compactor.next_deadline(),
                self.next_poll(),
                self.reserve.next_deadline(),
                self.free_memory.map(|(at, _)| at),
            ];
            let head = self.head;
            let work = self.queue().take(until.into_iter().flatten().min(), self.batching);
            let now = Instant::now();
            let n_writes = match self.write(work.writes) {
                Ok(n_writes) => n_writes,
                Err(e) => return self.fail(&*e),
            };
            self.batching = batching_after(n_writes, now.elapsed());
            let requested = work.poked || !work.compactions.is_empty();
            if let Err(e) = self.follow(requested, now).and_then(|()| self.expire(now)) {
                return self.fail(&*e);
            }
            for (at, reply) in work.compactions {
                self.compactor.request(at, self.head, reply);
            }
            if work.closed {
                break;
            }
            self.compactor.tick(now, self.head);
            self.check_space(now);
            self.free_memory(now, head);
            if let Err(e) = self.compact(now, n_writes > 0).and_then(|()| self.checkpoint()) {
                return self.fail(&*e);
            }
        }
        self.compactor.record_failure(&Error::closed, Instant::now());
        if let Err(e) = self.record_ttl_progress() {
            self.fail(&*e);
        }
    }

    /// Frees memory if the store has been quiet. `before` is the head at the start of this
    /// iteration.
    fn free_memory(&mut self, now: Instant, before: Revision) {
        match self.free_memory {
            None if self.head > before => {
                self.free_memory = Some((now + FREE_MEMORY_INTERVAL, self.head));
            }
            Some((at, since)) if at <= now => {
                let is_quiet = self.head.0 - since.0 <= QUIET_ROWS;
                self.free_memory = (!is_quiet).then_some((now + FREE_MEMORY_INTERVAL, self.head));
                if is_quiet {
                    readers::free_memory(self.conn);
                    self.shared.readers.free_memory();
                    self.shared.hub.clear();
                }
            }
            _ => {}
        }
    }

    /// Acquires the write lock and refreshes the list of peers.
    fn acquire_write_lock(&mut self) -> Result<WriteGuard, CommitError> {
        self.shared.identity.check().map_err(CommitError::NotStarted)?;
        let not_started = |e: std::io::Error| CommitError::NotStarted(e.to_string());
        let guard =
            self.write_lock.acquire(WRITE_LOCK_TIMEOUT).map_err(not_started)?.ok_or_else(|| {
                CommitError::NotStarted(
                    "another process is stalled in the middle of a write".into(),
                )
            })?;
        self.notifier.update(self.shared.head_file.read().map_err(not_started)?.n_joins);
        Ok(guard)
    }

    /// Acquires the write lock and starts a write transaction.
    fn begin(&mut self) -> Result<WriteGuard, CommitError> {
        let guard = self.acquire_write_lock()?;
        self.statements.begin.execute([])?;
        Ok(guard)
    }

    /// Records the revision up to which TTLs are in the side tables, so that the next start need
    /// not scan all rows.
    fn record_ttl_progress(&mut self) -> Result<(), FatalError> {
        let result = self.begin().and_then(|_guard| {
            let result = expiry::record_scanned(self.conn, self.head);
            self.finish(result)
        });
        match result {
            Ok(()) => Ok(()),
            Err(CommitError::Unknown(e)) => Err(e),
            Err(failure) => {
                tracing::warn!(error = %failure.to_store_error(), "cannot record the progress of the TTL scan");
                Ok(())
            }
        }
    }

    fn queue(&self) -> &Queue {
        &self.shared.queue
    }

    /// Stops the store after a fatal error. The WAL is left untouched for the next process that
    /// opens the file.
    fn fail(&self, e: &(dyn std::error::Error + Send + Sync)) {
        tracing::error!(error = %e, "a write to the disk failed: the store must be reopened");
        self.queue().abandon(&format!(
            "a write to the disk failed ({e}); check that the disk works, free some space if \
             needed, and restart"
        ));
        let option = DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
        if let Err(e) = self.conn.set_db_config(option, true) {
            tracing::warn!(error = %e, "cannot disable the checkpoint on close");
        }
    }

    /// Commits `writes`, plus any that arrive while waiting for the lock, as one group and replies
    /// to their callers. Returns the number of writes.
    fn write(&mut self, mut writes: Vec<QueuedWrite>) -> Result<usize, FatalError> {
        if writes.is_empty() {
            return Ok(0);
        }
        let guard = self.acquire_write_lock();
        if guard.as_ref().is_ok_and(|guard| guard.waited) {
            writes.extend(self.queue().drain_writes());
        }
        let n_writes = writes.len();
        if guard.is_ok() && self.is_low_on_space() {
            writes = self.reject_growth(writes);
            if writes.is_empty() {
                return Ok(n_writes);
            }
        }
        let result = guard.and_then(|guard| {
            self.commit_group(guard, writes.iter().map(|write| Job::new(&write.txn)))
        });
        match result {
            Ok(outcomes) => {
                for (write, outcome) in writes.into_iter().zip(outcomes) {
                    // The caller may have stopped waiting.
                    drop(write.reply.send(Ok(outcome)));
                }
            }
            // Retry, since deletes can succeed now that the reserve is released.
            Err(failure) if self.release_reserve_if_full(&failure) => return self.write(writes),
            // Retry individually, so that one bad transaction does not fail the whole group.
            Err(CommitError::RolledBack(e)) if n_writes > 1 && !is_full(&e) => {
                writes.into_iter().try_for_each(|write| self.write(vec![write]).map(drop))?;
            }
            Err(CommitError::Unknown(e)) => {
                for write in writes {
                    drop(write.reply.send(Err(Error::Unknown(Some(e.to_string().into())))));
                }
                return Err(e);
            }
            Err(failure) => {
                tracing::warn!(error = %failure.to_store_error(), "cannot commit to the store");
                for write in writes {
                    drop(write.reply.send(Err(failure.to_store_error())));
                }
            }
        }
        Ok(n_writes)
    }

    /// Commits the jobs in one SQLite transaction. Each job sees the writes of earlier ones.
    fn commit_group<'t>(
        &mut self,
        guard: WriteGuard,
        jobs: impl Iterator<Item = Job<'t>>,
    ) -> Result<Vec<Outcome>, CommitError> {
        self.statements.begin.execute([])?;
        let result = self.catch_up().and_then(|mut effects| {
            let apply = |job| self.statements.apply(job, &mut effects);
            let outcomes = jobs.map(apply).collect::<Result<Vec<_>, _>>()?;
            Ok((outcomes, effects))
        });
        let (outcomes, mut effects) = self.finish(result)?;
        for (id, at) in std::mem::take(&mut effects.expiries) {
            self.expiry.schedule_row(id, at);
        }
        for (id, expires_ms, at) in std::mem::take(&mut effects.leases) {
            self.expiry.schedule_lease(id, expires_ms, at);
        }
        if effects.head != self.head {
            self.shared
                .head_file
                .advance(&guard, effects.head)
                .map_err(|e| CommitError::Unknown(e.into()))?;
            self.publish(effects);
            drop(guard);
            self.notifier.notify();
        }
        Ok(outcomes)
    }

    /// Commits the open transaction if `result` is `Ok`, and rolls it back otherwise.
    fn finish<T>(&mut self, result: rusqlite::Result<T>) -> Result<T, CommitError> {
        let failure = match result {
            Ok(value) => match self.statements.commit.execute([]) {
                Ok(_) => return Ok(value),
                // A full disk is detected before the commit record is written, so the commit has
                // definitely failed.
                Err(e) if is_full(&e) || is_busy(&e) => CommitError::RolledBack(e),
                Err(e) => CommitError::Unknown(e.into()),
            },
            Err(e) => CommitError::RolledBack(e),
        };
        // After some errors, SQLite has already rolled back.
        if !self.conn.is_autocommit()
            && let Err(e) = self.conn.execute_batch("ROLLBACK")
        {
            return Err(CommitError::Unknown(e.into()));
        }
        Err(failure)
    }

    fn expire(&mut self, now: Instant) -> Result<(), FatalError> {
        let ids = self.expiry.take_due(now, EXPIRE_MAX);
        let leases = self.expiry.take_due_leases(now, EXPIRE_MAX);
        if ids.is_empty() && leases.is_empty() {
            return Ok(());
        }
        let txns = ids.iter().filter_map(|id| self.statements.expire_row_txn(*id).transpose());
        let result = txns
            .collect::<rusqlite::Result<Vec<_>>>()
            .map_err(CommitError::from)
            .and_then(|txns| {
                let revokes: Vec<_> =
                    leases.iter().map(|(lease, _)| expire_lease_txn(*lease)).collect();
                let revokes = revokes.iter().zip(&leases);
                let revokes = revokes
                    .map(|(txn, expires_ms)| Job { txn, expected_expiry: Some(*expires_ms) });
                let guard = self.acquire_write_lock()?;
                self.commit_group(guard, txns.iter().map(Job::new).chain(revokes))
            });
        match result {
            Ok(_) => self.reschedule_leases(&leases),
            Err(CommitError::Unknown(e)) => return Err(e),
            Err(failure) => {
                // Releasing the reserve lets the retry succeed.
                self.release_reserve_if_full(&failure);
                tracing::warn!(error = %failure.to_store_error(), "cannot delete expired keys");
                let retry_at = now + EXPIRE_RETRY;
                ids.iter().for_each(|id| self.expiry.schedule_row(*id, retry_at));
                leases.iter().for_each(|(id, expires_ms)| {
                    self.expiry.schedule_lease(*id, *expires_ms, retry_at)
                });
            }
        }
        Ok(())
    }

    /// Reschedules leases that were due but still exist because another process renewed them.
    fn reschedule_leases(&mut self, leases: &[(LeaseId, i64)]) {
        for (id, _) in leases {
            match self.statements.lease(*id) {
                Ok(None) => {}
                Ok(Some(LeaseRow { ttl_secs, expires_ms })) => {
                    let remaining = expiry::remaining_ttl(ttl_secs, expires_ms, expiry::wall_ms());
                    self.expiry.schedule_lease(*id, expires_ms, Instant::now() + remaining);
                }
                Err(e) => tracing::warn!(error = %e, lease = id, "cannot read a lease"),
            }
        }
    }

    fn compact(&mut self, now: Instant, busy: bool) -> Result<(), FatalError> {
        if !self.compactor.step_is_due(now) {
            return Ok(());
        }
        let (target, mark) = (self.compactor.target(), self.compactor.unsaved_mark());
        let is_low_on_space = self.shared.is_low_on_space.load(Ordering::Relaxed);
        let result = self.begin().and_then(|_guard| {
            let step = compact::step(self.conn, target).and_then(|compacted| {
                mark.map(|mark| compact::save_mark(self.conn, mark)).transpose()?;
                let can_shrink = !is_low_on_space && compact::shrink_file(self.conn)?;
                Ok(compact::StepOutcome { compacted, can_shrink })
            });
            self.finish(step)
        });
        match result {
            Ok(step) => {
                self.compactor.record_step(step, Instant::now(), busy);
                Ok(())
            }
            Err(CommitError::Unknown(e)) => {
                self.compactor.record_failure(&|| Error::Unknown(Some(e.to_string().into())), now);
                Err(e)
            }
            Err(failure) => {
                self.release_reserve_if_full(&failure);
                tracing::warn!(error = %failure.to_store_error(), "cannot compact the store");
                self.compactor.record_failure(&|| failure.to_store_error(), now);
                Ok(())
            }
        }
    }

    /// Checkpoints the WAL if it is large enough. A failed sync is fatal.
    fn checkpoint(&mut self) -> Result<(), FatalError> {
        let pages = self.wal_pages.load(Ordering::Relaxed);
        if pages < CHECKPOINT_PAGES {
            // SQLite has reset the WAL.
            self.checkpoint_at = CHECKPOINT_PAGES;
        }
        let is_low_on_space = self.shared.is_low_on_space.load(Ordering::Relaxed);
        if pages < if is_low_on_space { CHECKPOINT_PAGES_LOW_SPACE } else { self.checkpoint_at } {
            return Ok(());
        }
        // A reader may prevent the WAL from being reset. Raise the threshold so that we do not
        // retry after every commit.
        self.checkpoint_at = pages + CHECKPOINT_PAGES;
        self.record_ttl_progress()?;
        // If the lock is unavailable, leave the checkpoint to a peer.
        let Ok(_guard) = self.acquire_write_lock() else { return Ok(()) };
        let mode = if pages < WAL_PAGES_MAX { "PASSIVE" } else { "TRUNCATE" };
        match self.conn.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |_| Ok(())) {
            Err(e) if is_full(&e) || is_busy(&e) => {
                tracing::warn!(error = %e, "cannot checkpoint the store");
                Ok(())
            }
            result => Ok(result?),
        }
    }
}

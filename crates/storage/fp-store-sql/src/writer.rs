//! The one thread that writes: takes what has queued, one transaction, one commit, then answers.
//!
//! Invariant: an answer follows its commit, and so does publishing. An error before `COMMIT` means
//! surely not written; an error of `COMMIT` that may have reached the disk means unknown, and
//! nothing is acknowledged after it until the file is opened again, because the kernel reports a
//! failed sync only once. Every transaction that writes holds the turn among our processes.

mod error;
mod follow;
pub(crate) mod room;
mod statements;

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use fp_base::Revision;
use fp_store::{Error, LeaseId, Outcome};
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use self::error::{Fatal, Fault, is_busy, is_full};
use self::statements::Statements;
use crate::compact::{self, Compactor, Window};
use crate::expiry::{self, EXPIRE_MAX, EXPIRE_RETRY, Expiry};
use crate::open::Writing;
use crate::peers::{Notifier, Turn, Turns};
use crate::queue::{Gather, Queue, Write, gathering};
use crate::readers;
use crate::record::{Job, LeaseRow, end_of_lease};
use crate::reserve::Reserve;
use crate::sqlite::shared::Shared;

/// A checkpoint is due when the WAL has so many pages (16 MiB) ...
const CHECKPOINT_PAGES: i32 = 4 << 10;
/// ... and waits for readers when it has so many (128 MiB).
const WAL_PAGES_MAX: i32 = 32 << 10;
/// The same while there is next to no room on the disk (1 MiB).
const CHECKPOINT_PAGES_SHORT: i32 = 256;
/// How long a write waits for another process to give back its turn. What waited longer is answered
/// as surely not written.
const TURN_PATIENCE: Duration = Duration::from_secs(5);
/// How often the page caches and the hub's history are freed, in quiet times.
const FREE_MEMORY_EVERY: Duration = Duration::from_secs(30);
/// Times are quiet when at most so many rows have been written since.
const QUIET_ROWS: i64 = 1000;

struct Writer<'c> {
    conn: &'c Connection,
    statements: Statements<'c>,
    shared: Arc<Shared>,
    head: Revision,
    expiry: Expiry,
    compactor: Compactor,
    /// As of the last commit.
    wal_pages: Arc<AtomicI32>,
    /// The WAL's length at which the next checkpoint is due.
    checkpoint_at: i32,
    gather: Gather,
    turns: Arc<Turns>,
    notifier: Notifier,
    reserve: Reserve,
    /// When it looked last at what others have committed.
    looked: Instant,
    /// When to free memory, and the newest revision when this was settled. `None` while nothing is
    /// written.
    free_memory: Option<(Instant, Revision)>,
}

pub(crate) fn spawn(
    shared: Arc<Shared>,
    writing: Writing,
    window: Window,
) -> std::io::Result<JoinHandle<()>> {
    let Writing { mut conn, expiry, compacted, turns, notifier, reserve, lock } = writing;
    let wal_pages = Arc::new(AtomicI32::new(0));
    let pages = wal_pages.clone();
    conn.wal_hook(Some(move |_: &mut _, n| {
        pages.store(n, Ordering::Relaxed);
        Ok(())
    }))
    .map_err(std::io::Error::other)?;
    // As of when the file was opened: what came since is followed.
    let head = shared.hub.head().map_err(std::io::Error::other)?;
    let compactor = Compactor::new(window, compacted, Instant::now());
    let thread = std::thread::Builder::new().name("fp-store-sql".into());
    let run = move || {
        // Whatever ends this thread, a panic too, nobody waits for it.
        let closing = Closing(shared.clone());
        let ended = Statements::prepare(&conn).map(|statements| {
            let (conn, checkpoint_at) = (&conn, CHECKPOINT_PAGES);
            let gather = gathering(0, Duration::ZERO);
            Writer {
                conn,
                statements,
                shared,
                head,
                expiry,
                compactor,
                wal_pages,
                checkpoint_at,
                gather,
                turns,
                notifier,
                reserve,
                looked: Instant::now(),
                free_memory: None,
            }
            .run();
        });
        if let Err(e) = ended {
            tracing::error!(error = %e, "prepare the store's statements");
        }
        drop(closing);
        drop(conn);
        drop(lock);
    };
    thread.spawn(run)
}

struct Closing(Arc<Shared>);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.queue.abandon("its writer has ended");
        self.0.hub.close();
    }
}

impl Writer<'_> {
    fn run(mut self) {
        loop {
            let until = [
                self.expiry.next(),
                self.compactor.next(),
                self.next_look(),
                self.reserve.next(),
                self.free_memory.map(|(at, _)| at),
            ];
            let head = self.head;
            let taken = self.queue().take(until.into_iter().flatten().min(), self.gather);
            let now = Instant::now();
            let n_writes = match self.write(taken.writes) {
                Ok(n_writes) => n_writes,
                Err(e) => return self.fail(&*e),
            };
            self.gather = gathering(n_writes, now.elapsed());
            let asked = taken.poked || !taken.compactions.is_empty();
            if let Err(e) = self.follow(asked, now).and_then(|()| self.expire(now)) {
                return self.fail(&*e);
            }
            for (at, reply) in taken.compactions {
                self.compactor.ask(at, self.head, reply);
            }
            if taken.closed {
                break;
            }
            self.compactor.tick(now, self.head);
            self.look_for_room(now);
            self.free_memory(now, head);
            if let Err(e) = self.compact(now, n_writes > 0).and_then(|()| self.checkpoint()) {
                return self.fail(&*e);
            }
        }
        self.compactor.failed(&Error::closed, Instant::now());
        if let Err(e) = self.note_leases() {
            self.fail(&*e);
        }
    }

    /// Frees memory in quiet times. `before` was the newest revision when this round began.
    fn free_memory(&mut self, now: Instant, before: Revision) {
        match self.free_memory {
            None if self.head > before => {
                self.free_memory = Some((now + FREE_MEMORY_EVERY, self.head));
            }
            Some((at, since)) if at <= now => {
                let is_quiet = self.head.0 - since.0 <= QUIET_ROWS;
                self.free_memory = (!is_quiet).then_some((now + FREE_MEMORY_EVERY, self.head));
                if is_quiet {
                    readers::free_memory(self.conn);
                    self.shared.readers.free_memory();
                    self.shared.hub.forget();
                }
            }
            _ => {}
        }
    }

    /// The turn among our processes. Whoever has arrived is known with it.
    fn turn(&mut self) -> Result<Turn, Fault> {
        self.shared.place.check().map_err(Fault::NotBegun)?;
        let refused = |e: std::io::Error| Fault::NotBegun(e.to_string());
        let turn = self.turns.take(TURN_PATIENCE).map_err(refused)?.ok_or_else(|| {
            Fault::NotBegun("another process is in the midst of a write and does not go on".into())
        })?;
        self.notifier.update(self.shared.told.read().map_err(refused)?.n_arrivals);
        Ok(turn)
    }

    /// Begins a transaction that writes.
    fn begin(&mut self) -> Result<Turn, Fault> {
        let turn = self.turn()?;
        self.statements.begin.execute([])?;
        Ok(turn)
    }

    /// Notes how far leases are recorded, so that the next start need not look at all rows. `Err`
    /// is the end of the store.
    fn note_leases(&mut self) -> Result<(), Fatal> {
        let noted = self.begin().and_then(|_turn| {
            let noted = expiry::note_seen(self.conn, self.head);
            self.end(noted)
        });
        match noted {
            Ok(()) => Ok(()),
            Err(Fault::Unknown(e)) => Err(e),
            Err(fault) => {
                tracing::warn!(error = %fault.unwritten(), "note the last lease");
                Ok(())
            }
        }
    }

    fn queue(&self) -> &Queue {
        &self.shared.queue
    }

    /// Acknowledges nothing more. The WAL stays as it is for whoever opens the file next.
    fn fail(&self, e: &(dyn std::error::Error + Send + Sync)) {
        tracing::error!(error = %e, "a write to the disk failed: the store must be opened again");
        self.queue().abandon(&format!(
            "a write to the disk failed ({e}); see that the disk works and has space (free some), then start again"
        ));
        let option = DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
        if let Err(e) = self.conn.set_db_config(option, true) {
            tracing::warn!(error = %e, "leave the WAL as it is");
        }
    }

    /// Commits all of `writes` together and answers them, and those that come while others have
    /// the turn. Returns how many there were. `Err` is the end of the store.
    fn write(&mut self, mut writes: Vec<Write>) -> Result<usize, Fatal> {
        if writes.is_empty() {
            return Ok(0);
        }
        let turn = self.turn();
        if turn.as_ref().is_ok_and(|turn| turn.waited) {
            writes.extend(self.queue().more_writes());
        }
        let n_writes = writes.len();
        if turn.is_ok() && self.is_short() {
            writes = self.refuse_growth(writes);
            if writes.is_empty() {
                return Ok(n_writes);
            }
        }
        let result =
            turn.and_then(|turn| self.group(turn, writes.iter().map(|write| Job::new(&write.txn))));
        match result {
            Ok(outcomes) => {
                for (write, outcome) in writes.into_iter().zip(outcomes) {
                    // Who no longer waits has dropped the receiver.
                    drop(write.reply.send(Ok(outcome)));
                }
            }
            // What makes room can be written now.
            Err(fault) if self.uses_reserve(&fault) => return self.write(writes),
            // One bad transaction must not fail its neighbours.
            Err(Fault::Unwritten(e)) if n_writes > 1 && !is_full(&e) => {
                writes.into_iter().try_for_each(|write| self.write(vec![write]).map(drop))?;
            }
            Err(Fault::Unknown(e)) => {
                for write in writes {
                    drop(write.reply.send(Err(Error::Unknown(Some(e.to_string().into())))));
                }
                return Err(e);
            }
            Err(fault) => {
                tracing::warn!(error = %fault.unwritten(), "commit to the store");
                for write in writes {
                    drop(write.reply.send(Err(fault.unwritten())));
                }
            }
        }
        Ok(n_writes)
    }

    /// One transaction: every compare is checked against what is there, earlier writes of the same
    /// group included.
    fn group<'t>(
        &mut self,
        turn: Turn,
        jobs: impl Iterator<Item = Job<'t>>,
    ) -> Result<Vec<Outcome>, Fault> {
        self.statements.begin.execute([])?;
        let done = self.absorb().and_then(|mut effects| {
            let apply = |job| self.statements.apply(job, &mut effects);
            let outcomes = jobs.map(apply).collect::<Result<Vec<_>, _>>()?;
            Ok((outcomes, effects))
        });
        let (outcomes, mut effects) = self.end(done)?;
        for (id, at) in std::mem::take(&mut effects.expiries) {
            self.expiry.add(id, at);
        }
        for (id, expires_ms, at) in std::mem::take(&mut effects.leases) {
            self.expiry.lease(id, expires_ms, at);
        }
        if effects.head != self.head {
            self.shared.told.advance(&turn, effects.head).map_err(|e| Fault::Unknown(e.into()))?;
            self.show(effects);
            drop(turn);
            self.notifier.ring();
        }
        Ok(outcomes)
    }

    /// Ends the open transaction: commits what went well, rolls back what did not.
    fn end<T>(&mut self, done: rusqlite::Result<T>) -> Result<T, Fault> {
        let fault = match done {
            Ok(value) => match self.statements.commit.execute([]) {
                Ok(_) => return Ok(value),
                // A full disk is found while the pages before the commit record are written.
                Err(e) if is_full(&e) || is_busy(&e) => Fault::Unwritten(e),
                Err(e) => Fault::Unknown(e.into()),
            },
            Err(e) => Fault::Unwritten(e),
        };
        // SQLite has rolled back by itself after some errors.
        if !self.conn.is_autocommit()
            && let Err(e) = self.conn.execute_batch("ROLLBACK")
        {
            return Err(Fault::Unknown(e.into()));
        }
        Err(fault)
    }

    fn expire(&mut self, now: Instant) -> Result<(), Fatal> {
        let ids = self.expiry.take_due(now, EXPIRE_MAX);
        let leases = self.expiry.take_due_leases(now, EXPIRE_MAX);
        if ids.is_empty() && leases.is_empty() {
            return Ok(());
        }
        let txns = ids.iter().filter_map(|id| self.statements.expire(*id).transpose());
        let done =
            txns.collect::<rusqlite::Result<Vec<_>>>().map_err(Fault::from).and_then(|txns| {
                let ends: Vec<_> = leases.iter().map(|(lease, _)| end_of_lease(*lease)).collect();
                let ends = ends.iter().zip(&leases);
                let ends = ends.map(|(txn, end)| Job { txn, unrenewed: Some(*end) });
                let turn = self.turn()?;
                self.group(turn, txns.iter().map(Job::new).chain(ends))
            });
        match done {
            Ok(_) => self.reload(&leases),
            Err(Fault::Unknown(e)) => return Err(e),
            Err(fault) => {
                // With it the next try succeeds.
                self.uses_reserve(&fault);
                tracing::warn!(error = %fault.unwritten(), "delete expired keys");
                let again = now + EXPIRE_RETRY;
                ids.iter().for_each(|id| self.expiry.add(*id, again));
                leases.iter().for_each(|(id, end)| self.expiry.lease(*id, *end, again));
            }
        }
        Ok(())
    }

    /// Takes up leases that were due and are still there: another process granted them anew.
    fn reload(&mut self, leases: &[(LeaseId, i64)]) {
        for (id, _) in leases {
            match self.statements.lease(*id) {
                Ok(None) => {}
                Ok(Some(LeaseRow { ttl_secs, expires_ms })) => {
                    let left = expiry::left(ttl_secs, expires_ms, expiry::wall_ms());
                    self.expiry.lease(*id, expires_ms, Instant::now() + left);
                }
                Err(e) => tracing::warn!(error = %e, lease = id, "read a lease"),
            }
        }
    }

    fn compact(&mut self, now: Instant, busy: bool) -> Result<(), Fatal> {
        if !self.compactor.step_is_due(now) {
            return Ok(());
        }
        let target = self.compactor.target();
        let is_short = self.shared.is_short.load(Ordering::Relaxed);
        let done = self.begin().and_then(|_turn| {
            let step = compact::step(self.conn, target).and_then(|compacted| {
                let is_roomy = !is_short && compact::give_back(self.conn)?;
                Ok(compact::Step { compacted, is_roomy })
            });
            self.end(step)
        });
        match done {
            Ok(step) => {
                self.compactor.stepped(step, Instant::now(), busy);
                Ok(())
            }
            Err(Fault::Unknown(e)) => {
                self.compactor.failed(&|| Error::Unknown(Some(e.to_string().into())), now);
                Err(e)
            }
            Err(fault) => {
                self.uses_reserve(&fault);
                tracing::warn!(error = %fault.unwritten(), "compact the store");
                self.compactor.failed(&|| fault.unwritten(), now);
                Ok(())
            }
        }
    }

    /// Moves the WAL into the file when it is long. `Err` is the end of the store: a sync failed.
    fn checkpoint(&mut self) -> Result<(), Fatal> {
        let pages = self.wal_pages.load(Ordering::Relaxed);
        if pages < CHECKPOINT_PAGES {
            // SQLite has begun at the front again.
            self.checkpoint_at = CHECKPOINT_PAGES;
        }
        let is_short = self.shared.is_short.load(Ordering::Relaxed);
        if pages < if is_short { CHECKPOINT_PAGES_SHORT } else { self.checkpoint_at } {
            return Ok(());
        }
        // A reader may keep SQLite from beginning at the front; then the next try is a good deal
        // later, not after each commit.
        self.checkpoint_at = pages + CHECKPOINT_PAGES;
        self.note_leases()?;
        // Without the turn it is for others to do.
        let Ok(_turn) = self.turn() else { return Ok(()) };
        let mode = if pages < WAL_PAGES_MAX { "PASSIVE" } else { "TRUNCATE" };
        match self.conn.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |_| Ok(())) {
            Err(e) if is_full(&e) || is_busy(&e) => {
                tracing::warn!(error = %e, "checkpoint the store");
                Ok(())
            }
            done => Ok(done?),
        }
    }
}

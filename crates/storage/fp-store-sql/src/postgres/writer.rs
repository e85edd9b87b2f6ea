//! The task that commits our writes and follows the commits of other servers.
//!
//! Invariants:
//! - A write is only acknowledged after its commit.
//! - A write has definitely failed if the error occurred before COMMIT was sent, or if the server
//!   rejected it. After any other error its outcome is unknown.
//! - Only settled revisions are published to watchers.

mod compaction;
mod error;
mod finish;

use std::sync::Arc;
use std::time::{Duration, Instant};

use fp_base::{Revision, error_chain};
use fp_store::{Compare, Error, Event, Key, LeaseId, Lifetime, Op, Outcome, Txn};
use futures_util::future::{try_join3, try_join5};
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use self::compaction::compact_step;
use self::error::{CommitError, SessionError};
use self::finish::{GrantedLease, finish};
use super::plan::{self, Plan, ResolvedPlan, StoredState};
use super::session::{Session, not_connected};
use super::settle::{self, PendingGap, n_without_gap};
use super::shared::{Shared, bound, log_row, newest_row, range_end};
use super::sql::Sql;
use crate::compact::{self, CompactionPolicy, Compactor, SavedMark};
use crate::expiry::{EXPIRE_MAX, EXPIRE_RETRY, ExpiryQueue};
use crate::queue::{Batching, QueuedWrite, batching_after};
use crate::record::{self, Job, LeaseRow, expire_lease_txn};

/// The poll interval when no external writer has been seen recently.
const POLL_IDLE: Duration = Duration::from_millis(500);
/// How long to poll faster after finding a row that came without a notification.
const EXTERNAL_WRITER_WINDOW: Duration = Duration::from_secs(10);
/// The poll interval during that period.
const POLL_EXTERNAL: Duration = Duration::from_millis(25);
/// The poll interval while waiting for transactions that could fill a gap.
const POLL_GAP: Duration = Duration::from_millis(5);
/// The connection is dropped if a step of a transaction takes longer than this.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of other servers' rows to publish as events. If there are more, watchers read
/// them from the table.
const FETCH_ROWS_MAX: i64 = 512;
/// The maximum number of attempts to commit a group when kine writes the same keys concurrently.
const CONFLICTS_MAX: usize = 20;
/// The maximum number of attempts to allocate consecutive ids while other servers allocate ids too.
const ALLOCATIONS_MAX: usize = 50;

/// The writer's initial state.
pub(crate) struct WriterInit {
    pub(crate) sequence: u32,
    pub(crate) head: Revision,
    pub(crate) compacted: Revision,
    pub(crate) mark: Option<SavedMark>,
    pub(crate) policy: CompactionPolicy,
    /// Notified after each commit.
    pub(crate) committed: Arc<Notify>,
}

/// A page of the log after the settled revision.
struct LogPage {
    ids: Vec<i64>,
    events: Vec<Event>,
    /// Whether the page reaches the end of the log.
    complete: bool,
    /// The compact revision. Older rows may have been removed.
    compacted: i64,
}

struct PostgresWriter {
    shared: Arc<Shared>,
    sequence: u32,
    settled: i64,
    gap: Option<PendingGap>,
    poll_fast_until: Instant,
    next_poll: Instant,
    expiry: ExpiryQueue,
    /// Whether the existing TTLs and leases have been loaded into `expiry`.
    leases_loaded: bool,
    compactor: Compactor,
    batching: Batching,
    committed: Arc<Notify>,
    /// The last session that passed [`Self::checked_session`].
    checked: Option<std::sync::Weak<Session>>,
}

pub(crate) async fn run(shared: Arc<Shared>, init: WriterInit) {
    let closing = CloseOnDrop(shared.clone());
    let now = Instant::now();
    let writer = PostgresWriter {
        shared,
        sequence: init.sequence,
        settled: init.head.0,
        gap: None,
        poll_fast_until: now,
        next_poll: now,
        expiry: ExpiryQueue::default(),
        leases_loaded: false,
        compactor: Compactor::new(init.policy, init.compacted, init.mark, now),
        batching: batching_after(0, Duration::ZERO),
        committed: init.committed,
        checked: None,
    };
    writer.run().await;
    drop(closing);
}

/// Closes the queue and the hub when the task exits or panics, so that no caller waits forever.
struct CloseOnDrop(Arc<Shared>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.queue.abandon("its writer has stopped");
        self.0.hub.close();
    }
}

impl PostgresWriter {
    async fn run(mut self) {
        loop {
            let until =
                [self.expiry.next_deadline(), self.compactor.next_deadline(), Some(self.next_poll)];
            let until = until.into_iter().flatten().min().unwrap_or(self.next_poll);
            let shared = self.shared.clone();
            let work = shared.queue.take_async(until, self.batching).await;
            let (now, n_writes) = (Instant::now(), work.writes.len());
            let session = match self.checked_session().await {
                Ok(session) => session,
                Err(SessionError::LostWrites) => return,
                Err(SessionError::NotConnected) => {
                    self.reject(work.writes, work.compactions);
                    self.next_poll = now + POLL_EXTERNAL;
                    if work.closed {
                        return;
                    }
                    continue;
                }
            };
            self.write(&session, work.writes).await;
            self.batching = batching_after(n_writes, now.elapsed());
            if n_writes == 0 && (work.poked || now >= self.next_poll) {
                self.poll(&session, work.poked).await;
            }
            self.expire(&session, now).await;
            for (at, reply) in work.compactions {
                self.compactor.request(at, Revision(self.settled), reply);
            }
            if work.closed {
                break;
            }
            self.compactor.tick(now, Revision(self.settled));
            self.compact(&session, now, n_writes > 0).await;
        }
        self.compactor.record_failure(&Error::closed, Instant::now());
    }

    fn reject(
        &self,
        writes: Vec<QueuedWrite>,
        compactions: Vec<(Revision, crate::queue::Reply<Revision>)>,
    ) {
        // The callers may have stopped waiting.
        writes.into_iter().for_each(|write| drop(write.reply.send(Err(not_connected()))));
        compactions.into_iter().for_each(|(_, reply)| drop(reply.send(Err(not_connected()))));
    }

    /// Returns the current session. A new session is only used once it has shown that the database
    /// still has all acknowledged writes.
    async fn checked_session(&mut self) -> Result<Arc<Session>, SessionError> {
        let session = self.shared.write_conn.session().map_err(|_| SessionError::NotConnected)?;
        let known = self.checked.as_ref().and_then(std::sync::Weak::upgrade);
        if known.is_some_and(|known| Arc::ptr_eq(&known, &session)) {
            return Ok(session);
        }
        let head = session.client.query_one(session.sql(Sql::Head), &[]).await;
        let row = head.map_err(|_| SessionError::NotConnected)?;
        let newest: i64 = row.get(0);
        if newest < self.settled {
            let settled = self.settled;
            tracing::error!(
                newest,
                settled,
                "the database has lost acknowledged writes (after a failover to a lagging \
                 standby, or a restore from an older backup): restart to continue from its \
                 current state"
            );
            self.shared.queue.abandon("the database has lost acknowledged writes; restart");
            return Err(SessionError::LostWrites);
        }
        if !self.leases_loaded {
            match self.adopt_ttls(&session, 0).await {
                Ok(()) => self.leases_loaded = true,
                Err(e) => tracing::warn!(error = %error_chain(&e), "cannot load the leases"),
            }
        }
        self.checked = Some(Arc::downgrade(&session));
        Ok(session)
    }

    /// Commits `writes` as one group and replies to their callers.
    async fn write(&mut self, session: &Session, writes: Vec<QueuedWrite>) {
        if writes.is_empty() {
            return;
        }
        match self.commit_group(session, writes.iter().map(|write| Job::new(&write.txn))).await {
            Ok(outcomes) => {
                for (write, outcome) in writes.into_iter().zip(outcomes) {
                    drop(write.reply.send(Ok(outcome)));
                }
                self.poll_if_due(session).await;
            }
            // Retry individually, so that one bad transaction does not fail the whole group.
            Err(CommitError::RolledBack(_, Some(_))) if writes.len() > 1 => {
                for write in writes {
                    Box::pin(self.write(session, vec![write])).await;
                }
            }
            Err(CommitError::RolledBack(reason, _)) => {
                tracing::warn!(error = reason, "cannot commit to the store");
                for write in writes {
                    drop(write.reply.send(Err(rolled_back(&reason))));
                }
            }
            Err(CommitError::Unknown(reason)) => {
                tracing::warn!(error = reason, "no response to a commit, its outcome is unknown");
                for write in writes {
                    drop(write.reply.send(Err(Error::Unknown(Some(reason.clone().into())))));
                }
            }
        }
    }

    /// Commits the jobs in one database transaction. Retries if kine wrote one of the keys first.
    async fn commit_group<'t>(
        &mut self,
        session: &Session,
        jobs: impl Iterator<Item = Job<'t>> + Clone,
    ) -> Result<Vec<Outcome>, CommitError> {
        for _ in 1..CONFLICTS_MAX {
            match self.try_commit_group(session, jobs.clone()).await {
                Err(CommitError::RolledBack(_, Some(SqlState::UNIQUE_VIOLATION))) => {}
                result => return result,
            }
        }
        self.try_commit_group(session, jobs).await
    }

    async fn try_commit_group<'t>(
        &mut self,
        session: &Session,
        jobs: impl Iterator<Item = Job<'t>> + Clone,
    ) -> Result<Vec<Outcome>, CommitError> {
        let resolved = match timeout(STEP_TIMEOUT, self.begin(session, jobs)).await {
            Ok(Ok(resolved)) => resolved,
            Ok(Err(failure)) => {
                roll_back(session).await;
                return Err(failure);
            }
            Err(_) => {
                self.shared.write_conn.drop_session();
                return Err(CommitError::RolledBack("PostgreSQL is not responding".into(), None));
            }
        };
        let granted = match timeout(STEP_TIMEOUT, finish(session, &resolved)).await {
            Ok(finished) => finished?,
            Err(_) => {
                self.shared.write_conn.drop_session();
                return Err(CommitError::Unknown("PostgreSQL is not responding".into()));
            }
        };
        let now = Instant::now();
        for GrantedLease { lease, expires_ms, ttl } in granted {
            self.expiry.schedule_lease(lease, expires_ms, now + ttl);
        }
        Ok(self.after_commit(resolved))
    }

    /// Starts the transaction and takes the lock. Then reads other servers' new commits and the
    /// affected keys, plans the group and allocates ids.
    async fn begin<'t>(
        &mut self,
        session: &Session,
        jobs: impl Iterator<Item = Job<'t>> + Clone,
    ) -> Result<ResolvedPlan, CommitError> {
        let client = &session.client;
        let txns = jobs.clone().map(|job| job.txn);
        let keys = plan::keys(txns.clone());
        let (leases, revoked) = plan::leases(jobs.clone());
        let limit = FETCH_ROWS_MAX;
        // The statements are pipelined. Each takes its snapshot when it runs, so the reads happen
        // under the lock.
        let ranges = plan::ranges(txns);
        let last = range_end("");
        let ranges_from: Vec<_> = ranges.iter().map(|(from, ..)| bound(from)).collect();
        let ranges_end: Vec<_> =
            ranges.iter().map(|(_, end, _)| bound(end.unwrap_or(&last))).collect();
        let ranges_since: Vec<_> = ranges.iter().map(|(.., since)| *since).collect();
        let changes: [&(dyn tokio_postgres::types::ToSql + Sync); 3] =
            [&ranges_from, &ranges_end, &ranges_since];
        let unchanged = async {
            if ranges.is_empty() {
                return Ok(Vec::new());
            }
            client.query(session.sql(Sql::Unchanged), &changes).await
        };
        let query_leases = async |which, ids: &Vec<LeaseId>| {
            if ids.is_empty() {
                return Ok(Vec::new());
            }
            client.query(session.sql(which), &[ids]).await
        };
        let log_params: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&self.settled, &limit];
        let keys_params: [&(dyn tokio_postgres::types::ToSql + Sync); 1] = [&keys];
        let first = try_join5(
            client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED"),
            client.query(session.sql(Sql::Lock), &[]),
            client.query(session.sql(Sql::Log), &log_params),
            client.query(session.sql(Sql::Newest), &keys_params),
            unchanged,
        );
        let (first, leases, lease_keys) = try_join3(
            first,
            query_leases(Sql::LeaseRows, &leases),
            query_leases(Sql::LeaseKeys, &revoked),
        )
        .await?;
        let (_, _, log, rows, unchanged) = first;
        self.process_page(session, parse_log_page(&log)).await?;
        let lease =
            |row: &Row| (row.get(0), LeaseRow { ttl_secs: row.get(1), expires_ms: row.get(2) });
        let stored = StoredState {
            newest: rows
                .iter()
                .chain(&lease_keys)
                .map(|row| (row.get(0), newest_row(row, 1)))
                .collect(),
            unchanged: unchanged.iter().map(|row| row.get(0)).collect(),
            leases: leases.iter().map(lease).collect(),
        };
        let plan = Plan::new(jobs, stored);
        let ids = self.allocate(session, &plan).await?;
        Ok(plan.resolve(&ids))
    }

    async fn allocate(&self, session: &Session, plan: &Plan) -> Result<Vec<i64>, CommitError> {
        if plan.n_rows() == 0 {
            return Ok(Vec::new());
        }
        let n_rows = plan.n_rows() as i64;
        let mut ids = Vec::new();
        for _ in 0..ALLOCATIONS_MAX {
            let statement = session.sql(Sql::Allocate);
            let rows = session.client.query(statement, &[&self.sequence, &n_rows]).await?;
            ids.extend(rows.iter().map(|row| row.get::<_, i64>(0)));
            if let Some(assigned) = plan.assign(&ids) {
                return Ok(assigned);
            }
        }
        Err(CommitError::RolledBack(
            "cannot allocate consecutive revisions because of concurrent writers".into(),
            None,
        ))
    }

    /// Schedules the expiry of the committed rows, and publishes their events unless there is a gap
    /// before them.
    fn after_commit(&mut self, resolved: ResolvedPlan) -> Vec<Outcome> {
        let ResolvedPlan { inserts, outcomes, .. } = resolved;
        if inserts.is_empty() {
            return outcomes;
        }
        self.committed.notify_one();
        let now = Instant::now();
        for row in inserts.iter().map(|insert| &insert.event.row) {
            if let Lifetime::Secs(n) = row.lifetime {
                let ttl = Duration::from_secs(n.get().into());
                self.expiry.schedule_row(row.revision.0, now + ttl);
            }
        }
        let ids: Vec<_> = inserts.iter().map(|insert| insert.event.row.revision.0).collect();
        if self.gap.is_none() && n_without_gap(self.settled, &ids) == ids.len() {
            let events = inserts.into_iter().map(|insert| insert.event).collect();
            self.settled += ids.len() as i64;
            self.shared.hub.publish(events, Revision(self.settled));
        } else {
            // Earlier revisions may be missing. `poll_if_due` will check.
            self.next_poll = now;
        }
        outcomes
    }

    /// Polls if a poll is due, for example because the last commit could not be published.
    async fn poll_if_due(&mut self, session: &Session) {
        if self.next_poll <= Instant::now() {
            self.poll(session, true).await;
        }
    }

    /// Reads new commits and schedules the next poll. `notified` means that we expected to find
    /// some.
    async fn poll(&mut self, session: &Session, notified: bool) {
        let before = self.settled;
        let followed = match timeout(STEP_TIMEOUT, self.follow(session)).await {
            Ok(followed) => followed.map_err(|e| error_chain(&e)),
            Err(_) => {
                self.shared.write_conn.drop_session();
                Err("PostgreSQL is not responding".to_owned())
            }
        };
        if let Err(reason) = followed {
            tracing::warn!(error = reason, "cannot read commits by other processes");
        }
        let now = Instant::now();
        if self.settled > before && !notified {
            self.poll_fast_until = now + EXTERNAL_WRITER_WINDOW;
        }
        let pause = if self.gap.is_some() {
            POLL_GAP
        } else if now < self.poll_fast_until {
            POLL_EXTERNAL
        } else {
            POLL_IDLE
        };
        self.next_poll = now + pause;
    }

    /// Publishes all settled revisions.
    async fn follow(&mut self, session: &Session) -> Result<(), tokio_postgres::Error> {
        loop {
            let before = self.settled;
            let fetched = self.fetch(session).await?;
            self.process_page(session, fetched).await?;
            if self.settled == before || self.gap.is_some() {
                return Ok(());
            }
        }
    }

    async fn fetch(&self, session: &Session) -> Result<LogPage, tokio_postgres::Error> {
        let statement = session.sql(Sql::Log);
        let rows = session.client.query(statement, &[&self.settled, &FETCH_ROWS_MAX]).await?;
        Ok(parse_log_page(&rows))
    }

    /// Publishes the settled part of `fetched`, and checks for transactions that could still fill
    /// its gaps.
    async fn process_page(
        &mut self,
        session: &Session,
        mut fetched: LogPage,
    ) -> Result<(), tokio_postgres::Error> {
        self.skip_compacted(session, &mut fetched).await?;
        let Some(last) = fetched.ids.last().copied() else { return Ok(()) };
        let n = n_without_gap(self.settled, &fetched.ids);
        let contiguous = n == fetched.ids.len();
        // A truncated page may end inside a transaction, but a gap never falls inside one.
        if n > 0 && (fetched.complete || !contiguous) {
            let up_to = fetched.ids[n - 1];
            let rest = fetched.events.partition_point(|event| event.row.revision.0 <= up_to);
            let later = fetched.events.split_off(rest);
            self.publish(session, std::mem::replace(&mut fetched.events, later), up_to).await?;
            if contiguous {
                self.gap = None;
                return Ok(());
            }
        }
        self.gap = self.gap.take().filter(|gap| gap.up_to > self.settled);
        // The upper bound must be a row that we saw before listing the holders.
        let up_to = match &self.gap {
            Some(gap) => gap.up_to,
            None if fetched.complete => last,
            None => session.client.query_one(session.sql(Sql::Head), &[]).await?.get(0),
        };
        let holders = session.client.query(session.sql(Sql::Holders), &[&self.sequence]).await?;
        let alive = settle::holders(&holders);
        let gap = self.gap.get_or_insert_with(|| PendingGap { up_to, holders: alive.clone() });
        if gap.prune_finished(&alive) {
            self.settle(session, up_to).await?;
        }
        Ok(())
    }

    /// Skips revisions that another server compacted before we read them. Their remaining rows are
    /// not published. Watchers that need them read the table and get a compaction error.
    async fn skip_compacted(
        &mut self,
        session: &Session,
        fetched: &mut LogPage,
    ) -> Result<(), tokio_postgres::Error> {
        let compacted = fetched.compacted;
        if compacted <= self.settled {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.settled, compacted);
        self.shared.hub.skip_to(Revision(compacted));
        fetched.ids.retain(|id| *id > compacted);
        fetched.events.retain(|event| event.row.revision.0 > compacted);
        self.adopt_ttls(session, before).await
    }

    /// Publishes all revisions through `up_to`, whose gaps can no longer be filled.
    async fn settle(&mut self, session: &Session, up_to: i64) -> Result<(), tokio_postgres::Error> {
        self.gap = None;
        let mut fetched = self.fetch(session).await?;
        self.skip_compacted(session, &mut fetched).await?;
        let LogPage { ids, mut events, complete, .. } = fetched;
        let up_to = up_to.max(self.settled);
        if complete || ids.last().is_some_and(|last| *last > up_to) {
            events.retain(|event| event.row.revision.0 <= up_to);
            return self.publish(session, events, up_to).await;
        }
        let before = std::mem::replace(&mut self.settled, up_to);
        self.adopt_ttls(session, before).await?;
        self.shared.hub.skip_to(Revision(up_to));
        Ok(())
    }

    async fn publish(
        &mut self,
        session: &Session,
        events: Vec<Event>,
        up_to: i64,
    ) -> Result<(), tokio_postgres::Error> {
        let before = std::mem::replace(&mut self.settled, up_to);
        let leased = events.iter().any(|event| event.row.lifetime != Lifetime::Forever);
        self.shared.hub.publish(events, Revision(up_to));
        if leased { self.adopt_ttls(session, before).await } else { Ok(()) }
    }

    /// Records and schedules the expiry of settled rows that other servers wrote after `after`.
    async fn adopt_ttls(
        &mut self,
        session: &Session,
        after: i64,
    ) -> Result<(), tokio_postgres::Error> {
        let client = &session.client;
        let up_to = self.settled;
        let mut after = after;
        if after == 0 {
            let seen = "SELECT coalesce(max(value), 0) FROM fp_meta WHERE name = 'leases_seen'";
            after = client.query_one(seen, &[]).await?.get(0);
            client.execute(session.sql(Sql::AdoptTtls), &[&after, &up_to]).await?;
            client.execute(session.sql(Sql::RecordScanned), &[&up_to]).await?;
            let orphans = "DELETE FROM fp_expiry WHERE id NOT IN (SELECT id FROM kine)";
            client.batch_execute(orphans).await?;
            client.execute(session.sql(Sql::DeleteLeased), &[]).await?;
            after = 0;
        } else {
            client.execute(session.sql(Sql::AdoptTtls), &[&after, &up_to]).await?;
        }
        let now = Instant::now();
        for row in client.query(session.sql(Sql::RowTtls), &[&after, &up_to]).await? {
            let left_ms: i64 = row.get(1);
            self.expiry
                .schedule_row(row.get(0), now + Duration::from_millis(left_ms.unsigned_abs()));
        }
        self.load_leases(session, after).await
    }

    /// Schedules the leases used by rows after `after`, or all leases if `after` is zero.
    async fn load_leases(
        &mut self,
        session: &Session,
        after: i64,
    ) -> Result<(), tokio_postgres::Error> {
        let now = Instant::now();
        let statement = session.sql(Sql::LeasesOfRows);
        for row in session.client.query(statement, &[&after, &self.settled]).await? {
            let left = Duration::from_millis(row.get::<_, i64>(1).unsigned_abs());
            self.expiry.schedule_lease(row.get(0), row.get(2), now + left);
        }
        Ok(())
    }

    async fn expire(&mut self, session: &Session, now: Instant) {
        let ids = self.expiry.take_due(now, EXPIRE_MAX);
        let leases = self.expiry.take_due_leases(now, EXPIRE_MAX);
        if ids.is_empty() && leases.is_empty() {
            return;
        }
        match self.delete_expired(session, &ids, &leases).await {
            Ok(()) => self.poll_if_due(session).await,
            Err(CommitError::RolledBack(reason, _) | CommitError::Unknown(reason)) => {
                tracing::warn!(error = reason, "cannot delete expired keys");
                let retry_at = now + EXPIRE_RETRY;
                ids.iter().for_each(|id| self.expiry.schedule_row(*id, retry_at));
                leases.iter().for_each(|(id, expires_ms)| {
                    self.expiry.schedule_lease(*id, *expires_ms, retry_at)
                });
            }
        }
    }

    async fn delete_expired(
        &mut self,
        session: &Session,
        ids: &Vec<i64>,
        leases: &[(LeaseId, i64)],
    ) -> Result<(), CommitError> {
        let rows = session.client.query(session.sql(Sql::NamesOf), &[ids]).await?;
        let keys: Vec<_> = rows.iter().map(|row| expire_row_txn(row.get(0), row.get(1))).collect();
        let revokes: Vec<_> = leases.iter().map(|(lease, _)| expire_lease_txn(*lease)).collect();
        let revoke_jobs = revokes.iter().zip(leases);
        let revoke_jobs =
            revoke_jobs.map(|(txn, expires_ms)| Job { txn, expected_expiry: Some(*expires_ms) });
        let jobs = keys.iter().map(Job::new).chain(revoke_jobs);
        if jobs.clone().next().is_none() {
            return Ok(());
        }
        let outcomes = self.commit_group(session, jobs).await?;
        // If a revoke failed, another process renewed the lease, so reload the deadlines.
        let was_renewed = |outcome: &Outcome| matches!(outcome, Outcome::Failed(_));
        if outcomes[keys.len()..].iter().any(was_renewed) {
            self.load_leases(session, 0).await?;
        }
        Ok(())
    }

    async fn compact(&mut self, session: &Session, now: Instant, busy: bool) {
        if !self.compactor.step_is_due(now) {
            return;
        }
        let step = compact_step(session, self.compactor.target().0, self.compactor.unsaved_mark());
        let stepped = match timeout(STEP_TIMEOUT, step).await {
            Ok(Ok(compacted)) => Ok(compacted),
            Ok(Err(failure)) => {
                roll_back(session).await;
                Err(failure)
            }
            Err(_) => {
                self.shared.write_conn.drop_session();
                Err(CommitError::Unknown("PostgreSQL is not responding".into()))
            }
        };
        match stepped {
            Ok(compacted) => {
                let step =
                    compact::StepOutcome { compacted: Revision(compacted), can_shrink: false };
                self.compactor.record_step(step, Instant::now(), busy);
            }
            Err(failure) => {
                let to_store_error = |failure: &CommitError| match failure {
                    CommitError::RolledBack(reason, _) => rolled_back(reason),
                    CommitError::Unknown(reason) => Error::Unknown(Some(reason.clone().into())),
                };
                tracing::warn!(error = %to_store_error(&failure), "cannot compact the store");
                self.compactor.record_failure(&|| to_store_error(&failure), now);
            }
        }
    }
}

/// Rolls back any open transaction. If that fails, the connection is lost, which also aborts the
/// transaction.
async fn roll_back(session: &Session) {
    if let Err(e) = session.client.batch_execute("ROLLBACK").await {
        tracing::debug!(error = %error_chain(&e), "cannot roll back");
    }
}

fn parse_log_page(rows: &[tokio_postgres::Row]) -> LogPage {
    let ids = rows.iter().map(|row| row.get(0)).collect();
    let events = rows.iter().map(log_row).filter(|row| record::is_key(row.name));
    let events = events.map(record::LogRow::into_event).collect();
    let compacted = rows.first().map_or(0, |row| row.get(10));
    LogPage { ids, events, complete: (rows.len() as i64) < FETCH_ROWS_MAX, compacted }
}

/// Builds the transaction that deletes an expired key, provided that row `id` is still its newest.
fn expire_row_txn(id: i64, name: &str) -> Txn {
    let key = Key::from(name);
    let compares = vec![Compare::At(key.clone(), Revision(id))];
    Txn { compares, ops: vec![Op::Delete { key }] }
}

fn rolled_back(why: &str) -> Error {
    let reason = format!("the commit was rolled back ({why})");
    Error::Unavailable { reason, source: None }
}

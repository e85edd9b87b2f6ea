//! Tracks the health of the store and the informer for `/readyz`.
//!
//! The state is updated by every write and by a probe that runs once per second, so health requests
//! add no load to the store. A problem is only reported once it has persisted. Otherwise, a
//! database restart or a load balancer failover would take all servers out of service
//! simultaneously.

use std::time::Duration;

use fp_base::Revision;
use fp_store::{Error, Outcome};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a read waits for the informer to reach the required revision (Kubernetes' `cacher.go`).
pub const FRESHNESS_WAIT: Duration = Duration::from_secs(3);

/// How long a problem may last before `/readyz` reports it. This matches how long reads wait for
/// the informer.
const GRACE_PERIOD: Duration = FRESHNESS_WAIT;

/// The last known health of the store and the informer.
#[derive(Default)]
pub struct StoreHealth {
    pub(crate) reads: Mutex<Option<Outage>>,
    pub(crate) writes: Mutex<Option<Outage>>,
    /// A store revision that the informer had not reached at the last probe, and when we first saw
    /// it.
    pending_head: Mutex<Option<(Revision, Instant)>>,
}

pub(crate) struct Outage {
    reason: String,
    since: Instant,
}

impl StoreHealth {
    /// Returns an error if the store has been failing for longer than the grace period.
    pub fn check_store(&self) -> Result<(), String> {
        for outage in [&self.reads, &self.writes] {
            match &*outage.lock() {
                Some(outage) if outage.since.elapsed() > GRACE_PERIOD => {
                    return Err(outage.reason.clone());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns an error if the informer, which is at `revision`, has been lagging behind the store
    /// for longer than the grace period.
    pub fn check_informer(&self, revision: Revision) -> Result<(), String> {
        match *self.pending_head.lock() {
            Some((awaited, since)) if revision < awaited && since.elapsed() > GRACE_PERIOD => {
                let secs = since.elapsed().as_secs();
                Err(format!(
                    "the informer is at revision {revision} and has not reached {awaited} after \
                     {secs} s"
                ))
            }
            _ => Ok(()),
        }
    }

    /// Records the outcome of a write.
    pub(crate) fn record_write(&self, outcome: &Result<Outcome, Error>) {
        match outcome {
            Err(error @ (Error::Unavailable { .. } | Error::Unknown(_))) => {
                record_outcome(&self.writes, Err(describe_error(error)));
            }
            // Other errors are specific to this write and do not indicate an outage.
            Err(_) => {}
            Ok(_) => record_outcome(&self.writes, Ok(())),
        }
    }

    pub(crate) fn record_head(&self, head: Revision, informer_revision: Revision) {
        let mut pending_head = self.pending_head.lock();
        if pending_head.is_none_or(|(awaited, _)| informer_revision >= awaited) {
            *pending_head = (informer_revision < head).then(|| (head, Instant::now()));
        }
    }
}

pub(crate) fn record_outcome(state: &Mutex<Option<Outage>>, outcome: Result<(), String>) {
    let mut outage = state.lock();
    match (outcome, &mut *outage) {
        (Ok(()), None) => {}
        (Ok(()), Some(_)) => *outage = None,
        (Err(reason), Some(outage)) => outage.reason = reason,
        (Err(reason), None) => *outage = Some(Outage { reason, since: Instant::now() }),
    }
}

pub(crate) fn describe_error(error: &Error) -> String {
    match std::error::Error::source(error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unavailable() -> Result<Outcome, Error> {
        Err(Error::Unavailable { reason: "the disk is full".into(), source: None })
    }

    #[tokio::test(start_paused = true)]
    async fn reports_only_persistent_outage() {
        let health = StoreHealth::default();
        let committed = || Ok(Outcome::Committed(Vec::new()));
        let later = || tokio::time::advance(GRACE_PERIOD + Duration::from_millis(1));
        health.record_write(&unavailable());
        assert_eq!(health.check_store(), Ok(()));
        health.record_write(&committed());
        later().await;
        assert_eq!(health.check_store(), Ok(()), "a later write succeeded");
        health.record_write(&unavailable());
        later().await;
        health.record_write(&unavailable());
        assert_eq!(health.check_store(), Err("store is unavailable: the disk is full".into()));
        health.record_write(&committed());
        assert_eq!(health.check_store(), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn tolerates_brief_informer_lag() {
        let health = StoreHealth::default();
        let half = || tokio::time::advance(GRACE_PERIOD / 2 + Duration::from_millis(1));
        health.record_head(Revision(5), Revision(4));
        half().await;
        // The informer has reached the previous head, so it is not lagging even though the store
        // has moved on.
        health.record_head(Revision(9), Revision(5));
        half().await;
        assert_eq!(health.check_informer(Revision(5)), Ok(()));
        health.record_head(Revision(12), Revision(5));
        half().await;
        let behind = "the informer is at revision 5 and has not reached 9 after 3 s";
        assert_eq!(health.check_informer(Revision(5)), Err(behind.into()));
        assert_eq!(health.check_informer(Revision(9)), Ok(()));
    }
}

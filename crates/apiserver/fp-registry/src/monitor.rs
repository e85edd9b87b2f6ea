//! Checks the health of the store every second.

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU32;
use std::time::Duration;

use fp_store::{Error, Op, Txn};
use tokio::time::{sleep, timeout};

use crate::health::{describe_error, record_outcome};
use crate::shared::Shared;

/// The interval between probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The store counts as unavailable if a probe takes longer than this.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// TTL of the test lease that checks whether the store accepts writes again.
const PROBE_LEASE_TTL_SECS: NonZeroU32 = NonZeroU32::new(10).expect("not zero");

/// Probes the store periodically. Never returns.
pub(crate) async fn probe_loop(shared: &Shared) {
    let health = &shared.health;
    let timeout_error =
        || Error::Unavailable { reason: "it does not respond".into(), source: None };
    loop {
        let head = timeout(PROBE_TIMEOUT, shared.store.head()).await;
        match head.unwrap_or_else(|_| Err(timeout_error())) {
            Ok(head) => {
                record_outcome(&health.reads, Ok(()));
                health.record_head(head, shared.informer.revision());
            }
            Err(error) => record_outcome(&health.reads, Err(describe_error(&error))),
        }
        let writes = timeout(PROBE_TIMEOUT, check_writes(shared)).await;
        let writes = writes.unwrap_or_else(|_| Err(timeout_error()));
        record_outcome(&health.writes, writes.map_err(|error| describe_error(&error)));
        sleep(PROBE_INTERVAL).await;
    }
}

async fn check_writes(shared: &Shared) -> Result<(), Error> {
    shared.store.check_writable().await?;
    if shared.health.writes.lock().is_none() {
        return Ok(());
    }
    // A server that is not ready gets no traffic, so it has to test writes itself. Granting a lease
    // does not consume a revision.
    let lease = (RandomState::new().hash_one(0) >> 1).cast_signed();
    let ops = vec![Op::Grant { lease, ttl_secs: PROBE_LEASE_TTL_SECS }];
    shared.store.commit(Txn { compares: Vec::new(), ops }).await.map(drop)
}

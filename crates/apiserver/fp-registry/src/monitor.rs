//! Checks the health of the store every second.

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU32;
use std::time::Duration;

use fp_store::{Error, Op, Store, Txn};
use tokio::time::{sleep, timeout};

use crate::condition::{note, told};
use crate::shared::Shared;

/// How often the store is asked.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A store that has not answered after this is away.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// TTL of the test lease that checks whether the store accepts writes again.
const TRIAL_TTL_SECS: NonZeroU32 = NonZeroU32::new(10).expect("not zero");

/// Asks the store again and again, for as long as it is polled.
pub(crate) async fn watch(shared: &Shared) {
    let condition = &shared.condition;
    let silent = || Error::Unavailable { what: "it does not answer".into(), source: None };
    loop {
        let head = timeout(ANSWER_MAX, shared.store.head()).await;
        match head.unwrap_or_else(|_| Err(silent())) {
            Ok(head) => {
                note(&condition.reads, Ok(()));
                condition.sees(head, shared.informer.revision());
            }
            Err(error) => note(&condition.reads, Err(told(&error))),
        }
        let writes = timeout(ANSWER_MAX, check_writes(shared)).await;
        let writes = writes.unwrap_or_else(|_| Err(silent()));
        note(&condition.writes, writes.map_err(|error| told(&error)));
        sleep(CHECK_EVERY).await;
    }
}

async fn check_writes(shared: &Shared) -> Result<(), Error> {
    shared.store.check_writable().await?;
    if shared.condition.writes.lock().is_none() {
        return Ok(());
    }
    // Nobody writes to a server that is not ready, so it finds out by itself: with a lease, which
    // takes no revision.
    let lease = (RandomState::new().hash_one(0) >> 1).cast_signed();
    let ops = vec![Op::Grant { lease, ttl_secs: TRIAL_TTL_SECS }];
    shared.store.commit(Txn { compares: Vec::new(), ops }).await.map(drop)
}

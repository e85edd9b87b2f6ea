//! The task that reads the head revision, with one query for all waiting callers.

use std::sync::Arc;

use fp_base::{Revision, error_chain};

use super::shared::Shared;
use super::sql::Sql;

/// Answers for as long as the store is open.
pub(crate) async fn answer(shared: Arc<Shared>) {
    loop {
        shared.heads.asked.notified().await;
        let askers = shared.heads.askers.lock().as_mut().map(std::mem::take);
        let Some(askers) = askers.filter(|askers| !askers.is_empty()) else { continue };
        let newest = newest(&shared).await;
        if let Ok(newest) = newest
            && shared.hub.head().is_ok_and(|settled| settled < newest)
        {
            shared.queue.poke();
        }
        for asker in askers {
            // Who no longer waits has dropped the receiver.
            drop(asker.send(newest.clone()));
        }
    }
}

pub(super) async fn newest(shared: &Shared) -> Result<Revision, String> {
    let session = shared.reader().map_err(|e| e.to_string())?;
    let row = session.client.query_one(session.sql(Sql::Head), &[]).await;
    let newest = Revision(row.map_err(|e| error_chain(&e))?.get(0));
    // Own commits may be shown already when a compaction has taken the row away.
    Ok(shared.hub.head().map_or(newest, |settled| settled.max(newest)))
}

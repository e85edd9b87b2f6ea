//! The task that reads the head revision, with one query for all waiting callers.

use std::sync::Arc;

use fp_base::{Revision, error_chain};

use super::shared::Shared;
use super::sql::Sql;

/// Serves head requests while the store is open.
pub(crate) async fn serve(shared: Arc<Shared>) {
    loop {
        shared.head_reader.requested.notified().await;
        let waiters = shared.head_reader.waiters.lock().as_mut().map(std::mem::take);
        let Some(waiters) = waiters.filter(|waiters| !waiters.is_empty()) else { continue };
        let newest = query_head(&shared).await;
        if let Ok(newest) = newest
            && shared.hub.head().is_ok_and(|settled| settled < newest)
        {
            shared.queue.poke();
        }
        for waiter in waiters {
            // The caller may have stopped waiting.
            drop(waiter.send(newest.clone()));
        }
    }
}

pub(super) async fn query_head(shared: &Shared) -> Result<Revision, String> {
    let session = shared.reader().map_err(|e| e.to_string())?;
    let row = session.client.query_one(session.sql(Sql::Head), &[]).await;
    let newest = Revision(row.map_err(|e| error_chain(&e))?.get(0));
    // Never go below the published head, whose row may have been removed by compaction.
    Ok(shared.hub.head().map_or(newest, |settled| settled.max(newest)))
}

//! Watches a SQL store. A watcher reads from the hub, or from the table when it has fallen behind.

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::Revision;
use fp_store::{Batch, Error, Watcher};
use tokio::sync::watch;

use crate::hub::{Head, Hub, RingLookup};
use crate::postgres::shared;
use crate::rows;
use crate::sqlite::shared::Shared;

/// The backend that a watcher reads from when it falls behind the ring.
#[derive(Clone)]
pub(crate) enum Log {
    Sqlite(Arc<Shared>),
    Postgres(Arc<shared::Shared>),
}

impl Log {
    fn hub(&self) -> &Hub {
        match self {
            Self::Sqlite(shared) => &shared.hub,
            Self::Postgres(shared) => &shared.hub,
        }
    }

    async fn page(&self, prefix: &Arc<str>, cursor: Revision) -> Result<Batch, Error> {
        match self {
            Self::Sqlite(shared) => {
                let (prefix, last) = (prefix.clone(), shared.hub.head()?);
                let page = move |conn: &_| rows::log_page(conn, &prefix, cursor, last);
                shared.readers.read(page).await
            }
            Self::Postgres(shared) => shared.log_page(prefix, cursor).await,
        }
    }
}

pub(crate) struct SqlWatcher {
    log: Log,
    pub(crate) head: watch::Receiver<Head>,
    pub(crate) prefix: Arc<str>,
    /// All events up to this revision have been delivered.
    pub(crate) cursor: Revision,
}

impl SqlWatcher {
    /// Starts a watch at revision `from`, inclusive. `oldest` is the compact revision.
    pub(crate) fn start(
        log: Log,
        prefix: &str,
        from: Revision,
        oldest: Revision,
    ) -> Result<Box<dyn Watcher>, Error> {
        let cursor = Revision(from.0 - 1).max(Revision::ZERO);
        if cursor < oldest {
            return Err(Error::Compacted { requested: from, oldest: oldest.next() });
        }
        let head = log.hub().head.subscribe();
        Ok(Box::new(Self { log, head, prefix: prefix.into(), cursor }))
    }
}

#[async_trait]
impl Watcher for SqlWatcher {
    async fn next(&mut self) -> Result<Batch, Error> {
        loop {
            if self.head.borrow_and_update().closed {
                return Err(Error::closed());
            }
            let batch = match self.log.hub().find(&self.prefix, self.cursor) {
                RingLookup::Batch(batch) => batch,
                RingLookup::Behind => self.log.page(&self.prefix, self.cursor).await?,
                RingLookup::UpToDate => {
                    // `log` keeps the sender alive, so this only returns on a commit or on close.
                    let _ = self.head.changed().await;
                    continue;
                }
            };
            self.cursor = batch.progress;
            return Ok(batch);
        }
    }
}

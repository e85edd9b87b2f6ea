//! The clients' view of the servers under test. Any server may be down, and every call is recorded.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{Error, EventKind, Lifetime, ListQuery, Op, Outcome, Store};
use parking_lot::RwLock;
use tokio::time::timeout;

use crate::model::{self, ChangeKind, Compare, Event, Request, Response, Row, Txn};
use crate::record::Recorder;

/// Calls are abandoned after this time, with an unknown outcome.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Servers {
    stores: Vec<RwLock<Option<Arc<dyn Store>>>>,
    pub recorder: Recorder,
}

impl Servers {
    pub fn new(n_servers: usize, recorder: Recorder) -> Self {
        Self { stores: (0..n_servers).map(|_| RwLock::new(None)).collect(), recorder }
    }

    pub fn len(&self) -> usize {
        self.stores.len()
    }

    pub fn is_empty(&self) -> bool {
        self.stores.is_empty()
    }

    pub fn store(&self, server: usize) -> Option<Arc<dyn Store>> {
        self.stores[server].read().clone()
    }

    /// Sets or removes the store of a server, and returns the previous one.
    pub fn replace(&self, server: usize, store: Option<Arc<dyn Store>>) -> Option<Arc<dyn Store>> {
        std::mem::replace(&mut *self.stores[server].write(), store)
    }

    /// Makes and records a call. Returns `None` on timeout, or without recording anything if the
    /// server is down.
    pub async fn call(&self, server: usize, request: &Request) -> Option<Response> {
        self.call_and_record("call", server, request).await
    }

    /// Like [`Self::call`], but marks the call as a read of the final state.
    pub async fn final_call(&self, server: usize, request: &Request) -> Option<Response> {
        self.call_and_record("final", server, request).await
    }

    async fn call_and_record(
        &self,
        verb: &str,
        server: usize,
        request: &Request,
    ) -> Option<Response> {
        let store = self.store(server)?;
        let id = self.recorder.begin(verb, model::format_request(request));
        let response = timeout(CALL_TIMEOUT, execute(&*store, request)).await.ok()?;
        self.recorder.append("back", id, model::format_response(&response));
        Some(response)
    }
}

async fn execute(store: &dyn Store, request: &Request) -> Response {
    match try_execute(store, request).await {
        Ok(response) => response,
        Err(Error::Compacted { .. }) => Response::Compacted,
        Err(Error::Future { .. }) => Response::Future,
        Err(Error::Unknown(_)) => Response::Unknown,
        Err(_) => Response::Unavailable,
    }
}

async fn try_execute(store: &dyn Store, request: &Request) -> Result<Response, Error> {
    Ok(match request {
        Request::Txn(txn) => match store.commit(to_store_txn(txn)).await? {
            Outcome::Committed(revisions) => {
                Response::Committed(revisions.iter().map(|revision| revision.0).collect())
            }
            Outcome::Failed(rows) => {
                Response::Failed(rows.iter().map(|row| row.as_ref().map(to_model_row)).collect())
            }
        },
        Request::Get { key, at } => {
            Response::Row(store.get(key, Revision(*at)).await?.as_ref().map(to_model_row))
        }
        Request::List { prefix, start_after, limit, at } => {
            let (start_after, at) = (start_after.as_deref(), Revision(*at));
            let page = store.list(ListQuery { prefix, start_after, limit: *limit, at }).await?;
            let rows = page.rows.iter().map(to_model_row).collect();
            Response::Page { rows, revision: page.revision.0, more: page.more }
        }
        Request::Count { prefix, at } => Response::Count(store.count(prefix, Revision(*at)).await?),
        Request::Head => Response::Revision(store.head().await?.0),
        Request::Compact { at } => Response::Revision(store.compact(Revision(*at)).await?.0),
        Request::Compacted => Response::Revision(store.compacted().await?.0),
    })
}

fn to_store_txn(txn: &Txn) -> fp_store::Txn {
    let compare = |compare: &Compare| match compare {
        Compare::Absent(key) => fp_store::Compare::Absent(key.as_str().into()),
        Compare::At(key, at) => fp_store::Compare::At(key.as_str().into(), Revision(*at)),
        Compare::Unchanged { from, end, since } => fp_store::Compare::Unchanged {
            from: from.as_str().into(),
            end: Some(end.as_str().into()),
            since: Revision(*since),
        },
    };
    let op = |write: &model::WriteOp| {
        let key = write.key.as_str().into();
        match &write.put {
            Some((value, ttl_secs)) => Op::Put {
                key,
                value: Bytes::copy_from_slice(value.as_bytes()),
                lifetime: Lifetime::secs(*ttl_secs),
            },
            None => Op::Delete { key },
        }
    };
    fp_store::Txn {
        compares: txn.compares.iter().map(compare).collect(),
        ops: txn.writes.iter().map(op).collect(),
    }
}

pub(crate) fn to_model_row(row: &fp_store::Row) -> Row {
    Row {
        key: row.key.to_string(),
        value: String::from_utf8_lossy(&row.value).into_owned(),
        revision: row.revision.0,
        created: row.created.0,
        ttl_secs: row.lifetime.ttl_secs(),
    }
}

pub(crate) fn to_model_event(event: &fp_store::Event) -> Event {
    let kind = match event.kind {
        EventKind::Created => ChangeKind::Created,
        EventKind::Updated => ChangeKind::Updated,
        EventKind::Deleted => ChangeKind::Deleted,
    };
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    Event {
        kind,
        row: to_model_row(&event.row),
        previous: event.previous.as_ref().map(text),
        previous_revision: event.previous_revision.0,
    }
}

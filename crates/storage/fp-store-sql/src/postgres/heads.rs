//! Reads the head revision, sharing one query among concurrent callers.
//!
//! Invariant: each caller gets the result of a query that started after its call.

use fp_base::Revision;
use fp_store::Error;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// The maximum number of waiting callers.
const WAITERS_MAX: usize = 16 << 10;

pub(crate) struct HeadReader {
    /// `None` once closed.
    pub(super) waiters: Mutex<Option<Vec<Waiter>>>,
    pub(super) requested: Notify,
}

type Waiter = oneshot::Sender<Result<Revision, String>>;

impl HeadReader {
    pub(crate) fn new() -> Self {
        Self { waiters: Mutex::new(Some(Vec::new())), requested: Notify::new() }
    }

    pub(crate) async fn newest(&self) -> Result<Revision, Error> {
        let (reply, response) = oneshot::channel();
        {
            let mut waiters = self.waiters.lock();
            let Some(waiters) = &mut *waiters else {
                return Err(unavailable("the store is closed".into()));
            };
            if waiters.len() >= WAITERS_MAX {
                return Err(unavailable("too many concurrent requests".into()));
            }
            waiters.push(reply);
        }
        self.requested.notify_one();
        // The sender is only dropped when the store closes.
        response.await.unwrap_or_else(|_| Err("the store is closed".into())).map_err(unavailable)
    }

    /// Fails all pending and future requests.
    pub(crate) fn close(&self) {
        self.waiters.lock().take();
    }
}

fn unavailable(reason: String) -> Error {
    Error::Unavailable {
        reason: format!("cannot read the newest revision: {reason}"),
        source: None,
    }
}

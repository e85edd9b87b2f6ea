//! The newest revision that the database has: one query for all who ask at the same time.
//!
//! Invariant: an answer comes from a query that began after the question.

use fp_base::Revision;
use fp_store::Error;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// How many ask at the same time at most.
const ASKERS_MAX: usize = 16 << 10;

pub(crate) struct Heads {
    /// `None` once closed.
    pub(super) askers: Mutex<Option<Vec<Asker>>>,
    pub(super) asked: Notify,
}

type Asker = oneshot::Sender<Result<Revision, String>>;

impl Heads {
    pub(crate) fn new() -> Self {
        Self { askers: Mutex::new(Some(Vec::new())), asked: Notify::new() }
    }

    pub(crate) async fn newest(&self) -> Result<Revision, Error> {
        let (reply, answer) = oneshot::channel();
        {
            let mut askers = self.askers.lock();
            let Some(askers) = &mut *askers else { return Err(unknown("it is closed".into())) };
            if askers.len() >= ASKERS_MAX {
                return Err(unknown("too many ask for it".into()));
            }
            askers.push(reply);
        }
        self.asked.notify_one();
        // Without an answer the store has been closed.
        answer.await.unwrap_or_else(|_| Err("it is closed".into())).map_err(unknown)
    }

    /// Nobody is answered any more.
    pub(crate) fn close(&self) {
        self.askers.lock().take();
    }
}

fn unknown(why: String) -> Error {
    Error::Unavailable {
        what: format!("the newest revision cannot be learnt: {why}"),
        source: None,
    }
}

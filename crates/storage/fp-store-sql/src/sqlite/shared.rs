//! The state that a SQLite store shares with its writer and its watchers.

use std::sync::atomic::AtomicBool;

use fp_base::Revision;
use fp_store::{Error, Store};

use crate::hub::Hub;
use crate::peers::HeadFile;
use crate::place::Place;
use crate::queue::Queue;
use crate::readers::Readers;

/// What watchers share with the store.
pub(crate) struct Shared {
    pub(crate) hub: Hub,
    pub(crate) queue: Queue,
    pub(crate) readers: Readers,
    pub(crate) told: HeadFile,
    pub(crate) place: Place,
    /// The disk has room for deletes alone, as the writer has found last.
    pub(crate) is_short: AtomicBool,
}

impl Shared {
    /// The newest revision that any process has acknowledged or shown. The writer is asked to catch
    /// up with it.
    pub(crate) fn newest(&self) -> Result<Revision, Error> {
        let shown = self.hub.head()?;
        let told = self.told.read().map_err(|e| Error::Unavailable {
            what: "the newest revision cannot be learnt".into(),
            source: Some(Box::new(e)),
        })?;
        if told.head > shown {
            self.queue.poke();
        }
        Ok(told.head.max(shown))
    }
}

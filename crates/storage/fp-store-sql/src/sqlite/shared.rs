//! The state that a SQLite store shares with its writer and its watchers.

use std::sync::atomic::AtomicBool;

use fp_base::Revision;
use fp_store::Error;

use crate::file_identity::DatabaseIdentity;
use crate::hub::Hub;
use crate::peers::HeadFile;
use crate::queue::Queue;
use crate::readers::Readers;

/// State shared by the store, its threads and its watchers.
pub(crate) struct Shared {
    pub(crate) hub: Hub,
    pub(crate) queue: Queue,
    pub(crate) readers: Readers,
    pub(crate) head_file: HeadFile,
    pub(crate) identity: DatabaseIdentity,
    /// Whether the writer's last check found only enough disk space for deletes.
    pub(crate) is_low_on_space: AtomicBool,
}

impl Shared {
    /// Returns the newest revision that any process has acknowledged or published, and wakes the
    /// writer if it needs to catch up.
    pub(crate) fn newest(&self) -> Result<Revision, Error> {
        let published = self.hub.head()?;
        let announced = self.head_file.read().map_err(|e| Error::Unavailable {
            reason: "cannot read the newest revision".into(),
            source: Some(Box::new(e)),
        })?;
        if announced.head > published {
            self.queue.poke();
        }
        Ok(announced.head.max(published))
    }
}

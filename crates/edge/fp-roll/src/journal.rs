//! The journal, which records a roll's goal and progress. It is written to disk before each step.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use fp_front::SlotName;
use serde::{Deserialize, Serialize};

use crate::config::{Config, Program};
use crate::files::{self, Error};

const FORMAT: &str = "kcp-roll-journal";
const VERSION: u64 = 1;

/// The persistent state of an unfinished roll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Journal {
    /// The roll's ID, which appears in the names of its backup and probe workspaces.
    pub id: String,
    /// The configuration to save for later rolls once this one succeeds.
    pub config: Config,
    /// The slot that was live when the roll started.
    pub old: Option<OldSlot>,
    pub new: NewSlot,
    /// Whether the old slot is stopped before the new one starts.
    pub outage: bool,
    /// The previous standby. It is stopped so that it cannot become the leader.
    #[serde(rename = "cool")]
    pub old_standby: Option<SlotName>,
    /// The slot for the new standby.
    #[serde(rename = "warm")]
    pub new_standby: Option<SlotName>,
    pub done: Progress,
    /// The reason for rolling back, if the roll has failed.
    pub failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewSlot {
    pub slot: SlotName,
    pub program: Program,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct OldSlot {
    pub slot: SlotName,
    pub program: Program,
    /// Whether the slot was running when the roll started and has not died since.
    pub ran: bool,
}

/// The completed steps and their results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Progress {
    pub backed_up: bool,
    /// The backup file, if there was anything to back up.
    pub backup: Option<PathBuf>,
    #[serde(rename = "material")]
    pub keys_ready: bool,
    /// The Lease holder before the new slot started.
    pub holder: Option<String>,
    /// Set just before the new slot is started. From then on, it may have written to the store.
    #[serde(rename = "begun")]
    pub start_attempted: bool,
    pub started: bool,
    /// The new slot's address, set once it is ready.
    pub address: Option<SocketAddr>,
    pub probed: bool,
    /// The name of a probe workspace that may still exist.
    pub probe: Option<String>,
    #[serde(rename = "end")]
    pub old_shutdown: Option<ShutdownState>,
    #[serde(rename = "lease")]
    pub lease_moved: bool,
    /// The Lease holder after the handover.
    pub successor: Option<String>,
    pub confirmed: bool,
    /// The roll can no longer be rolled back.
    #[serde(default)]
    pub committed: bool,
    #[serde(rename = "cooled")]
    pub old_standby_stopped: bool,
    /// Whether the new standby started, once that has been tried. The roll succeeds either way.
    #[serde(rename = "warmed")]
    pub new_standby_started: Option<bool>,
    /// The roll does not wait for the old process to exit.
    #[serde(rename = "left")]
    pub old_left_running: bool,
    /// Rollback: the old slot has exited.
    #[serde(rename = "ended")]
    pub old_exited: bool,
    /// Rollback: the backup has been restored.
    pub restored: bool,
    /// Rollback: the old slot has been restarted.
    pub restarted: bool,
    /// Rollback: the restarted slot's address, set once it is ready.
    #[serde(rename = "again")]
    pub restarted_address: Option<SocketAddr>,
    /// Rollback: the old slot is live again.
    #[serde(rename = "returned")]
    pub old_is_live: bool,
}

/// The progress of the old slot's shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShutdownState {
    /// The roll was about to send SIGTERM, and may or may not have sent it.
    #[serde(rename = "meant")]
    Pending,
    /// SIGTERM has been sent, or the slot has died and the rollback must restart it.
    #[serde(rename = "told")]
    Signalled,
}

impl Journal {
    pub fn new(
        id: String,
        config: Config,
        old: Option<OldSlot>,
        new: NewSlot,
        outage: bool,
    ) -> Self {
        let done = Progress::default();
        Self {
            id,
            config,
            old,
            new,
            outage,
            old_standby: None,
            new_standby: None,
            done,
            failure: None,
        }
    }

    /// Returns the old slot if it exists and has not died.
    pub fn running_old(&self) -> Option<&OldSlot> {
        self.old.as_ref().filter(|old| old.ran)
    }

    /// Returns whether the old slot has died, in which case flipping early cannot hurt clients.
    pub fn replaces_dead(&self) -> bool {
        self.old.as_ref().is_some_and(|old| !old.ran)
    }

    /// Whether it is too late to roll back. After an outage, restoring the backup would lose writes
    /// made since the flip. The first roll has no old slot to return to.
    pub fn is_committed(&self, live: Option<&SlotName>) -> bool {
        let has_flipped = self.done.probed && live != self.old.as_ref().map(|old| &old.slot);
        self.done.committed || (has_flipped && (self.outage || self.old.is_none()))
    }

    pub fn read(path: &Path) -> Result<Option<Self>, Error> {
        files::read_document(path, FORMAT, VERSION)
    }

    /// Replaces the journal atomically and durably.
    pub fn write(&self, path: &Path) -> Result<(), Error> {
        files::write_document(path, FORMAT, VERSION, self)
    }
}

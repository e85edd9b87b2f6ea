//! The journal of a roll: what it is about and what has been done, on disk before the next step.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use fp_front::SlotName;
use serde::{Deserialize, Serialize};

use crate::config::{Config, Program};
use crate::files::{self, Error};

const FORMAT: &str = "kcp-roll-journal";
const VERSION: u64 = 1;

/// A roll that is not finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Journal {
    /// Of this roll; it is in the names of what it makes.
    pub id: String,
    /// What later rolls begin with, when this one is done.
    pub config: Config,
    /// The slot that served when the roll began.
    pub old: Option<Old>,
    pub new: Spec,
    /// The old slot ends before the new one starts.
    pub outage: bool,
    /// The second slot of the rolls before, which must not come to lead.
    pub cool: Option<SlotName>,
    /// The second slot that is kept ready from now on.
    pub warm: Option<SlotName>,
    pub done: Done,
    /// Why the roll goes back.
    pub failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Spec {
    pub slot: SlotName,
    pub program: Program,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Old {
    pub slot: SlotName,
    pub program: Program,
    /// It ran then, and has not died since.
    pub ran: bool,
}

/// What has been done, each written down when it was.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Done {
    pub backed_up: bool,
    /// The file, where there was something to back up.
    pub backup: Option<PathBuf>,
    pub material: bool,
    /// Who led before the new slot started.
    pub holder: Option<String>,
    /// The new slot was about to be started: from here on it may have written.
    pub begun: bool,
    pub started: bool,
    /// Where the new slot listens; it is ready.
    pub address: Option<SocketAddr>,
    pub probed: bool,
    /// A workspace of a probe that may be there.
    pub probe: Option<String>,
    pub end: Option<End>,
    pub lease: bool,
    /// Who has led since.
    pub successor: Option<String>,
    pub confirmed: bool,
    /// The roll only goes forward from here.
    #[serde(default)]
    pub committed: bool,
    pub cooled: bool,
    /// Whether the second slot is ready; it is not what the roll is about.
    pub warmed: Option<bool>,
    /// The old process is left to end by itself.
    pub left: bool,
    /// Of a roll that goes back: the old slot that was told to end has ended.
    pub ended: bool,
    /// The backup is in the store again.
    pub restored: bool,
    /// The old slot has been started again.
    pub restarted: bool,
    /// Where it listens; it is ready.
    pub again: Option<SocketAddr>,
    /// New connections go to it.
    pub returned: bool,
}

/// How far the end of the old slot is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum End {
    /// It is about to be told; whether it has been is not known.
    Meant,
    /// It has been told, or it has died and the roll goes back to it.
    Told,
}

impl Journal {
    pub fn new(id: String, config: Config, old: Option<Old>, new: Spec, outage: bool) -> Self {
        let done = Done::default();
        Self { id, config, old, new, outage, cool: None, warm: None, done, failure: None }
    }

    /// The old slot, if there was one that ran.
    pub fn running_old(&self) -> Option<&Old> {
        self.old.as_ref().filter(|old| old.ran)
    }

    /// The slot that served does not run: clients have nothing to lose by the new one.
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

    /// Replaces the journal; after `Ok` it survives a power loss.
    pub fn write(&self, path: &Path) -> Result<(), Error> {
        files::write_document(path, FORMAT, VERSION, self)
    }
}

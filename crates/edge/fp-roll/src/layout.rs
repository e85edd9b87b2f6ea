//! Where things are in the state folder, which is the front's.

use std::path::{Path, PathBuf};

use fp_front::SlotName;

use crate::limits;

/// The slots that rolls use.
pub fn slot_names() -> impl Iterator<Item = SlotName> {
    limits::SLOT_NAMES.iter().filter_map(|name| name.parse().ok())
}

/// The state folder.
#[derive(Clone, Debug)]
pub struct Layout {
    folder: PathBuf,
}

impl Layout {
    pub fn new(folder: &Path) -> Self {
        Self { folder: folder.to_owned() }
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// What rolls are told once: the store, the public URL, the program.
    pub fn config(&self) -> PathBuf {
        self.folder.join("roll.json")
    }

    /// A roll that is not finished.
    pub fn journal(&self) -> PathBuf {
        self.folder.join("roll-journal.json")
    }

    /// Held by the roll that runs.
    pub fn lock(&self) -> PathBuf {
        self.folder.join("roll.lock")
    }

    /// Held by the supervisor during a repair. A roll waits for it.
    pub fn repair_lock(&self) -> PathBuf {
        self.folder.join("repair.lock")
    }

    /// Held by the supervisor while it runs.
    pub fn supervisor_lock(&self) -> PathBuf {
        self.folder.join("supervisor.lock")
    }

    /// Where rolls ask the supervisor to start processes.
    pub fn supervisor_socket(&self) -> PathBuf {
        self.folder.join("supervisor.sock")
    }

    /// The kubeconfig of the live slot, with the public URL.
    pub fn kubeconfig(&self) -> PathBuf {
        self.folder.join("admin.kubeconfig")
    }

    /// Key material that all slots share.
    pub fn shared(&self) -> PathBuf {
        self.folder.join("shared")
    }

    pub fn backups(&self) -> PathBuf {
        self.folder.join("backups")
    }

    pub fn slots(&self) -> PathBuf {
        self.folder.join("slots")
    }

    pub fn slot(&self, name: &SlotName) -> SlotFolder {
        SlotFolder { folder: self.slots().join(name.as_str()) }
    }
}

/// One slot's folder.
#[derive(Clone, Debug)]
pub struct SlotFolder {
    folder: PathBuf,
}

impl SlotFolder {
    pub fn path(&self) -> &Path {
        &self.folder
    }

    /// The server's root directory.
    pub fn root(&self) -> PathBuf {
        self.folder.join("root")
    }

    /// Where the server writes its name in the leader election.
    pub fn identity(&self) -> PathBuf {
        self.root().join("identity")
    }

    /// The same for the server that ran in this slot before.
    pub fn previous_identity(&self) -> PathBuf {
        self.folder.join("identity.previous")
    }

    /// Where the store's endpoint of a Go kcp listens.
    pub fn store_socket(&self) -> PathBuf {
        self.folder.join("store.sock")
    }

    /// The kubeconfig that the server writes at its start.
    pub fn kubeconfig(&self) -> PathBuf {
        self.root().join("admin.kubeconfig")
    }
}

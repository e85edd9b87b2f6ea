//! The layout of the state directory, which rolls share with the front.

use std::path::{Path, PathBuf};

use fp_front::SlotName;

use crate::limits;

/// Returns the names of the slots that rolls use.
pub fn slot_names() -> impl Iterator<Item = SlotName> {
    limits::SLOT_NAMES.iter().filter_map(|name| name.parse().ok())
}

/// The paths in a state directory.
#[derive(Clone, Debug)]
pub struct Layout {
    dir: PathBuf,
}

impl Layout {
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The settings that persist between rolls, such as the store, public URL and binary.
    pub fn config(&self) -> PathBuf {
        self.dir.join("roll.json")
    }

    /// The journal of an unfinished roll.
    pub fn journal(&self) -> PathBuf {
        self.dir.join("roll-journal.json")
    }

    /// Held by a roll while it runs.
    pub fn lock(&self) -> PathBuf {
        self.dir.join("roll.lock")
    }

    /// Held by the supervisor during a repair. A roll waits for it.
    pub fn repair_lock(&self) -> PathBuf {
        self.dir.join("repair.lock")
    }

    /// Held by the supervisor while it runs.
    pub fn supervisor_lock(&self) -> PathBuf {
        self.dir.join("supervisor.lock")
    }

    /// The socket on which the supervisor accepts requests to start processes.
    pub fn supervisor_socket(&self) -> PathBuf {
        self.dir.join("supervisor.sock")
    }

    /// The kubeconfig of the live slot, with the public URL.
    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.join("admin.kubeconfig")
    }

    /// Key material that all slots share.
    pub fn shared(&self) -> PathBuf {
        self.dir.join("shared")
    }

    pub fn backups(&self) -> PathBuf {
        self.dir.join("backups")
    }

    pub fn slots(&self) -> PathBuf {
        self.dir.join("slots")
    }

    pub fn slot(&self, name: &SlotName) -> SlotDir {
        SlotDir { dir: self.slots().join(name.as_str()) }
    }
}

/// The paths in a slot's directory.
#[derive(Clone, Debug)]
pub struct SlotDir {
    dir: PathBuf,
}

impl SlotDir {
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// The server's root directory.
    pub fn root(&self) -> PathBuf {
        self.dir.join("root")
    }

    /// The file in which the server records its leader election identity.
    pub fn identity(&self) -> PathBuf {
        self.root().join("identity")
    }

    /// The identity of the server that previously ran in this slot.
    pub fn previous_identity(&self) -> PathBuf {
        self.dir.join("identity.previous")
    }

    /// The socket of the store endpoint for a Go kcp.
    pub fn store_socket(&self) -> PathBuf {
        self.dir.join("store.sock")
    }

    /// The kubeconfig that the server writes at startup.
    pub fn kubeconfig(&self) -> PathBuf {
        self.root().join("admin.kubeconfig")
    }
}

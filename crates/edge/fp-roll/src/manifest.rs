//! The storage manifest, which describes what a binary writes to a store. A roll compares the
//! manifests of two binaries before it lets them share a store.
//!
//! Two binaries may share a store, concurrently or in turn, if [`differences`] finds no difference
//! in:
//!
//! - The table version, so that both read and write the same rows.
//! - Each resource's storage version and codec, so that each can decode the other's objects and a
//!   rollback stays possible after the first write.
//! - Each schema, by name. An APIResourceSchema is immutable, so bootstrap cannot fix different
//!   content under the same name. A new name would change exports while the other binary's
//!   controllers are using them.
//! - The other bootstrap objects. A starting Go kcp overwrites any that differ, even while the
//!   other binary is still the leader.
//!
//! The same rule applies between Ferroplane and Go kcp. Their known, harmless differences are
//! excluded from the hashes ([`hash`]). Go kcp's private copy under `/cache` is not in the
//! manifest, because nothing else reads it.

mod canonical;
mod differences;
mod kcp;
mod read;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

pub use canonical::hash;
pub use differences::{Difference, Subject, differences};
pub use kcp::{UnknownKcp, for_kcp_version};
pub use read::{Error, parse};

/// The value of the `format` field.
pub const FORMAT: &str = "kcp-storage-manifest";
/// The version of the format.
pub const VERSION: u64 = 1;

/// A description of the data that a binary stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    pub format: String,
    pub version: u64,
    pub program: Program,
    /// The version of the store's table. For a Go kcp, this comes from the store endpoint that was
    /// used to record the manifest.
    pub table: u64,
    /// How objects are stored, by `resource.group` (`configmaps`, `workspaces.tenancy.kcp.io`).
    pub resources: BTreeMap<String, StorageFormat>,
    /// The hash (`sha256:<hex>`) of each schema and CRD that bootstrap writes, by name.
    pub schemas: BTreeMap<String, String>,
    /// The hash of every other object that bootstrap writes regardless of flags, keyed by
    /// `<cluster>/<resource>/[<namespace>/]<name>`.
    pub objects: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Program {
    /// `ferroplane` or `kcp`.
    pub kind: String,
    /// The version printed by `--version`.
    pub version: String,
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.version)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageFormat {
    /// The API version that objects are stored in (`v1`, `v1alpha1`).
    pub version: String,
    /// `json` or `protobuf`.
    pub codec: String,
}

impl fmt::Display for StorageFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.version, self.codec)
    }
}

//! kcp's storage layout. This is the only crate that builds and parses storage keys. It also
//! encodes and decodes stored values.
//!
//! Invariants:
//! - A key contains exactly one valid logical cluster name. Keys are built from a [`ClusterName`],
//!   so an unresolved path can never end up in one.
//! - An object's cluster is taken from its key, never from its body.
//!
//! Out of scope: users, HTTP and the semantics of individual kinds.

mod codec;
mod key;
mod served;
#[cfg(test)]
mod testing;

use std::collections::HashMap;
use std::sync::Arc;

use fp_base::{ClusterName, Gr};
use fp_schema::ResourceInfo;

pub use codec::EncodedObject;
pub use key::KeyParts;
pub use served::{DraftBody, ServedBody, with_revision};

/// The prefix of a shard's keys.
pub const PREFIX: &str = "/registry";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0:?} is not allowed in a storage key")]
    Segment(String),
    #[error(
        "value is encrypted at rest, which is not supported: decrypt it with the server that wrote it"
    )]
    Encrypted,
    #[error("stored value is neither JSON nor Kubernetes protobuf")]
    Format,
    #[error("{0:?} is not the storage version")]
    Version(String),
    #[error("cannot encode or decode JSON")]
    Json(#[source] fp_object::json::Error),
    #[error("cannot encode or decode protobuf")]
    Protobuf(#[source] fp_object::proto::Error),
    #[error("cannot encode or decode a CustomResourceDefinition")]
    Crd(#[source] fp_builtin::crd::Error),
}

/// The key prefix and built-in resources of a store. The built-ins are needed to distinguish their
/// `cluster/namespace/name` from a bound resource's `identity/cluster/name`.
pub struct Layout {
    prefix: Box<str>,
    /// Built-ins by resource name. Few names occur in more than one group.
    builtins: HashMap<Arc<str>, Vec<Arc<ResourceInfo>>>,
}

impl Layout {
    /// Creates a layout. `prefix` must start with a slash and must not end with one.
    pub fn new(prefix: &str, builtins: impl IntoIterator<Item = Arc<ResourceInfo>>) -> Self {
        assert!(
            prefix.starts_with('/') && !prefix.ends_with('/'),
            "the prefix must have the form /<segment>"
        );
        let mut map: HashMap<Arc<str>, Vec<Arc<ResourceInfo>>> = HashMap::new();
        for info in builtins {
            map.entry(info.gr.resource.clone()).or_default().push(info);
        }
        Self { prefix: prefix.into(), builtins: map }
    }

    /// Returns the prefix of all keys, including the trailing slash.
    pub fn root(&self) -> String {
        format!("{}/", self.prefix)
    }

    /// Looks up a built-in resource.
    pub fn builtin(&self, group: &str, resource: &str) -> Option<&Arc<ResourceInfo>> {
        self.builtins.get(resource)?.iter().find(|info| &*info.gr.group == group)
    }
}

/// Returns the group-resource under which objects of `info` are stored. It can differ from
/// `info.gr`, because some objects are served in two groups.
pub fn stored_gr(info: &ResourceInfo) -> &Gr {
    fp_builtin::stored_as(info).map_or(&info.gr, |stored| &stored.gr)
}

/// The parts of an object's key other than the resource.
#[derive(Clone, Copy, Debug)]
pub struct ObjectLocation<'a> {
    pub cluster: &'a ClusterName,
    /// Empty for cluster-scoped objects.
    pub namespace: &'a str,
    pub name: &'a str,
}

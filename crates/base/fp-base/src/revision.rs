//! Store revisions and API export identities.

use std::fmt;

/// A point in the store's history, equivalent to a kine row id, an etcd mod revision or a
/// Kubernetes resourceVersion. It increases with every write. Zero means "no revision yet".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Revision(pub i64);

impl Revision {
    pub const ZERO: Self = Self(0);

    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

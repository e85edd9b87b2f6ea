//! The segment of a storage key that tells apart different definitions of the same resource.

use std::fmt;
use std::sync::Arc;

/// The identity of an APIExport, which is the hex-encoded SHA-256 of its secret key. It appears as
/// a segment in storage keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Identity(Arc<str>);

impl Identity {
    /// Parses an identity. Returns `None` unless `text` consists of 64 lowercase hex digits.
    pub fn parse(text: &str) -> Option<Self> {
        let hex = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
        (text.len() == 64 && text.bytes().all(hex)).then(|| Self(text.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

const CUSTOM_RESOURCES: &str = "customresources";

/// The part of a storage key between the resource and the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Segment {
    /// Built-in resources have no segment.
    Builtin,
    /// System CRDs and a workspace's own CRDs use `customresources`.
    CustomResources,
    /// Bound resources use the identity of their APIExport.
    Identity(Identity),
}

impl Segment {
    /// The inverse of [`Segment::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "" => Some(Self::Builtin),
            CUSTOM_RESOURCES => Some(Self::CustomResources),
            _ => Identity::parse(text).map(Self::Identity),
        }
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Builtin => "",
            Self::CustomResources => CUSTOM_RESOURCES,
            Self::Identity(identity) => identity.as_str(),
        }
    }
}

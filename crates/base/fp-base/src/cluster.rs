//! Logical cluster names and workspace paths.
//!
//! The syntax follows kcp's `core/v3/logicalcluster`. A name either starts with `system:` or is a
//! DNS label of at least two characters. A path is a sequence of labels joined by `:`.

use std::fmt;
use std::sync::Arc;

/// The maximum length of a path. This is longer than any path that fits in kcp's index.
pub const PATH_BYTES_MAX: usize = 4096;

/// An invalid cluster name or workspace path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0:?} is not a logical cluster name")]
    Name(String),
    #[error("{0:?} is not a workspace path")]
    Path(String),
}

/// The name of a logical cluster, as used in storage keys. This is never a path.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterName(Arc<str>);

impl ClusterName {
    /// Parses a name. Rejects paths with more than one segment.
    pub fn parse(text: &str) -> Result<Self, Error> {
        if is_name(text) { Ok(Self(text.into())) } else { Err(Error::Name(text.to_owned())) }
    }

    /// Returns the name of the root workspace's cluster.
    pub fn root() -> Self {
        Self("root".into())
    }

    /// Returns the name `system:<suffix>`.
    pub fn system(suffix: &str) -> Self {
        Self(format!("system:{suffix}").into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether this is a system cluster. System clusters hold a shard's internal objects,
    /// and only `system:masters` can access them.
    pub fn is_system(&self) -> bool {
        self.0.starts_with("system:")
    }
}

impl fmt::Display for ClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for ClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterName({})", self.0)
    }
}

/// A workspace path, such as `root:acme:team-a`. A single-segment path may also be a cluster name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterPath(Arc<str>);

impl ClusterPath {
    /// Parses a path of one or more segments.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let ok = text.len() <= PATH_BYTES_MAX
            && (is_system(text) || (!text.is_empty() && text.split(':').all(is_segment)));
        if ok { Ok(Self(text.into())) } else { Err(Error::Path(text.to_owned())) }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Converts the path to a cluster name if it is a valid name.
    pub fn as_name(&self) -> Option<ClusterName> {
        is_name(&self.0).then(|| ClusterName(self.0.clone()))
    }

    /// Returns the parent path and the last segment, or `None` for a single-segment path.
    pub fn split_last(&self) -> Option<(ClusterPath, &str)> {
        if is_system(&self.0) {
            return None;
        }
        self.0.rsplit_once(':').map(|(parent, last)| (Self(parent.into()), last))
    }

    /// Returns the path with `segment` appended.
    pub fn join(&self, segment: &str) -> Result<Self, Error> {
        Self::parse(&format!("{}:{segment}", self.0))
    }

    pub fn segments(&self) -> impl Iterator<Item = &str> {
        let is_single_segment = is_system(&self.0);
        self.0.split(move |c| c == ':' && !is_single_segment)
    }
}

impl From<&ClusterName> for ClusterPath {
    fn from(name: &ClusterName) -> Self {
        Self(name.0.clone())
    }
}

impl fmt::Display for ClusterPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for ClusterPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterPath({})", self.0)
    }
}

/// The clusters that a request can access: a single cluster or, for list and watch, all clusters.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ClusterScope {
    One(ClusterName),
    All,
}

impl ClusterScope {
    /// Returns the cluster name, or `None` if the scope covers all clusters.
    pub fn one(&self) -> Option<&ClusterName> {
        match self {
            Self::One(name) => Some(name),
            Self::All => None,
        }
    }

    pub fn contains(&self, cluster: &str) -> bool {
        match self {
            Self::One(name) => name.as_str() == cluster,
            Self::All => true,
        }
    }
}

/// The maximum length of a system cluster name, which is the same as for object names. Other
/// cluster names are limited to 63 bytes.
const NAME_BYTES_MAX: usize = 253;

fn is_system(text: &str) -> bool {
    text.strip_prefix("system:").is_some_and(|rest| {
        !rest.is_empty()
            && text.len() <= NAME_BYTES_MAX
            && rest.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b':' | b'-' | b'.'))
            && !rest.split([':', '.']).any(str::is_empty)
    })
}

fn is_name(text: &str) -> bool {
    is_system(text) || (text.len() >= 2 && is_segment(text))
}

fn is_segment(text: &str) -> bool {
    let is_alphanumeric = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let bytes = text.as_bytes();
    (1..=63).contains(&bytes.len())
        && bytes.iter().all(|b| is_alphanumeric(*b) || *b == b'-')
        && is_alphanumeric(bytes[0])
        && is_alphanumeric(bytes[bytes.len() - 1])
}

/// Returns the path of the top-level workspace that contains `path`, such as `root:acme` or a home
/// workspace. Limits that apply to a whole tenant are keyed by it.
pub fn top_level_path(path: &str) -> &str {
    // A home workspace's path is its cluster name if the user's name is not a valid segment.
    let has_prefix = ["root:", "user:", "system:"].iter().any(|prefix| path.starts_with(prefix));
    path.match_indices(':').nth(has_prefix.into()).map_or(path, |(end, _)| &path[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_names() {
        for good in ["root", "2uqs24hp209i7ju0", "system:admin", "system:cache:server", "a1"] {
            assert_eq!(ClusterName::parse(good).unwrap().as_str(), good);
        }
        for bad in [
            "",
            "a",
            "root:acme",
            "ROOT",
            "-a",
            "a-",
            "a/b",
            "..",
            "*",
            "system:",
            "system:a/b",
            "system:..",
            "system:a::b",
        ] {
            assert!(ClusterName::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn finds_the_top_level_workspace() {
        let paths = ["root", "root:acme:a", "user:alice:a", "v1u4alow0iv9:a"];
        assert_eq!(paths.map(top_level_path), ["root", "root:acme", "user:alice", "v1u4alow0iv9"]);
    }

    #[test]
    fn parses_paths() {
        let path = ClusterPath::parse("root:acme:team-a").unwrap();
        assert!(path.as_name().is_none());
        let (parent, last) = path.split_last().unwrap();
        assert_eq!((parent.as_str(), last), ("root:acme", "team-a"));
        assert_eq!(path.segments().count(), 3);
        assert_eq!(ClusterPath::parse("system:cache:server").unwrap().segments().count(), 1);
        for bad in ["", ":", "root:", ":root", "root::a", "Root", "root:.."] {
            assert!(ClusterPath::parse(bad).is_err(), "{bad}");
        }
    }
}

//! Resolves a workspace path from the command line against the current workspace, without any I/O.
//!
//! The current workspace comes from the server URL, `<base>/clusters/<path>`. The rules follow
//! kcp's `cli/pkg/workspace/plugin/use.go` and `cli/pkg/helpers`.

use std::fmt;

use fp_base::ClusterPath;

const CLUSTERS: &str = "/clusters/";

/// A server URL that points to a workspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkspaceUrl {
    /// Everything before `/clusters/`, without a trailing slash.
    base: String,
    path: ClusterPath,
}

impl WorkspaceUrl {
    /// Parses a server URL. Returns `None` if it does not point to a workspace.
    pub fn parse(url: &str) -> Option<Self> {
        let url = url.split(['?', '#']).next().unwrap_or(url);
        let (base, after) = url.split_once(CLUSTERS)?;
        let path = ClusterPath::parse(after.split('/').next().unwrap_or(after)).ok()?;
        Some(Self { base: base.trim_end_matches('/').to_owned(), path })
    }

    pub fn path(&self) -> &ClusterPath {
        &self.path
    }

    /// Returns the URL of another workspace on the same server.
    pub fn with_path(&self, path: ClusterPath) -> Self {
        Self { base: self.base.clone(), path }
    }
}

impl fmt::Display for WorkspaceUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{CLUSTERS}{}", self.base, self.path)
    }
}

/// The workspace to switch to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// `-`
    Previous,
    /// `:`, the root of the current path.
    Root,
    /// `.`
    Current,
    /// `~` or `~:child`. Holds the text after the tilde.
    Home(String),
    /// Any other path. The separator is `:`, and a leading `:` makes the path absolute.
    Path(String),
}

/// A parsed path argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsedPath {
    pub destination: Destination,
    /// The path started with `root` rather than `:root`, which is the old syntax for absolute
    /// paths.
    pub legacy_absolute: bool,
}

/// Parses a path argument. `home_dir` is needed because the shell expands `~` to the user's home
/// directory.
pub fn interpret(input: &str, home_dir: Option<&str>) -> ParsedPath {
    let home_dir = home_dir.map(|h| h.trim_end_matches('/')).filter(|h| !h.is_empty());
    let below_home =
        home_dir.and_then(|h| input.strip_prefix(h)).filter(|r| r.is_empty() || r.starts_with('/'));
    let mut name = match below_home {
        Some(rest) => format!("~{rest}"),
        None => input.to_owned(),
    }
    .replace('/', ":");
    let legacy_absolute = name == "root" || name.starts_with("root:");
    if legacy_absolute {
        name.insert(0, ':');
    }
    let destination = match name.as_str() {
        "-" => Destination::Previous,
        ":" => Destination::Root,
        "." => Destination::Current,
        "" | "~" => Destination::Home(String::new()),
        _ => match name.strip_prefix('~') {
            Some(rest) if rest.starts_with(':') => Destination::Home(rest.to_owned()),
            _ => Destination::Path(name),
        },
    };
    ParsedPath { destination, legacy_absolute }
}

/// A path that cannot be resolved.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum Error {
    #[error("cannot go up from root")]
    AboveRoot,
    #[error("invalid workspace path: {0}")]
    Invalid(String),
}

/// An absolute path without `.` or `..` segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedPath {
    pub path: ClusterPath,
    /// The absolute path with its dots still in place, for error messages.
    pub unnormalized: String,
    /// The input contained `.` or `..`.
    pub had_dots: bool,
}

/// Makes a path absolute and resolves its `.` and `..` segments.
pub fn resolve(name: &str, current: &ClusterPath) -> Result<ResolvedPath, Error> {
    let unnormalized = match name.strip_prefix(':') {
        Some(absolute) => absolute.to_owned(),
        None => format!("{current}:{name}"),
    };
    let mut normalized = String::new();
    let mut had_dots = false;
    for part in unnormalized.split(':') {
        match part {
            "." => had_dots = true,
            ".." if normalized.is_empty() => return Err(Error::AboveRoot),
            ".." => {
                had_dots = true;
                let up = parent(&normalized).len();
                normalized.truncate(up);
            }
            _ if normalized.is_empty() => normalized.push_str(part),
            _ => {
                normalized.push(':');
                normalized.push_str(part);
            }
        }
    }
    let path = ClusterPath::parse(&normalized).map_err(|_| Error::Invalid(name.to_owned()))?;
    Ok(ResolvedPath { path, unnormalized, had_dots })
}

/// Returns the parent path, which is empty for a single segment. A `system:` cluster is treated as
/// its own parent.
fn parent(path: &str) -> &str {
    if path.starts_with("system:") { path } else { path.rsplit_once(':').map_or("", |(up, _)| up) }
}

/// Returns the first segment of a path, or the whole path for a `system:` cluster.
pub fn root_of(path: &ClusterPath) -> ClusterPath {
    let text = path.as_str();
    if text.starts_with("system:") {
        return path.clone();
    }
    let first = text.split(':').next().unwrap_or(text);
    ClusterPath::parse(first).expect("the first segment of a valid path is valid")
}

/// Splits a path into parent and name. Returns `None` if it has no parent.
pub fn split(path: &ClusterPath) -> Option<(ClusterPath, &str)> {
    if path.as_str().starts_with("system:") { None } else { path.split_last() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_paths() {
        for (current, input, expected) in [
            ("root", "acme", "root:acme"),
            ("root", "acme/team", "root:acme:team"),
            ("root:acme", "..", "root dots"),
            ("root:acme:team", "..:..", "root dots"),
            ("root:acme", "../beta", "root:beta dots"),
            ("root:acme", ":root:x", "root:x"),
            ("root:acme", "/root/x", "root:x"),
            ("root:acme", "root", "root legacy"),
            ("root:acme", "root:x", "root:x legacy"),
            ("root:acme", "rooted", "root:acme:rooted"),
            ("root:acme", "./x", "root:acme:x dots"),
            ("root", ":root:.:a", "root:a dots"),
            ("root", "..", "invalid workspace path: .."),
            ("root", "..:..", "cannot go up from root"),
            ("root", "a::b", "invalid workspace path: a::b"),
            ("root", "a/", "invalid workspace path: a:"),
            ("root", "UPPER", "invalid workspace path: UPPER"),
            ("system:admin", "..", "system:admin dots"),
            ("2hx0kq8p1", "x", "2hx0kq8p1:x"),
            ("root", "-", "previous"),
            ("root", ":", "current root"),
            ("root", "/", "current root"),
            ("root", ".", "current"),
            ("root", "", "home "),
            ("root", "~", "home "),
            ("root", "~/a", "home :a"),
            ("root", "/home/me", "home "),
            ("root", "/home/me/a/b", "home :a:b"),
            ("root", "/home/mean", "home:mean"),
        ] {
            let current = ClusterPath::parse(current).expect("a valid path");
            let parsed = interpret(input, Some("/home/me"));
            let mut output = match &parsed.destination {
                Destination::Previous => "previous".to_owned(),
                Destination::Root => "current root".to_owned(),
                Destination::Current => "current".to_owned(),
                Destination::Home(rest) => format!("home {rest}"),
                Destination::Path(name) => match resolve(name, &current) {
                    Ok(r) if r.had_dots => format!("{} dots", r.path),
                    Ok(r) => r.path.to_string(),
                    Err(error) => error.to_string(),
                },
            };
            if parsed.legacy_absolute {
                output.push_str(" legacy");
            }
            assert_eq!(output, expected, "{input:?} from {current}");
        }
    }

    #[test]
    fn parses_workspace_urls() {
        for (url, expected) in [
            ("https://h:1/clusters/root", Some("https://h:1 root")),
            ("https://h/clusters/root:a/", Some("https://h root:a")),
            ("https://h/clusters/root:a/apis?x=1", Some("https://h root:a")),
            ("https://h/p//clusters/root", Some("https://h/p root")),
            ("https://h/clusters/", None),
            ("https://h/clusters/ROOT", None),
            ("https://h/foo", None),
            ("", None),
        ] {
            let parsed = WorkspaceUrl::parse(url).map(|u| format!("{} {}", u.base, u.path));
            assert_eq!(parsed.as_deref(), expected, "{url}");
        }
    }

    #[test]
    fn roots_and_parents() {
        for (path, root, split_into) in [
            ("root", "root", None),
            ("root:a:b", "root", Some(("root:a", "b"))),
            ("2hx0:a", "2hx0", Some(("2hx0", "a"))),
            ("system:admin", "system:admin", None),
        ] {
            let path = ClusterPath::parse(path).expect("a valid path");
            assert_eq!(root_of(&path).as_str(), root);
            let parts = split(&path);
            assert_eq!(parts.as_ref().map(|(p, n)| (p.as_str(), *n)), split_into);
        }
    }
}

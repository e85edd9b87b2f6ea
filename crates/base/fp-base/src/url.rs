//! Parses an HTTP request target into a cluster and a route.
//!
//! Routers and shards share this parser, so they cannot disagree about the meaning of a URL.
//! Non-canonical targets are rejected, never redirected. These include encoded slashes, dot
//! segments, empty segments, backslashes, NUL and double percent-encoding. `docs/guide` has the
//! full list.

use std::borrow::Cow;

use crate::cluster::ClusterPath;

/// The maximum length of a request target.
pub const TARGET_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the request target is not canonical: {0}")]
    NotCanonical(&'static str),
    #[error("{0:?} is not a cluster name or path")]
    Cluster(String),
}

/// The cluster part of a request URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterRef {
    /// No `/clusters/` prefix.
    None,
    /// `/clusters/*`.
    All,
    /// A cluster name or a workspace path. With a single segment, it takes a lookup to tell which.
    Path(ClusterPath),
}

impl ClusterRef {
    /// Parses the cluster that [`split_cluster`] returns.
    pub fn parse(cluster: Option<&str>) -> Result<Self, Error> {
        match cluster {
            None => Ok(Self::None),
            Some("*") => Ok(Self::All),
            Some(text) => ClusterPath::parse(text)
                .map(Self::Path)
                .map_err(|_| Error::Cluster(text.to_owned())),
        }
    }
}

/// A parsed request URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestUrl {
    pub cluster: ClusterRef,
    /// The percent-decoded path after the cluster prefix. It starts with `/`.
    pub path: String,
    /// The raw query string, still percent-encoded.
    pub query: Option<String>,
}

/// The endpoint that a path within a cluster refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// `/api` or `/apis`, `/apis/<group>`, `/api/v1`, `/apis/<group>/<version>`.
    Discovery(Discovery),
    Resource(ResourcePath),
    /// Everything else: `/healthz`, `/version`, `/openapi/v3`, ...
    NonResource,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Discovery {
    CoreVersions,
    Groups,
    Group(String),
    Resources { group: String, version: String },
}

/// A resource URL. `name` and `subresource` are absent for a collection.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ResourcePath {
    pub group: String,
    pub version: String,
    /// The plural resource name, without any `:<identity>` suffix (see [`ResourcePath::identity`]).
    pub resource: String,
    /// The export identity after a `:` in the resource segment.
    pub identity: Option<String>,
    pub namespace: Option<String>,
    pub name: Option<String>,
    /// The subresource, such as `status` or `scale`. Any further segments are joined with `/`.
    pub subresource: Option<String>,
}

impl std::fmt::Display for ResourcePath {
    /// Formats the path without the cluster prefix and the identity.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &*self.group {
            "" => write!(f, "/api/{}", self.version)?,
            group => write!(f, "/apis/{group}/{}", self.version)?,
        }
        self.namespace.iter().try_for_each(|namespace| write!(f, "/namespaces/{namespace}"))?;
        write!(f, "/{}", self.resource)?;
        self.name.iter().chain(&self.subresource).try_for_each(|segment| write!(f, "/{segment}"))
    }
}

/// Parses a request target in origin form.
pub fn parse(target: &str) -> Result<RequestUrl, Error> {
    let (decoded, query) = decode(target)?;
    let (cluster, path) = split_cluster(&decoded);
    let cluster = ClusterRef::parse(cluster)?;
    Ok(RequestUrl { cluster, path: path.to_owned(), query: query.map(str::to_owned) })
}

/// Splits a request target into its decoded path and its query, which stays encoded.
pub fn decode(target: &str) -> Result<(Cow<'_, str>, Option<&str>), Error> {
    if target.len() > TARGET_BYTES_MAX {
        return Err(Error::NotCanonical("longer than 1 MiB"));
    }
    let (path, query) = target.split_once('?').map_or((target, None), |(p, q)| (p, Some(q)));
    Ok((if is_plain(path) { path.into() } else { decode_path(path)?.into() }, query))
}

/// Whether a path is obviously canonical and needs no decoding.
fn is_plain(path: &str) -> bool {
    let is_special =
        |pair: &[u8]| matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | b'\\' | 0..=0x1f | 0x7f]);
    path.starts_with('/') && !path.as_bytes().windows(2).any(is_special)
}

fn decode_path(raw: &str) -> Result<String, Error> {
    if !raw.starts_with('/') {
        return Err(Error::NotCanonical("it does not begin with a slash"));
    }
    let mut out = String::with_capacity(raw.len());
    let (last, segments) = {
        let mut all: Vec<&str> = raw[1..].split('/').collect();
        let last = all.pop().expect("split yields at least one piece");
        (last, all)
    };
    for segment in segments.iter().copied().chain([last]) {
        out.push('/');
        let text = decode_segment(segment)?;
        if text == "." || text == ".." {
            return Err(Error::NotCanonical("it has a dot segment"));
        }
        out.push_str(&text);
    }
    if segments.iter().any(|s| s.is_empty()) {
        return Err(Error::NotCanonical("it has an empty segment"));
    }
    Ok(out)
}

fn decode_segment(segment: &str) -> Result<String, Error> {
    let mut bytes = Vec::with_capacity(segment.len());
    let mut rest = segment.bytes();
    while let Some(b) = rest.next() {
        let byte = if b == b'%' {
            let hex = |b: Option<u8>| b.and_then(|b| (b as char).to_digit(16));
            match (hex(rest.next()), hex(rest.next())) {
                (Some(hi), Some(lo)) => (hi * 16 + lo) as u8,
                _ => return Err(Error::NotCanonical("it has an invalid percent encoding")),
            }
        } else {
            b
        };
        match byte {
            b'/' | b'\\' => return Err(Error::NotCanonical("a segment contains a slash")),
            b'%' => return Err(Error::NotCanonical("it is encoded twice")),
            0..=0x1f | 0x7f => return Err(Error::NotCanonical("it has a control character")),
            _ => bytes.push(byte),
        }
    }
    String::from_utf8(bytes).map_err(|_| Error::NotCanonical("it is not UTF-8"))
}

/// Splits `/clusters/<cluster>` off a decoded path.
pub fn split_cluster(path: &str) -> (Option<&str>, &str) {
    let Some(rest) = path.strip_prefix("/clusters/") else { return (None, path) };
    let (cluster, tail) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    (Some(cluster), tail)
}

/// Returns whether a path applies to the whole server. Such paths are authorized in `root` and are
/// not served in workspaces.
pub fn is_shard_path(path: &str) -> bool {
    matches!(path, "/metrics" | "/metrics/") || path.starts_with("/debug/pprof")
}

/// Determines the route for a path that [`parse`] returned. Follows apiserver's
/// `endpoints/request/requestinfo.go`.
pub fn route(path: &str) -> Route {
    let trimmed = path.trim_end_matches('/');
    let mut parts = trimmed.split('/').skip(1);
    let (group, version) = match parts.next() {
        Some("api") => match parts.next() {
            None => return Route::Discovery(Discovery::CoreVersions),
            Some(version) => ("", version),
        },
        Some("apis") => match (parts.next(), parts.next()) {
            (None, _) => return Route::Discovery(Discovery::Groups),
            (Some(group), None) => return Route::Discovery(Discovery::Group(group.to_owned())),
            (Some(group), Some(version)) => (group, version),
        },
        _ => return Route::NonResource,
    };
    let rest: Vec<&str> = parts.collect();
    if rest.is_empty() {
        let (group, version) = (group.to_owned(), version.to_owned());
        return Route::Discovery(Discovery::Resources { group, version });
    }
    let mut parsed =
        ResourcePath { group: group.into(), version: version.into(), ..Default::default() };
    let namespace_subresources = ["status", "finalize"];
    let rest = match rest.as_slice() {
        // `namespaces/<ns>` and its subresources are requests for the namespace itself.
        ["namespaces", _] => &rest[..],
        ["namespaces", ns, sub] if namespace_subresources.contains(sub) => {
            parsed.namespace = Some((*ns).to_owned());
            &rest[..]
        }
        ["namespaces", ns, tail @ ..] => {
            parsed.namespace = Some((*ns).to_owned());
            tail
        }
        _ => &rest[..],
    };
    if rest.len() == 2 && rest[0] == "namespaces" {
        parsed.namespace = Some(rest[1].to_owned());
    }
    match rest.first().unwrap_or(&"").split_once(':') {
        Some((resource, identity)) => {
            parsed.resource = resource.to_owned();
            parsed.identity = Some(identity.to_owned());
        }
        None => parsed.resource = (*rest.first().unwrap_or(&"")).to_owned(),
    }
    parsed.name = rest.get(1).map(|s| (*s).to_owned());
    if rest.len() > 2 {
        parsed.subresource = Some(rest[2..].join("/"));
    }
    Route::Resource(parsed)
}

/// Decodes a query string into key-value pairs, in order, treating `+` as a space. Skips malformed
/// pairs, like Go's `url.ParseQuery`.
pub fn query_pairs(query: &str) -> Vec<(String, String)> {
    let decode =
        |text: &str| percent_decode_bytes(text.bytes().map(|b| if b == b'+' { b' ' } else { b }));
    query
        .split('&')
        .filter(|pair| !pair.is_empty() && !pair.contains(';'))
        .filter_map(|pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((decode(key)?, decode(value)?))
        })
        .collect()
}

/// Decodes escapes such as `%41`. Returns `None` if an escape is malformed or the result is not
/// UTF-8.
pub fn percent_decode(text: &str) -> Option<String> {
    percent_decode_bytes(text.bytes())
}

fn percent_decode_bytes(mut text: impl Iterator<Item = u8>) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.size_hint().0);
    while let Some(byte) = text.next() {
        bytes.push(match byte {
            b'%' => {
                let high = (text.next()? as char).to_digit(16)?;
                let low = (text.next()? as char).to_digit(16)?;
                (high * 16 + low) as u8
            }
            byte => byte,
        });
    }
    String::from_utf8(bytes).ok()
}

/// Splits a database URL into the URL without its password, and the password. The password can
/// follow the user name or be the `password` query parameter. Returns `None` if `url` is not a URL.
pub fn split_password(url: &str) -> Option<(String, Option<String>)> {
    let (scheme, rest) = url.split_once("://")?;
    let (main, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut password = None;
    // Split at the last `@`, because the password may contain one but the host cannot.
    let main = match main.rsplit_once('@') {
        Some((user, host)) => {
            let (user, encoded) = user.split_once(':').unwrap_or((user, ""));
            password = percent_decode(encoded).filter(|encoded| !encoded.is_empty());
            format!("{user}@{host}")
        }
        None => main.to_owned(),
    };
    let mut other_params = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        match pair.strip_prefix("password=") {
            Some(encoded) => password = percent_decode(encoded),
            None => other_params.push(pair),
        }
    }
    let separator = if other_params.is_empty() { "" } else { "?" };
    Some((format!("{scheme}://{main}{separator}{}", other_params.join("&")), password))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(target: &str, want: &str) {
        let got = match parse(target) {
            Err(error) => format!("error: {error}"),
            Ok(t) => {
                let cluster = match t.cluster {
                    ClusterRef::None => "-".to_owned(),
                    ClusterRef::All => "*".to_owned(),
                    ClusterRef::Path(p) => p.to_string(),
                };
                let route = match route(&t.path) {
                    Route::NonResource => format!("path {}", t.path),
                    Route::Discovery(d) => format!("{d:?}"),
                    Route::Resource(r) => format!(
                        "{}/{} {}{} ns={} name={} sub={}",
                        r.group,
                        r.version,
                        r.resource,
                        r.identity.map(|i| format!(":{i}")).unwrap_or_default(),
                        r.namespace.unwrap_or_default(),
                        r.name.unwrap_or_default(),
                        r.subresource.unwrap_or_default()
                    ),
                };
                format!("{cluster} {route}")
            }
        };
        assert_eq!(got, want, "{target}");
    }

    #[test]
    fn parses_and_routes_targets() {
        check(
            "/clusters/root:acme/api/v1/namespaces/default/configmaps/a",
            "root:acme /v1 configmaps ns=default name=a sub=",
        );
        check(
            "/clusters/root%3Aacme/api/v1/configmaps?limit=1",
            "root:acme /v1 configmaps ns= name= sub=",
        );
        check("/clusters/*/apis/a.b/v1/widgets:abc", "* a.b/v1 widgets:abc ns= name= sub=");
        check("/clusters/root", "root path /");
        check("/clusters/root/", "root path /");
        check("/api/v1/namespaces/x/status", "- /v1 namespaces ns=x name=x sub=status");
        check("/api/v1/namespaces/x", "- /v1 namespaces ns=x name=x sub=");
        check("/apis/a/v1/things/n/scale", "- a/v1 things ns= name=n sub=scale");
        check("/apis", "- Groups");
        check("/apis/", "- Groups");
        check("/api", "- CoreVersions");
        check("/apis/a", "- Group(\"a\")");
        check(
            "/clusters/system:admin/apis/a/v1",
            "system:admin Resources { group: \"a\", version: \"v1\" }",
        );
        check("/readyz", "- path /readyz");
    }

    #[test]
    fn rejects_invalid_targets() {
        for (target, reason) in [
            ("/clusters/root%2Fapi/v1", "a segment contains a slash"),
            ("/clusters/%2e%2e/api", "it has a dot segment"),
            ("/clusters/root/../api", "it has a dot segment"),
            ("/clusters//api", "it has an empty segment"),
            ("//api", "it has an empty segment"),
            ("/./api", "it has a dot segment"),
            ("/a\\b", "a segment contains a slash"),
            ("/a%00", "it has a control character"),
            ("/a%252f", "it is encoded twice"),
            ("/a%zz", "it has an invalid percent encoding"),
        ] {
            check(target, &format!("error: the request target is not canonical: {reason}"));
        }
        for bad in ["ROOT", "root:", ":x", "a..b"] {
            check(
                &format!("/clusters/{bad}/api"),
                &format!("error: {bad:?} is not a cluster name or path"),
            );
        }
    }
}

#[cfg(test)]
mod properties;

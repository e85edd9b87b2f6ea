//! Property tests for the URL parser. The inputs are built from fragments that tend to confuse
//! parsers.

use proptest::prelude::*;

use super::*;

/// Fragments of request targets, including anything that another parser might interpret
/// differently.
const FRAGMENTS: [&str; 52] = [
    "/",
    "/",
    "/",
    "/",
    "//",
    "clusters",
    "clusters",
    "root",
    "root:acme",
    "system:admin",
    "*",
    "%2A",
    "api",
    "apis",
    "v1",
    "namespaces",
    "default",
    "secrets",
    "a",
    "x.y",
    ".",
    "..",
    "...",
    "%2e",
    "%2E%2e",
    "%2f",
    "%2F",
    "%5c",
    "\\",
    "%00",
    "%0a",
    "%7f",
    "%25",
    "%252f",
    "%252e",
    "%3a",
    "%3A",
    ":",
    "::",
    "?",
    "#",
    ";",
    "%",
    "%4",
    "%zz",
    "%c0%af",
    "%ff",
    "é",
    "%C3%A9",
    "@",
    "ROOT",
    "-",
];

fn targets() -> impl Strategy<Value = String> {
    let piece = proptest::sample::select(FRAGMENTS.as_slice());
    let pieces = proptest::collection::vec(piece, 0..14).prop_map(|p| p.concat());
    let in_any_cluster = pieces.clone().prop_map(|p| format!("/clusters/{p}"));
    let in_root = pieces.clone().prop_map(|p| format!("/clusters/root/{p}"));
    prop_oneof![3 => pieces, 3 => in_any_cluster, 3 => in_root, 1 => ".{0,40}"]
}

/// Formats a URL canonically, escaping only the bytes that require it.
fn canonical(target: &RequestUrl) -> String {
    let prefix = match &target.cluster {
        ClusterRef::None => String::new(),
        ClusterRef::All => "/clusters/*".to_owned(),
        ClusterRef::Path(path) => format!("/clusters/{path}"),
    };
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"/-._~:@!$&'()*+,;=".contains(&b);
    let path = target.path.bytes().map(|b| match plain(b) {
        true => char::from(b).to_string(),
        false => format!("%{b:02X}"),
    });
    let query = target.query.as_ref().map_or(String::new(), |q| format!("?{q}"));
    format!("{prefix}{}{query}", path.collect::<String>())
}

/// Percent-encodes one byte of the path. Returns `None` if that would change the URL's meaning.
fn escape_one(target: &str, at: usize) -> Option<String> {
    let path = target.split('?').next().unwrap_or("");
    let offset = at % path.len().max(1);
    let byte = *path.as_bytes().get(offset)?;
    let within_escape = byte == b'%' || path.bytes().take(offset).rev().take(2).any(|b| b == b'%');
    if byte == b'/' || within_escape || !byte.is_ascii() {
        return None;
    }
    Some(format!("{}%{byte:02x}{}", &target[..offset], &target[offset + 1..]))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn parsed_path_is_canonical(target in targets()) {
        let Ok(parsed) = parse(&target) else { return Ok(()) };
        let path = &parsed.path;
        prop_assert!(path.starts_with('/'));
        let segments: Vec<&str> = path[1..].split('/').collect();
        for (at, segment) in segments.iter().enumerate() {
            prop_assert!(!matches!(*segment, "." | ".."), "{path}");
            prop_assert!(!segment.is_empty() || at + 1 == segments.len(), "{path}");
            prop_assert!(!segment.contains(['\\', '%', '\0', '\n', '\r', '\x7f']), "{path}");
        }
        // The canonical form round-trips.
        let again = parse(&canonical(&parsed));
        prop_assert_eq!(again.as_ref(), Ok(&parsed), "{}", canonical(&parsed));
        prop_assert_eq!(canonical(&again.expect("checked above")), canonical(&parsed));
    }

    /// Percent-encoding a byte neither creates nor hides a cluster, a slash or a dot segment.
    #[test]
    fn encoding_changes_nothing(target in targets(), at in any::<usize>()) {
        let Some(encoded) = escape_one(&target, at) else { return Ok(()) };
        match (parse(&target), parse(&encoded)) {
            (Ok(plain), Ok(other)) => prop_assert_eq!(plain, other, "{} {}", target, encoded),
            (Ok(_), Err(error)) => prop_assert!(false, "{encoded}: {error}"),
            // Control characters and backslashes are rejected whether or not they are encoded.
            (Err(_), Ok(other)) => prop_assert!(false, "{target} is rejected, but {encoded} parses as {other:?}"),
            (Err(_), Err(_)) => {}
        }
    }

    #[test]
    fn parsed_cluster_is_safe_in_storage_keys(target in targets()) {
        let Ok(RequestUrl { cluster: ClusterRef::Path(path), .. }) = parse(&target) else { return Ok(()) };
        prop_assert!(!path.as_str().contains(['/', '%', '\\', '*', '\0']), "{path}");
        prop_assert!(path.segments().all(|s| !s.is_empty() && s != "." && s != ".."), "{path}");
        if let Some(name) = path.as_name() {
            prop_assert_eq!(crate::ClusterName::parse(name.as_str()), Ok(name));
        }
        // Only a target that starts with a slash can have a cluster.
        let decoded = target.split('?').next().unwrap_or("").to_owned();
        prop_assert!(decoded.starts_with('/'), "{target}");
    }

    /// The route depends only on the decoded path, and each of its parts is a segment of that path.
    #[test]
    fn route_parts_are_path_segments(target in targets()) {
        let Ok(parsed) = parse(&target) else { return Ok(()) };
        let Route::Resource(found) = route(&parsed.path) else { return Ok(()) };
        let segments: Vec<&str> = parsed.path.split('/').collect();
        for part in [Some(&found.group), Some(&found.version), found.namespace.as_ref(), found.name.as_ref()]
            .into_iter()
            .flatten()
            .filter(|part| !part.is_empty())
        {
            prop_assert!(segments.contains(&part.as_str()), "{part} in {}", parsed.path);
        }
        prop_assert!(!found.resource.contains('/'));
    }

    #[test]
    fn queries_never_panic(query in ".{0,60}") {
        for (key, _) in query_pairs(&query) {
            prop_assert!(!key.contains('&') || query.contains("%26"), "{query}");
        }
    }
}

//! Checks that every annotation, label and finalizer used in the code is listed in the trusted
//! metadata rules.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fp_kcp::trusted::{Privilege, RULES, TrustedKey, ValueSource};
use regex::Regex;

/// Prefixes of strings that look like metadata keys but need no rule, each with the reason.
const EXEMPT_PREFIXES: &[(&str, &str)] = &[
    ("apis.v1alpha2.kcp.io/", "carries fields of the same object between versions"),
    ("audit.k8s.io/", "annotation of an audit event"),
    ("authentication.k", "user extra attribute"),
    ("authorization.k8s.io/", "annotation of an audit event"),
    ("authorization.kcp.io/cluster-name", "user extra attribute"),
    ("authorization.kcp.io/warrant", "user extra attribute"),
    ("authorization.kubernetes.io/cluster-name", "user extra attribute"),
    ("bootstrap.kubernetes.io/token", "a Secret type, only read in system:admin"),
    ("bootstrap.kcp.io/", "read from the server's own assets"),
    ("extra.apis.kcp.io/", "copied from an export to its bindings, never interpreted"),
    ("internal.tenancy.kcp.io/shard", "never read"),
    ("k8s.io/initial-events-end", "never read"),
    ("kcp.io/original-api-version", "never read"),
    ("kubectl.kubernetes.io/last-applied-configuration", "only affects its own object"),
    ("kubernetes.io/", "a Secret type, or only affects its own object"),
    ("request.auth.kcp.io/", "annotation of an audit event"),
    ("tenancy.kcp.io/workspace", "annotation of an audit event"),
];

fn collect_sources(dir: &Path, out: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("read a source directory") {
        let path = entry.expect("read a directory entry").path();
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        if path.is_dir() && !["tests", "examples"].contains(&name) {
            collect_sources(&path, out);
        } else if name.ends_with(".rs") && !name.ends_with("tests.rs") {
            out.push(path);
        }
    }
}

/// Returns the keys that appear in non-test code, each with a file that uses it.
fn keys_in_source() -> BTreeMap<String, PathBuf> {
    // Match `domain/name`, excluding API versions and plugin names, which are capitalized like
    // kinds.
    let key =
        Regex::new(r#""((?:[a-z0-9-]+\.)+[a-z]+/(?:[a-z][A-Za-z0-9._-]*)?)""#).expect("valid");
    let version = Regex::new(r"/v[0-9]+((alpha|beta)[0-9]+)?$").expect("valid");
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files = Vec::new();
    for layer in ["objects", "apiserver", "kcp"] {
        collect_sources(&crates.join(layer), &mut files);
    }
    let mut found = BTreeMap::new();
    for file in files {
        let text = std::fs::read_to_string(&file).expect("read a source file");
        let code = text.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
        let keys = key.captures_iter(code).map(|c| c[1].to_owned());
        found.extend(keys.filter(|k| !version.is_match(k)).map(|k| (k, file.clone())));
    }
    found
}

#[test]
fn every_key_has_a_rule() {
    let is_listed = |key: &str| {
        RULES.iter().any(|rule| match rule.key {
            TrustedKey::Annotation(name)
            | TrustedKey::Label(name)
            | TrustedKey::Finalizer(name) => name == key,
            TrustedKey::Labels(prefix) => key.starts_with(prefix),
            TrustedKey::Finalizers | TrustedKey::Field(_) => false,
        })
    };
    let is_exempt = |key: &str| EXEMPT_PREFIXES.iter().any(|(prefix, _)| key.starts_with(prefix));
    let found = keys_in_source();
    assert!(found.contains_key("internal.tenancy.kcp.io/cluster"), "the search missed a known key");
    let missing: Vec<String> = found
        .iter()
        .filter(|(key, _)| !is_listed(key) && !is_exempt(key))
        .map(|(key, file)| format!("{key} in {}", file.display()))
        .collect();
    assert!(missing.is_empty(), "add rules to fp_kcp::trusted for {missing:#?}");
}

#[test]
fn guide_lists_all_protected_keys() {
    let guide =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/guide/trusted-metadata.md");
    let guide = std::fs::read_to_string(guide).expect("read the guide");
    for rule in RULES.iter().filter(|rule| rule.source != ValueSource::From(Privilege::Anyone)) {
        let name = match rule.key {
            TrustedKey::Annotation(name)
            | TrustedKey::Label(name)
            | TrustedKey::Finalizer(name) => name.to_owned(),
            TrustedKey::Labels(prefix) => format!("{prefix}*"),
            TrustedKey::Finalizers => "metadata.finalizers".to_owned(),
            TrustedKey::Field(path) => path.join("."),
        };
        assert!(
            guide.contains(&format!("`{name}`")),
            "{} of {} is missing",
            rule.key,
            rule.resource
        );
    }
}

//! Finds annotations, labels and finalizers that the code names but the table of trusted metadata
//! does not list.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fp_kcp::trusted::{Key, RULES, Source, Writer};
use regex::Regex;

/// What looks like a key and is none that the server believes, by prefix and reason.
const OTHERS: &[(&str, &str)] = &[
    ("apis.v1alpha2.kcp.io/", "carries fields of the same object between versions"),
    ("audit.k8s.io/", "annotation of an audit event"),
    ("authentication.k", "extra of a user"),
    ("authorization.k8s.io/", "annotation of an audit event"),
    ("authorization.kcp.io/warrant", "extra of a user"),
    ("bootstrap.kcp.io/", "read from the server's own assets"),
    ("claimed.internal.apis.kcp.io/", "written only"),
    ("internal.tenancy.kcp.io/shard", "written only"),
    ("k8s.io/initial-events-end", "written only"),
    ("kcp.io/original-api-version", "written only"),
    ("kubectl.kubernetes.io/last-applied-configuration", "concerns only its own object"),
    ("kubernetes.io/", "type of a Secret, or concerns only its own object"),
    ("request.auth.kcp.io/", "annotation of an audit event"),
    ("tenancy.kcp.io/workspace", "annotation of an audit event"),
];

fn sources(folder: &Path, out: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("read a source folder") {
        let path = entry.expect("read a folder's entry").path();
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        if path.is_dir() && !["tests", "examples"].contains(&name) {
            sources(&path, out);
        } else if name.ends_with(".rs") && !name.ends_with("tests.rs") {
            out.push(path);
        }
    }
}

/// The keys named outside of tests, and where.
fn named_keys() -> BTreeMap<String, PathBuf> {
    // A domain and a name; not an apiVersion, and not a plugin, which is named after a kind.
    let key =
        Regex::new(r#""((?:[a-z0-9-]+\.)+[a-z]+/(?:[a-z][A-Za-z0-9._-]*)?)""#).expect("valid");
    let version = Regex::new(r"/v[0-9]+((alpha|beta)[0-9]+)?$").expect("valid");
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files = Vec::new();
    for layer in ["objects", "apiserver", "kcp"] {
        sources(&crates.join(layer), &mut files);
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
            Key::Annotation(name) | Key::Label(name) | Key::Finalizer(name) => name == key,
            Key::Labels(prefix) => key.starts_with(prefix),
            Key::Finalizers | Key::Field(_) => false,
        })
    };
    let is_other = |key: &str| OTHERS.iter().any(|(prefix, _)| key.starts_with(prefix));
    let found = named_keys();
    assert!(found.contains_key("internal.tenancy.kcp.io/cluster"), "the search finds nothing");
    let missing: Vec<String> = found
        .iter()
        .filter(|(key, _)| !is_listed(key) && !is_other(key))
        .map(|(key, file)| format!("{key} in {}", file.display()))
        .collect();
    assert!(missing.is_empty(), "add rules to fp_kcp::trusted for {missing:#?}");
}

#[test]
fn the_guide_names_what_is_protected() {
    let guide =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/guide/trusted-metadata.md");
    let guide = std::fs::read_to_string(guide).expect("read the guide");
    for rule in RULES.iter().filter(|rule| rule.source != Source::From(Writer::Anyone)) {
        let name = match rule.key {
            Key::Annotation(name) | Key::Label(name) | Key::Finalizer(name) => name.to_owned(),
            Key::Labels(prefix) => format!("{prefix}*"),
            Key::Finalizers => "metadata.finalizers".to_owned(),
            Key::Field(path) => path.join("."),
        };
        assert!(
            guide.contains(&format!("`{name}`")),
            "{} of {} is missing",
            rule.key,
            rule.resource
        );
    }
}

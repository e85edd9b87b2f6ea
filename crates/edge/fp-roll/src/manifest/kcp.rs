//! Recorded manifests for Go kcp, which cannot print its own. They are looked up by the output of
//! `kcp --version`.
//!
//! Each manifest was recorded from a store that the build had bootstrapped. A test in `tests/it`
//! records and compares them. Unlisted builds are rejected, because their storage format is
//! unknown.

use super::Manifest;
use super::read::excerpt;

/// Manifests, one for each build.
const TABLE: &str = include_str!("kcp-manifests.json");
/// The text before the version in the output of `kcp --version`.
const VERSION_PREFIX: &str = "kcp version ";
/// Placeholders that a build without version information prints. They do not identify the build.
const UNSTAMPED: [&str; 3] = ["v0.0.0-master", "$Format", "<unknown>"];

/// The reason there is no manifest for a Go kcp build.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownKcp {
    #[error("unexpected output from kcp --version: {0:?}")]
    UnexpectedOutput(String),
    #[error(
        "kcp {0} has no version information, so its storage format is unknown; build it with \
         `make build`"
    )]
    Unstamped(String),
    #[error("the storage format of kcp {version} is unknown; supported versions: {supported}")]
    Version { version: String, supported: String },
}

/// Returns the manifest of the build whose `kcp --version` printed `line`.
pub fn for_kcp_version(line: &str) -> Result<Manifest, UnknownKcp> {
    let line = line.trim();
    let Some(version) = line.strip_prefix(VERSION_PREFIX) else {
        return Err(UnknownKcp::UnexpectedOutput(excerpt(line)));
    };
    if UNSTAMPED.iter().any(|word| version.contains(word)) {
        return Err(UnknownKcp::Unstamped(excerpt(version)));
    }
    let table = table();
    let supported: Vec<&str> = table.iter().map(|row| row.program.version.as_str()).collect();
    let supported = supported.join(", ");
    table
        .into_iter()
        .find(|row| row.program.version == version)
        .ok_or_else(|| UnknownKcp::Version { version: excerpt(version), supported })
}

fn table() -> Vec<Manifest> {
    serde_json::from_str(TABLE).expect("the embedded manifests are valid")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{FORMAT, VERSION, parse};

    #[test]
    fn rows_are_manifests_of_different_builds() {
        let rows = table();
        for row in &rows {
            let text = serde_json::to_vec(row).expect("a manifest serializes to JSON");
            assert_eq!(&parse(&text).expect("a row is a manifest"), row);
            assert_eq!((&*row.format, row.version, &*row.program.kind), (FORMAT, VERSION, "kcp"));
            assert_eq!(
                for_kcp_version(&format!("kcp version {}\n", row.program.version)).as_ref(),
                Ok(row)
            );
            assert!(row.resources.len() > 30 && row.schemas.len() > 10 && row.objects.len() > 100);
        }
        assert!(!rows.is_empty());
    }

    #[test]
    fn rejects_unknown_builds() {
        let check = |line: &str, expect: expect_test::Expect| {
            expect.assert_eq(&for_kcp_version(line).expect_err("the build is unknown").to_string());
        };
        check(
            "kcp version v0.0.0-master+$Format:%H$\n",
            expect_test::expect![
                "kcp v0.0.0-master+$Format:%H$ has no version information, so its storage \
                 format is unknown; build it with `make build`"
            ],
        );
        check(
            "kcp version v1.99.0+kcp-v0.99.0",
            expect_test::expect![
                "the storage format of kcp v1.99.0+kcp-v0.99.0 is unknown; supported versions: \
                 v1.36.0+kcp-v0.32.3, v1.36.0+kcp-v0.32.0-162-gdac74f5955f1d4"
            ],
        );
        check(
            "Client Version: v1.36.0\n",
            expect_test::expect![[
                r#"unexpected output from kcp --version: "Client Version: v1.36.0""#
            ]],
        );
        check("", expect_test::expect![[r#"unexpected output from kcp --version: """#]]);
    }
}

//! Parses a manifest that another binary has printed.

use serde::Deserialize;

use super::{FORMAT, Manifest, VERSION};

/// The maximum size of a manifest. Real manifests are less than a tenth of this.
const BYTES_MAX: usize = 1 << 20;
/// The maximum number of input characters quoted in an error message.
const EXCERPT_CHARS_MAX: usize = 64;
const HASH_PREFIX: &str = "sha256:";
const HASH_DIGITS: usize = 64;

/// An invalid or unsupported manifest.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the storage manifest is larger than {BYTES_MAX} bytes")]
    TooLarge,
    #[error("the storage manifest is truncated")]
    Truncated,
    #[error("not a storage manifest: its format is {0:?}, not {FORMAT:?}")]
    WrongFormat(String),
    #[error(
        "the storage manifest has version {0}, but this binary supports version {VERSION}: run \
         the roll with the newer binary"
    )]
    Version(u64),
    #[error("the storage manifest contains an invalid hash: {0:?}")]
    Hash(String),
    #[error("cannot parse the storage manifest")]
    Malformed(#[source] serde_json::Error),
}

/// The fields that identify the format and its version.
#[derive(Deserialize)]
struct Header {
    #[serde(default)]
    format: String,
    #[serde(default)]
    version: u64,
}

/// Parses the output of `storage-manifest -o json`.
pub fn parse(text: &[u8]) -> Result<Manifest, Error> {
    if text.len() > BYTES_MAX {
        return Err(Error::TooLarge);
    }
    let invalid = |error: serde_json::Error| match error.is_eof() {
        true => Error::Truncated,
        false => Error::Malformed(error),
    };
    let header: Header = serde_json::from_slice(text).map_err(invalid)?;
    if header.format != FORMAT {
        return Err(Error::WrongFormat(excerpt(&header.format)));
    }
    if header.version != VERSION {
        return Err(Error::Version(header.version));
    }
    let manifest: Manifest = serde_json::from_slice(text).map_err(invalid)?;
    match manifest.schemas.values().chain(manifest.objects.values()).find(|hash| !is_hash(hash)) {
        Some(invalid_hash) => Err(Error::Hash(excerpt(invalid_hash))),
        None => Ok(manifest),
    }
}

fn is_hash(text: &str) -> bool {
    let is_lower_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.strip_prefix(HASH_PREFIX)
        .is_some_and(|d| d.len() == HASH_DIGITS && d.bytes().all(is_lower_hex))
}

pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::error::Error as _;

    const HEAD: &str = r#"{"format": "kcp-storage-manifest", "version": 1,
        "program": {"kind": "kcp", "version": "v1"}, "table": 1,
        "resources": {"configmaps": {"version": "v1", "codec": "protobuf"}}"#;

    fn check(text: &str, expected: &str) {
        let actual = match parse(text.as_bytes()) {
            Ok(manifest) => format!("{} table {}", manifest.program, manifest.table),
            Err(error) => match error.source() {
                Some(source) => format!("{error}: {source}"),
                None => error.to_string(),
            },
        };
        assert_eq!(actual, expected, "{text}");
    }

    #[test]
    fn parses_valid_and_rejects_invalid_manifests() {
        let valid = format!(
            r#"{HEAD}, "schemas": {{"a": "sha256:{0}"}}, "objects": {{}}}}"#,
            "0a".repeat(32)
        );
        check(&valid, "kcp v1 table 1");
        check(&valid[..valid.len() - 1], "the storage manifest is truncated");
        check("", "the storage manifest is truncated");
        check(&"[".repeat(BYTES_MAX + 1), "the storage manifest is larger than 1048576 bytes");
        check("{}", r#"not a storage manifest: its format is "", not "kcp-storage-manifest""#);
        check(
            &valid.replace("kcp-storage-manifest", "kcp-slots"),
            r#"not a storage manifest: its format is "kcp-slots", not "kcp-storage-manifest""#,
        );
        check(
            &valid.replace(r#""version": 1,"#, r#""version": 2, "more": [],"#),
            "the storage manifest has version 2, but this binary supports version 1: run the \
             roll with the newer binary",
        );
        check(
            &valid.replace("0a0a\"", "0a\""),
            &format!(
                "the storage manifest contains an invalid hash: {:?}",
                format!("sha256:{}", "0a".repeat(28) + "0")
            ),
        );
        let with_extra_field = valid.replace(r#""table""#, r#""chair": 1, "table""#);
        check(
            &with_extra_field,
            "cannot parse the storage manifest: unknown field `chair`, expected one of `format`, `version`, `program`, `table`, `resources`, `schemas`, `objects` at line 2 column 60",
        );
        check(
            &format!("{valid}x"),
            "cannot parse the storage manifest: trailing characters at line 3 column 185",
        );
    }
}

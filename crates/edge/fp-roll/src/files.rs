//! Reads and writes the roll's state files. Writes are atomic, and reads check the format and
//! version.

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

pub use fp_front::files::ParseError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::limits;

/// An error reading or writing a file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {path}", path = path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {path}", path = path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("{path}: {reason}", path = path.display())]
    Invalid { path: PathBuf, reason: ParseError },
}

/// Reads a file, or returns `None` if it does not exist.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    let failed = |source| Error::Read { path: path.to_owned(), source };
    let max = limits::FILE_BYTES_MAX;
    let Some(content) = fp_front::files::read(path, max).map_err(failed)? else {
        return Ok(None);
    };
    if content.len() as u64 > max {
        return Err(Error::Invalid { path: path.to_owned(), reason: ParseError::TooLarge { max } });
    }
    Ok(Some(content))
}

/// Replaces a file ([`fp_front::files::replace`]).
pub fn write(path: &Path, content: &[u8], mode: u32) -> Result<(), Error> {
    let written = fp_front::files::replace(path, content, mode);
    written.map_err(|source| Error::Write { path: path.to_owned(), source })
}

/// Durably removes a file if it exists.
pub fn remove(path: &Path) -> Result<(), Error> {
    let failed = |source| Error::Write { path: path.to_owned(), source };
    match std::fs::remove_file(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(failed(e)),
        Ok(()) => fp_front::files::sync_parent_dir(path).map_err(failed),
    }
}

/// Creates a directory and its parents with mode 0700.
pub fn create_private_dir(path: &Path) -> Result<(), Error> {
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.map_err(|source| Error::Write { path: path.to_owned(), source })
}

/// Reads a versioned JSON document, or returns `None` if the file does not exist.
pub fn read_document<T: DeserializeOwned>(
    path: &Path,
    format: &'static str,
    newest: u64,
) -> Result<Option<T>, Error> {
    let Some(content) = read(path)? else { return Ok(None) };
    match parse_document(&content, format, newest) {
        Ok(document) => Ok(Some(document)),
        Err(reason) => Err(Error::Invalid { path: path.to_owned(), reason }),
    }
}

/// Parses a versioned JSON document into the type of its remaining fields.
pub fn parse_document<T: DeserializeOwned>(
    text: &[u8],
    format: &'static str,
    newest: u64,
) -> Result<T, ParseError> {
    let mut value = fp_front::files::parse_versioned(text, format, newest)?;
    if value["version"] != newest {
        return Err(ParseError::Corrupt { reason: "missing or unknown version".into() });
    }
    if let Some(fields) = value.as_object_mut() {
        fields.remove("format");
        fields.remove("version");
    }
    Ok(serde_json::from_value(value)?)
}

/// Replaces a document.
pub fn write_document(
    path: &Path,
    format: &'static str,
    version: u64,
    document: &impl Serialize,
) -> Result<(), Error> {
    write(path, &render_document(format, version, document), 0o600)
}

pub fn render_document(format: &str, version: u64, document: &impl Serialize) -> Vec<u8> {
    let mut value = serde_json::json!({"format": format, "version": version});
    let fields = serde_json::to_value(document).expect("the document serializes to JSON");
    if let (Some(all), Value::Object(fields)) = (value.as_object_mut(), fields) {
        all.extend(fields);
    }
    let mut text = serde_json::to_vec_pretty(&value).expect("a JSON value always serializes");
    text.push(b'\n');
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use std::collections::BTreeMap;

    #[test]
    fn distinguishes_parse_errors() {
        let mut out = String::new();
        for text in [
            r#"{"format": "f", "version": 1, "a": "x"}"#,
            r#"{"format": "f", "version": 1, "a": "x""#,
            r#"{"format": "f", "version": 2, "b": 1}"#,
            r#"{"format": "f", "version": 0}"#,
            r#"{"format": "f", "version": 1, "a": 1}"#,
            r#"{"format": "g", "version": 1}"#,
            "[]",
            "",
        ] {
            let parsed = parse_document::<BTreeMap<String, String>>(text.as_bytes(), "f", 1);
            out += &match parsed {
                Ok(document) => format!("{document:?}\n"),
                Err(reason) => format!("{reason}\n"),
            };
        }
        expect![[r#"
            {"a": "x"}
            truncated or corrupt (EOF while parsing an object at line 1 column 38)
            version 2 is too new; this binary supports up to version 1
            truncated or corrupt (missing or unknown version)
            truncated or corrupt (invalid type: integer `1`, expected a string)
            not in the f format
            not in the f format
            truncated or corrupt (EOF while parsing a value at line 1 column 0)
        "#]]
        .assert_eq(&out);
    }

    #[test]
    fn replaces_file_atomically() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("x");
        std::fs::write(dir.path().join("x.new"), "left by a crash").expect("write");
        write(&path, b"one", 0o600).expect("write");
        write(&path, b"two", 0o600).expect("write");
        assert_eq!(read(&path).expect("read").as_deref(), Some(&b"two"[..]));
        assert_eq!(std::fs::read_dir(dir.path()).expect("list").count(), 1);
        remove(&path).expect("remove");
        remove(&path).expect("removing a missing file succeeds");
        assert!(read(&path).expect("read").is_none());
    }
}

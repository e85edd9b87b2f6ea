//! Tests for parsing and writing the slot file.

use super::*;
use expect_test::expect;

const VALID_FILE: &str = r#"{
  "format": "kcp-slots",
  "version": 1,
  "generation": 7,
  "active": "b",
  "standby": "a",
  "ports": {
    "a": 16443,
    "b": 16444
  },
  "invocationIDs": {
    "b": "6f0d4c"
  },
  "slots": {
    "a": {
      "kind": "kcp",
      "host": "127.0.0.1",
      "binary": "/usr/bin/kcp",
      "store": "http://127.0.0.1:2379"
    },
    "b": {
      "kind": "ferroplane",
      "host": "::1",
      "binary": "/usr/bin/ferroplane",
      "store": "sqlite:///var/lib/kcp/state.db"
    }
  }
}
"#;

#[test]
fn table_round_trips() {
    let table = parse(VALID_FILE.as_bytes()).expect("a valid file");
    assert_eq!(table.slots[&"b".parse().expect("a name")].address.to_string(), "[::1]:16444");
    assert_eq!(String::from_utf8(render(&table)).expect("text"), VALID_FILE);
    let empty = SlotTable::default();
    assert_eq!(parse(&render(&empty)).expect("an empty table"), empty);
}

#[test]
fn rejects_invalid_files_with_one_line_errors() {
    let with = |from: &str, to: &str| {
        assert!(VALID_FILE.contains(from), "{from} is in the file");
        VALID_FILE.replace(from, to)
    };
    let texts = [
        ("empty", String::new()),
        ("half", VALID_FILE[..VALID_FILE.len() / 2].to_owned()),
        ("twice", format!("{VALID_FILE}{VALID_FILE}")),
        ("zeros", "\0".repeat(64)),
        ("other format", r#"{"active": "a", "ports": {"a": 1}}"#.to_owned()),
        ("a list", "[1]".to_owned()),
        ("newer", with("\"version\": 1", "\"version\": 2")),
        ("newer, other fields", r#"{"format": "kcp-slots", "version": 9, "x": 1}"#.to_owned()),
        ("older", with("\"version\": 1", "\"version\": 0")),
        ("extra field", with("\"generation\"", "\"extra\": 1,\n\"generation\"")),
        ("active unknown", with("\"active\": \"b\"", "\"active\": \"c\"")),
        ("active twice", with("\"standby\": \"a\"", "\"standby\": \"b\"")),
        ("no port", with("\"a\": 16443,", "")),
        ("port 0", with("16443", "0")),
        ("port without slot", with("\"a\": 16443,", "\"a\": 16443, \"c\": 1,")),
        ("id without slot", with("\"b\": \"6f0d4c\"", "\"c\": \"6f0d4c\"")),
        ("kind", with("\"kcp\",", "\"k3s\",")),
        ("long", " ".repeat(600 << 10)),
    ];
    let mut out = String::new();
    for (name, text) in texts {
        let error = parse(text.as_bytes()).expect_err(name).to_string();
        assert!(!error.contains('\n'), "{error}");
        out += &format!("{name}: {error}\n");
    }
    expect![[r#"
        empty: truncated or corrupt (EOF while parsing a value at line 1 column 0)
        half: truncated or corrupt (EOF while parsing a value at line 17 column 14)
        twice: truncated or corrupt (trailing characters at line 29 column 1)
        zeros: truncated or corrupt (expected value at line 1 column 1)
        other format: not in the kcp-slots format
        a list: not in the kcp-slots format
        newer: version 2 is too new; this binary supports up to version 1
        newer, other fields: version 9 is too new; this binary supports up to version 1
        older: unknown version 0
        extra field: truncated or corrupt (unknown field `extra`, expected one of `format`, `version`, `generation`, `active`, `standby`, `ports`, `invocationIDs`, `slots`)
        active unknown: reference to undefined slot c
        active twice: the active slot is also the standby
        no port: slot a has no port
        port 0: the port of slot a must not be 0
        port without slot: reference to undefined slot c
        id without slot: reference to undefined slot c
        kind: truncated or corrupt (unknown variant `k3s`, expected `ferroplane` or `kcp`)
        long: larger than 524288 bytes
    "#]].assert_eq(&out);
}

#[test]
fn replaces_file_atomically() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(read(dir.path()).expect("a missing file is not an error"), None);
    let table = parse(VALID_FILE.as_bytes()).expect("a valid file");
    std::fs::write(dir.path().join("kcp-slots.json.new"), "left by a crash").expect("write");
    write(dir.path(), &table).expect("write");
    assert_eq!(read(dir.path()).expect("read"), Some(table));
    let names: Vec<_> = std::fs::read_dir(dir.path())
        .expect("list")
        .map(|entry| entry.expect("an entry").file_name())
        .collect();
    assert_eq!(names, [NAME]);
    let mode = std::fs::metadata(dir.path().join(NAME)).expect("the file exists").permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
}

//! The slot file: texts in, tables or refusals out.

use super::*;
use expect_test::expect;

const WHOLE: &str = r#"{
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
fn a_table_comes_back_as_it_was_written() {
    let table = parse(WHOLE.as_bytes()).expect("a whole file");
    assert_eq!(table.slots[&"b".parse().expect("a name")].address.to_string(), "[::1]:16444");
    assert_eq!(String::from_utf8(render(&table)).expect("text"), WHOLE);
    let empty = SlotTable::default();
    assert_eq!(parse(&render(&empty)).expect("an empty table"), empty);
}

#[test]
fn what_is_no_table_is_refused_in_one_line() {
    let with = |from: &str, to: &str| {
        assert!(WHOLE.contains(from), "{from} is in the file");
        WHOLE.replace(from, to)
    };
    let texts = [
        ("empty", String::new()),
        ("half", WHOLE[..WHOLE.len() / 2].to_owned()),
        ("twice", format!("{WHOLE}{WHOLE}")),
        ("zeros", "\0".repeat(64)),
        ("another's", r#"{"active": "a", "ports": {"a": 1}}"#.to_owned()),
        ("a list", "[1]".to_owned()),
        ("newer", with("\"version\": 1", "\"version\": 2")),
        ("newer, other fields", r#"{"format": "kcp-slots", "version": 9, "x": 1}"#.to_owned()),
        ("older", with("\"version\": 1", "\"version\": 0")),
        ("a field more", with("\"generation\"", "\"extra\": 1,\n\"generation\"")),
        ("active unknown", with("\"active\": \"b\"", "\"active\": \"c\"")),
        ("active twice", with("\"standby\": \"a\"", "\"standby\": \"b\"")),
        ("no port", with("\"a\": 16443,", "")),
        ("port 0", with("16443", "0")),
        ("port for nobody", with("\"a\": 16443,", "\"a\": 16443, \"c\": 1,")),
        ("id for nobody", with("\"b\": \"6f0d4c\"", "\"c\": \"6f0d4c\"")),
        ("kind", with("\"kcp\",", "\"k3s\",")),
        ("long", " ".repeat(600 << 10)),
    ];
    let mut out = String::new();
    for (name, text) in texts {
        let refused = parse(text.as_bytes()).expect_err(name).to_string();
        assert!(!refused.contains('\n'), "{refused}");
        out += &format!("{name}: {refused}\n");
    }
    expect![[r#"
        empty: it is torn or damaged (EOF while parsing a value at line 1 column 0)
        half: it is torn or damaged (EOF while parsing a value at line 17 column 14)
        twice: it is torn or damaged (trailing characters at line 29 column 1)
        zeros: it is torn or damaged (expected value at line 1 column 1)
        another's: it is not in the format kcp-slots
        a list: it is not in the format kcp-slots
        newer: its version 2 is newer than 1, the newest this program reads
        newer, other fields: its version 9 is newer than 1, the newest this program reads
        older: there is no version 0
        a field more: it is torn or damaged (unknown field `extra`, expected one of `format`, `version`, `generation`, `active`, `standby`, `ports`, `invocationIDs`, `slots`)
        active unknown: it names slot c, which it does not have
        active twice: the active slot is its own standby
        no port: slot a has no port
        port 0: port 0 of slot a is no address to connect to
        port for nobody: it names slot c, which it does not have
        id for nobody: it names slot c, which it does not have
        kind: it is torn or damaged (unknown variant `k3s`, expected `ferroplane` or `kcp`)
        long: it is longer than 524288 bytes
    "#]].assert_eq(&out);
}

#[test]
fn a_file_is_replaced_as_a_whole() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().expect("a folder");
    assert_eq!(read(folder.path()).expect("no file is no error"), None);
    let table = parse(WHOLE.as_bytes()).expect("a whole file");
    std::fs::write(folder.path().join("kcp-slots.json.new"), "left by a crash").expect("write");
    write(folder.path(), &table).expect("write");
    assert_eq!(read(folder.path()).expect("read"), Some(table));
    let names: Vec<_> = std::fs::read_dir(folder.path())
        .expect("list")
        .map(|entry| entry.expect("an entry").file_name())
        .collect();
    assert_eq!(names, [NAME]);
    let mode = std::fs::metadata(folder.path().join(NAME)).expect("it is there").permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
}

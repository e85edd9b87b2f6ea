//! Tests that backups round-trip and that all corruption is detected.

use std::collections::BTreeMap;

use bytes::Bytes;
use expect_test::{Expect, expect};
use fp_store::Row;
use proptest::prelude::*;

use super::*;

fn header(n_keys: u64) -> Header {
    let (source, prefix) = ("sqlite".into(), "/r".into());
    Header { source, revision: Revision(100), n_keys, prefix, taken_secs: 5 }
}

fn row(key: &str, value: &[u8], created: i64, revision: i64) -> Row {
    let value = Bytes::copy_from_slice(value);
    let (created, revision) = (Revision(created), Revision(revision));
    Row { key: key.into(), value, revision, created, lifetime: fp_store::Lifetime::secs(7) }
}

fn write_backup(rows: &[Row]) -> Vec<u8> {
    let mut writer = BackupWriter::new(Vec::new(), header(rows.len() as u64)).expect("a header");
    rows.iter().for_each(|row| writer.push(row).expect("a row"));
    writer.finish().expect("a trailer").0
}

fn read(bytes: &[u8]) -> Result<(Header, Vec<Row>), Error> {
    let mut reader = BackupReader::open(bytes)?;
    let mut rows = Vec::new();
    while let Some(more) = reader.next_rows()? {
        rows.extend(more);
    }
    Ok((reader.header().clone(), rows))
}

fn sample_rows() -> Vec<Row> {
    vec![row("/r/a", b"one", 1, 1), row("/r/b", b"", 2, 99), row("/r/c", b"three", 3, 100)]
}

fn errors(bytes: &[u8]) -> String {
    let report = check(bytes, &mut |_| {}).expect("readable");
    report.errors.iter().map(|error| format!("{error}\n")).collect()
}

#[test]
fn detects_every_bit_flip_and_truncation() {
    let good = write_backup(&sample_rows());
    assert_eq!(read(&good).expect("a valid backup"), (header(3), sample_rows()));
    assert_eq!(errors(&good), "");
    for at in 0..good.len() {
        for bit in 0..8 {
            let mut bad = good.clone();
            bad[at] ^= 1 << bit;
            assert!(read(&bad).is_err(), "bit {bit} of byte {at}");
            assert_ne!(errors(&bad), "", "bit {bit} of byte {at}");
        }
        assert!(read(&good[..at]).is_err(), "cut at {at}");
        assert_ne!(errors(&good[..at]), "", "cut at {at}");
    }
}

fn check_errors(bytes: &[u8], want: Expect) {
    want.assert_eq(&errors(bytes));
}

#[test]
fn describes_errors() {
    let good = write_backup(&sample_rows());
    check_errors(b"SQLite format 3\0", expect!["not a Ferroplane backup\n"]);
    check_errors(b"", expect!["not a Ferroplane backup\n"]);
    check_errors(
        b"ferroplane-backup 2\nwhatever",
        expect![[r#"
            the backup has format version 2, but this binary only supports up to 1: use a newer binary
        "#]],
    );
    check_errors(
        &good[..good.len() - 1],
        expect![[r#"
            the backup is truncated after byte 243
        "#]],
    );
    check_errors(
        &[&good[..], b"x"].concat(),
        expect![[r#"
            block 2 at byte 190: unexpected data after the trailer
        "#]],
    );
    let offset = good.windows(5).position(|w| w == b"three").expect("the value");
    let mut bad = good.clone();
    bad[offset] = b'T';
    // The check continues after the damaged block.
    check_errors(
        &bad,
        expect![[r#"
            block 1 at byte 73: the checksum does not match
            block 2 at byte 190: the SHA-256 of the file does not match
        "#]],
    );
}

#[test]
fn writer_rejects_rows_that_contradict_header() {
    let write_error = |rows: &[Row], n| {
        let mut writer = BackupWriter::new(Vec::new(), header(n)).expect("a header");
        let pushed = rows.iter().try_for_each(|row| writer.push(row));
        pushed.and_then(|()| writer.finish().map(drop)).expect_err("should be rejected").to_string()
    };
    let [a, b, c] = &sample_rows()[..] else { unreachable!("three rows") };
    let all = [
        write_error(&[b.clone(), a.clone()], 2),
        write_error(&[a.clone(), a.clone()], 2),
        write_error(&[a.clone(), row("/x", b"", 1, 1)], 2),
        write_error(&[row("/r", b"", 1, 101)], 1),
        write_error(&[a.clone(), c.clone()], 3),
    ];
    expect![[r#"
        the keys do not match the header: /r/a is out of order
        the keys do not match the header: /r/a is out of order
        the keys do not match the header: /x was not selected
        the keys do not match the header: /r was not selected
        the keys do not match the header: 2 keys instead of 3"#]]
    .assert_eq(&all.join("\n"));
}

#[test]
fn creates_file_atomically() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("b");
    let count_files = || std::fs::read_dir(dir.path()).expect("read").count();
    drop(BackupFile::create(&path).expect("create"));
    assert_eq!(count_files(), 0);
    let mut writer =
        BackupWriter::new(BackupFile::create(&path).expect("create"), header(3)).expect("a header");
    sample_rows().iter().for_each(|row| writer.push(row).expect("a row"));
    assert!(!path.exists());
    let (file, n_bytes) = writer.finish().expect("a trailer");
    file.persist().expect("persist");
    assert_eq!(count_files(), 1);
    assert_eq!(std::fs::read(&path).expect("read"), write_backup(&sample_rows()));
    assert_eq!(n_bytes, write_backup(&sample_rows()).len() as u64);
    assert!(BackupFile::create(&path).is_err());
}

proptest! {
    #[test]
    fn round_trips(
        keys in prop::collection::btree_map("/r[^\0]{0,20}", prop::collection::vec(any::<u8>(), 0..90_000), 0..12),
    ) {
        let keys: BTreeMap<String, Vec<u8>> = keys;
        let rows: Vec<_> = keys.iter().map(|(key, value)| row(key, value, 1, 100)).collect();
        let bytes = write_backup(&rows);
        prop_assert_eq!(read(&bytes).expect("a valid backup"), (header(rows.len() as u64), rows));
    }
}

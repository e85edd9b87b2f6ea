//! Tests the checks that a roll performs before it changes anything.

use std::process::Command;

use expect_test::expect;
use rustix::fs::{FlockOperation, flock};

use super::fixture::Fixture;

#[test]
fn requires_a_running_front() {
    let dir = tempfile::tempdir().expect("create a directory");
    // Leave a stale socket, as a crashed front would.
    let socket = dir.path().join("front.sock");
    drop(std::os::unix::net::UnixListener::bind(socket).expect("bind"));
    let output = Command::new(it::binary())
        .args(["roll", &format!("--state-directory={}", dir.path().display())])
        .output()
        .expect("run the roll");
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.starts_with("error: no front is listening at "), "{error}");
    assert_eq!(std::fs::read_dir(dir.path()).expect("list").count(), 1);
}

#[test]
fn rejects_invalid_state_files_without_changing_them() {
    let fixture = Fixture::with_slot(&[]);
    let mut out = String::new();
    for file in ["roll.json", "roll-journal.json"] {
        let path = fixture.state_dir().join(file);
        let original = std::fs::read(&path).ok();
        let format = if file == "roll.json" { "kcp-roll" } else { "kcp-roll-journal" };
        for text in [
            "{\"format\": \"kcp-ro".to_owned(),
            "{}".to_owned(),
            "{\"format\": \"kcp-slots\", \"version\": 1}".to_owned(),
            format!("{{\"format\": {format:?}, \"version\": 2, \"new\": 1}}"),
            format!("{{\"format\": {format:?}, \"version\": 1}}"),
        ] {
            std::fs::write(&path, &text).expect("write");
            let (error, code) = fixture.roll_error(&[]);
            out += &format!("{code} {error}\n");
            assert_eq!(std::fs::read_to_string(&path).expect("read"), text);
        }
        match original {
            Some(original) => std::fs::write(&path, original).expect("write"),
            None => std::fs::remove_file(&path).expect("remove"),
        }
    }
    expect![[r#"
        2 error: <dir>/front/roll.json: truncated or corrupt (EOF while parsing a string at line 1 column 18)
        2 error: <dir>/front/roll.json: not in the kcp-roll format
        2 error: <dir>/front/roll.json: not in the kcp-roll format
        2 error: <dir>/front/roll.json: version 2 is too new; this binary supports up to version 1
        2 error: <dir>/front/roll.json: truncated or corrupt (missing field `store`)
        2 error: <dir>/front/roll-journal.json: truncated or corrupt (EOF while parsing a string at line 1 column 18)
        2 error: <dir>/front/roll-journal.json: not in the kcp-roll-journal format
        2 error: <dir>/front/roll-journal.json: not in the kcp-roll-journal format
        2 error: <dir>/front/roll-journal.json: version 2 is too new; this binary supports up to version 1
        2 error: <dir>/front/roll-journal.json: truncated or corrupt (missing field `id`)
    "#]].assert_eq(&out);
    assert_eq!(fixture.live(), "a");
    fixture.create_workspace("after");
}

#[test]
fn rejects_concurrent_rolls() {
    let fixture = Fixture::with_slot(&[]);
    let lock = std::fs::File::create(fixture.state_dir().join("roll.lock")).expect("open the lock");
    flock(&lock, FlockOperation::NonBlockingLockExclusive).expect("hold it");
    let (error, code) = fixture.roll_error(&[]);
    assert_eq!((&*error, code), ("error: another roll is running in <dir>/front", 4));
    drop(lock);
    let (events, code) = fixture.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
}

#[test]
fn rejects_invalid_configuration() {
    let fixture = Fixture::start();
    let mut out = String::new();
    let mut try_roll = |flags: &[&str]| {
        let (error, code) = fixture.roll_error(flags);
        out += &format!("{code} {error}\n");
    };
    try_roll(&[]);
    let inside = format!("--store=sqlite://{}/slots/a/root/x.db", fixture.state_dir().display());
    try_roll(&[&inside]);
    try_roll(&["--store=embedded"]);
    try_roll(&["--store=sqlite:///x.db", "--public-url=http://x"]);
    try_roll(&["--store=sqlite:///x.db", "--to=/no/such/program"]);
    try_roll(&["--store=sqlite:///x.db", "--to=/etc/passwd"]);
    try_roll(&["--store=sqlite:///x.db", "--", "--secure-port=1"]);
    try_roll(&["--store=sqlite:///x.db", "--ready-timeout=soon"]);
    let (events, code) = fixture.roll(&[&fixture.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    try_roll(&["--store=sqlite:///other.db"]);
    try_roll(&["--", "--etcd-prefix=/other"]);
    std::fs::write(fixture.root("a").join("sa.key"), "other").expect("write");
    try_roll(&[]);
    // Mask the store's URL, which depends on `STORE`.
    let store_url =
        out.split_once("the slots are using ").and_then(|(_, rest)| rest.split_once(';'));
    let out = out.replace(store_url.expect("the error names the store").0, "<store>");
    expect![[r#"
        2 error: no store is configured: pass --store=sqlite://<file> or postgres://...
        2 error: --store=sqlite://<dir>/front/slots/a/root/x.db: the file must be outside <dir>/front/slots, so that all slots can share it
        2 error: --store=embedded: slots cannot share this kind of store; use sqlite://<file>, postgres://... or https://<etcd>
        2 error: --public-url=http://x: must have the form https://<host>[:<port>]
        2 error: --to=/no/such/program: No such file or directory (os error 2)
        2 error: --to=/etc/passwd: not an executable file
        2 error: --secure-port=1: this flag is managed by the roll and cannot be overridden
        2 error: --ready-timeout=soon: must be a duration
        2 error: --store=sqlite:///other.db: the slots are using <store>; to move the store, stop the supervisor and all slots first
        2 error: --etcd-prefix=/other: the live slot uses /registry and would not see the new slot's writes
        2 error: sa.key differs between <dir>/front/slots/a/root and <dir>/front/shared, so clients would be rejected after the flip; copy the correct file to both
    "#]].assert_eq(&out);
    assert_eq!(fixture.live(), "a");
    fixture.create_workspace("after");
}

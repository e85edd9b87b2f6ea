//! What a roll refuses before it has done anything.

use std::process::Command;

use expect_test::expect;
use rustix::fs::{FlockOperation, flock};

use super::rig::Rig;

#[test]
fn a_front_must_answer() {
    let dir = tempfile::tempdir().expect("make a folder");
    // What a front that died has left.
    let socket = dir.path().join("front.sock");
    drop(std::os::unix::net::UnixListener::bind(socket).expect("bind"));
    let output = Command::new(it::program())
        .args(["roll", &format!("--state-directory={}", dir.path().display())])
        .output()
        .expect("run the roll");
    let told = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{told}");
    assert!(told.starts_with("error: no front answers at "), "{told}");
    assert_eq!(std::fs::read_dir(dir.path()).expect("list").count(), 1);
}

#[test]
fn files_that_are_not_ours_are_left_alone() {
    let rig = Rig::with_slot(&[]);
    let mut out = String::new();
    for file in ["roll.json", "roll-journal.json"] {
        let path = rig.folder().join(file);
        let kept = std::fs::read(&path).ok();
        let format = if file == "roll.json" { "kcp-roll" } else { "kcp-roll-journal" };
        for text in [
            "{\"format\": \"kcp-ro".to_owned(),
            "{}".to_owned(),
            "{\"format\": \"kcp-slots\", \"version\": 1}".to_owned(),
            format!("{{\"format\": {format:?}, \"version\": 2, \"new\": 1}}"),
            format!("{{\"format\": {format:?}, \"version\": 1}}"),
        ] {
            std::fs::write(&path, &text).expect("write");
            let (told, code) = rig.refused(&[]);
            out += &format!("{code} {told}\n");
            assert_eq!(std::fs::read_to_string(&path).expect("read"), text);
        }
        match kept {
            Some(kept) => std::fs::write(&path, kept).expect("write"),
            None => std::fs::remove_file(&path).expect("remove"),
        }
    }
    expect![[r#"
        2 error: <dir>/front/roll.json: it is torn or damaged (EOF while parsing a string at line 1 column 18)
        2 error: <dir>/front/roll.json: it is not in the format kcp-roll
        2 error: <dir>/front/roll.json: it is not in the format kcp-roll
        2 error: <dir>/front/roll.json: its version 2 is newer than 1, the newest this program reads
        2 error: <dir>/front/roll.json: it is torn or damaged (missing field `store`)
        2 error: <dir>/front/roll-journal.json: it is torn or damaged (EOF while parsing a string at line 1 column 18)
        2 error: <dir>/front/roll-journal.json: it is not in the format kcp-roll-journal
        2 error: <dir>/front/roll-journal.json: it is not in the format kcp-roll-journal
        2 error: <dir>/front/roll-journal.json: its version 2 is newer than 1, the newest this program reads
        2 error: <dir>/front/roll-journal.json: it is torn or damaged (missing field `id`)
    "#]].assert_eq(&out);
    assert_eq!(rig.live(), "a");
    rig.workspace("after");
}

#[test]
fn two_rolls_at_once_are_refused() {
    let rig = Rig::with_slot(&[]);
    let lock = std::fs::File::create(rig.folder().join("roll.lock")).expect("open the lock");
    flock(&lock, FlockOperation::NonBlockingLockExclusive).expect("hold it");
    let (told, code) = rig.refused(&[]);
    assert_eq!((&*told, code), ("error: another roll runs in <dir>/front", 4));
    drop(lock);
    let (events, code) = rig.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
}

#[test]
fn what_is_asked_must_make_sense() {
    let rig = Rig::start();
    let mut out = String::new();
    let mut ask = |flags: &[&str]| {
        let (told, code) = rig.refused(flags);
        out += &format!("{code} {told}\n");
    };
    ask(&[]);
    let inside = format!("--store=sqlite://{}/slots/a/root/x.db", rig.folder().display());
    ask(&[&inside]);
    ask(&["--store=embedded"]);
    ask(&["--store=sqlite:///x.db", "--public-url=http://x"]);
    ask(&["--store=sqlite:///x.db", "--to=/no/such/program"]);
    ask(&["--store=sqlite:///x.db", "--to=/etc/passwd"]);
    ask(&["--store=sqlite:///x.db", "--", "--secure-port=1"]);
    ask(&["--store=sqlite:///x.db", "--ready-timeout=soon"]);
    let (events, code) = rig.roll(&[&rig.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    ask(&["--store=sqlite:///other.db"]);
    ask(&["--", "--etcd-prefix=/other"]);
    std::fs::write(rig.root("a").join("sa.key"), "other").expect("write");
    ask(&[]);
    // The store is another with STORE=postgres.
    let shown = out.split_once("the slots serve ").and_then(|(_, rest)| rest.split_once(';'));
    let out = out.replace(shown.expect("it is refused").0, "<store>");
    expect![[r#"
        2 error: the store is not known: give it with --store=sqlite://<file> or postgres://...
        2 error: --store=sqlite://<dir>/front/slots/a/root/x.db: it lies inside of <dir>/front/slots, where only one slot would have it
        2 error: --store=embedded: is not a store outside the slot directories; use sqlite://<file>, postgres://... or https://<etcd>
        2 error: --public-url=http://x: is not of the form https://<host>[:<port>]
        2 error: --to=/no/such/program: No such file or directory (os error 2)
        2 error: --to=/etc/passwd: it is no program
        2 error: --secure-port=1: every slot gets it from the roll
        2 error: --ready-timeout=soon: is no duration
        2 error: --store=sqlite:///other.db: the slots serve <store>; to move the store, stop the supervisor and all slots first
        2 error: --etcd-prefix=/other: the live slot has /registry, and would not see what the new one writes
        2 error: sa.key differs between <dir>/front/slots/a/root and <dir>/front/shared: clients of one would be refused by the other; put the right one in both
    "#]].assert_eq(&out);
    assert_eq!(rig.live(), "a");
    rig.workspace("after");
}

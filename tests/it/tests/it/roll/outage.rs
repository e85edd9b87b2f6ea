//! Programs that do not store alike: one ends before the other starts, and the backup is the way
//! back.

use super::rig::Rig;

/// A program that says it stores ConfigMaps otherwise, and starts as `start` says.
fn other(rig: &Rig, name: &str, start: &str) -> String {
    let path = rig.variant(name, start);
    let text = std::fs::read_to_string(&path).expect("read");
    let says = "storage-manifest) \"$ours\" \"$@\" | tr -d '\\n ' | \
        sed 's/\"configmaps\":{\"version\":\"v1\"/\"configmaps\":{\"version\":\"v2\"/'; exit ;; start)";
    std::fs::write(&path, text.replace("start)", says)).expect("write");
    format!("--to={}", path.display())
}

/// The seed's TestRollKcpRefusesAPairWithDifferentStorageVersions.
#[test]
fn a_pair_that_does_not_store_alike_is_refused() {
    let rig = Rig::with_slot(&[]);
    let (told, code) = rig.refused(&[&other(&rig, "other", "")]);
    let want = "error: the two do not store alike: resource configmaps: old v1 in protobuf, new v2 in protobuf; on an SQLite file, --with-outage rolls all the same";
    assert_eq!((&*told, code), (want, 3));
    let silent = rig.dir().join("silent");
    std::fs::copy("/bin/false", &silent).expect("copy");
    let (told, code) = rig.refused(&[&format!("--to={}", silent.display())]);
    let want = "error: <dir>/silent does not say how it stores objects (no reason)";
    assert_eq!((&*told, code), (want, 3));
    assert_eq!(rig.live(), "a");
    rig.workspace("after");
}

/// The new version lies where the old one lay: what is compared, and what a way back starts, is
/// what runs.
#[test]
fn a_program_that_was_replaced_in_its_place_is_not_its_own_pair() {
    let rig = Rig::start();
    let path = rig.variant("program", "");
    let store = rig.store_flag();
    let (events, code) = rig.roll(&[&store, &format!("--to={}", path.display())]);
    assert_eq!(code, 0, "{events:?}");
    other(&rig, "new", "exit 3;");
    std::fs::rename(rig.dir().join("new"), &path).expect("replace it");
    let (told, code) = rig.refused(&[]);
    assert!(code == 3 && told.contains("configmaps"), "{told}");
    if !rig.is_sqlite() {
        return;
    }
    let (events, code) = rig.roll(&["--with-outage"]);
    assert_eq!(code, 1, "{events:?}");
    assert_eq!(rig.live(), "a");
    assert!(rig.folder().join("slots/a/program").exists(), "{events:?}");
    rig.workspace("after");
}

#[test]
fn an_outage_lets_it_through_or_puts_the_backup_back() {
    let rig = Rig::with_slot(&[]);
    rig.workspace("kept");
    let fails = other(&rig, "fails", "exit 3;");
    if !rig.is_sqlite() {
        let (told, code) = rig.refused(&["--with-outage", &fails]);
        assert!(code == 2 && told.contains("only an SQLite file can"), "{told}");
        return;
    }
    let newest = rig.newest();
    let (events, code) = rig.roll(&["--with-outage", &fails]);
    assert_eq!(code, 1, "{events:?}");
    assert!(events.iter().any(|e| e["step"] == "restore"), "{events:?}");
    assert_eq!((rig.live(), rig.newest()), ("a".to_owned(), newest));
    rig.workspace("after");
    let (events, code) = rig.roll(&["--with-outage", &other(&rig, "other", "")]);
    assert_eq!(code, 0, "{events:?}");
    let mut there = rig.workspaces();
    there.sort();
    assert_eq!((&*rig.live(), there), ("b", vec!["after".to_owned(), "kept".to_owned()]));
}

#[test]
fn a_killed_roll_with_an_outage_loses_no_write() {
    let rig = Rig::with_slot(&[]);
    if !rig.is_sqlite() {
        return;
    }
    rig.workspace("before");
    rig.interrupt(&["--with-outage"], "backup");
    rig.roll_ok(&[]);
    rig.interrupt(&["--with-outage"], "ready");
    assert_eq!(rig.roll(&["--back"]).1, 1);
    // After the flip, the roll must not restore the backup.
    let slow = format!("--to={}", rig.variant("slow", "sleep 1").display());
    rig.interrupt(&["--with-outage", "--standby", &slow], "warm");
    rig.workspace("during");
    rig.kill(&rig.live());
    rig.roll_ok(&["--back"]);
    assert_eq!(rig.workspaces(), ["before", "during"]);
}

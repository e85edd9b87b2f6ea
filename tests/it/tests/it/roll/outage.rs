//! Tests rolls between binaries with incompatible storage formats. The old slot stops before the
//! new one starts, and a rollback restores the backup.

use super::fixture::Fixture;

/// Creates a wrapper whose manifest reports a different storage version for ConfigMaps, and returns
/// its `--to` flag. See [`Fixture::wrapper_script`] for `start`.
fn incompatible_binary(fixture: &Fixture, name: &str, start: &str) -> String {
    let path = fixture.wrapper_script(name, start);
    let text = std::fs::read_to_string(&path).expect("read");
    let manifest_case = "storage-manifest) \"$ours\" \"$@\" | tr -d '\\n ' | \
        sed 's/\"configmaps\":{\"version\":\"v1\"/\"configmaps\":{\"version\":\"v2\"/'; exit ;; start)";
    std::fs::write(&path, text.replace("start)", manifest_case)).expect("write");
    format!("--to={}", path.display())
}

#[test]
fn rejects_incompatible_storage_formats() {
    let fixture = Fixture::with_slot(&[]);
    let (error, code) = fixture.roll_error(&[&incompatible_binary(&fixture, "other", "")]);
    let want = "error: the old and new binaries use different storage formats: resource configmaps: \
         old v1 in protobuf, new v2 in protobuf; with an SQLite store, use --with-outage to \
         roll anyway";
    assert_eq!((&*error, code), (want, 3));
    let silent = fixture.temp_dir().join("silent");
    std::fs::copy("/bin/false", &silent).expect("copy");
    let (error, code) = fixture.roll_error(&[&format!("--to={}", silent.display())]);
    let want = "error: cannot get the storage manifest of <dir>/silent (no error message)";
    assert_eq!((&*error, code), (want, 3));
    assert_eq!(fixture.live(), "a");
    fixture.create_workspace("after");
}

/// The new binary overwrites the old one. The compatibility check and the rollback must use the
/// binary that is running, not the file at its path.
#[test]
fn binary_replaced_in_place_is_not_compared_with_itself() {
    let fixture = Fixture::start();
    let path = fixture.wrapper_script("program", "");
    let store = fixture.store_flag();
    let (events, code) = fixture.roll(&[&store, &format!("--to={}", path.display())]);
    assert_eq!(code, 0, "{events:?}");
    incompatible_binary(&fixture, "new", "exit 3;");
    std::fs::rename(fixture.temp_dir().join("new"), &path).expect("replace it");
    let (error, code) = fixture.roll_error(&[]);
    assert!(code == 3 && error.contains("configmaps"), "{error}");
    if !fixture.is_sqlite() {
        return;
    }
    let (events, code) = fixture.roll(&["--with-outage"]);
    assert_eq!(code, 1, "{events:?}");
    assert_eq!(fixture.live(), "a");
    assert!(fixture.state_dir().join("slots/a/program").exists(), "{events:?}");
    fixture.create_workspace("after");
}

#[test]
fn roll_with_outage_succeeds_or_restores_the_backup() {
    let fixture = Fixture::with_slot(&[]);
    fixture.create_workspace("kept");
    let fails = incompatible_binary(&fixture, "fails", "exit 3;");
    if !fixture.is_sqlite() {
        let (error, code) = fixture.roll_error(&["--with-outage", &fails]);
        assert!(code == 2 && error.contains("requires an SQLite store"), "{error}");
        return;
    }
    let fingerprint = fixture.fingerprint();
    let (events, code) = fixture.roll(&["--with-outage", &fails]);
    assert_eq!(code, 1, "{events:?}");
    assert!(events.iter().any(|e| e["step"] == "restore"), "{events:?}");
    assert_eq!((fixture.live(), fixture.fingerprint()), ("a".to_owned(), fingerprint));
    fixture.create_workspace("after");
    let (events, code) =
        fixture.roll(&["--with-outage", &incompatible_binary(&fixture, "other", "")]);
    assert_eq!(code, 0, "{events:?}");
    let mut workspaces = fixture.workspaces();
    workspaces.sort();
    assert_eq!((&*fixture.live(), workspaces), ("b", vec!["after".to_owned(), "kept".to_owned()]));
}

#[test]
fn a_killed_roll_with_an_outage_loses_no_write() {
    let fixture = Fixture::with_slot(&[]);
    if !fixture.is_sqlite() {
        return;
    }
    fixture.create_workspace("before");
    fixture.interrupt(&["--with-outage"], "backup");
    fixture.roll_ok(&[]);
    fixture.interrupt(&["--with-outage"], "ready");
    assert_eq!(fixture.roll(&["--back"]).1, 1);
    // After the flip, the roll must not restore the backup.
    let slow = format!("--to={}", fixture.wrapper_script("slow", "sleep 1").display());
    fixture.interrupt(&["--with-outage", "--standby", &slow], "warm");
    fixture.create_workspace("during");
    fixture.kill(&fixture.live());
    fixture.roll_ok(&["--back"]);
    assert_eq!(fixture.workspaces(), ["before", "during"]);
}

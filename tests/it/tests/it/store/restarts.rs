//! Tests that acknowledged writes, leases and history survive a restart.

use super::*;

#[test]
fn a_restart_keeps_everything() {
    let store = Store::start(&[]);
    let lease = store.grant(3600);
    let leased = format!("put /l x --lease={lease}");
    for command in ["put /a 1", "put /a 2", "put /b 1", "del /b", &leased] {
        assert!(!store.run(command).contains("Error"), "{command}");
    }
    let before = store.run("get / --prefix -w json");
    let hash = store.run("endpoint hashkv").replace(store.address(), "");
    let store = Store::start_in(store.stop(), &[]);
    assert_eq!(store.run("get / --prefix -w json"), before);
    assert_eq!(store.run("endpoint hashkv").replace(store.address(), ""), hash);
    let lease_info = store.run(&format!("lease timetolive {lease} --keys"));
    assert!(
        lease_info.contains("granted with TTL(3600s)") && lease_info.contains("[/l]"),
        "{lease_info}"
    );
    // The history is preserved too.
    let mut watch = store.etcdctl();
    watch.args(["watch", "/", "--prefix", "--rev=2"]);
    expect![[r#"
        PUT
        /a
        1
        PUT
        /a
        2
        PUT
        /b
        1
        DELETE
        /b

        PUT
        /l
        x
    "#]]
    .assert_eq(&BackgroundProcess::start(watch).read_lines(15));
}

#[test]
fn a_kill_loses_nothing_that_was_acknowledged() {
    let mut store = Store::start(&[]);
    for round in 0..5 {
        let key = format!("/r/{round}");
        assert_eq!(store.run(&format!("put {key} {round}")), "OK\n");
        store.child.kill().expect("kill");
        store.child.wait().expect("wait");
        let dir =
            std::mem::replace(&mut store.dir, tempfile::tempdir().expect("create a directory"));
        store = Store::start_in(dir, &[]);
        assert_eq!(store.run(&format!("get {key} --print-value-only")), format!("{round}\n"));
    }
}

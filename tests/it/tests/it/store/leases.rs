//! Tests leases, and the locks and elections that etcd's client builds on them.

use std::time::{Duration, Instant};

use super::*;

impl Store {
    /// Grants a lease and returns its id in hex.
    pub(super) fn grant(&self, secs: u32) -> String {
        let output = self.run(&format!("lease grant {secs}"));
        let id = output.strip_prefix("lease ").and_then(|rest| rest.split(' ').next());
        let id = id.unwrap_or_else(|| panic!("{output}"));
        assert_eq!(output, format!("lease {id} granted with TTL({secs}s)\n"));
        id.to_owned()
    }

    /// Like [`Self::check_transcript`], with `ID` as a placeholder for the lease id in commands and
    /// output.
    fn check_lease_transcript(&self, id: &str, commands: &[&str], expect: Expect) {
        let decimal = i64::from_str_radix(id, 16).expect("an id").to_string();
        let run_command = |command: &&str| {
            let output = self.run(&command.replace("ID", id));
            let output = output.replace(&decimal, "DECIMAL").replace(id, "ID");
            // The remaining time depends on timing.
            let output = output.replace("remaining(3599s)", "remaining(3600s)");
            format!("$ {command}\n{output}")
        };
        expect.assert_eq(&commands.iter().map(run_command).collect::<String>());
    }
}

#[test]
fn leases_are_granted_renewed_and_revoked() {
    let store = Store::start(&[]);
    let id = store.grant(3600);
    store.check_lease_transcript(
        &id,
        &[
            "put /l/a x --lease=ID",
            "put /l/b x --lease=ID",
            "put /l/b y --ignore-lease",
            "put /l/c x --lease=ID",
            "put /l/c free",
            "get /l/b -w fields",
            "put /l/d x --lease=7ffffffffffffff0",
            "lease list",
            "lease timetolive ID --keys",
            "lease keep-alive ID --once",
            "lease revoke ID",
            "lease revoke ID",
            "lease timetolive ID",
            "lease keep-alive ID --once",
            "lease list",
            "get / --prefix --keys-only",
            "lease grant 9000000001",
        ],
        expect![[r#"
            $ put /l/a x --lease=ID
            OK
            $ put /l/b x --lease=ID
            OK
            $ put /l/b y --ignore-lease
            OK
            $ put /l/c x --lease=ID
            OK
            $ put /l/c free
            OK
            $ get /l/b -w fields
            "ClusterID" : 7378429400337902689
            "MemberID" : 7739838815445019764
            "Revision" : 6
            "RaftTerm" : 1
            "Key" : "/l/b"
            "CreateRevision" : 3
            "ModRevision" : 4
            "Version" : 2
            "Value" : "y"
            "Lease" : DECIMAL
            "More" : false
            "Count" : 1
            $ put /l/d x --lease=7ffffffffffffff0
            Error: etcdserver: requested lease not found
            $ lease list
            found 1 leases
            ID
            $ lease timetolive ID --keys
            lease ID granted with TTL(3600s), remaining(3600s), attached keys([/l/a /l/b])
            $ lease keep-alive ID --once
            lease ID keepalived with TTL(3600)
            $ lease revoke ID
            lease ID revoked
            $ lease revoke ID
            Error: failed to revoke lease (etcdserver: requested lease not found)
            $ lease timetolive ID
            lease ID already expired
            $ lease keep-alive ID --once
            Error: etcdserver: requested lease not found
            $ lease list
            found 0 leases
            $ get / --prefix --keys-only
            /l/c

            $ lease grant 9000000001
            Error: failed to grant lease (etcdserver: too large lease TTL)
        "#]],
    );
}

#[test]
fn expired_lease_deletes_its_keys() {
    let store = Store::start(&[]);
    let (renewed, abandoned) = (store.grant(3), store.grant(3));
    for (key, lease) in [("/kept", &renewed), ("/left/a", &abandoned), ("/left/b", &abandoned)] {
        assert_eq!(store.run(&format!("put {key} x --lease={lease}")), "OK\n");
    }
    let mut keep_alive = store.etcdctl();
    keep_alive.args(["lease", "keep-alive", &renewed]);
    let keep_alive = BackgroundProcess::start(keep_alive);
    let start = Instant::now();
    while !store.run("get /left/ --prefix").is_empty() {
        assert!(start.elapsed() < Duration::from_secs(20), "the abandoned lease did not expire");
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(start.elapsed() > Duration::from_secs(1), "the lease expired too early");
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(store.run("get /kept --print-value-only"), "x\n");
    drop(keep_alive);
    while !store.run("get /kept").is_empty() {
        assert!(
            start.elapsed() < Duration::from_secs(60),
            "the lease did not expire after renewals stopped"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(store.run("lease list"), "found 0 leases\n");
}

#[test]
fn locks_and_elections_work() {
    let store = Store::start(&[]);
    let output = store.run("lock /lock true");
    assert_eq!(output, "", "the command should run and release the lock");
    let mut first = store.etcdctl();
    first.args(["elect", "/chair", "one"]);
    let mut first = BackgroundProcess::start(first);
    let won = first.read_lines(2);
    assert!(won.starts_with("/chair/") && won.ends_with("one\n"), "{won}");
    let mut second = store.etcdctl();
    second.args(["elect", "/chair", "two"]);
    let mut second = BackgroundProcess::start(second);
    // etcdctl gives up the leadership on SIGTERM.
    first.terminate();
    let won = second.read_lines(2);
    assert!(won.starts_with("/chair/") && won.ends_with("two\n"), "{won}");
}

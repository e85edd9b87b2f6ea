//! Verifies the table of supported methods in `docs/guide/store.md`. Unsupported methods must
//! return `Unimplemented`, and supported ones must appear in a store test.

use super::*;

const GUIDE: &str = include_str!("../../../../../docs/guide/store.md");
const TEST_SOURCES: &str = concat!(
    include_str!("../store.rs"),
    include_str!("flags.rs"),
    include_str!("leases.rs"),
    include_str!("watch.rs"),
);

/// The etcdctl command that calls each gRPC method.
const COMMANDS: &[(&str, &str)] = &[
    ("Range", "get "),
    ("Put", "put "),
    ("DeleteRange", "del "),
    ("Txn", "txn"),
    ("Compact", "compact "),
    ("Watch", "watch "),
    ("LeaseGrant", "lease grant 5"),
    ("LeaseRevoke", "lease revoke 5"),
    ("LeaseKeepAlive", "lease keep-alive 5"),
    ("LeaseTimeToLive", "lease timetolive 5"),
    ("LeaseLeases", "lease list"),
    ("MemberList", "member list"),
    ("MemberAdd", "member add x --peer-urls=http://localhost:1"),
    ("MemberRemove", "member remove 1"),
    ("MemberUpdate", "member update 1 --peer-urls=http://localhost:1"),
    ("MemberPromote", "member promote 1"),
    ("Alarm", "alarm "),
    ("Status", "endpoint status"),
    ("Defragment", "defrag"),
    ("HashKV", "endpoint hashkv"),
    ("Snapshot", "snapshot save x.db"),
    ("MoveLeader", "move-leader 1"),
    ("AuthEnable", "auth enable"),
    ("AuthStatus", "auth status"),
    ("UserList", "user list"),
    ("RoleList", "role list"),
];

#[test]
fn guide_lists_the_supported_methods() {
    let store = Store::start(&[]);
    let rows = GUIDE.lines().filter(|line| line.starts_with("| `"));
    let (mut n_served, mut n_unsupported) = (0, 0);
    for row in rows {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let (methods, served) = (cells[1], cells[2]);
        for method in methods.split(',').map(|method| method.trim().trim_matches('`')) {
            let Some((_, command)) = COMMANDS.iter().find(|(name, _)| *name == method) else {
                continue;
            };
            if served == "no" {
                let output = store.run(command);
                assert!(
                    output.contains("Unimplemented") || output.contains("is not served"),
                    "{method}: {output}"
                );
                n_unsupported += 1;
            } else {
                assert!(
                    TEST_SOURCES.contains(command.trim_end_matches('5')),
                    "no test covers {method}"
                );
                n_served += 1;
            }
        }
    }
    assert!(
        n_served >= 10 && n_unsupported >= 10,
        "{n_served} supported, {n_unsupported} unsupported"
    );
}

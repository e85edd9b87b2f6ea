//! Builds the command-line arguments for a slot's processes.

use std::path::Path;

use fp_front::ServerKind;

use crate::config::{InvalidConfig, Program, host_of};

/// How long a slot keeps idle connections open during shutdown. This is longer than the clients'
/// idle timeout, so no client sends a request on a connection that the server is closing.
const IDLE_CONNECTION_TIMEOUT: &str = "95s";
/// The period over which a slot closes its watches during shutdown. They are spread out because
/// each one reconnects to the other slot, which has just become the leader.
const WATCH_GRACE_PERIOD: &str = "10s";
/// How long a Go kcp reports that it is not ready before it shuts down.
const KCP_SHUTDOWN_DELAY: &str = "2s";

/// Returns the arguments for a slot's server. `store` is the value of `--etcd-servers`. For a Go
/// kcp, that is the slot's store endpoint.
pub fn server(
    program: &Program,
    root: &Path,
    store: &str,
    public_url: &str,
) -> Result<Vec<String>, InvalidConfig> {
    let host = host_of(public_url)?;
    let mut argv = vec![
        "start".to_owned(),
        format!("--root-directory={}", root.display()),
        "--bind-address=127.0.0.1".into(),
        "--secure-port=0".into(),
        "--experimental-bind-free-port=true".into(),
        format!("--etcd-servers={store}"),
        "--enable-leader-election=true".into(),
        format!("--external-hostname={host}"),
    ];
    for flag in ["shard-base-url", "shard-external-url", "shard-virtual-workspace-url"] {
        argv.push(format!("--{flag}={public_url}"));
    }
    match program.kind {
        ServerKind::Ferroplane => argv.extend([
            format!("--shutdown-idle-connections={IDLE_CONNECTION_TIMEOUT}"),
            format!("--shutdown-watch-termination-grace-period={WATCH_GRACE_PERIOD}"),
        ]),
        ServerKind::Kcp => argv.push(format!("--shutdown-delay-duration={KCP_SHUTDOWN_DELAY}")),
    }
    argv.extend(program.flags.iter().cloned());
    Ok(argv)
}

/// Returns the arguments for the store endpoint that a Go kcp uses instead of kine. The endpoint
/// has no authentication, so it listens on a Unix socket that only its own user can reach.
pub fn store_endpoint(store: &str, socket: &Path) -> Vec<String> {
    vec![
        "store".into(),
        format!("--endpoint={store}"),
        format!("--listen-address=unix://{}", socket.display()),
        "--metrics-bind-address=0".into(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    fn check(kind: ServerKind, store: &str, expected: Expect) {
        let program = Program { kind, binary: "/bin/x".into(), flags: vec!["-v=4".into()] };
        let argv = server(&program, Path::new("/s/slots/b/root"), store, "https://[::1]:6443");
        expected.assert_eq(&argv.expect("a valid URL").join("\n"));
    }

    #[test]
    fn the_slot_argv_carries_leader_election_and_the_front_url() {
        check(
            ServerKind::Ferroplane,
            "sqlite:///s/state.db",
            expect![[r#"
                start
                --root-directory=/s/slots/b/root
                --bind-address=127.0.0.1
                --secure-port=0
                --experimental-bind-free-port=true
                --etcd-servers=sqlite:///s/state.db
                --enable-leader-election=true
                --external-hostname=::1
                --shard-base-url=https://[::1]:6443
                --shard-external-url=https://[::1]:6443
                --shard-virtual-workspace-url=https://[::1]:6443
                --shutdown-idle-connections=95s
                --shutdown-watch-termination-grace-period=10s
                -v=4"#]],
        );
        check(
            ServerKind::Kcp,
            "unix:///s/slots/b/store.sock",
            expect![[r#"
                start
                --root-directory=/s/slots/b/root
                --bind-address=127.0.0.1
                --secure-port=0
                --experimental-bind-free-port=true
                --etcd-servers=unix:///s/slots/b/store.sock
                --enable-leader-election=true
                --external-hostname=::1
                --shard-base-url=https://[::1]:6443
                --shard-external-url=https://[::1]:6443
                --shard-virtual-workspace-url=https://[::1]:6443
                --shutdown-delay-duration=2s
                -v=4"#]],
        );
        expect![[r#"["store", "--endpoint=postgres://h/kcp", "--listen-address=unix:///s/slots/b/store.sock", "--metrics-bind-address=0"]"#]]
            .assert_eq(&format!("{:?}", store_endpoint("postgres://h/kcp", Path::new("/s/slots/b/store.sock"))));
    }
}

//! Replays shell sessions that use `kubectl kcp`. See `transcript.rs` for the format.

use expect_test::expect_file;
use it::{Files, Server};

use super::transcript::check;

#[test]
fn snapshot_bind_and_claims() {
    let files = Files::default();
    let tokens = files.write("tokens.csv", "tenant-token,tenant,u1\n");
    let server = Server::start_with(&[&format!("--token-auth-file={tokens}")]);
    check(&server, &[], expect_file!["../../../oracle/transcript/bind.txt"]);
}

#[test]
fn quickstart_and_workspace_flag() {
    check(&Server::start(), &[], expect_file!["../../../oracle/transcript/quickstart.txt"]);
}

#[test]
fn why() {
    let files = Files::default();
    let tokens = files.write("tokens.csv", "tenant-token,tenant,u1\n");
    let server = Server::start_with(&[&format!("--token-auth-file={tokens}")]);
    let helpers = [
        ("FIX", "sh why.sh fix"),
        ("EVENTUALLY", "sh why.sh eventually"),
        ("UNTIL", "sh why.sh until"),
    ];
    check(&server, &helpers, expect_file!["../../../oracle/transcript/why.txt"]);
}

#[test]
fn homes_missing_features_and_completion() {
    let files = Files::default();
    let tokens = files.write("tokens.csv", "tenant-token,tenant,u1,staff\nguest-token,guest,u2\n");
    let server = Server::start_with(&[
        &format!("--token-auth-file={tokens}"),
        "--home-workspaces-home-creator-groups=staff,system:serviceaccounts",
    ]);
    check(&server, &[], expect_file!["../../../oracle/transcript/first-hour.txt"]);
}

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

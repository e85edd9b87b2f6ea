//! Tests what a short-lived server carries over to its next start.

use std::time::Duration;

use it::Server;
use tempfile::TempDir;

#[test]
fn keeps_the_current_workspace() {
    let dir = TempDir::new().expect("create a directory");
    let mut server = Server::start_in(dir.path(), &[]).expect("start");
    server.kubectl_ok(&["create", "workspace", "acme", "--enter"]);
    server.kubectl_ok(&["create", "configmap", "here"]);
    server.stop();
    // The new server has another port.
    let server = Server::start_in(dir.path(), &[]).expect("start again");
    server.kubectl_ok(&["get", "configmap", "here"]);
}

#[test]
fn home_creator_groups_follow_the_flag() {
    let (dir, files) = (TempDir::new().expect("create a directory"), it::Files::default());
    let tokens =
        format!("--token-auth-file={}", files.write("tokens.csv", "guest-token,guest,u1\n"));
    Server::start_in(dir.path(), &[&tokens]).expect("start").stop();
    let flags = [&tokens, "--home-workspaces-home-creator-groups=staff"];
    let server = Server::start_in(dir.path(), &flags).expect("start again");
    let (output, _) = server.kubectl(&["get", "workspace", "~", "--token=guest-token"]);
    assert!(output.contains("Forbidden"), "{output}");
}

#[test]
fn compacts_although_no_run_lasts_an_interval() {
    let dir = TempDir::new().expect("create a directory");
    let flags = ["--etcd-compaction-interval=1h"];
    let database = || rusqlite::Connection::open(dir.path().join("ferroplane.db")).expect("open");
    let number = |sql| database().query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap_or(0);
    let mark = || number("SELECT value FROM fp_meta WHERE name = 'compact_mark'");
    let compacted = || number("SELECT prev_revision FROM kine WHERE name = 'compact_rev_key'");
    // Moves the saved time back instead of waiting.
    let an_interval_passes = || {
        let sql = "UPDATE fp_meta SET value = value - ?1 WHERE name = 'compact_mark_ms'";
        database().execute(sql, [Duration::from_secs(3601).as_millis() as i64]).expect("update");
    };
    Server::start_in(dir.path(), &flags).expect("start").stop();
    an_interval_passes();
    let mut server = Server::start_in(dir.path(), &flags).expect("start");
    let saved = server.wait_until("a saved mark", || Some(mark()).filter(|mark| *mark > 100));
    server.stop();
    assert!(compacted() < saved);
    an_interval_passes();
    let server = Server::start_in(dir.path(), &flags).expect("start");
    server.wait_until("compaction", || (compacted() == saved).then_some(()));
}

//! Tests two `ferroplane store` processes that start concurrently on an uninitialized database.

use std::process::{Child, Command, Stdio};

use super::*;

/// The test is repeated, because a race may not show up on every attempt.
const ROUNDS: usize = 5;

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts two stores on a new endpoint, and asserts that one sees the other's write.
fn check(endpoint: impl Fn() -> String) {
    for round in 0..ROUNDS {
        let endpoint = format!("--endpoint={}", endpoint());
        let flags =
            ["store", "--listen-address=127.0.0.1:0", "--metrics-bind-address=0", &endpoint];
        let start = || {
            let mut command = Command::new(binary());
            command.args(flags).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
            KillOnDrop(command.spawn().expect("run the store"))
        };
        let mut pair = [start(), start()];
        let urls = pair.each_mut().map(|store| {
            let mut line = String::new();
            let output = store.0.stdout.take().expect("the stream is piped");
            BufReader::new(output).read_line(&mut line).expect("read the ready line");
            let url = line.strip_prefix("Ready at ").and_then(|rest| rest.split(' ').next());
            url.unwrap_or_else(|| panic!("round {round}: unexpected output from a store: {line:?}"))
                .to_owned()
        });
        let run = |url: &str, args: &[&str]| {
            let mut command = Command::new(tool("etcdctl"));
            let output = command.arg(format!("--endpoints={url}")).args(args).output();
            String::from_utf8(output.expect("run etcdctl").stdout).expect("text")
        };
        assert_eq!(run(&urls[0], &["put", "/a", "1"]), "OK\n", "round {round}");
        assert_eq!(run(&urls[1], &["get", "/a"]), "/a\n1\n", "round {round}");
    }
}

#[test]
fn two_stores_on_one_fresh_file_both_come_up() {
    let dir = tempfile::tempdir().expect("create a directory");
    let n = std::cell::Cell::new(0);
    check(|| {
        n.set(n.get() + 1);
        format!("sqlite://{}/{}.db", dir.path().display(), n.get())
    });
}

#[test]
fn two_stores_on_one_fresh_database_both_come_up() {
    check(test_servers::postgres::fresh_database);
}

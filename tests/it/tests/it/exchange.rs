//! Tests storage compatibility with Go kcp. The two servers take turns on one database, and each
//! must serve and update the data that the other wrote.
//!
//! These tests are skipped with a notice unless `KCP_BIN` and `KINE_BIN` point to Go kcp and kine
//! binaries.

mod dataset;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use it::{Server, TIMEOUT};
use test_servers::free_port;

use dataset::Dataset;

/// Go kcp takes ten seconds to start even on an idle two-core machine.
const GO_START_TIMEOUT: Duration = Duration::from_secs(300);

struct GoBinaries {
    kcp: PathBuf,
    kine: PathBuf,
}

/// Returns the paths of Go kcp and kine, or prints a notice if they are not set.
fn go_binaries() -> Option<GoBinaries> {
    let path_from_env = |name: &str| std::env::var_os(name).map(PathBuf::from);
    let Some((kcp, kine)) = path_from_env("KCP_BIN").zip(path_from_env("KINE_BIN")) else {
        // Avoid `eprintln!`, because the test runner hides its output for passing tests.
        let message =
            "exchange: NOT RUN: set KCP_BIN to a Go kcp binary and KINE_BIN to a kine binary\n";
        let _ = std::io::stderr().write_all(message.as_bytes());
        return None;
    };
    Some(GoBinaries { kcp, kine })
}

/// A kine or `ferroplane store` process that serves a SQLite file. It is killed on drop.
pub(super) struct Kine {
    child: Child,
    pub(super) url: String,
}

impl Kine {
    /// Starts `command`, which must accept kine's flags.
    pub(super) fn start(mut command: Command, file: &Path) -> Self {
        let port = free_port();
        let url = format!("http://127.0.0.1:{port}");
        let parameters = "_journal=WAL&_busy_timeout=30000&_txlock=immediate&cache=shared";
        let log =
            std::fs::File::create(file.with_extension("kine.log")).expect("create the log file");
        let child = command
            .arg(format!("--endpoint=sqlite://{}?{parameters}", file.display()))
            .args([&format!("--listen-address={url}"), "--metrics-bind-address=0"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("run kine");
        let deadline = Instant::now() + TIMEOUT;
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(Instant::now() < deadline, "kine is not listening after {TIMEOUT:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
        Self { child, url }
    }
}

impl Drop for Kine {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts kine and Go kcp on `file`, runs `test` and stops both.
fn with_go(go_binaries: &GoBinaries, root: &Path, file: &Path, test: impl FnOnce(&Server)) {
    with_go_on(Command::new(&go_binaries.kine), go_binaries, root, file, test);
}

/// Like [`with_go`], but with `ferroplane store` instead of kine.
fn with_go_on_ferroplane_store(
    go_binaries: &GoBinaries,
    root: &Path,
    file: &Path,
    test: impl FnOnce(&Server),
) {
    let mut store = Command::new(it::binary());
    store.arg("store");
    with_go_on(store, go_binaries, root, file, test);
}

fn with_go_on(
    endpoint: Command,
    go_binaries: &GoBinaries,
    root: &Path,
    file: &Path,
    test: impl FnOnce(&Server),
) {
    let kine = Kine::start(endpoint, file);
    let store = format!("--etcd-servers={}", kine.url);
    let mut server = Server::start_binary(&go_binaries.kcp, root, &[&store], GO_START_TIMEOUT)
        .expect("start Go kcp");
    test(&server);
    server.stop();
}

fn with_ferroplane(root: &Path, file: &Path, test: impl FnOnce(&Server)) {
    let store = format!("--etcd-servers=sqlite://{}", file.display());
    let mut server = Server::start_in(root, &[&store]).expect("start the server");
    test(&server);
    Dataset::check_endpoints(&server);
    assert_eq!(server.stop().0, Some(0));
}

#[test]
fn ferroplane_data_round_trips_through_go_kcp() {
    let Some(go_binaries) = go_binaries() else { return };
    let dir = tempfile::tempdir().expect("create a directory");
    let (ferroplane_root, go_root) = (dir.path().join("ours"), dir.path().join("go"));
    let mut dataset = Dataset::default();
    // Use the default embedded store.
    let mut server = Server::start_in(&ferroplane_root, &[]).expect("start the server");
    dataset.write(&server, "first");
    assert_eq!(server.stop().0, Some(0));
    let file = ferroplane_root.join("ferroplane.db");
    with_go(&go_binaries, &go_root, &file, |server| {
        dataset.check(server);
        dataset.write(server, "second");
    });
    with_ferroplane(&ferroplane_root, &file, |server| {
        dataset.check(server);
        dataset.write(server, "third");
    });
    // In Ferroplane's root directory, Go kcp also uses Ferroplane's key and tokens.
    with_go(&go_binaries, &ferroplane_root, &file, |server| dataset.check(server));
}

#[test]
fn go_kcp_data_round_trips_through_ferroplane() {
    let Some(go_binaries) = go_binaries() else { return };
    let dir = tempfile::tempdir().expect("create a directory");
    let go_root = dir.path().join("go");
    let file = dir.path().join("kine.db");
    let mut dataset = Dataset::default();
    with_go(&go_binaries, &go_root, &file, |server| {
        dataset.write(server, "first");
        dataset.write_with_rules(server, "first");
    });
    // In Go kcp's root directory, Ferroplane also uses Go kcp's key and tokens.
    with_ferroplane(&go_root, &file, |server| {
        dataset.check(server);
        dataset.assert_rules_enforced(server, "first");
        dataset.write(server, "second");
    });
    with_go(&go_binaries, &go_root, &file, |server| {
        dataset.check(server);
        dataset.assert_rules_enforced(server, "first");
    });
}

#[test]
fn go_kcp_alternates_between_ferroplane_store_and_kine() {
    let Some(go_binaries) = go_binaries() else { return };
    let dir = tempfile::tempdir().expect("create a directory");
    let (go_root, file) = (dir.path().join("go"), dir.path().join("kine.db"));
    let mut dataset = Dataset::default();
    with_go_on_ferroplane_store(&go_binaries, &go_root, &file, |server| {
        dataset.write(server, "first")
    });
    with_go(&go_binaries, &go_root, &file, |server| {
        dataset.check(server);
        dataset.write(server, "second");
    });
    with_go_on_ferroplane_store(&go_binaries, &go_root, &file, |server| {
        dataset.check(server);
        dataset.write(server, "third");
    });
}

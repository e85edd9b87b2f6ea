//! Checks storage manifests against the data that a server actually stores. Ferroplane prints its
//! own manifest, while those for Go kcp come from a table in `fp-roll`.
//!
//! The Go kcp test requires `KCP_BIN` to be a build that reports its version. To add a version to
//! the table, also set `KCP_MANIFEST` to the file that the observed manifest should be written to.

mod observed;
mod samples;

use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use fp_roll::manifest::{Difference, Manifest, Program, differences, for_kcp_version, parse};
use it::Server;

use super::exchange::Kine;
use observed::BootstrapContent;

/// Go kcp takes ten seconds to start even on an idle two-core machine.
const GO_START_TIMEOUT: Duration = Duration::from_secs(300);
/// How long to wait for controllers, which may still be working after the server is ready.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

fn format_differences(differences: &[Difference]) -> String {
    differences.iter().map(|difference| format!("{difference}\n")).collect()
}

/// Fills the server's store with sample objects and derives a manifest from it.
///
/// `expected` is used to detect when the controllers have finished. It also supplies the entries
/// for resources that the server cannot create yet.
fn observe_manifest(
    mut server: Server,
    file: &Path,
    program: Program,
    expected: &Manifest,
) -> Manifest {
    let started = Instant::now();
    let content = loop {
        let content = BootstrapContent::fetch(&server);
        let same = content.schemas == expected.schemas && content.objects == expected.objects;
        if same || started.elapsed() > SETTLE_TIMEOUT {
            break content;
        }
        std::thread::sleep(Duration::from_millis(200));
    };
    let unsupported = samples::create(&server);
    server.stop();
    let mut observed = content.into_manifest(file, program, expected.table);
    let is_unsupported = |name: &str| unsupported.iter().any(|r| name.split('.').next() == Some(r));
    for (name, codec) in expected.resources.iter().filter(|(name, _)| is_unsupported(name)) {
        observed.resources.insert(name.clone(), codec.clone());
    }
    observed
}

fn ferroplane_manifest() -> Manifest {
    let output = Command::new(it::binary()).args(["storage-manifest", "-o", "json"]).output();
    let output = output.expect("run the binary");
    assert_eq!((output.status.code(), &*output.stderr), (Some(0), &b""[..]));
    parse(&output.stdout).expect("a manifest")
}

#[test]
fn new_store_matches_the_manifest() {
    let expected = ferroplane_manifest();
    let dir = tempfile::tempdir().expect("create a directory");
    let file = dir.path().join("state.db");
    let store = format!("--etcd-servers=sqlite://{}", file.display());
    let server = Server::start_in(&dir.path().join("root"), &[&store]).expect("start the server");
    let observed = observe_manifest(server, &file, expected.program.clone(), &expected);
    assert_eq!(format_differences(&differences(&expected, &observed)), "");
}

#[test]
fn the_manifest_is_printed_in_columns() {
    let output = Command::new(it::binary()).arg("storage-manifest").output();
    let text = String::from_utf8(output.expect("run the binary").stdout).expect("text");
    let expected = ferroplane_manifest();
    let has = |line: &str| text.lines().any(|found| found == line);
    assert_eq!(text.lines().next(), Some(&*expected.program.to_string()));
    assert!(has("resource  configmaps v1 in protobuf"), "{text}");
    assert!(has("table     1"), "{text}");
    let n = expected.resources.len() + expected.schemas.len() + expected.objects.len();
    assert_eq!(text.lines().count(), 2 + n);
}

#[test]
fn go_kcp_store_matches_its_recorded_manifest() {
    let Some(kcp) = std::env::var_os("KCP_BIN") else {
        let message = "manifest: NOT RUN: set KCP_BIN to a Go kcp binary\n";
        let _ = std::io::stderr().write_all(message.as_bytes());
        return;
    };
    let output = Command::new(&kcp).arg("--version").output().expect("run kcp");
    let line = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let version = line.rsplit(' ').next().unwrap_or_default().to_owned();
    let out = std::env::var_os("KCP_MANIFEST");
    let row = match (for_kcp_version(&line), &out) {
        (Ok(row), _) => row,
        (Err(_), Some(_)) => ferroplane_manifest(),
        (Err(error), None) => {
            let _ = std::io::stderr().write_all(format!("manifest: NOT RUN: {error}\n").as_bytes());
            return;
        }
    };
    let dir = tempfile::tempdir().expect("create a directory");
    let file = dir.path().join("state.db");
    let mut store = Command::new(it::binary());
    store.arg("store");
    let store = Kine::start(store, &file);
    let flag = format!("--etcd-servers={}", store.url);
    let root = dir.path().join("root");
    let server = Server::start_binary(Path::new(&kcp), &root, &[&flag], GO_START_TIMEOUT);
    let program = Program { kind: "kcp".into(), version };
    let observed = observe_manifest(server.expect("start Go kcp"), &file, program, &row);
    drop(store);
    if let Some(out) = out {
        let text = serde_json::to_string_pretty(&observed).expect("a manifest is JSON");
        std::fs::write(out, text + "\n").expect("write the manifest");
    }
    assert_eq!(format_differences(&differences(&row, &observed)), "");
}

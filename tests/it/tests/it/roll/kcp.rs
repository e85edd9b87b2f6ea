//! Rolls from Ferroplane to Go kcp, between Go kcp slots and back, all on the same data. These
//! tests require `KCP_BIN`.

use std::io::Write;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::fixture::{Fixture, StopOnDrop};
use crate::it::front::poll;

/// The longest acceptable time without a leader after Go kcp exits. The next server acquires the
/// Lease when it next polls.
const GAP_MILLIS_MAX: u64 = 5000;

/// Checks that no readiness poll fails, that leadership gaps are short and that the store starts
/// before Go kcp.
#[test]
fn a_go_kcp_takes_over_and_hands_back() {
    let Some(kcp) = go_kcp_flag("roll to a Go kcp") else { return };
    let fixture = Fixture::with_slot(&[]);
    fixture.create_workspace("ours");
    let to_ferroplane = format!("--to={}", it::binary().display());
    let (done, address) = (AtomicBool::new(false), fixture.address());
    let (n, failed) = std::thread::scope(|scope| {
        let polls = scope.spawn(|| poll(&address, &done));
        let stop_polling = StopOnDrop(&done);
        roll(&fixture, &[&kcp, "--kind=kcp", "--ready-timeout=180s"], GAP_MILLIS_MAX);
        let (server, store) = (start_ticks(&fixture, "server"), start_ticks(&fixture, "store"));
        assert!(store < server, "the store must start first: store {store}, kcp {server}");
        assert_eq!(fixture.workspaces(), ["ours"]);
        fixture.create_workspace("theirs");
        roll(&fixture, &["--ready-timeout=180s"], GAP_MILLIS_MAX);
        roll(&fixture, &[&to_ferroplane], GAP_MILLIS_MAX);
        drop(stop_polling);
        polls.join().expect("join the thread")
    });
    assert_eq!(failed, [""; 0], "some of the {n} readiness polls failed");
    let mut workspaces = fixture.workspaces();
    workspaces.sort();
    assert_eq!(workspaces, ["ours", "theirs"]);
    fixture.create_workspace("again");
    fixture.delete_workspace("theirs");
    // The store processes that served Go kcp must have exited.
    for slot in ["a", "b", "c"] {
        let lock = fixture.state_dir().join("slots").join(slot).join("store.lock");
        assert!(!super::fixture::is_locked(&lock), "{slot}");
    }
}

/// Here Go kcp creates the data and the key files.
#[test]
fn takes_over_an_installation_created_by_go_kcp() {
    let Some(kcp) = go_kcp_flag("roll from a Go kcp") else { return };
    let fixture = Fixture::with_slot(&[&kcp, "--kind=kcp", "--ready-timeout=180s"]);
    fixture.create_workspace("theirs");
    let to_ferroplane = format!("--to={}", it::binary().display());
    roll(&fixture, &[&to_ferroplane], GAP_MILLIS_MAX);
    assert_eq!(fixture.workspaces(), ["theirs"]);
    fixture.create_workspace("ours");
}

/// If Go kcp becomes leader but fails the probe, the rollback must not wait a minute for its Lease
/// to expire.
#[test]
fn rollback_does_not_wait_for_go_kcp_lease() {
    let Some(kcp) = go_kcp_flag("roll back from a Go kcp") else { return };
    let fixture = Fixture::with_slot(&[]);
    let (events, code) =
        fixture.roll(&[&kcp, "--kind=kcp", "--ready-timeout=180s", "--probe-timeout=1s"]);
    let ended = Instant::now();
    assert_eq!(code, 1, "{events:#?}");
    let became_leader = events.iter().any(|e| e["event"] == "found" && e["step"] == "lease");
    assert!(became_leader, "Go kcp never became leader: {events:#?}");
    assert_eq!(fixture.live(), "a");
    fixture.create_workspace("after");
    assert!(ended.elapsed() < Duration::from_secs(30), "{:?}", ended.elapsed());
}

/// Returns the `--to` flag for Go kcp, or prints a notice if `KCP_BIN` is not set.
fn go_kcp_flag(test: &str) -> Option<String> {
    let to_kcp = std::env::var_os("KCP_BIN");
    if to_kcp.is_none() {
        let _ = writeln!(std::io::stderr(), "{test}: NOT RUN: set KCP_BIN to a Go kcp binary");
    }
    Some(format!("--to={}", to_kcp?.to_string_lossy()))
}

/// Runs a roll, and asserts that it succeeds with a leadership gap below `gap_millis_max`.
fn roll(fixture: &Fixture, flags: &[&str], gap_millis_max: u64) {
    let (events, code) = fixture.roll(flags);
    assert_eq!(code, 0, "{events:#?}");
    let event_field = |event: &str, step: &str, field: &str| {
        let found = events.iter().find(|e| e["event"] == event && e["step"] == step);
        found.and_then(|e| e[field].as_u64()).expect("the roll reports this event")
    };
    let gap = event_field("found", "lease", "after");
    let millis_since_drain =
        event_field("found", "lease", "millis") - event_field("step", "drain", "millis");
    eprintln!(
        "roll {flags:?}: new leader after {gap} ms, {millis_since_drain} ms after the signal"
    );
    assert!(gap < gap_millis_max, "{gap} ms");
}

/// Returns the start time of one of the live slot's processes, in clock ticks.
fn start_ticks(fixture: &Fixture, role: &str) -> u64 {
    let file = fixture.state_dir().join("slots").join(fixture.live()).join(format!("{role}.json"));
    let text = std::fs::read(&file).expect("read");
    let record: Value = serde_json::from_slice(&text).expect("JSON");
    record["startTicks"].as_u64().expect("ticks")
}

//! Tests rolls during which a slot, the store or the front fails.

use std::time::{Duration, Instant};

use it::Server;
use serde_json::Value;

use super::fixture::Fixture;

/// Runs a roll that must fail without changing anything. Returns the reported reason.
fn assert_rolls_back(fixture: &Fixture, flags: &[&str]) -> String {
    let (live, fingerprint) = (fixture.live(), fixture.fingerprint());
    let (events, code) = fixture.roll(flags);
    assert_eq!(code, 1, "{events:?}");
    assert_eq!(fixture.live(), live, "{events:?}");
    assert_eq!(fixture.fingerprint(), fingerprint, "{events:?}");
    assert!(!fixture.state_dir().join("roll-journal.json").exists());
    let end = events.iter().find(|e| e["event"] == "end").expect("an end event");
    assert_eq!(end["outcome"], "rolled-back");
    end["text"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn rolls_back_if_the_new_slot_does_not_start() {
    let fixture = Fixture::with_slot(&[]);
    let to =
        |name: &str, start: &str| format!("--to={}", fixture.wrapper_script(name, start).display());
    let exits = assert_rolls_back(&fixture, &[&to("exits", "echo 'error: no' >&2; exit 3")]);
    assert!(exits.contains("has exited: no") || exits.contains("failed to start: no"), "{exits}");
    let hangs =
        assert_rolls_back(&fixture, &[&to("hangs", "exec sleep 600"), "--ready-timeout=1s"]);
    assert!(hangs.contains("is not ready after 1 s (not listening)"), "{hangs}");
    // This slot listens but never becomes ready, because its store is empty and its controllers are
    // disabled.
    let other_store = format!(
        "unset FERROPLANE_EXPECT_DATA; for a; do shift; case \"$a\" in --etcd-servers=*) a=--etcd-servers=sqlite://{}/empty.db;; esac; \
         set -- \"$@\" \"$a\"; done; exec \"$ours\" \"$@\" --run-controllers=false",
        fixture.temp_dir().display()
    );
    let unready = to("unready", &other_store);
    let unready = assert_rolls_back(&fixture, &[&unready, "--ready-timeout=3s"]);
    assert!(unready.contains("is not ready after"), "{unready}");
    // This slot hangs and also ignores SIGTERM.
    let ignores_sigterm = assert_rolls_back(
        &fixture,
        &[&to("deaf", "trap '' TERM; while :; do sleep 1; done"), "--ready-timeout=1s"],
    );
    assert!(ignores_sigterm.contains("is not ready after 1 s"), "{ignores_sigterm}");
}

#[test]
fn roll_fails_if_the_store_disappears() {
    let fixture = Fixture::with_slot(&[]);
    if !fixture.is_sqlite() {
        return;
    }
    let (store, aside) = (fixture.temp_dir().join("store"), fixture.temp_dir().join("aside"));
    std::fs::rename(&store, &aside).expect("take the store away");
    let (events, code) = fixture.roll(&[]);
    std::fs::rename(&aside, &store).expect("bring it back");
    assert_eq!(code, 1, "{events:?}");
    assert!(events.iter().any(|e| e["text"].as_str().is_some_and(|t| t.starts_with("backup: "))));
    // Now remove the store during the roll, just before the new slot starts.
    let mut child = fixture.roll_until(&[], "material").expect("the roll reaches the step");
    std::fs::rename(&store, &aside).expect("take the store away");
    let status = child.wait().expect("wait for the process");
    std::fs::rename(&aside, &store).expect("bring it back");
    assert_eq!(status.code(), Some(1));
    assert_eq!(fixture.live(), "a");
    fixture.create_workspace("after");
}

/// A paused third server holds the lease. No controllers run, so the probe fails.
#[test]
fn roll_fails_if_the_lease_is_never_released() {
    let fixture = Fixture::start();
    let store = format!("--etcd-servers={}", fixture.store());
    let flags = [&*store, "--enable-leader-election", "--leader-election-lease-duration=3600s"];
    let holder =
        Server::start_in(&fixture.temp_dir().join("holder"), &flags).expect("start the holder");
    let (events, code) = fixture.roll(&[&fixture.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    holder.pause();
    let (events, code) = fixture.roll(&[]);
    holder.resume();
    assert_eq!(code, 1, "{events:?}");
    let text =
        events.iter().find(|e| e["event"] == "end").expect("an end event")["text"].to_string();
    assert!(text.contains("probe: ") && text.contains("there is no leader"), "{text}");
    assert_eq!(fixture.live(), "a");
    assert_eq!(fixture.workspaces(), [""; 0]);
}

/// The roll only discovers that a third server holds the lease after it has stopped the old slot.
/// The rollback therefore has to restart that slot.
#[test]
fn rollback_restarts_a_stopped_old_slot() {
    let fixture = Fixture::start();
    let store = format!("--etcd-servers={}", fixture.store());
    let flags = [&*store, "--enable-leader-election"];
    let holder =
        Server::start_in(&fixture.temp_dir().join("holder"), &flags).expect("start the holder");
    let (events, code) = fixture.roll(&[&fixture.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    let before = fixture.pid("a");
    let (events, code) = fixture.roll(&[]);
    assert_eq!(code, 1, "{events:?}");
    let steps: Vec<_> =
        events.iter().filter(|e| e["event"] == "step").map(|e| &e["step"]).collect();
    let back = ["end-old", "start-old", "ready-old", "flip-back", "stop-new", "finish-back"];
    assert!(steps.ends_with(&back.map(Value::from).iter().collect::<Vec<_>>()), "{steps:?}");
    assert_eq!(fixture.live(), "a");
    assert_ne!(fixture.pid("a"), before);
    fixture.create_workspace("after");
    drop(holder);
}

/// A paused slot cannot release its lease, so the new slot takes over when the lease expires. The
/// old slot is eventually killed, or exits when it resumes.
#[test]
fn roll_replaces_a_paused_slot() {
    let fixture = Fixture::with_slot(&[]);
    fixture.pause("a");
    let started = Instant::now();
    fixture.resume_later("a", Duration::from_secs(25));
    let (events, code) = fixture.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert!(started.elapsed() < Duration::from_secs(60), "{events:?}");
    assert_eq!(fixture.live(), "b");
    fixture.create_workspace("after");
}

#[test]
fn a_live_slot_that_died_is_replaced() {
    let fixture = Fixture::with_slot(&[]);
    fixture.create_workspace("kept");
    fixture.kill("a");
    let (events, code) = fixture.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert_eq!((&*fixture.live(), fixture.workspaces()), ("b", vec!["kept".to_owned()]));
}

/// Without a front, the roll can neither flip nor roll back. The next roll resumes it once the
/// front has been restarted.
#[test]
fn front_failure_during_a_roll_needs_an_operator() {
    let mut fixture = Fixture::with_slot(&[]);
    let mut child = fixture.roll_until(&[], "start").expect("the roll reaches the step");
    fixture.front.kill();
    let status = child.wait().expect("wait for the process");
    assert_eq!(status.code(), Some(5));
    let (error, code) = fixture.roll_error(&[]);
    assert_eq!(code, 2, "{error}");
    fixture.restart_front();
    assert_eq!(fixture.live(), "a");
    let (events, code) = fixture.roll(&[]);
    // Depending on whether the first roll managed to start the slot, the second either completes it
    // or rolls back.
    let live = if code == 0 { "b" } else { "a" };
    assert!(code < 2, "{events:?}");
    assert_eq!(fixture.live(), live, "{events:?}");
    fixture.create_workspace("after");
}

/// Kills a slot at the start of each step in turn. Leases don't expire during this test, so the
/// roll has to release a dead leader's lease.
fn kill_at_each_step(which: &str, steps: &[&str]) {
    let fixture = Fixture::with_slot(&["--", "--leader-election-lease-duration=3600s"]);
    for step in steps {
        let old = fixture.live();
        let new = if old == "a" { "b" } else { "a" };
        let (victim, survivor) = if which == "old" { (&*old, new) } else { (new, &*old) };
        // An open connection stops the old slot from exiting, and the roll from finishing, before
        // the kill.
        let client = fixture.idle_client();
        let mut child = fixture.roll_until(&[], step).expect("the roll reaches the step");
        fixture.kill(victim);
        fixture.await_service(&format!("{which} slot killed in {step}"));
        drop(client);
        let code = child.wait().expect("wait for the process").code();
        assert_eq!(code, Some(i32::from(which == "new")), "{step}");
        assert_eq!((&*fixture.live(), fixture.workspaces()), (survivor, Vec::new()), "{step}");
    }
    fixture.create_workspace("after");
}

#[test]
fn rolls_back_if_the_new_slot_dies() {
    kill_at_each_step("new", &["probe", "drain", "lease", "confirm", "retire"]);
}

#[test]
fn roll_completes_if_the_old_slot_dies() {
    kill_at_each_step("old", &["start", "ready", "probe", "drain"]);
}

/// If the old slot hasn't been signalled yet, it keeps its connections and remains the leader.
#[test]
fn rollback_before_the_signal_keeps_the_old_slot() {
    let fixture = Fixture::with_slot(&[]);
    let before = fixture.pid("a");
    // A client that keeps its connection makes the roll wait before it sends the signal.
    let client = fixture.idle_client();
    fixture.interrupt(&[], "drain");
    let (events, code) = fixture.roll(&["--back"]);
    assert_eq!(code, 1, "{events:?}");
    assert_eq!((&*fixture.live(), fixture.pid("a")), ("a", before), "{events:?}");
    fixture.create_workspace("after");
    drop(client);
}

/// Each roll also replaces the standby, which takes over if the live slot dies.
#[test]
fn rolls_maintain_a_standby() {
    let fixture = Fixture::with_slot(&["--standby"]);
    let standby = |fixture: &Fixture| {
        let text = std::fs::read(fixture.state_dir().join("roll.json")).expect("read");
        let config: Value = serde_json::from_slice(&text).expect("JSON");
        config["warm"].as_str().expect("a standby slot").to_owned()
    };
    assert_eq!((&*fixture.live(), &*standby(&fixture)), ("a", "b"));
    let (events, code) = fixture.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert_eq!((&*fixture.live(), &*standby(&fixture)), ("c", "d"));
    fixture.create_workspace("kept");
    fixture.kill("c");
    let started = Instant::now();
    assert_eq!(fixture.workspaces(), ["kept"], "the standby should serve the next connection");
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    assert_eq!(fixture.live(), "d");
    let (events, code) = fixture.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert_eq!((&*fixture.live(), &*standby(&fixture)), ("a", "b"));
    assert_eq!(fixture.workspaces(), ["kept"]);
    let (events, code) = fixture.roll(&["--standby=false"]);
    assert_eq!(code, 0, "{events:?}");
    assert!(!fixture.is_running("b"), "{events:?}");
}

#[test]
fn a_failed_roll_restarts_an_old_slot_that_has_died() {
    let fixture = Fixture::with_slot(&[]);
    fixture.kill("a");
    let to = format!("--to={}", fixture.wrapper_script("exits", "exit 3").display());
    assert_eq!((fixture.roll(&[&to]).1, &*fixture.live()), (1, "a"));
    fixture.create_workspace("after");
}

#[test]
fn a_roll_follows_the_standby_after_a_flip_and_after_a_failover() {
    let fixture = Fixture::with_slot(&["--standby"]);
    let running = || ["a", "b", "c", "d"].map(|slot| fixture.is_running(slot));
    fixture.front.flip("b");
    fixture.roll_ok(&[]);
    assert_eq!(running(), [false, false, true, true]);
    let mut child = fixture.roll_until(&[], "ready").expect("the roll reaches the step");
    fixture.kill("c");
    assert!(child.wait().expect("wait for the process").success());
    assert_eq!(running(), [true, true, false, false]);
}

/// In these tests, the front is limited to 250 connections.
#[test]
fn anonymous_connections_cannot_lock_out_users() {
    let fixture = Fixture::with_slot(&[]);
    let url = format!("https://{}/readyz", fixture.address());
    let hold = |_| {
        let agent = it::agent();
        agent.get(&url).call().expect("a response").body_mut().read_to_vec().expect("a body");
        agent
    };
    let _held: Vec<_> = (0..280).map(hold).collect();
    fixture.create_workspace("after");
}

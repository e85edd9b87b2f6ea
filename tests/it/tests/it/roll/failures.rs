//! New slots that fail: the old one serves, and nothing has been changed.

use std::time::{Duration, Instant};

use it::Server;
use serde_json::Value;

use super::rig::Rig;

/// A roll to a program that fails: why, and that everything is as it was.
fn fails(rig: &Rig, flags: &[&str]) -> String {
    let (live, newest) = (rig.live(), rig.newest());
    let (events, code) = rig.roll(flags);
    assert_eq!(code, 1, "{events:?}");
    assert_eq!(rig.live(), live, "{events:?}");
    assert_eq!(rig.newest(), newest, "{events:?}");
    assert!(!rig.folder().join("roll-journal.json").exists());
    let end = events.iter().find(|e| e["event"] == "end").expect("it says how it has ended");
    assert_eq!(end["outcome"], "rolled-back");
    end["text"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn a_slot_that_does_not_come_up_is_taken_back() {
    let rig = Rig::with_slot(&[]);
    let to = |name: &str, start: &str| format!("--to={}", rig.variant(name, start).display());
    let exits = fails(&rig, &[&to("exits", "echo 'error: no' >&2; exit 3")]);
    assert!(exits.contains("has ended: no") || exits.contains("does not start: no"), "{exits}");
    let hangs = fails(&rig, &[&to("hangs", "exec sleep 600"), "--ready-timeout=1s"]);
    assert!(hangs.contains("is not ready after 1 s (it does not listen)"), "{hangs}");
    // It serves, but its store has nothing, and it may not lead.
    let other_store = format!(
        "unset FERROPLANE_EXPECT_DATA; for a; do shift; case \"$a\" in --etcd-servers=*) a=--etcd-servers=sqlite://{}/empty.db;; esac; \
         set -- \"$@\" \"$a\"; done; exec \"$ours\" \"$@\" --run-controllers=false",
        rig.dir().display()
    );
    let unready = to("unready", &other_store);
    let unready = fails(&rig, &[&unready, "--ready-timeout=3s"]);
    assert!(unready.contains("is not ready after"), "{unready}");
    // It ignores SIGTERM besides.
    let deaf = fails(
        &rig,
        &[&to("deaf", "trap '' TERM; while :; do sleep 1; done"), "--ready-timeout=1s"],
    );
    assert!(deaf.contains("is not ready after 1 s"), "{deaf}");
}

#[test]
fn a_store_that_goes_away_stops_the_roll() {
    let rig = Rig::with_slot(&[]);
    if !rig.is_sqlite() {
        return;
    }
    let (store, aside) = (rig.dir().join("store"), rig.dir().join("aside"));
    std::fs::rename(&store, &aside).expect("take the store away");
    let (events, code) = rig.roll(&[]);
    std::fs::rename(&aside, &store).expect("bring it back");
    assert_eq!(code, 1, "{events:?}");
    assert!(events.iter().any(|e| e["text"].as_str().is_some_and(|t| t.starts_with("backup: "))));
    // In the midst of it: the new slot finds no store.
    let mut child = rig.roll_until(&[], "material").expect("the step comes");
    std::fs::rename(&store, &aside).expect("take the store away");
    let status = child.wait().expect("it ends");
    std::fs::rename(&aside, &store).expect("bring it back");
    assert_eq!(status.code(), Some(1));
    assert_eq!(rig.live(), "a");
    rig.workspace("after");
}

/// Neither slot leads, and who does is paused: it lets nobody lead, so that the probe fails.
#[test]
fn a_lease_that_is_not_let_go_stops_the_roll() {
    let rig = Rig::start();
    let store = format!("--etcd-servers={}", rig.store());
    let flags = [&*store, "--enable-leader-election", "--leader-election-lease-duration=3600s"];
    let holder = Server::start_in(&rig.dir().join("holder"), &flags).expect("start the holder");
    let (events, code) = rig.roll(&[&rig.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    holder.pause();
    let (events, code) = rig.roll(&[]);
    holder.resume();
    assert_eq!(code, 1, "{events:?}");
    let text = events.iter().find(|e| e["event"] == "end").expect("an end")["text"].to_string();
    assert!(text.contains("probe: ") && text.contains("nobody leads"), "{text}");
    assert_eq!(rig.live(), "a");
    assert_eq!(rig.workspaces(), [""; 0]);
}

/// The old slot has been told to end when it shows that another leads and stays: its program is
/// started again.
#[test]
fn an_old_slot_that_was_told_to_end_is_started_again() {
    let rig = Rig::start();
    let store = format!("--etcd-servers={}", rig.store());
    let flags = [&*store, "--enable-leader-election"];
    let holder = Server::start_in(&rig.dir().join("holder"), &flags).expect("start the holder");
    let (events, code) = rig.roll(&[&rig.store_flag()]);
    assert_eq!(code, 0, "{events:?}");
    let before = rig.pid("a");
    let (events, code) = rig.roll(&[]);
    assert_eq!(code, 1, "{events:?}");
    let steps: Vec<_> =
        events.iter().filter(|e| e["event"] == "step").map(|e| &e["step"]).collect();
    let back = ["end-old", "start-old", "ready-old", "flip-back", "stop-new", "finish-back"];
    assert!(steps.ends_with(&back.map(Value::from).iter().collect::<Vec<_>>()), "{steps:?}");
    assert_eq!(rig.live(), "a");
    assert_ne!(rig.pid("a"), before);
    rig.workspace("after");
    drop(holder);
}

/// A slot that is paused does not let go of its lease: it lapses, the new slot leads, and the old
/// one, which cannot end, is killed at last or ends when it wakes.
#[test]
fn a_paused_slot_is_rolled_away_from() {
    let rig = Rig::with_slot(&[]);
    rig.pause("a");
    let began = Instant::now();
    rig.resume_later("a", Duration::from_secs(25));
    let (events, code) = rig.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert!(began.elapsed() < Duration::from_secs(60), "{events:?}");
    assert_eq!(rig.live(), "b");
    rig.workspace("after");
}

/// The live slot died, with its host or alone: a new one takes its place.
#[test]
fn a_live_slot_that_died_is_replaced() {
    let rig = Rig::with_slot(&[]);
    rig.workspace("kept");
    rig.kill("a");
    let (events, code) = rig.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert_eq!((&*rig.live(), rig.workspaces()), ("b", vec!["kept".to_owned()]));
}

/// Without a front nothing can be flipped, forth or back: the next roll goes on from there.
#[test]
fn a_front_that_dies_in_the_midst_needs_a_hand() {
    let mut rig = Rig::with_slot(&[]);
    let mut child = rig.roll_until(&[], "start").expect("the step comes");
    rig.front.kill();
    let status = child.wait().expect("it ends");
    assert_eq!(status.code(), Some(5));
    let (told, code) = rig.refused(&[]);
    assert_eq!(code, 2, "{told}");
    rig.restart_front();
    assert_eq!(rig.live(), "a");
    let (events, code) = rig.roll(&[]);
    // It may have come to start the slot, or has failed at it and goes back.
    let live = if code == 0 { "b" } else { "a" };
    assert!(code < 2, "{events:?}");
    assert_eq!(rig.live(), live, "{events:?}");
    rig.workspace("after");
}

/// Kills a slot at the beginning of each step in turn. No lease expires during the test, so the
/// roll has to release that of a dead leader.
fn kill_at_each_step(which: &str, steps: &[&str]) {
    let rig = Rig::with_slot(&["--", "--leader-election-lease-duration=3600s"]);
    for step in steps {
        let old = rig.live();
        let new = if old == "a" { "b" } else { "a" };
        let (victim, survivor) = if which == "old" { (&*old, new) } else { (new, &*old) };
        // An open connection keeps the old slot, and so the roll, from ending before the kill.
        let kept = rig.idle_client();
        let mut child = rig.roll_until(&[], step).expect("the step comes");
        rig.kill(victim);
        rig.await_service(&format!("{which} slot killed in {step}"));
        drop(kept);
        let code = child.wait().expect("it ends").code();
        assert_eq!(code, Some(i32::from(which == "new")), "{step}");
        assert_eq!((&*rig.live(), rig.workspaces()), (survivor, Vec::new()), "{step}");
    }
    rig.workspace("after");
}

#[test]
fn a_new_slot_that_dies_is_taken_back() {
    kill_at_each_step("new", &["probe", "drain", "lease", "confirm", "retire"]);
}

#[test]
fn an_old_slot_that_dies_is_replaced_at_once() {
    kill_at_each_step("old", &["start", "ready", "probe", "drain"]);
}

/// An old slot that has not been told to end stays, with its connections and as the leader.
#[test]
fn going_back_before_the_signal_keeps_the_old_slot() {
    let rig = Rig::with_slot(&[]);
    let before = rig.pid("a");
    // A client that keeps its connection makes the roll wait before it sends the signal.
    let kept = rig.idle_client();
    rig.interrupt(&[], "drain");
    let (events, code) = rig.roll(&["--back"]);
    assert_eq!(code, 1, "{events:?}");
    assert_eq!((&*rig.live(), rig.pid("a")), ("a", before), "{events:?}");
    rig.workspace("after");
    drop(kept);
}

/// A second slot that is kept ready: rolls renew it, and it takes the place of a live one that
/// died.
#[test]
fn a_second_slot_is_kept_ready() {
    let rig = Rig::with_slot(&["--standby"]);
    let kept = |rig: &Rig| {
        let text = std::fs::read(rig.folder().join("roll.json")).expect("read");
        let config: Value = serde_json::from_slice(&text).expect("JSON");
        config["warm"].as_str().expect("a slot is kept ready").to_owned()
    };
    assert_eq!((&*rig.live(), &*kept(&rig)), ("a", "b"));
    let (events, code) = rig.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert_eq!((&*rig.live(), &*kept(&rig)), ("c", "d"));
    rig.workspace("kept");
    rig.kill("c");
    let began = Instant::now();
    assert_eq!(rig.workspaces(), ["kept"], "the next connection is answered by the second slot");
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    assert_eq!(rig.live(), "d");
    let (events, code) = rig.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert_eq!((&*rig.live(), &*kept(&rig)), ("a", "b"));
    assert_eq!(rig.workspaces(), ["kept"]);
    let (events, code) = rig.roll(&["--standby=false"]);
    assert_eq!(code, 0, "{events:?}");
    assert!(!rig.runs("b"), "{events:?}");
}

#[test]
fn a_failed_roll_restarts_an_old_slot_that_has_died() {
    let rig = Rig::with_slot(&[]);
    rig.kill("a");
    let to = format!("--to={}", rig.variant("exits", "exit 3").display());
    assert_eq!((rig.roll(&[&to]).1, &*rig.live()), (1, "a"));
    rig.workspace("after");
}

#[test]
fn a_roll_follows_the_standby_after_a_flip_and_after_a_failover() {
    let rig = Rig::with_slot(&["--standby"]);
    let running = || ["a", "b", "c", "d"].map(|slot| rig.runs(slot));
    rig.front.flip("b");
    rig.roll_ok(&[]);
    assert_eq!(running(), [false, false, true, true]);
    let mut child = rig.roll_until(&[], "ready").expect("the step comes");
    rig.kill("c");
    assert!(child.wait().expect("it ends").success());
    assert_eq!(running(), [true, true, false, false]);
}

/// The front of these tests takes 200 connections.
#[test]
fn connections_of_a_stranger_lock_nobody_out() {
    let rig = Rig::with_slot(&[]);
    let url = format!("https://{}/readyz", rig.address());
    let hold = |_| {
        let agent = it::agent();
        agent.get(&url).call().expect("an answer").body_mut().read_to_vec().expect("a body");
        agent
    };
    let _held: Vec<_> = (0..230).map(hold).collect();
    rig.workspace("after");
}

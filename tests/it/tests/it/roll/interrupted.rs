//! Kills a roll at each of its steps. The next roll must complete it without clients noticing.

use std::sync::atomic::AtomicBool;

use super::fixture::{Fixture, StopOnDrop};
use crate::it::front::poll;

const STEPS: [&str; 11] = [
    "backup", "material", "start", "ready", "probe", "flip", "drain", "lease", "confirm", "retire",
    "finish",
];

#[test]
fn a_roll_that_is_killed_at_any_step_is_finished_by_the_next() {
    let fixture = Fixture::with_slot(&[]);
    fixture.create_workspace("kept");
    let (done, address) = (AtomicBool::new(false), fixture.address());
    let (n, failed) = std::thread::scope(|scope| {
        let polls = scope.spawn(|| poll(&address, &done));
        let running = StopOnDrop(&done);
        for step in STEPS {
            let before = fixture.live();
            // The last steps may be skipped if the old slot has already exited.
            if let Some(mut child) = fixture.roll_until(&["--no-wait"], step) {
                child.kill().expect("kill the roll");
                child.wait().expect("wait for the process");
                let (events, code) = fixture.roll(&[]);
                // If the killed roll had already finished, this was a new roll.
                assert_eq!(code, 0, "{step}: {events:?}");
            }
            assert!(!fixture.state_dir().join("roll-journal.json").exists(), "{step}");
            assert_eq!(fixture.workspaces(), ["kept"], "{step}");
            if step != "finish" {
                assert_ne!(fixture.live(), before, "{step}");
            }
        }
        drop(running);
        polls.join().expect("join the thread")
    });
    assert_eq!(failed, [""; 0], "out of {n} polls");
}

/// The configuration hasn't been saved yet, but the next roll must still work without flags.
#[test]
fn a_first_roll_that_is_killed_is_finished_by_the_next() {
    let fixture = Fixture::start();
    fixture.interrupt(&[&fixture.store_flag()], "ready");
    let (events, code) = fixture.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert_eq!(fixture.live(), "a");
    fixture.create_workspace("after");
}

#[test]
fn interrupted_roll_can_be_rolled_back() {
    let fixture = Fixture::with_slot(&[]);
    for step in ["start", "flip", "lease"] {
        let before = fixture.live();
        fixture.interrupt(&["--public-url=https://new.localhost"], step);
        let (error, code) = fixture.roll_error(&["--to=/bin/true"]);
        assert_eq!(code, 2, "{error}");
        assert!(error.contains("is not finished"), "{error}");
        assert_eq!(fixture.roll_error(&["--standby"]).1, 2);
        let (events, code) = fixture.roll(&["--back"]);
        assert_eq!(code, 1, "{step}: {events:?}");
        assert_eq!(fixture.live(), before, "{step}: {events:?}");
        assert_eq!(fixture.workspaces(), [""; 0], "{step}");
        fixture.create_workspace(&format!("after-{step}"));
        fixture.delete_workspace(&format!("after-{step}"));
    }
    let (error, code) = fixture.roll_error(&["--back"]);
    assert!(code == 2 && error.contains("there is no unfinished roll"), "{error}");
}

//! A roll that is killed at any of its steps: the next one finishes it, and clients notice neither.

use std::sync::atomic::AtomicBool;

use super::rig::{Done, Rig};
use crate::it::front::poll;

const STEPS: [&str; 11] = [
    "backup", "material", "start", "ready", "probe", "flip", "drain", "lease", "confirm", "retire",
    "finish",
];

#[test]
fn a_roll_that_is_killed_at_any_step_is_finished_by_the_next() {
    let rig = Rig::with_slot(&[]);
    rig.workspace("kept");
    let (done, address) = (AtomicBool::new(false), rig.address());
    let (n, failed) = std::thread::scope(|scope| {
        let polls = scope.spawn(|| poll(&address, &done));
        let running = Done(&done);
        for step in STEPS {
            let before = rig.live();
            // The last steps may not come: the old slot has ended by itself.
            if let Some(mut child) = rig.roll_until(&["--no-wait"], step) {
                child.kill().expect("kill the roll");
                child.wait().expect("it ends");
                let (events, code) = rig.roll(&[]);
                // One that was killed when all was done has nothing to finish, and is a new roll.
                assert_eq!(code, 0, "{step}: {events:?}");
            }
            assert!(!rig.folder().join("roll-journal.json").exists(), "{step}");
            assert_eq!(rig.workspaces(), ["kept"], "{step}");
            if step != "finish" {
                assert_ne!(rig.live(), before, "{step}");
            }
        }
        drop(running);
        polls.join().expect("no panic")
    });
    assert_eq!(failed, [""; 0], "of {n} polls");
}

/// Nothing is kept yet, and the next roll need not be told again.
#[test]
fn a_first_roll_that_is_killed_is_finished_by_the_next() {
    let rig = Rig::start();
    rig.interrupt(&[&rig.store_flag()], "ready");
    let (events, code) = rig.roll(&[]);
    assert_eq!(code, 0, "{events:?}");
    assert_eq!(rig.live(), "a");
    rig.workspace("after");
}

#[test]
fn a_roll_that_was_cut_off_can_go_back() {
    let rig = Rig::with_slot(&[]);
    for step in ["start", "flip", "lease"] {
        let before = rig.live();
        rig.interrupt(&["--public-url=https://new.localhost"], step);
        let (told, code) = rig.refused(&["--to=/bin/true"]);
        assert_eq!(code, 2, "{told}");
        assert!(told.contains("is not finished"), "{told}");
        assert_eq!(rig.refused(&["--standby"]).1, 2);
        let (events, code) = rig.roll(&["--back"]);
        assert_eq!(code, 1, "{step}: {events:?}");
        assert_eq!(rig.live(), before, "{step}: {events:?}");
        assert_eq!(rig.workspaces(), [""; 0], "{step}");
        rig.workspace(&format!("after-{step}"));
        rig.delete_workspace(&format!("after-{step}"));
    }
    let (told, code) = rig.refused(&["--back"]);
    assert!(code == 2 && told.contains("there is no unfinished roll"), "{told}");
}

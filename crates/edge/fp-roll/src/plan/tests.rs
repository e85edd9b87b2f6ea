//! Tests every path through a roll: success, an interruption after each step, and a failure at each
//! step.

use super::*;
use crate::config::{Config, Program};
use crate::journal::{NewSlot, OldSlot};
use expect_test::{Expect, expect};
use fp_front::ServerKind;

fn name(text: &str) -> SlotName {
    text.parse().expect("a name")
}

/// Returns the initial state of a roll from `a` to `b`. `old` is whether `a` is running, or `None`
/// if there is no old slot.
fn roll(old: Option<bool>, outage: bool) -> State {
    let program =
        || Program { kind: ServerKind::Ferroplane, binary: "/f".into(), flags: Vec::new() };
    let slot = old.map(|ran| OldSlot { slot: name("a"), program: program(), ran });
    let new = NewSlot { slot: name("b"), program: program() };
    let config = Config {
        store: "sqlite:///s.db".into(),
        public_url: "https://h".into(),
        program: program(),
        password_file: None,
        standby: false,
        standby_slot: None,
    };
    State {
        live: old.map(|_| name("a")),
        old_running: old == Some(true),
        new_running: false,
        journal: Journal::new("1-2".into(), config, slot, new, outage),
    }
}

fn is_final(step: &RollStep) -> bool {
    matches!(step, RollStep::Finish | RollStep::FinishRollback | RollStep::Abandon(_))
}

/// Returns the names of the steps from `state` to the end of the roll.
fn steps(mut state: State) -> String {
    let mut names = Vec::new();
    for _ in 0..STEPS_MAX {
        let step = plan(&state);
        names.push(step.name());
        if is_final(&step) {
            return names.join(" ");
        }
        simulate_success(&mut state, &step);
    }
    panic!("the roll does not terminate: {names:?}");
}

fn check(render: impl Fn(State) -> String, state: State, expected: Expect) {
    expected.assert_eq(&render(state));
}

#[test]
fn plans_successful_rolls() {
    check(steps, roll(None, false), expect!["backup material start ready probe flip finish"]);
    check(
        steps,
        roll(Some(true), false),
        expect!["backup material start ready probe flip drain lease confirm retire finish"],
    );
    // A dead old slot is not drained or waited for.
    check(
        steps,
        roll(Some(false), false),
        expect!["backup material start ready flip probe finish"],
    );
    check(
        steps,
        roll(Some(true), true),
        expect!["drain retire backup material start ready lease probe flip finish"],
    );
    let mut with_standby = roll(Some(true), false);
    with_standby.journal.old_standby = Some(name("c"));
    with_standby.journal.new_standby = Some(name("d"));
    check(
        steps,
        with_standby.clone(),
        expect![
            "backup material start ready probe flip cool drain lease confirm warm retire finish"
        ],
    );
    with_standby.journal.outage = true;
    check(
        steps,
        with_standby,
        expect!["cool drain retire backup material start ready lease probe flip warm finish"],
    );
    // The standby replaces a dead live slot.
    let mut promoted = roll(Some(false), false);
    promoted.journal.new_standby = Some(name("d"));
    promoted.new_running = true;
    let done = &mut promoted.journal.done;
    (done.backed_up, done.keys_ready, done.start_attempted, done.started) =
        (true, true, true, true);
    check(steps, promoted, expect!["ready flip probe warm finish"]);
    let state = roll(Some(true), false);
    assert_eq!(outline(&state.journal).join(" "), steps(state));
}

/// Interrupts the roll after each step, before the journal is written, and lists the steps that are
/// planned on resume.
fn interrupt_each_step(mut state: State) -> String {
    let mut out = String::new();
    loop {
        let step = plan(&state);
        if is_final(&step) {
            return out;
        }
        let mut after = state.clone();
        simulate_success(&mut after, &step);
        // The step took effect, but the journal does not record it.
        let resumed = State { journal: state.journal, ..after.clone() };
        out += &format!("{}: {}\n", step.name(), steps(resumed));
        state = after;
    }
}

#[test]
fn resumes_after_every_step() {
    check(
        interrupt_each_step,
        roll(Some(true), false),
        expect![[r#"
        backup: backup material start ready probe flip drain lease confirm retire finish
        material: material start ready probe flip drain lease confirm retire finish
        start: start ready probe flip drain lease confirm retire finish
        ready: ready probe flip drain lease confirm retire finish
        probe: probe flip drain lease confirm retire finish
        flip: drain lease confirm retire finish
        drain: drain lease confirm retire finish
        lease: lease confirm retire finish
        confirm: confirm retire finish
        retire: finish
    "#]],
    );
    check(
        interrupt_each_step,
        roll(Some(true), true),
        expect![[r#"
        drain: drain retire backup material start ready lease probe flip finish
        retire: backup material start ready lease probe flip finish
        backup: backup material start ready lease probe flip finish
        material: material start ready lease probe flip finish
        start: start ready lease probe flip finish
        ready: ready lease probe flip finish
        lease: lease probe flip finish
        probe: probe flip finish
        flip: finish
    "#]],
    );
}

/// Fails each step, both before and after it takes effect, and lists the rollback steps.
fn fail_each_step(mut state: State) -> String {
    let mut out = String::new();
    loop {
        let step = plan(&state);
        if step.runs_after_success(&state.journal) {
            return out;
        }
        let mut after = state.clone();
        simulate_success(&mut after, &step);
        for mut failed in [state.clone(), State { journal: state.journal.clone(), ..after.clone() }]
        {
            failed.journal.failure = Some("x".into());
            if step == RollStep::Drain {
                failed.journal.done.old_shutdown = Some(ShutdownState::Pending);
            }
            if step == RollStep::Start {
                failed.journal.done.start_attempted = true;
            }
            if matches!(step, RollStep::Probe | RollStep::Confirm) {
                failed.journal.done.probe = Some("roll-1-2".into());
            }
            let line = format!("{}: {}\n", step.name(), steps(failed));
            if !out.ends_with(&line) {
                out += &line;
            }
        }
        state = after;
    }
}

#[test]
fn rolls_back_from_every_step() {
    check(
        fail_each_step,
        roll(None, false),
        expect![[r#"
            backup: finish-back
            material: finish-back
            start: finish-back
            start: stop-new finish-back
            ready: stop-new finish-back
            probe: stop-new finish-back
            flip: stop-new finish-back
            flip: finish
        "#]],
    );
    check(
        fail_each_step,
        roll(Some(true), false),
        expect![[r#"
            backup: finish-back
            material: finish-back
            start: finish-back
            start: stop-new finish-back
            ready: stop-new finish-back
            probe: stop-new sweep finish-back
            flip: stop-new finish-back
            flip: flip-back stop-new finish-back
            drain: end-old start-old ready-old flip-back stop-new finish-back
            lease: end-old start-old ready-old flip-back stop-new finish-back
            confirm: end-old start-old ready-old flip-back stop-new sweep finish-back
        "#]],
    );
    check(
        fail_each_step,
        roll(Some(true), true),
        expect![[r#"
            drain: end-old start-old ready-old flip-back finish-back
            retire: end-old start-old ready-old flip-back finish-back
            backup: end-old start-old ready-old flip-back finish-back
            material: end-old start-old ready-old flip-back finish-back
            start: end-old restore start-old ready-old flip-back finish-back
            start: stop-new end-old restore start-old ready-old flip-back finish-back
            ready: stop-new end-old restore start-old ready-old flip-back finish-back
            lease: stop-new end-old restore start-old ready-old flip-back finish-back
            probe: stop-new end-old restore start-old ready-old flip-back finish-back
            flip: stop-new end-old restore start-old ready-old flip-back finish-back
            flip: finish
        "#]],
    );
}

#[test]
fn rolls_back_if_new_slot_exits() {
    let mut state = roll(Some(true), false);
    for step in [
        RollStep::Backup,
        RollStep::CopyKeyMaterial,
        RollStep::Start,
        RollStep::Ready,
        RollStep::Probe,
        RollStep::Flip,
    ] {
        simulate_success(&mut state, &step);
    }
    state.new_running = false;
    assert_eq!(plan(&state), RollStep::Abandon("slot b has exited".into()));
}

/// An interrupted rollback repeats the unrecorded step and reaches the same result.
#[test]
fn resumes_interrupted_rollback() {
    let mut state = roll(Some(true), false);
    while plan(&state) != RollStep::Confirm {
        let step = plan(&state);
        simulate_success(&mut state, &step);
    }
    state.journal.failure = Some("x".into());
    state.journal.done.probe = Some("roll-1-2".into());
    check(
        interrupt_each_step,
        state,
        expect![[r#"
        end-old: end-old start-old ready-old flip-back stop-new sweep finish-back
        start-old: start-old ready-old flip-back stop-new sweep finish-back
        ready-old: ready-old flip-back stop-new sweep finish-back
        flip-back: flip-back stop-new sweep finish-back
        stop-new: sweep finish-back
        sweep: sweep finish-back
    "#]],
    );
}

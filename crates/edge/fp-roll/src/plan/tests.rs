//! Every way through a roll: straight on, cut off after any step, failed at any step.

use super::*;
use crate::config::{Config, Program};
use crate::journal::{Old, Spec};
use expect_test::{Expect, expect};
use fp_front::Kind;

fn name(text: &str) -> SlotName {
    text.parse().expect("a name")
}

/// A roll from `a`, if there is one and whether it runs, to `b`.
fn roll(old: Option<bool>, outage: bool) -> State {
    let program = || Program { kind: Kind::Ferroplane, binary: "/f".into(), flags: Vec::new() };
    let slot = old.map(|ran| Old { slot: name("a"), program: program(), ran });
    let new = Spec { slot: name("b"), program: program() };
    let config = Config {
        store: "sqlite:///s.db".into(),
        public_url: "https://h".into(),
        program: program(),
        password_file: None,
        standby: false,
        warm: None,
    };
    State {
        live: old.map(|_| name("a")),
        old_runs: old == Some(true),
        new_runs: false,
        journal: Journal::new("1-2".into(), config, slot, new, outage),
    }
}

fn ends(step: &Step) -> bool {
    matches!(step, Step::Finish | Step::FinishBack | Step::Abandon(_))
}

/// The names of the steps from a state to the end.
fn steps(mut state: State) -> String {
    let mut names = Vec::new();
    for _ in 0..STEPS_MAX {
        let step = plan(&state);
        names.push(step.name());
        if ends(&step) {
            return names.join(" ");
        }
        succeed(&mut state, &step);
    }
    panic!("it does not end: {names:?}");
}

fn check(of: impl Fn(State) -> String, state: State, want: Expect) {
    want.assert_eq(&of(state));
}

#[test]
fn straight_on() {
    check(steps, roll(None, false), expect!["backup material start ready probe flip finish"]);
    check(
        steps,
        roll(Some(true), false),
        expect!["backup material start ready probe flip drain lease confirm retire finish"],
    );
    // What does not run is not waited for.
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
    let mut with_second = roll(Some(true), false);
    with_second.journal.cool = Some(name("c"));
    with_second.journal.warm = Some(name("d"));
    check(
        steps,
        with_second.clone(),
        expect![
            "backup material start ready probe flip cool drain lease confirm warm retire finish"
        ],
    );
    with_second.journal.outage = true;
    check(
        steps,
        with_second,
        expect!["cool drain retire backup material start ready lease probe flip warm finish"],
    );
    // The second slot takes the place of a live one that died.
    let mut takes_over = roll(Some(false), false);
    takes_over.journal.warm = Some(name("d"));
    takes_over.new_runs = true;
    let done = &mut takes_over.journal.done;
    (done.backed_up, done.material, done.begun, done.started) = (true, true, true, true);
    check(steps, takes_over, expect!["ready flip probe warm finish"]);
    let state = roll(Some(true), false);
    assert_eq!(outline(&state.journal).join(" "), steps(state));
}

/// After each step the roll is cut off before the step is noted down: what is planned then.
fn cut_off(mut state: State) -> String {
    let mut out = String::new();
    loop {
        let step = plan(&state);
        if ends(&step) {
            return out;
        }
        let mut after = state.clone();
        succeed(&mut after, &step);
        // What has happened has; the journal is the old one.
        let again = State { journal: state.journal, ..after.clone() };
        out += &format!("{}: {}\n", step.name(), steps(again));
        state = after;
    }
}

#[test]
fn cut_off_after_every_step() {
    check(
        cut_off,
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
        cut_off,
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

/// Each step fails: how the roll goes back. The step may have happened or not.
fn failed(mut state: State) -> String {
    let mut out = String::new();
    loop {
        let step = plan(&state);
        if step.is_afterwards(&state.journal) {
            return out;
        }
        let mut after = state.clone();
        succeed(&mut after, &step);
        for mut failed in [state.clone(), State { journal: state.journal.clone(), ..after.clone() }]
        {
            failed.journal.failure = Some("x".into());
            if step == Step::Drain {
                failed.journal.done.end = Some(End::Meant);
            }
            if step == Step::Start {
                failed.journal.done.begun = true;
            }
            if matches!(step, Step::Probe | Step::Confirm) {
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
fn failed_at_every_step() {
    check(
        failed,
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
        failed,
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
        failed,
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
fn a_slot_that_ends_takes_the_roll_back() {
    let mut state = roll(Some(true), false);
    for step in [Step::Backup, Step::Material, Step::Start, Step::Ready, Step::Probe, Step::Flip] {
        succeed(&mut state, &step);
    }
    state.new_runs = false;
    assert_eq!(plan(&state), Step::Abandon("slot b has ended".into()));
}

/// A crash on the way back: each step is planned again, and it ends the same.
#[test]
fn cut_off_on_the_way_back() {
    let mut state = roll(Some(true), false);
    while plan(&state) != Step::Confirm {
        let step = plan(&state);
        succeed(&mut state, &step);
    }
    state.journal.failure = Some("x".into());
    state.journal.done.probe = Some("roll-1-2".into());
    check(
        cut_off,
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

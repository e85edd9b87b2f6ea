//! What to do next, decided from what is seen and what the journal says. Pure.
//!
//! The order, and why a way leads back from each step:
//!
//! 1. Back up, copy the key material, start the new slot, wait for its readiness, and probe it at
//!    its own address. It does not lead, so it has written nothing but what the probe asked for;
//!    the old slot serves and leads. Back: stop the new one.
//!    Where the old slot has died, the flip comes before the probe: clients have nothing to lose.
//! 2. Flip the front. A second slot that was kept ready ends: with the old program it is not to
//!    lead. The old slot still leads and still serves the connections it has. Back: flip
//!    again.
//! 3. Tell the old slot to end, see that the lease is another's, probe again through the front.
//!    The old slot cannot be told to stay. Back: start its program anew on the same store, which
//!    both store alike, and flip to it when it is ready.
//! 4. Wait for the old process. Nothing depends on it any more.
//!
//! With an outage the old slot ends first and the backup is made of what it left. Nobody but the
//! probe has written by the time the new slot is let in, so until then the way back is the backup.
//! After that there is none.

use std::net::SocketAddr;

use fp_front::SlotName;

use crate::journal::{End, Journal};

/// What a roll is decided from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub journal: Journal,
    /// The slot of new connections, as the front says.
    pub live: Option<SlotName>,
    /// Whether a process holds the slot.
    pub old_runs: bool,
    /// Once the roll is committed, the front must also send connections to this process.
    pub new_runs: bool,
}

/// The next thing to do. Each may be begun again after a crash in its midst.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Backup,
    Material,
    Start,
    Ready,
    Probe,
    Flip,
    /// The second slot of the rolls before ends, so that it cannot come to lead.
    Cool,
    /// The old slot is told to end.
    Drain,
    Lease,
    Confirm,
    /// A second slot is brought up.
    Warm,
    /// Restarts the new slot if it dies after the roll is committed.
    Restart,
    /// The old process is waited for.
    Retire,
    Finish,
    /// The roll goes back from here.
    Abandon(String),
    /// The old slot, which was told to end, is made to.
    EndOld,
    Restore,
    StartOld,
    ReadyOld,
    FlipBack,
    StopNew,
    /// What a probe may have left is deleted.
    Sweep,
    FinishBack,
}

pub fn plan(state: &State) -> Step {
    if state.journal.is_committed(state.live.as_ref()) {
        return if state.new_runs { warm(state).unwrap_or(Step::Finish) } else { Step::Restart };
    }
    if state.journal.failure.is_some() {
        return back(state);
    }
    if state.journal.outage { with_outage(state) } else { forward(state) }
}

fn forward(state: &State) -> Step {
    if let Some(step) = bring_up(state) {
        return step;
    }
    let done = &state.journal.done;
    let is_live = state.live.as_ref() == Some(&state.journal.new.slot);
    if !done.probed && (is_live || !state.journal.replaces_dead()) {
        return Step::Probe;
    }
    if !is_live {
        return Step::Flip;
    }
    if state.journal.cool.is_some() && !done.cooled {
        return Step::Cool;
    }
    if state.journal.running_old().is_none() {
        return warm(state).unwrap_or(Step::Finish);
    }
    if done.end != Some(End::Told) {
        return Step::Drain;
    }
    if !done.lease {
        return Step::Lease;
    }
    if !done.confirmed {
        return Step::Confirm;
    }
    if let Some(step) = warm(state) {
        return step;
    }
    if state.old_runs && !done.left { Step::Retire } else { Step::Finish }
}

/// A second slot is brought up when the new one has proved itself.
fn warm(state: &State) -> Option<Step> {
    let due = state.journal.warm.is_some() && state.journal.done.warmed.is_none();
    due.then_some(Step::Warm)
}

/// Until the new slot is ready.
fn bring_up(state: &State) -> Option<Step> {
    let done = &state.journal.done;
    if !done.backed_up {
        return Some(Step::Backup);
    }
    if !done.material {
        return Some(Step::Material);
    }
    if !done.started {
        return Some(Step::Start);
    }
    if !state.new_runs {
        return Some(Step::Abandon(format!("slot {} has ended", state.journal.new.slot)));
    }
    done.address.is_none().then_some(Step::Ready)
}

fn with_outage(state: &State) -> Step {
    let done = &state.journal.done;
    let old = state.journal.running_old().is_some();
    // Stop the second slot first, or the front would fail over to it.
    if state.journal.cool.is_some() && !done.cooled {
        return Step::Cool;
    }
    if old && done.end != Some(End::Told) {
        return Step::Drain;
    }
    if old && state.old_runs {
        return Step::Retire;
    }
    if let Some(step) = bring_up(state) {
        return step;
    }
    if old && !done.lease {
        return Step::Lease;
    }
    if done.probed { Step::Flip } else { Step::Probe }
}

fn back(state: &State) -> Step {
    let done = &state.journal.done;
    let stop_new = || if state.new_runs { Step::StopNew } else { Step::FinishBack };
    if state.journal.old.is_none() {
        return stop_new();
    }
    let told = done.end.is_some();
    if told && done.again.is_none() {
        // Both must not be there while the store is replaced.
        if state.journal.outage && state.new_runs {
            return Step::StopNew;
        }
        if !done.ended {
            return Step::EndOld;
        }
        if state.journal.outage && done.begun && !done.restored {
            return Step::Restore;
        }
        if !done.restarted || !state.old_runs {
            return Step::StartOld;
        }
        return Step::ReadyOld;
    }
    let old = state.journal.old.as_ref().map(|old| &old.slot);
    if state.live.as_ref() != old || (told && !done.returned) {
        return Step::FlipBack;
    }
    match (state.new_runs, &done.probe) {
        (true, _) => Step::StopNew,
        (false, Some(_)) => Step::Sweep,
        (false, None) => Step::FinishBack,
    }
}

/// The names of the steps that are left if nothing goes wrong.
pub fn outline(journal: &Journal) -> Vec<&'static str> {
    let old = journal.running_old();
    let mut state = State {
        journal: journal.clone(),
        live: journal.old.as_ref().map(|old| old.slot.clone()),
        old_runs: old.is_some(),
        new_runs: journal.done.started,
    };
    let mut steps = Vec::new();
    for _ in 0..STEPS_MAX {
        let step = plan(&state);
        steps.push(step.name());
        if matches!(step, Step::Finish | Step::FinishBack | Step::Abandon(_)) {
            break;
        }
        succeed(&mut state, &step);
    }
    steps
}

/// No roll has more steps than there are.
const STEPS_MAX: usize = 24;

/// What there is after a step that went well.
fn succeed(state: &mut State, step: &Step) {
    // The address that a slot will have is not known; any will do.
    let somewhere = Some(SocketAddr::from(([127, 0, 0, 1], 1)));
    let done = &mut state.journal.done;
    match step {
        Step::Backup => done.backed_up = true,
        Step::Material => done.material = true,
        Step::Start => (done.begun, done.started, state.new_runs) = (true, true, true),
        Step::Ready => done.address = somewhere,
        Step::Probe => done.probed = true,
        Step::Flip => state.live = Some(state.journal.new.slot.clone()),
        Step::Drain => done.end = Some(End::Told),
        Step::Cool => done.cooled = true,
        Step::Lease => done.lease = true,
        Step::Confirm => done.confirmed = true,
        Step::Warm => done.warmed = Some(true),
        Step::Restart => state.new_runs = true,
        Step::Retire => state.old_runs = false,
        Step::EndOld => (done.ended, state.old_runs) = (true, false),
        Step::Restore => (done.restored, done.probe) = (true, None),
        Step::StartOld => (done.restarted, state.old_runs) = (true, true),
        Step::ReadyOld => done.again = somewhere,
        Step::FlipBack => {
            done.returned = true;
            state.live = state.journal.old.as_ref().map(|old| old.slot.clone());
        }
        Step::StopNew => state.new_runs = false,
        Step::Sweep => done.probe = None,
        Step::Finish | Step::FinishBack | Step::Abandon(_) => {}
    }
}

impl Step {
    /// Whether the roll has succeeded before it: a failure is then no reason to go back.
    pub fn is_afterwards(&self, journal: &Journal) -> bool {
        match self {
            Self::Finish | Self::Warm | Self::Restart => true,
            Self::Retire => !journal.outage,
            _ => false,
        }
    }

    /// For programs, and for the dry run.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Material => "material",
            Self::Start => "start",
            Self::Ready => "ready",
            Self::Probe => "probe",
            Self::Flip => "flip",
            Self::Cool => "cool",
            Self::Drain => "drain",
            Self::Lease => "lease",
            Self::Confirm => "confirm",
            Self::Warm => "warm",
            Self::Restart => "restart",
            Self::Retire => "retire",
            Self::Finish => "finish",
            Self::Abandon(_) => "abandon",
            Self::EndOld => "end-old",
            Self::Restore => "restore",
            Self::StartOld => "start-old",
            Self::ReadyOld => "ready-old",
            Self::FlipBack => "flip-back",
            Self::StopNew => "stop-new",
            Self::Sweep => "sweep",
            Self::FinishBack => "finish-back",
        }
    }
}

#[cfg(test)]
mod tests;

//! Picks the next step of a roll from the observed state and the journal. This module does no I/O.
//!
//! A roll has four phases:
//!
//! 1. Back up the store, copy the key material, start the new slot, wait until it is ready and
//!    probe it directly. The old slot is still live and the leader, so the new slot only writes the
//!    probe. To roll back, stop the new slot. If the old slot has died, the flip comes before the
//!    probe, because clients have nothing to lose.
//! 2. Flip the front and stop the old standby, so that it cannot become the leader with the old
//!    binary. The old slot is still the leader and serves its existing connections. To roll back,
//!    flip again.
//! 3. Send SIGTERM to the old slot, wait for the Lease to change hands and probe again through the
//!    front. The shutdown cannot be cancelled. To roll back, restart the old binary on the same
//!    store and flip to it when it is ready.
//! 4. Wait for the old process to exit. Nothing depends on it at this point.
//!
//! In a roll with an outage, the old slot is stopped before the backup. No client writes until the
//! flip, so a rollback restores the backup. After the flip, a rollback is no longer possible.

use std::net::SocketAddr;

use fp_front::SlotName;

use crate::journal::{Journal, ShutdownState};

/// The inputs to [`plan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub journal: Journal,
    /// The live slot, as reported by the front.
    pub live: Option<SlotName>,
    /// Whether the old slot's process is running.
    pub old_running: bool,
    /// Whether the new slot's process is running. Once the roll is committed, the front must also
    /// be sending connections to it.
    pub new_running: bool,
}

/// A step of a roll. Every step can be retried after a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RollStep {
    Backup,
    CopyKeyMaterial,
    Start,
    Ready,
    Probe,
    Flip,
    /// Stops the old standby so that it cannot become the leader.
    StopStandby,
    /// Starts the old slot's graceful shutdown.
    Drain,
    WaitForLeader,
    Confirm,
    /// Starts the new standby.
    StartStandby,
    /// Restarts the new slot if it dies after the roll is committed.
    Restart,
    /// Waits for the old process to exit.
    Retire,
    Finish,
    /// Starts a rollback for the given reason.
    Abandon(String),
    /// Kills the old slot if it is still shutting down.
    StopOld,
    Restore,
    StartOld,
    ReadyOld,
    FlipBack,
    StopNew,
    /// Deletes a leftover probe workspace.
    DeleteProbe,
    FinishRollback,
}

pub fn plan(state: &State) -> RollStep {
    if state.journal.is_committed(state.live.as_ref()) {
        return if state.new_running {
            plan_standby(state).unwrap_or(RollStep::Finish)
        } else {
            RollStep::Restart
        };
    }
    if state.journal.failure.is_some() {
        return plan_rollback(state);
    }
    if state.journal.outage { plan_with_outage(state) } else { plan_forward(state) }
}

fn plan_forward(state: &State) -> RollStep {
    if let Some(step) = plan_startup(state) {
        return step;
    }
    let done = &state.journal.done;
    let is_live = state.live.as_ref() == Some(&state.journal.new.slot);
    if !done.probed && (is_live || !state.journal.replaces_dead()) {
        return RollStep::Probe;
    }
    if !is_live {
        return RollStep::Flip;
    }
    if state.journal.old_standby.is_some() && !done.old_standby_stopped {
        return RollStep::StopStandby;
    }
    if state.journal.running_old().is_none() {
        return plan_standby(state).unwrap_or(RollStep::Finish);
    }
    if done.old_shutdown != Some(ShutdownState::Signalled) {
        return RollStep::Drain;
    }
    if !done.lease_moved {
        return RollStep::WaitForLeader;
    }
    if !done.confirmed {
        return RollStep::Confirm;
    }
    if let Some(step) = plan_standby(state) {
        return step;
    }
    if state.old_running && !done.old_left_running { RollStep::Retire } else { RollStep::Finish }
}

/// Returns the step that starts the standby, if it is still pending.
fn plan_standby(state: &State) -> Option<RollStep> {
    let due =
        state.journal.new_standby.is_some() && state.journal.done.new_standby_started.is_none();
    due.then_some(RollStep::StartStandby)
}

/// Returns the next step towards a ready new slot, or `None` once it is ready.
fn plan_startup(state: &State) -> Option<RollStep> {
    let done = &state.journal.done;
    if !done.backed_up {
        return Some(RollStep::Backup);
    }
    if !done.keys_ready {
        return Some(RollStep::CopyKeyMaterial);
    }
    if !done.started {
        return Some(RollStep::Start);
    }
    if !state.new_running {
        return Some(RollStep::Abandon(format!("slot {} has exited", state.journal.new.slot)));
    }
    done.address.is_none().then_some(RollStep::Ready)
}

fn plan_with_outage(state: &State) -> RollStep {
    let done = &state.journal.done;
    let old = state.journal.running_old().is_some();
    // Stop the standby first, or the front would fail over to it.
    if state.journal.old_standby.is_some() && !done.old_standby_stopped {
        return RollStep::StopStandby;
    }
    if old && done.old_shutdown != Some(ShutdownState::Signalled) {
        return RollStep::Drain;
    }
    if old && state.old_running {
        return RollStep::Retire;
    }
    if let Some(step) = plan_startup(state) {
        return step;
    }
    if old && !done.lease_moved {
        return RollStep::WaitForLeader;
    }
    if done.probed { RollStep::Flip } else { RollStep::Probe }
}

fn plan_rollback(state: &State) -> RollStep {
    let done = &state.journal.done;
    let stop_new = || if state.new_running { RollStep::StopNew } else { RollStep::FinishRollback };
    if state.journal.old.is_none() {
        return stop_new();
    }
    let signalled = done.old_shutdown.is_some();
    if signalled && done.restarted_address.is_none() {
        // Neither slot may be running while the store is replaced.
        if state.journal.outage && state.new_running {
            return RollStep::StopNew;
        }
        if !done.old_exited {
            return RollStep::StopOld;
        }
        if state.journal.outage && done.start_attempted && !done.restored {
            return RollStep::Restore;
        }
        if !done.restarted || !state.old_running {
            return RollStep::StartOld;
        }
        return RollStep::ReadyOld;
    }
    let old = state.journal.old.as_ref().map(|old| &old.slot);
    if state.live.as_ref() != old || (signalled && !done.old_is_live) {
        return RollStep::FlipBack;
    }
    match (state.new_running, &done.probe) {
        (true, _) => RollStep::StopNew,
        (false, Some(_)) => RollStep::DeleteProbe,
        (false, None) => RollStep::FinishRollback,
    }
}

/// Returns the names of the remaining steps, assuming that all of them succeed.
pub fn outline(journal: &Journal) -> Vec<&'static str> {
    let old = journal.running_old();
    let mut state = State {
        journal: journal.clone(),
        live: journal.old.as_ref().map(|old| old.slot.clone()),
        old_running: old.is_some(),
        new_running: journal.done.started,
    };
    let mut steps = Vec::new();
    for _ in 0..STEPS_MAX {
        let step = plan(&state);
        steps.push(step.name());
        if matches!(step, RollStep::Finish | RollStep::FinishRollback | RollStep::Abandon(_)) {
            break;
        }
        simulate_success(&mut state, &step);
    }
    steps
}

/// An upper bound on the number of steps in a roll.
const STEPS_MAX: usize = 24;

/// Updates `state` as if `step` had succeeded.
fn simulate_success(state: &mut State, step: &RollStep) {
    // The real address is not known yet, and the plan does not depend on it.
    let placeholder = Some(SocketAddr::from(([127, 0, 0, 1], 1)));
    let done = &mut state.journal.done;
    match step {
        RollStep::Backup => done.backed_up = true,
        RollStep::CopyKeyMaterial => done.keys_ready = true,
        RollStep::Start => {
            (done.start_attempted, done.started, state.new_running) = (true, true, true)
        }
        RollStep::Ready => done.address = placeholder,
        RollStep::Probe => done.probed = true,
        RollStep::Flip => state.live = Some(state.journal.new.slot.clone()),
        RollStep::Drain => done.old_shutdown = Some(ShutdownState::Signalled),
        RollStep::StopStandby => done.old_standby_stopped = true,
        RollStep::WaitForLeader => done.lease_moved = true,
        RollStep::Confirm => done.confirmed = true,
        RollStep::StartStandby => done.new_standby_started = Some(true),
        RollStep::Restart => state.new_running = true,
        RollStep::Retire => state.old_running = false,
        RollStep::StopOld => (done.old_exited, state.old_running) = (true, false),
        RollStep::Restore => (done.restored, done.probe) = (true, None),
        RollStep::StartOld => (done.restarted, state.old_running) = (true, true),
        RollStep::ReadyOld => done.restarted_address = placeholder,
        RollStep::FlipBack => {
            done.old_is_live = true;
            state.live = state.journal.old.as_ref().map(|old| old.slot.clone());
        }
        RollStep::StopNew => state.new_running = false,
        RollStep::DeleteProbe => done.probe = None,
        RollStep::Finish | RollStep::FinishRollback | RollStep::Abandon(_) => {}
    }
}

impl RollStep {
    /// Returns whether this step runs after the roll has succeeded, so that a failure does not
    /// cause a rollback.
    pub fn runs_after_success(&self, journal: &Journal) -> bool {
        match self {
            Self::Finish | Self::StartStandby | Self::Restart => true,
            Self::Retire => !journal.outage,
            _ => false,
        }
    }

    /// Returns the name used in JSON events and dry runs.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::CopyKeyMaterial => "material",
            Self::Start => "start",
            Self::Ready => "ready",
            Self::Probe => "probe",
            Self::Flip => "flip",
            Self::StopStandby => "cool",
            Self::Drain => "drain",
            Self::WaitForLeader => "lease",
            Self::Confirm => "confirm",
            Self::StartStandby => "warm",
            Self::Restart => "restart",
            Self::Retire => "retire",
            Self::Finish => "finish",
            Self::Abandon(_) => "abandon",
            Self::StopOld => "end-old",
            Self::Restore => "restore",
            Self::StartOld => "start-old",
            Self::ReadyOld => "ready-old",
            Self::FlipBack => "flip-back",
            Self::StopNew => "stop-new",
            Self::DeleteProbe => "sweep",
            Self::FinishRollback => "finish-back",
        }
    }
}

#[cfg(test)]
mod tests;

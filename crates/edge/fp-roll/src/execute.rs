//! Executes a roll step by step. Each step is recorded in the journal before the next is planned.
//!
//! A failed step starts a rollback. If a rollback step fails too, the journal is kept and the
//! operator has to step in. Running the same command again retries the step.

mod backup;
mod rollback;
mod standby;
mod steps;

use fp_base::error_chain;
use fp_front::SlotName;

use crate::config::{self, Config};
use crate::context::Context;
use crate::error::Error;
use crate::journal::{Journal, OldSlot, ShutdownState};
use crate::limits;
use crate::plan::{RollStep, State, plan};
use crate::process::Role;
use crate::slots::Slots;

/// The outcome of a roll.
#[derive(Debug)]
pub enum Outcome {
    Done {
        slot: SlotName,
    },
    /// The roll failed, and the old slot is serving as before.
    RolledBack {
        reason: String,
    },
    /// The operator has to investigate. Running `roll` again resumes from this point.
    NeedsOperator {
        reason: String,
    },
}

/// A roll in progress.
pub struct Execution<'a> {
    cx: &'a Context,
    slots: Slots<'a>,
    /// Like `slots`, but with the previous public URL, because the old slot's certificate may not
    /// cover the new one.
    old_slots: Slots<'a>,
    journal: Journal,
}

impl<'a> Execution<'a> {
    pub fn new(cx: &'a Context, journal: Journal) -> Self {
        let mut config = journal.config.clone();
        let slots = Slots { cx, config: config.clone() };
        if let Ok(Some(last)) = Config::read(&cx.layout.config()) {
            config.public_url = last.public_url;
        }
        Self { cx, slots, old_slots: Slots { cx, config }, journal }
    }

    /// Runs the roll until it succeeds, is rolled back or needs the operator.
    pub fn run(mut self) -> Outcome {
        self.warn_at_start();
        let (mut has_restarted, mut n_starts) = (false, 1);
        loop {
            let step = match self.observe() {
                Ok(state) => plan(&state),
                Err(error) => return Outcome::NeedsOperator { reason: error_chain(&error) },
            };
            self.cx.events.step(step.name(), &self.describe(&step));
            let restarts = matches!(step, RollStep::StartOld | RollStep::Restart);
            let result = match restarts && std::mem::replace(&mut has_restarted, true) {
                true => Err(Error::Failed("the slot keeps exiting; see its server.log".into())),
                false => self.run_step(&step),
            };
            match (result, &step) {
                (Ok(()), RollStep::Finish) => return Outcome::Done { slot: self.journal.new.slot },
                (Ok(()), RollStep::FinishRollback) => {
                    return Outcome::RolledBack {
                        reason: self.journal.failure.unwrap_or_default(),
                    };
                }
                (Ok(()), _) => {}
                (Err(error), _) if n_starts < limits::STARTS_MAX && self.may_start_again(&step) => {
                    self.cx.events.warning(&format!("{}; trying again", error_chain(&error)));
                    (self.journal.done.started, n_starts) = (false, n_starts + 1);
                    std::thread::sleep(limits::RETRY_DELAY);
                }
                (Err(error), _) => {
                    let reason = format!("{}: {}", step.name(), error_chain(&error));
                    if self.journal.failure.is_some() || step.runs_after_success(&self.journal) {
                        return self.give_up(&step, reason);
                    }
                    self.journal.failure = Some(reason);
                }
            }
        }
    }

    /// Returns whether to retry starting the new slot. A server exits if its database restarts
    /// during startup.
    fn may_start_again(&self, failed: &RollStep) -> bool {
        matches!(failed, RollStep::Start | RollStep::Ready | RollStep::Abandon(_))
            && self.journal.done.address.is_none()
            && config::sqlite_file(&self.journal.config.store).is_none()
            && self.slots.check_running(&self.journal.new.slot).is_err()
    }

    fn warn_at_start(&self) {
        if self.cx.layout.journal().exists() {
            return self.cx.events.warning("resuming an interrupted roll");
        }
        let name = |flag: &String| flag.split('=').next().unwrap_or_default().to_owned();
        let new: Vec<_> = self.journal.new.program.flags.iter().map(name).collect();
        let old = self.journal.old.iter().flat_map(|old| &old.program.flags).map(name);
        for flag in old.filter(|flag| !new.contains(flag)) {
            self.cx.events.warning(&format!(
                "the new slot runs without {flag}, which the old slot was started with"
            ));
        }
    }

    /// Stops the roll and leaves it to the operator. If no slot can be started, the journal is
    /// removed so that the next roll can try another binary.
    fn give_up(mut self, step: &RollStep, mut reason: String) -> Outcome {
        let is_new_down = self.slots.check_running(&self.journal.new.slot).is_err();
        let closed = match step {
            RollStep::Restart => self.finish(),
            RollStep::StartOld | RollStep::ReadyOld if is_new_down => self.finish_rollback(),
            _ => Ok(()),
        };
        if let Err(error) = closed {
            self.cx.events.warning(&error_chain(&error));
        }
        if let Some(failure) = &self.journal.failure {
            reason += &format!("; the rollback was caused by: {failure}");
        }
        Outcome::NeedsOperator { reason }
    }

    /// Writes the journal to disk.
    fn save_journal(&self) -> Result<(), Error> {
        Ok(self.journal.write(&self.cx.layout.journal())?)
    }

    /// Observes the slots and records any changes in the journal.
    fn observe(&mut self) -> Result<State, Error> {
        self.save_journal()?;
        if let Some(old) = self.journal.old.clone()
            && !self.slots.process(&old.slot, Role::Server).is_running()?
        {
            self.handle_dead_old(old)?;
            self.save_journal()?;
        }
        let old = self.journal.old.as_ref().map(|old| self.slots.process(&old.slot, Role::Server));
        let old_running = old.map_or(Ok(false), |old| old.is_running())?;
        let (front, new) = (self.cx.status()?, &self.journal.new.slot);
        let mut new_running = self.slots.process(new, Role::Server).is_running()?;
        if self.journal.is_committed(front.live.as_ref()) {
            new_running =
                front.live.as_ref() == Some(new) && self.slots.is_registered(new, &front)?;
            if let Some(failure) = self.journal.failure.take() {
                self.cx.events.warning(&format!("it is too late to roll back ({failure})"));
            }
        }
        Ok(State { journal: self.journal.clone(), live: front.live, old_running, new_running })
    }

    fn handle_dead_old(&mut self, mut old: OldSlot) -> Result<(), Error> {
        let (front, journal) = (self.cx.status()?, &mut self.journal);
        let should_serve = !journal.outage
            && journal.done.old_shutdown.is_none()
            && front.live.as_ref() != Some(&journal.new.slot);
        if let Some(standby) = journal.old_standby.clone().filter(|_| should_serve)
            && self.slots.is_registered(&standby, &front)?
        {
            self.cx
                .events
                .warning(&format!("slot {} has died; switching to its standby", old.slot));
            self.cx.runtime.block_on(self.cx.front.flip(&standby))?;
            (old.slot, old.ran, journal.old_standby) = (standby, true, None);
        } else if journal.failure.is_some() {
            // Restart it as if this roll had shut it down.
            let done = &mut journal.done;
            (done.old_shutdown, done.restarted_address, done.old_is_live) =
                (Some(ShutdownState::Signalled), None, false);
        } else if should_serve && std::mem::take(&mut old.ran) {
            self.cx.events.warning(&format!(
                "slot {} has died; switching to the new slot as soon as it is ready",
                old.slot
            ));
        }
        journal.old = Some(old);
        Ok(())
    }

    fn run_step(&mut self, step: &RollStep) -> Result<(), Error> {
        match step {
            RollStep::Backup => self.backup(),
            RollStep::CopyKeyMaterial => self.copy_key_material(),
            RollStep::Start => self.start_new(),
            RollStep::Ready => self.ready_new(),
            RollStep::Probe => self.probe(),
            RollStep::Flip => self.flip(),
            RollStep::Drain => self.drain(),
            RollStep::StopStandby => self.stop_standby(),
            RollStep::WaitForLeader => self.wait_for_new_leader(),
            RollStep::Confirm => self.confirm(),
            RollStep::StartStandby => self.start_standby(),
            RollStep::Restart => self.restart_new(),
            RollStep::Retire => self.retire(),
            RollStep::Finish => self.finish(),
            RollStep::Abandon(reason) => {
                let detail =
                    self.slots.process(&self.journal.new.slot, Role::Server).last_error_suffix();
                Err(Error::Failed(format!("{reason}{detail}")))
            }
            RollStep::StopOld => self.stop_old(),
            RollStep::Restore => self.restore(),
            RollStep::StartOld => self.start_old(),
            RollStep::ReadyOld => self.ready_old(),
            RollStep::FlipBack => self.flip_back(),
            RollStep::StopNew => self.stop_new(),
            RollStep::DeleteProbe => self.delete_probe(),
            RollStep::FinishRollback => self.finish_rollback(),
        }
    }

    /// Returns a human-readable description of a step.
    fn describe(&self, step: &RollStep) -> String {
        let new = &self.journal.new;
        let old = self.journal.old.as_ref().map_or("none".into(), |old| old.slot.to_string());
        let slot = &new.slot;
        match step {
            RollStep::Backup => "back up the store".into(),
            RollStep::CopyKeyMaterial => format!("copy the key material to slot {slot}"),
            RollStep::Start => format!("start slot {slot}: {}", new.program.binary.display()),
            RollStep::Ready => format!("wait until slot {slot} is ready"),
            RollStep::Probe => format!("create and delete a workspace in slot {slot}"),
            RollStep::Flip => format!("send new connections to slot {slot}"),
            RollStep::Drain => format!("shut down slot {old}"),
            RollStep::StopStandby => {
                let standby = self.journal.old_standby.as_ref().unwrap_or(slot);
                format!("stop the old standby, slot {standby}")
            }
            RollStep::WaitForLeader => {
                format!("wait until slot {old} has handed over the controllers")
            }
            RollStep::Confirm => "create and delete a workspace through the front".into(),
            RollStep::StartStandby => {
                let standby = self.journal.new_standby.as_ref().unwrap_or(slot);
                format!("start slot {standby} as the standby")
            }
            RollStep::Retire => format!("wait for slot {old} to exit"),
            RollStep::Restart => format!("restart slot {slot}"),
            RollStep::Finish => "finish".into(),
            RollStep::Abandon(reason) => reason.clone(),
            RollStep::StopOld => format!("stop the remaining processes of slot {old}"),
            RollStep::Restore => "restore the backup".into(),
            RollStep::StartOld => format!("restart slot {old}"),
            RollStep::ReadyOld => format!("wait until slot {old} is ready"),
            RollStep::FlipBack => format!("send new connections to slot {old}"),
            RollStep::StopNew => format!("stop slot {slot}"),
            RollStep::DeleteProbe => "delete the leftover probe workspace".into(),
            RollStep::FinishRollback => "finish the rollback".into(),
        }
    }
}

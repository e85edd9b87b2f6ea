//! Acts: one step after the other, each noted down before the next is planned.
//!
//! Going forward, a step that fails makes the roll go back. Going back, one that fails leaves the
//! journal as it is and asks for a hand; the same command tries again.

mod backup;
mod returning;
mod standby;
mod steps;

use fp_base::error_chain;
use fp_front::SlotName;

use crate::config::{self, Config};
use crate::context::Context;
use crate::error::Error;
use crate::journal::{End, Journal, Old};
use crate::limits;
use crate::plan::{State, Step, plan};
use crate::process::Role;
use crate::slots::Slots;

/// How a roll has ended.
#[derive(Debug)]
pub enum Outcome {
    Done {
        slot: SlotName,
    },
    /// The old slot serves, as if nothing had been.
    RolledBack {
        reason: String,
    },
    /// Somebody has to look; `roll` goes on from here.
    Hand {
        reason: String,
    },
}

/// A roll that runs.
pub struct Execution<'a> {
    cx: &'a Context,
    slots: Slots<'a>,
    /// The same with the public URL of the old slot, whose certificate may lack the new one.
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

    /// Runs until the roll is finished, one way or the other.
    pub fn run(mut self) -> Outcome {
        self.announce();
        let (mut has_restarted, mut n_starts) = (false, 1);
        loop {
            let step = match self.state() {
                Ok(state) => plan(&state),
                Err(error) => return Outcome::Hand { reason: error_chain(&error) },
            };
            self.cx.events.step(step.name(), &self.describe(&step));
            let restarts = matches!(step, Step::StartOld | Step::Restart);
            let acted = match restarts && std::mem::replace(&mut has_restarted, true) {
                true => Err(Error::Failed("the slot keeps ending; see its server.log".into())),
                false => self.act(&step),
            };
            match (acted, &step) {
                (Ok(()), Step::Finish) => return Outcome::Done { slot: self.journal.new.slot },
                (Ok(()), Step::FinishBack) => {
                    return Outcome::RolledBack {
                        reason: self.journal.failure.unwrap_or_default(),
                    };
                }
                (Ok(()), _) => {}
                (Err(error), _) if n_starts < limits::STARTS_MAX && self.may_start_again(&step) => {
                    self.cx.events.warning(&format!("{}; trying again", error_chain(&error)));
                    (self.journal.done.started, n_starts) = (false, n_starts + 1);
                    std::thread::sleep(limits::PAUSE);
                }
                (Err(error), _) => {
                    let reason = format!("{}: {}", step.name(), error_chain(&error));
                    if self.journal.failure.is_some() || step.is_afterwards(&self.journal) {
                        return self.give_up(&step, reason);
                    }
                    self.journal.failure = Some(reason);
                }
            }
        }
    }

    /// A server that is starting exits if its database restarts just then.
    fn may_start_again(&self, failed: &Step) -> bool {
        matches!(failed, Step::Start | Step::Ready | Step::Abandon(_))
            && self.journal.done.address.is_none()
            && config::sqlite_file(&self.journal.config.store).is_none()
            && self.slots.check_runs(&self.journal.new.slot).is_err()
    }

    fn announce(&self) {
        if self.cx.layout.journal().exists() {
            return self.cx.events.warning("continuing a roll that was interrupted");
        }
        let name = |flag: &String| flag.split('=').next().unwrap_or_default().to_owned();
        let new: Vec<_> = self.journal.new.program.flags.iter().map(name).collect();
        let old = self.journal.old.iter().flat_map(|old| &old.program.flags).map(name);
        for flag in old.filter(|flag| !new.contains(flag)) {
            self.cx
                .events
                .warning(&format!("the new slot runs without {flag}, which the old one has"));
        }
    }

    /// If no slot starts, the journal is closed, so that the next roll can try another program.
    fn give_up(mut self, step: &Step, mut reason: String) -> Outcome {
        let is_new_down = self.slots.check_runs(&self.journal.new.slot).is_err();
        let closed = match step {
            Step::Restart => self.finish(),
            Step::StartOld | Step::ReadyOld if is_new_down => self.finish_back(),
            _ => Ok(()),
        };
        if let Err(error) = closed {
            self.cx.events.warning(&error_chain(&error));
        }
        if let Some(failure) = &self.journal.failure {
            reason += &format!("; the roll goes back because of {failure}");
        }
        Outcome::Hand { reason }
    }

    /// Writes down what has been done.
    fn note(&self) -> Result<(), Error> {
        Ok(self.journal.write(&self.cx.layout.journal())?)
    }

    /// Observes the slots, and writes the journal with what has happened to them.
    fn state(&mut self) -> Result<State, Error> {
        self.note()?;
        if let Some(old) = self.journal.old.clone()
            && !self.slots.process(&old.slot, Role::Server).runs()?
        {
            self.handle_dead_old(old)?;
            self.note()?;
        }
        let old = self.journal.old.as_ref().map(|old| self.slots.process(&old.slot, Role::Server));
        let old_runs = old.map_or(Ok(false), |old| old.runs())?;
        let (front, new) = (self.cx.status()?, &self.journal.new.slot);
        let mut new_runs = self.slots.process(new, Role::Server).runs()?;
        if self.journal.is_committed(front.live.as_ref()) {
            new_runs = front.live.as_ref() == Some(new) && self.slots.is_registered(new, &front)?;
            if let Some(failure) = self.journal.failure.take() {
                self.cx.events.warning(&format!("it is too late to go back ({failure})"));
            }
        }
        Ok(State { journal: self.journal.clone(), live: front.live, old_runs, new_runs })
    }

    fn handle_dead_old(&mut self, mut old: Old) -> Result<(), Error> {
        let (front, journal) = (self.cx.status()?, &mut self.journal);
        let should_serve = !journal.outage
            && journal.done.end.is_none()
            && front.live.as_ref() != Some(&journal.new.slot);
        if let Some(standby) = journal.cool.clone().filter(|_| should_serve)
            && self.slots.is_registered(&standby, &front)?
        {
            self.cx.events.warning(&format!("slot {} has died: its standby takes over", old.slot));
            self.cx.runtime.block_on(self.cx.front.flip(&standby))?;
            (old.slot, old.ran, journal.cool) = (standby, true, None);
        } else if journal.failure.is_some() {
            // It is restarted like one that this roll has shut down.
            let done = &mut journal.done;
            (done.end, done.again, done.returned) = (Some(End::Told), None, false);
        } else if should_serve && std::mem::take(&mut old.ran) {
            self.cx
                .events
                .warning(&format!("slot {} has died: clients do not wait for it", old.slot));
        }
        journal.old = Some(old);
        Ok(())
    }

    fn act(&mut self, step: &Step) -> Result<(), Error> {
        match step {
            Step::Backup => self.backup(),
            Step::Material => self.material(),
            Step::Start => self.start_new(),
            Step::Ready => self.ready_new(),
            Step::Probe => self.probe(),
            Step::Flip => self.flip(),
            Step::Drain => self.drain(),
            Step::Cool => self.cool(),
            Step::Lease => self.lease(),
            Step::Confirm => self.confirm(),
            Step::Warm => self.warm(),
            Step::Restart => self.restart_new(),
            Step::Retire => self.retire(),
            Step::Finish => self.finish(),
            Step::Abandon(reason) => {
                let words = self.slots.process(&self.journal.new.slot, Role::Server).last_words();
                Err(Error::Failed(format!("{reason}{words}")))
            }
            Step::EndOld => self.end_old(),
            Step::Restore => self.restore(),
            Step::StartOld => self.start_old(),
            Step::ReadyOld => self.ready_old(),
            Step::FlipBack => self.flip_back(),
            Step::StopNew => self.stop_new(),
            Step::Sweep => self.sweep(),
            Step::FinishBack => self.finish_back(),
        }
    }

    /// What a step does, for a person.
    fn describe(&self, step: &Step) -> String {
        let new = &self.journal.new;
        let old = self.journal.old.as_ref().map_or("none".into(), |old| old.slot.to_string());
        let slot = &new.slot;
        match step {
            Step::Backup => "back up the store".into(),
            Step::Material => format!("copy the key material to slot {slot}"),
            Step::Start => format!("start slot {slot}: {}", new.program.binary.display()),
            Step::Ready => format!("wait until slot {slot} is ready"),
            Step::Probe => format!("make and delete a workspace in slot {slot}"),
            Step::Flip => format!("new connections go to slot {slot}"),
            Step::Drain => format!("shut down slot {old}"),
            Step::Cool => {
                let cool = self.journal.cool.as_ref().unwrap_or(slot);
                format!("stop the old standby, slot {cool}")
            }
            Step::Lease => format!("wait until slot {old} has handed over the controllers"),
            Step::Confirm => "make and delete a workspace through the front".into(),
            Step::Warm => {
                let warm = self.journal.warm.as_ref().unwrap_or(slot);
                format!("start slot {warm} as the standby")
            }
            Step::Retire => format!("wait until slot {old} has ended"),
            Step::Restart => format!("start slot {slot} again"),
            Step::Finish => "finish".into(),
            Step::Abandon(reason) => reason.clone(),
            Step::EndOld => format!("end what is left of slot {old}"),
            Step::Restore => "put the backup into the store".into(),
            Step::StartOld => format!("start slot {old} again"),
            Step::ReadyOld => format!("wait until slot {old} is ready"),
            Step::FlipBack => format!("new connections go to slot {old}"),
            Step::StopNew => format!("end slot {slot}"),
            Step::Sweep => "delete what a probe has left".into(),
            Step::FinishBack => "the roll has gone back".into(),
        }
    }
}

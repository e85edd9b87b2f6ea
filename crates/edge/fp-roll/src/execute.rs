//! Acts: one step after the other, each noted down before the next is planned.
//!
//! Going forward, a step that fails makes the roll go back. Going back, one that fails leaves the
//! journal as it is and asks for a hand; the same command tries again.

mod backup;
mod returning;
mod standby;
mod steps;

use fp_front::SlotName;

use crate::context::Context;
use crate::error::{Error, told};
use crate::journal::{End, Journal};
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
    journal: Journal,
}

impl<'a> Execution<'a> {
    pub fn new(cx: &'a Context, journal: Journal) -> Self {
        Self { cx, slots: Slots { cx, config: journal.config.clone() }, journal }
    }

    /// Until the roll is finished, one way or the other.
    pub fn run(mut self) -> Outcome {
        let mut has_started_old = false;
        loop {
            let step = match self.note().and_then(|()| self.state()) {
                Ok(state) => plan(&state),
                Err(error) => return Outcome::Hand { reason: told(&error) },
            };
            let name = step.name();
            if step == Step::StartOld && std::mem::replace(&mut has_started_old, true) {
                let reason = format!("{name}: the old slot keeps ending; see its server.log");
                return Outcome::Hand { reason };
            }
            self.cx.events.step(name, &self.describe(&step));
            let backward = self.journal.failure.clone();
            match (self.act(&step), backward) {
                (Ok(()), _) => {}
                (Err(error), None) if step.is_afterwards(&self.journal) => {
                    let reason = format!("{name}: {}; the new slot serves", told(&error));
                    return Outcome::Hand { reason };
                }
                (Err(error), None) => {
                    self.journal.failure = Some(format!("{name}: {}", told(&error)))
                }
                (Err(error), Some(failure)) => {
                    let reason = format!(
                        "{name}: {}; the roll goes back because of {failure}",
                        told(&error)
                    );
                    return Outcome::Hand { reason };
                }
            }
            match step {
                Step::Finish if self.journal.failure.is_none() => {
                    return Outcome::Done { slot: self.journal.new.slot };
                }
                Step::FinishBack => {
                    return Outcome::RolledBack {
                        reason: self.journal.failure.unwrap_or_default(),
                    };
                }
                _ => {}
            }
        }
    }

    /// Writes down what has been done.
    fn note(&self) -> Result<(), Error> {
        Ok(self.journal.write(&self.cx.layout.journal())?)
    }

    fn state(&mut self) -> Result<State, Error> {
        let old = self.journal.old.as_ref().map(|old| self.slots.process(&old.slot, Role::Server));
        let old_runs = old.map_or(Ok(false), |old| old.runs())?;
        let live = self.cx.status()?.live;
        let journal = &self.journal;
        let is_needed = !journal.outage
            && journal.failure.is_none()
            && journal.done.end.is_none()
            && live.as_ref() != Some(&journal.new.slot);
        let died = self.journal.old.as_mut().filter(|old| is_needed && old.ran && !old_runs);
        if let Some(old) = died {
            self.cx
                .events
                .warning(&format!("slot {} has died: clients do not wait for it", old.slot));
            old.ran = false;
        }
        if !old_runs && self.journal.failure.is_some() {
            self.plan_restart_of_old();
        }
        if self.journal.is_committed(live.as_ref())
            && let Some(failure) = self.journal.failure.take()
        {
            self.cx.events.warning(&format!(
                "cannot go back ({failure}): restoring the backup would lose what clients have written"
            ));
        }
        let new_runs = self.slots.process(&self.journal.new.slot, Role::Server).runs()?;
        Ok(State { journal: self.journal.clone(), live, old_runs, new_runs })
    }

    /// The roll goes back to a slot that has died, for example in a reboot.
    fn plan_restart_of_old(&mut self) {
        let done = &mut self.journal.done;
        (done.end, done.again, done.returned) = (Some(End::Told), None, false);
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

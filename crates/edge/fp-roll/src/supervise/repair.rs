//! Observes the slots, and carries out what [`super::plan`] decides.

use std::io::ErrorKind;
use std::net::TcpStream;

use fp_front::control::Status;
use fp_front::{Kind, SlotName};

use super::backoff::Backoff;
use super::plan::{Interrupted, Repair, Seen, plan};
use crate::config::{Config, Program};
use crate::context::Context;
use crate::error::Error;
use crate::execute::{Execution, Outcome};
use crate::journal::Journal;
use crate::process::Role;
use crate::slots::Slots;
use crate::{begin, limits, lock, program};

/// A standby that keeps failing must not delay the restart of the live slot.
#[derive(Default)]
pub struct Repairs {
    of_live: Backoff,
    of_standby: Backoff,
}

impl Repairs {
    /// Carries out the next repair, if one is due.
    pub fn run(&mut self, cx: &Context) -> Result<(), Error> {
        let _locks = match lock::for_repair(&cx.layout) {
            Err(lock::Error::Busy { .. }) => return Ok(()),
            locks => locks?,
        };
        let journal = Journal::read(&cx.layout.journal())?;
        let config = Config::read(&cx.layout.config())?;
        let config = config.or(journal.as_ref().map(|journal| journal.config.clone()));
        let front = cx.wait_for_front()?;
        let (Some(config), Some(live)) = (config, &front.live) else {
            let text = "there is no slot yet: start one with `ferroplane roll --store=...`";
            return Err(Error::Failed(text.into()));
        };
        let slots = Slots { cx, config };
        let program = program::last_rolled(&cx.layout, &slots.config.program);
        match (plan(&observe(&slots, &front, live, journal.as_ref())?), journal) {
            (Some(Repair::MakeLive(slot)), _) => {
                self.of_live.run(|| make_live(&slots, &slot, &program))
            }
            (Some(Repair::StartStandby(slot)), _) => {
                self.of_standby.run(|| start_standby(&slots, slot, live, &program))
            }
            (Some(Repair::FinishRoll), Some(mut journal)) => {
                journal.done.committed = true;
                self.of_live.run(|| resume(cx, journal))
            }
            (Some(Repair::UndoRoll), Some(mut journal)) => {
                journal
                    .failure
                    .get_or_insert("the roll was interrupted, and nothing served".into());
                self.of_live.run(|| resume(cx, journal))
            }
            (None, Some(_)) => {
                let text =
                    "a roll was interrupted: finish it with `ferroplane roll`, or add --back";
                Err(Error::Failed(text.into()))
            }
            (_, None) => slots.process(live, Role::Server).rotate_log().map_err(Error::from),
        }
    }
}

fn observe(
    slots: &Slots<'_>,
    front: &Status,
    live: &SlotName,
    journal: Option<&Journal>,
) -> Result<Seen, Error> {
    let standby = slots.config.standby_slot(front);
    let mut healthy = Vec::new();
    for slot in standby.iter().chain([live]) {
        if slots.is_registered(slot, front)?
            && !lacks_endpoint(slots, slot, front)?
            && !refuses(slot, front)
        {
            healthy.push(slot.clone());
        }
    }
    let interrupted = journal.map(|journal| {
        let is_confirmed = journal.done.confirmed && journal.failure.is_none();
        match is_confirmed || journal.is_committed(Some(live)) {
            true => Interrupted::Confirmed,
            false => Interrupted::Unconfirmed,
        }
    });
    Ok(Seen {
        live: live.clone(),
        standby,
        is_standby_recorded: slots.config.warm == front.standby,
        wants_standby: slots.config.standby,
        healthy,
        interrupted,
    })
}

fn lacks_endpoint(slots: &Slots<'_>, slot: &SlotName, front: &Status) -> Result<bool, Error> {
    let is_kcp = front.slots.get(slot).is_some_and(|known| known.kind == Kind::Kcp);
    Ok(is_kcp
        && !slots.config.store.starts_with("http")
        && !slots.process(slot, Role::Store).runs()?)
}

/// A Go kcp is not asked, because it would log every connection.
fn refuses(slot: &SlotName, front: &Status) -> bool {
    let known = front.slots.get(slot).filter(|known| known.kind == Kind::Ferroplane);
    let error =
        known.and_then(|known| TcpStream::connect_timeout(&known.address, limits::POLL).err());
    error.is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// After a SIGTERM from someone else, idle connections keep a server in its slot for minutes.
fn kill_if_draining(slots: &Slots<'_>, slot: &SlotName) -> Result<(), Error> {
    let front = slots.cx.status()?;
    if slots.is_registered(slot, &front)? && refuses(slot, &front) {
        slots.process(slot, Role::Server).kill_after(limits::PAUSE)?;
    }
    Ok(())
}

fn resume(cx: &Context, journal: Journal) -> Result<(), Error> {
    match Execution::new(cx, journal).run() {
        Outcome::Done { .. } => Ok(()),
        Outcome::RolledBack { reason } | Outcome::Hand { reason } => Err(Error::Failed(reason)),
    }
}

fn make_live(slots: &Slots<'_>, slot: &SlotName, program: &Program) -> Result<(), Error> {
    slots.cx.events.step("restart", &format!("the live slot is down: bring up slot {slot}"));
    kill_if_draining(slots, slot)?;
    slots.start(slot, program)?;
    let address = slots.ready(slot, program, "restart")?;
    slots.make_live(slot, address, program)?;
    slots.release_dead_lease(&slots.prober(slot, address)?);
    slots.publish_kubeconfig(slot)
}

fn start_standby(
    slots: &Slots<'_>,
    slot: Option<SlotName>,
    live: &SlotName,
    program: &Program,
) -> Result<(), Error> {
    let layout = &slots.cx.layout;
    // The front may have failed over by itself.
    slots.release_dead_lease(&slots.prober_through_front(live)?);
    slots.publish_kubeconfig(live)?;
    let slot = slot.map_or_else(|| begin::free_slot(layout, std::slice::from_ref(live)), Ok)?;
    slots.cx.events.step("warm", &format!("start slot {slot} as the standby"));
    // Recorded first, so that the next roll stops it whatever happens here.
    Config { warm: Some(slot.clone()), ..slots.config.clone() }.write(&layout.config())?;
    kill_if_draining(slots, &slot)?;
    slots.start_standby(&slot, live, program)
}

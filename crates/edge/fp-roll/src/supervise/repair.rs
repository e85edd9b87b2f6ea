//! Observes the slots and carries out the repair chosen by [`super::plan`].

use std::io::ErrorKind;
use std::net::TcpStream;

use fp_front::control::FrontStatus;
use fp_front::{ServerKind, SlotName};

use super::backoff::Backoff;
use super::plan::{InterruptedRoll, ObservedState, Repair, plan};
use crate::config::{Config, Program};
use crate::context::Context;
use crate::error::Error;
use crate::execute::{Execution, Outcome};
use crate::journal::Journal;
use crate::process::Role;
use crate::slots::Slots;
use crate::{begin, limits, lock, program};

/// Runs repairs. The two backoffs are separate, so that a failing standby does not delay restarting
/// the live slot.
#[derive(Default)]
pub struct Repairs {
    live_backoff: Backoff,
    standby_backoff: Backoff,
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
                self.live_backoff.run(|| make_live(&slots, &slot, &program))
            }
            (Some(Repair::StartStandby(slot)), _) => {
                self.standby_backoff.run(|| start_standby(&slots, slot, live, &program))
            }
            (Some(Repair::FinishRoll), Some(mut journal)) => {
                journal.done.committed = true;
                self.live_backoff.run(|| resume(cx, journal))
            }
            (Some(Repair::UndoRoll), Some(mut journal)) => {
                journal
                    .failure
                    .get_or_insert("the roll was interrupted and no slot was serving".into());
                self.live_backoff.run(|| resume(cx, journal))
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
    front: &FrontStatus,
    live: &SlotName,
    journal: Option<&Journal>,
) -> Result<ObservedState, Error> {
    let standby = slots.config.standby_slot(front);
    let mut healthy = Vec::new();
    for slot in standby.iter().chain([live]) {
        if slots.is_registered(slot, front)?
            && !lacks_endpoint(slots, slot, front)?
            && !refuses_connections(slot, front)
        {
            healthy.push(slot.clone());
        }
    }
    let interrupted = journal.map(|journal| {
        let is_confirmed = journal.done.confirmed && journal.failure.is_none();
        match is_confirmed || journal.is_committed(Some(live)) {
            true => InterruptedRoll::Confirmed,
            false => InterruptedRoll::Unconfirmed,
        }
    });
    Ok(ObservedState {
        live: live.clone(),
        standby,
        is_standby_recorded: slots.config.standby_slot == front.standby,
        wants_standby: slots.config.standby,
        healthy,
        interrupted,
    })
}

fn lacks_endpoint(slots: &Slots<'_>, slot: &SlotName, front: &FrontStatus) -> Result<bool, Error> {
    let is_kcp = front.slots.get(slot).is_some_and(|registered| registered.kind == ServerKind::Kcp);
    Ok(is_kcp
        && !slots.config.store.starts_with("http")
        && !slots.process(slot, Role::Store).is_running()?)
}

/// Returns whether a slot refuses connections. A Go kcp is not checked, because it would log every
/// connection.
fn refuses_connections(slot: &SlotName, front: &FrontStatus) -> bool {
    let registered =
        front.slots.get(slot).filter(|registered| registered.kind == ServerKind::Ferroplane);
    let error = registered.and_then(|registered| {
        TcpStream::connect_timeout(&registered.address, limits::POLL_INTERVAL).err()
    });
    error.is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Kills a server that has stopped accepting. After an external SIGTERM, idle connections could
/// keep it running for minutes.
fn kill_if_draining(slots: &Slots<'_>, slot: &SlotName) -> Result<(), Error> {
    let front = slots.cx.status()?;
    if slots.is_registered(slot, &front)? && refuses_connections(slot, &front) {
        slots.process(slot, Role::Server).kill_after(limits::RETRY_DELAY)?;
    }
    Ok(())
}

fn resume(cx: &Context, journal: Journal) -> Result<(), Error> {
    match Execution::new(cx, journal).run() {
        Outcome::Done { .. } => Ok(()),
        Outcome::RolledBack { reason } | Outcome::NeedsOperator { reason } => {
            Err(Error::Failed(reason))
        }
    }
}

fn make_live(slots: &Slots<'_>, slot: &SlotName, program: &Program) -> Result<(), Error> {
    slots.cx.events.step("restart", &format!("the live slot is down; bringing up slot {slot}"));
    kill_if_draining(slots, slot)?;
    slots.start(slot, program)?;
    let address = slots.wait_ready(slot, program, "restart")?;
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
    // The front may have failed over automatically.
    slots.release_dead_lease(&slots.prober_through_front(live)?);
    slots.publish_kubeconfig(live)?;
    let slot = slot.map_or_else(|| begin::free_slot(layout, std::slice::from_ref(live)), Ok)?;
    slots.cx.events.step("warm", &format!("start slot {slot} as the standby"));
    // Record the standby first, so that the next roll stops it even if this function fails.
    Config { standby_slot: Some(slot.clone()), ..slots.config.clone() }.write(&layout.config())?;
    kill_if_draining(slots, &slot)?;
    slots.start_standby(&slot, live, program)
}

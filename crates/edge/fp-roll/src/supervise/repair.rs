//! Observes the slots, and carries out what [`super::plan`] decides.

use fp_front::control::SlotStatus;
use fp_front::{Kind, SlotName};

use super::plan::{Repair, Seen, plan};
use crate::config::{Config, Program};
use crate::context::Context;
use crate::error::Error;
use crate::execute::{Execution, Outcome};
use crate::journal::Journal;
use crate::process::Role;
use crate::slots::Slots;
use crate::{begin, lock, program};

/// Carries out the next repair, if one is due. `may_try` applies the backoff.
pub fn run(cx: &Context, may_try: &mut dyn FnMut(&Repair) -> bool) -> Result<(), Error> {
    let _locks = match lock::for_repair(&cx.layout) {
        Err(lock::Error::Busy { .. }) => return Ok(()),
        locks => locks?,
    };
    let journal = Journal::read(&cx.layout.journal())?;
    let config = Config::read(&cx.layout.config())?;
    let status = cx.status()?;
    let (Some(config), Some(live)) = (config, status.live) else {
        let text = "there is no slot yet: start one with `ferroplane roll --store=...`";
        return Err(Error::Failed(text.into()));
    };
    let slots = Slots { cx, config };
    let mut healthy = Vec::new();
    for (slot, known) in &status.slots {
        if is_healthy(&slots, slot, known)? {
            healthy.push(slot.clone());
        }
    }
    let seen = Seen {
        live,
        front_standby: status.standby,
        standby: slots.config.warm.clone(),
        wants_standby: slots.config.standby,
        healthy,
        has_journal: journal.is_some(),
    };
    let program = program::last_rolled(&cx.layout, &slots.config.program);
    match (plan(&seen).filter(|repair| may_try(repair)), journal) {
        (Some(Repair::ResumeRoll), Some(journal)) => resume(cx, journal),
        (Some(Repair::MakeLive(slot)), _) => make_live(&slots, &slot, &program),
        (Some(Repair::StartStandby(slot)), _) => start_standby(&slots, slot, &seen.live, &program),
        (_, Some(_)) => {
            let text = "a roll was interrupted: finish it with `ferroplane roll`, or add --back";
            Err(Error::Failed(text.into()))
        }
        (_, None) => Ok(()),
    }
}

fn is_healthy(slots: &Slots<'_>, slot: &SlotName, known: &SlotStatus) -> Result<bool, Error> {
    let needs_endpoint = known.kind == Kind::Kcp && !slots.config.store.starts_with("http");
    if needs_endpoint && !slots.process(slot, Role::Store).runs()? {
        return Ok(false);
    }
    let running = slots.process(slot, Role::Server).invocation_id()?;
    Ok(running.is_some() && running == known.invocation_id)
}

fn resume(cx: &Context, journal: Journal) -> Result<(), Error> {
    cx.events.warning("the live slot is down: resuming the roll that was interrupted");
    match Execution::new(cx, journal).run() {
        Outcome::Done { .. } => Ok(()),
        Outcome::RolledBack { reason } | Outcome::Hand { reason } => Err(Error::Failed(reason)),
    }
}

fn make_live(slots: &Slots<'_>, slot: &SlotName, program: &Program) -> Result<(), Error> {
    slots.cx.events.step("restart", &format!("the live slot is down: bring up slot {slot}"));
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
    slots.start_standby(&slot, live, program)
}

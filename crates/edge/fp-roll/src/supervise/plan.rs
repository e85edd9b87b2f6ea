//! Picks the supervisor's next repair. This module does no I/O.

use fp_front::SlotName;

/// The observed state of the slots.
#[derive(Clone, Debug)]
pub struct ObservedState {
    /// The slot that the front sends connections to.
    pub live: SlotName,
    pub standby: Option<SlotName>,
    /// The front and `roll.json` both name this standby.
    pub is_standby_recorded: bool,
    pub wants_standby: bool,
    /// The slots that are running and registered with the front at their current address.
    pub healthy: Vec<SlotName>,
    pub interrupted: Option<InterruptedRoll>,
}

/// How far a roll had progressed when it was interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterruptedRoll {
    Unconfirmed,
    /// The new slot has passed all checks.
    Confirmed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    FinishRoll,
    UndoRoll,
    /// Starts a slot if necessary, and makes it live.
    MakeLive(SlotName),
    /// Starts the standby in this slot, or in a free one.
    StartStandby(Option<SlotName>),
}

pub fn plan(observed: &ObservedState) -> Option<Repair> {
    let is_serving = observed.healthy.contains(&observed.live);
    match observed.interrupted {
        Some(InterruptedRoll::Confirmed) => return Some(Repair::FinishRoll),
        // As long as clients are being served, let the operator choose between finishing and
        // rolling back.
        Some(InterruptedRoll::Unconfirmed) => return (!is_serving).then_some(Repair::UndoRoll),
        None => {}
    }
    let healthy_standby = observed.standby.as_ref().filter(|slot| observed.healthy.contains(slot));
    if !is_serving {
        return Some(Repair::MakeLive(healthy_standby.unwrap_or(&observed.live).clone()));
    }
    let is_registered = healthy_standby.is_some() && observed.is_standby_recorded;
    (observed.wants_standby && !is_registered)
        .then(|| Repair::StartStandby(observed.standby.clone()))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn plans_repairs() {
        let mut out = String::new();
        // Slot a is live.
        for (case, standby, is_standby_recorded, healthy, interrupted) in [
            ("all is well", "b", true, "a b", None),
            ("the live slot died", "b", true, "b", None),
            ("after a reboot", "b", true, "", None),
            ("the standby died", "b", true, "a", None),
            ("after a failover", "b", false, "a", None),
            ("after a manual flip", "b", false, "a b", None),
            ("the standby never started", "", true, "a", None),
            ("interrupted, slot a is healthy", "b", true, "a", Some(InterruptedRoll::Unconfirmed)),
            ("interrupted, slot a died", "b", true, "b", Some(InterruptedRoll::Unconfirmed)),
            ("interrupted in retire", "b", true, "a b", Some(InterruptedRoll::Confirmed)),
        ] {
            let observed = ObservedState {
                live: "a".parse().expect("a name"),
                is_standby_recorded,
                standby: standby.parse().ok(),
                wants_standby: true,
                healthy: healthy.split(' ').filter_map(|name| name.parse().ok()).collect(),
                interrupted,
            };
            out += &format!("{case}: {:?}\n", plan(&observed));
        }
        expect![[r#"
            all is well: None
            the live slot died: Some(MakeLive(SlotName("b")))
            after a reboot: Some(MakeLive(SlotName("a")))
            the standby died: Some(StartStandby(Some(SlotName("b"))))
            after a failover: Some(StartStandby(Some(SlotName("b"))))
            after a manual flip: Some(StartStandby(Some(SlotName("b"))))
            the standby never started: Some(StartStandby(None))
            interrupted, slot a is healthy: None
            interrupted, slot a died: Some(UndoRoll)
            interrupted in retire: Some(FinishRoll)
        "#]]
        .assert_eq(&out);
    }
}

//! Decides what the supervisor repairs next. Pure.

use fp_front::SlotName;

/// What the supervisor sees.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The slot that the front sends connections to.
    pub live: SlotName,
    pub standby: Option<SlotName>,
    /// The front and `roll.json` both name this standby.
    pub is_standby_recorded: bool,
    pub wants_standby: bool,
    /// Slots whose processes run, and whose current address the front knows.
    pub healthy: Vec<SlotName>,
    pub interrupted: Option<Interrupted>,
}

/// How far a roll had come when it was interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupted {
    Unconfirmed,
    /// The new slot has passed all checks.
    Confirmed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    FinishRoll,
    UndoRoll,
    /// Starts a slot unless it runs, and makes it live.
    MakeLive(SlotName),
    /// Starts the standby in this slot, or in a free one.
    StartStandby(Option<SlotName>),
}

pub fn plan(seen: &Seen) -> Option<Repair> {
    let serves = seen.healthy.contains(&seen.live);
    match seen.interrupted {
        Some(Interrupted::Confirmed) => return Some(Repair::FinishRoll),
        // While clients are served, the operator chooses between finishing and going back.
        Some(Interrupted::Unconfirmed) => return (!serves).then_some(Repair::UndoRoll),
        None => {}
    }
    let healthy_standby = seen.standby.as_ref().filter(|slot| seen.healthy.contains(slot));
    if !serves {
        return Some(Repair::MakeLive(healthy_standby.unwrap_or(&seen.live).clone()));
    }
    let is_registered = healthy_standby.is_some() && seen.is_standby_recorded;
    (seen.wants_standby && !is_registered).then(|| Repair::StartStandby(seen.standby.clone()))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn repairs() {
        let mut out = String::new();
        // Slot a is live.
        for (what, standby, is_standby_recorded, healthy, interrupted) in [
            ("all is well", "b", true, "a b", None),
            ("the live slot died", "b", true, "b", None),
            ("after a reboot", "b", true, "", None),
            ("the standby died", "b", true, "a", None),
            ("after a failover", "b", false, "a", None),
            ("after a flip by hand", "b", false, "a b", None),
            ("the standby never started", "", true, "a", None),
            ("journal, and a serves", "b", true, "a", Some(Interrupted::Unconfirmed)),
            ("journal, and a died", "b", true, "b", Some(Interrupted::Unconfirmed)),
            ("interrupted in retire", "b", true, "a b", Some(Interrupted::Confirmed)),
        ] {
            let seen = Seen {
                live: "a".parse().expect("a name"),
                is_standby_recorded,
                standby: standby.parse().ok(),
                wants_standby: true,
                healthy: healthy.split(' ').filter_map(|name| name.parse().ok()).collect(),
                interrupted,
            };
            out += &format!("{what}: {:?}\n", plan(&seen));
        }
        expect![[r#"
            all is well: None
            the live slot died: Some(MakeLive(SlotName("b")))
            after a reboot: Some(MakeLive(SlotName("a")))
            the standby died: Some(StartStandby(Some(SlotName("b"))))
            after a failover: Some(StartStandby(Some(SlotName("b"))))
            after a flip by hand: Some(StartStandby(Some(SlotName("b"))))
            the standby never started: Some(StartStandby(None))
            journal, and a serves: None
            journal, and a died: Some(UndoRoll)
            interrupted in retire: Some(FinishRoll)
        "#]]
        .assert_eq(&out);
    }
}

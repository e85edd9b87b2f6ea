//! Decides what the supervisor repairs next. Pure.

use fp_front::SlotName;

/// What the supervisor sees.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The slot that the front sends connections to.
    pub live: SlotName,
    /// The slot that the front would fail over to.
    pub front_standby: Option<SlotName>,
    /// The slot that was started as the standby. After a failover it is the live one.
    pub standby: Option<SlotName>,
    pub wants_standby: bool,
    /// Slots whose processes run, and whose current address the front knows.
    pub healthy: Vec<SlotName>,
    pub has_journal: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Finishes or undoes a roll that was interrupted.
    ResumeRoll,
    /// Starts a slot unless it runs, and makes it live.
    MakeLive(SlotName),
    /// Starts the standby in this slot, or in a free one.
    StartStandby(Option<SlotName>),
}

pub fn plan(seen: &Seen) -> Option<Repair> {
    let serves = seen.healthy.contains(&seen.live);
    if seen.has_journal {
        // While clients are served, the operator chooses between finishing and going back.
        return (!serves).then_some(Repair::ResumeRoll);
    }
    // A flip by hand swaps the two slots.
    let standby = match &seen.standby {
        Some(standby) if *standby == seen.live => &seen.front_standby,
        standby => standby,
    };
    let healthy_standby = standby.as_ref().filter(|slot| seen.healthy.contains(slot));
    if !serves {
        return Some(Repair::MakeLive(healthy_standby.unwrap_or(&seen.live).clone()));
    }
    let is_registered = healthy_standby.is_some() && seen.standby == seen.front_standby;
    (seen.wants_standby && !is_registered).then(|| Repair::StartStandby(standby.clone()))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn repairs() {
        let mut out = String::new();
        // Slot a is live. Then: the standby, the front's standby, and the healthy slots.
        for (what, standby, front_standby, healthy) in [
            ("all is well", "b", "b", "a b"),
            ("the live slot died", "b", "b", "b"),
            ("after a reboot", "b", "b", ""),
            ("the standby died", "b", "b", "a"),
            ("after a failover", "a", "b", "a"),
            ("after a flip by hand", "a", "b", "a b"),
            ("the standby never started", "", "", "a"),
            ("journal, and a serves", "b", "b", "a"),
            ("journal, and a died", "b", "b", "b"),
        ] {
            let seen = Seen {
                live: "a".parse().expect("a name"),
                front_standby: front_standby.parse().ok(),
                standby: standby.parse().ok(),
                wants_standby: true,
                healthy: healthy.split(' ').filter_map(|name| name.parse().ok()).collect(),
                has_journal: what.starts_with("journal"),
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
            journal, and a died: Some(ResumeRoll)
        "#]]
        .assert_eq(&out);
    }
}

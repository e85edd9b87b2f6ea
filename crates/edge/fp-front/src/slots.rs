//! Which slots there are and which of them is live: data and the decisions on it, no I/O.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::limits;

/// The name of a slot: lower-case letters, digits and inner hyphens, as in a unit's instance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SlotName(Box<str>);

/// What serves in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Ferroplane,
    Kcp,
}

/// One slot. The front uses the address; the rest it keeps for those who roll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    pub kind: Kind,
    pub address: SocketAddr,
    /// The program that runs in the slot.
    pub binary: String,
    /// The store it serves, as its `--etcd-servers` says it.
    pub store: String,
    /// The service manager's id of the run.
    pub invocation_id: Option<String>,
}

/// All slots. A change makes a new table of the next generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotTable {
    pub(crate) generation: u64,
    pub(crate) active: Option<SlotName>,
    pub(crate) standby: Option<SlotName>,
    pub(crate) slots: BTreeMap<SlotName, Slot>,
}

/// A change that is not made, with the reason for whoever asked.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error(
        "a slot's name has 1 to 63 lower-case letters, digits and inner hyphens, not {given:?}"
    )]
    Name { given: String },
    #[error("there is no slot {slot}")]
    Unknown { slot: SlotName },
    #[error("slot {slot} is live: flip to another first")]
    Live { slot: SlotName },
    #[error("there are {max} slots already")]
    Full { max: usize },
    #[error("{fact} of slot {slot} is longer than {max} bytes or has control characters")]
    Fact { slot: SlotName, fact: &'static str, max: usize },
    #[error("port 0 of slot {slot} is no address to connect to")]
    Port { slot: SlotName },
}

impl SlotTable {
    /// Counts changes; it never goes back.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The slot that gets new connections.
    pub fn active(&self) -> Option<&SlotName> {
        self.active.as_ref()
    }

    /// Where a way leads when the active slot dies or is given up: the one that was active before,
    /// or one that was named, and has not been drained.
    pub fn standby(&self) -> Option<&SlotName> {
        self.standby.as_ref()
    }

    pub fn slots(&self) -> &BTreeMap<SlotName, Slot> {
        &self.slots
    }

    /// Adds or replaces a slot.
    pub fn with_slot(&self, name: &SlotName, slot: Slot) -> Result<Self, Refused> {
        check_facts(name, &slot)?;
        if self.slots.len() >= limits::SLOTS_MAX && !self.slots.contains_key(name) {
            return Err(Refused::Full { max: limits::SLOTS_MAX });
        }
        Ok(self.changed(|table| {
            table.slots.insert(name.clone(), slot);
        }))
    }

    /// Makes a slot the active one, and the one that was the standby.
    pub fn with_active(&self, name: &SlotName) -> Result<Self, Refused> {
        self.known(name)?;
        if self.active.as_ref() == Some(name) {
            return Ok(self.clone());
        }
        Ok(self.changed(|table| {
            table.standby = table.active.replace(name.clone());
        }))
    }

    /// Names the standby.
    pub fn with_standby(&self, name: &SlotName) -> Result<Self, Refused> {
        self.known(name)?;
        if self.active.as_ref() == Some(name) {
            return Err(Refused::Live { slot: name.clone() });
        }
        Ok(self.changed(|table| table.standby = Some(name.clone())))
    }

    /// Who serves in place of a slot that is dead, if that was the active one.
    pub fn instead_of(&self, dead: &SlotName) -> Option<(&SlotName, SocketAddr)> {
        let standby = self.standby.as_ref().filter(|_| self.active.as_ref() == Some(dead))?;
        Some((standby, self.slots.get(standby)?.address))
    }

    /// Says that no way leads back to a slot.
    pub fn without_standby(&self, name: &SlotName) -> Result<Self, Refused> {
        self.known(name)?;
        if self.active.as_ref() == Some(name) {
            return Err(Refused::Live { slot: name.clone() });
        }
        Ok(self.changed(|table| {
            table.standby.take_if(|standby| standby == name);
        }))
    }

    fn known(&self, name: &SlotName) -> Result<(), Refused> {
        match self.slots.contains_key(name) {
            true => Ok(()),
            false => Err(Refused::Unknown { slot: name.clone() }),
        }
    }

    /// A change that changes nothing keeps the generation.
    fn changed(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut table = self.clone();
        change(&mut table);
        if table != *self {
            table.generation += 1;
        }
        table
    }
}

/// What a slot says of itself is kept in a file and printed: it is short and of one line.
pub(crate) fn check_facts(name: &SlotName, slot: &Slot) -> Result<(), Refused> {
    if slot.address.port() == 0 {
        return Err(Refused::Port { slot: name.clone() });
    }
    let max = limits::SLOT_FACT_BYTES_MAX;
    let id = slot.invocation_id.as_deref().unwrap_or_default();
    for (fact, text) in [("binary", &*slot.binary), ("store", &*slot.store), ("invocationID", id)] {
        if text.len() > max || text.chars().any(char::is_control) {
            return Err(Refused::Fact { slot: name.clone(), fact, max });
        }
    }
    Ok(())
}

impl SlotName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for SlotName {
    type Err = Refused;

    fn from_str(given: &str) -> Result<Self, Refused> {
        let fits = !given.is_empty()
            && given.len() <= limits::SLOT_NAME_BYTES_MAX
            && !given.starts_with('-')
            && !given.ends_with('-')
            && given.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        match fits {
            true => Ok(Self(given.into())),
            false => Err(Refused::Name { given: given.chars().take(80).collect() }),
        }
    }
}

impl TryFrom<String> for SlotName {
    type Error = Refused;

    fn try_from(given: String) -> Result<Self, Refused> {
        given.parse()
    }
}

impl From<SlotName> for String {
    fn from(name: SlotName) -> Self {
        name.0.into()
    }
}

impl fmt::Display for SlotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests;

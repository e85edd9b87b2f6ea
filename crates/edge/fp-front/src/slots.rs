//! The slot table, which records the known slots and which of them is live. This module does no
//! I/O.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::limits;

/// A slot name: lowercase letters, digits and inner hyphens, like a systemd instance name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SlotName(Box<str>);

/// The server implementation that runs in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServerKind {
    Ferroplane,
    Kcp,
}

/// A slot. The front only uses the address, and stores the other fields for rolls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    pub kind: ServerKind,
    pub address: SocketAddr,
    /// The binary that runs in the slot.
    pub binary: String,
    /// The slot's store, as passed to `--etcd-servers`.
    pub store: String,
    /// The service manager's ID for this run of the process.
    pub invocation_id: Option<String>,
}

/// All slots. Each change returns a new table with the next generation number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotTable {
    pub(crate) generation: u64,
    pub(crate) active: Option<SlotName>,
    pub(crate) standby: Option<SlotName>,
    pub(crate) slots: BTreeMap<SlotName, Slot>,
}

/// The reason a change to the slot table was rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SlotError {
    #[error(
        "a slot name must be 1 to 63 lowercase letters, digits or inner hyphens, got {input:?}"
    )]
    InvalidName { input: String },
    #[error("there is no slot {slot}")]
    Unknown { slot: SlotName },
    #[error("slot {slot} is live: flip to another slot first")]
    Live { slot: SlotName },
    #[error("cannot have more than {max} slots")]
    Full { max: usize },
    #[error(
        "the {field} field of slot {slot} is longer than {max} bytes or contains control characters"
    )]
    InvalidField { slot: SlotName, field: &'static str, max: usize },
    #[error("the port of slot {slot} must not be 0")]
    ZeroPort { slot: SlotName },
}

impl SlotTable {
    /// Returns the number of changes so far. It never decreases.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the slot that receives new connections.
    pub fn active(&self) -> Option<&SlotName> {
        self.active.as_ref()
    }

    /// Returns the slot to fail over or roll back to. This is the previously active slot or an
    /// explicitly chosen one, unless it has been drained.
    pub fn standby(&self) -> Option<&SlotName> {
        self.standby.as_ref()
    }

    pub fn slots(&self) -> &BTreeMap<SlotName, Slot> {
        &self.slots
    }

    /// Adds or replaces a slot.
    pub fn with_slot(&self, name: &SlotName, slot: Slot) -> Result<Self, SlotError> {
        validate_slot(name, &slot)?;
        if self.slots.len() >= limits::SLOTS_MAX && !self.slots.contains_key(name) {
            return Err(SlotError::Full { max: limits::SLOTS_MAX });
        }
        Ok(self.with_change(|table| {
            table.slots.insert(name.clone(), slot);
        }))
    }

    /// Makes a slot active. The previously active slot becomes the standby.
    pub fn with_active(&self, name: &SlotName) -> Result<Self, SlotError> {
        self.check_exists(name)?;
        if self.active.as_ref() == Some(name) {
            return Ok(self.clone());
        }
        Ok(self.with_change(|table| {
            table.standby = table.active.replace(name.clone());
        }))
    }

    /// Sets the standby.
    pub fn with_standby(&self, name: &SlotName) -> Result<Self, SlotError> {
        self.check_exists(name)?;
        if self.active.as_ref() == Some(name) {
            return Err(SlotError::Live { slot: name.clone() });
        }
        Ok(self.with_change(|table| table.standby = Some(name.clone())))
    }

    /// Returns the standby and its address if `dead` is the active slot.
    pub fn failover_for(&self, dead: &SlotName) -> Option<(&SlotName, SocketAddr)> {
        let standby = self.standby.as_ref().filter(|_| self.active.as_ref() == Some(dead))?;
        Some((standby, self.slots.get(standby)?.address))
    }

    /// Clears the standby if it is `name`. Fails if `name` is the active slot.
    pub fn without_standby(&self, name: &SlotName) -> Result<Self, SlotError> {
        self.check_exists(name)?;
        if self.active.as_ref() == Some(name) {
            return Err(SlotError::Live { slot: name.clone() });
        }
        Ok(self.with_change(|table| {
            table.standby.take_if(|standby| standby == name);
        }))
    }

    fn check_exists(&self, name: &SlotName) -> Result<(), SlotError> {
        match self.slots.contains_key(name) {
            true => Ok(()),
            false => Err(SlotError::Unknown { slot: name.clone() }),
        }
    }

    /// Applies `change` to a copy of the table, and increments the generation if the copy differs.
    fn with_change(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut table = self.clone();
        change(&mut table);
        if table != *self {
            table.generation += 1;
        }
        table
    }
}

/// Validates a slot. Its fields are stored and printed, so each must be a single short line.
pub(crate) fn validate_slot(name: &SlotName, slot: &Slot) -> Result<(), SlotError> {
    if slot.address.port() == 0 {
        return Err(SlotError::ZeroPort { slot: name.clone() });
    }
    let max = limits::SLOT_FIELD_BYTES_MAX;
    let id = slot.invocation_id.as_deref().unwrap_or_default();
    for (field, text) in [("binary", &*slot.binary), ("store", &*slot.store), ("invocationID", id)]
    {
        if text.len() > max || text.chars().any(char::is_control) {
            return Err(SlotError::InvalidField { slot: name.clone(), field, max });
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
    type Err = SlotError;

    fn from_str(input: &str) -> Result<Self, SlotError> {
        let is_valid = !input.is_empty()
            && input.len() <= limits::SLOT_NAME_BYTES_MAX
            && !input.starts_with('-')
            && !input.ends_with('-')
            && input.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        match is_valid {
            true => Ok(Self(input.into())),
            false => Err(SlotError::InvalidName { input: input.chars().take(80).collect() }),
        }
    }
}

impl TryFrom<String> for SlotName {
    type Error = SlotError;

    fn try_from(input: String) -> Result<Self, SlotError> {
        input.parse()
    }
}

impl From<SlotName> for String {
    fn from(name: SlotName) -> Self {
        name.0.into()
    }
}

impl fmt::Display for SlotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests;

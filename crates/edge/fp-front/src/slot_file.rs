//! Reads and writes the slot file, `kcp-slots.json`.
//!
//! The file is the source of truth for which slot is live, and it is written before the front
//! switches. `docs/guide/slots.md` documents the format.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

pub use crate::files::ParseError;
use crate::slots::{ServerKind, Slot, SlotName, SlotTable, validate_slot};
use crate::{files, limits};

/// The file's name in the state directory.
pub const NAME: &str = "kcp-slots.json";
/// The value of the `format` field.
const FORMAT: &str = "kcp-slots";
/// The current format version. Newer versions are rejected.
const VERSION: u64 = 1;

/// An error reading or writing the slot file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {path}", path = path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {path}", path = path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("{path} is not a valid slot file: {reason}", path = path.display())]
    Invalid { path: PathBuf, reason: ParseError },
}

/// The stored format. External kcp supervisors read the fields `active`, `ports` and
/// `invocationIDs`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    format: String,
    version: u64,
    generation: u64,
    active: Option<SlotName>,
    standby: Option<SlotName>,
    ports: BTreeMap<SlotName, u16>,
    #[serde(rename = "invocationIDs")]
    invocation_ids: BTreeMap<SlotName, String>,
    slots: BTreeMap<SlotName, StoredSlot>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredSlot {
    kind: ServerKind,
    host: IpAddr,
    binary: String,
    store: String,
}

/// Reads the slot table from a state directory. Returns `None` if there is no slot file yet.
pub fn read(dir: &Path) -> Result<Option<SlotTable>, Error> {
    let path = dir.join(NAME);
    let failed = |source| Error::Read { path: path.clone(), source };
    let text = files::read(&path, limits::SLOT_FILE_BYTES_MAX).map_err(failed)?;
    let Some(text) = text else { return Ok(None) };
    match parse(&text) {
        Ok(table) => Ok(Some(table)),
        Err(reason) => Err(Error::Invalid { path, reason }),
    }
}

/// Atomically replaces the slot file ([`files::replace`]).
pub fn write(dir: &Path, table: &SlotTable) -> Result<(), Error> {
    let path = dir.join(NAME);
    let written = files::replace(&path, &render(table), 0o600);
    written.map_err(|source| Error::Write { path, source })
}

/// Serializes a slot table.
pub fn render(table: &SlotTable) -> Vec<u8> {
    let stored = |slot: &Slot| StoredSlot {
        kind: slot.kind,
        host: slot.address.ip(),
        binary: slot.binary.clone(),
        store: slot.store.clone(),
    };
    let slots = || table.slots.iter();
    let document = Document {
        format: FORMAT.into(),
        version: VERSION,
        generation: table.generation,
        active: table.active.clone(),
        standby: table.standby.clone(),
        ports: slots().map(|(name, slot)| (name.clone(), slot.address.port())).collect(),
        invocation_ids: slots()
            .filter_map(|(name, slot)| Some((name.clone(), slot.invocation_id.clone()?)))
            .collect(),
        slots: slots().map(|(name, slot)| (name.clone(), stored(slot))).collect(),
    };
    let mut text = serde_json::to_vec_pretty(&document).expect("the slot table serializes to JSON");
    text.push(b'\n');
    text
}

/// Parses and validates a slot file.
pub fn parse(text: &[u8]) -> Result<SlotTable, ParseError> {
    if text.len() as u64 > limits::SLOT_FILE_BYTES_MAX {
        return Err(ParseError::TooLarge { max: limits::SLOT_FILE_BYTES_MAX });
    }
    let document: Document =
        serde_json::from_value(files::parse_versioned(text, FORMAT, VERSION)?)?;
    if document.version != VERSION {
        return Err(ParseError::InvalidContent {
            reason: format!("unknown version {}", document.version),
        });
    }
    build_table(document)
}

fn build_table(document: Document) -> Result<SlotTable, ParseError> {
    let Document { generation, active, standby, mut ports, mut invocation_ids, slots, .. } =
        document;
    let invalid = |reason: String| ParseError::InvalidContent { reason };
    if slots.len() > limits::SLOTS_MAX {
        return Err(invalid(format!("more than {} slots", limits::SLOTS_MAX)));
    }
    let mut table = SlotTable { generation, active, standby, slots: BTreeMap::new() };
    for (name, stored) in slots {
        let Some(port) = ports.remove(&name) else {
            return Err(invalid(format!("slot {name} has no port")));
        };
        let slot = Slot {
            kind: stored.kind,
            address: SocketAddr::new(stored.host, port),
            binary: stored.binary,
            store: stored.store,
            invocation_id: invocation_ids.remove(&name),
        };
        validate_slot(&name, &slot).map_err(|e| invalid(e.to_string()))?;
        table.slots.insert(name, slot);
    }
    let referenced = [&table.active, &table.standby].into_iter().flatten();
    let unknown = referenced.filter(|name| !table.slots.contains_key(*name));
    if let Some(name) = ports.keys().chain(invocation_ids.keys()).chain(unknown).next() {
        return Err(invalid(format!("reference to undefined slot {name}")));
    }
    if table.active.is_some() && table.active == table.standby {
        return Err(invalid("the active slot is also the standby".into()));
    }
    Ok(table)
}

#[cfg(test)]
mod tests;

//! The slot file `kcp-slots.json`: its format, and how it is read and written.
//!
//! The file is the truth on which slot is live: it is on disk before the front switches. It is
//! documented in `docs/guide/slots.md`.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::files;
use crate::limits;
use crate::slots::{Kind, Slot, SlotName, SlotTable, check_facts};

/// The file's name in the state folder.
pub const NAME: &str = "kcp-slots.json";
/// What the field `format` says.
const FORMAT: &str = "kcp-slots";
/// The version that is written, and the newest that is read.
const VERSION: u64 = 1;

/// Why a file is not read or written, in one line.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("read {path}", path = path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("write {path}", path = path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("{path} is no slot table: {reason}", path = path.display())]
    Unfit { path: PathBuf, reason: Unfit },
}

/// What is wrong with the text of a file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    #[error("it is longer than {max} bytes")]
    Long { max: u64 },
    #[error("it is torn or damaged ({reason})")]
    Torn { reason: String },
    #[error("it is not in the format {FORMAT}")]
    Foreign,
    #[error("its version {version} is newer than {VERSION}, the newest this program reads")]
    Newer { version: u64 },
    #[error("{reason}")]
    Content { reason: String },
}

/// The fields `active`, `ports` and `invocationIDs` are those that a supervisor of kcp reads.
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
    slots: BTreeMap<SlotName, Facts>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Facts {
    kind: Kind,
    host: IpAddr,
    binary: String,
    store: String,
}

/// The table of a folder; `None` where no front has been yet.
pub fn read(folder: &Path) -> Result<Option<SlotTable>, Error> {
    let path = folder.join(NAME);
    let failed = |source| Error::Read { path: path.clone(), source };
    let text = files::read(&path, limits::SLOT_FILE_BYTES_MAX).map_err(failed)?;
    let Some(text) = text else { return Ok(None) };
    match parse(&text) {
        Ok(table) => Ok(Some(table)),
        Err(reason) => Err(Error::Unfit { path, reason }),
    }
}

/// Replaces the table of a folder ([`files::replace`]).
pub fn write(folder: &Path, table: &SlotTable) -> Result<(), Error> {
    let path = folder.join(NAME);
    let written = files::replace(&path, &render(table), 0o600);
    written.map_err(|source| Error::Write { path, source })
}

/// The text of a table.
pub fn render(table: &SlotTable) -> Vec<u8> {
    let facts = |slot: &Slot| Facts {
        kind: slot.kind,
        host: slot.address.ip(),
        binary: slot.binary.clone(),
        store: slot.store.clone(),
    };
    let named = || table.slots.iter();
    let document = Document {
        format: FORMAT.into(),
        version: VERSION,
        generation: table.generation,
        active: table.active.clone(),
        standby: table.standby.clone(),
        ports: named().map(|(name, slot)| (name.clone(), slot.address.port())).collect(),
        invocation_ids: named()
            .filter_map(|(name, slot)| Some((name.clone(), slot.invocation_id.clone()?)))
            .collect(),
        slots: named().map(|(name, slot)| (name.clone(), facts(slot))).collect(),
    };
    let mut text = serde_json::to_vec_pretty(&document).expect("names and texts are JSON");
    text.push(b'\n');
    text
}

/// The table of a text. A file of another program or of a newer version is told apart from one
/// that is damaged, because what to do differs.
pub fn parse(text: &[u8]) -> Result<SlotTable, Unfit> {
    if text.len() as u64 > limits::SLOT_FILE_BYTES_MAX {
        return Err(Unfit::Long { max: limits::SLOT_FILE_BYTES_MAX });
    }
    let torn = |e: serde_json::Error| Unfit::Torn { reason: e.to_string() };
    let value: Value = serde_json::from_slice(text).map_err(torn)?;
    if value["format"].as_str() != Some(FORMAT) {
        return Err(Unfit::Foreign);
    }
    if let Some(version) = value["version"].as_u64().filter(|version| *version > VERSION) {
        return Err(Unfit::Newer { version });
    }
    let document: Document = serde_json::from_value(value).map_err(torn)?;
    if document.version != VERSION {
        return Err(Unfit::Content { reason: format!("there is no version {}", document.version) });
    }
    table(document)
}

fn table(document: Document) -> Result<SlotTable, Unfit> {
    let Document { generation, active, standby, mut ports, mut invocation_ids, slots, .. } =
        document;
    let content = |reason: String| Unfit::Content { reason };
    if slots.len() > limits::SLOTS_MAX {
        return Err(content(format!("it has more than {} slots", limits::SLOTS_MAX)));
    }
    let mut table = SlotTable { generation, active, standby, slots: BTreeMap::new() };
    for (name, facts) in slots {
        let Some(port) = ports.remove(&name) else {
            return Err(content(format!("slot {name} has no port")));
        };
        let slot = Slot {
            kind: facts.kind,
            address: SocketAddr::new(facts.host, port),
            binary: facts.binary,
            store: facts.store,
            invocation_id: invocation_ids.remove(&name),
        };
        check_facts(&name, &slot).map_err(|e| content(e.to_string()))?;
        table.slots.insert(name, slot);
    }
    let named = [&table.active, &table.standby].into_iter().flatten();
    let unknown = named.filter(|name| !table.slots.contains_key(*name));
    if let Some(name) = ports.keys().chain(invocation_ids.keys()).chain(unknown).next() {
        return Err(content(format!("it names slot {name}, which it does not have")));
    }
    if table.active.is_some() && table.active == table.standby {
        return Err(content("the active slot is its own standby".into()));
    }
    Ok(table)
}

#[cfg(test)]
mod tests;

//! Validates a roll request against the current state, before anything is changed.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use fp_front::control::FrontStatus;
use fp_front::{ServerKind, SlotName};

use crate::compatibility;
use crate::config::{self, Config, InvalidConfig, Program};
use crate::files;
use crate::journal::{Journal, NewSlot, OldSlot};
use crate::key_material;
use crate::layout::{self, Layout};
use crate::process::{self, Process, Role};
use crate::program;

/// The options for a roll. Unset options keep their values from the previous roll.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub binary: Option<PathBuf>,
    /// The currently running binary. The first roll uses it unless `binary` is set.
    pub own_binary: PathBuf,
    pub kind: Option<ServerKind>,
    pub flags: Option<Vec<String>>,
    pub store: Option<String>,
    pub password_file: Option<PathBuf>,
    pub public_url: Option<String>,
    pub outage: bool,
    /// Whether to keep a standby slot running.
    pub standby: Option<bool>,
    /// Roll back an unfinished roll.
    pub roll_back: bool,
    /// A unique ID for this roll.
    pub id: String,
}

/// The reason a roll cannot start.
#[derive(Debug, thiserror::Error)]
pub enum PreflightError {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error(transparent)]
    InvalidConfig(#[from] InvalidConfig),
    #[error(transparent)]
    Material(#[from] key_material::Error),
    #[error(transparent)]
    Process(#[from] process::Error),
    #[error("--to={binary}: {reason}", binary = binary.display())]
    Binary { binary: PathBuf, reason: String },
    #[error(
        "slot {slot} is live but was not started by a roll: flip to a slot that was, or use a \
         new state directory"
    )]
    UnmanagedSlot { slot: SlotName },
    #[error(
        "--store={requested}: the slots are using {current}; to move the store, stop the supervisor \
         and all slots first"
    )]
    StoreChanged { requested: String, current: String },
    #[error(
        "a roll to {to} is not finished: run `ferroplane roll` without other options to finish \
         it, or with --back to roll back"
    )]
    Unfinished { to: String },
    #[error(
        "there is no unfinished roll to undo; to downgrade, run `ferroplane roll --to=<old \
         binary>`"
    )]
    NothingToRollBack,
    #[error(
        "--etcd-prefix={new}: the live slot uses {old} and would not see the new slot's writes"
    )]
    PrefixChanged { old: String, new: String },
    #[error("no slot is free; these slots are still shutting down: {}", names.join(", "))]
    NoFreeSlot { names: Vec<String> },
    #[error(
        "--with-outage requires an SQLite store, because a rollback cannot restore the backup \
         to {store}"
    )]
    OutageStore { store: String },
    #[error(transparent)]
    Compatibility(#[from] compatibility::Error),
}

/// Returns the journal of the unfinished roll if there is one, and otherwise builds a new journal.
/// Writes nothing to disk.
pub fn begin(
    layout: &Layout,
    request: &Request,
    front: &FrontStatus,
) -> Result<Journal, PreflightError> {
    if let Some(mut journal) = Journal::read(&layout.journal())? {
        let binary = &journal.new.program.binary;
        let same = |requested: &PathBuf| {
            requested.canonicalize().is_ok_and(|requested| requested == *binary)
        };
        if request.binary.as_ref().is_some_and(|requested| !same(requested))
            || changes_config(request, &journal.config)
        {
            return Err(PreflightError::Unfinished { to: binary.display().to_string() });
        }
        if request.roll_back && journal.failure.is_none() {
            journal.failure = Some("rolled back because of --back".into());
        }
        return Ok(journal);
    }
    let saved = Config::read(&layout.config())?;
    let config = resolve_config(layout, request, saved.as_ref(), front)?;
    if request.roll_back {
        return Err(PreflightError::NothingToRollBack);
    }
    let old = old_slot(layout, saved.as_ref(), front)?;
    if let Some(old) = &old {
        check_prefix(&old.program, &config.program)?;
        let live = layout.slot(&old.slot);
        key_material::check_live(layout, &live)?;
        match request.outage {
            false => {
                let running_binary =
                    Process::new(&live, Role::Server).running_binary(&old.program.binary)?;
                let old = Program { binary: running_binary, ..old.program.clone() };
                compatibility::check(&old, &config.program)?;
            }
            true if config::sqlite_file(&config.store).is_none() => {
                let store = config::redact_store(&config.store);
                return Err(PreflightError::OutageStore { store });
            }
            true => {}
        }
    }
    let standby = running_standby(layout, saved.as_ref(), front)?;
    let same = saved.as_ref().is_some_and(|saved| saved.program == config.program);
    let mut taken: Vec<SlotName> = old.iter().map(|old| old.slot.clone()).collect();
    let dead = old.as_ref().is_some_and(|old| !old.ran);
    // If the live slot has died, promote the standby instead of starting a new slot.
    let promoted = standby.clone().filter(|_| dead && same && !request.outage);
    let slot = match &promoted {
        Some(slot) => slot.clone(),
        None => free_slot(layout, &taken)?,
    };
    taken.push(slot.clone());
    let new = NewSlot { slot, program: config.program.clone() };
    let outage = request.outage && old.is_some();
    let mut journal = Journal::new(request.id.clone(), config, old, new, outage);
    journal.old_standby = standby.filter(|_| promoted.is_none());
    journal.new_standby = journal.config.standby.then(|| free_slot(layout, &taken)).transpose()?;
    if promoted.is_some() {
        // Skip the preparation: the standby already runs the same binary, and clients are waiting.
        let done = &mut journal.done;
        (done.backed_up, done.keys_ready, done.start_attempted, done.started) =
            (true, true, true, true);
    }
    Ok(journal)
}

/// Returns whether the request differs from the settings of the unfinished roll.
fn changes_config(request: &Request, config: &Config) -> bool {
    request.flags.as_ref().is_some_and(|flags| *flags != config.program.flags)
        || request.store.as_ref().is_some_and(|store| *store != config.store)
        || request
            .public_url
            .as_ref()
            .is_some_and(|url| url.trim_end_matches('/') != config.public_url)
        || request.standby.is_some_and(|standby| standby != config.standby)
        || (request.password_file.is_some() && request.password_file != config.password_file)
}

/// While any slot is running, only the password and the TLS options may change. A different address
/// could be a different database, and writes would be lost.
fn may_replace_store(layout: &Layout, old: &str, new: &str) -> bool {
    let location = |store: &str| {
        let shown = config::redact_store(store);
        shown.split(['?', '&']).filter(|part| !part.starts_with("ssl")).collect::<String>()
    };
    let is_down =
        |slot| Process::new(&layout.slot(&slot), Role::Server).is_running().is_ok_and(|runs| !runs);
    location(old) == location(new) || layout::slot_names().all(is_down)
}

fn running_standby(
    layout: &Layout,
    saved: Option<&Config>,
    front: &FrontStatus,
) -> Result<Option<SlotName>, PreflightError> {
    let Some(slot) = saved.and_then(|saved| saved.standby_slot(front)) else { return Ok(None) };
    let runs = Process::new(&layout.slot(&slot), Role::Server).is_running()?;
    Ok(runs.then_some(slot))
}

/// Merges the request into the saved configuration and validates the result.
fn resolve_config(
    layout: &Layout,
    request: &Request,
    saved: Option<&Config>,
    front: &FrontStatus,
) -> Result<Config, PreflightError> {
    let store = match (&request.store, saved) {
        (Some(requested), Some(saved)) if !may_replace_store(layout, &saved.store, requested) => {
            let [requested, current] =
                [requested, &saved.store].map(|store| config::redact_store(store));
            return Err(PreflightError::StoreChanged { requested, current });
        }
        (Some(requested), _) => requested.clone(),
        (None, Some(saved)) => saved.store.clone(),
        (None, None) => return Err(InvalidConfig::NoStore.into()),
    };
    config::check_store(&store, &layout.slots())?;
    let public_url = match (&request.public_url, saved) {
        (Some(url), _) => url.trim_end_matches('/').to_owned(),
        (None, Some(saved)) => saved.public_url.clone(),
        (None, None) => listen_url(front.listen)?,
    };
    config::host_of(&public_url)?;
    let program = resolve_program(request, saved)?;
    config::check_flags(&program.flags)?;
    let standby = request.standby.or(saved.map(|saved| saved.standby)).unwrap_or(false);
    let password_file =
        request.password_file.clone().or(saved.and_then(|saved| saved.password_file.clone()));
    if password_file.is_some() && !store.starts_with("postgres") {
        return Err(InvalidConfig::PasswordFile.into());
    }
    let config = Config { store, password_file, public_url, program, standby, standby_slot: None };
    config.store_and_password()?;
    Ok(config)
}

fn listen_url(listen: SocketAddr) -> Result<String, InvalidConfig> {
    match listen.ip().is_unspecified() {
        true => Err(InvalidConfig::NoUrl { listen: listen.to_string() }),
        false => Ok(format!("https://{listen}")),
    }
}

fn resolve_program(request: &Request, saved: Option<&Config>) -> Result<Program, PreflightError> {
    let saved = saved.map(|saved| &saved.program);
    let binary = match (&request.binary, saved) {
        (Some(binary), _) => binary.clone(),
        (None, Some(saved)) => saved.binary.clone(),
        (None, None) => request.own_binary.clone(),
    };
    let invalid = |reason: String| PreflightError::Binary { binary: binary.clone(), reason };
    let metadata = std::fs::metadata(&binary).map_err(|e| invalid(e.to_string()))?;
    if !metadata.is_file() || metadata.permissions().mode() & 0o111 == 0 {
        return Err(invalid("not an executable file".into()));
    }
    let canonical = binary.canonicalize().map_err(|e| invalid(e.to_string()))?;
    let kind = match (request.kind, saved) {
        (Some(kind), _) => kind,
        (None, Some(saved)) if request.binary.is_none() => saved.kind,
        (None, _) => ServerKind::Ferroplane,
    };
    let flags = match (&request.flags, saved) {
        (Some(flags), _) => flags.clone(),
        // Ferroplane and Go kcp accept different flags, so only reuse them for the same kind.
        (None, Some(saved)) if saved.kind == kind => saved.flags.clone(),
        (None, _) => Vec::new(),
    };
    Ok(Program { kind, binary: canonical, flags })
}

/// Checks that both slots use the same `--etcd-prefix`. Otherwise they would not see each other's
/// data.
fn check_prefix(old: &Program, new: &Program) -> Result<(), PreflightError> {
    let prefix = |program: &Program| {
        let parse_flag = |flag: &String| {
            flag.trim_start_matches('-').strip_prefix("etcd-prefix=").map(str::to_owned)
        };
        program
            .flags
            .iter()
            .filter_map(parse_flag)
            .next_back()
            .unwrap_or_else(|| "/registry".into())
    };
    let (old, new) = (prefix(old), prefix(new));
    let same = old.trim_matches('/') == new.trim_matches('/');
    if same { Ok(()) } else { Err(PreflightError::PrefixChanged { old, new }) }
}

/// Returns the live slot, if there is one.
fn old_slot(
    layout: &Layout,
    saved: Option<&Config>,
    front: &FrontStatus,
) -> Result<Option<OldSlot>, PreflightError> {
    let Some(slot) = &front.live else { return Ok(None) };
    let dir = layout.slot(slot);
    let Some(saved) = saved.filter(|_| dir.root().is_dir()) else {
        return Err(PreflightError::UnmanagedSlot { slot: slot.clone() });
    };
    let ran = Process::new(&dir, Role::Server).is_running()?;
    let program =
        if ran { saved.program.clone() } else { program::last_rolled(layout, &saved.program) };
    Ok(Some(OldSlot { slot: slot.clone(), program, ran }))
}

/// Returns a slot with no running process. A process that is still shutting down occupies its slot.
pub(crate) fn free_slot(layout: &Layout, taken: &[SlotName]) -> Result<SlotName, PreflightError> {
    let mut occupied = BTreeSet::new();
    for slot in layout::slot_names() {
        if taken.contains(&slot) {
            continue;
        }
        let dir = layout.slot(&slot);
        let roles = [Role::Server, Role::Store].map(|role| Process::new(&dir, role).is_running());
        let [server, store] = roles;
        if !server? && !store? {
            return Ok(slot);
        }
        occupied.insert(slot.to_string());
    }
    Err(PreflightError::NoFreeSlot { names: occupied.into_iter().collect() })
}

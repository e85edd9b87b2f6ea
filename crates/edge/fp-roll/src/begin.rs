//! The beginning of a roll: what was asked, checked against what there is, before anything is done.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use fp_front::control::Status;
use fp_front::{Kind, SlotName};

use crate::config::{self, Config, Program, Unusable};
use crate::files;
use crate::journal::{Journal, Old, Spec};
use crate::layout::{self, Layout};
use crate::material;
use crate::pair;
use crate::process::{self, Process, Role};
use crate::program;

/// What the caller asks for; what is not said is as in the last roll.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub binary: Option<PathBuf>,
    /// The program that asks, which runs in the first slot unless another is named.
    pub own_binary: PathBuf,
    pub kind: Option<Kind>,
    pub flags: Option<Vec<String>>,
    pub store: Option<String>,
    pub password_file: Option<PathBuf>,
    pub public_url: Option<String>,
    pub outage: bool,
    /// A second slot is kept ready.
    pub standby: Option<bool>,
    /// A roll that is not finished goes back.
    pub go_back: bool,
    /// Names this roll.
    pub id: String,
}

/// Why nothing is done.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error(transparent)]
    Unusable(#[from] Unusable),
    #[error(transparent)]
    Material(#[from] material::Error),
    #[error(transparent)]
    Process(#[from] process::Error),
    #[error("--to={binary}: {why}", binary = binary.display())]
    Binary { binary: PathBuf, why: String },
    #[error(
        "slot {slot} is live, but no roll has made it: flip to a slot of a roll's, or begin in a new folder"
    )]
    Strange { slot: SlotName },
    #[error(
        "--store={asked}: the slots serve {have}; to move the store, stop the supervisor and all slots first"
    )]
    OtherStore { asked: String, have: String },
    #[error(
        "a roll to {to} is not finished: run `ferroplane roll` without other options to finish it, or with --back to go back"
    )]
    Unfinished { to: String },
    #[error(
        "there is no unfinished roll to go back from; to downgrade, run `ferroplane roll --to=<old program>`"
    )]
    NothingToGoBack,
    #[error(
        "--etcd-prefix={new}: the live slot has {old}, and would not see what the new one writes"
    )]
    Prefix { old: String, new: String },
    #[error("every slot is held by a process that still ends: {}", names.join(", "))]
    NoSlot { names: Vec<String> },
    #[error(
        "--with-outage goes back by way of the backup, which {store} cannot be given: only an SQLite file can"
    )]
    OutageStore { store: String },
    #[error(transparent)]
    Pair(#[from] pair::Error),
}

/// What the roll is about: a new one, or the one that is not finished. Nothing is written.
pub fn begin(layout: &Layout, request: &Request, front: &Status) -> Result<Journal, Refused> {
    if let Some(mut journal) = Journal::read(&layout.journal())? {
        let binary = &journal.new.program.binary;
        let same = |asked: &PathBuf| asked.canonicalize().is_ok_and(|asked| asked == *binary);
        if request.binary.as_ref().is_some_and(|asked| !same(asked))
            || changes(request, &journal.config)
        {
            return Err(Refused::Unfinished { to: binary.display().to_string() });
        }
        if request.go_back && journal.failure.is_none() {
            journal.failure = Some("it was asked to go back".into());
        }
        return Ok(journal);
    }
    let kept = Config::read(&layout.config())?;
    let config = settle(layout, request, kept.as_ref(), front)?;
    if request.go_back {
        return Err(Refused::NothingToGoBack);
    }
    let old = old_slot(layout, kept.as_ref(), front)?;
    if let Some(old) = &old {
        check_prefix(&old.program, &config.program)?;
        let live = layout.slot(&old.slot);
        material::check_live(layout, &live)?;
        match request.outage {
            false => {
                let runs = Process::new(&live, Role::Server).program(&old.program.binary)?;
                let old = Program { binary: runs, ..old.program.clone() };
                pair::check(&old, &config.program)?;
            }
            true if config::sqlite_file(&config.store).is_none() => {
                let store = config::shown_store(&config.store);
                return Err(Refused::OutageStore { store });
            }
            true => {}
        }
    }
    let second = running_standby(layout, kept.as_ref(), front)?;
    let same = kept.as_ref().is_some_and(|kept| kept.program == config.program);
    let mut taken: Vec<SlotName> = old.iter().map(|old| old.slot.clone()).collect();
    let dead = old.as_ref().is_some_and(|old| !old.ran);
    // The second slot is there for the death of the first.
    let takes_over = second.clone().filter(|_| dead && same && !request.outage);
    let slot = match &takes_over {
        Some(slot) => slot.clone(),
        None => free_slot(layout, &taken)?,
    };
    taken.push(slot.clone());
    let new = Spec { slot, program: config.program.clone() };
    let outage = request.outage && old.is_some();
    let mut journal = Journal::new(request.id.clone(), config, old, new, outage);
    journal.cool = second.filter(|_| takes_over.is_none());
    journal.warm = journal.config.standby.then(|| free_slot(layout, &taken)).transpose()?;
    if takes_over.is_some() {
        // It runs the program that was live, and time counts.
        let done = &mut journal.done;
        (done.backed_up, done.material, done.begun, done.started) = (true, true, true, true);
    }
    Ok(journal)
}

/// Whether a request asks for other settings than an unfinished roll has.
fn changes(request: &Request, config: &Config) -> bool {
    request.flags.as_ref().is_some_and(|flags| *flags != config.program.flags)
        || request.store.as_ref().is_some_and(|store| *store != config.store)
        || request
            .public_url
            .as_ref()
            .is_some_and(|url| url.trim_end_matches('/') != config.public_url)
        || request.standby.is_some_and(|standby| standby != config.standby)
        || (request.password_file.is_some() && request.password_file != config.password_file)
}

/// While slots run, only the password and the TLS options may change: another address could be
/// another database, and writes would be lost.
fn may_replace_store(layout: &Layout, old: &str, new: &str) -> bool {
    let place = |store: &str| {
        let shown = config::shown_store(store);
        shown.split(['?', '&']).filter(|part| !part.starts_with("ssl")).collect::<String>()
    };
    let is_down =
        |slot| Process::new(&layout.slot(&slot), Role::Server).runs().is_ok_and(|runs| !runs);
    place(old) == place(new) || layout::slot_names().all(is_down)
}

fn running_standby(
    layout: &Layout,
    kept: Option<&Config>,
    front: &Status,
) -> Result<Option<SlotName>, Refused> {
    let Some(slot) = kept.and_then(|kept| kept.standby_slot(front)) else { return Ok(None) };
    let runs = Process::new(&layout.slot(&slot), Role::Server).runs()?;
    Ok(runs.then_some(slot))
}

/// What was asked, over what is kept.
fn settle(
    layout: &Layout,
    request: &Request,
    kept: Option<&Config>,
    front: &Status,
) -> Result<Config, Refused> {
    let store = match (&request.store, kept) {
        (Some(asked), Some(kept)) if !may_replace_store(layout, &kept.store, asked) => {
            let [asked, have] = [asked, &kept.store].map(|store| config::shown_store(store));
            return Err(Refused::OtherStore { asked, have });
        }
        (Some(asked), _) => asked.clone(),
        (None, Some(kept)) => kept.store.clone(),
        (None, None) => return Err(Unusable::NoStore.into()),
    };
    config::check_store(&store, &layout.slots())?;
    let public_url = match (&request.public_url, kept) {
        (Some(url), _) => url.trim_end_matches('/').to_owned(),
        (None, Some(kept)) => kept.public_url.clone(),
        (None, None) => listen_url(front.listen)?,
    };
    config::host_of(&public_url)?;
    let program = program(request, kept)?;
    config::check_flags(&program.flags)?;
    let standby = request.standby.or(kept.map(|kept| kept.standby)).unwrap_or(false);
    let password_file =
        request.password_file.clone().or(kept.and_then(|kept| kept.password_file.clone()));
    if password_file.is_some() && !store.starts_with("postgres") {
        return Err(Unusable::PasswordFile.into());
    }
    let config = Config { store, password_file, public_url, program, standby, warm: None };
    config.store_and_password()?;
    Ok(config)
}

fn listen_url(listen: SocketAddr) -> Result<String, Unusable> {
    match listen.ip().is_unspecified() {
        true => Err(Unusable::NoUrl { listen: listen.to_string() }),
        false => Ok(format!("https://{listen}")),
    }
}

fn program(request: &Request, kept: Option<&Config>) -> Result<Program, Refused> {
    let kept = kept.map(|kept| &kept.program);
    let binary = match (&request.binary, kept) {
        (Some(binary), _) => binary.clone(),
        (None, Some(kept)) => kept.binary.clone(),
        (None, None) => request.own_binary.clone(),
    };
    let wrong = |why: String| Refused::Binary { binary: binary.clone(), why };
    let found = std::fs::metadata(&binary).map_err(|e| wrong(e.to_string()))?;
    if !found.is_file() || found.permissions().mode() & 0o111 == 0 {
        return Err(wrong("it is no program".into()));
    }
    let real = binary.canonicalize().map_err(|e| wrong(e.to_string()))?;
    let kind = match (request.kind, kept) {
        (Some(kind), _) => kind,
        (None, Some(kept)) if request.binary.is_none() => kept.kind,
        (None, _) => Kind::Ferroplane,
    };
    let flags = match (&request.flags, kept) {
        (Some(flags), _) => flags.clone(),
        // Flags of one program may mean nothing to another.
        (None, Some(kept)) if kept.kind == kind => kept.flags.clone(),
        (None, _) => Vec::new(),
    };
    Ok(Program { kind, binary: real, flags })
}

/// Two slots under different prefixes would share a store and nothing in it.
fn check_prefix(old: &Program, new: &Program) -> Result<(), Refused> {
    let prefix = |program: &Program| {
        let given = |flag: &String| {
            flag.trim_start_matches('-').strip_prefix("etcd-prefix=").map(str::to_owned)
        };
        program.flags.iter().filter_map(given).next_back().unwrap_or_else(|| "/registry".into())
    };
    let (old, new) = (prefix(old), prefix(new));
    let same = old.trim_matches('/') == new.trim_matches('/');
    if same { Ok(()) } else { Err(Refused::Prefix { old, new }) }
}

/// The slot that serves, if there is one.
fn old_slot(
    layout: &Layout,
    kept: Option<&Config>,
    front: &Status,
) -> Result<Option<Old>, Refused> {
    let Some(slot) = &front.live else { return Ok(None) };
    let folder = layout.slot(slot);
    let Some(kept) = kept.filter(|_| folder.root().is_dir()) else {
        return Err(Refused::Strange { slot: slot.clone() });
    };
    let ran = Process::new(&folder, Role::Server).runs()?;
    let program =
        if ran { kept.program.clone() } else { program::last_rolled(layout, &kept.program) };
    Ok(Some(Old { slot: slot.clone(), program, ran }))
}

/// A slot that nothing runs in. A process that still ends keeps its own.
pub(crate) fn free_slot(layout: &Layout, taken: &[SlotName]) -> Result<SlotName, Refused> {
    let mut held = BTreeSet::new();
    for slot in layout::slot_names() {
        if taken.contains(&slot) {
            continue;
        }
        let folder = layout.slot(&slot);
        let roles = [Role::Server, Role::Store].map(|role| Process::new(&folder, role).runs());
        let [server, store] = roles;
        if !server? && !store? {
            return Ok(slot);
        }
        held.insert(slot.to_string());
    }
    Err(Refused::NoSlot { names: held.into_iter().collect() })
}

//! `ferroplane roll`: flags, and the wiring of [`fp_roll`].

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use fp_front::Kind;
use fp_go::duration;
use fp_roll::begin::{self, Refused, Request};
use fp_roll::context::{self, Settings};
use fp_roll::error::Error;
use fp_roll::events::Events;
use fp_roll::execute::{Execution, Outcome};
use fp_roll::journal::Journal;
use fp_roll::{lock, plan, process};

/// What an exit code says.
const ROLLED_BACK: u8 = 1;
const REFUSED: u8 = 2;
const PAIR_REFUSED: u8 = 3;
const BUSY: u8 = 4;
const HAND: u8 = 5;

pub fn command() -> Command {
    let text = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let switch = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
    };
    Command::new("roll")
        .about("Replaces the live server behind a front by a new one, without a failed request")
        .after_help("Exit codes: 0 done; 1 failed, the old slot serves; 2 not begun; 3 the two programs do not store alike; 4 another roll runs; 5 somebody has to look, `roll` goes on from there.")
        .arg(text("state-directory", "FOLDER", "The front's folder").required(true).value_parser(value_parser!(PathBuf)))
        .arg(text("to", "PROGRAM", "What runs in the new slot [default: what the last roll ran, at first this program]").value_parser(value_parser!(PathBuf)))
        .arg(text("kind", "KIND", "What --to is [default: ferroplane]").value_parser(["ferroplane", "kcp"]))
        .arg(text("store", "STORE", "The store of all slots, as --etcd-servers of start says it; needed the first time"))
        .arg(text("store-password-file", "FILE", "A file with the PostgreSQL password, which keeps it out of the process list [default: as before]").value_parser(value_parser!(PathBuf)))
        .arg(text("public-url", "URL", "What clients call the front [default: https:// and its address]"))
        .arg(switch("with-outage", "Ends the old slot before the new one starts, for programs that do not store alike"))
        .arg(
            text("standby", "BOOL", "A second slot is kept ready, for the death of the live one [default: as before]")
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true")
                .value_parser(value_parser!(bool)),
        )
        .arg(switch("back", "A roll that is not finished goes back"))
        .arg(switch("dry-run", "Says what would be done, and does nothing"))
        .arg(switch("no-wait", "Does not wait for the old slot's last connections"))
        .arg(text("ready-timeout", "DURATION", "How long the new slot may take to be ready").default_value("60s"))
        .arg(text("probe-timeout", "DURATION", "How long the probe's workspace may take to be Ready [default: 10s; 60s where a Go kcp leads]"))
        .arg(text("output", "FORMAT", "text or json [default: text on a terminal]").short('o').value_parser(["text", "json"]))
        .arg(Arg::new("flags").value_name("FLAG").num_args(0..).last(true).help("Flags of start for the new slot and those after it"))
}

/// Becomes the process of a slot; a part of `roll`.
pub fn exec_command() -> Command {
    Command::new(process::COMMAND)
        .hide(true)
        .arg(Arg::new("folder").required(true).value_parser(value_parser!(PathBuf)))
        .arg(Arg::new("role").required(true))
        .arg(Arg::new("argv").required(true).num_args(1..).last(true).allow_hyphen_values(true))
}

/// Returns only when the program could not be executed.
pub fn exec(given: &ArgMatches) -> Result<()> {
    let folder = given.get_one::<PathBuf>("folder").context("no folder")?;
    let role = given.get_one::<String>("role").context("no role")?;
    let argv: Vec<String> = given.get_many("argv").into_iter().flatten().cloned().collect();
    let (program, argv) = argv.split_first().context("no program")?;
    let error = process::exec(folder, role, Path::new(program), argv);
    Err(error).context(format!("run {program}"))
}

/// Runs a roll; the exit code.
pub fn run(given: &ArgMatches) -> Result<u8> {
    let json = given.get_one::<String>("output").map(|format| format == "json");
    let (request, settings, folder) = match asked(given) {
        Ok(asked) => asked,
        Err(error) => return Ok(refuse(REFUSED, &format!("{error:#}"))),
    };
    let mut cx =
        context::Context::new(&folder, Events::new(json), settings).context("start threads")?;
    let (_lock, begun) = match prepare(&cx, &request) {
        Ok(begun) => begun,
        Err(error) => {
            let code = match error {
                Error::Lock(lock::Error::Busy { .. }) => BUSY,
                Error::Refused(Refused::Pair(_)) => PAIR_REFUSED,
                _ => REFUSED,
            };
            return Ok(refuse(code, &format!("{:#}", anyhow::Error::new(error))));
        }
    };
    if given.get_flag("dry-run") {
        let lines: String = plan::outline(&begun).iter().map(|step| format!("{step}\n")).collect();
        std::io::stdout().lock().write_all(lines.as_bytes()).context("print the plan")?;
        return Ok(0);
    }
    cx.find_supervisor();
    Ok(end(&cx.events, Execution::new(&cx, begun).run()))
}

fn prepare(cx: &context::Context, request: &Request) -> Result<(File, Journal), Error> {
    cx.wait_for_front()?;
    let lock = lock::for_roll(&cx.layout)?;
    // Asked under the lock: the supervisor may have changed the live slot.
    Ok((lock, begin::begin(&cx.layout, request, &cx.status()?)?))
}

fn end(events: &Events, outcome: Outcome) -> u8 {
    let (name, code, text) = match outcome {
        Outcome::Done { slot } => ("done", 0, format!("slot {slot} serves")),
        Outcome::RolledBack { reason } => ("rolled-back", ROLLED_BACK, reason),
        Outcome::Hand { reason } => (
            "hand",
            HAND,
            format!("{reason}; fix the cause, then run `ferroplane roll` to continue"),
        ),
    };
    events.end(name, code, &text);
    if code == 0 { 0 } else { refuse(code, &text) }
}

fn refuse(code: u8, text: &str) -> u8 {
    // `eprintln!` would panic where standard error is closed.
    let _ = writeln!(std::io::stderr(), "error: {text}");
    code
}

fn asked(given: &ArgMatches) -> Result<(Request, Settings, PathBuf)> {
    let text = |name: &str| given.get_one::<String>(name).cloned();
    let path = |name: &str| given.get_one::<PathBuf>(name).cloned();
    let absolute = |path: PathBuf| std::path::absolute(path).context("make a path absolute");
    let exec = std::env::current_exe().context("find this program")?;
    let folder = path("state-directory").context("--state-directory is needed")?;
    let timeout = |flag: &str| {
        let parsed = |given: String| {
            duration::parse_positive(&given)
                .filter(|timeout| *timeout > Duration::ZERO)
                .with_context(|| format!("--{flag}={given}: is no duration"))
        };
        text(flag).map(parsed).transpose()
    };
    let ready_timeout = timeout("ready-timeout")?.context("--ready-timeout is needed")?;
    let probe_timeout = timeout("probe-timeout")?;
    let flags: Option<Vec<String>> = given
        .get_many("flags")
        .map(|flags| flags.filter(|flag: &&String| !flag.is_empty()).cloned().collect());
    let request = Request {
        binary: path("to").map(absolute).transpose()?,
        own_binary: exec.clone(),
        kind: text("kind").map(|kind| if kind == "kcp" { Kind::Kcp } else { Kind::Ferroplane }),
        flags,
        store: text("store"),
        password_file: path("store-password-file").map(absolute).transpose()?,
        public_url: text("public-url"),
        outage: given.get_flag("with-outage"),
        standby: given.get_one::<bool>("standby").copied(),
        go_back: given.get_flag("back"),
        id: id(),
    };
    let settings =
        Settings { exec, ready_timeout, probe_timeout, wait: !given.get_flag("no-wait") };
    Ok((request, settings, absolute(folder)?))
}

/// The time and the process: rolls of one folder follow each other. Fit for an object's name.
fn id() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{}-{}", now.as_secs(), std::process::id())
}

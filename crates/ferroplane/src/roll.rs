//! `ferroplane roll`: flags, and the wiring of [`fp_roll`].

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use fp_front::ServerKind;
use fp_go::duration;
use fp_roll::begin::{self, PreflightError, Request};
use fp_roll::context::{self, Settings};
use fp_roll::error::Error;
use fp_roll::events::Events;
use fp_roll::execute::{Execution, Outcome};
use fp_roll::journal::Journal;
use fp_roll::{lock, plan, process};

/// The exit codes of `roll`, as listed in its help text.
const EXIT_ROLLED_BACK: u8 = 1;
const EXIT_NOT_STARTED: u8 = 2;
const EXIT_INCOMPATIBLE: u8 = 3;
const EXIT_BUSY: u8 = 4;
const EXIT_NEEDS_OPERATOR: u8 = 5;

pub fn command() -> Command {
    let text = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let switch = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
    };
    Command::new("roll")
        .about("Replaces the live server behind a front with a new one, without failing any requests")
        .after_help("Exit codes: 0 success; 1 rolled back, the old slot is still serving; 2 not \
             started; 3 the two binaries have incompatible storage formats; 4 another roll is \
             running; 5 manual intervention is needed, after which `roll` resumes.")
        .arg(text("state-directory", "DIR", "The front's state directory").required(true).value_parser(value_parser!(PathBuf)))
        .arg(text("to", "BINARY", "The binary to run in the new slot [default: same as the last roll, or this binary]").value_parser(value_parser!(PathBuf)))
        .arg(text("kind", "KIND", "The kind of server that --to refers to [default: ferroplane with --to, otherwise same as the last roll]").value_parser(["ferroplane", "kcp"]))
        .arg(text("store", "STORE", "The store shared by all slots, in the format of `start --etcd-servers`. Required \
             for the first roll"))
        .arg(text("store-password-file", "FILE", "A file containing the PostgreSQL password, which keeps it out of the process list \
             [default: same as the last roll]").value_parser(value_parser!(PathBuf)))
        .arg(text("public-url", "URL", "The URL that clients use to reach the front [default: same as the last roll, or the front's address]"))
        .arg(switch("with-outage", "Stop the old slot before starting the new one. Use this if their storage formats \
             are incompatible"))
        .arg(
            text("standby", "BOOL", "Keep a second slot ready in case the live one fails [default: same as the \
                 last roll]")
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true")
                .value_parser(value_parser!(bool)),
        )
        .arg(switch("back", "Roll back an unfinished roll"))
        .arg(switch("dry-run", "Print the planned steps without executing them"))
        .arg(switch("no-wait", "Do not wait for the old slot's connections to drain"))
        .arg(text("ready-timeout", "DURATION", "How long to wait for the new slot to become ready").default_value("60s"))
        .arg(text("probe-timeout", "DURATION", "How long to wait for the probe workspace to become Ready [default: 10s, or 60s if \
             the leader is Go kcp]"))
        .arg(text("output", "FORMAT", "The output format [default: text on a terminal]").short('o').value_parser(["text", "json"]))
        .arg(Arg::new("flags").value_name("FLAG").num_args(0..).last(true).help("Flags to pass to `start` in the new slot and in later rolls"))
}

/// Builds the hidden subcommand that `roll` uses to start a slot's process.
pub fn exec_command() -> Command {
    Command::new(process::COMMAND)
        .hide(true)
        .arg(Arg::new("directory").required(true).value_parser(value_parser!(PathBuf)))
        .arg(Arg::new("role").required(true))
        .arg(Arg::new("argv").required(true).num_args(1..).last(true).allow_hyphen_values(true))
}

/// Replaces this process with the slot's binary. Only returns if that fails.
pub fn exec(args: &ArgMatches) -> Result<()> {
    let dir = args.get_one::<PathBuf>("directory").context("a directory is required")?;
    let role = args.get_one::<String>("role").context("a role is required")?;
    let argv: Vec<String> = args.get_many("argv").into_iter().flatten().cloned().collect();
    let (program, argv) = argv.split_first().context("a binary is required")?;
    let error = process::exec(dir, role, Path::new(program), argv);
    Err(error).context(format!("run {program}"))
}

/// Runs a roll and returns the exit code.
pub fn run(args: &ArgMatches) -> Result<u8> {
    let json = args.get_one::<String>("output").map(|format| format == "json");
    let (request, settings, dir) = match parse_args(args) {
        Ok(parsed) => parsed,
        Err(error) => return Ok(fail(EXIT_NOT_STARTED, &format!("{error:#}"))),
    };
    let mut cx =
        context::Context::new(&dir, Events::new(json), settings).context("start threads")?;
    let (_lock, journal) = match prepare(&cx, &request) {
        Ok(prepared) => prepared,
        Err(error) => {
            let code = match error {
                Error::Lock(lock::Error::Busy { .. }) => EXIT_BUSY,
                Error::Preflight(PreflightError::Compatibility(_)) => EXIT_INCOMPATIBLE,
                _ => EXIT_NOT_STARTED,
            };
            return Ok(fail(code, &format!("{:#}", anyhow::Error::new(error))));
        }
    };
    if args.get_flag("dry-run") {
        let lines: String =
            plan::outline(&journal).iter().map(|step| format!("{step}\n")).collect();
        std::io::stdout().lock().write_all(lines.as_bytes()).context("print the plan")?;
        return Ok(0);
    }
    cx.find_supervisor();
    Ok(report_outcome(&cx.events, Execution::new(&cx, journal).run()))
}

fn prepare(cx: &context::Context, request: &Request) -> Result<(File, Journal), Error> {
    cx.wait_for_front()?;
    let lock = lock::for_roll(&cx.layout)?;
    // Get the status under the lock, because the supervisor may have changed the live slot.
    Ok((lock, begin::begin(&cx.layout, request, &cx.status()?)?))
}

fn report_outcome(events: &Events, outcome: Outcome) -> u8 {
    let (name, code, text) = match outcome {
        Outcome::Done { slot } => ("done", 0, format!("slot {slot} is live")),
        Outcome::RolledBack { reason } => ("rolled-back", EXIT_ROLLED_BACK, reason),
        Outcome::NeedsOperator { reason } => (
            "hand",
            EXIT_NEEDS_OPERATOR,
            format!("{reason}; fix the cause, then run `ferroplane roll` to continue"),
        ),
    };
    events.end(name, code, &text);
    if code == 0 { 0 } else { fail(code, &text) }
}

fn fail(code: u8, text: &str) -> u8 {
    // `eprintln!` would panic if standard error is closed.
    let _ = writeln!(std::io::stderr(), "error: {text}");
    code
}

fn parse_args(args: &ArgMatches) -> Result<(Request, Settings, PathBuf)> {
    let text = |name: &str| args.get_one::<String>(name).cloned();
    let path = |name: &str| args.get_one::<PathBuf>(name).cloned();
    let absolute = |path: PathBuf| std::path::absolute(path).context("make a path absolute");
    let exec = std::env::current_exe().context("cannot find the path of this binary")?;
    let dir = path("state-directory").context("--state-directory is required")?;
    let timeout = |flag: &str| {
        let parsed = |value: String| {
            duration::parse_non_negative(&value)
                .filter(|timeout| *timeout > Duration::ZERO)
                .with_context(|| format!("--{flag}={value}: must be a duration"))
        };
        text(flag).map(parsed).transpose()
    };
    let ready_timeout = timeout("ready-timeout")?.context("--ready-timeout is required")?;
    let probe_timeout = timeout("probe-timeout")?;
    let flags: Option<Vec<String>> = args
        .get_many("flags")
        .map(|flags| flags.filter(|flag: &&String| !flag.is_empty()).cloned().collect());
    let request = Request {
        binary: path("to").map(absolute).transpose()?,
        own_binary: exec.clone(),
        kind: text("kind")
            .map(|kind| if kind == "kcp" { ServerKind::Kcp } else { ServerKind::Ferroplane }),
        flags,
        store: text("store"),
        password_file: path("store-password-file").map(absolute).transpose()?,
        public_url: text("public-url"),
        outage: args.get_flag("with-outage"),
        standby: args.get_one::<bool>("standby").copied(),
        roll_back: args.get_flag("back"),
        id: new_roll_id(),
    };
    let settings = Settings { exec, ready_timeout, probe_timeout, wait: !args.get_flag("no-wait") };
    Ok((request, settings, absolute(dir)?))
}

/// Returns a roll ID that is valid in an object name. The time and process ID make it unique,
/// because rolls in one directory never overlap.
fn new_roll_id() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{}-{}", now.as_secs(), std::process::id())
}

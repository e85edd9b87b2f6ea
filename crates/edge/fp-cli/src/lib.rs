//! The kubectl plugins `kubectl ws`, `kubectl create workspace` and `kubectl kcp`. The
//! name that the binary is invoked with selects the plugin.
//!
//! A plugin parses the command line (`flags`), loads the kubeconfig (`kubeconfig`, `connect`),
//! logs in if necessary (`exec`), queries the server (`client`) and edits the kubeconfig. Output
//! and exit codes match the Go plugins, except as listed in `docs/guide/kubectl.md`.
//!
//! This crate does not depend on the server crates. It only talks to the server over HTTP.

mod bind;
mod binding;
mod browser;
mod claims;
mod client;
mod columns;
mod commands;
mod complete;
mod connect;
mod context;
mod create;
mod credential;
mod decision;
mod discovery;
mod enter;
mod exec;
mod flags;
mod help;
mod kubeconfig;
mod path;
mod quickstart;
mod selector;
mod session;
mod snapshot;
mod streams;
mod tree;
mod wait;
mod why;

use std::io::{self, Write};

use crate::commands::{Command, EntryPoint};
use crate::decision::State;
use crate::flags::Flags;
use crate::streams::Streams;

const CREATE_DEPRECATED: &str = "Command \"create\" is deprecated, install the 'kubectl create workspace' plugin \
    instead, compare https://docs.kcp.io/kcp/latest/setup/kubectl-plugin/.";

/// The prefix of the programs that kubectl runs to complete a plugin's arguments.
const COMPLETER_PREFIX: &str = "kubectl_complete-";

/// Returns whether `binary_name` is the name of a plugin, or of its completion program.
pub fn is_plugin(binary_name: &str) -> bool {
    plugin(binary_name).is_some()
}

/// Returns the help for all commands of a plugin.
pub fn manual(binary_name: &str) -> Option<String> {
    plugin(binary_name).map(help::manual)
}

/// Runs the plugin selected by `binary_name` (the file name of argv\[0\]). Returns the exit code: 0
/// on success, or 1 after printing an error to stderr.
pub fn run(binary_name: &str, args: &[String]) -> u8 {
    let mut out = io::stdout().lock();
    let mut err = io::stderr().lock();
    let result = execute(binary_name, args, &mut Streams { out: &mut out, err: &mut err });
    let flushed = out.flush();
    match result.and_then(|()| Ok(flushed?)) {
        Ok(()) => 0,
        Err(error) => {
            let prefix =
                if plugin(binary_name) == Some(EntryPoint::Kcp) { "error" } else { "Error" };
            // Use a single write so that the line is not interleaved with output from other
            // processes. If the write fails, there is nowhere left to report the error.
            let _ = err.write_all(format!("{prefix}: {error}\n").as_bytes());
            1
        }
    }
}

fn plugin(binary_name: &str) -> Option<EntryPoint> {
    match binary_name.strip_prefix("kubectl-").or(binary_name.strip_prefix(COMPLETER_PREFIX))? {
        "ws" | "workspace" | "workspaces" => Some(EntryPoint::Workspace),
        "create_workspace" | "create-workspace" => Some(EntryPoint::Create),
        "kcp" => Some(EntryPoint::Kcp),
        _ => None,
    }
}

fn execute(binary_name: &str, args: &[String], streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let completed = match args {
        _ if binary_name.starts_with(COMPLETER_PREFIX) => Some(args),
        [first, rest @ ..] if first == "__complete" => Some(rest),
        _ => None,
    };
    if let Some((entry, words)) = plugin(binary_name).zip(completed) {
        return Ok(complete::run(entry, words, streams.out)?);
    }
    let (entry, args) = match (plugin(binary_name), args) {
        (Some(EntryPoint::Kcp), [word, rest @ ..])
            if commands::group_member("kcp", word) == Some(Command::Use) =>
        {
            (EntryPoint::Workspace, rest)
        }
        (Some(entry), _) => (entry, args),
        (None, _) => anyhow::bail!("{binary_name} is not the name of a plugin"),
    };
    // cobra prints the deprecation notice before it parses the flags.
    if entry == EntryPoint::Workspace && flags::find_subcommand(args) == Some(Command::Create) {
        writeln!(streams.err, "{CREATE_DEPRECATED}")?;
    }
    let invocation = flags::parse(entry, args)?;
    let argument = invocation.args.first().map_or("", String::as_str);
    let flags = &invocation.flags;
    let short = flags.is_enabled("short");
    let open = || session::open(flags);
    match invocation.command {
        Command::Use | Command::Tree if flags.is_enabled("interactive") => {
            anyhow::ensure!(argument.is_empty(), "interactive mode does not accept arguments");
            browser::run(&open()?, streams)
        }
        Command::Use => {
            anyhow::ensure!(
                flags.text("workspace").is_none() || enter::is_relative(argument),
                "--workspace can only be combined with a relative path"
            );
            enter::run(&open()?, argument, short, streams)
        }
        Command::Current => enter::print_current(streams.out, &open()?.server, short, None),
        Command::Create => create::run(&open()?, argument, streams),
        Command::CreateContext => create_context(flags, argument, streams),
        Command::Tree => tree::run(&open()?, streams),
        Command::Bind => bind::run(&open()?, argument, streams),
        Command::GetClaims => claims::print(&open()?, argument, streams),
        Command::AcceptClaim => claims::decide(&open()?, argument, State::Accepted, streams),
        Command::RejectClaim => claims::decide(&open()?, argument, State::Rejected, streams),
        Command::Snapshot => snapshot::run(flags, streams),
        Command::Quickstart => quickstart::run(&open()?, streams),
        Command::Why => why::run(&open()?, &invocation.args, streams),
        Command::Help | Command::Group(_) => {
            Ok(streams.out.write_all(help::text(invocation.topic).as_bytes())?)
        }
        Command::Version => {
            let name = match entry {
                EntryPoint::Workspace => "workspace",
                EntryPoint::Create => "create",
                EntryPoint::Kcp => "kcp",
            };
            Ok(writeln!(streams.out, "{name} version {}", version())?)
        }
    }
}

fn create_context(flags: &Flags, name: &str, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let target = flags.text("workspace").map(|_| session::open(flags)?.current()).transpose()?;
    let server = target.as_ref().map(ToString::to_string);
    let options = context::Options {
        name: target.as_ref().filter(|_| name.is_empty()).map_or(name, |url| url.path().as_str()),
        overwrite: flags.is_enabled("overwrite"),
        keep_current: false,
        server: server.as_deref(),
    };
    context::run(&session::load(flags)?, &options, streams)
}

fn version() -> String {
    format!("v{}", env!("CARGO_PKG_VERSION"))
}

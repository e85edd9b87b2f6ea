//! The kubectl plugins `kubectl ws`, `kubectl create workspace` and `kubectl kcp workspace`. The
//! name that the binary is invoked with selects the plugin.
//!
//! A plugin parses the command line (`flags`), loads the kubeconfig (`kubeconfig`, `connect`),
//! queries the server (`client`) and edits the kubeconfig. Output and exit codes match the Go
//! plugins, so existing scripts keep working.
//!
//! This crate does not depend on the server crates. It only talks to the server over HTTP.

mod client;
mod connect;
mod context;
mod create;
mod enter;
mod flags;
mod kubeconfig;
mod path;
mod selector;
mod session;
mod streams;
mod tree;

use std::io::{self, Write};

use crate::flags::{Command, EntryPoint};
use crate::streams::Streams;

/// Subcommands of Go's `kubectl kcp` that are not implemented yet.
const KCP_UNAVAILABLE: [&str; 4] = ["bind", "claims", "crd", "quickstart"];

const CREATE_DEPRECATED: &str = "Command \"create\" is deprecated, install the 'kubectl create workspace' plugin \
    instead, compare https://docs.kcp.io/kcp/latest/setup/kubectl-plugin/.";

/// Returns whether `binary_name` is the name of a plugin.
pub fn is_plugin(binary_name: &str) -> bool {
    plugin(binary_name).is_some()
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
            let prefix = if plugin(binary_name) == Some(Plugin::Kcp) { "error" } else { "Error" };
            // Use a single write so that the line is not interleaved with output from other
            // processes. If the write fails, there is nowhere left to report the error.
            let _ = err.write_all(format!("{prefix}: {error}\n").as_bytes());
            1
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Plugin {
    Workspace,
    Create,
    Kcp,
}

fn plugin(binary_name: &str) -> Option<Plugin> {
    match binary_name.rsplit('/').next().unwrap_or(binary_name) {
        "kubectl-ws" | "kubectl-workspace" | "kubectl-workspaces" => Some(Plugin::Workspace),
        "kubectl-create_workspace" | "kubectl-create-workspace" => Some(Plugin::Create),
        "kubectl-kcp" => Some(Plugin::Kcp),
        _ => None,
    }
}

fn execute(binary_name: &str, args: &[String], streams: &mut Streams<'_>) -> anyhow::Result<()> {
    match plugin(binary_name) {
        Some(Plugin::Workspace) => run_workspace(EntryPoint::Workspace, args, streams),
        Some(Plugin::Create) => run_workspace(EntryPoint::Create, args, streams),
        Some(Plugin::Kcp) => run_kcp(args, streams),
        None => anyhow::bail!("{binary_name} is not the name of a plugin"),
    }
}

fn run_kcp(args: &[String], streams: &mut Streams<'_>) -> anyhow::Result<()> {
    match args.split_first() {
        Some((word, rest)) if ["workspace", "workspaces", "ws"].contains(&word.as_str()) => {
            run_workspace(EntryPoint::Workspace, rest, streams)
        }
        Some((word, _)) if KCP_UNAVAILABLE.contains(&word.as_str()) => {
            anyhow::bail!("kubectl kcp {word} is not available in this version")
        }
        Some((word, _)) if word == "--version" => {
            Ok(writeln!(streams.out, "kcp version {}", version())?)
        }
        Some((word, _)) if !word.starts_with('-') && word != "help" => {
            anyhow::bail!("unknown command {word:?} for \"kcp\"")
        }
        _ => Ok(writeln!(
            streams.out,
            "kubectl plugin for kcp\n\nUsage:\n  kubectl kcp workspace ...   see \"kubectl kcp workspace --help\"\n\n\
             Not available in this version: {}",
            KCP_UNAVAILABLE.join(", ")
        )?),
    }
}

fn run_workspace(
    entry: EntryPoint,
    args: &[String],
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    // cobra prints the deprecation notice before it parses the flags.
    if entry == EntryPoint::Workspace && flags::find_subcommand(args) == Some(Command::Create) {
        writeln!(streams.err, "{CREATE_DEPRECATED}")?;
    }
    let invocation = flags::parse(entry, args)?;
    let argument = invocation.args.first().map_or("", String::as_str);
    let interactive = matches!(invocation.command, Command::Use | Command::Tree)
        && invocation.flags.is_enabled("interactive");
    anyhow::ensure!(
        !interactive,
        "the interactive workspace browser (-i) is not available in this version"
    );
    match invocation.command {
        Command::Use => enter::run(
            &session::open(&invocation.flags)?,
            argument,
            invocation.flags.is_enabled("short"),
            streams,
        ),
        Command::Current => {
            let session = session::open(&invocation.flags)?;
            enter::print_current(
                streams.out,
                &session.server,
                invocation.flags.is_enabled("short"),
                None,
            )
        }
        Command::Create => create::run(&session::open(&invocation.flags)?, argument, streams),
        Command::CreateContext => {
            let options = context::Options {
                name: argument,
                overwrite: invocation.flags.is_enabled("overwrite"),
                keep_current: false,
                server: None,
            };
            context::run(&session::load(&invocation.flags)?, &options, streams)
        }
        Command::Tree => tree::run(&session::open(&invocation.flags)?, streams),
        Command::Help => Ok(streams.out.write_all(flags::help(entry).as_bytes())?),
        Command::Version => {
            let name = if entry == EntryPoint::Create { "create" } else { "workspace" };
            Ok(writeln!(streams.out, "{name} version {}", version())?)
        }
    }
}

fn version() -> String {
    format!("v{}", env!("CARGO_PKG_VERSION"))
}

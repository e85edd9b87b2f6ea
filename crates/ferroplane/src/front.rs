//! `ferroplane front`: flags, signals, and the runtime that [`fp_front`] runs on.

pub mod tools;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, ArgMatches, Command};
use fp_front::{ExitReason, FrontOptions, systemd};
use fp_go::duration;
use tokio::signal::unix::{SignalKind, signal};
use tracing::info;

pub fn command() -> Command {
    let flag = |name: &'static str, default: &'static str, help: &'static str| {
        Arg::new(name).long(name).default_value(default).help(help)
    };
    Command::new("front")
        .about("Listens on the public port and forwards connections to the live slot")
        .arg(flag("listen-address", "127.0.0.1:6443", "The public address to listen on"))
        .arg(Arg::new("state-directory").long("state-directory").required(true).help(
            "The directory for the slot file, lock and control socket. Only one front can use \
             it at a time",
        ))
        .arg(
            flag(
                "connections",
                "20000",
                "The maximum number of concurrent connections, subject to the file descriptor \
                 limit",
            )
            .value_parser(clap::value_parser!(u32).range(1..)),
        )
        .arg(flag(
            "drain-timeout",
            "60s",
            "How long connections may stay open after the front is stopped or replaced",
        ))
        .arg(
            Arg::new("fail-over")
                .long("fail-over")
                .action(ArgAction::SetTrue)
                .help("Switch to the standby if the live slot refuses a connection"),
        )
        .arg(
            Arg::new("take")
                .long("take")
                .action(ArgAction::SetTrue)
                .help("Take over from a front that is already running in the state directory"),
        )
        .subcommands(tools::commands())
        .subcommand_negates_reqs(true)
        .args_conflicts_with_subcommands(true)
}

/// Runs the front until it receives a stop signal or another front takes over its sockets.
pub fn run(args: &ArgMatches) -> Result<()> {
    let options = options(args)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("start threads")?;
    let exit_reason = runtime.block_on(async {
        let mut term = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
        let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
        let stop = async {
            tokio::select! { _ = term.recv() => {} _ = interrupt.recv() => {} }
        };
        fp_front::run(options, stop).await.context("front")
    })?;
    match exit_reason {
        ExitReason::Stopped => info!("stopped"),
        ExitReason::HandedOver => info!("another front has taken over"),
    }
    Ok(())
}

fn options(args: &ArgMatches) -> Result<FrontOptions> {
    let text = |name: &str| args.get_one::<String>(name).map_or("", String::as_str);
    let listen: SocketAddr = text("listen-address")
        .parse()
        .with_context(|| format!("--listen-address: {:?}", text("listen-address")))?;
    let drain: Duration =
        duration::parse_non_negative(text("drain-timeout")).with_context(|| {
            format!("--drain-timeout: {:?} is not a duration", text("drain-timeout"))
        })?;
    Ok(FrontOptions {
        fail_over: args.get_flag("fail-over"),
        listen,
        dir: PathBuf::from(text("state-directory")),
        connections: args.get_one::<u32>("connections").copied().unwrap_or_default(),
        drain,
        take: args.get_flag("take"),
        inherited: systemd::inherited().context("cannot use the socket passed by systemd")?,
        notify: systemd::Notify::from_env(),
    })
}

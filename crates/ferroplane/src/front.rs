//! `ferroplane front`: flags, signals, and the runtime that [`fp_front`] runs on.

pub mod tools;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, ArgMatches, Command};
use fp_front::{Ended, FrontOptions, systemd};
use fp_go::duration;
use tokio::signal::unix::{SignalKind, signal};
use tracing::info;

pub fn command() -> Command {
    let flag = |name: &'static str, default: &'static str, help: &'static str| {
        Arg::new(name).long(name).default_value(default).help(help)
    };
    Command::new("front")
        .about("Owns the public port of two servers and copies bytes to the live one")
        .arg(flag("listen-address", "127.0.0.1:6443", "The public address"))
        .arg(Arg::new("state-directory").long("state-directory").required(true).help(
            "The folder of the slot file, the lock and the control socket; one front at a time",
        ))
        .arg(
            flag("connections", "20000", "Connections at once, where file descriptors suffice")
                .value_parser(clap::value_parser!(u32).range(1..)),
        )
        .arg(flag(
            "drain-timeout",
            "60s",
            "How long connections may go on after the front was stopped or replaced",
        ))
        .arg(
            Arg::new("fail-over")
                .long("fail-over")
                .action(ArgAction::SetTrue)
                .help("Makes the standby live when the live slot refuses a connection"),
        )
        .arg(
            Arg::new("take")
                .long("take")
                .action(ArgAction::SetTrue)
                .help("Replaces the front that runs in the folder, if one does"),
        )
        .subcommands(tools::commands())
        .subcommand_negates_reqs(true)
        .args_conflicts_with_subcommands(true)
}

/// Runs until it is told to stop or another front has taken its sockets.
pub fn run(given: &ArgMatches) -> Result<()> {
    let options = options(given)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("start threads")?;
    let ended = runtime.block_on(async {
        let mut term = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
        let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
        let stop = async {
            tokio::select! { _ = term.recv() => {} _ = interrupt.recv() => {} }
        };
        fp_front::run(options, stop).await.context("front")
    })?;
    match ended {
        Ended::Stopped => info!("stopped"),
        Ended::HandedOver => info!("another front has taken over"),
    }
    Ok(())
}

fn options(given: &ArgMatches) -> Result<FrontOptions> {
    let text = |name: &str| given.get_one::<String>(name).map_or("", String::as_str);
    let listen: SocketAddr = text("listen-address")
        .parse()
        .with_context(|| format!("--listen-address: {:?}", text("listen-address")))?;
    let drain: Duration = duration::parse_positive(text("drain-timeout"))
        .with_context(|| format!("--drain-timeout: {:?} is no duration", text("drain-timeout")))?;
    Ok(FrontOptions {
        fail_over: given.get_flag("fail-over"),
        listen,
        folder: PathBuf::from(text("state-directory")),
        connections: given.get_one::<u32>("connections").copied().unwrap_or_default(),
        drain,
        take: given.get_flag("take"),
        inherited: systemd::inherited().context("the socket that systemd passed")?,
        notify: systemd::Notify::from_env(),
    })
}

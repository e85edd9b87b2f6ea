//! `ferroplane supervise`: flags, and the wiring of [`fp_roll::supervise`].

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Arg, ArgMatches, Command, value_parser};
use fp_roll::context::{Context, Settings};
use fp_roll::events::Events;
use fp_roll::supervise::{self, ExitReason};

/// How long one attempt waits for a slot to become ready. A slower slot keeps running, and the next
/// attempt continues waiting for it.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

pub fn command() -> Command {
    Command::new("supervise")
        .about("Restarts the slots behind a front after a crash or a reboot")
        .after_help("SIGTERM stops all slots. SIGHUP restarts only the supervisor.")
        .arg(
            Arg::new("state-directory")
                .long("state-directory")
                .value_name("DIR")
                .required(true)
                .value_parser(value_parser!(PathBuf))
                .help("The front's state directory"),
        )
}

pub fn run(args: &ArgMatches) -> Result<()> {
    let dir =
        args.get_one::<PathBuf>("state-directory").context("--state-directory is required")?;
    let dir = std::path::absolute(dir).context("cannot resolve the absolute path")?;
    let exec = std::env::current_exe().context("cannot find the path of this binary")?;
    let settings = Settings {
        exec: exec.clone(),
        ready_timeout: READY_TIMEOUT,
        probe_timeout: None,
        wait: false,
    };
    let cx = Context::new(&dir, Events::new(Some(false)), settings).context("start threads")?;
    match supervise::run(&cx)? {
        ExitReason::Stopped => Ok(()),
        ExitReason::Reload => {
            let error = std::process::Command::new(&exec).args(std::env::args_os().skip(1)).exec();
            Err(error).with_context(|| format!("run {}", exec.display()))
        }
    }
}

//! `ferroplane supervise`: flags, and the wiring of [`fp_roll::supervise`].

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Arg, ArgMatches, Command, value_parser};
use fp_roll::context::{Context, Settings};
use fp_roll::events::Events;
use fp_roll::supervise::{self, Ended};

/// How long one attempt waits for a slot. A slower slot keeps running, and the next attempt waits on.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

pub fn command() -> Command {
    Command::new("supervise")
        .about("Restarts the slots behind a front after a crash or a reboot")
        .after_help("SIGTERM stops all slots. SIGHUP restarts only the supervisor.")
        .arg(
            Arg::new("state-directory")
                .long("state-directory")
                .value_name("FOLDER")
                .required(true)
                .value_parser(value_parser!(PathBuf))
                .help("The front's folder"),
        )
}

pub fn run(given: &ArgMatches) -> Result<()> {
    let folder = given.get_one::<PathBuf>("state-directory").context("no folder")?;
    let folder = std::path::absolute(folder).context("make a path absolute")?;
    let exec = std::env::current_exe().context("find this program")?;
    let settings = Settings {
        exec: exec.clone(),
        ready_timeout: READY_TIMEOUT,
        probe_timeout: None,
        wait: false,
    };
    let cx = Context::new(&folder, Events::new(Some(false)), settings).context("start threads")?;
    match supervise::run(&cx)? {
        Ended::Stopped => Ok(()),
        Ended::Reload => {
            let error = std::process::Command::new(&exec).args(std::env::args_os().skip(1)).exec();
            Err(error).with_context(|| format!("run {}", exec.display()))
        }
    }
}

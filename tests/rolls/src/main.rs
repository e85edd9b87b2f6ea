//! `rolls`: swaps the slots behind a front while clients work, and counts what they notice.
//!
//! Four clients (client-go and kube, each over HTTP/1.1 and HTTP/2) write, read and watch through
//! `ferroplane front` with the default kubeconfig. Every write of an object counts up in it, and
//! every informer holds what it sees against that; at the end the number of its events is held
//! against the number of writes. A program prints a table and one line of JSON, and ends with 1 if
//! a request failed, an informer listed again, or an event was missed or repeated.
//! Plain HTTP clients of five libraries, and readiness polls, run beside them ([`writers`]).
//!
//! The environment names the programs: `FERROPLANE`, `TOOLS` (the folder of `make tools`) and, for
//! slots of Go kcp, `KCP_BIN`.

mod clients;
mod connect;
mod content;
mod figures;
mod kill;
mod kubeconfig;
mod pauses;
mod places;
mod prober;
mod records;
mod roll;
mod site;
mod watch_gaps;
mod worker;
mod writers;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Parser, ValueEnum};
use fp_front::Kind;

use crate::figures::{Figures, table};
use crate::site::Programs;

#[derive(Parser)]
enum Command {
    /// Swaps slots under load
    Roll {
        #[command(flatten)]
        load: roll::Load,
        #[arg(long, default_value_t = 20)]
        rolls: usize,
        /// What runs in the slots; given twice, both runs stand side by side
        #[arg(long, value_enum, default_values_t = [Slots::Ferroplane])]
        kind: Vec<Slots>,
        #[command(flatten)]
        site: SiteArgs,
    },
    /// Goes from Go kcp to Ferroplane and back under load
    Migrate {
        #[command(flatten)]
        load: roll::Load,
        #[command(flatten)]
        site: SiteArgs,
    },
    /// Kills the live slot beside a warm standby, over and over
    Kill {
        #[arg(long, default_value_t = 50)]
        times: u32,
        /// Watches that are open through the front
        #[arg(long, default_value_t = 20)]
        watches: u32,
        #[command(flatten)]
        site: SiteArgs,
    },
    /// One of the clients: what the others start
    #[command(hide = true)]
    Client(worker::Job),
}

#[derive(Args)]
struct SiteArgs {
    /// The store, as `--etcd-servers` has it; a SQLite file in the folder if not given
    #[arg(long)]
    store: Option<String>,
    /// Keeps logs and state here; a temporary folder if not given
    #[arg(long)]
    folder: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Slots {
    Ferroplane,
    Kcp,
}

fn main() -> ExitCode {
    let command = Command::parse();
    let ran = tokio::runtime::Runtime::new()
        .context("start the runtime")
        .and_then(|runtime| runtime.block_on(run(command)));
    match ran {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("rolls: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Whether all is well.
async fn run(command: Command) -> Result<bool> {
    match command {
        Command::Client(job) => worker::work(job).await.map(|()| true),
        Command::Roll { load, rolls, kind, site } => {
            let mut runs = Vec::new();
            for (n, slots) in kind.into_iter().enumerate() {
                let (told_as, kind) = match slots {
                    Slots::Ferroplane => ("ferroplane", Kind::Ferroplane),
                    Slots::Kcp => ("kcp", Kind::Kcp),
                };
                let folder = site.folder(n)?;
                let kinds = vec![kind; rolls + 1];
                runs.push(
                    roll::run(told_as, folder.path(), site.programs()?, &kinds, &load).await?,
                );
            }
            tell(&runs)
        }
        Command::Migrate { load, site } => {
            let kinds = [Kind::Kcp, Kind::Ferroplane, Kind::Kcp];
            let folder = site.folder(0)?;
            let programs = site.programs()?;
            let told_as = "kcp, ferroplane, kcp";
            tell(&[roll::run(told_as, folder.path(), programs, &kinds, &load).await?])
        }
        Command::Kill { times, watches, site } => {
            let folder = site.folder(0)?;
            let programs = Programs { standby: true, ..site.programs()? };
            let kills = kill::run(folder.path(), programs, times, watches).await?;
            print!("{}", kills.table());
            println!("{}", serde_json::to_string(&kills)?);
            Ok(kills.is_clean())
        }
    }
}

fn tell(runs: &[Figures]) -> Result<bool> {
    print!("{}", table(runs));
    for run in runs {
        for (reason, n) in &run.failed_by {
            println!("{}: {n} failed: {reason}", run.slots);
        }
        for (when, n) in &run.failed_when {
            println!("{}: {n} failed {when}", run.slots);
        }
        run.faults.iter().for_each(|fault| println!("{}: {fault}", run.slots));
    }
    for run in runs {
        println!("{}", serde_json::to_string(run)?);
    }
    Ok(runs.iter().all(Figures::is_clean))
}

/// A folder of a run, which may go with it.
enum Folder {
    Kept(PathBuf),
    Temporary(tempfile::TempDir),
}

impl Folder {
    fn path(&self) -> &std::path::Path {
        match self {
            Self::Kept(path) => path,
            Self::Temporary(dir) => dir.path(),
        }
    }
}

impl SiteArgs {
    fn programs(&self) -> Result<Programs> {
        let named = |name: &str| std::env::var_os(name).map(PathBuf::from);
        Ok(Programs {
            ferroplane: named("FERROPLANE").context("FERROPLANE names the program")?,
            kcp: named("KCP_BIN"),
            store: self.store.clone(),
            standby: false,
        })
    }

    fn folder(&self, run: usize) -> Result<Folder> {
        let Some(folder) = &self.folder else {
            return Ok(Folder::Temporary(tempfile::tempdir()?));
        };
        let folder = folder.join(run.to_string());
        std::fs::create_dir_all(&folder)?;
        Ok(Folder::Kept(folder))
    }
}

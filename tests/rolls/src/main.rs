//! Replaces the slots behind a front under load, and counts the disruptions that clients see.
//!
//! Four clients (client-go and kube, each over HTTP/1.1 and HTTP/2) write, read and watch through
//! `ferroplane front` with the default kubeconfig. Plain HTTP writers in five libraries and
//! readiness polls run alongside them; see [`writers`].
//!
//! Every write increments a counter in the object, which lets informers detect missed and repeated
//! events. At the end, each informer's event count is also compared with the number of writes. A
//! run prints a table and a line of JSON. It exits with 1 if a request failed, an informer
//! relisted, or an event was missed or repeated.
//!
//! Binaries are located through the environment variables `FERROPLANE`, `TOOLS` (the output
//! directory of `make tools`) and, for Go kcp slots, `KCP_BIN`.

mod client_factory;
mod clients;
mod collections;
mod deployment;
mod figures;
mod kill;
mod kubeconfig;
mod pauses;
mod prober;
mod records;
mod roll;
mod setup;
mod watch_gaps;
mod worker;
mod writers;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Parser, ValueEnum};
use fp_front::ServerKind;

use crate::deployment::DeploymentConfig;
use crate::figures::{RunStats, table};

#[derive(Parser)]
enum Command {
    /// Swaps slots under load
    Roll {
        #[command(flatten)]
        load: roll::LoadArgs,
        #[arg(long, default_value_t = 20)]
        rolls: usize,
        /// The server to run in the slots; repeat the flag to compare runs side by side
        #[arg(long, value_enum, default_values_t = [KindArg::Ferroplane])]
        kind: Vec<KindArg>,
        #[command(flatten)]
        site: DeploymentArgs,
    },
    /// Migrates from Go kcp to Ferroplane and back under load
    Migrate {
        #[command(flatten)]
        load: roll::LoadArgs,
        #[command(flatten)]
        site: DeploymentArgs,
    },
    /// Repeatedly kills the live slot while a standby is running
    Kill {
        #[arg(long, default_value_t = 50)]
        times: u32,
        /// The number of watches to keep open through the front
        #[arg(long, default_value_t = 20)]
        watches: u32,
        #[command(flatten)]
        site: DeploymentArgs,
    },
    /// Runs one load client; used internally by the other commands
    #[command(hide = true)]
    Client(worker::ClientArgs),
}

#[derive(Args)]
struct DeploymentArgs {
    /// The store URL, as in `--etcd-servers`; defaults to a SQLite file in the run's directory
    #[arg(long)]
    store: Option<String>,
    /// The directory for logs and state; defaults to a temporary directory
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum KindArg {
    Ferroplane,
    Kcp,
}

fn main() -> ExitCode {
    let command = Command::parse();
    let result = tokio::runtime::Runtime::new()
        .context("start the runtime")
        .and_then(|runtime| runtime.block_on(run(command)));
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("rolls: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs a command and returns whether it passed.
async fn run(command: Command) -> Result<bool> {
    match command {
        Command::Client(job) => worker::run(job).await.map(|()| true),
        Command::Roll { load, rolls, kind, site } => {
            let mut runs = Vec::new();
            for (n, slots) in kind.into_iter().enumerate() {
                let (label, kind) = match slots {
                    KindArg::Ferroplane => ("ferroplane", ServerKind::Ferroplane),
                    KindArg::Kcp => ("kcp", ServerKind::Kcp),
                };
                let dir = site.run_dir(n)?;
                let kinds = vec![kind; rolls + 1];
                runs.push(roll::run(label, dir.path(), site.config()?, &kinds, &load).await?);
            }
            print_results(&runs)
        }
        Command::Migrate { load, site } => {
            let kinds = [ServerKind::Kcp, ServerKind::Ferroplane, ServerKind::Kcp];
            let dir = site.run_dir(0)?;
            let config = site.config()?;
            let label = "kcp, ferroplane, kcp";
            print_results(&[roll::run(label, dir.path(), config, &kinds, &load).await?])
        }
        Command::Kill { times, watches, site } => {
            let dir = site.run_dir(0)?;
            let config = DeploymentConfig { standby: true, ..site.config()? };
            let kills = kill::run(dir.path(), config, times, watches).await?;
            print!("{}", kills.table());
            println!("{}", serde_json::to_string(&kills)?);
            Ok(kills.is_clean())
        }
    }
}

fn print_results(runs: &[RunStats]) -> Result<bool> {
    print!("{}", table(runs));
    for run in runs {
        for (reason, n) in &run.failed_by {
            println!("{}: {n} failed: {reason}", run.slots);
        }
        for (when, n) in &run.failed_when {
            println!("{}: {n} failed {when}", run.slots);
        }
        run.faults.iter().for_each(|failure| println!("{}: {failure}", run.slots));
    }
    for run in runs {
        println!("{}", serde_json::to_string(run)?);
    }
    Ok(runs.iter().all(RunStats::is_clean))
}

/// The directory for a run's logs and state.
enum RunDir {
    Persistent(PathBuf),
    Temporary(tempfile::TempDir),
}

impl RunDir {
    fn path(&self) -> &std::path::Path {
        match self {
            Self::Persistent(path) => path,
            Self::Temporary(dir) => dir.path(),
        }
    }
}

impl DeploymentArgs {
    fn config(&self) -> Result<DeploymentConfig> {
        let path_from_env = |name: &str| std::env::var_os(name).map(PathBuf::from);
        Ok(DeploymentConfig {
            ferroplane: path_from_env("FERROPLANE")
                .context("FERROPLANE must be set to the binary under test")?,
            kcp: path_from_env("KCP_BIN"),
            store: self.store.clone(),
            standby: false,
        })
    }

    fn run_dir(&self, run: usize) -> Result<RunDir> {
        let Some(dir) = &self.dir else {
            return Ok(RunDir::Temporary(tempfile::tempdir()?));
        };
        let dir = dir.join(run.to_string());
        std::fs::create_dir_all(&dir)?;
        Ok(RunDir::Persistent(dir))
    }
}

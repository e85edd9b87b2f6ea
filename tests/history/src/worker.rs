//! Runs traffic in a child process that can be killed or suspended. The worker streams its history
//! to stdout, and exits cleanly when its stdin closes.

use std::io::Read;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::drive::{self, Profile};
use crate::record::Recorder;
use crate::servers::Servers;
use crate::site::{self, Backend};

/// The line that a worker prints once its store is open.
const READY: &str = "# ready";
/// The size of each worker's range of ids and values. No worker uses this many.
const IDS_PER_WORKER: u64 = 10_000_000;

/// A worker's configuration, passed as command-line arguments.
#[derive(Clone, Debug)]
pub struct Job {
    pub backend: Backend,
    pub address: String,
    pub ring_bytes_max: usize,
    pub seed: u64,
    pub start_us: i64,
    /// The index of this worker within the run.
    pub number: u64,
    /// Whether to ignore keys outside the clients' prefix.
    pub scoped: bool,
}

impl Job {
    fn args(&self) -> Vec<String> {
        vec![
            "worker".to_owned(),
            self.backend.name().to_owned(),
            self.address.clone(),
            self.ring_bytes_max.to_string(),
            self.seed.to_string(),
            self.start_us.to_string(),
            self.number.to_string(),
            self.scoped.to_string(),
        ]
    }

    /// Parses the arguments that follow `worker`.
    pub fn parse(args: &[String]) -> Result<Self> {
        let [backend, address, ring, seed, start_us, number, scoped] = args else {
            anyhow::bail!("a worker takes seven arguments");
        };
        let backend = Backend::ALL.into_iter().find(|b| b.name() == backend);
        Ok(Self {
            backend: backend.context("unknown backend")?,
            address: address.clone(),
            ring_bytes_max: ring.parse()?,
            seed: seed.parse()?,
            start_us: start_us.parse()?,
            number: number.parse()?,
            scoped: scoped.parse()?,
        })
    }
}

/// The main function of a worker process.
pub async fn work(job: Job) -> Result<()> {
    let store = site::open(job.backend, &job.address, job.ring_bytes_max).await?;
    let first = (job.number + 1) * IDS_PER_WORKER;
    let recorder = Recorder::new(Box::new(std::io::stdout()), job.start_us, first);
    recorder.copy(READY);
    let servers = Arc::new(Servers::new(1, recorder));
    servers.replace(0, Some(store.clone()));
    let profile = Profile { scoped: job.scoped, ..Profile::DEFAULT };
    let running = drive::start(servers, profile, job.seed ^ job.number, first);
    let until_closed = || std::io::stdin().read_to_end(&mut Vec::new());
    tokio::task::spawn_blocking(until_closed).await??;
    running.finish().await;
    store.close().await;
    Ok(())
}

/// A handle to a running worker process.
pub struct Worker {
    child: Child,
    input: Option<ChildStdin>,
    copy_task: JoinHandle<()>,
}

impl Worker {
    /// Starts a worker and waits until its store is open. Also returns how long that took.
    pub async fn start(job: &Job, recorder: Arc<Recorder>) -> Result<(Self, Duration)> {
        let started = Instant::now();
        let mut child = Command::new(binary()?)
            .args(job.args())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("run a worker")?;
        let input = child.stdin.take();
        let mut lines = BufReader::new(child.stdout.take().context("stdout is not piped")?);
        let (ready, is_ready) = oneshot::channel();
        let copy_task = tokio::spawn(async move {
            let mut ready = Some(ready);
            let mut line = String::new();
            // Ignore a final line that was cut off by a kill.
            while matches!(lines.read_line(&mut line).await, Ok(1..)) && line.ends_with('\n') {
                let trimmed = line.trim_end();
                if trimmed == READY {
                    // The caller may have stopped waiting.
                    ready.take().map(|ready| ready.send(()));
                } else {
                    recorder.copy(trimmed);
                }
                line.clear();
            }
        });
        let worker = Self { child, input, copy_task };
        is_ready.await.context("a worker exited before opening its store")?;
        Ok((worker, started.elapsed()))
    }

    pub fn signal(&self, signal: rustix::process::Signal) -> Result<()> {
        let id = self.child.id().context("the worker is not running")?;
        let pid = rustix::process::Pid::from_raw(id as i32).context("invalid process id")?;
        rustix::process::kill_process(pid, signal).context("send a signal")
    }

    /// Kills the worker with SIGKILL and waits until all its output is recorded.
    pub async fn kill(mut self) -> Result<()> {
        self.child.kill().await.context("kill a worker")?;
        self.copy_task.await.context("copy the worker's output")
    }

    /// Stops the worker cleanly and waits for it to exit.
    pub async fn finish(mut self) -> Result<()> {
        drop(self.input.take());
        let status = self.child.wait().await?;
        self.copy_task.await.context("copy the worker's output")?;
        anyhow::ensure!(status.success(), "a worker failed with {status}");
        Ok(())
    }
}

/// Returns the path of the `history` binary: `$HISTORY` if set, otherwise the current executable.
fn binary() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("HISTORY") {
        return Ok(path.into());
    }
    std::env::current_exe().context("find the current executable")
}

//! Runs the deployment under test: a front, a supervisor, their slots and optionally Caddy.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use fp_front::control::Client as Control;
use fp_front::{ServerKind, SlotName};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::clients::tool;

const CADDYFILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/caddy/front.Caddyfile");
/// How long the front or Caddy may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The binaries to run and the store that they share.
#[derive(Clone, Debug)]
pub struct DeploymentConfig {
    pub ferroplane: PathBuf,
    pub kcp: Option<PathBuf>,
    /// The store URL, as in `--etcd-servers`. Defaults to a SQLite file in the state directory.
    pub store: Option<String>,
    /// Whether rolls start a standby.
    pub standby: bool,
}

pub struct Deployment {
    pub config: DeploymentConfig,
    /// The front's state directory.
    pub state_dir: PathBuf,
    pub store: String,
    /// The front, the supervisor and Caddy.
    services: Vec<Child>,
    pub control: Control,
    /// The front's public address.
    pub address: SocketAddr,
    n_rolls: u32,
}

impl Deployment {
    /// Starts a front and a supervisor.
    pub async fn start(dir: &Path, config: DeploymentConfig) -> Result<Self> {
        let state_dir = dir.join("state");
        let mut command = Command::new(&config.ferroplane);
        command.arg("front").arg(format!("--state-directory={}", state_dir.display()));
        command.args(["--listen-address=127.0.0.1:0", "--drain-timeout=1s", "--fail-over"]);
        let front = spawn(command, &dir.join("front.log"))?;
        let control = Control::new(&state_dir);
        let deadline = Instant::now() + START_TIMEOUT;
        let status = loop {
            match control.status().await {
                Ok(status) => break status,
                Err(error) if Instant::now() > deadline => return Err(error.into()),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };
        let mut command = Command::new(&config.ferroplane);
        command.arg("supervise").arg(format!("--state-directory={}", state_dir.display()));
        let supervisor = spawn(command, &dir.join("supervisor.log"))?;
        let file = format!("sqlite://{}", state_dir.join("store/state.db").display());
        Ok(Self {
            state_dir,
            store: config.store.clone().unwrap_or(file),
            config,
            services: vec![front, supervisor],
            control,
            address: status.listen,
            n_rolls: 0,
        })
    }

    /// Runs `ferroplane roll`, and publishes the name of each step to `step` as it starts.
    pub async fn roll(&mut self, kind: ServerKind, step: &watch::Sender<String>) -> Result<()> {
        let DeploymentConfig { ferroplane, kcp, .. } = &self.config;
        let (kind, binary) = match kind {
            ServerKind::Ferroplane => ("ferroplane", ferroplane),
            ServerKind::Kcp => {
                ("kcp", kcp.as_ref().context("KCP_BIN must be set to a Go kcp binary")?)
            }
        };
        let mut command = Command::new(ferroplane);
        command
            .args(["roll", "--no-wait", "-o", "json", "--kind", kind])
            .arg(format!("--state-directory={}", self.state_dir.display()))
            .arg(format!("--to={}", binary.display()))
            .args(["--ready-timeout=300s", &format!("--standby={}", self.config.standby)]);
        if self.n_rolls == 0 {
            command.arg(format!("--store={}", self.store));
        }
        let log = self.state_dir.with_file_name(format!("roll-{}.log", self.n_rolls));
        self.n_rolls += 1;
        command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
        command.stderr(std::fs::File::create(&log)?);
        let mut child = command.spawn().with_context(|| format!("run {command:?}"))?;
        let mut lines = BufReader::new(child.stdout.take().context("stdout is not piped")?).lines();
        let mut output = String::new();
        while let Some(line) = lines.next_line().await? {
            let event: Value = serde_json::from_str(&line).with_context(|| line.clone())?;
            if event["event"] == "step" {
                step.send_replace(event["step"].as_str().unwrap_or_default().to_owned());
            }
            output = output + &line + "\n";
        }
        let status = child.wait().await?;
        if !status.success() {
            bail!("the roll exited with {status}; {}: {output}", log.display());
        }
        Ok(())
    }

    /// Returns the name and address of the live slot.
    pub async fn live(&self) -> Result<(SlotName, SocketAddr)> {
        let status = self.control.status().await?;
        let live = status.live.context("no slot is live")?;
        let address = status
            .slots
            .get(&live)
            .context("the live slot is missing from the front's status")?
            .address;
        Ok((live, address))
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.state_dir.join("admin.kubeconfig")
    }

    pub fn certificate(&self) -> PathBuf {
        self.state_dir.join("shared/apiserver.crt")
    }

    /// Sends SIGKILL to a slot's server.
    pub fn kill(&self, slot: &SlotName) -> Result<()> {
        kill_recorded_process(&self.state_dir.join(format!("slots/{slot}/server.json")))
            .context("the slot is not running")
    }

    /// Starts Caddy as a proxy to the front, with the slots' certificate. Returns its address.
    pub async fn start_caddy(&mut self) -> Result<SocketAddr> {
        let address = SocketAddr::new(self.address.ip(), test_servers::free_port());
        let (dir, certificate) = (self.state_dir.with_file_name("caddy"), self.certificate());
        let mut command = Command::new(tool("caddy")?);
        command
            .args(["run", "--adapter=caddyfile", "--config", CADDYFILE])
            .envs([
                ("PUBLIC_NAME", format!("https://{address}")),
                ("FRONT", self.address.to_string()),
            ])
            .envs([("BIND", "127.0.0.1"), ("CERTIFICATE", "files")])
            .envs([("CERT", &certificate), ("CA", &certificate), ("HOME", &dir), ("STORAGE", &dir)])
            .env("KEY", certificate.with_extension("key"));
        self.services.push(spawn(command, &dir.with_extension("log"))?);
        let deadline = Instant::now() + START_TIMEOUT;
        while tokio::net::TcpStream::connect(address).await.is_err() {
            ensure!(Instant::now() < deadline, "Caddy is not listening");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(address)
    }
}

impl Drop for Deployment {
    /// Kills the slots explicitly, because they outlive the roll that started them.
    fn drop(&mut self) {
        self.services.clear();
        for slot in std::fs::read_dir(self.state_dir.join("slots")).into_iter().flatten().flatten()
        {
            for name in ["server.json", "store.json"] {
                kill_recorded_process(&slot.path().join(name));
            }
        }
    }
}

/// Kills the process recorded in `file`, unless its pid has been reused.
fn kill_recorded_process(file: &Path) -> Option<()> {
    let record: Value = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
    let pid = i32::try_from(record["pid"].as_i64()?).ok()?;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The start time is field 22. Count from the end of field 2, the parenthesized name, which may
    // contain any character.
    let start_ticks = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?;
    (start_ticks.parse::<u64>().ok()? == record["startTicks"].as_u64()?).then_some(())?;
    kill_process(Pid::from_raw(pid)?, Signal::KILL).ok()
}

/// Spawns a process that logs to a file and is killed on drop.
fn spawn(mut command: Command, log: &Path) -> Result<Child> {
    let log = std::fs::File::options().create(true).append(true).open(log)?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
    command.spawn().with_context(|| format!("run {command:?}"))
}

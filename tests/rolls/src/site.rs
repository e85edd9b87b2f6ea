//! A front in a folder, and the rolls of what is behind it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use fp_front::control::Client as Control;
use fp_front::{Kind, SlotName};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::clients::tool;

const CADDYFILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/caddy/front.Caddyfile");
/// How long a front may take until it answers.
const START_WAIT: Duration = Duration::from_secs(60);
pub const POLL: Duration = Duration::from_millis(10);

/// Which programs there are, and which store they share.
#[derive(Clone, Debug)]
pub struct Programs {
    pub ferroplane: PathBuf,
    pub kcp: Option<PathBuf>,
    /// As `--etcd-servers` has it; a SQLite file in the folder where it is not named.
    pub store: Option<String>,
    /// Whether rolls start a standby.
    pub standby: bool,
}

pub struct Site {
    pub programs: Programs,
    /// The front's folder.
    pub state: PathBuf,
    pub store: String,
    /// The front, the supervisor and Caddy.
    services: Vec<Child>,
    pub control: Control,
    /// What clients connect to.
    pub address: SocketAddr,
    n_rolls: u32,
}

impl Site {
    /// Starts a front and a supervisor.
    pub async fn start(folder: &Path, programs: Programs) -> Result<Self> {
        let state = folder.join("state");
        let mut command = Command::new(&programs.ferroplane);
        command.arg("front").arg(format!("--state-directory={}", state.display()));
        command.args(["--listen-address=127.0.0.1:0", "--drain-timeout=1s", "--fail-over"]);
        let front = spawn(command, &folder.join("front.log"))?;
        let control = Control::new(&state);
        let deadline = Instant::now() + START_WAIT;
        let status = loop {
            match control.status().await {
                Ok(status) => break status,
                Err(error) if Instant::now() > deadline => return Err(error.into()),
                Err(_) => tokio::time::sleep(POLL).await,
            }
        };
        let mut command = Command::new(&programs.ferroplane);
        command.arg("supervise").arg(format!("--state-directory={}", state.display()));
        let supervisor = spawn(command, &folder.join("supervisor.log"))?;
        let file = format!("sqlite://{}", state.join("store/state.db").display());
        Ok(Self {
            state,
            store: programs.store.clone().unwrap_or(file),
            programs,
            services: vec![front, supervisor],
            control,
            address: status.listen,
            n_rolls: 0,
        })
    }

    /// `ferroplane roll` to a new slot; `step` says which step has begun.
    pub async fn roll(&mut self, kind: Kind, step: &watch::Sender<String>) -> Result<()> {
        let Programs { ferroplane, kcp, .. } = &self.programs;
        let (kind, program) = match kind {
            Kind::Ferroplane => ("ferroplane", ferroplane),
            Kind::Kcp => ("kcp", kcp.as_ref().context("KCP_BIN names no Go kcp")?),
        };
        let mut command = Command::new(ferroplane);
        command
            .args(["roll", "--no-wait", "-o", "json", "--kind", kind])
            .arg(format!("--state-directory={}", self.state.display()))
            .arg(format!("--to={}", program.display()))
            .args(["--ready-timeout=300s", &format!("--standby={}", self.programs.standby)]);
        if self.n_rolls == 0 {
            command.arg(format!("--store={}", self.store));
        }
        let log = self.state.with_file_name(format!("roll-{}.log", self.n_rolls));
        self.n_rolls += 1;
        command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
        command.stderr(std::fs::File::create(&log)?);
        let mut child = command.spawn().with_context(|| format!("run {command:?}"))?;
        let mut lines = BufReader::new(child.stdout.take().context("its output")?).lines();
        let mut told = String::new();
        while let Some(line) = lines.next_line().await? {
            let event: Value = serde_json::from_str(&line).with_context(|| line.clone())?;
            if event["event"] == "step" {
                step.send_replace(event["step"].as_str().unwrap_or_default().to_owned());
            }
            told = told + &line + "\n";
        }
        let status = child.wait().await?;
        if !status.success() {
            bail!("the roll has ended with {status}; {}: {told}", log.display());
        }
        Ok(())
    }

    /// The live slot.
    pub async fn live(&self) -> Result<(SlotName, SocketAddr)> {
        let status = self.control.status().await?;
        let live = status.live.context("no slot is live")?;
        let address = status.slots.get(&live).context("the live slot is none")?.address;
        Ok((live, address))
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.state.join("admin.kubeconfig")
    }

    pub fn certificate(&self) -> PathBuf {
        self.state.join("shared/apiserver.crt")
    }

    /// Sends SIGKILL to a slot's server.
    pub fn kill(&self, slot: &SlotName) -> Result<()> {
        end(&self.state.join(format!("slots/{slot}/server.json"))).context("the slot does not run")
    }

    /// Starts Caddy before the front, with the slots' certificate. Returns its address.
    pub async fn start_caddy(&mut self) -> Result<SocketAddr> {
        let address = SocketAddr::new(self.address.ip(), test_servers::free_port());
        let (folder, certificate) = (self.state.with_file_name("caddy"), self.certificate());
        let mut command = Command::new(tool("caddy")?);
        command
            .args(["run", "--adapter=caddyfile", "--config", CADDYFILE])
            .envs([
                ("PUBLIC_NAME", format!("https://{address}")),
                ("FRONT", self.address.to_string()),
            ])
            .envs([("BIND", "127.0.0.1"), ("CERTIFICATE", "files")])
            .envs([
                ("CERT", &certificate),
                ("CA", &certificate),
                ("HOME", &folder),
                ("STORAGE", &folder),
            ])
            .env("KEY", certificate.with_extension("key"));
        self.services.push(spawn(command, &folder.with_extension("log"))?);
        let deadline = Instant::now() + START_WAIT;
        while tokio::net::TcpStream::connect(address).await.is_err() {
            ensure!(Instant::now() < deadline, "Caddy does not listen");
            tokio::time::sleep(POLL).await;
        }
        Ok(address)
    }
}

impl Drop for Site {
    /// Slots outlive the roll that started them.
    fn drop(&mut self) {
        self.services.clear();
        for slot in std::fs::read_dir(self.state.join("slots")).into_iter().flatten().flatten() {
            for name in ["server.json", "store.json"] {
                end(&slot.path().join(name));
            }
        }
    }
}

/// Kills the process that a file of a slot names, if the pid is not another one's by now.
fn end(file: &Path) -> Option<()> {
    let facts: Value = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
    let pid = i32::try_from(facts["pid"].as_i64()?).ok()?;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The 22nd field: the second is a name in parentheses, which may hold anything.
    let began = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?;
    (began.parse::<u64>().ok()? == facts["startTicks"].as_u64()?).then_some(())?;
    kill_process(Pid::from_raw(pid)?, Signal::KILL).ok()
}

/// Starts a program whose output goes to a file, and which ends with the value.
fn spawn(mut command: Command, log: &Path) -> Result<Child> {
    let log = std::fs::File::options().create(true).append(true).open(log)?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
    command.spawn().with_context(|| format!("run {command:?}"))
}

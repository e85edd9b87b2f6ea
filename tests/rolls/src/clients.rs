//! Runs the load clients, which are child processes that print [`crate::records`].

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::records::Record;

/// How long a client may take to sync its informers, to stop or to exit.
const TIMEOUT: Duration = Duration::from_secs(400);
/// How long to wait for watch events after the last write.
const SETTLE_DELAY: Duration = Duration::from_secs(3);

/// An endpoint that clients connect to: either the front, or Caddy proxying to it.
#[derive(Clone)]
pub struct Route {
    /// The suffix for the names of this route's clients.
    pub suffix: &'static str,
    pub address: SocketAddr,
    pub kubeconfig: PathBuf,
}

/// The total load, which is divided among the clients.
pub struct Workload<'a> {
    pub routes: &'a [Route],
    pub workspaces: &'a [String],
    pub n_namespaces: u32,
    pub n_informers: u32,
    /// Requests per second.
    pub rate: u32,
}

/// The name and records of each client.
pub type ClientReports = Vec<(String, Vec<Record>)>;

pub struct Clients(Vec<Client>);

struct Client {
    name: String,
    child: Child,
    stdin: ChildStdin,
    state: watch::Receiver<State>,
    reader: JoinHandle<Result<Vec<Record>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd)]
enum State {
    Starting,
    Ready,
    Stopped,
    Ended,
}

impl Clients {
    /// Starts four clients per route, waits for their informers to sync and starts the load.
    pub async fn start(workload: &Workload<'_>) -> Result<Self> {
        let go = tool("rollclient")?;
        let this_binary = std::env::current_exe()?;
        let kinds = [
            ("client-go HTTP/2", "go2", &go, false),
            ("client-go HTTP/1.1", "go1", &go, true),
            ("kube HTTP/2", "kube2", &this_binary, false),
            ("kube HTTP/1.1", "kube1", &this_binary, true),
        ];
        let n = (kinds.len() * workload.routes.len()) as u32;
        let kinds = workload.routes.iter().flat_map(|route| kinds.map(|kind| (route, kind)));
        let mut all = Vec::new();
        for (index, (route, (label, name, binary, http1))) in (0..).zip(kinds) {
            // The first clients take the remainder.
            let part = |total: u32| total / n + u32::from(index < total % n);
            let before =
                |total: u32| (0..index).map(|index| total / n + u32::from(index < total % n)).sum();
            let first: u32 = before(workload.n_informers);
            let mut command = Command::new(binary);
            if binary == &this_binary {
                command.arg("client");
            }
            command
                .arg("--kubeconfig")
                .arg(&route.kubeconfig)
                .args(["--workspaces", &workload.workspaces.join(",")])
                .args(["--namespaces", &workload.n_namespaces.to_string()])
                .args(["--informers", &part(workload.n_informers).to_string()])
                .args(["--first", &first.to_string()])
                .args(["--rate", &part(workload.rate).to_string()])
                .args(["--name", &format!("{name}{}", route.suffix)]);
            if http1 {
                command.arg("--http1");
            }
            all.push(Client::start(format!("{label}{}", route.suffix), command)?);
        }
        let mut clients = Self(all);
        clients.wait_for_state(State::Ready).await?;
        clients.broadcast("go").await?;
        Ok(clients)
    }

    /// Stops the load, waits for outstanding events and collects the records.
    pub async fn finish(mut self) -> Result<ClientReports> {
        self.broadcast("stop").await?;
        self.wait_for_state(State::Stopped).await?;
        tokio::time::sleep(SETTLE_DELAY).await;
        self.broadcast("end").await?;
        let mut reports = ClientReports::new();
        for client in self.0 {
            let records =
                timeout(TIMEOUT, client.reader).await.context("a client did not exit")??;
            reports.push((client.name.clone(), records.context(client.name)?));
        }
        Ok(reports)
    }

    async fn broadcast(&mut self, command: &str) -> Result<()> {
        for client in &mut self.0 {
            let sent = client.stdin.write_all(format!("{command}\n").as_bytes()).await;
            sent.with_context(|| format!("{}: {command}", client.name))?;
        }
        Ok(())
    }

    async fn wait_for_state(&mut self, state: State) -> Result<()> {
        for client in &mut self.0 {
            let reached =
                timeout(TIMEOUT, client.state.wait_for(|current| *current >= state)).await;
            let reached =
                reached.with_context(|| format!("timed out waiting for {}", client.name))?;
            if reached.is_err() {
                let status = client.child.wait().await?;
                bail!("{} exited with {status}", client.name);
            }
        }
        Ok(())
    }
}

impl Client {
    fn start(name: String, mut command: Command) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().with_context(|| format!("run {command:?}"))?;
        let stdin = child.stdin.take().context("stdin is not piped")?;
        let mut lines = BufReader::new(child.stdout.take().context("stdout is not piped")?).lines();
        let (state_tx, state) = watch::channel(State::Starting);
        let reader = tokio::spawn(async move {
            let mut records = Vec::new();
            while let Some(line) = lines.next_line().await? {
                let record = serde_json::from_str(&line).with_context(|| line.clone())?;
                match record {
                    Record::Ready => drop(state_tx.send_replace(State::Ready)),
                    Record::Stopped => drop(state_tx.send_replace(State::Stopped)),
                    Record::Ended => drop(state_tx.send_replace(State::Ended)),
                    record => records.push(record),
                }
            }
            if *state_tx.borrow() != State::Ended {
                bail!("the client exited early");
            }
            Ok(records)
        });
        Ok(Self { name, child, stdin, state, reader })
    }
}

/// Returns the path of a binary built by `make tools`.
pub fn tool(name: &str) -> Result<PathBuf> {
    let dir = std::env::var_os("TOOLS")
        .context("TOOLS must be set to the output directory of `make tools`")?;
    Ok(Path::new(&dir).join(name))
}

//! The load clients: processes that speak the protocol of [`crate::records`].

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

/// How long a client may take to sync its informers, to stop, and to end.
const PATIENCE: Duration = Duration::from_secs(400);
/// How long events may be under way after the last write.
const SETTLE: Duration = Duration::from_secs(3);

/// A way to the slots: the front itself, or Caddy before it.
#[derive(Clone)]
pub struct Route {
    /// Appended to the names of its clients.
    pub suffix: &'static str,
    pub address: SocketAddr,
    pub kubeconfig: PathBuf,
}

/// What all clients together do.
pub struct Share<'a> {
    pub routes: &'a [Route],
    pub workspaces: &'a [String],
    pub n_namespaces: u32,
    pub n_informers: u32,
    /// Requests a second.
    pub rate: u32,
}

/// What each client has reported.
pub type Told = Vec<(String, Vec<Record>)>;

pub struct Clients(Vec<Client>);

struct Client {
    name: String,
    child: Child,
    stdin: ChildStdin,
    state: watch::Receiver<State>,
    read: JoinHandle<Result<Vec<Record>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd)]
enum State {
    Starting,
    Ready,
    Stopped,
    Ended,
}

impl Clients {
    /// Starts four clients on each route, waits until their informers have synced, and lets the load begin.
    pub async fn start(share: &Share<'_>) -> Result<Self> {
        let go = tool("rollclient")?;
        let own = std::env::current_exe()?;
        let kinds = [
            ("client-go HTTP/2", "go2", &go, false),
            ("client-go HTTP/1.1", "go1", &go, true),
            ("kube HTTP/2", "kube2", &own, false),
            ("kube HTTP/1.1", "kube1", &own, true),
        ];
        let n = (kinds.len() * share.routes.len()) as u32;
        let kinds = share.routes.iter().flat_map(|route| kinds.map(|kind| (route, kind)));
        let mut all = Vec::new();
        for (at, (route, (told_as, name, program, http1))) in (0..).zip(kinds) {
            // What does not divide goes to the first.
            let part = |whole: u32| whole / n + u32::from(at < whole % n);
            let before = |whole: u32| (0..at).map(|at| whole / n + u32::from(at < whole % n)).sum();
            let first: u32 = before(share.n_informers);
            let mut command = Command::new(program);
            if program == &own {
                command.arg("client");
            }
            command
                .arg("--kubeconfig")
                .arg(&route.kubeconfig)
                .args(["--workspaces", &share.workspaces.join(",")])
                .args(["--namespaces", &share.n_namespaces.to_string()])
                .args(["--informers", &part(share.n_informers).to_string()])
                .args(["--first", &first.to_string()])
                .args(["--rate", &part(share.rate).to_string()])
                .args(["--name", &format!("{name}{}", route.suffix)]);
            if http1 {
                command.arg("--http1");
            }
            all.push(Client::start(format!("{told_as}{}", route.suffix), command)?);
        }
        let mut clients = Self(all);
        clients.reach(State::Ready).await?;
        clients.say("go").await?;
        Ok(clients)
    }

    /// Ends the load, lets events arrive, and takes what was told.
    pub async fn end(mut self) -> Result<Told> {
        self.say("stop").await?;
        self.reach(State::Stopped).await?;
        tokio::time::sleep(SETTLE).await;
        self.say("end").await?;
        let mut told = Told::new();
        for client in self.0 {
            let records =
                timeout(PATIENCE, client.read).await.context("a client does not end")??;
            told.push((client.name.clone(), records.context(client.name)?));
        }
        Ok(told)
    }

    async fn say(&mut self, command: &str) -> Result<()> {
        for client in &mut self.0 {
            let said = client.stdin.write_all(format!("{command}\n").as_bytes()).await;
            said.with_context(|| format!("{}: {command}", client.name))?;
        }
        Ok(())
    }

    async fn reach(&mut self, state: State) -> Result<()> {
        for client in &mut self.0 {
            let reached = timeout(PATIENCE, client.state.wait_for(|is| *is >= state)).await;
            let reached = reached.with_context(|| format!("{} does not go on", client.name))?;
            if reached.is_err() {
                let status = client.child.wait().await?;
                bail!("{} has ended with {status}", client.name);
            }
        }
        Ok(())
    }
}

impl Client {
    fn start(name: String, mut command: Command) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().with_context(|| format!("run {command:?}"))?;
        let stdin = child.stdin.take().context("its stdin")?;
        let mut lines = BufReader::new(child.stdout.take().context("its stdout")?).lines();
        let (tell, state) = watch::channel(State::Starting);
        let read = tokio::spawn(async move {
            let mut records = Vec::new();
            while let Some(line) = lines.next_line().await? {
                let record = serde_json::from_str(&line).with_context(|| line.clone())?;
                match record {
                    Record::Ready => drop(tell.send_replace(State::Ready)),
                    Record::Stopped => drop(tell.send_replace(State::Stopped)),
                    Record::Ended => drop(tell.send_replace(State::Ended)),
                    record => records.push(record),
                }
            }
            if *tell.borrow() != State::Ended {
                bail!("it has ended too soon");
            }
            Ok(records)
        });
        Ok(Self { name, child, stdin, state, read })
    }
}

/// A program of `make tools`.
pub fn tool(name: &str) -> Result<PathBuf> {
    let folder = std::env::var_os("TOOLS").context("TOOLS names the folder of `make tools`")?;
    Ok(Path::new(&folder).join(name))
}

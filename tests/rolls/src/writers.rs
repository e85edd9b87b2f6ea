//! Runs plain HTTP clients: readiness polls, and HTTP/2 writers in five libraries. They only retry
//! if their library does.
//!
//! The writers in `tests/tools/writers` are configured through environment variables. Each posts
//! `BODY` to `URL` using `TOKEN` and `CA`, from `LANES` loops that share a connection and sleep for
//! `PAUSE_MS` between requests. It prints a [`Request`] for each post, and exits when stdin is
//! closed.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ListParams, PostParams};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::client_factory::ClientFactory;
use crate::clients::{ClientReports, Route, tool};
use crate::kubeconfig;
use crate::records::{Notice, Record, Request, now};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/writers");
const POLL_PAUSE: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(30);
/// The traffic patterns: a name, the number of concurrent loops and the pause in milliseconds.
const PATTERNS: [(&str, usize, u64); 2] = [("sequential", 1, 50), ("parallel", 4, 150)];

type Stop = watch::Receiver<bool>;

#[derive(Default)]
pub struct Writers {
    stop: watch::Sender<bool>,
    tasks: JoinSet<Result<(String, Vec<Record>)>>,
}

impl Writers {
    /// Starts all clients on one route.
    pub fn start(&mut self, route: &Route, ca: &Path) -> Result<()> {
        for (kind, keep_alive) in [("kept", true), ("new", false)] {
            let name = format!("readyz-{kind}{}", route.suffix);
            let polls = poll(route.clone(), keep_alive, self.stop.subscribe());
            self.tasks.spawn(async { Ok((name, records(polls.await?))) });
        }
        for library in ["go", "hyper", "curl", "httpx", "node"] {
            for (pattern, lanes, pause_ms) in PATTERNS {
                let name = format!("{library}-{pattern}{}", route.suffix);
                let writer = HttpWriter { name, route: route.clone(), lanes, pause_ms };
                let command = writer.command(library, ca)?;
                self.tasks.spawn(writer.run(command, self.stop.subscribe()));
            }
        }
        Ok(())
    }

    pub async fn finish(self) -> Result<ClientReports> {
        self.stop.send_replace(true);
        self.tasks.join_all().await.into_iter().collect()
    }
}

struct HttpWriter {
    name: String,
    route: Route,
    lanes: usize,
    pause_ms: u64,
}

impl HttpWriter {
    fn body(&self) -> Value {
        let metadata = json!({"generateName": self.name, "labels": {"writer": self.name}});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    }

    /// Builds the command for a library's writer. Returns `None` for hyper, which runs in this
    /// process.
    fn command(&self, library: &str, ca: &Path) -> Result<Option<Command>> {
        let (binary, args) = match library {
            "hyper" => return Ok(None),
            "go" => (tool("writer")?, vec![]),
            "node" => ("node".into(), vec!["writer.mjs"]),
            _ => (tool("python/bin/python")?, vec!["writer.py", library]),
        };
        let path = "clusters/root/api/v1/namespaces/default/configmaps";
        let mut command = Command::new(binary);
        command.args(args).current_dir(SCRIPTS).env("CA", ca).envs([
            ("URL", format!("https://{}/{path}", self.route.address)),
            ("TOKEN", kubeconfig::shard_admin_token(&self.route.kubeconfig)?),
            ("BODY", self.body().to_string()),
            ("LANES", self.lanes.to_string()),
            ("PAUSE_MS", self.pause_ms.to_string()),
        ]);
        Ok(Some(command))
    }

    /// Writes until it is stopped, then checks that every acknowledged write exists once.
    async fn run(self, command: Option<Command>, stop: Stop) -> Result<(String, Vec<Record>)> {
        let client =
            ClientFactory::new(&self.route.kubeconfig, false).await?.workspace("root", None)?;
        let api: Api<ConfigMap> = Api::namespaced(client, "default");
        let requests = match command {
            Some(command) => run_process(command, stop).await.context(self.name.clone())?,
            None => {
                let (object, params) =
                    (serde_json::from_value(self.body())?, PostParams::default());
                let post = || async { Ok(api.create(&params, &object).await.map(drop)?) };
                let pause = Duration::from_millis(self.pause_ms);
                join_all((0..self.lanes).map(|_| repeat(post, pause, &stop))).await.concat()
            }
        };
        let selector = ListParams::default().labels(&format!("writer={}", self.name));
        let stored = api.list_metadata(&selector).await?.items.len();
        let acknowledged = requests.iter().filter(|request| request.error.is_empty()).count();
        let mut records = records(requests);
        if !(acknowledged..=records.len()).contains(&stored) {
            let what = format!("{stored} objects for {acknowledged} acknowledged writes");
            records.push(Record::Missed(Notice { at: now(), what, ..Notice::default() }));
        }
        Ok((self.name, records))
    }
}

async fn run_process(mut command: Command, mut stop: Stop) -> Result<Vec<Request>> {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let stdin = child.stdin.take();
    let close = async {
        let _ = stop.changed().await;
        drop(stdin);
    };
    let output = tokio::join!(child.wait_with_output(), close).0?;
    ensure!(output.status.success(), "the writer exited with {}", output.status);
    Ok(serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter()
        .collect::<Result<_, _>>()?)
}

async fn poll(route: Route, keep_alive: bool, stop: Stop) -> Result<Vec<Request>> {
    let factory = ClientFactory::new(&route.kubeconfig, true).await?;
    Ok(repeat(|| factory.readyz(route.address, keep_alive), POLL_PAUSE, &stop).await)
}

async fn repeat<F>(send: impl Fn() -> F, pause: Duration, stop: &Stop) -> Vec<Request>
where
    F: Future<Output = Result<()>>,
{
    let mut requests = Vec::new();
    while !*stop.borrow() {
        let started = now();
        let sent = tokio::time::timeout(TIMEOUT, send()).await.unwrap_or_else(|e| Err(e.into()));
        let error = sent.err().map(|error| format!("{error:#}")).unwrap_or_default();
        requests.push(Request { at: started, us: now() - started, error, ..Request::default() });
        tokio::time::sleep(pause).await;
    }
    requests
}

fn records(requests: Vec<Request>) -> Vec<Record> {
    requests.into_iter().map(Record::Request).collect()
}

//! A front in a folder of its own, and rolls in it.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::it::front::Front;

/// The front, its folder, and its slots' processes, which end with it.
pub struct Rig {
    pub front: Front,
    dir: tempfile::TempDir,
    store: String,
}

impl Rig {
    pub fn start() -> Self {
        let dir = tempfile::tempdir().expect("make a folder");
        std::fs::create_dir(dir.path().join("store")).expect("make a folder");
        let store = match std::env::var("STORE").as_deref() {
            Ok("postgres") => test_servers::postgres::fresh_database(),
            _ => format!("sqlite://{}/store/state.db", dir.path().display()),
        };
        let front = Front::start(&dir.path().join("front"));
        Self { front, dir, store }
    }

    /// The same with its first slot.
    pub fn with_slot(flags: &[&str]) -> Self {
        let rig = Self::start();
        let store = rig.store_flag();
        let (events, code) = rig.roll(&[&[&*store], flags].concat());
        assert_eq!(code, 0, "{events:?}");
        rig
    }

    /// Another front in the place of one that died.
    pub fn restart_front(&mut self) {
        std::fs::remove_file(self.folder().join("front.sock")).expect("it has left its socket");
        self.front = Front::start(&self.folder());
    }

    pub fn folder(&self) -> PathBuf {
        self.dir.path().join("front")
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn store(&self) -> &str {
        &self.store
    }

    pub fn store_flag(&self) -> String {
        format!("--store={}", self.store)
    }

    pub fn is_sqlite(&self) -> bool {
        self.store.starts_with("sqlite:")
    }

    pub fn root(&self, slot: &str) -> PathBuf {
        self.folder().join("slots").join(slot).join("root")
    }

    pub fn kubeconfig(&self, slot: &str) -> PathBuf {
        self.root(slot).join("admin.kubeconfig")
    }

    pub fn command(&self, flags: &[&str]) -> Command {
        let mut command = Command::new(it::program());
        command.arg("roll").arg(format!("--state-directory={}", self.folder().display()));
        command.args(flags).stdin(Stdio::null()).stderr(Stdio::piped()).stdout(Stdio::piped());
        command
    }

    /// A roll to its end: what it said, standard error as the last event, and its exit code.
    pub fn roll(&self, flags: &[&str]) -> (Vec<Value>, i32) {
        let output = self.command(flags).output().expect("run the roll");
        let mut events: Vec<Value> = String::from_utf8_lossy(&output.stdout)
            .lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}")))
            .collect();
        events.push(json!({"stderr": String::from_utf8_lossy(&output.stderr).trim_end()}));
        (events, output.status.code().unwrap_or(-1))
    }

    /// What a roll that is refused says.
    pub fn refused(&self, flags: &[&str]) -> (String, i32) {
        let (events, code) = self.roll(flags);
        let told = events.last().and_then(|e| e["stderr"].as_str()).unwrap_or_default();
        let told = told.replace(&self.dir.path().display().to_string(), "<dir>");
        (told, code)
    }

    /// A roll up to the beginning of a step, with its process; `None` where it ended before.
    pub fn roll_until(&self, flags: &[&str], step: &str) -> Option<Child> {
        let mut child = self.command(flags).spawn().expect("run the roll");
        let stdout = child.stdout.take().expect("its output is read");
        let mut lines = BufReader::new(stdout).lines();
        for line in lines.by_ref() {
            let event: Value = serde_json::from_str(&line.expect("text")).expect("an event");
            if event["event"] == "step" && event["step"] == step {
                // What else it says is read, so that it can go on.
                std::thread::spawn(move || lines.for_each(drop));
                return Some(child);
            }
        }
        child.wait().expect("it ends");
        None
    }

    pub fn status(&self) -> Value {
        self.front.ask(json!({"op": "status"}))["status"].clone()
    }

    pub fn address(&self) -> String {
        self.status()["listen"].as_str().expect("an address").to_owned()
    }

    pub fn live(&self) -> String {
        self.status()["live"].as_str().unwrap_or_default().to_owned()
    }

    fn token(&self, user: &str) -> String {
        let text = std::fs::read(self.kubeconfig(&self.live())).expect("read the kubeconfig");
        let (config, _) = fp_object::yaml::decode_value(&text).expect("parse the kubeconfig");
        let users = config["users"].as_array().cloned().unwrap_or_default();
        let found = users.iter().find(|u| u["name"] == user).expect("a user");
        found["user"]["token"].as_str().expect("a token").to_owned()
    }

    /// A request through the front on a connection of its own: code and body.
    pub fn request(
        &self,
        user: &str,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<(u16, Value), String> {
        self.request_on(&it::agent(), user, (method, path, body))
    }

    fn request_on(
        &self,
        agent: &ureq::Agent,
        user: &str,
        (method, path, body): (&str, &str, &Value),
    ) -> Result<(u16, Value), String> {
        let (token, url) = (self.token(user), format!("https://{}{path}", self.address()));
        let request = ureq::http::Request::builder().method(method).uri(url);
        let request = request.header("Authorization", format!("Bearer {token}"));
        let request = request.header("Content-Type", "application/json");
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let request = request.body(text.into_bytes()).map_err(|e| e.to_string())?;
        let mut answer = agent.run(request).map_err(|e| e.to_string())?;
        let code = answer.status().as_u16();
        let body = answer.body_mut().read_to_vec().map_err(|e| e.to_string())?;
        Ok((code, serde_json::from_slice(&body).unwrap_or_default()))
    }

    /// A request as `shard-admin` that must be answered with success.
    pub fn master(&self, method: &str, path: &str, body: &Value) -> Value {
        let (code, body) = self.request("shard-admin", method, path, body).expect("an answer");
        assert!((200..300).contains(&code), "{method} {path}: {code} {body}");
        body
    }

    /// Makes a ConfigMap after the other, on one connection as long as it is kept; how many, and
    /// what failed.
    pub fn write(&self, prefix: &str, done: &AtomicBool) -> (usize, Vec<String>) {
        let agent = it::agent();
        let path = "/clusters/root/api/v1/namespaces/default/configmaps";
        let (mut n, mut failed) = (0, Vec::new());
        while !done.load(Ordering::Relaxed) {
            let body = json!({
                "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": format!("{prefix}{n}")},
            });
            match self.request_on(&agent, "shard-admin", ("POST", path, &body)) {
                Ok((201, _)) => {}
                Ok((code, body)) => failed.push(format!("{code} {body}")),
                Err(error) => failed.push(error),
            }
            n += 1;
        }
        (n, failed)
    }

    /// Waits until a read through the front succeeds, and prints how long that took.
    pub fn await_service(&self, after: &str) {
        let (path, began) = ("/clusters/root/api/v1/namespaces", Instant::now());
        until(after, || {
            matches!(self.request("shard-admin", "GET", path, &Value::Null), Ok((200, _)))
        });
        println!("{after}: service after {:.2?}", began.elapsed());
    }

    /// A client with an idle connection, which keeps the old slot of a roll from ending.
    pub fn idle_client(&self) -> ureq::Agent {
        let agent = it::agent();
        self.request_on(&agent, "shard-admin", ("GET", "/version", &Value::Null))
            .expect("an answer");
        agent
    }

    /// Kills a roll at the beginning of a step.
    pub fn interrupt(&self, flags: &[&str], step: &str) {
        let mut child = self.roll_until(flags, step).expect("the step comes");
        child.kill().expect("kill the roll");
        child.wait().expect("it ends");
    }

    /// A roll that must succeed.
    pub fn roll_ok(&self, flags: &[&str]) {
        let (events, code) = self.roll(flags);
        assert_eq!(code, 0, "{events:?}");
    }

    pub fn runs(&self, slot: &str) -> bool {
        holds(&self.folder().join("slots").join(slot).join("server.lock"))
    }

    /// The workspaces below root.
    pub fn workspaces(&self) -> Vec<String> {
        let path = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces";
        let list = self.master("GET", path, &Value::Null);
        let items = list["items"].as_array().cloned().unwrap_or_default();
        items.iter().filter_map(|i| Some(i["metadata"]["name"].as_str()?.to_owned())).collect()
    }

    /// A workspace below root that is ready.
    pub fn workspace(&self, name: &str) {
        let path = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces";
        let body = json!({
            "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": name},
            "spec": {"type": {"name": "universal", "path": "root"}},
        });
        let made = self.request("kcp-admin", "POST", path, &body).expect("an answer");
        assert_eq!(made.0, 201, "{}", made.1);
        let began = Instant::now();
        loop {
            let found = self.master("GET", &format!("{path}/{name}"), &Value::Null);
            if found["status"]["phase"] == "Ready" {
                return;
            }
            assert!(began.elapsed() < it::PATIENCE, "{found}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Deletes a workspace below root, and waits until it is gone.
    pub fn delete_workspace(&self, name: &str) {
        let path = format!("/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces/{name}");
        self.master("DELETE", &path, &Value::Null);
        let began = Instant::now();
        while self.workspaces().iter().any(|there| there == name) {
            assert!(began.elapsed() < it::PATIENCE, "{name} is still there");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// What the store keeps, as text: a backup of it.
    pub fn stored_text(&self) -> String {
        let file = self.dir.path().join("stored.backup");
        let _ = std::fs::remove_file(&file);
        let made = Command::new(it::program())
            .args(["store", "backup", &format!("--endpoint={}", self.store)])
            .arg(&file)
            .stderr(Stdio::null())
            .stdout(Stdio::null())
            .status();
        assert!(made.expect("run the backup").success());
        String::from_utf8_lossy(&std::fs::read(&file).expect("read")).into_owned()
    }

    /// The newest resourceVersion of everything but Leases, as far as clients see.
    pub fn newest(&self) -> String {
        let rows = [
            "/clusters/root/apis/core.kcp.io/v1alpha1/logicalclusters",
            "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces",
            "/clusters/root/apis/core.kcp.io/v1alpha1/shards",
            "/clusters/root/apis/apis.kcp.io/v1alpha2/apibindings",
            "/clusters/*/api/v1/configmaps",
            "/clusters/*/api/v1/namespaces",
            "/clusters/*/apis/rbac.authorization.k8s.io/v1/clusterroles",
        ];
        let mut out = String::new();
        for path in rows {
            let list = self.master("GET", path, &Value::Null);
            let items = list["items"].as_array().cloned().unwrap_or_default();
            let version =
                |i: &Value| i["metadata"]["resourceVersion"].as_str()?.parse::<i64>().ok();
            let newest = items.iter().filter_map(version).max();
            out += &format!("{path}: {} at {newest:?}\n", items.len());
        }
        out
    }

    pub fn pid(&self, slot: &str) -> Option<Pid> {
        let path = self.folder().join("slots").join(slot).join("server.json");
        let record: Value = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
        Pid::from_raw(i32::try_from(record["pid"].as_i64()?).ok()?)
    }

    pub fn signal(&self, slot: &str, signal: Signal) {
        kill_process(self.pid(slot).expect("it runs"), signal).expect("signal");
    }

    /// Kills a slot's server; it is dead, with its lock let go, when this returns.
    pub fn kill(&self, slot: &str) {
        let pid = self.pid(slot);
        // An old slot may have ended by itself.
        if let Some(pid) = pid.filter(|_| self.runs(slot)) {
            let _ = kill_process(pid, Signal::KILL);
        }
        until("the slot dies", || !self.runs(slot) || self.pid(slot) != pid);
    }

    pub fn pause(&self, slot: &str) {
        self.signal(slot, Signal::STOP);
    }

    pub fn resume_later(&self, slot: &str, after: Duration) {
        let pid = self.pid(slot).expect("it runs");
        std::thread::spawn(move || {
            std::thread::sleep(after);
            let _ = kill_process(pid, Signal::CONT);
        });
    }

    /// A program that is ours but for what `start` does: a line of `sh`.
    pub fn variant(&self, name: &str, start: &str) -> PathBuf {
        use std::os::unix::fs::PermissionsExt;
        let path = self.dir.path().join(name);
        let ours = it::program();
        let text = format!(
            "#!/bin/sh\nours={}\ncase \"$1\" in start) {start}\n;; esac\nexec \"$ours\" \"$@\"\n",
            ours.display()
        );
        std::fs::write(&path, text).expect("write");
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).expect("chmod");
        path
    }
}

/// Ends what runs beside a test, however the test ends.
pub struct Done<'a>(pub &'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        let Ok(slots) = std::fs::read_dir(self.folder().join("slots")) else { return };
        for slot in slots.flatten() {
            for role in ["server", "store"] {
                let Ok(text) = std::fs::read(slot.path().join(format!("{role}.json"))) else {
                    continue;
                };
                let record: Value = serde_json::from_slice(&text).unwrap_or_default();
                let pid = record["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok());
                // Only a process of this folder is ended: its pid may be another's by now.
                let Some(pid) = pid.and_then(Pid::from_raw) else { continue };
                let line = std::fs::read(format!("/proc/{}/environ", pid.as_raw_nonzero()));
                if line.is_ok() && holds(&slot.path().join(format!("{role}.lock"))) {
                    let _ = kill_process(pid, Signal::KILL);
                }
            }
        }
    }
}

pub fn until(what: &str, mut is_done: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_done() {
        assert!(began.elapsed() < it::PATIENCE, "{what}: not after {:?}", it::PATIENCE);
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Whether a lock is held.
pub fn holds(lock: &Path) -> bool {
    use rustix::fs::{FlockOperation, flock};
    let Ok(file) = std::fs::File::open(lock) else { return false };
    flock(&file, FlockOperation::NonBlockingLockShared).is_err()
}

//! The fixture for roll tests, which runs a front in a temporary directory.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::it::front::Front;

/// A front and its state directory. Dropping the fixture kills all slot processes.
pub struct Fixture {
    pub front: Front,
    dir: tempfile::TempDir,
    store: String,
}

impl Fixture {
    pub fn start() -> Self {
        let dir = tempfile::tempdir().expect("create a directory");
        std::fs::create_dir(dir.path().join("store")).expect("create a directory");
        let store = match std::env::var("STORE").as_deref() {
            Ok("postgres") => test_servers::postgres::fresh_database(),
            _ => format!("sqlite://{}/store/state.db", dir.path().display()),
        };
        let front = Front::start(&dir.path().join("front"));
        Self { front, dir, store }
    }

    /// Starts a front and runs a first roll, so that slot `a` is live.
    pub fn with_slot(flags: &[&str]) -> Self {
        let fixture = Self::start();
        let store = fixture.store_flag();
        let (events, code) = fixture.roll(&[&[&*store], flags].concat());
        assert_eq!(code, 0, "{events:?}");
        fixture
    }

    /// Starts a new front after the previous one was killed.
    pub fn restart_front(&mut self) {
        std::fs::remove_file(self.state_dir().join("front.sock")).expect("remove the stale socket");
        self.front = Front::start(&self.state_dir());
    }

    pub fn state_dir(&self) -> PathBuf {
        self.dir.path().join("front")
    }

    pub fn temp_dir(&self) -> &Path {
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
        self.state_dir().join("slots").join(slot).join("root")
    }

    pub fn kubeconfig(&self, slot: &str) -> PathBuf {
        self.root(slot).join("admin.kubeconfig")
    }

    pub fn roll_command(&self, flags: &[&str]) -> Command {
        let mut command = Command::new(it::binary());
        command.arg("roll").arg(format!("--state-directory={}", self.state_dir().display()));
        command.args(flags).stdin(Stdio::null()).stderr(Stdio::piped()).stdout(Stdio::piped());
        command
    }

    /// Runs a roll to completion and returns its events and exit code. Its stderr is appended as a
    /// final event.
    pub fn roll(&self, flags: &[&str]) -> (Vec<Value>, i32) {
        let output = self.roll_command(flags).output().expect("run the roll");
        let mut events: Vec<Value> = String::from_utf8_lossy(&output.stdout)
            .lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}")))
            .collect();
        events.push(json!({"stderr": String::from_utf8_lossy(&output.stderr).trim_end()}));
        (events, output.status.code().unwrap_or(-1))
    }

    /// Runs a roll that is expected to fail, and returns its stderr and exit code.
    pub fn roll_error(&self, flags: &[&str]) -> (String, i32) {
        let (events, code) = self.roll(flags);
        let stderr = events.last().and_then(|e| e["stderr"].as_str()).unwrap_or_default();
        let stderr = stderr.replace(&self.dir.path().display().to_string(), "<dir>");
        (stderr, code)
    }

    /// Starts a roll and returns its process once it reaches `step`. Returns `None` if it exits
    /// first.
    pub fn roll_until(&self, flags: &[&str], step: &str) -> Option<Child> {
        let mut child = self.roll_command(flags).spawn().expect("run the roll");
        let stdout = child.stdout.take().expect("stdout is piped");
        let mut lines = BufReader::new(stdout).lines();
        for line in lines.by_ref() {
            let event: Value = serde_json::from_str(&line.expect("text")).expect("an event");
            if event["event"] == "step" && event["step"] == step {
                // Keep draining stdout, so that the roll doesn't block.
                std::thread::spawn(move || lines.for_each(drop));
                return Some(child);
            }
        }
        child.wait().expect("wait for the process");
        None
    }

    pub fn status(&self) -> Value {
        self.front.request(json!({"op": "status"}))["status"].clone()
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

    /// Sends a request through the front on a new connection. Returns the status code and body.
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
        let mut response = agent.run(request).map_err(|e| e.to_string())?;
        let code = response.status().as_u16();
        let body = response.body_mut().read_to_vec().map_err(|e| e.to_string())?;
        Ok((code, serde_json::from_slice(&body).unwrap_or_default()))
    }

    /// Sends a request as `shard-admin` and asserts that it succeeds.
    pub fn shard_admin(&self, method: &str, path: &str, body: &Value) -> Value {
        let (code, body) = self.request("shard-admin", method, path, body).expect("a response");
        assert!((200..300).contains(&code), "{method} {path}: {code} {body}");
        body
    }

    /// Creates ConfigMaps over a keep-alive connection until `done` is set. Returns the number of
    /// requests and the failures.
    pub fn write_until(&self, prefix: &str, done: &AtomicBool) -> (usize, Vec<String>) {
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
        let (path, started) = ("/clusters/root/api/v1/namespaces", Instant::now());
        wait_until(after, || {
            matches!(self.request("shard-admin", "GET", path, &Value::Null), Ok((200, _)))
        });
        println!("{after}: available after {:.2?}", started.elapsed());
    }

    /// Returns a client with an idle connection, which stops a roll's old slot from exiting.
    pub fn idle_client(&self) -> ureq::Agent {
        let agent = it::agent();
        self.request_on(&agent, "shard-admin", ("GET", "/version", &Value::Null))
            .expect("a response");
        agent
    }

    /// Kills a roll at the beginning of a step.
    pub fn interrupt(&self, flags: &[&str], step: &str) {
        let mut child = self.roll_until(flags, step).expect("the roll reaches the step");
        child.kill().expect("kill the roll");
        child.wait().expect("wait for the process");
    }

    /// Runs a roll and asserts that it succeeds.
    pub fn roll_ok(&self, flags: &[&str]) {
        let (events, code) = self.roll(flags);
        assert_eq!(code, 0, "{events:?}");
    }

    pub fn is_running(&self, slot: &str) -> bool {
        is_locked(&self.state_dir().join("slots").join(slot).join("server.lock"))
    }

    /// Returns the names of the workspaces under root.
    pub fn workspaces(&self) -> Vec<String> {
        let path = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces";
        let list = self.shard_admin("GET", path, &Value::Null);
        let items = list["items"].as_array().cloned().unwrap_or_default();
        items.iter().filter_map(|i| Some(i["metadata"]["name"].as_str()?.to_owned())).collect()
    }

    /// Creates a workspace under root and waits until it is ready.
    pub fn create_workspace(&self, name: &str) {
        let path = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces";
        let body = json!({
            "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": name},
            "spec": {"type": {"name": "universal", "path": "root"}},
        });
        let created = self.request("kcp-admin", "POST", path, &body).expect("a response");
        assert_eq!(created.0, 201, "{}", created.1);
        let started = Instant::now();
        loop {
            let found = self.shard_admin("GET", &format!("{path}/{name}"), &Value::Null);
            if found["status"]["phase"] == "Ready" {
                return;
            }
            assert!(started.elapsed() < it::TIMEOUT, "{found}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Deletes a workspace under root and waits until it is gone.
    pub fn delete_workspace(&self, name: &str) {
        let path = format!("/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces/{name}");
        self.shard_admin("DELETE", &path, &Value::Null);
        let started = Instant::now();
        while self.workspaces().iter().any(|existing| existing == name) {
            assert!(started.elapsed() < it::TIMEOUT, "{name} still exists");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns a backup of the store as searchable text.
    pub fn stored_text(&self) -> String {
        let file = self.dir.path().join("stored.backup");
        let _ = std::fs::remove_file(&file);
        let status = Command::new(it::binary())
            .args(["store", "backup", &format!("--endpoint={}", self.store)])
            .arg(&file)
            .stderr(Stdio::null())
            .stdout(Stdio::null())
            .status();
        assert!(status.expect("run the backup").success());
        String::from_utf8_lossy(&std::fs::read(&file).expect("read")).into_owned()
    }

    /// Returns the object count and newest resourceVersion of several resources, for detecting
    /// changes. Leases are excluded, because they change constantly.
    pub fn fingerprint(&self) -> String {
        let collections = [
            "/clusters/root/apis/core.kcp.io/v1alpha1/logicalclusters",
            "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces",
            "/clusters/root/apis/core.kcp.io/v1alpha1/shards",
            "/clusters/root/apis/apis.kcp.io/v1alpha2/apibindings",
            "/clusters/*/api/v1/configmaps",
            "/clusters/*/api/v1/namespaces",
            "/clusters/*/apis/rbac.authorization.k8s.io/v1/clusterroles",
        ];
        let mut out = String::new();
        for path in collections {
            let list = self.shard_admin("GET", path, &Value::Null);
            let items = list["items"].as_array().cloned().unwrap_or_default();
            let version =
                |i: &Value| i["metadata"]["resourceVersion"].as_str()?.parse::<i64>().ok();
            let newest = items.iter().filter_map(version).max();
            out += &format!("{path}: {} at {newest:?}\n", items.len());
        }
        out
    }

    pub fn pid(&self, slot: &str) -> Option<Pid> {
        let path = self.state_dir().join("slots").join(slot).join("server.json");
        let record: Value = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
        Pid::from_raw(i32::try_from(record["pid"].as_i64()?).ok()?)
    }

    pub fn signal(&self, slot: &str, signal: Signal) {
        kill_process(self.pid(slot).expect("the slot is running"), signal).expect("signal");
    }

    /// Kills a slot's server and waits until its lock is released.
    pub fn kill(&self, slot: &str) {
        let pid = self.pid(slot);
        // An old slot may already have exited.
        if let Some(pid) = pid.filter(|_| self.is_running(slot)) {
            let _ = kill_process(pid, Signal::KILL);
        }
        wait_until("the slot dies", || !self.is_running(slot) || self.pid(slot) != pid);
    }

    pub fn pause(&self, slot: &str) {
        self.signal(slot, Signal::STOP);
    }

    pub fn resume_later(&self, slot: &str, after: Duration) {
        let pid = self.pid(slot).expect("the slot is running");
        std::thread::spawn(move || {
            std::thread::sleep(after);
            let _ = kill_process(pid, Signal::CONT);
        });
    }

    /// Writes a script that wraps the binary under test. For the `start` subcommand, it first runs
    /// the shell code in `start`.
    pub fn wrapper_script(&self, name: &str, start: &str) -> PathBuf {
        use std::os::unix::fs::PermissionsExt;
        let path = self.dir.path().join(name);
        let binary = it::binary();
        let text = format!(
            "#!/bin/sh\nours={}\ncase \"$1\" in start) {start}\n;; esac\nexec \"$ours\" \"$@\"\n",
            binary.display()
        );
        std::fs::write(&path, text).expect("write");
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).expect("chmod");
        path
    }
}

/// Stops the background threads, even if an assertion fails.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let Ok(slots) = std::fs::read_dir(self.state_dir().join("slots")) else { return };
        for slot in slots.flatten() {
            for role in ["server", "store"] {
                let Ok(text) = std::fs::read(slot.path().join(format!("{role}.json"))) else {
                    continue;
                };
                let record: Value = serde_json::from_slice(&text).unwrap_or_default();
                let pid = record["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok());
                // The pid may have been reused, so only kill the process if the slot's lock is
                // still held.
                let Some(pid) = pid.and_then(Pid::from_raw) else { continue };
                let environ = std::fs::read(format!("/proc/{}/environ", pid.as_raw_nonzero()));
                if environ.is_ok() && is_locked(&slot.path().join(format!("{role}.lock"))) {
                    let _ = kill_process(pid, Signal::KILL);
                }
            }
        }
    }
}

pub fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_done() {
        assert!(started.elapsed() < it::TIMEOUT, "{what}: timed out after {:?}", it::TIMEOUT);
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub fn is_locked(lock: &Path) -> bool {
    use rustix::fs::{FlockOperation, flock};
    let Ok(file) = std::fs::File::open(lock) else { return false };
    flock(&file, FlockOperation::NonBlockingLockShared).is_err()
}

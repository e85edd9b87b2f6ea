//! The integration test harness. It runs the real binary on a free port and drives it with kubectl
//! or plain HTTP requests.

pub mod authority;
pub mod h2;
pub mod https;
pub mod issuer;
pub mod raw;
pub mod receiver;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Once, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde_json::Value;
use tempfile::TempDir;
use test_servers::{etcd, free_port, postgres};

/// The default timeout for anything that a test waits for.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the path of the binary under test. `make integration` builds it and sets `FERROPLANE`.
pub fn binary() -> PathBuf {
    path_from_env("FERROPLANE", "")
}

/// Returns the path of a test tool such as kubectl.
pub fn tool(name: &str) -> PathBuf {
    path_from_env("TOOLS", name)
}

/// Returns the folder of a release: `DIST`, or else the debug build that `make packaged` packages.
pub fn release_dir() -> PathBuf {
    std::env::var_os("DIST").map_or_else(|| tool("dist"), PathBuf::from)
}

/// Reports that a test did not run. `eprintln!` would be hidden for a passing test.
pub fn report_skipped(missing: &str) {
    let message = format!("NOT RUN: {missing} is missing\n");
    let _ = std::io::Write::write_all(&mut std::io::stderr(), message.as_bytes());
}

fn path_from_env(variable: &str, name: &str) -> PathBuf {
    let Some(path) = std::env::var_os(variable) else {
        panic!("{variable} is not set: run the integration tests with `make integration`");
    };
    if name.is_empty() { path.into() } else { Path::new(&path).join(name) }
}

/// A temporary directory for files that are passed to the server in flags.
pub struct Files(TempDir);

impl Default for Files {
    fn default() -> Self {
        Self(tempfile::tempdir().expect("create a directory"))
    }
}

impl Files {
    /// Writes a file and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        let path = self.0.path().join(name);
        std::fs::write(&path, text).expect("write a file");
        path.display().to_string()
    }
}

/// A running server and its root directory.
pub struct Server {
    child: Child,
    pub root: PathBuf,
    pub url: String,
    agent: ureq::Agent,
    /// Keeps the temporary directory alive for as long as the server.
    _dir: Option<Arc<TempDir>>,
    plugins: PathBuf,
}

/// A fully buffered HTTP response.
#[derive(Debug)]
pub struct Response {
    pub code: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Response {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|e| panic!("{e}: {}", String::from_utf8_lossy(&self.body)))
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(k, _)| k.eq_ignore_ascii_case(name)).map(|(_, v)| v.as_str())
    }

    /// Formats the response as `code [reason]`, or just the code if the body is not a `Status`.
    pub fn code_and_reason(&self) -> String {
        let status: Option<Value> = serde_json::from_slice(&self.body).ok();
        match status.as_ref().filter(|s| s["kind"] == "Status").map(|s| &s["reason"]) {
            Some(Value::String(reason)) => format!("{} [{reason}]", self.code),
            _ => self.code.to_string(),
        }
    }

    /// Formats an error response as `code reason: message`.
    pub fn error_summary(&self) -> String {
        let status = self.json();
        let text = |key: &str| status.get(key).and_then(Value::as_str).unwrap_or("").to_owned();
        format!("{} {}: {}", self.code, text("reason"), text("message"))
    }
}

impl Server {
    /// Starts a server in a new temporary directory.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Like [`Server::start`], with extra flags.
    pub fn start_with(flags: &[&str]) -> Self {
        let dir = Arc::new(tempfile::tempdir().expect("create a directory"));
        let root = dir.path().join("root");
        let mut server = Self::start_in(&root, flags).expect("start the server");
        server._dir = Some(dir);
        server
    }

    /// Starts a server in `root`, and waits until it is ready.
    pub fn start_in(root: &Path, flags: &[&str]) -> Result<Self> {
        Self::start_on(root, 0, flags)
    }

    /// Like [`Server::start_in`], but on the given port, so that clients can reconnect after a
    /// restart. Port 0 picks a free port.
    pub fn start_on(root: &Path, port: u16, flags: &[&str]) -> Result<Self> {
        install_crypto();
        let _ = std::fs::remove_file(root.join("port"));
        let log = root.with_extension("log");
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&log)?;
        let mut command = Command::new(binary());
        command
            .arg("start")
            .arg(format!("--root-directory={}", root.display()))
            .arg("--bind-address=127.0.0.1")
            .arg(format!("--secure-port={port}"))
            .arg(format!("--experimental-bind-free-port={}", port == 0))
            .args(store_flags(root, flags))
            .args(flags)
            .stderr(log);
        let url = if port == 0 { String::new() } else { format!("https://127.0.0.1:{port}") };
        let mut server = Self::spawn(&mut command, root, url)?;
        server.await_ready(TIMEOUT)?;
        server.link_plugins()?;
        Ok(server)
    }

    /// Starts a different binary that accepts kcp's flags, such as Go kcp, on a free port and waits
    /// until it is ready. The log is written next to the root directory.
    pub fn start_binary(
        binary: &Path,
        root: &Path,
        flags: &[&str],
        timeout: Duration,
    ) -> Result<Self> {
        install_crypto();
        // An earlier Ferroplane run may have left a port file behind.
        let _ = std::fs::remove_file(root.join("port"));
        let log = std::fs::File::create(root.with_extension("log"))?;
        let port = free_port();
        let mut command = Command::new(binary);
        command
            .arg("start")
            .arg(format!("--root-directory={}", root.display()))
            .args(["--bind-address=127.0.0.1", &format!("--secure-port={port}")])
            .args(flags)
            .stderr(log);
        let mut server = Self::spawn(&mut command, root, format!("https://127.0.0.1:{port}"))?;
        server.await_ready(timeout)?;
        Ok(server)
    }

    fn spawn(command: &mut Command, root: &Path, url: String) -> Result<Self> {
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        Ok(Self {
            child: child.context("run the binary")?,
            root: root.to_owned(),
            url,
            agent: agent(),
            _dir: None,
            plugins: root.with_extension("bin"),
        })
    }

    fn await_ready(&mut self, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.child.try_wait()? {
                let log =
                    std::fs::read_to_string(self.root.with_extension("log")).unwrap_or_default();
                bail!("the server exited with {status}: {log}");
            }
            if let Ok(port) = std::fs::read_to_string(self.root.join("port")) {
                self.url = format!("https://127.0.0.1:{}", port.trim());
            }
            if !self.url.is_empty()
                && self.get_anonymous("/readyz").is_ok_and(|response| response.code == 200)
            {
                return Ok(());
            }
            if Instant::now() > deadline {
                bail!("the server is not ready after {timeout:?}");
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Creates the symlinks through which kubectl finds the plugins on `PATH`.
    fn link_plugins(&self) -> Result<()> {
        std::fs::create_dir_all(&self.plugins)?;
        for name in ["kubectl-ws", "kubectl-kcp", "kubectl-create-workspace"] {
            let link = self.plugins.join(name);
            if !link.exists() {
                std::os::unix::fs::symlink(binary(), link)?;
            }
        }
        Ok(())
    }

    pub fn port(&self) -> u16 {
        self.url.rsplit(':').next().and_then(|p| p.parse().ok()).expect("the URL ends in a port")
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.root.join("admin.kubeconfig")
    }

    /// Returns the token of `user` from the admin kubeconfig.
    pub fn token(&self, user: &str) -> String {
        let text = std::fs::read(self.kubeconfig()).expect("read the kubeconfig");
        let (config, _) = fp_object::yaml::decode_value(&text).expect("parse the kubeconfig");
        let users = config["users"].as_array().cloned().unwrap_or_default();
        let found =
            users.iter().find(|u| u["name"] == user).unwrap_or_else(|| panic!("no user {user}"));
        found["user"]["token"].as_str().expect("a token").to_owned()
    }

    /// Sends a GET request without credentials.
    pub fn get_anonymous(&self, path: &str) -> Result<Response> {
        self.request("GET", path, None, &[], b"")
    }

    /// Sends a request as `kcp-admin`.
    pub fn admin(&self, method: &str, path: &str, body: &Value) -> Response {
        self.as_user("kcp-admin", method, path, body)
    }

    /// Sends a request as `shard-admin`, a member of `system:masters`.
    pub fn shard_admin(&self, method: &str, path: &str, body: &Value) -> Response {
        self.as_user("shard-admin", method, path, body)
    }

    fn as_user(&self, user: &str, method: &str, path: &str, body: &Value) -> Response {
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let content_type =
            if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let headers = [("Content-Type", content_type), ("Accept", "application/json")];
        self.request(method, path, Some(&self.token(user)), &headers, text.as_bytes())
            .expect("a response")
    }

    /// Sends an arbitrary request. Only transport failures are returned as errors.
    pub fn request(
        &self,
        method: &str,
        path: &str,
        token: Option<&str>,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Response> {
        let mut request =
            ureq::http::Request::builder().method(method).uri(format!("{}{path}", self.url));
        if let Some(token) = token {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut response = self.agent.run(request.body(body)?)?;
        let mut bytes = Vec::new();
        response.body_mut().as_reader().read_to_end(&mut bytes)?;
        let text = |v: &ureq::http::HeaderValue| String::from_utf8_lossy(v.as_bytes()).into_owned();
        let headers = response.headers().iter().map(|(k, v)| (k.to_string(), text(v))).collect();
        Ok(Response { code: response.status().as_u16(), headers, body: bytes })
    }

    /// Runs kubectl with the admin kubeconfig. Returns its combined output and exit code.
    pub fn kubectl(&self, args: &[&str]) -> (String, i32) {
        self.kubectl_with(&self.kubeconfig(), args)
    }

    pub fn kubectl_with(&self, kubeconfig: &Path, args: &[&str]) -> (String, i32) {
        let mut command = Command::new(tool("kubectl"));
        let output = self.set_kubectl_env(&mut command, kubeconfig).args(args).output();
        let output = output.expect("run kubectl");
        let text = [output.stdout, output.stderr]
            .map(|b| String::from_utf8_lossy(&b).into_owned())
            .concat();
        (text, output.status.code().unwrap_or(-1))
    }

    /// Runs a shell command in `dir`, with kubectl and the plugins on `PATH`. Returns its
    /// interleaved stdout and stderr, and its exit code.
    pub fn shell(&self, line: &str, dir: &Path, variables: &[(&str, &str)]) -> (String, i32) {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec 2>&1; {line}")]);
        command.current_dir(dir).envs(variables.iter().copied());
        let output =
            self.set_kubectl_env(&mut command, &self.kubeconfig()).output().expect("run sh");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        (text, output.status.code().unwrap_or(-1))
    }

    /// Points kubectl at this server and the plugins, and isolates it from the developer's own
    /// configuration.
    fn set_kubectl_env<'a>(&self, command: &'a mut Command, kubeconfig: &Path) -> &'a mut Command {
        let path = std::env::var("PATH").unwrap_or_default();
        let tools = tool("kubectl").parent().map(Path::to_owned).unwrap_or_default();
        command
            .env("PATH", format!("{}:{}:{path}", self.plugins.display(), tools.display()))
            .env("KUBECONFIG", kubeconfig)
            .env("KUBECTL_KUBERC", "false")
            .env("HOME", &self.root)
            .stdin(Stdio::null())
    }

    /// Runs kubectl, asserts that it succeeds and returns its output.
    pub fn kubectl_ok(&self, args: &[&str]) -> String {
        let (text, code) = self.kubectl(args);
        assert_eq!(code, 0, "kubectl {args:?}: {text}");
        text
    }

    /// Calls `poll` until it returns a value. Panics after [`TIMEOUT`].
    pub fn wait_until<T>(&self, name: &str, mut poll: impl FnMut() -> Option<T>) -> T {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(found) = poll() {
                return found;
            }
            assert!(Instant::now() < deadline, "timed out after {TIMEOUT:?} waiting for: {name}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Creates a workspace under root, waits until it is ready and returns its logical cluster
    /// name.
    pub fn create_workspace(&self, name: &str) -> String {
        let body = serde_json::json!({
            "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": name},
            "spec": {"type": {"name": "universal", "path": "root"}},
        });
        let created =
            self.admin("POST", "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces", &body);
        assert_eq!(created.code, 201, "{}", created.text());
        let path = format!("/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces/{name}");
        self.wait_until("workspace is Ready", || {
            let workspace = self.admin("GET", &path, &Value::Null).json();
            let ready = workspace["status"]["phase"] == "Ready";
            ready.then(|| workspace["spec"]["cluster"].as_str().expect("a cluster").to_owned())
        })
    }

    fn signal(&self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_raw(self.child.id() as i32).expect("a pid");
        let _ = rustix::process::kill_process(pid, signal);
    }

    /// Sends SIGTERM and waits. Returns the exit code and how long the shutdown took.
    pub fn stop(&mut self) -> (Option<i32>, Duration) {
        let start = Instant::now();
        self.signal(rustix::process::Signal::TERM);
        let status = self.child.wait().expect("wait for the server");
        (status.code(), start.elapsed())
    }

    /// Sends SIGTERM without waiting.
    pub fn send_sigterm(&self) {
        self.signal(rustix::process::Signal::TERM);
    }

    /// Closes the harness's connections and waits for the server to exit. Returns the exit code, or
    /// `None` on timeout or if a signal killed it.
    pub fn wait(&mut self) -> Option<i32> {
        self.agent = agent();
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            if let Some(status) = self.child.try_wait().expect("wait for the server") {
                return status.code();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        None
    }

    /// Suspends the process with SIGSTOP. Its clocks keep running.
    pub fn pause(&self) {
        self.signal(rustix::process::Signal::STOP);
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        self.signal(rustix::process::Signal::CONT);
    }

    /// Returns the server's log so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.root.with_extension("log")).unwrap_or_default()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the flags for the store selected by `STORE=postgres` or `STORE=etcd`, unless the test
/// sets its own store. Each root directory gets a separate database or etcd prefix.
fn store_flags(root: &Path, flags: &[&str]) -> Vec<String> {
    let store = std::env::var("STORE").unwrap_or_default();
    if store.is_empty() || flags.iter().any(|flag| flag.starts_with("--etcd-servers")) {
        return Vec::new();
    }
    let mut hasher = DefaultHasher::new();
    root.hash(&mut hasher);
    let name = format!("it{:016x}", hasher.finish());
    match &*store {
        "postgres" => vec![format!("--etcd-servers={}", postgres::shared().url(&name))],
        "etcd" => {
            static SHARED: OnceLock<etcd::Etcd> = OnceLock::new();
            let url = SHARED.get_or_init(|| etcd::Etcd::start(&[])).url();
            vec![format!("--etcd-servers={url}"), format!("--etcd-prefix=/{name}")]
        }
        other => panic!("STORE={other} is not postgres or etcd"),
    }
}

fn install_crypto() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    });
}

/// Returns an HTTP client that does not follow redirects. It trusts any certificate, because the
/// servers under test generate their own.
pub fn agent() -> ureq::Agent {
    install_crypto();
    let tls = ureq::tls::TlsConfig::builder().disable_verification(true).build();
    ureq::Agent::config_builder()
        .tls_config(tls)
        .http_status_as_error(false)
        .timeout_global(Some(TIMEOUT))
        .max_redirects(0)
        .build()
        .into()
}

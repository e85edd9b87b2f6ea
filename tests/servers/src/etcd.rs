//! Runs an etcd for tests, in a temporary directory and on free loopback ports.
//!
//! A wrapper shell kills etcd when its stdin closes, so etcd never outlives the tests. The shell
//! also removes the directory, unless it reads the word `keep`.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::free_port;

static N_DIRS: AtomicU64 = AtomicU64::new(0);

pub struct Etcd {
    dir: PathBuf,
    scheme: &'static str,
    port: u16,
    peer_port: u16,
    flags: Vec<String>,
    /// The wrapper shell, while the server is running.
    shell: Mutex<Option<Child>>,
}

impl Etcd {
    /// Starts a server without waiting for it to be ready.
    pub fn start(flags: &[&str]) -> Self {
        let server = Self::new("http", flags);
        server.up();
        server
    }

    /// Configures a server without starting it.
    pub fn new(scheme: &'static str, flags: &[&str]) -> Self {
        let number = N_DIRS.fetch_add(1, Ordering::Relaxed);
        let name = format!("fp-store-etcd-{}-{number}", std::process::id());
        let dir = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&dir).expect("a temporary directory");
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let (port, peer_port) = (free_port(), free_port());
        Self { dir, scheme, port, peer_port, flags, shell: Mutex::new(None) }
    }

    pub fn url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.port)
    }

    pub fn up(&self) {
        let (url, peer) = (self.url(), format!("http://127.0.0.1:{}", self.peer_port));
        let data = self.dir.join("data");
        let log = std::fs::File::create(self.dir.join("log")).expect("a log");
        let stderr = log.try_clone().expect("clone the file handle");
        let mut command = Command::new("sh");
        // SIGKILL simulates a crash: etcd can only recover what is in its WAL.
        let script =
            "\"$@\" & read -r word; kill -9 $!; wait; [ \"$word\" = keep ] || rm -rf \"$0\"";
        command.args(["-c", script]).arg(&self.dir).arg(bin());
        command.args([
            &format!("--data-dir={}", data.display()),
            &format!("--listen-client-urls={url}"),
            &format!("--advertise-client-urls={url}"),
            &format!("--listen-peer-urls={peer}"),
            &format!("--initial-advertise-peer-urls={peer}"),
            &format!("--initial-cluster=default={peer}"),
            // Fast elections and no fsync, because the tests start many servers and never cut the
            // power.
            "--heartbeat-interval=10",
            "--election-timeout=100",
            "--unsafe-no-fsync",
            "--log-level=error",
        ]);
        command.args(&self.flags).stdin(Stdio::piped()).stdout(log).stderr(stderr);
        // Use a separate process group so that Ctrl-C only reaches the tests.
        command.process_group(0);
        *self.lock() = Some(command.spawn().expect("run sh"));
    }

    /// Kills the server, keeping its data.
    pub fn down(&self) {
        if let Some(mut shell) = self.lock().take() {
            writeln!(shell.stdin.take().expect("a pipe"), "keep").expect("write to the shell");
            shell.wait().expect("wait for the shell");
        }
    }

    /// Sends a signal to the server and its shell.
    pub fn signal(&self, signal: Signal) -> std::io::Result<()> {
        let shell =
            self.lock().as_ref().map(Pid::from_child).ok_or(std::io::ErrorKind::NotFound)?;
        Ok(kill_process_group(shell, signal)?)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Child>> {
        self.shell.lock().expect("the mutex is not poisoned")
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.down();
        // Best effort, since leftover temporary files are harmless.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Returns the path of the etcd binary that `make tools` builds.
fn bin() -> PathBuf {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default());
    let tools = std::env::var_os("TOOLS").map(PathBuf::from);
    let bin = tools.unwrap_or_else(|| home().join(".cache/ferroplane/tools")).join("etcd");
    assert!(bin.exists(), "{} is missing: `make tools` builds it", bin.display());
    bin
}

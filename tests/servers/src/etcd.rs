//! An etcd of the tests' own: a temporary folder, free ports of 127.0.0.1.
//!
//! It ends with the tests however they end: a shell waits for the end of its input, and takes the
//! folder with it unless it was told to keep it.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::free_port;

static N_FOLDERS: AtomicU64 = AtomicU64::new(0);

pub struct Etcd {
    folder: PathBuf,
    scheme: &'static str,
    port: u16,
    peer_port: u16,
    flags: Vec<String>,
    /// The shell, while the server is up.
    shell: Mutex<Option<Child>>,
}

impl Etcd {
    /// A server that is up, or will soon be.
    pub fn start(flags: &[&str]) -> Self {
        let server = Self::new("http", flags);
        server.up();
        server
    }

    /// A server that is not up yet.
    pub fn new(scheme: &'static str, flags: &[&str]) -> Self {
        let number = N_FOLDERS.fetch_add(1, Ordering::Relaxed);
        let name = format!("fp-store-etcd-{}-{number}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).expect("a folder");
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let (port, peer_port) = (free_port(), free_port());
        Self { folder, scheme, port, peer_port, flags, shell: Mutex::new(None) }
    }

    pub fn url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.port)
    }

    pub fn up(&self) {
        let (url, peer) = (self.url(), format!("http://127.0.0.1:{}", self.peer_port));
        let data = self.folder.join("data");
        let log = std::fs::File::create(self.folder.join("log")).expect("a log");
        let errors = log.try_clone().expect("a second handle");
        let mut command = Command::new("sh");
        // Killed, so nothing is written down that is not in the log.
        let script =
            "\"$@\" & read -r word; kill -9 $!; wait; [ \"$word\" = keep ] || rm -rf \"$0\"";
        command.args(["-c", script]).arg(&self.folder).arg(bin());
        command.args([
            &format!("--data-dir={}", data.display()),
            &format!("--listen-client-urls={url}"),
            &format!("--advertise-client-urls={url}"),
            &format!("--listen-peer-urls={peer}"),
            &format!("--initial-advertise-peer-urls={peer}"),
            &format!("--initial-cluster=default={peer}"),
            // A short election, and no disk: the tests start many and cut no power.
            "--heartbeat-interval=10",
            "--election-timeout=100",
            "--unsafe-no-fsync",
            "--log-level=error",
        ]);
        command.args(&self.flags).stdin(Stdio::piped()).stdout(log).stderr(errors);
        // Not with the terminal's Ctrl-C, which is for the tests.
        command.process_group(0);
        *self.lock() = Some(command.spawn().expect("run sh"));
    }

    /// As a crash.
    pub fn down(&self) {
        if let Some(mut shell) = self.lock().take() {
            writeln!(shell.stdin.take().expect("a pipe"), "keep").expect("the shell reads");
            shell.wait().expect("the shell ends");
        }
    }

    /// Sends a signal to the server and its shell.
    pub fn signal(&self, signal: Signal) -> std::io::Result<()> {
        let shell =
            self.lock().as_ref().map(Pid::from_child).ok_or(std::io::ErrorKind::NotFound)?;
        Ok(kill_process_group(shell, signal)?)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Child>> {
        self.shell.lock().expect("nobody panics with it")
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.down();
        // What is left in a folder for temporary files does no harm.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// The etcd that `make tools` builds.
fn bin() -> PathBuf {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default());
    let tools = std::env::var_os("TOOLS").map(PathBuf::from);
    let bin = tools.unwrap_or_else(|| home().join(".cache/ferroplane/tools")).join("etcd");
    assert!(bin.exists(), "{} is missing: `make tools` builds it", bin.display());
    bin
}

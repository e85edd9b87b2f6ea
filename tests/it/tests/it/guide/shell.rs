//! A shell with an empty home directory, and the programs that the guide uses on its `PATH`.

use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};
use it::{TIMEOUT, binary, tool};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use super::page::REPOSITORY;

pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A block starts several programs, and each may be slow on a busy machine.
const BLOCK_TIMEOUT: Duration = TIMEOUT.saturating_mul(4);
const N_LOG_LINES: usize = 10;

const LINKS: [&str; 5] = [
    "ferroplane",
    "kubectl-ws",
    "kubectl-kcp",
    "kubectl-create-workspace",
    "kubectl-create_workspace",
];
const TOOLS: [&str; 6] = ["etcd", "etcdctl", "issuer", "kubectl", "kubectl-oidc_login", "pprof"];

/// Logs in as the user that the kubeconfig is named after.
const BROWSER: &str =
    "#!/bin/sh\nexec issuer browse \"$(basename \"$KUBECONFIG\" .kubeconfig)\" \"$1\"\n";

/// Dropping a shell stops everything that it has started.
pub struct Shell {
    child: Child,
    dir: TempDir,
    /// The number of the last block. Each block has its own files, because background jobs keep
    /// theirs open.
    block: usize,
}

/// Returns whether a shell would find the program. Go kcp comes from `KCP_BIN`.
pub fn has_program(name: &str) -> bool {
    if name == "kcp" {
        return env::var_os("KCP_BIN").is_some();
    }
    env::split_paths(&env::var_os("PATH").unwrap_or_default()).any(|dir| dir.join(name).exists())
}

impl Shell {
    pub fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let (bin, home) = (dir.path().join("bin"), dir.path().join("home"));
        fs::create_dir(&home)?;
        install_programs(&bin)?;
        let path = format!("{}:{}", bin.display(), env::var("PATH").unwrap_or_default());
        let child = Command::new("bash")
            .args(["-c", include_str!("shell.sh")])
            .env_clear()
            .env("PATH", path)
            .env("HOME", &home)
            .env("RELEASE", it::release_dir())
            .env("REPOSITORY", fs::canonicalize(REPOSITORY)?)
            .current_dir(&home)
            .process_group(0)
            .stdin(Stdio::piped())
            .spawn()
            .context("run bash")?;
        Ok(Self { child, dir, block: 0 })
    }

    pub fn home(&self) -> PathBuf {
        self.dir.path().join("home")
    }

    /// Runs commands and returns their exit code. Variables and background jobs outlive the call.
    pub fn run(&mut self, commands: &str) -> Result<u8> {
        self.block += 1;
        let [script, out, code] = ["sh", "out", "code"].map(|extension| self.file(extension));
        fs::write(&script, commands)?;
        let line = format!(". {script:?} < /dev/null > {out:?} 2>&1; echo $? > {code:?}\n");
        self.child.stdin.as_mut().expect("stdin is piped").write_all(line.as_bytes())?;
        let deadline = Instant::now() + BLOCK_TIMEOUT;
        loop {
            if let Some(code) = fs::read_to_string(&code).unwrap_or_default().strip_suffix('\n') {
                return Ok(code.parse()?);
            }
            ensure!(self.child.try_wait()?.is_none(), "the shell exited:\n{}", self.output());
            ensure!(Instant::now() < deadline, "timed out:\n{commands}\n{}", self.output());
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the stdout and stderr of the last block so far.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.output_file()).unwrap_or_default()).into_owned()
    }

    pub fn output_file(&self) -> PathBuf {
        self.file("out")
    }

    /// Returns the end of `server.log`, if the page has written one.
    pub fn server_log(&self) -> String {
        let log = fs::read_to_string(self.home().join("server.log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(N_LOG_LINES)..].join("\n")
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.dir.path().join(format!("{}.{extension}", self.block))
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // Start with SIGTERM, so that a supervisor can stop its slots.
        let group = Pid::from_child(&self.child);
        let _ = kill_process_group(group, Signal::TERM);
        drop(self.child.stdin.take());
        let deadline = Instant::now() + TIMEOUT;
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
        let _ = kill_process_group(group, Signal::KILL);
        let _ = self.child.wait();
    }
}

fn install_programs(bin: &Path) -> Result<()> {
    fs::create_dir(bin)?;
    for name in LINKS {
        symlink(binary(), bin.join(name))?;
    }
    for name in TOOLS {
        ensure!(tool(name).exists(), "{name} is missing: run `make tools`");
        symlink(tool(name), bin.join(name))?;
    }
    if let Some(kcp) = env::var_os("KCP_BIN") {
        symlink(kcp, bin.join("kcp"))?;
    }
    // kubelogin opens the browser with xdg-open on Linux, and with open on macOS.
    for path in [bin.join("xdg-open"), bin.join("open")] {
        fs::write(&path, BROWSER)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

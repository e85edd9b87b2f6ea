//! Starts, finds and stops the detached processes of a slot.
//!
//! A small launcher in this binary takes the slot's lock file and then execs the server. The server
//! inherits the lock and holds it until it exits, for whatever reason. The lock therefore shows
//! whether a slot is running without relying on a pid, even if a roll was interrupted before it
//! could journal the start.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use rustix::io::{Errno, FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, kill_process, setsid};
use serde::{Deserialize, Serialize};

use crate::files;
use crate::layout::SlotDir;
use crate::limits;
use crate::program::{self, FileId};

const FORMAT: &str = "kcp-roll-process";
const VERSION: u64 = 1;
/// The hidden subcommand that locks the slot and execs the server.
pub const COMMAND: &str = "slot-exec";

/// The environment variable for the password of a PostgreSQL store, as in libpq.
pub const STORE_PASSWORD: &str = "PGPASSWORD";
/// Keeps a slot's connection limit below the front's, because only the slot knows each connection's
/// user. It is an environment variable because older versions would reject an unknown flag.
pub const CONNECTIONS_MAX_ENV: &str = "FERROPLANE_MAX_CONNECTIONS";
/// The environment variable that makes a server refuse to start on an empty store.
pub const EXPECT_DATA_ENV: &str = "FERROPLANE_EXPECT_DATA";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error("cannot lock {path}", path = path.display())]
    Lock { path: PathBuf, source: io::Error },
    #[error("cannot run {program}", program = program.display())]
    Run { program: PathBuf, source: io::Error },
    #[error("{what} failed to start{reason}")]
    NotStarted { what: String, reason: String },
    #[error("cannot stop process {pid}")]
    Signal { pid: u32, source: io::Error },
    #[error("{what} was started with pid {pid}, but that pid now belongs to a different process")]
    PidReused { what: String, pid: u32 },
}

/// The role of a process in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    Server,
    /// The store endpoint for a Go kcp.
    Store,
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Store => "store",
        }
    }
}

/// A handle to one of a slot's processes, which may or may not be running.
#[derive(Clone, Debug)]
pub struct Process {
    dir: PathBuf,
    role: Role,
}

/// The on-disk record of the process that holds a slot's lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Record {
    pid: u32,
    /// The process's start time in ticks since boot, used to detect pid reuse.
    start_ticks: u64,
    /// The log offset at which this process's output starts.
    log_begins: u64,
    /// The identity of the binary when the process started.
    program: FileId,
}

impl Process {
    pub fn new(slot: &SlotDir, role: Role) -> Self {
        Self { dir: slot.path().to_owned(), role }
    }

    fn file(&self, suffix: &str) -> PathBuf {
        self.dir.join(format!("{}.{suffix}", self.role.name()))
    }

    pub fn log(&self) -> PathBuf {
        self.file("log")
    }

    fn describe(&self) -> String {
        format!("the {} in {}", self.role.name(), self.dir.display())
    }

    /// Returns whether a process holds the slot's lock.
    pub fn is_running(&self) -> Result<bool, Error> {
        let path = self.file("lock");
        let failed = |source| Error::Lock { path: path.clone(), source };
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(e) => return Err(failed(e)),
        };
        // Use a shared lock, so that concurrent checks do not mistake each other for the server.
        match flock(&file, FlockOperation::NonBlockingLockShared) {
            Ok(()) => Ok(false),
            Err(Errno::WOULDBLOCK) => Ok(true),
            Err(e) => Err(failed(e.into())),
        }
    }

    /// Starts `program` in a new session and returns once it holds the slot's lock. `exec` is the
    /// path of this binary, which implements [`COMMAND`].
    pub fn start(
        &self,
        exec: &Path,
        program: &Path,
        argv: &[String],
        env: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        files::create_private_dir(&self.dir)?;
        files::remove(&self.file("json"))?;
        self.rotate_log()?;
        let mut command = Command::new(exec);
        command.arg(COMMAND).arg(&self.dir).arg(self.role.name()).arg("--").arg(program);
        command.args(argv).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.envs(env);
        let failed = |source| Error::Run { program: program.to_owned(), source };
        let mut child = command.current_dir("/").spawn().map_err(failed)?;
        let deadline = Instant::now() + limits::SPAWN_TIMEOUT;
        loop {
            let exited = child.try_wait().map_err(failed)?.is_some();
            if self.record()?.is_some() && !exited {
                return Ok(());
            }
            if exited || Instant::now() > deadline {
                let reason = self.last_error_suffix();
                return Err(Error::NotStarted { what: self.describe(), reason });
            }
            std::thread::sleep(limits::POLL_INTERVAL);
        }
    }

    /// Rotates an oversized log. It is copied and truncated rather than renamed, because the
    /// process may have it open.
    pub fn rotate_log(&self) -> Result<(), Error> {
        let log = self.log();
        if std::fs::metadata(&log).is_ok_and(|m| m.len() > limits::LOG_BYTES_MAX) {
            let moved = std::fs::copy(&log, self.file("log.old"));
            // Truncate even if the copy failed, because the disk may be full.
            let moved = File::create(&log).and(moved);
            moved.map_err(|source| files::Error::Write { path: log, source })?;
        }
        Ok(())
    }

    fn record(&self) -> Result<Option<Record>, Error> {
        Ok(files::read_document(&self.file("json"), FORMAT, VERSION)?)
    }

    /// Returns the pid if the process is running.
    pub fn pid(&self) -> Result<Option<u32>, Error> {
        if !self.is_running()? {
            return Ok(None);
        }
        Ok(self.record()?.map(|record| record.pid))
    }

    /// Returns a unique ID for this run of the process, if it is running.
    pub fn invocation_id(&self) -> Result<Option<String>, Error> {
        let record = if self.is_running()? { self.record()? } else { None };
        Ok(record.map(|record| format!("{}-{}", record.pid, record.start_ticks)))
    }

    /// Returns a path to the binary that the process is running. This is `path` unless that file
    /// has been replaced since the start.
    pub fn running_binary(&self, path: &Path) -> Result<PathBuf, Error> {
        let record = if self.is_running()? { self.record()? } else { None };
        Ok(record.map_or(path.to_owned(), |r| program::running_binary(r.pid, &r.program, path)))
    }

    /// Sends a signal to the process. Does nothing if it is not running.
    pub fn signal(&self, signal: Signal) -> Result<(), Error> {
        if !self.is_running()? {
            return Ok(());
        }
        let Some(Record { pid, start_ticks, .. }) = self.record()? else { return Ok(()) };
        let Some(target) = i32::try_from(pid).ok().and_then(Pid::from_raw) else {
            return Err(Error::PidReused { what: self.describe(), pid });
        };
        match read_start_ticks(pid) {
            None => return Ok(()),
            Some(ticks) if ticks != start_ticks => {
                return Err(Error::PidReused { what: self.describe(), pid });
            }
            Some(_) => {}
        }
        match kill_process(target, signal) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(e) => Err(Error::Signal { pid, source: e.into() }),
        }
    }

    /// Waits for the process to exit. Returns false on timeout.
    pub fn wait(&self, timeout: Duration) -> Result<bool, Error> {
        let start = Instant::now();
        while self.is_running()? {
            if start.elapsed() > timeout {
                return Ok(false);
            }
            std::thread::sleep(limits::POLL_INTERVAL);
        }
        Ok(true)
    }

    /// Sends SIGTERM, followed by SIGKILL after `timeout`.
    pub fn terminate(&self, timeout: Duration) -> Result<(), Error> {
        self.signal(Signal::TERM)?;
        self.kill_after(timeout)
    }

    /// Sends SIGKILL unless the process exits within `timeout`.
    pub fn kill_after(&self, timeout: Duration) -> Result<(), Error> {
        if self.wait(timeout)? {
            return Ok(());
        }
        self.signal(Signal::KILL)?;
        match self.wait(limits::KILL_TIMEOUT)? {
            true => Ok(()),
            false => {
                let pid = self.pid()?.unwrap_or_default();
                let source = io::Error::other("still running after SIGKILL");
                Err(Error::Signal { pid, source })
            }
        }
    }

    /// Returns the URL from the store endpoint's "Ready at" log line. Uses the last such line,
    /// because restarts append to the log.
    pub fn ready_url(&self) -> Option<String> {
        let text = self.log_tail(self.log_offset()).ok()?;
        let line = text.lines().rev().find_map(|line| line.strip_prefix("Ready at "))?;
        Some(line.split(' ').next()?.to_owned())
    }

    /// Returns the log line that best explains why the process exited, prefixed with ": ". Returns
    /// an empty string if there is none.
    pub fn last_error_suffix(&self) -> String {
        let text = self.log_tail(self.log_offset()).unwrap_or_default();
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        let is_error = |line: &&str| line.starts_with("error: ") || line.starts_with("Error: ");
        let line = lines.iter().rev().find(|line| is_error(line)).or(lines.last());
        // Skip info lines: they do not explain why the process exited.
        let is_info =
            |line: &str| line.strip_prefix('I').is_some_and(|rest| rest.starts_with(['0', '1']));
        let line = line.filter(|line| !is_info(line));
        line.map_or(String::new(), |line| {
            format!(": {}", line.trim_start_matches("error: ").trim_start_matches("Error: "))
        })
    }

    /// Returns the log offset at which the latest process's output starts.
    fn log_offset(&self) -> u64 {
        self.record().ok().flatten().map_or(0, |record| record.log_begins)
    }

    fn log_tail(&self, from: u64) -> io::Result<String> {
        let mut file = File::open(self.log())?;
        let len = file.metadata()?.len();
        file.seek(SeekFrom::Start(from.max(len.saturating_sub(limits::LOG_TAIL_BYTES))))?;
        let mut text = Vec::new();
        file.take(limits::LOG_TAIL_BYTES).read_to_end(&mut text)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }
}

/// Takes the slot's lock, writes the process record, opens the log and execs `program`. Only
/// returns on failure.
pub fn exec(dir: &Path, role: &str, program: &Path, argv: &[String]) -> io::Error {
    let role = match role {
        "server" => Role::Server,
        "store" => Role::Store,
        _ => return io::ErrorKind::InvalidInput.into(),
    };
    let process = Process { dir: dir.to_owned(), role };
    lock_and_exec(&process, program, argv).unwrap_or_else(|error| error)
}

fn lock_and_exec(process: &Process, program: &Path, argv: &[String]) -> io::Result<io::Error> {
    let mut options = File::options();
    let lock = options.write(true).create(true).truncate(false).mode(0o600);
    let lock = lock.open(process.file("lock"))?;
    let start = Instant::now();
    // Retry, because `Process::is_running` briefly holds the lock.
    while let Err(e) = flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        if start.elapsed() > limits::READYZ_TIMEOUT {
            return Err(e.into());
        }
        std::thread::sleep(limits::POLL_INTERVAL);
    }
    fcntl_setfd(&lock, FdFlags::empty())?;
    // Detach from the roll's terminal.
    let _ = setsid();
    let log = File::options().append(true).create(true).mode(0o600).open(process.log())?;
    let pid = std::process::id();
    let start_ticks = read_start_ticks(pid).ok_or(io::ErrorKind::NotFound)?;
    let (log_begins, id) = (log.metadata()?.len(), FileId::of(program)?);
    let record = Record { pid, start_ticks, log_begins, program: id };
    files::write_document(&process.file("json"), FORMAT, VERSION, &record)
        .map_err(io::Error::other)?;
    let mut error_log = log.try_clone()?;
    let error = Command::new(program)
        .args(argv)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .exec();
    let message = format!("error: cannot run {}: {error}\n", program.display());
    io::Write::write_all(&mut error_log, message.as_bytes())?;
    drop(lock);
    Ok(error)
}

/// Returns a process's start time in clock ticks since boot (`proc(5)`, field 22 of `stat`).
fn read_start_ticks(pid: u32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name, in parentheses, may have spaces and parentheses.
    let (_, after) = stat.rsplit_once(')')?;
    after.split_ascii_whitespace().nth(19)?.parse().ok()
}

#[cfg(test)]
mod tests;

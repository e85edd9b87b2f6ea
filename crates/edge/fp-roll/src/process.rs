//! What runs in a slot: started detached, found again, ended.
//!
//! A process holds a lock file of its slot from before it is the server until it ends, however it
//! ends: the lock is taken by a short piece of this program, which then becomes the server. So
//! whether a slot runs is known without trusting a pid, and a roll that was cut off between the
//! start and its note finds what it has started.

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
use crate::layout::SlotFolder;
use crate::limits;
use crate::program::{self, FileId};

const FORMAT: &str = "kcp-roll-process";
const VERSION: u64 = 1;
/// The hidden command that becomes the server.
pub const COMMAND: &str = "slot-exec";

/// The variable with the password of a PostgreSQL store, as in libpq.
pub const STORE_PASSWORD: &str = "PGPASSWORD";
/// Keeps a slot's connection limit below the front's, because only the slot knows each connection's
/// user. It is an environment variable because older versions would reject an unknown flag.
pub const MAX_CONNECTIONS: &str = "FERROPLANE_MAX_CONNECTIONS";
/// The variable that makes a server refuse an empty store.
pub const EXPECT_DATA: &str = "FERROPLANE_EXPECT_DATA";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error("lock {path}", path = path.display())]
    Lock { path: PathBuf, source: io::Error },
    #[error("run {program}", program = program.display())]
    Run { program: PathBuf, source: io::Error },
    #[error("{what} does not start{reason}")]
    NotStarted { what: String, reason: String },
    #[error("signal process {pid}")]
    Signal { pid: u32, source: io::Error },
    #[error("{what} runs as process {pid}, which is not the one that was started")]
    Other { what: String, pid: u32 },
}

/// What a slot can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    Server,
    /// The endpoint of the store that a Go kcp uses.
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

/// One process of a slot, whether it runs or not.
#[derive(Clone, Debug)]
pub struct Process {
    folder: PathBuf,
    role: Role,
}

/// The process that holds a slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Record {
    pid: u32,
    /// Of the process, in ticks since the host started: a pid may be given again.
    start_ticks: u64,
    /// Bytes of the log that are of earlier processes.
    log_begins: u64,
    /// The program, as it was at the start.
    program: FileId,
}

impl Process {
    pub fn new(slot: &SlotFolder, role: Role) -> Self {
        Self { folder: slot.path().to_owned(), role }
    }

    fn file(&self, suffix: &str) -> PathBuf {
        self.folder.join(format!("{}.{suffix}", self.role.name()))
    }

    pub fn log(&self) -> PathBuf {
        self.file("log")
    }

    fn shown(&self) -> String {
        format!("{} of {}", self.role.name(), self.folder.display())
    }

    /// Whether a process holds the slot.
    pub fn runs(&self) -> Result<bool, Error> {
        let path = self.file("lock");
        let failed = |source| Error::Lock { path: path.clone(), source };
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(e) => return Err(failed(e)),
        };
        // Shared, so that two who check at once do not take each other for the server.
        match flock(&file, FlockOperation::NonBlockingLockShared) {
            Ok(()) => Ok(false),
            Err(Errno::WOULDBLOCK) => Ok(true),
            Err(e) => Err(failed(e.into())),
        }
    }

    /// Starts `program` in the slot, in a session of its own, and returns when it holds the slot.
    /// `exec` is this program, which knows [`COMMAND`].
    pub fn start(
        &self,
        exec: &Path,
        program: &Path,
        argv: &[String],
        env: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        files::make_folder(&self.folder)?;
        files::remove(&self.file("json"))?;
        self.rotate_log()?;
        let mut command = Command::new(exec);
        command.arg(COMMAND).arg(&self.folder).arg(self.role.name()).arg("--").arg(program);
        command.args(argv).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.envs(env);
        let failed = |source| Error::Run { program: program.to_owned(), source };
        let mut child = command.current_dir("/").spawn().map_err(failed)?;
        let deadline = Instant::now() + limits::SPAWN_TIMEOUT;
        loop {
            let ended = child.try_wait().map_err(failed)?.is_some();
            if self.record()?.is_some() && !ended {
                return Ok(());
            }
            if ended || Instant::now() > deadline {
                let reason = self.last_words();
                return Err(Error::NotStarted { what: self.shown(), reason });
            }
            std::thread::sleep(limits::POLL);
        }
    }

    /// Copies and truncates a long log, because the process may have it open.
    pub fn rotate_log(&self) -> Result<(), Error> {
        let log = self.log();
        if std::fs::metadata(&log).is_ok_and(|m| m.len() > limits::LOG_BYTES_MAX) {
            let moved = std::fs::copy(&log, self.file("log.old"));
            // On a full disk the copy fails, and truncating matters most.
            let moved = File::create(&log).and(moved);
            moved.map_err(|source| files::Error::Write { path: log, source })?;
        }
        Ok(())
    }

    fn record(&self) -> Result<Option<Record>, Error> {
        Ok(files::read_document(&self.file("json"), FORMAT, VERSION)?)
    }

    /// The process, if one holds the slot.
    pub fn pid(&self) -> Result<Option<u32>, Error> {
        if !self.runs()? {
            return Ok(None);
        }
        Ok(self.record()?.map(|record| record.pid))
    }

    /// Identifies this run of the process, if it runs.
    pub fn invocation_id(&self) -> Result<Option<String>, Error> {
        let record = if self.runs()? { self.record()? } else { None };
        Ok(record.map(|record| format!("{}-{}", record.pid, record.start_ticks)))
    }

    /// Where the program is that the process runs, which was started from `path`.
    pub fn program(&self, path: &Path) -> Result<PathBuf, Error> {
        let record = if self.runs()? { self.record()? } else { None };
        Ok(record.map_or(path.to_owned(), |r| program::of_process(r.pid, &r.program, path)))
    }

    /// Sends a signal to the process that holds the slot; without one it does nothing.
    pub fn signal(&self, signal: Signal) -> Result<(), Error> {
        if !self.runs()? {
            return Ok(());
        }
        let Some(Record { pid, start_ticks, .. }) = self.record()? else { return Ok(()) };
        let Some(target) = i32::try_from(pid).ok().and_then(Pid::from_raw) else {
            return Err(Error::Other { what: self.shown(), pid });
        };
        match start_of(pid) {
            None => return Ok(()),
            Some(ticks) if ticks != start_ticks => {
                return Err(Error::Other { what: self.shown(), pid });
            }
            Some(_) => {}
        }
        match kill_process(target, signal) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(e) => Err(Error::Signal { pid, source: e.into() }),
        }
    }

    /// Waits until the process has ended. Returns false if the time runs out first.
    pub fn wait(&self, at_most: Duration) -> Result<bool, Error> {
        let began = Instant::now();
        while self.runs()? {
            if began.elapsed() > at_most {
                return Ok(false);
            }
            std::thread::sleep(limits::POLL);
        }
        Ok(true)
    }

    /// SIGTERM, and after `patience` SIGKILL.
    pub fn end(&self, patience: Duration) -> Result<(), Error> {
        self.signal(Signal::TERM)?;
        self.kill_after(patience)
    }

    /// SIGKILL, unless it ends within `patience`.
    pub fn kill_after(&self, patience: Duration) -> Result<(), Error> {
        if self.wait(patience)? {
            return Ok(());
        }
        self.signal(Signal::KILL)?;
        match self.wait(limits::KILL_TIMEOUT)? {
            true => Ok(()),
            false => {
                let pid = self.pid()?.unwrap_or_default();
                let source = io::Error::other("it does not end");
                Err(Error::Signal { pid, source })
            }
        }
    }

    /// Where the store's endpoint says in its log that it serves; the last line that says so
    /// counts, because the log goes on over restarts.
    pub fn says_ready_at(&self) -> Option<String> {
        let text = self.log_tail(self.log_begins()).ok()?;
        let line = text.lines().rev().find_map(|line| line.strip_prefix("Ready at "))?;
        Some(line.split(' ').next()?.to_owned())
    }

    /// The last line of the log that says why, after a colon and a space; or nothing.
    pub fn last_words(&self) -> String {
        let text = self.log_tail(self.log_begins()).unwrap_or_default();
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        let words = |line: &&str| line.starts_with("error: ") || line.starts_with("Error: ");
        let line = lines.iter().rev().find(|line| words(line)).or(lines.last());
        // Skip info lines: they do not explain why the process exited.
        let is_info =
            |line: &str| line.strip_prefix('I').is_some_and(|rest| rest.starts_with(['0', '1']));
        let line = line.filter(|line| !is_info(line));
        line.map_or(String::new(), |line| {
            format!(": {}", line.trim_start_matches("error: ").trim_start_matches("Error: "))
        })
    }

    /// Where the log of the newest process begins.
    fn log_begins(&self) -> u64 {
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

/// Becomes a slot's process: takes its lock, notes it down, opens its log, and executes `program`.
/// Returns only why it did not.
pub fn exec(folder: &Path, role: &str, program: &Path, argv: &[String]) -> io::Error {
    let role = match role {
        "server" => Role::Server,
        "store" => Role::Store,
        _ => return io::ErrorKind::InvalidInput.into(),
    };
    let process = Process { folder: folder.to_owned(), role };
    become_process(&process, program, argv).unwrap_or_else(|error| error)
}

fn become_process(process: &Process, program: &Path, argv: &[String]) -> io::Result<io::Error> {
    let mut options = File::options();
    let lock = options.write(true).create(true).truncate(false).mode(0o600);
    let lock = lock.open(process.file("lock"))?;
    let began = Instant::now();
    // Whoever looks whether the slot runs holds the lock for a moment.
    while let Err(e) = flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        if began.elapsed() > limits::READYZ_TIMEOUT {
            return Err(e.into());
        }
        std::thread::sleep(limits::POLL);
    }
    fcntl_setfd(&lock, FdFlags::empty())?;
    // The terminal of the roll is not the server's.
    let _ = setsid();
    let log = File::options().append(true).create(true).mode(0o600).open(process.log())?;
    let pid = std::process::id();
    let start_ticks = start_of(pid).ok_or(io::ErrorKind::NotFound)?;
    let (log_begins, id) = (log.metadata()?.len(), FileId::of(program)?);
    let record = Record { pid, start_ticks, log_begins, program: id };
    files::write_document(&process.file("json"), FORMAT, VERSION, &record)
        .map_err(io::Error::other)?;
    let mut words = log.try_clone()?;
    let error = Command::new(program)
        .args(argv)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .exec();
    let told = format!("error: run {}: {error}\n", program.display());
    io::Write::write_all(&mut words, told.as_bytes())?;
    drop(lock);
    Ok(error)
}

/// When a process started, in clock ticks since the host did (`proc(5)`, field 22 of `stat`).
fn start_of(pid: u32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name, in parentheses, may have spaces and parentheses.
    let (_, after) = stat.rsplit_once(')')?;
    after.split_ascii_whitespace().nth(19)?.parse().ok()
}

#[cfg(test)]
mod tests;

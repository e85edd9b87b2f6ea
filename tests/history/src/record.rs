//! Records a history as it happens, one line at a time.

use std::fmt::Display;
use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

/// Returns the machine's monotonic clock in microseconds. It is the same in all processes.
pub fn monotonic_us() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000 + now.tv_nsec / 1_000
}

pub struct Recorder {
    start_us: i64,
    next_id: AtomicU64,
    out: Mutex<Box<dyn Write + Send>>,
}

impl Recorder {
    /// Creates a recorder that writes to `out`. Times are relative to `start_us`, and ids start at
    /// `first_id`.
    pub fn new(out: Box<dyn Write + Send>, start_us: i64, first_id: u64) -> Self {
        Self { start_us, next_id: AtomicU64::new(first_id), out: Mutex::new(out) }
    }

    pub fn start_us(&self) -> i64 {
        self.start_us
    }

    fn line(&self, us: i64, text: impl Display) {
        let line = format!("{us} {text}\n");
        // Use a single write so that a killed process leaves only complete lines. Ignore errors,
        // since the reader may have exited.
        let _ = self.out.lock().write_all(line.as_bytes());
    }

    fn now_us(&self) -> i64 {
        monotonic_us() - self.start_us
    }

    /// Records the start of a call or watch and returns its id. `verb` is `call`, `final` or
    /// `watch`.
    pub fn begin(&self, verb: &str, text: impl Display) -> u64 {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.line(self.now_us(), format_args!("{verb} {id} {text}"));
        id
    }

    /// Records a later entry for `id`: a response (`back`), a batch (`told`) or the end of a watch
    /// (`end`).
    pub fn append(&self, verb: &str, id: u64, text: impl Display) {
        self.line(self.now_us(), format_args!("{verb} {id} {text}"));
    }

    /// Records the start (`away`) or end (`ready`) of an outage, or the renewal of all leases
    /// (`renewed`).
    pub fn mark(&self, verb: &str) {
        self.line(self.now_us(), verb);
    }

    /// Copies a line from another recorder with the same start time.
    pub fn copy(&self, line: &str) {
        let _ = self.out.lock().write_all(format!("{line}\n").as_bytes());
    }
}

/// A shared in-memory buffer for a recorder's output.
#[derive(Clone, Default)]
pub struct SharedBuffer(std::sync::Arc<Mutex<Vec<u8>>>);

impl SharedBuffer {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock()).into_owned()
    }
}

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

//! Buffers events and writes them to a backend from a background task.
//!
//! All modes use the buffer. In the blocking modes, concurrent requests wait for the same write.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec, register_int_counter_vec};
use tokio::sync::{Notify, SetOnce};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::error;

/// Above this size, events are buffered without their objects. At twice this size, the buffer is
/// full.
const BUFFER_BYTES: usize = 64 << 20;
/// Expendable events are dropped once `1 / EXPENDABLE_FACTOR` of the buffer is in use.
const EXPENDABLE_FACTOR: usize = 4;
/// The capacity that an emptied buffer keeps.
const RETAINED_CAPACITY_BYTES: usize = 1 << 20;
/// How long a blocking sink may hold an event that no request waits for.
const LINGER: Duration = Duration::from_millis(10);
/// A sink is busy while it writes at least this many events per window.
const BUSY_EVENTS: usize = 2_000;
const BUSY_WINDOW: Duration = Duration::from_secs(1);
/// How often lost events are logged.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

static LOST: LazyLock<IntCounterVec> = LazyLock::new(|| {
    register_int_counter_vec!(
        "apiserver_audit_error_total",
        "Audit events that were lost.",
        &["plugin"]
    )
    .expect("a valid metric")
});

/// A destination for events.
#[async_trait]
pub trait Backend: Send + 'static {
    /// Writes events. Each is one line of JSON.
    async fn write(&mut self, lines: &[u8]) -> std::io::Result<()>;
}

#[derive(Clone, Copy, Debug)]
pub struct Config {
    pub mode: Mode,
    /// Larger events lose their request and response objects.
    pub event_bytes_max: usize,
    /// Larger batches are split.
    pub batch_bytes_max: usize,
}

#[derive(Clone, Copy, Debug)]
pub enum Mode {
    /// A response waits until its event has been written.
    Blocking,
    /// Like `Blocking`, but a request also fails if its first event cannot be written.
    BlockingStrict,
    Batch(Batching),
}

#[derive(Clone, Copy, Debug)]
pub struct Batching {
    /// The maximum number of buffered events. Further events are dropped.
    pub buffer_size: usize,
    pub max_size: usize,
    pub max_wait: Duration,
    /// The mean time between batches; zero if they are not throttled.
    pub throttle_interval: Duration,
    pub throttle_burst: u32,
}

pub struct Sink {
    shared: Arc<Shared>,
    writer: JoinHandle<()>,
}

/// Refers to the write that will contain an event.
pub(crate) struct Ticket {
    /// The request must not continue without the event.
    pub(crate) is_required: bool,
    shared: Arc<Shared>,
    is_written: Arc<SetOnce<bool>>,
}

struct Shared {
    name: &'static str,
    config: Config,
    buffer: Mutex<Buffer>,
    changed: Notify,
    lost: IntCounter,
    busy_until: Mutex<Instant>,
    last_logged: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Buffer {
    lines: Vec<u8>,
    /// The end offset of each line.
    ends: Vec<usize>,
    is_due: bool,
    is_written: Arc<SetOnce<bool>>,
}

impl Sink {
    /// `name` identifies the backend in logs and metrics.
    pub fn start(name: &'static str, config: Config, backend: Box<dyn Backend>) -> Self {
        let shared = Arc::new(Shared {
            name,
            config,
            buffer: Mutex::default(),
            changed: Notify::new(),
            lost: LOST.with_label_values(&[name]),
            busy_until: Mutex::new(Instant::now()),
            last_logged: Mutex::default(),
        });
        Self { writer: tokio::spawn(shared.clone().write_batches(backend)), shared }
    }

    pub(crate) fn is_strict(&self) -> bool {
        matches!(self.shared.config.mode, Mode::BlockingStrict)
    }

    /// Buffers the event that `encode` appends, with or without its objects. Returns a ticket in
    /// the blocking modes.
    pub(crate) fn submit(
        &self,
        is_expendable: bool,
        encode: impl Fn(&mut Vec<u8>, bool),
    ) -> Option<Ticket> {
        let (shared, batching) = (&self.shared, self.shared.batching());
        let blocks = !matches!(shared.config.mode, Mode::Batch(_));
        let buffer = &mut *shared.buffer.lock();
        let start = buffer.lines.len();
        let factor = if is_expendable { EXPENDABLE_FACTOR } else { 1 };
        if factor * buffer.ends.len() >= batching.buffer_size || factor * start >= 2 * BUFFER_BYTES
        {
            shared.report_lost(1, &"the buffer is full");
            return blocks
                .then(|| Ticket { is_required: true, ..self.ticket(Arc::new(false.into())) });
        }
        encode(&mut buffer.lines, start < BUFFER_BYTES);
        if buffer.lines.len() - start > shared.config.event_bytes_max {
            buffer.lines.truncate(start);
            encode(&mut buffer.lines, false);
        }
        buffer.ends.push(buffer.lines.len());
        buffer.is_due |= buffer.ends.len() >= batching.max_size || start >= BUFFER_BYTES / 4;
        if start == 0 || buffer.is_due {
            shared.changed.notify_one();
        }
        blocks.then(|| self.ticket(buffer.is_written.clone()))
    }

    pub(crate) async fn flush(&self) {
        let is_written = self.shared.buffer.lock().is_written.clone();
        self.ticket(is_written).wait().await;
    }

    fn ticket(&self, is_written: Arc<SetOnce<bool>>) -> Ticket {
        Ticket { is_required: self.is_strict(), shared: self.shared.clone(), is_written }
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.writer.abort();
    }
}

impl Ticket {
    pub(crate) fn is_sink_busy(&self) -> bool {
        Instant::now() < *self.shared.busy_until.lock()
    }

    /// Waits for the write. Returns whether it has succeeded.
    pub(crate) async fn wait(&self) -> bool {
        if !std::mem::replace(&mut self.shared.buffer.lock().is_due, true) {
            self.shared.changed.notify_one();
        }
        *self.is_written.wait().await
    }
}

impl Shared {
    fn batching(&self) -> Batching {
        match self.config.mode {
            Mode::Batch(batching) => batching,
            Mode::Blocking | Mode::BlockingStrict => Batching {
                buffer_size: usize::MAX,
                max_size: usize::MAX,
                max_wait: LINGER,
                throttle_interval: Duration::ZERO,
                throttle_burst: 0,
            },
        }
    }

    async fn write_batches(self: Arc<Self>, mut backend: Box<dyn Backend>) {
        let Batching { max_size, max_wait, throttle_interval, throttle_burst, .. } =
            self.batching();
        let mut taken = Buffer::default();
        // Implements a token bucket. Each batch advances this time by one interval.
        let mut paid_until = Instant::now();
        let (mut n_counted, mut counted_since) = (0, Instant::now());
        loop {
            self.wait_until(|buffer| buffer.is_due || !buffer.ends.is_empty()).await;
            let _ = timeout(max_wait, self.wait_until(|buffer| buffer.is_due)).await;
            // Let the requests that are ready to run join this write.
            yield_now().await;
            std::mem::swap(&mut taken, &mut *self.buffer.lock());
            let mut is_written = true;
            for (lines, n_events) in taken.batches(max_size, self.config.batch_bytes_max) {
                if !throttle_interval.is_zero() {
                    paid_until = paid_until.max(Instant::now()) + throttle_interval;
                    if let Some(allowed) =
                        paid_until.checked_sub(throttle_interval * throttle_burst)
                    {
                        sleep_until(allowed).await;
                    }
                }
                if let Err(error) = backend.write(lines).await {
                    self.report_lost(n_events, &error);
                    is_written = false;
                }
            }
            n_counted += taken.ends.len();
            if n_counted >= BUSY_EVENTS {
                if counted_since.elapsed() < BUSY_WINDOW {
                    *self.busy_until.lock() = Instant::now() + BUSY_WINDOW;
                }
                (n_counted, counted_since) = (0, Instant::now());
            }
            taken.finish(is_written);
        }
    }

    async fn wait_until(&self, predicate: impl Fn(&Buffer) -> bool) {
        while !predicate(&self.buffer.lock()) {
            self.changed.notified().await;
        }
    }

    fn report_lost(&self, n_events: usize, error: &dyn std::fmt::Display) {
        self.lost.inc_by(n_events as u64);
        let mut last = self.last_logged.lock();
        if last.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *last = Some(Instant::now());
            error!(backend = self.name, total = self.lost.get(), %error, "audit events were lost");
        }
    }
}

impl Buffer {
    /// Splits the lines into batches and counts the events in each.
    fn batches(&self, n_max: usize, bytes_max: usize) -> impl Iterator<Item = (&[u8], usize)> {
        let (mut start, mut ends) = (0, &self.ends[..]);
        std::iter::from_fn(move || {
            let n = ends.partition_point(|end| end - start <= bytes_max).min(n_max).max(1);
            let lines = &self.lines[start..*ends.get(n - 1)?];
            (start, ends) = (start + lines.len(), &ends[n..]);
            Some((lines, n))
        })
    }

    /// Wakes the waiting requests and clears the buffer for reuse.
    fn finish(&mut self, is_written: bool) {
        let _ = std::mem::take(&mut self.is_written).set(is_written);
        self.lines.clear();
        self.lines.shrink_to(RETAINED_CAPACITY_BYTES);
        self.ends.clear();
        self.is_due = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Recorder(Instant, Arc<Mutex<Vec<String>>>);

    #[async_trait]
    impl Backend for Recorder {
        async fn write(&mut self, lines: &[u8]) -> std::io::Result<()> {
            let batch =
                format!("{}s:{}", self.0.elapsed().as_secs(), String::from_utf8_lossy(lines));
            self.1.lock().push(batch);
            Ok(())
        }
    }

    /// Submits the words as events, and checks which batches arrive when.
    async fn check(events: &str, want: &str) {
        let mode = Mode::Batch(Batching {
            buffer_size: 5,
            max_size: 2,
            max_wait: Duration::from_secs(30),
            throttle_interval: Duration::from_secs(1),
            throttle_burst: 2,
        });
        let batches = Arc::<Mutex<Vec<String>>>::default();
        let config = Config { mode, event_bytes_max: 4, batch_bytes_max: 5 };
        let sink = Sink::start("test", config, Box::new(Recorder(Instant::now(), batches.clone())));
        for event in events.split(' ') {
            sink.submit(event == "x", |out, is_whole| {
                out.extend(if is_whole { event } else { "-" }.bytes())
            });
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(batches.lock().join(" "), want);
    }

    #[tokio::test(start_paused = true)]
    async fn batches_follow_their_limits() {
        check("a", "30s:a").await;
        check("a b c d e dropped", "0s:ab 0s:cd 1s:e").await;
        check("a x x b", "0s:ax 0s:b").await;
        check("aaa bbb", "0s:aaa 0s:bbb").await;
        check("a toolong", "0s:a-").await;
    }
}

//! Log output in Kubernetes' formats: klog text or JSON lines.

use std::fmt::Write as _;
use std::io::Write as _;
use std::sync::LazyLock;

use opentelemetry_sdk::trace::SdkTracer;
use parking_lot::Mutex;
use serde_json::{Map, Value};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

/// The log format and verbosity.
pub struct Config {
    pub json: bool,
    /// The `-v` level. 0 and 1 log warnings, 2 adds info, 3 all requests, 4 and 5 debug messages,
    /// and higher levels log everything.
    pub verbosity: u8,
    /// Only log warnings. Used on an interactive terminal, unless `-v` is set.
    pub quiet: bool,
}

/// Installs the global logger. Must only be called once.
pub fn init(config: &Config) {
    init_with_tracer(config, None);
}

/// Like [`init`], but also sends spans to a tracer. Without a tracer, no spans are created.
pub fn init_with_tracer(config: &Config, tracer: Option<SdkTracer>) {
    let max_level = match config.verbosity {
        _ if config.quiet => Level::WARN,
        0 | 1 => Level::WARN,
        2 | 3 => Level::INFO,
        4 | 5 => Level::DEBUG,
        _ => Level::TRACE,
    };
    let layer = LogLayer {
        json: config.json,
        max_level,
        all_requests: config.verbosity >= 3,
        spans: tracer.is_some(),
    };
    let spans = tracer.map(|tracer| {
        tracing_opentelemetry::layer().with_tracer(tracer).with_location(false).with_threads(false)
    });
    tracing_subscriber::registry().with(spans).with(layer).init();
}

/// The buffer size above which buffering stops and the lines are printed.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// The lines logged during startup, or `None` if output is not being buffered.
static BUFFER: LazyLock<Mutex<Option<Vec<u8>>>> = LazyLock::new(Mutex::default);

/// Buffers log lines until [`stop_buffering`] or [`discard_buffer`] is called, so that a failed
/// start only prints its error.
pub fn start_buffering() {
    BUFFER.lock().get_or_insert_default();
}

/// Prints the buffered lines. Later lines are printed immediately.
pub fn stop_buffering() {
    let buffer = BUFFER.lock().take();
    if let Some(lines) = buffer {
        print(&lines);
    }
}

/// Drops the buffered lines and stops buffering.
pub fn discard_buffer() {
    *BUFFER.lock() = None;
}

/// Buffers or prints a line.
fn emit(line: &[u8]) {
    let mut buffer = BUFFER.lock();
    match buffer.as_mut() {
        Some(lines) => {
            lines.extend_from_slice(line);
            if lines.len() > BUFFER_BYTES_MAX {
                print(&buffer.take().unwrap_or_default());
            }
        }
        None => print(line),
    }
}

/// Writes to stderr. Errors are ignored, because there is nowhere to report them.
fn print(lines: &[u8]) {
    let _ = std::io::stderr().lock().write_all(lines);
}

struct LogLayer {
    json: bool,
    max_level: Level,
    all_requests: bool,
    spans: bool,
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn enabled(&self, metadata: &tracing::Metadata<'_>, _: Context<'_, S>) -> bool {
        // Dependencies are noisy at INFO and below, so only log their warnings.
        let is_own_crate =
            metadata.target().starts_with("fp_") || metadata.target().starts_with("ferroplane");
        if metadata.is_span() {
            return is_own_crate && self.spans;
        }
        if metadata.target() == fp_verbs::ALL_REQUESTS {
            return self.all_requests;
        }
        *metadata.level()
            <= if is_own_crate { self.max_level } else { self.max_level.min(Level::WARN) }
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let line = if self.json { json_line(event, fields) } else { text_line(event, fields) };
        emit(line.as_bytes());
    }
}

#[derive(Default)]
struct Fields {
    message: String,
    others: Vec<(&'static str, Value)>,
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        let text = format!("{value:?}");
        match field.name() {
            "message" => self.message = text,
            name => self.others.push((name, text.into())),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => value.clone_into(&mut self.message),
            name => self.others.push((name, value.into())),
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.others.push((field.name(), value.into()));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.others.push((field.name(), value.into()));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.others.push((field.name(), value.into()));
    }
}

/// `I1129 23:02:03.123456    1234 start.rs:12] "message" key="value"`.
fn text_line(event: &Event<'_>, fields: Fields) -> String {
    let meta = event.metadata();
    let letter = match *meta.level() {
        Level::ERROR => 'E',
        Level::WARN => 'W',
        _ => 'I',
    };
    let time_format =
        format_description!("[month][day] [hour]:[minute]:[second].[subsecond digits:6]");
    let now = OffsetDateTime::now_utc().format(time_format).unwrap_or_default();
    let file = meta.file().and_then(|f| f.rsplit('/').next()).unwrap_or("");
    let (pid, line) = (std::process::id(), meta.line().unwrap_or(0));
    let mut out = format!("{letter}{now} {pid:>7} {file}:{line}] {:?}", fields.message);
    for (key, value) in &fields.others {
        let _ = write!(out, " {key}={value}");
    }
    out.push('\n');
    out
}

/// `{"ts":...,"level":...,"logger":...,"msg":...,...}`.
fn json_line(event: &Event<'_>, fields: Fields) -> String {
    let meta = event.metadata();
    let mut out = Map::new();
    out.insert("ts".into(), OffsetDateTime::now_utc().format(&Rfc3339).unwrap_or_default().into());
    out.insert("level".into(), meta.level().as_str().to_ascii_lowercase().into());
    out.insert("logger".into(), meta.target().into());
    out.insert("msg".into(), fields.message.into());
    for (key, value) in fields.others {
        out.insert(key.into(), value);
    }
    let mut line = Value::Object(out).to_string();
    line.push('\n');
    line
}

//! A recorded history: requests, responses and watch events, with their times.
//!
//! Times are microseconds on a single monotonic clock. A history starts with an empty store. Every
//! written value is unique, so a value identifies its write.

mod text;

pub use text::{Parser, format_event, format_request, format_response, parse};

#[derive(Clone, Debug, Default)]
pub struct History {
    pub calls: Vec<Call>,
    pub streams: Vec<Stream>,
    /// The start and end of each outage. Outages may delay expiry by their duration.
    pub outages: Vec<(i64, i64)>,
    /// The times at which all leases were renewed. etcd does this when it becomes the leader.
    pub renewals: Vec<i64>,
}

#[derive(Clone, Debug)]
pub struct Call {
    pub id: u64,
    pub invoked_us: i64,
    /// `None` if the call never returned.
    pub returned_us: Option<i64>,
    pub request: Request,
    pub response: Response,
    /// Whether this call reads the final state, after the traffic has stopped.
    pub is_final: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Txn(Txn),
    Get { key: String, at: i64 },
    List { prefix: String, start_after: Option<String>, limit: usize, at: i64 },
    Count { prefix: String, at: i64 },
    Head,
    Compact { at: i64 },
    Compacted,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    pub compares: Vec<Compare>,
    pub writes: Vec<WriteOp>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compare {
    Absent(String),
    At(String, i64),
    /// No key in `[from, end)` was written after `since`.
    Unchanged {
        from: String,
        end: String,
        since: i64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteOp {
    pub key: String,
    /// The value and the TTL in seconds (0 for none), or `None` for a delete.
    pub put: Option<(String, u32)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: String,
    pub value: String,
    pub revision: i64,
    pub created: i64,
    pub ttl_secs: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// A revision for each write that changed something.
    Committed(Vec<i64>),
    Failed(Vec<Option<Row>>),
    Row(Option<Row>),
    Page {
        rows: Vec<Row>,
        revision: i64,
        more: bool,
    },
    Count(u64),
    Revision(i64),
    Compacted,
    Future,
    /// The request may or may not have been applied.
    Unknown,
    /// The request was definitely not applied.
    Unavailable,
}

#[derive(Clone, Debug)]
pub struct Stream {
    pub id: u64,
    pub prefix: String,
    pub from: i64,
    pub opened_us: i64,
    pub batches: Vec<Batch>,
    pub end: Option<(i64, StreamEnd)>,
}

#[derive(Clone, Debug)]
pub struct Batch {
    pub delivered_us: i64,
    pub events: Vec<Event>,
    pub progress: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    Compacted,
    Unavailable,
    /// The client closed the stream.
    Closed,
    /// The stream delivered nothing although events were pending.
    Stalled,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: ChangeKind,
    pub row: Row,
    pub previous: Option<String>,
    pub previous_revision: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Created,
    Updated,
    Deleted,
}

impl Compare {
    pub fn key(&self) -> Option<&str> {
        match self {
            Self::Absent(key) | Self::At(key, _) => Some(key),
            Self::Unchanged { .. } => None,
        }
    }
}

impl Call {
    pub fn txn(&self) -> Option<&Txn> {
        match &self.request {
            Request::Txn(txn) => Some(txn),
            _ => None,
        }
    }

    /// Returns the time by which the call had completed, or `i64::MAX` if it never returned.
    pub fn completed_us(&self) -> i64 {
        self.returned_us.unwrap_or(i64::MAX)
    }
}

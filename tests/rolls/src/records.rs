//! The records that load clients print, one JSON object per line. `tests/tools/rollclient` uses the
//! same format.

use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// One line of a client's output.
///
/// `at` is a timestamp in microseconds since the Unix epoch, `us` is a duration in microseconds,
/// and `place` names a collection. Zero and empty fields may be omitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "t", rename_all = "lowercase")]
pub enum Record {
    /// The informers have synced.
    Ready,
    /// The client has stopped writing.
    Stopped,
    /// The last line.
    Ended,
    /// A request was skipped because too many were in flight.
    Late {
        at: i64,
    },
    Request(Request),
    /// An informer had no open watch for a period starting at `at`.
    Gap {
        at: i64,
        #[serde(default)]
        us: i64,
        #[serde(default)]
        informer: u32,
    },
    /// An informer listed again after it had synced.
    Relist(Notice),
    /// An informer missed an event.
    Missed(Notice),
    /// An informer received an event twice or out of order.
    Repeated(Notice),
    /// An informer's total number of events, reported at the end.
    Saw {
        #[serde(default)]
        informer: u32,
        place: String,
        #[serde(default)]
        n: u64,
    },
    /// A client's total number of acknowledged writes to a collection, reported at the end.
    Wrote {
        place: String,
        #[serde(default)]
        n: u64,
    },
}

/// The outcome of a request as the application sees it, after any retries by its library.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Request {
    pub at: i64,
    pub us: i64,
    pub verb: String,
    pub place: String,
    /// The error message, or empty on success.
    pub error: String,
    /// Whether this is a failed write that may still have been committed.
    pub unsure: bool,
    /// The number of retries by the library.
    pub retries: u32,
}

/// A problem that an informer detected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notice {
    pub at: i64,
    pub informer: u32,
    pub place: String,
    pub what: String,
}

/// Returns the time in microseconds since the Unix epoch. Wall-clock time is comparable across
/// client processes.
pub fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

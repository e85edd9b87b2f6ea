//! The options that control a graceful shutdown.

use std::time::Duration;

use anyhow::Result;

use crate::flags::{Error, Given};

/// The longest that any step may be asked to take.
const STEP_MAX: Duration = Duration::from_secs(24 * 3600);

/// How the server ends.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ending {
    /// How long everything is served as before, but not ready.
    pub(crate) delay: Duration,
    /// After it, new requests get 429 until those in flight are done.
    pub(crate) send_retry_after: bool,
    /// Over how long watches end; zero: the server's own choice.
    pub(crate) watch_grace: Duration,
    /// How long idle HTTP/1 connections are kept.
    pub(crate) idle_connections: Duration,
}

impl Ending {
    pub fn from_flags(given: &Given<'_>) -> Result<Self, Error> {
        let duration = |flag| match given.duration(flag, Duration::ZERO)? {
            long if long > STEP_MAX => {
                let text = given.set(flag).unwrap_or_default();
                Err(Error::value(flag, text, "is longer than a day"))
            }
            duration => Ok(duration),
        };
        Ok(Self {
            delay: duration("shutdown-delay-duration")?,
            send_retry_after: given.bool("shutdown-send-retry-after", false)?,
            watch_grace: duration("shutdown-watch-termination-grace-period")?,
            idle_connections: duration("shutdown-idle-connections")?,
        })
    }

    /// Whether idle connections are left to their clients. New connections already go to another
    /// server then, so `/readyz` keeps passing on the old ones.
    pub fn leaves_idle_connections(&self) -> bool {
        !self.idle_connections.is_zero()
    }

    /// The longest that what is in flight takes: a request its time, watches theirs.
    pub(crate) fn in_flight_max(&self) -> Duration {
        fp_http::DEADLINE + self.watch_grace
    }
}

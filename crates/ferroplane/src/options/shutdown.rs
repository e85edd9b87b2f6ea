//! The options that control a graceful shutdown.

use std::time::Duration;

use anyhow::Result;

use crate::flags::{Args, Error};

/// The maximum value of each shutdown duration flag.
const STEP_MAX: Duration = Duration::from_secs(24 * 3600);

/// The settings from the `--shutdown-*` flags.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShutdownOptions {
    /// How long to keep serving normally while reporting not ready.
    pub(crate) delay: Duration,
    /// Whether new requests get 429 after the delay, until in-flight requests have finished.
    pub(crate) send_retry_after: bool,
    /// The period over which watches are closed. Zero uses the server's default.
    pub(crate) watch_grace: Duration,
    /// How long idle HTTP/1 connections are kept.
    pub(crate) idle_connections: Duration,
}

impl ShutdownOptions {
    pub fn from_flags(args: &Args<'_>) -> Result<Self, Error> {
        let duration = |flag| match args.duration(flag, Duration::ZERO)? {
            long if long > STEP_MAX => {
                let text = args.non_empty(flag).unwrap_or_default();
                Err(Error::value(flag, text, "is longer than a day"))
            }
            duration => Ok(duration),
        };
        Ok(Self {
            delay: duration("shutdown-delay-duration")?,
            send_retry_after: args.bool("shutdown-send-retry-after", false)?,
            watch_grace: duration("shutdown-watch-termination-grace-period")?,
            idle_connections: duration("shutdown-idle-connections")?,
        })
    }

    /// Returns whether idle connections are left for their clients to close. In that case, new
    /// connections already go to another server, so `/readyz` keeps passing on the old ones.
    pub fn leaves_idle_connections(&self) -> bool {
        !self.idle_connections.is_zero()
    }

    /// Returns the longest time that in-flight requests and watches can take to finish.
    pub(crate) fn in_flight_max(&self) -> Duration {
        fp_http::DEADLINE + self.watch_grace
    }
}

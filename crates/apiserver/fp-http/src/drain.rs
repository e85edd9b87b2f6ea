//! Graceful shutdown. The server first reports itself as not ready, then optionally rejects new
//! requests, and finally closes its watches gradually.
//!
//! Sources: apiserver's `server/genericapiserver.go` (for the order), `filters/with_retry_after.go`
//! and `filters/goaway.go`. apiserver closes all watches simultaneously unless a grace period is
//! set, whereas we always spread them out.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::header::{CONNECTION, RETRY_AFTER, USER_AGENT, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::body::Body;
use crate::response;

/// The rate at which watches are closed if time permits (apiserver's minimum rate). Their clients
/// reconnect to another server at the same rate.
const CLOSES_PER_SEC: f64 = 200.0;
/// The maximum time for closing all watches if no grace period is set.
pub const DEFAULT_GRACE: Duration = Duration::from_secs(1);
/// The minimum lifetime of a watch. If a watch closes within a second without an event, client-go's
/// reflector treats it as broken and relists (`VeryShortWatchError`).
pub const WATCH_AGE_MIN: Duration = Duration::from_secs(1);

const CLOSE: HeaderValue = HeaderValue::from_static("close");
/// Paths that are still served while other requests are rejected.
const EXEMPT_PATHS: [&str; 4] = ["/readyz", "/livez", "/healthz", "/metrics"];

/// The time window over which watches are closed during shutdown.
#[derive(Clone, Copy, Debug)]
pub struct CloseSchedule {
    start: Instant,
    window: Duration,
}

impl CloseSchedule {
    /// Spreads `n_watches` over at most `grace`, or [`DEFAULT_GRACE`] if `grace` is zero.
    pub fn starting_now(n_watches: usize, grace: Duration) -> Self {
        let window_max = if grace.is_zero() { DEFAULT_GRACE } else { grace };
        let window = Duration::from_secs_f64(n_watches as f64 / CLOSES_PER_SEC).min(window_max);
        Self { start: Instant::now(), window }
    }

    /// Returns when to close a watch. `fraction`, from 0 to 1, is its position in the window.
    fn close_time(self, started: Instant, fraction: f64) -> Instant {
        (self.start + self.window.mul_f64(fraction)).max(started + WATCH_AGE_MIN)
    }
}

/// Signals a single watch when it has to close for shutdown.
pub struct WatchShutdown {
    schedule_rx: watch::Receiver<Option<CloseSchedule>>,
    started: Instant,
    /// The watch's position in the window, from 0 to 1.
    fraction: f64,
    close_time: Option<Instant>,
}

impl WatchShutdown {
    /// Waits until the watch has to close. This method is cancel safe.
    pub async fn wait(&mut self) {
        let close_time = match self.close_time {
            Some(close_time) => close_time,
            None => {
                let received = self
                    .schedule_rx
                    .wait_for(Option::is_some)
                    .await
                    .ok()
                    .and_then(|schedule| *schedule);
                // If the server was dropped, this watch is about to be dropped too.
                let Some(schedule) = received else { return std::future::pending().await };
                *self.close_time.insert(schedule.close_time(self.started, self.fraction))
            }
        };
        sleep_until(close_time).await;
    }
}

/// The server's shutdown state.
pub struct Drain {
    has_begun: AtomicBool,
    is_rejecting: AtomicBool,
    schedule_tx: watch::Sender<Option<CloseSchedule>>,
}

impl Default for Drain {
    fn default() -> Self {
        Self {
            has_begun: AtomicBool::new(false),
            is_rejecting: AtomicBool::new(false),
            schedule_tx: watch::channel(None).0,
        }
    }
}

impl Drain {
    pub fn begin(&self) {
        self.has_begun.store(true, Ordering::Release);
    }

    pub fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Acquire)
    }

    pub fn start_rejecting(&self) {
        self.is_rejecting.store(true, Ordering::Release);
    }

    pub fn end_watches(&self, schedule: CloseSchedule) {
        self.schedule_tx.send_if_modified(|current| {
            let first = current.is_none();
            current.get_or_insert(schedule);
            first
        });
    }

    /// Returns the shutdown signal for a new watch. Watches that block their connection close
    /// first.
    pub fn for_watch(&self, head: &Parts) -> WatchShutdown {
        let blocks_connection = head.extensions.get::<fp_net::BlocksConnection>().is_some();
        let fraction = if blocks_connection { 0.0 } else { fastrand::f64() };
        WatchShutdown {
            schedule_rx: self.schedule_tx.subscribe(),
            started: Instant::now(),
            fraction,
            close_time: None,
        }
    }

    /// Returns a 429 response if the request has to be rejected because of shutdown.
    pub fn rejection(&self, head: &Parts) -> Option<Response<Body>> {
        if !self.is_rejecting.load(Ordering::Acquire) || is_exempt(head.uri.path(), &head.headers) {
            return None;
        }
        let message = "The apiserver is shutting down, please try again later.\n";
        let mut response = Response::new(Body::from(bytes::Bytes::from_static(message.as_bytes())));
        *response.status_mut() = http::StatusCode::TOO_MANY_REQUESTS;
        let headers = response.headers_mut();
        headers.insert(http::header::CONTENT_TYPE, response::TEXT);
        headers.insert(X_CONTENT_TYPE_OPTIONS, response::NO_SNIFF);
        headers.insert(RETRY_AFTER, HeaderValue::from_static("5"));
        headers.insert(CONNECTION, CLOSE);
        Some(response)
    }
}

/// Returns whether a request is served even while others are rejected.
fn is_exempt(path: &str, headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).map_or(&b""[..], |agent| agent.as_bytes());
    agent.starts_with(b"kube-apiserver/") || EXEMPT_PATHS.iter().any(|p| path.starts_with(p))
}

/// Sometimes asks an HTTP/2 client to reconnect, so that a load balancer chooses again
/// (`--goaway-chance`). `fp_net` turns the header into a GOAWAY.
pub fn maybe_send_goaway(response: &mut Response<Body>, chance: f64) {
    if chance > 0.0 && fastrand::f64() < chance {
        response.headers_mut().insert(CONNECTION, CLOSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn spreads_close_times_and_respects_minimum_age() {
        let started = Instant::now();
        tokio::time::advance(Duration::from_secs(100)).await;
        let now = Instant::now();
        let close_time = |n, grace, started: Instant, fraction| {
            CloseSchedule::starting_now(n, Duration::from_secs(grace))
                .close_time(started, fraction)
                .duration_since(now)
                .as_millis()
        };
        // ((number of watches, grace in seconds, fraction), close time in milliseconds)
        let table = [
            ((1, 0, 1.0), 5),
            ((100, 0, 0.0), 0),
            ((100, 0, 1.0), 500),
            ((5000, 0, 0.5), 500),
            ((5000, 0, 1.0), 1000),
            ((100, 10, 1.0), 500),
            ((5000, 10, 1.0), 10_000),
            ((1000, 10, 0.5), 2500),
        ];
        for ((n, grace, fraction), want) in table {
            assert_eq!(close_time(n, grace, started, fraction), want, "{n} {grace} {fraction}");
        }
        // A new watch stays open for at least one second.
        assert_eq!(close_time(1, 0, now, 0.0), 1000);
        assert_eq!(close_time(5000, 10, now, 0.05), 1000);
        assert_eq!(close_time(5000, 10, now, 0.5), 5000);
    }

    #[test]
    fn exempts_health_metrics_and_apiserver_requests() {
        let check = |path: &str, agent: &str, want| {
            let mut headers = HeaderMap::new();
            headers.insert(USER_AGENT, agent.parse().unwrap());
            assert_eq!(is_exempt(path, &headers), want, "{path} {agent}");
        };
        check("/api/v1/pods", "kubectl/v1.36", false);
        check("/api/v1/pods", "kube-apiserver/v1.36", true);
        check("/api/v1/pods", "not-kube-apiserver/v1.36", false);
        check("/clusters/root/readyz", "x", false);
        for path in ["/readyz", "/livez/ping", "/healthz", "/metrics"] {
            check(path, "x", true);
        }
    }
}

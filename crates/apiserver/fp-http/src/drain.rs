//! How the server is left: not ready, then perhaps refusing, then its watches end one after
//! another.
//!
//! Source: apiserver's `server/genericapiserver.go` (the order), `filters/with_retry_after.go`,
//! `filters/goaway.go`. Its watches end together unless a grace period is set; ours never do.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::header::{CONNECTION, RETRY_AFTER, USER_AGENT, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::answer;
use crate::body::Body;

/// Watches that end a second when there is no other reason (apiserver's floor): as many begin on
/// another server just then.
const ENDS_PER_SEC: f64 = 200.0;
/// The longest that ending all watches takes when no grace period is set.
pub const WINDOW: Duration = Duration::from_secs(1);
/// No watch ends younger: client-go's reflector takes one that ends within a second without an
/// event for broken, and lists everything again (`VeryShortWatchError`).
pub const WATCH_AGE_MIN: Duration = Duration::from_secs(1);

const CLOSE: HeaderValue = HeaderValue::from_static("close");
/// Paths that are served to the end.
const EXEMPT_PATHS: [&str; 4] = ["/readyz", "/livez", "/healthz", "/metrics"];

/// When the watches of a server that is left end.
#[derive(Clone, Copy, Debug)]
pub struct Leave {
    from: Instant,
    window: Duration,
}

impl Leave {
    /// Of `n_watches`, which may take `grace`; zero: at most [`WINDOW`].
    pub fn now(n_watches: usize, grace: Duration) -> Self {
        let most = if grace.is_zero() { WINDOW } else { grace };
        let window = Duration::from_secs_f64(n_watches as f64 / ENDS_PER_SEC).min(most);
        Self { from: Instant::now(), window }
    }

    /// When a watch ends that began at `began`; `fraction` (0 to 1) chooses its place.
    fn end(self, began: Instant, fraction: f64) -> Instant {
        (self.from + self.window.mul_f64(fraction)).max(began + WATCH_AGE_MIN)
    }
}

/// What ends one watch.
pub struct Leaving {
    told: watch::Receiver<Option<Leave>>,
    began: Instant,
    /// Its place among the watches that end, from 0 to 1.
    fraction: f64,
    end: Option<Instant>,
}

impl Leaving {
    /// Ready when the watch is to end. May be dropped and asked again.
    pub async fn due(&mut self) {
        let end = match self.end {
            Some(end) => end,
            None => {
                let told = self.told.wait_for(Option::is_some).await.ok().and_then(|leave| *leave);
                // Without its server nobody polls it for long.
                let Some(leave) = told else { return std::future::pending().await };
                *self.end.insert(leave.end(self.began, self.fraction))
            }
        };
        sleep_until(end).await;
    }
}

/// How far the leaving has come.
pub struct Drain {
    begun: AtomicBool,
    refusing: AtomicBool,
    leaving: watch::Sender<Option<Leave>>,
}

impl Default for Drain {
    fn default() -> Self {
        Self {
            begun: AtomicBool::new(false),
            refusing: AtomicBool::new(false),
            leaving: watch::channel(None).0,
        }
    }
}

impl Drain {
    pub fn begin(&self) {
        self.begun.store(true, Ordering::Release);
    }

    pub fn begun(&self) -> bool {
        self.begun.load(Ordering::Acquire)
    }

    pub fn refuse(&self) {
        self.refusing.store(true, Ordering::Release);
    }

    pub fn end_watches(&self, leave: Leave) {
        self.leaving.send_if_modified(|told| {
            let first = told.is_none();
            told.get_or_insert(leave);
            first
        });
    }

    /// For a watch that begins now. One that blocks its connection at shutdown ends first.
    pub fn of_watch(&self, head: &Parts) -> Leaving {
        let blocks_connection = head.extensions.get::<fp_net::BlocksConnection>().is_some();
        let fraction = if blocks_connection { 0.0 } else { fastrand::f64() };
        Leaving { told: self.leaving.subscribe(), began: Instant::now(), fraction, end: None }
    }

    /// The answer to a request that comes too late, if it is refused.
    pub fn refusal(&self, head: &Parts) -> Option<Response<Body>> {
        if !self.refusing.load(Ordering::Acquire) || exempt(head.uri.path(), &head.headers) {
            return None;
        }
        let message = "The apiserver is shutting down, please try again later.\n";
        let mut response = Response::new(Body::from(bytes::Bytes::from_static(message.as_bytes())));
        *response.status_mut() = http::StatusCode::TOO_MANY_REQUESTS;
        let headers = response.headers_mut();
        headers.insert(http::header::CONTENT_TYPE, answer::TEXT);
        headers.insert(X_CONTENT_TYPE_OPTIONS, answer::NO_SNIFF);
        headers.insert(RETRY_AFTER, HeaderValue::from_static("5"));
        headers.insert(CONNECTION, CLOSE);
        Some(response)
    }
}

/// Whether a request is served even when others are refused.
fn exempt(path: &str, headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).map_or(&b""[..], |agent| agent.as_bytes());
    agent.starts_with(b"kube-apiserver/") || EXEMPT_PATHS.iter().any(|p| path.starts_with(p))
}

/// Sometimes asks an HTTP/2 client to reconnect, so that a load balancer chooses again
/// (`--goaway-chance`). `fp_net` turns the header into a GOAWAY.
pub fn send_away(response: &mut Response<Body>, chance: f64) {
    if chance > 0.0 && fastrand::f64() < chance {
        response.headers_mut().insert(CONNECTION, CLOSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn watches_end_spread_and_old_enough() {
        let began = Instant::now();
        tokio::time::advance(Duration::from_secs(100)).await;
        let now = Instant::now();
        let end = |n, grace, began: Instant, fraction| {
            Leave::now(n, Duration::from_secs(grace))
                .end(began, fraction)
                .duration_since(now)
                .as_millis()
        };
        // (watches, grace in seconds, place) and when it ends, in milliseconds.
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
            assert_eq!(end(n, grace, began, fraction), want, "{n} {grace} {fraction}");
        }
        // One that has just begun lives for a second.
        assert_eq!(end(1, 0, now, 0.0), 1000);
        assert_eq!(end(5000, 10, now, 0.05), 1000);
        assert_eq!(end(5000, 10, now, 0.5), 5000);
    }

    #[test]
    fn what_is_served_to_the_end() {
        let check = |path: &str, agent: &str, want| {
            let mut headers = HeaderMap::new();
            headers.insert(USER_AGENT, agent.parse().unwrap());
            assert_eq!(exempt(path, &headers), want, "{path} {agent}");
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

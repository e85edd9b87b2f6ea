//! Chooses the moment to send the first GOAWAY on an HTTP/2 connection.
//!
//! If hyper's client reads a GOAWAY just before or after sending a request, it fails the request
//! without retrying. On a busy machine that window can be long. We therefore hold back a response,
//! wait for a pause in requests, and send the GOAWAY ahead of the response. A client that is
//! waiting for a response is unlikely to be sending a request.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::limits;

/// Set once when shutdown starts. The value is the deadline for closing idle HTTP/1 connections.
pub(crate) type ShutdownSignal = watch::Receiver<Option<Instant>>;

/// Lets a connection take part in graceful shutdown.
#[derive(Clone)]
pub(crate) struct ShutdownHandle {
    pub(crate) signal: ShutdownSignal,
    /// Dropped once the connection has sent its GOAWAY. The server waits for all clones to be
    /// dropped.
    pub(crate) goaway_pending: mpsc::Sender<Infallible>,
}

/// Waits for shutdown to start and returns the deadline for idle connections. Never returns if the
/// server was dropped, because its connection tasks are then aborted.
pub(crate) async fn wait_for_shutdown(signal: &mut ShutdownSignal) -> Instant {
    let idle_until = signal.wait_for(Option::is_some).await.ok().and_then(|until| *until);
    match idle_until {
        Some(idle_until) => idle_until,
        None => std::future::pending().await,
    }
}

/// Schedules a connection's first GOAWAY and holds back responses until it is queued.
pub(crate) struct GoawayScheduler {
    signal: ShutdownSignal,
    has_seen_request: AtomicBool,
    /// Notified for every request.
    request_arrived: Notify,
    /// Notified when a response starts waiting for the GOAWAY.
    response_held: Notify,
    goaway_queued: watch::Receiver<bool>,
}

impl GoawayScheduler {
    /// `goaway_queued` must become true once the GOAWAY is the next frame to be sent.
    pub(crate) fn new(signal: ShutdownSignal, goaway_queued: watch::Receiver<bool>) -> Self {
        let (request_arrived, response_held) = (Notify::new(), Notify::new());
        Self {
            signal,
            has_seen_request: AtomicBool::new(false),
            request_arrived,
            response_held,
            goaway_queued,
        }
    }

    pub(crate) fn on_request(&self) {
        self.has_seen_request.store(true, Ordering::Relaxed);
        self.request_arrived.notify_one();
    }

    pub(crate) fn has_seen_request(&self) -> bool {
        self.has_seen_request.load(Ordering::Relaxed)
    }

    /// Delays a response until the GOAWAY is queued, if the server is shutting down or the handler
    /// has requested a close.
    pub(crate) async fn before_response(&self, close_requested: bool) {
        if (close_requested || self.signal.borrow().is_some()) && !*self.goaway_queued.borrow() {
            self.response_held.notify_one();
            // This only fails if the connection has closed, and then hyper drops the response
            // anyway.
            let _ = self.goaway_queued.clone().wait_for(|goaway_queued| *goaway_queued).await;
        }
    }

    /// Waits until the connection needs a GOAWAY, which may be never.
    pub(crate) async fn wait_until_needed(&self) {
        tokio::select! {
            () = self.response_held.notified() => {}
            () = self.wait_for_response_timeout() => {}
        }
    }

    /// Waits for a pause in the client's requests. See [`limits::GOAWAY_PAUSES`].
    pub(crate) async fn wait_for_pause(&self, pauses: &[(Duration, Duration)]) {
        for &(pause, max_wait) in pauses {
            let quiet =
                async { while timeout(pause, self.request_arrived.notified()).await.is_ok() {} };
            if timeout(max_wait, quiet).await.is_ok() {
                return;
            }
        }
    }

    async fn wait_for_response_timeout(&self) {
        wait_for_shutdown(&mut self.signal.clone()).await;
        sleep(limits::GOAWAY_RESPONSE_WAIT).await;
    }
}

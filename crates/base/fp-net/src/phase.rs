//! Tracks the phase of an HTTP/1 connection and enforces a timeout for each phase.
//!
//! hyper has a single timeout that covers both the request headers and the idle time before them.
//! Clients expect the two separate timeouts of Go's `net/http`: headers must arrive quickly once
//! they have started, but an idle connection must stay open until the client closes it. We
//! therefore derive the phase ourselves, from reads and writes ([`crate::stream`]) and from
//! requests and responses ([`crate::connection`]).

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::limits;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionPhase {
    /// The client has not sent anything yet.
    New,
    /// Between two requests.
    Idle,
    /// The request line and headers are being received.
    Head,
    /// A request is being handled. The handler has its own timeouts, so this phase only times out
    /// if the client stops reading.
    Busy,
    /// The response is complete but has not been fully written to the socket.
    Flushing,
}

/// The phase of a connection. Shared by its stream, service and timer, which all run in one task.
pub(crate) struct PhaseTracker(Mutex<State>);

struct State {
    current: ConnectionPhase,
    /// When the phase started, or when the current response chunk started waiting for the client.
    since: Instant,
    /// Whether the input so far ends inside a request head.
    mid_head: bool,
    /// Set during shutdown to the deadline for closing the connection if it is idle.
    idle_until: Option<Instant>,
    /// Whether a response has carried `Connection: close`.
    close_announced: bool,
    /// The number of response bytes that hyper has buffered but not yet written to the socket.
    n_unsent: usize,
    /// Resumes the response body once the buffered bytes have been flushed.
    body_waker: Option<Waker>,
}

impl State {
    fn enter(&mut self, next: ConnectionPhase) {
        (self.current, self.since) = (next, Instant::now());
    }
}

/// Keeps the connection in the `Busy` phase until it is dropped.
pub(crate) struct InFlightGuard(pub Arc<PhaseTracker>);

impl PhaseTracker {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(State {
            current: ConnectionPhase::New,
            since: Instant::now(),
            mid_head: false,
            idle_until: None,
            close_announced: false,
            n_unsent: 0,
            body_waker: None,
        }))
    }

    /// Records a read. `mid_head` is true if the input ends inside a request head.
    pub(crate) fn on_read(&self, mid_head: bool) {
        let mut state = self.0.lock();
        state.mid_head = mid_head;
        if matches!(state.current, ConnectionPhase::New | ConnectionPhase::Idle) {
            state.enter(ConnectionPhase::Head);
        }
    }

    /// Records that all output has been written to the socket.
    pub(crate) fn on_flush(&self) {
        let mut state = self.0.lock();
        state.n_unsent = 0;
        if let Some(body_waker) = state.body_waker.take() {
            body_waker.wake();
        }
        if state.current == ConnectionPhase::Flushing {
            let next = if state.mid_head { ConnectionPhase::Head } else { ConnectionPhase::Idle };
            state.enter(next);
        }
    }

    /// Returns `Ready` if the amount of unsent data is below the limit. Without this, hyper would
    /// buffer up to the maximum header size.
    pub(crate) fn poll_capacity(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.0.lock();
        if state.n_unsent < limits::UNSENT_BYTES_MAX {
            return Poll::Ready(());
        }
        if state.body_waker.replace(cx.waker().clone()).is_none() {
            state.since = Instant::now();
        }
        Poll::Pending
    }

    /// Records that the response body has handed `bytes` more bytes to hyper.
    pub(crate) fn add_unsent(&self, bytes: usize) {
        self.0.lock().n_unsent += bytes;
    }

    pub(crate) fn start_request(self: &Arc<Self>) -> InFlightGuard {
        self.0.lock().enter(ConnectionPhase::Busy);
        InFlightGuard(self.clone())
    }

    /// Closes the connection after the next response, or at `idle_until` if it stays idle.
    pub(crate) fn start_shutdown(&self, idle_until: Instant) {
        self.0.lock().idle_until = Some(idle_until);
    }

    pub(crate) fn is_shutting_down(&self) -> bool {
        self.0.lock().idle_until.is_some()
    }

    pub(crate) fn announce_close(&self) {
        self.0.lock().close_announced = true;
    }

    pub(crate) fn close_announced(&self) -> bool {
        self.0.lock().close_announced
    }

    pub(crate) fn current(&self) -> ConnectionPhase {
        self.0.lock().current
    }

    /// Returns when the current phase times out.
    fn deadline(&self) -> Option<Instant> {
        let state = self.0.lock();
        let (since, idle_until) = (state.since, state.idle_until);
        match (state.current, idle_until) {
            (ConnectionPhase::Busy, _) if state.body_waker.is_none() => None,
            (ConnectionPhase::Head, _) | (ConnectionPhase::New, None) => {
                Some(since + limits::HEADER_TIMEOUT)
            }
            (ConnectionPhase::New, Some(until)) => Some(
                until.max(since + limits::FIRST_REQUEST_GRACE).min(since + limits::HEADER_TIMEOUT),
            ),
            (ConnectionPhase::Idle, Some(until)) => Some(until.min(since + limits::IDLE_TIMEOUT)),
            (ConnectionPhase::Idle | ConnectionPhase::Flushing | ConnectionPhase::Busy, _) => {
                Some(since + limits::IDLE_TIMEOUT)
            }
        }
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.0.lock().enter(ConnectionPhase::Flushing);
    }
}

/// A single timer that enforces all of a connection's timeouts.
pub(crate) struct PhaseTimer {
    sleep: Pin<Box<Sleep>>,
    phase: Arc<PhaseTracker>,
}

impl PhaseTimer {
    pub(crate) fn new(phase: Arc<PhaseTracker>) -> Self {
        let first = Instant::now() + limits::HEADER_TIMEOUT;
        Self { sleep: Box::pin(sleep_until(first)), phase }
    }

    /// Returns `Ready` when the phase has timed out. Must be polled after every phase change.
    ///
    /// To avoid a reset per request, a pending timer is only reset if it would fire too late.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let deadline = self.phase.deadline();
        if let Some(deadline) = deadline
            && deadline < self.sleep.deadline()
        {
            self.sleep.as_mut().reset(deadline);
        }
        while self.sleep.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            match deadline {
                Some(deadline) if deadline <= now => return Poll::Ready(()),
                Some(deadline) => self.sleep.as_mut().reset(deadline),
                None => self.sleep.as_mut().reset(now + limits::IDLE_TIMEOUT),
            }
        }
        Poll::Pending
    }
}

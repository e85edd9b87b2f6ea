//! When the first GOAWAY of an HTTP/2 connection is sent.
//!
//! hyper's client fails a request, and does not send it again, when it reads GOAWAY while it is
//! about to send it or has just done so; a busy machine makes that long. So GOAWAY goes out in
//! front of an answer, when no request has come for a while: who waits for an answer is not about
//! to send.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::limits;

/// Set once, when the server leaves: until when idle HTTP/1 connections are kept.
pub(crate) type Left = watch::Receiver<Option<Instant>>;

/// What a connection knows of the server's leaving.
#[derive(Clone)]
pub(crate) struct Leaving {
    pub(crate) left: Left,
    /// Held until the client of an HTTP/2 connection has been told.
    pub(crate) untold: mpsc::Sender<Infallible>,
}

/// Ready when the server leaves; a server that is gone ends its connections otherwise.
pub(crate) async fn leaves(left: &mut Left) -> Instant {
    let idle_until = left.wait_for(Option::is_some).await.ok().and_then(|until| *until);
    match idle_until {
        Some(idle_until) => idle_until,
        None => std::future::pending().await,
    }
}

/// The first GOAWAY of a connection, and the answers that wait behind it.
pub(crate) struct Farewell {
    left: Left,
    begun: AtomicBool,
    /// A request.
    arrived: Notify,
    /// An answer that is to wait.
    due: Notify,
    said: watch::Receiver<bool>,
}

impl Farewell {
    /// `said` becomes true when GOAWAY is the next thing that is sent.
    pub(crate) fn new(left: Left, said: watch::Receiver<bool>) -> Self {
        let (arrived, due) = (Notify::new(), Notify::new());
        Self { left, begun: AtomicBool::new(false), arrived, due, said }
    }

    /// Takes note of a request.
    pub(crate) fn request(&self) {
        self.begun.store(true, Ordering::Relaxed);
        self.arrived.notify_one();
    }

    /// Whether there has been a request.
    pub(crate) fn begun(&self) -> bool {
        self.begun.load(Ordering::Relaxed)
    }

    /// To be waited for before an answer is sent; `asked` when the handler wants the client to go.
    pub(crate) async fn before(&self, asked: bool) {
        if (asked || self.left.borrow().is_some()) && !*self.said.borrow() {
            self.due.notify_one();
            // An error is the end of the connection, with which hyper drops the answer too.
            let _ = self.said.clone().wait_for(|said| *said).await;
        }
    }

    /// Returns when the client should be sent away, if ever.
    pub(crate) async fn wanted(&self) {
        tokio::select! {
            () = self.due.notified() => {}
            () = self.unanswered() => {}
        }
    }

    /// Waits for a pause in the client's requests: see [`limits::PAUSES`].
    pub(crate) async fn pause(&self, pauses: &[(Duration, Duration)]) {
        for &(pause, patience) in pauses {
            let quiet = async { while timeout(pause, self.arrived.notified()).await.is_ok() {} };
            if timeout(patience, quiet).await.is_ok() {
                return;
            }
        }
    }

    async fn unanswered(&self) {
        leaves(&mut self.left.clone()).await;
        sleep(limits::ANSWER_AWAITED).await;
    }
}

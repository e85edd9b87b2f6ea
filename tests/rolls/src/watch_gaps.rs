//! Measures the gap between the end of an informer's watch and the response headers of its next
//! one.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll};

use http::StatusCode;
use http_body::{Body, Frame};
use tokio::sync::mpsc;

use crate::records::{Record, Request, now};

/// Tracks the watches of one informer.
pub struct WatchGaps {
    informer: u32,
    records: mpsc::Sender<Record>,
    /// When the last watch ended; 0 while one is open.
    ended: AtomicI64,
}

impl WatchGaps {
    pub fn new(informer: u32, records: mpsc::Sender<Record>) -> Self {
        Self { informer, records, ended: AtomicI64::new(0) }
    }

    /// Records the outcome of a watch request. Success ends the current gap, and anything else
    /// counts as a failed request.
    pub async fn on_response<E: ToString>(&self, status: Result<StatusCode, E>) {
        let error = match status {
            Ok(status) if status.is_success() => {
                let ended = self.ended.swap(0, Ordering::Relaxed);
                if ended != 0 {
                    let gap = Record::Gap { at: ended, us: now() - ended, informer: self.informer };
                    let _ = self.records.send(gap).await;
                }
                return;
            }
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        };
        let failed = Request { at: now(), verb: "watch".into(), error, ..Request::default() };
        // The receiver outlives the watches.
        let _ = self.records.send(Record::Request(failed)).await;
    }

    fn on_watch_end(&self) {
        let _ = self.ended.compare_exchange(0, now(), Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// A response body that notifies [`WatchGaps`] when it ends or is dropped.
pub struct TrackedBody<B> {
    body: B,
    gaps: Option<Arc<WatchGaps>>,
}

impl<B> TrackedBody<B> {
    pub fn new(body: B, gaps: Option<Arc<WatchGaps>>) -> Self {
        Self { body, gaps }
    }

    fn report_end(&mut self) {
        if let Some(gaps) = self.gaps.take() {
            gaps.on_watch_end();
        }
    }
}

impl<B: Body + Unpin> Body for TrackedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if matches!(polled, Poll::Ready(None | Some(Err(_)))) {
            self.report_end();
        }
        polled
    }
}

impl<B> Drop for TrackedBody<B> {
    fn drop(&mut self) {
        self.report_end();
    }
}

//! Detects HTTP/2 clients that have stopped reading their responses.
//!
//! If a client never opens its window, hyper holds on to the response and its memory until the
//! connection closes.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::limits;

/// Tracks the response chunks on one connection that have not been sent yet.
#[derive(Default)]
pub(crate) struct UnsentTracker(Mutex<PendingChunks>);

#[derive(Default)]
struct PendingChunks {
    last_id: u64,
    /// When each chunk was queued, keyed by id and therefore oldest first.
    queued_at: BTreeMap<u64, Instant>,
}

impl UnsentTracker {
    fn register_chunk(self: &Arc<Self>) -> Arc<ChunkGuard> {
        let mut chunks = self.0.lock();
        chunks.last_id += 1;
        let id = chunks.last_id;
        chunks.queued_at.insert(id, Instant::now());
        Arc::new(ChunkGuard { unsent: self.clone(), id })
    }

    /// Returns once a chunk has been waiting for [`limits::IDLE_TIMEOUT`].
    pub async fn wait_for_stall(&self) {
        loop {
            let oldest = self.0.lock().queued_at.values().next().copied();
            let deadline = oldest.unwrap_or_else(Instant::now) + limits::IDLE_TIMEOUT;
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }

    pub fn track<B>(self: &Arc<Self>, body: B) -> TrackedBody<B> {
        // Start the clock now, because hyper does not poll the first chunk until the client's
        // window opens.
        TrackedBody { body, unsent: self.clone(), waiting: Some(self.register_chunk()) }
    }
}

/// Marks a chunk as unsent until it is dropped.
struct ChunkGuard {
    unsent: Arc<UnsentTracker>,
    id: u64,
}

impl Drop for ChunkGuard {
    fn drop(&mut self) {
        self.unsent.0.lock().queued_at.remove(&self.id);
    }
}

/// The bytes of a chunk. hyper drops them once they have been sent.
struct TrackedBytes {
    bytes: Bytes,
    _guard: Arc<ChunkGuard>,
}

impl AsRef<[u8]> for TrackedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pin_project_lite::pin_project! {
    /// A body whose chunks are tracked. `waiting` holds the latest chunk until hyper polls for the
    /// next.
    pub(crate) struct TrackedBody<B> {
        #[pin]
        body: B,
        unsent: Arc<UnsentTracker>,
        waiting: Option<Arc<ChunkGuard>>,
    }
}

impl<B: Body<Data = Bytes>> Body for TrackedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.project();
        *this.waiting = None;
        let Some(frame) = ready!(this.body.poll_frame(cx)) else { return Poll::Ready(None) };
        let guard = this.unsent.register_chunk();
        *this.waiting = Some(guard.clone());
        let track = |bytes| Bytes::from_owner(TrackedBytes { bytes, _guard: guard });
        Poll::Ready(Some(frame.map(|frame| frame.map_data(track))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

//! Reads request bodies within limits, and defines the response body type.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use fp_object::status::Status;
use fp_verbs::limits::memory::{MemoryReservation, OBJECT_FACTOR};
use futures_util::Stream;
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt;

/// The maximum size of a request body (apiserver's `MaxRequestBodyBytes`).
pub const REQUEST_BYTES_MAX: usize = 3 << 20;

/// The maximum amount of an unread body that we discard before responding. Without this, a client
/// that writes its whole request before reading would hit a closed connection and never see the
/// response.
const DISCARDED_BYTES_MAX: usize = REQUEST_BYTES_MAX + (256 << 10);

/// The maximum time spent discarding a body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

pub trait RequestBody: HttpBody<Data = Bytes> + Unpin {}

impl<B: HttpBody<Data = Bytes> + Unpin> RequestBody for B {}

/// A response body.
pub enum Body {
    /// The complete body, or `None` if it is empty or has been consumed.
    Buffered(Option<Bytes>),
    /// A watch or a large list. An error aborts the response, so that the client cannot mistake a
    /// partial body for a complete one.
    Stream(Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>),
}

impl Body {
    pub fn empty() -> Self {
        Self::Buffered(None)
    }

    pub fn stream(frames: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> Self {
        Self::Stream(Box::pin(frames))
    }

    /// Holds the request's memory reservation until the body has been sent.
    pub fn hold_until_sent(self, reservation: MemoryReservation) -> Self {
        match self {
            Self::Buffered(bytes) => {
                Self::Buffered(bytes.map(|bytes| reservation.hold_until_sent(bytes)))
            }
            // A stream reserves its own memory as it produces frames.
            Self::Stream(frames) => Self::Stream(frames),
        }
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::Buffered((!bytes.is_empty()).then_some(bytes))
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.get_mut() {
            Self::Buffered(bytes) => Poll::Ready(bytes.take().map(|b| Ok(Frame::data(b)))),
            Self::Stream(frames) => {
                frames.as_mut().poll_next(cx).map(|next| next.map(|b| b.map(Frame::data)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Buffered(None))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Buffered(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, Bytes::len) as u64)
            }
            Self::Stream(_) => SizeHint::default(),
        }
    }
}

/// Reads a whole body of at most [`REQUEST_BYTES_MAX`]. One frame, the usual case, is not copied.
///
/// # Errors
/// 413 if the body is too large, 429 if the memory budget is exhausted, 400 if the client
/// disconnects or sends invalid framing.
pub async fn read(
    body: &mut impl RequestBody,
    reservation: &MemoryReservation,
) -> Result<Bytes, Status> {
    if body.is_end_stream() {
        return Ok(Bytes::new());
    }
    // Reject an oversized Content-Length before reserving any memory.
    let declared = body.size_hint().lower();
    let declared = usize::try_from(declared).ok().filter(|d| *d <= REQUEST_BYTES_MAX);
    let declared = declared.ok_or_else(too_large)?;
    let (mut first, mut buffer, mut reserved) = (Bytes::new(), BytesMut::new(), 0);
    while let Some(frame) = body.frame().await {
        let broken = |_| Status::bad_request("the request body ended early");
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
        let read = first.len() + buffer.len() + data.len();
        if read > REQUEST_BYTES_MAX {
            return Err(too_large());
        }
        if read > reserved {
            // Reserve the whole declared length in one go, because requests with partial
            // reservations could deadlock. For the same reason, add headroom for the fields that
            // the server adds. Nothing is reserved until the client sends data.
            reserved = read.next_power_of_two().min(REQUEST_BYTES_MAX);
            reserved = if declared >= read { declared } else { reserved };
            reservation.reserve(OBJECT_FACTOR * reserved / 8 * 9).await?;
        }
        if first.is_empty() && buffer.is_empty() {
            first = data;
            continue;
        }
        buffer.reserve(reserved - buffer.len());
        buffer.extend_from_slice(&std::mem::take(&mut first));
        buffer.extend_from_slice(&data);
    }
    Ok(if buffer.is_empty() { first } else { buffer.freeze() })
}

fn too_large() -> Status {
    Status::too_large(format!("limit is {REQUEST_BYTES_MAX}"))
}

/// Discards the rest of a body, unless it is too large or the client is too slow.
pub async fn discard(body: &mut impl RequestBody) {
    if !body.is_end_stream() && body.size_hint().lower() <= DISCARDED_BYTES_MAX as u64 {
        let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard_all(body)).await;
    }
}

async fn discard_all(body: &mut impl RequestBody) {
    let mut remaining = DISCARDED_BYTES_MAX;
    while let Some(Ok(frame)) = body.frame().await {
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        match remaining.checked_sub(bytes) {
            Some(rest) => remaining = rest,
            None => return,
        }
    }
}

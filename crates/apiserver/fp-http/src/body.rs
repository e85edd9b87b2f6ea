//! Bodies: a request's, read whole under limits; a response's, whole or streamed.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use fp_object::status::Status;
use fp_verbs::limits::memory::{OBJECT_FACTOR, Share};
use futures_util::Stream;
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt;

/// The largest request body, in bytes (apiserver's `MaxRequestBodyBytes`).
pub const REQUEST_BYTES_MAX: usize = 3 << 20;

/// How much of a body that nobody reads is thrown away before the answer. A client that writes all
/// before it reads would otherwise find the connection gone, and never see the answer.
const DISCARDED_BYTES_MAX: usize = REQUEST_BYTES_MAX + (256 << 10);

/// How long it is waited for what is thrown away.
const DISCARD_TIME: Duration = Duration::from_secs(5);

pub trait RequestBody: HttpBody<Data = Bytes> + Unpin {}

impl<B: HttpBody<Data = Bytes> + Unpin> RequestBody for B {}

/// A response body.
pub enum Body {
    /// All of it; `None` once it has been handed out.
    Whole(Option<Bytes>),
    /// A watch, or a large list. After an error the connection breaks off, so that the client does
    /// not take what it has for all.
    Stream(Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>),
}

impl Body {
    pub fn empty() -> Self {
        Self::Whole(None)
    }

    pub fn stream(frames: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> Self {
        Self::Stream(Box::pin(frames))
    }

    /// Keeps the memory that the request has taken until its answer is sent.
    pub fn until_sent(self, share: Share) -> Self {
        match self {
            Self::Whole(bytes) => Self::Whole(bytes.map(|bytes| share.until_sent(bytes))),
            // It takes what it needs while it is made.
            Self::Stream(frames) => Self::Stream(frames),
        }
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::Whole((!bytes.is_empty()).then_some(bytes))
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
            Self::Whole(bytes) => Poll::Ready(bytes.take().map(|b| Ok(Frame::data(b)))),
            Self::Stream(frames) => {
                frames.as_mut().poll_next(cx).map(|next| next.map(|b| b.map(Frame::data)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Whole(None))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, Bytes::len) as u64),
            Self::Stream(_) => SizeHint::default(),
        }
    }
}

/// Reads a whole body of at most [`REQUEST_BYTES_MAX`]. One frame, the usual case, is not copied.
///
/// # Errors
/// 413 if the body is too large, 429 if the memory budget is exhausted, 400 if the client
/// disconnects or sends invalid framing.
pub async fn read(body: &mut impl RequestBody, share: &Share) -> Result<Bytes, Status> {
    if body.is_end_stream() {
        return Ok(Bytes::new());
    }
    // A declared length needs no memory to be refused.
    let declared = body.size_hint().lower();
    let declared = usize::try_from(declared).ok().filter(|d| *d <= REQUEST_BYTES_MAX);
    let declared = declared.ok_or_else(too_large)?;
    let (mut first, mut all, mut covered) = (Bytes::new(), BytesMut::new(), 0);
    while let Some(frame) = body.frame().await {
        let broken = |_| Status::bad_request("the request body ended early");
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
        let read = first.len() + all.len() + data.len();
        if read > REQUEST_BYTES_MAX {
            return Err(too_large());
        }
        if read > covered {
            // All that is declared at once: requests that hold a part each would wait for one
            // another. For the same reason, a bit more for what the server adds. A client that
            // sends nothing takes nothing.
            covered = read.next_power_of_two().min(REQUEST_BYTES_MAX);
            covered = if declared >= read { declared } else { covered };
            share.cover(OBJECT_FACTOR * covered / 8 * 9).await?;
        }
        if first.is_empty() && all.is_empty() {
            first = data;
            continue;
        }
        all.reserve(covered - all.len());
        all.extend_from_slice(&std::mem::take(&mut first));
        all.extend_from_slice(&data);
    }
    Ok(if all.is_empty() { first } else { all.freeze() })
}

fn too_large() -> Status {
    Status::too_large(format!("limit is {REQUEST_BYTES_MAX}"))
}

/// Throws away what is left of a body, unless it is too much, or the client is too slow.
pub async fn discard(body: &mut impl RequestBody) {
    if !body.is_end_stream() && body.size_hint().lower() <= DISCARDED_BYTES_MAX as u64 {
        let _ = tokio::time::timeout(DISCARD_TIME, discard_all(body)).await;
    }
}

async fn discard_all(body: &mut impl RequestBody) {
    let mut left = DISCARDED_BYTES_MAX;
    while let Some(Ok(frame)) = body.frame().await {
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        match left.checked_sub(bytes) {
            Some(rest) => left = rest,
            None => return,
        }
    }
}

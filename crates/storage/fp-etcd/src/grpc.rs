//! The gRPC wire protocol: length-prefixed messages, followed by a status in the HTTP trailers.
//!
//! Invariants:
//! - A request message has at most [`MESSAGE_BYTES_MAX`] bytes.
//! - A stream queues at most [`QUEUE_MESSAGES`] responses. The sender waits while the queue is
//!   full.
//!
//! Compression is not supported. Compressed messages are rejected, as the protocol specifies.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use http::{Response, StatusCode};
use http_body::Frame;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use prost::Message;
use tokio::sync::mpsc;

use crate::status::{Code, GrpcStatus};

/// etcd's limit: 1.5 MiB for the request plus 0.5 MiB of overhead.
pub const MESSAGE_BYTES_MAX: usize = (1_572_864) + (512 << 10);
/// The maximum number of queued responses per stream.
pub const QUEUE_MESSAGES: usize = 16;
const FRAME_HEADER_BYTES: usize = 5;

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// A response body.
pub enum Body {
    /// A body without trailers, for plain HTTP or when the gRPC status is in the headers.
    Plain(Option<Bytes>),
    /// One message, then the status.
    Unary(Option<Bytes>, Option<HeaderMap>),
    /// A stream of messages that ends when the sender is dropped or sends a status.
    Streaming(mpsc::Receiver<Result<Bytes, GrpcStatus>>, Option<()>),
}

/// The sending half of a streaming response.
pub type Sink = mpsc::Sender<Result<Bytes, GrpcStatus>>;

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.get_mut() {
            Self::Plain(bytes) => Poll::Ready(bytes.take().map(|data| Ok(Frame::data(data)))),
            Self::Unary(bytes, trailers) => {
                let data = bytes.take().map(Frame::data);
                Poll::Ready(data.or_else(|| trailers.take().map(Frame::trailers)).map(Ok))
            }
            Self::Streaming(_, None) => Poll::Ready(None),
            Self::Streaming(receiver, open) => receiver.poll_recv(cx).map(|next| {
                let status = match next {
                    Some(Ok(data)) => return Some(Ok(Frame::data(data))),
                    Some(Err(status)) => Some(status),
                    None => None,
                };
                *open = None;
                Some(Ok(Frame::trailers(status_headers(status.as_ref()))))
            }),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Plain(None) | Self::Unary(None, None) | Self::Streaming(_, None))
    }
}

/// Encodes a message with its gRPC length prefix.
pub fn frame(message: &impl Message) -> Bytes {
    let n = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(FRAME_HEADER_BYTES + n);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(n).expect("responses are much smaller than 4 GiB"));
    message.encode(&mut bytes).expect("the buffer grows as needed");
    bytes.freeze()
}

/// Builds the response to a unary call.
pub fn unary_response(result: Result<Bytes, GrpcStatus>) -> Response<Body> {
    match result {
        Ok(bytes) => {
            let mut response = Response::new(Body::Unary(Some(bytes), Some(status_headers(None))));
            response.headers_mut().insert(CONTENT_TYPE, GRPC);
            response
        }
        Err(status) => {
            let mut response = Response::new(Body::Plain(None));
            *response.headers_mut() = status_headers(Some(&status));
            response.headers_mut().insert(CONTENT_TYPE, GRPC);
            response
        }
    }
}

/// Creates a streaming response and the sink that feeds it.
pub fn stream() -> (Sink, Response<Body>) {
    let (sink, receiver) = mpsc::channel(QUEUE_MESSAGES);
    let mut response = Response::new(Body::Streaming(receiver, Some(())));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    (sink, response)
}

/// Builds a plain HTTP response.
pub fn plain(
    status: StatusCode,
    content_type: &'static str,
    text: impl Into<Bytes>,
) -> Response<Body> {
    let mut response = Response::new(Body::Plain(Some(text.into())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn status_headers(status: Option<&GrpcStatus>) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(3);
    let code = status.map_or(0, |status| status.code as u16);
    headers.insert(GRPC_STATUS, HeaderValue::from(code));
    if let Some(status) = status {
        let text = percent_encoded(&status.message);
        headers.insert(
            GRPC_MESSAGE,
            HeaderValue::from_str(&text).expect("percent-encoded text is ASCII"),
        );
    }
    headers
}

/// Encodes a status message as gRPC requires: `%` and all bytes outside printable ASCII become
/// `%XX`.
fn percent_encoded(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Reads the messages of a request body.
pub struct Messages {
    body: Incoming,
    buffer: BytesMut,
}

impl Messages {
    pub fn new(body: Incoming) -> Self {
        Self { body, buffer: BytesMut::new() }
    }

    /// Returns the next message, or `None` once the client has finished sending. Cancel safe.
    pub async fn next<M: Message + Default>(&mut self) -> Result<Option<M>, GrpcStatus> {
        loop {
            if let Some(message) = take_message(&mut self.buffer, MESSAGE_BYTES_MAX)? {
                let decoded = M::decode(message);
                return decoded
                    .map(Some)
                    .map_err(|e| GrpcStatus::invalid(format!("cannot decode the message: {e}")));
            }
            match self.body.frame().await {
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
                // The stream was reset, so the client would not receive an error.
                Some(Err(_)) => return Ok(None),
                None if self.buffer.is_empty() => return Ok(None),
                None => {
                    return Err(GrpcStatus::invalid("the request ends in the middle of a message"));
                }
            }
        }
    }

    /// Reads the single message of a unary call.
    pub async fn read_single<M: Message + Default>(mut self) -> Result<M, GrpcStatus> {
        self.next().await?.ok_or_else(|| GrpcStatus::invalid("the request contains no message"))
    }
}

/// Removes the first message from `buffer` if it is complete. Fails if the message exceeds
/// `bytes_max`.
pub fn take_message(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<Bytes>, GrpcStatus> {
    let Some((header, rest)) = buffer.split_first_chunk::<FRAME_HEADER_BYTES>() else {
        return Ok(None);
    };
    let [compressed, a, b, c, d] = *header;
    let n = u32::from_be_bytes([a, b, c, d]) as usize;
    if compressed != 0 {
        return Err(GrpcStatus::unimplemented("a compressed message"));
    }
    if n > bytes_max {
        let message = format!("grpc: received message larger than max ({n} vs. {bytes_max})");
        return Err(GrpcStatus { code: Code::ResourceExhausted, message: message.into() });
    }
    if rest.len() < n {
        return Ok(None);
    }
    buffer.advance(FRAME_HEADER_BYTES);
    Ok(Some(buffer.split_to(n).freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::HashKvRequest;

    #[test]
    fn splits_buffer_into_messages() {
        let mut buffer = BytesMut::new();
        for revision in [1, 300] {
            buffer.extend_from_slice(&frame(&HashKvRequest { revision }));
        }
        let whole = buffer.clone();
        let mut found = Vec::new();
        let take = |buffer: &mut BytesMut| take_message(buffer, MESSAGE_BYTES_MAX);
        while let Some(bytes) = take(&mut buffer).expect("valid frames") {
            found.push(HashKvRequest::decode(bytes).expect("a message").revision);
        }
        assert_eq!(found, [1, 300]);
        assert_eq!(take(&mut BytesMut::from(&whole[..6])), Ok(None));
        let rejected = take(&mut BytesMut::from(&[0, 0xff, 0, 0, 0][..])).unwrap_err();
        assert_eq!(rejected.code, Code::ResourceExhausted);
        let rejected = take(&mut BytesMut::from(&[1, 0, 0, 0, 0][..])).unwrap_err();
        assert_eq!(rejected.code, Code::Unimplemented);
    }

    #[test]
    fn percent_encodes_status_messages() {
        assert_eq!(percent_encoded("50% \u{e9}\n~"), "50%25 %C3%A9%0A~");
    }
}

//! The answers of a call: messages, and the status that ends them.

use bytes::BytesMut;
use fp_base::error_chain;
use fp_etcd::take_message;
use fp_store::{Store, Watcher};
use http::Response;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use prost::Message;

use crate::fault::{Fault, code};

/// The largest answer: a page of a list, all of whose values are the largest.
const ANSWER_BYTES_MAX: usize = 1 << 31;
const GRPC_STATUS: &str = "grpc-status";
const GRPC_MESSAGE: &str = "grpc-message";

pub(crate) struct Answers {
    body: Incoming,
    buffer: BytesMut,
    trailers: Option<HeaderMap>,
}

impl Answers {
    pub(crate) fn of(response: Response<Incoming>) -> Result<Self, Fault> {
        let (head, body) = response.into_parts();
        // A call that fails at once has its status in the headers.
        status(&head.headers).unwrap_or(Ok(()))?;
        let kind = head.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
        if head.status != 200 || !kind.starts_with(b"application/grpc") {
            let message = format!("it does not speak gRPC: HTTP status {}", head.status);
            return Err(Fault::Refused { code: code::UNIMPLEMENTED, message });
        }
        Ok(Self { body, buffer: BytesMut::new(), trailers: None })
    }

    /// The next message; `None` when the call has ended well. Dropping the future between two
    /// polls loses nothing.
    pub(crate) async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, Fault> {
        loop {
            let message = take_message(&mut self.buffer, ANSWER_BYTES_MAX)
                .map_err(|status| Fault::Lost(status.message.into_owned()))?;
            if let Some(message) = message {
                let decoded = A::decode(message);
                return decoded.map(Some).map_err(|e| Fault::Lost(format!("the answer: {e}")));
            }
            if let Some(trailers) = &self.trailers {
                return match status(trailers) {
                    Some(status) => status.map(|()| None),
                    None => Err(Fault::Lost("the answer ends without a status".into())),
                };
            }
            match self.body.frame().await {
                None => self.trailers = Some(HeaderMap::new()),
                Some(Err(e)) => return Err(Fault::Lost(unspoken(&e))),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.buffer.extend_from_slice(&data),
                    Err(frame) => self.trailers = frame.into_trailers().ok(),
                },
            }
        }
    }

    /// The call ends here, and well.
    pub(crate) async fn end(&mut self) -> Result<(), Fault> {
        match self.next::<fp_etcd::proto::Empty>().await? {
            None => Ok(()),
            Some(_) => Err(Fault::Lost("a second answer".into())),
        }
    }
}

/// The status that is told, if one is.
fn status(headers: &HeaderMap) -> Option<Result<(), Fault>> {
    let code: u32 = headers.get(GRPC_STATUS)?.to_str().ok()?.parse().ok()?;
    if code == 0 {
        return Some(Ok(()));
    }
    let message = headers.get(GRPC_MESSAGE).map(HeaderValue::as_bytes).unwrap_or_default();
    Some(Err(Fault::Refused {
        code,
        message: percent_encoding::percent_decode(message).decode_utf8_lossy().into_owned(),
    }))
}

pub(super) fn unspoken(e: &hyper::Error) -> String {
    format!("connection lost: {}", error_chain(e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_statuses() {
        let cases =
            [("plain", "plain"), ("50%25 %C3%A9%0A", "50% \u{e9}\n"), ("%", "%"), ("%zz", "%zz")];
        for (text, want) in cases {
            assert_eq!(
                percent_encoding::percent_decode(text.as_bytes()).decode_utf8_lossy().into_owned(),
                want
            );
        }
        let mut headers = HeaderMap::new();
        assert!(status(&headers).is_none());
        headers.insert(GRPC_STATUS, HeaderValue::from_static("0"));
        assert!(matches!(status(&headers), Some(Ok(()))));
        headers.insert(GRPC_STATUS, HeaderValue::from_static("14"));
        headers.insert(GRPC_MESSAGE, HeaderValue::from_static("no%20leader"));
        let refused = status(&headers).expect("a status").unwrap_err();
        assert!(refused.is(code::UNAVAILABLE, "no leader"));
    }
}

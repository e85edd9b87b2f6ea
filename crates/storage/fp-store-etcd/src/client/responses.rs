//! Reads the response messages and the final status of a gRPC call.

use bytes::BytesMut;
use fp_base::error_chain;
use fp_etcd::take_message;
use http::Response;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use prost::Message;

use crate::call_error::{CallError, code};

/// The maximum size of a response. It fits a full list page of maximum-size values.
const RESPONSE_BYTES_MAX: usize = 1 << 31;
const GRPC_STATUS: &str = "grpc-status";
const GRPC_MESSAGE: &str = "grpc-message";

pub(crate) struct Responses {
    body: Incoming,
    buffer: BytesMut,
    trailers: Option<HeaderMap>,
}

impl Responses {
    pub(crate) fn new(response: Response<Incoming>) -> Result<Self, CallError> {
        let (head, body) = response.into_parts();
        // A call that fails immediately has its status in the headers.
        status(&head.headers).unwrap_or(Ok(()))?;
        let content_type =
            head.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
        if head.status != 200 || !content_type.starts_with(b"application/grpc") {
            let message = format!("the server does not speak gRPC: HTTP status {}", head.status);
            return Err(CallError::Rejected { code: code::UNIMPLEMENTED, message });
        }
        Ok(Self { body, buffer: BytesMut::new(), trailers: None })
    }

    /// Returns the next message, or `None` if the call finished successfully. Cancel safe.
    pub(crate) async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, CallError> {
        loop {
            let message = take_message(&mut self.buffer, RESPONSE_BYTES_MAX)
                .map_err(|status| CallError::NoResponse(status.message.into_owned()))?;
            if let Some(message) = message {
                let decoded = A::decode(message);
                return decoded.map(Some).map_err(|e| {
                    CallError::NoResponse(format!("cannot decode the response: {e}"))
                });
            }
            if let Some(trailers) = &self.trailers {
                return match status(trailers) {
                    Some(status) => status.map(|()| None),
                    None => {
                        Err(CallError::NoResponse("the response ended without a status".into()))
                    }
                };
            }
            match self.body.frame().await {
                None => self.trailers = Some(HeaderMap::new()),
                Some(Err(e)) => return Err(CallError::NoResponse(connection_lost(&e))),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.buffer.extend_from_slice(&data),
                    Err(frame) => self.trailers = frame.into_trailers().ok(),
                },
            }
        }
    }

    /// Checks that the call finishes successfully without further messages.
    pub(crate) async fn finish(&mut self) -> Result<(), CallError> {
        match self.next::<fp_etcd::proto::Empty>().await? {
            None => Ok(()),
            Some(_) => Err(CallError::NoResponse("unexpected second response".into())),
        }
    }
}

/// Parses the gRPC status in `headers`, if there is one.
fn status(headers: &HeaderMap) -> Option<Result<(), CallError>> {
    let code: u32 = headers.get(GRPC_STATUS)?.to_str().ok()?.parse().ok()?;
    if code == 0 {
        return Some(Ok(()));
    }
    let message = headers.get(GRPC_MESSAGE).map(HeaderValue::as_bytes).unwrap_or_default();
    Some(Err(CallError::Rejected {
        code,
        message: percent_encoding::percent_decode(message).decode_utf8_lossy().into_owned(),
    }))
}

pub(super) fn connection_lost(e: &hyper::Error) -> String {
    format!("connection lost: {}", error_chain(e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_status_messages() {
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
        let error = status(&headers).expect("a status").unwrap_err();
        assert!(error.has_status(code::UNAVAILABLE, "no leader"));
    }
}

//! Limits the memory that a request uses while it holds no response permit: its headers before it
//! is admitted, and its error response after it is rejected.
//!
//! One HTTP/2 connection can open hundreds of such requests with a few bytes each. Their memory is
//! charged to the connection's user.

use fp_auth::ANONYMOUS;
use fp_net::Peer;
use fp_object::status::Status;
use fp_verbs::limits::memory::{self, MemoryLimiter, OverheadPermit};
use http::Response;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;

use crate::body::Body;

/// The memory used by a header or query parameter in addition to its text.
const HEADER_OVERHEAD_BYTES: usize = 128;

#[derive(Clone)]
struct NoResponsePermit;

/// Marks a response for [`reserve_for_response`].
pub fn mark_without_permit(mut response: Response<Body>) -> Response<Body> {
    response.extensions_mut().insert(NoResponsePermit);
    response
}

pub fn try_reserve(memory: &MemoryLimiter, peer: &Peer, bytes: usize) -> Option<OverheadPermit> {
    memory.try_reserve_overhead(peer.owner.get().map_or(ANONYMOUS, String::as_str), bytes)
}

/// Reserves memory for a request head if it is long.
pub fn reserve_for_head(
    memory: &MemoryLimiter,
    peer: &Peer,
    head: &Parts,
) -> Result<Option<OverheadPermit>, Status> {
    let headers = head.headers.iter();
    let headers =
        headers.map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES);
    let bytes = headers.sum::<usize>() + head.uri.path_and_query().map_or(0, |t| t.as_str().len());
    let n_parameters = head.uri.query().map_or(0, |query| query.split('&').count());
    let bytes = bytes + n_parameters * HEADER_OVERHEAD_BYTES;
    let is_long = bytes > fp_net::limits::LONG_HEAD_BYTES;
    is_long
        .then(|| try_reserve(memory, peer, bytes).ok_or_else(memory::exhausted_error))
        .transpose()
}

/// Reserves memory for the body of a marked response until it has been sent. If the user has too
/// many unread responses, the body is dropped and only the status code is sent.
pub fn reserve_for_response(memory: &MemoryLimiter, peer: &Peer, response: &mut Response<Body>) {
    if response.extensions().get::<NoResponsePermit>().is_none() {
        return;
    }
    let Body::Buffered(body) = response.body_mut() else { return };
    let Some(bytes) = body.take() else { return };
    *body = try_reserve(memory, peer, bytes.len()).map(|permit| permit.hold_until_sent(bytes));
    if body.is_none() {
        for name in [CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE] {
            response.headers_mut().remove(name);
        }
    }
}

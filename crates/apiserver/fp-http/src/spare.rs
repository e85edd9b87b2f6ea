//! Bounds what a request holds while it has no slot: its head before it is let in, and its refusal.
//!
//! One HTTP/2 connection can open hundreds of such requests with a few bytes each. They are charged to
//! the connection's user.

use fp_auth::ANONYMOUS;
use fp_net::Peer;
use fp_object::status::Status;
use fp_verbs::limits::memory::{self, Memory, Spare};
use http::Response;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;

use crate::body::Body;

/// What a header or a query parameter takes in memory besides its text.
const HEADER_OVERHEAD_BYTES: usize = 128;

#[derive(Clone)]
struct NoSlot;

/// Marks a response for [`cover_response`].
pub fn without_slot(mut response: Response<Body>) -> Response<Body> {
    response.extensions_mut().insert(NoSlot);
    response
}

pub fn take(memory: &Memory, peer: &Peer, bytes: usize) -> Option<Spare> {
    memory.spare(peer.owner.get().map_or(ANONYMOUS, String::as_str), bytes)
}

/// Covers the head of a request, if it is long.
pub fn cover_head(memory: &Memory, peer: &Peer, head: &Parts) -> Result<Option<Spare>, Status> {
    let headers = head.headers.iter();
    let headers =
        headers.map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES);
    let bytes = headers.sum::<usize>() + head.uri.path_and_query().map_or(0, |t| t.as_str().len());
    let n_parameters = head.uri.query().map_or(0, |query| query.split('&').count());
    let bytes = bytes + n_parameters * HEADER_OVERHEAD_BYTES;
    let is_long = bytes > fp_net::limits::LONG_HEAD_BYTES;
    is_long.then(|| take(memory, peer, bytes).ok_or_else(memory::full)).transpose()
}

/// Covers the body of a marked response until it has been sent. If the user has too many unread
/// ones, the body is dropped and only the status code is sent.
pub fn cover_response(memory: &Memory, peer: &Peer, response: &mut Response<Body>) {
    if response.extensions().get::<NoSlot>().is_none() {
        return;
    }
    let Body::Whole(body) = response.body_mut() else { return };
    let Some(bytes) = body.take() else { return };
    *body = take(memory, peer, bytes.len()).map(|spare| spare.until_sent(bytes));
    if body.is_none() {
        for name in [CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE] {
            response.headers_mut().remove(name);
        }
    }
}

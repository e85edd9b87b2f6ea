//! Responses to authorized requests for unknown URLs.
//!
//! Go's server first checks the go-restful routes of its built-in groups, which return a Status for
//! any unknown path under them. All other paths, including those of custom resources, fall through
//! to `http.NotFound` (apiserver's `server/handler.go`, apiextensions'
//! `customresource_handler.go`).

use fp_object::status::{Reason, Status};
use fp_verbs::request::Action;
use http::Response;

use crate::body::Body;
use crate::response;

/// Returns whether Go would handle the request in the routes of a built-in group.
pub fn is_under_builtin_route(action: &Action) -> bool {
    let path = match action {
        Action::Resource { path, .. } => return is_builtin_group(&path.group),
        Action::Path { path, .. } => path,
    };
    let mut segments = path.split('/').skip(1);
    match segments.next() {
        Some("api" | "version") => true,
        Some("apis") => segments.next().is_some_and(is_builtin_group),
        _ => false,
    }
}

pub fn is_builtin_group(group: &str) -> bool {
    fp_builtin::resources().iter().any(|info| *info.gr.group == *group)
}

/// Returns whether an error is [`Status::no_such_resource`].
pub fn is_no_such_resource(status: &Status) -> bool {
    status.code == 404
        && status.reason == Reason::NotFound
        && status.details.as_ref().is_some_and(|subject| *subject == Default::default())
}

/// Returns the same response as Go's `http.NotFound`.
pub fn page() -> Response<Body> {
    response::text(404, "404 page not found\n")
}

pub fn method_not_allowed() -> Status {
    let message = "the server does not allow this method on the requested resource";
    Status::new(405, Reason::MethodNotAllowed, message).with_details(Default::default())
}

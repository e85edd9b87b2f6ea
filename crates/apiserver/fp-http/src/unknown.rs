//! What a caller who may ask is answered for a URL that nothing serves.
//!
//! Go's server looks in the routes of its compiled-in groups first, and these answer alone for what
//! is below them, with a Status (go-restful). Everything else ends, custom resources included, at
//! `http.NotFound` (apiserver `server/handler.go`, apiextensions `customresource_handler.go`).

use fp_object::status::{Reason, Status};
use fp_verbs::request::Action;
use http::Response;

use crate::answer;
use crate::body::Body;

/// Whether a request is below the routes of a compiled-in group.
pub fn has_routes(action: &Action) -> bool {
    let path = match action {
        Action::Resource { path, .. } => return is_compiled_in(&path.group),
        Action::Path { path, .. } => path,
    };
    let mut segments = path.split('/').skip(1);
    match segments.next() {
        Some("api" | "version") => true,
        Some("apis") => segments.next().is_some_and(is_compiled_in),
        _ => false,
    }
}

pub fn is_compiled_in(group: &str) -> bool {
    fp_builtin::resources().iter().any(|info| *info.gr.group == *group)
}

/// Whether a refusal is [`Status::no_such_resource`].
pub fn is_no_such_resource(status: &Status) -> bool {
    status.code == 404
        && status.reason == Reason::NotFound
        && status.details.as_ref().is_some_and(|about| *about == Default::default())
}

/// Go's `http.NotFound`.
pub fn page() -> Response<Body> {
    answer::text(404, "404 page not found\n")
}

pub fn method_not_allowed() -> Status {
    let message = "the server does not allow this method on the requested resource";
    Status::new(405, Reason::MethodNotAllowed, message).with_details(Default::default())
}

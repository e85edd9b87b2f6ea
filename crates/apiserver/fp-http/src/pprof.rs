//! `/debug/pprof`: the CPU and heap profiles, at the paths of Go's `net/http/pprof`.

use std::time::Duration;

use fp_object::status::{Reason, Status};
use fp_profile::{cpu, heap};
use fp_verbs::request::{Query, query_param};
use http::Response;

use crate::body::Body;
use crate::response;

pub const ROOT: &str = "/debug/pprof";

const INDEX: &str = "/debug/pprof/profile?seconds=30\n/debug/pprof/heap\n";
/// The maximum duration of a CPU profile, which has to finish before the request deadline.
const SECONDS_MAX: u64 = 55;

pub async fn respond(
    is_enabled: bool,
    path: &str,
    query: &Query,
) -> Result<Response<Body>, Status> {
    let not_found = |reason| Err(Status::new(404, Reason::NotFound, reason));
    let profile = match &path[ROOT.len()..] {
        _ if !is_enabled => {
            return not_found("profiling is off: start the server with --profiling");
        }
        "" => return Ok(response::text(200, INDEX)),
        "/heap" => tokio::task::spawn_blocking(heap::profile).await.map_err(Status::internal)?,
        "/profile" => cpu::profile(duration(query)?).await.map_err(|error| match error {
            cpu::Error::Busy => Status::new(409, Reason::Conflict, error.to_string()),
            cpu::Error::Failed(_) => Status::internal(error),
        })?,
        _ => return not_found("the only profiles are \"profile\" (CPU) and \"heap\""),
    };
    Ok(response::from_bytes(200, "application/octet-stream", profile))
}

fn duration(query: &Query) -> Result<Duration, Status> {
    match query_param(query, "seconds").unwrap_or("30").parse() {
        Ok(seconds @ 1..=SECONDS_MAX) => Ok(Duration::from_secs(seconds)),
        _ => Err(Status::bad_request(format!("seconds must be between 1 and {SECONDS_MAX}"))),
    }
}

//! Request timeouts (apiserver's `WithRequestDeadline`).

use std::time::Duration;

use fp_go::duration;
use fp_object::status::Status;
use fp_verbs::RequestContext;
use fp_verbs::request::{Query, Verb, query_param};

/// The maximum duration of a non-watch request, including reading its body (apiserver's
/// `RequestTimeout`).
pub const DEADLINE: Duration = Duration::from_secs(60);

/// Returns the time allowed until the response starts.
pub fn for_request(context: &RequestContext) -> Result<Duration, Status> {
    if context.action.verb() == Some(Verb::Watch) {
        return Ok(DEADLINE);
    }
    Ok(parse_timeout(&context.request.query)?.map_or(DEADLINE, |requested| requested.min(DEADLINE)))
}

/// Parses `?timeout=`. Returns `None` for a missing, zero or negative value, which leaves the
/// timeout to the server.
///
/// # Errors
/// 400 if the value is not a duration. This is checked before authentication.
fn parse_timeout(query: &Query) -> Result<Option<Duration>, Status> {
    let text = query_param(query, "timeout").unwrap_or("");
    if text.is_empty() {
        return Ok(None);
    }
    let nanos = duration::parse(text).map_err(|error| {
        Status::bad_request(format!("invalid timeout specified in the request URL - {error}"))
    })?;
    Ok(u64::try_from(nanos).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos))
}

/// Returns the error for a request that has exceeded its deadline.
pub fn timed_out() -> Status {
    Status::timeout("request did not complete within the allotted timeout", 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_timeout_parameter() {
        let check = |query: &[(&str, &str)], want: &str| {
            let query = query.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
            let got =
                parse_timeout(&query).map_or_else(|s| s.message, |limit| format!("{limit:?}"));
            assert_eq!(got, want, "{query:?}");
        };
        check(&[], "None");
        check(&[("timeout", "")], "None");
        check(&[("timeout", "0s")], "None");
        check(&[("timeout", "-5s")], "None");
        check(&[("timeout", "1m30s"), ("timeout", "x")], "Some(90s)");
        check(
            &[("timeout", "invalid")],
            "invalid timeout specified in the request URL - time: invalid duration \"invalid\"",
        );
    }
}

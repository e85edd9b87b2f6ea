//! How long a request may take (apiserver's `WithRequestDeadline`).

use std::time::Duration;

use fp_go::duration;
use fp_object::status::Status;
use fp_verbs::RequestContext;
use fp_verbs::request::{Query, Verb, first};

/// The longest a request other than a watch may take, its body included (apiserver's
/// `RequestTimeout`).
pub const DEADLINE: Duration = Duration::from_secs(60);

/// How long the request may take until its response begins.
pub fn of(context: &RequestContext) -> Result<Duration, Status> {
    if context.action.verb() == Some(Verb::Watch) {
        return Ok(DEADLINE);
    }
    Ok(asked(&context.request.query)?.map_or(DEADLINE, |asked| asked.min(DEADLINE)))
}

/// What `?timeout=` asks for. Nothing and less, which is how a client says that it waits as long
/// as the server likes, is no limit; the server's own stands above every limit.
///
/// # Errors
/// 400 for what is no duration, told before anyone is asked who they are.
fn asked(query: &Query) -> Result<Option<Duration>, Status> {
    let text = first(query, "timeout").unwrap_or("");
    if text.is_empty() {
        return Ok(None);
    }
    let nanos = duration::parse(text).map_err(|error| {
        Status::bad_request(format!("invalid timeout specified in the request URL - {error}"))
    })?;
    Ok(u64::try_from(nanos).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos))
}

/// The answer of a request that took too long.
pub fn timed_out() -> Status {
    Status::timeout("Timeout: request did not complete within the allotted timeout", 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_query_asks_for() {
        let check = |query: &[(&str, &str)], want: &str| {
            let query = query.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
            let got = asked(&query).map_or_else(|s| s.message, |limit| format!("{limit:?}"));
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

//! Checks that only compacted revisions are rejected, that they are never served, and that the
//! reported compact revision is plausible.

use super::log::compactions;
use super::violation::{Property, Violations};
use crate::model::{Call, History, Request, Response, Stream, StreamEnd};

pub(super) fn check(history: &History, violations: &mut Violations) {
    let calls = compactions(history);
    // Bounds on the compact revision: its minimum when a call started, and its maximum when the
    // call completed.
    let at_least = |invoked_us: i64| {
        let completed = calls.iter().filter(|(_, completed, ..)| *completed < invoked_us);
        completed.filter_map(|(.., reached)| *reached).max().unwrap_or(0)
    };
    let at_most = |completed_us: i64| {
        let started = calls.iter().filter(|(invoked, ..)| *invoked <= completed_us);
        started.map(|(_, _, at, reached)| reached.unwrap_or(0).max(*at)).max().unwrap_or(0)
    };
    for call in history.calls.iter().filter(|call| call.returned_us.is_some()) {
        let (min, max) = (at_least(call.invoked_us), at_most(call.completed_us()));
        if let Some(text) = check_call(call, min, max) {
            violations.add(Property::Compaction, format!("call {}: {text}", call.id));
        }
    }
    for stream in &history.streams {
        let max = at_most(stream.end.map_or(i64::MAX, |(us, _)| us));
        if let Some(text) = check_stream(stream, at_least(stream.opened_us), max) {
            violations.add(Property::Compaction, format!("watch {}: {text}", stream.id));
        }
    }
}

fn check_call(call: &Call, min: i64, max: i64) -> Option<String> {
    let served =
        matches!(call.response, Response::Row(_) | Response::Page { .. } | Response::Count(_));
    let rejected = call.response == Response::Compacted;
    match (&call.request, &call.response) {
        (Request::Compact { at }, Response::Revision(reached)) if reached < at => {
            Some(format!("a compaction to {at} only reached {reached}"))
        }
        // etcd is empty at revision 1, so clients cannot detect whether that revision is compacted.
        (Request::Compacted, Response::Revision(0)) if min <= 1 => None,
        (Request::Compacted, Response::Revision(reported))
            if *reported < min || *reported > max =>
        {
            Some(format!("the compact revision is {reported}, but must be between {min} and {max}"))
        }
        (Request::Get { at, .. } | Request::List { at, .. } | Request::Count { at, .. }, _) => {
            if *at == 0 {
                rejected.then(|| "a read of the newest state was rejected as compacted".to_owned())
            } else if served && *at < min {
                Some(format!("{at} was served, but the compact revision is at least {min}"))
            } else if rejected && *at >= max {
                Some(format!("{at} was rejected, but the compact revision is at most {max}"))
            } else {
                None
            }
        }
        _ => None,
    }
}

fn check_stream(stream: &Stream, min: i64, max: i64) -> Option<String> {
    let cursor = stream.batches.last().map_or(0, |b| b.progress).max(stream.from - 1);
    if stream.from <= min && !stream.batches.is_empty() {
        return Some(format!(
            "served from {}, but the compact revision is at least {min}",
            stream.from
        ));
    }
    if matches!(stream.end, Some((_, StreamEnd::Compacted))) && cursor >= max {
        let text =
            format!("failed as compacted at {cursor}, but the compact revision is at most {max}");
        return Some(text);
    }
    None
}

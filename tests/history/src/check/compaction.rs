//! What is compacted is refused, what is not is served, and the answers say how far it is.

use super::log::compactions;
use super::violation::{Found, Property};
use crate::model::{Answer, Call, End, History, Request, Stream};

pub(super) fn check(history: &History, found: &mut Found) {
    let done = compactions(history);
    // Surely compacted when something began, and at most compacted when it was over.
    let at_least = |invoked_us: i64| {
        let over = done.iter().filter(|(_, over, ..)| *over < invoked_us);
        over.filter_map(|(.., reached)| *reached).max().unwrap_or(0)
    };
    let at_most = |over_us: i64| {
        let begun = done.iter().filter(|(asked, ..)| *asked <= over_us);
        begun.map(|(_, _, at, reached)| reached.unwrap_or(0).max(*at)).max().unwrap_or(0)
    };
    for call in history.calls.iter().filter(|call| call.returned_us.is_some()) {
        let (least, most) = (at_least(call.invoked_us), at_most(call.over_us()));
        if let Some(text) = call_fault(call, least, most) {
            found.add(Property::Compaction, format!("call {}: {text}", call.id));
        }
    }
    for stream in &history.streams {
        let most = at_most(stream.end.map_or(i64::MAX, |(us, _)| us));
        if let Some(text) = stream_fault(stream, at_least(stream.opened_us), most) {
            found.add(Property::Compaction, format!("watch {}: {text}", stream.id));
        }
    }
}

fn call_fault(call: &Call, least: i64, most: i64) -> Option<String> {
    let served = matches!(call.answer, Answer::Row(_) | Answer::Page { .. } | Answer::Count(_));
    let refused = call.answer == Answer::Compacted;
    match (&call.request, &call.answer) {
        (Request::Compact { at }, Answer::Revision(reached)) if reached < at => {
            Some(format!("a compaction to {at} reaches {reached}"))
        }
        // An etcd is empty at revision 1: whether that is compacted its clients cannot tell.
        (Request::Compacted, Answer::Revision(0)) if least <= 1 => None,
        (Request::Compacted, Answer::Revision(told)) if *told < least || *told > most => {
            Some(format!("{told} is compacted, and must be from {least} to {most}"))
        }
        (Request::Get { at, .. } | Request::List { at, .. } | Request::Count { at, .. }, _) => {
            if *at == 0 {
                refused.then(|| "the newest state is compacted".to_owned())
            } else if served && *at < least {
                Some(format!("{at} is served, and {least} is compacted"))
            } else if refused && *at >= most {
                Some(format!("{at} is refused, and {most} is the most that can be compacted"))
            } else {
                None
            }
        }
        _ => None,
    }
}

fn stream_fault(stream: &Stream, least: i64, most: i64) -> Option<String> {
    let cursor = stream.batches.last().map_or(0, |b| b.progress).max(stream.from - 1);
    if stream.from <= least && !stream.batches.is_empty() {
        return Some(format!("it is served from {}, and {least} is compacted", stream.from));
    }
    if matches!(stream.end, Some((_, End::Compacted))) && cursor >= most {
        let text = format!("it is compacted at {cursor}, and {most} is the most that can be");
        return Some(text);
    }
    None
}

//! Leased keys: gone no earlier than their TTL after the write, and not much later.

use std::collections::HashMap;

use super::log::Log;
use super::violation::{Found, Property};
use crate::model::{Answer, History, Kind, Row};

/// Clocks and schedulers are not exact; a lease that ends so much early is not a fault.
const EARLY_US: i64 = 100_000;
/// How much later a key may end, beside the time that the store was away.
const LATE_US: i64 = 2_500_000;

pub(super) fn check(history: &History, log: &Log, found: &mut Found) {
    let mut puts: HashMap<&str, (i64, i64)> = HashMap::new();
    for call in &history.calls {
        let Some(txn) = call.txn() else { continue };
        for (value, ttl) in txn.writes.iter().filter_map(|write| write.put.as_ref()) {
            if *ttl > 0 {
                puts.insert(value, (call.invoked_us, call.over_us()));
            }
        }
    }
    let seen = first_seen(history);
    for (key, versions) in log.versions() {
        for pair in versions.windows(2) {
            let [Some(live), None] = [&pair[0].live, &pair[1].live] else { continue };
            let Some((asked_us, _)) = puts.get(&*live.value) else { continue };
            let end = pair[1].revision;
            let ttl_us = i64::from(live.ttl_secs) * 1_000_000;
            let Some((seen_us, kind_is_delete)) = seen.get(&end) else { continue };
            if *kind_is_delete
                && !deleted_by_call(history, log, end)
                && seen_us + EARLY_US < asked_us + ttl_us
            {
                let text = format!(
                    "{key} with {} s of {} is gone at {end}, after {} ms at most",
                    live.ttl_secs,
                    pair[0].revision,
                    (seen_us - asked_us) / 1000
                );
                found.add(Property::Lease, text);
            }
        }
    }
    late(history, &puts, found);
}

/// When a revision was first told by a watch, and whether as a delete.
fn first_seen(history: &History) -> HashMap<i64, (i64, bool)> {
    let mut seen = HashMap::new();
    for batch in history.streams.iter().flat_map(|stream| &stream.batches) {
        for event in &batch.events {
            let entry = seen.entry(event.row.revision).or_insert((batch.told_us, false));
            entry.0 = entry.0.min(batch.told_us);
            entry.1 = event.kind == Kind::Deleted;
        }
    }
    seen
}

/// A call deleted it, or may have.
fn deleted_by_call(history: &History, log: &Log, revision: i64) -> bool {
    let keys: Vec<&str> = log.writes(revision, revision).map(|(_, key)| key).collect();
    history.calls.iter().any(|call| {
        let deletes = call.txn().is_some_and(|txn| {
            txn.writes.iter().any(|write| write.put.is_none() && keys.contains(&&*write.key))
        });
        deletes
            && match &call.answer {
                Answer::Committed(revisions) => revisions.contains(&revision),
                Answer::Failed(_) | Answer::Unavailable => false,
                _ => true,
            }
    })
}

/// Reads that began after the end of a lease and still saw its key.
fn late(history: &History, puts: &HashMap<&str, (i64, i64)>, found: &mut Found) {
    for call in &history.calls {
        let newest = match &call.request {
            crate::model::Request::Get { at, .. } | crate::model::Request::List { at, .. } => {
                *at == 0
            }
            _ => false,
        };
        let rows: Vec<&Row> = match &call.answer {
            Answer::Row(Some(row)) if newest => vec![row],
            Answer::Page { rows, .. } if newest => rows.iter().collect(),
            _ => continue,
        };
        for row in rows.into_iter().filter(|row| row.ttl_secs > 0) {
            let Some((_, over_us)) = puts.get(&*row.value) else { continue };
            let renewed = history.renewed.iter().filter(|us| **us <= call.invoked_us).max();
            let began_us = renewed.map_or(*over_us, |us| (*us).max(*over_us));
            let end_us = began_us.saturating_add(i64::from(row.ttl_secs) * 1_000_000);
            let away = history.away.iter().map(|(from, until)| {
                let (from, until) = ((*from).max(*over_us), (*until).min(call.invoked_us));
                (until - from).max(0)
            });
            let latest = end_us.saturating_add(LATE_US).saturating_add(away.sum());
            if call.invoked_us > latest {
                let late_ms = (call.invoked_us - end_us) / 1000;
                let text = format!("{} of {} is there {late_ms} ms late", row.key, row.revision);
                found.add(Property::Lease, text);
            }
        }
    }
}

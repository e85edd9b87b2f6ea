//! Checks that keys with a TTL expire no earlier than their TTL, and not much later.

use std::collections::HashMap;

use super::log::Log;
use super::violation::{Property, Violations};
use crate::model::{ChangeKind, History, Response, Row};

/// The tolerance for early expiry, since clocks and schedulers are imprecise.
const EARLY_US: i64 = 100_000;
/// The tolerance for late expiry, in addition to any outages.
const LATE_US: i64 = 2_500_000;

pub(super) fn check(history: &History, log: &Log, violations: &mut Violations) {
    let mut puts: HashMap<&str, (i64, i64)> = HashMap::new();
    for call in &history.calls {
        let Some(txn) = call.txn() else { continue };
        for (value, ttl) in txn.writes.iter().filter_map(|write| write.put.as_ref()) {
            if *ttl > 0 {
                puts.insert(value, (call.invoked_us, call.completed_us()));
            }
        }
    }
    let seen = first_seen(history);
    for (key, versions) in log.versions() {
        for pair in versions.windows(2) {
            let [Some(live), None] = [&pair[0].live, &pair[1].live] else { continue };
            let Some((invoked_us, _)) = puts.get(&*live.value) else { continue };
            let end = pair[1].revision;
            let ttl_us = i64::from(live.ttl_secs) * 1_000_000;
            let Some((seen_us, kind_is_delete)) = seen.get(&end) else { continue };
            if *kind_is_delete
                && !deleted_by_call(history, log, end)
                && seen_us + EARLY_US < invoked_us + ttl_us
            {
                let text = format!(
                    "{key} with a TTL of {} s, written at {}, expired at {end} after at most {} ms",
                    live.ttl_secs,
                    pair[0].revision,
                    (seen_us - invoked_us) / 1000
                );
                violations.add(Property::Lease, text);
            }
        }
    }
    check_late_expiry(history, &puts, violations);
}

/// Maps each revision to the time a watch first delivered it, and whether it was a delete.
fn first_seen(history: &History) -> HashMap<i64, (i64, bool)> {
    let mut seen = HashMap::new();
    for batch in history.streams.iter().flat_map(|stream| &stream.batches) {
        for event in &batch.events {
            let entry = seen.entry(event.row.revision).or_insert((batch.delivered_us, false));
            entry.0 = entry.0.min(batch.delivered_us);
            entry.1 = event.kind == ChangeKind::Deleted;
        }
    }
    seen
}

/// Returns whether the delete at `revision` was, or may have been, requested by a client.
fn deleted_by_call(history: &History, log: &Log, revision: i64) -> bool {
    let keys: Vec<&str> = log.writes(revision, revision).map(|(_, key)| key).collect();
    history.calls.iter().any(|call| {
        let deletes = call.txn().is_some_and(|txn| {
            txn.writes.iter().any(|write| write.put.is_none() && keys.contains(&&*write.key))
        });
        deletes
            && match &call.response {
                Response::Committed(revisions) => revisions.contains(&revision),
                Response::Failed(_) | Response::Unavailable => false,
                _ => true,
            }
    })
}

/// Reports reads that saw a key after it should have expired.
fn check_late_expiry(
    history: &History,
    puts: &HashMap<&str, (i64, i64)>,
    violations: &mut Violations,
) {
    for call in &history.calls {
        let newest = match &call.request {
            crate::model::Request::Get { at, .. } | crate::model::Request::List { at, .. } => {
                *at == 0
            }
            _ => false,
        };
        let rows: Vec<&Row> = match &call.response {
            Response::Row(Some(row)) if newest => vec![row],
            Response::Page { rows, .. } if newest => rows.iter().collect(),
            _ => continue,
        };
        for row in rows.into_iter().filter(|row| row.ttl_secs > 0) {
            let Some((_, completed_us)) = puts.get(&*row.value) else { continue };
            let renewed = history.renewals.iter().filter(|us| **us <= call.invoked_us).max();
            let started_us = renewed.map_or(*completed_us, |us| (*us).max(*completed_us));
            let end_us = started_us.saturating_add(i64::from(row.ttl_secs) * 1_000_000);
            let downtime = history.outages.iter().map(|(from, until)| {
                let (from, until) = ((*from).max(*completed_us), (*until).min(call.invoked_us));
                (until - from).max(0)
            });
            let latest = end_us.saturating_add(LATE_US).saturating_add(downtime.sum());
            if call.invoked_us > latest {
                let late_ms = (call.invoked_us - end_us) / 1000;
                let text = format!(
                    "{} written at {} still exists {late_ms} ms after its expiry",
                    row.key, row.revision
                );
                violations.add(Property::Lease, text);
            }
        }
    }
}

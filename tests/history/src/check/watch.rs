//! Checks each watch stream against the log, from its start revision to its last progress.

use std::collections::{BTreeMap, HashSet};

use super::log::Log;
use super::violation::{Property, Violations};
use crate::model::{ChangeKind, Event, History, Stream, StreamEnd};

pub(super) fn check(history: &History, log: &Log, violations: &mut Violations) {
    for stream in &history.streams {
        let mut report = |property, text: String| {
            violations.add(property, format!("watch {} from {}: {text}", stream.id, stream.from));
        };
        check_events(stream, log, &mut report);
        check_complete(stream, log, &mut report);
        check_atomic(stream, log, &mut report);
    }
}

type Reporter<'f> = &'f mut dyn FnMut(Property, String);

/// Checks the content and order of the events, and the progress of each batch.
fn check_events(stream: &Stream, log: &Log, report: Reporter) {
    let (mut last, mut progress) = (0, 0);
    let mut delivered: HashSet<(i64, &str)> = HashSet::new();
    for batch in &stream.batches {
        for event in &batch.events {
            let (revision, key) = (event.row.revision, &*event.row.key);
            if !delivered.insert((revision, key)) {
                report(Property::Unique, format!("{key} at {revision} was delivered twice"));
            } else if revision < last {
                report(Property::Ordered, format!("{revision} was delivered after {last}"));
            }
            if revision <= progress {
                report(
                    Property::Bookmarkable,
                    format!("{revision} was delivered after progress {progress}"),
                );
            }
            if !key.starts_with(&stream.prefix) || revision < stream.from {
                report(Property::Filtered, format!("{key} at {revision} does not match the watch"));
            }
            last = last.max(revision);
            check_event(event, log, report);
        }
        if batch.progress < last || batch.progress < progress {
            let text = format!("progress {} after {}", batch.progress, last.max(progress));
            report(Property::Bookmarkable, text);
        }
        progress = progress.max(batch.progress);
        // Writes that start after this batch was delivered must be beyond its progress.
        let ceiling = log.ceiling(batch.delivered_us);
        if progress > ceiling && !batch.events.iter().any(|e| e.row.revision > ceiling) {
            let text =
                format!("got progress {progress}, but the write at {} started later", ceiling + 1);
            report(Property::Bookmarkable, text);
        }
    }
    if let Some((us, StreamEnd::Stalled)) = stream.end {
        report(Property::Reliable, format!("stalled at {progress} ({us} us)"));
    }
}

fn check_event(event: &Event, log: &Log, report: Reporter) {
    let Event { kind, row, previous, previous_revision } = event;
    let before = log.row(&row.key, row.revision - 1);
    let (value, at) = before.as_ref().map_or((None, 0), |b| (Some(&b.value), b.revision));
    if previous.as_ref() != value || *previous_revision != at {
        let text = format!(
            "{} at {}: got previous value {previous:?} at {previous_revision}, expected {before:?}",
            row.key, row.revision
        );
        report(Property::PreviousValue, text);
    }
    let created = before.as_ref().map_or(row.revision, |before| before.created);
    if (*kind == ChangeKind::Created) != (before.is_none() && *kind != ChangeKind::Deleted)
        || (row.created != created && before.is_some())
        || (*kind == ChangeKind::Created && row.created != row.revision)
    {
        let text = format!(
            "{} at {}: {kind:?}, created at {}, but the previous row was {before:?}",
            row.key, row.revision, row.created
        );
        report(Property::IsCreate, text);
    }
    if *kind == ChangeKind::Deleted
        && before.as_ref().is_some_and(|before| before.value != row.value)
    {
        let text = format!(
            "the delete of {} at {} has the wrong value {}",
            row.key, row.revision, row.value
        );
        report(Property::TrueEvent, text);
    }
}

/// Checks that every write between `from` and the last progress was delivered.
fn check_complete(stream: &Stream, log: &Log, report: Reporter) {
    let delivered: HashSet<(i64, &str)> = stream
        .batches
        .iter()
        .flat_map(|batch| &batch.events)
        .map(|event| (event.row.revision, &*event.row.key))
        .collect();
    let first = delivered.iter().map(|(revision, _)| *revision).min();
    let last = delivered.iter().map(|(revision, _)| *revision).max();
    let progress = stream.batches.iter().map(|batch| batch.progress).max().unwrap_or(0);
    for (revision, key) in log.writes(stream.from.max(1), progress) {
        if !key.starts_with(&stream.prefix) || delivered.contains(&(revision, key)) {
            continue;
        }
        let (property, position) = match (first, last) {
            (Some(first), _) if revision < first => (Property::Resumable, "at the start"),
            (_, Some(last)) if revision < last => (Property::Reliable, "in the middle"),
            _ => (Property::Bookmarkable, "below its progress"),
        };
        report(property, format!("{key} at {revision} is missing {position}, progress {progress}"));
    }
}

/// Checks that the events of each transaction arrive in one batch.
fn check_atomic(stream: &Stream, log: &Log, report: Reporter) {
    let mut batch_of: BTreeMap<i64, usize> = BTreeMap::new();
    for (index, batch) in stream.batches.iter().enumerate() {
        for event in &batch.events {
            let revision = event.row.revision;
            if *batch_of.entry(revision).or_insert(index) != index {
                report(Property::Atomic, format!("revision {revision} is split over two batches"));
            }
        }
    }
    for (first, last, _) in &log.txns {
        let mut indexes = batch_of.range(*first..=*last).map(|(_, index)| *index);
        let index = indexes.next();
        if indexes.any(|other| Some(other) != index) {
            let text = format!("the transaction {first}..{last} is split over two batches");
            report(Property::Atomic, text);
        }
    }
}

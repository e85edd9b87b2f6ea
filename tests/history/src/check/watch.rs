//! Streams: each against the log, from the revision it was asked for to its last progress.

use std::collections::{BTreeMap, HashSet};

use super::log::Log;
use super::violation::{Found, Property};
use crate::model::{End, Event, History, Kind, Stream};

pub(super) fn check(history: &History, log: &Log, found: &mut Found) {
    for stream in &history.streams {
        let mut say = |property, text: String| {
            found.add(property, format!("watch {} from {}: {text}", stream.id, stream.from));
        };
        one(stream, log, &mut say);
        holes(stream, log, &mut say);
        split(stream, log, &mut say);
    }
}

type Say<'f> = &'f mut dyn FnMut(Property, String);

/// Each event by itself, and its place among the others.
fn one(stream: &Stream, log: &Log, say: Say) {
    let (mut last, mut progress) = (0, 0);
    let mut told: HashSet<(i64, &str)> = HashSet::new();
    for batch in &stream.batches {
        for event in &batch.events {
            let (revision, key) = (event.row.revision, &*event.row.key);
            if !told.insert((revision, key)) {
                say(Property::Unique, format!("{key} at {revision} is told twice"));
            } else if revision < last {
                say(Property::Ordered, format!("{revision} is told after {last}"));
            }
            if revision <= progress {
                say(
                    Property::Bookmarkable,
                    format!("{revision} is told after progress {progress}"),
                );
            }
            if !key.starts_with(&stream.prefix) || revision < stream.from {
                say(Property::Filtered, format!("{key} at {revision} was not asked for"));
            }
            last = last.max(revision);
            true_event(event, log, say);
        }
        if batch.progress < last || batch.progress < progress {
            let text = format!("progress {} after {}", batch.progress, last.max(progress));
            say(Property::Bookmarkable, text);
        }
        progress = progress.max(batch.progress);
        // What is asked for after this was told is later.
        let ceiling = log.ceiling(batch.told_us);
        if progress > ceiling && !batch.events.iter().any(|e| e.row.revision > ceiling) {
            let text = format!("progress {progress}, and {} was asked for only later", ceiling + 1);
            say(Property::Bookmarkable, text);
        }
    }
    if let Some((us, End::Silent)) = stream.end {
        say(Property::Reliable, format!("it stands still at {progress} ({us} us)"));
    }
}

fn true_event(event: &Event, log: &Log, say: Say) {
    let Event { kind, row, previous, previous_revision } = event;
    let before = log.row(&row.key, row.revision - 1);
    let (value, at) = before.as_ref().map_or((None, 0), |b| (Some(&b.value), b.revision));
    if previous.as_ref() != value || *previous_revision != at {
        let text = format!(
            "{} at {}: {previous:?} of {previous_revision} before it, and was {before:?}",
            row.key, row.revision
        );
        say(Property::PreviousValue, text);
    }
    let created = before.as_ref().map_or(row.revision, |before| before.created);
    if (*kind == Kind::Created) != (before.is_none() && *kind != Kind::Deleted)
        || (row.created != created && before.is_some())
        || (*kind == Kind::Created && row.created != row.revision)
    {
        let text = format!(
            "{} at {}: {kind:?}, created at {}, and before it was {before:?}",
            row.key, row.revision, row.created
        );
        say(Property::IsCreate, text);
    }
    if *kind == Kind::Deleted && before.as_ref().is_some_and(|before| before.value != row.value) {
        let text = format!("the delete of {} at {} shows {}", row.key, row.revision, row.value);
        say(Property::TrueEvent, text);
    }
}

/// All that was written from `from` to the last progress has been told.
fn holes(stream: &Stream, log: &Log, say: Say) {
    let told: HashSet<(i64, &str)> = stream
        .batches
        .iter()
        .flat_map(|batch| &batch.events)
        .map(|event| (event.row.revision, &*event.row.key))
        .collect();
    let first = told.iter().map(|(revision, _)| *revision).min();
    let last = told.iter().map(|(revision, _)| *revision).max();
    let progress = stream.batches.iter().map(|batch| batch.progress).max().unwrap_or(0);
    for (revision, key) in log.writes(stream.from.max(1), progress) {
        if !key.starts_with(&stream.prefix) || told.contains(&(revision, key)) {
            continue;
        }
        let (property, where_) = match (first, last) {
            (Some(first), _) if revision < first => (Property::Resumable, "at its begin"),
            (_, Some(last)) if revision < last => (Property::Reliable, "in it"),
            _ => (Property::Bookmarkable, "below its progress"),
        };
        say(property, format!("{key} at {revision} is missing {where_}, progress {progress}"));
    }
}

/// A transaction's events come in one batch.
fn split(stream: &Stream, log: &Log, say: Say) {
    let mut batch_of: BTreeMap<i64, usize> = BTreeMap::new();
    for (place, batch) in stream.batches.iter().enumerate() {
        for event in &batch.events {
            let revision = event.row.revision;
            if *batch_of.entry(revision).or_insert(place) != place {
                say(Property::Atomic, format!("revision {revision} is split over two batches"));
            }
        }
    }
    for (first, last, _) in &log.txns {
        let mut places = batch_of.range(*first..=*last).map(|(_, place)| *place);
        let place = places.next();
        if places.any(|other| Some(other) != place) {
            let text = format!("the transaction {first}..{last} is split over two batches");
            say(Property::Atomic, text);
        }
    }
}

//! The contents of the cache: the live rows of a store and their recent versions.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::{Duration, Instant};

use fp_base::Revision;

use crate::{Batch, Event, EventKind, Key, ListQuery, Page, Row};

/// How long old versions are kept.
const HISTORY_RETENTION: Duration = Duration::from_secs(10);
/// The maximum number of writes in the history.
const HISTORY_WRITES_MAX: usize = 10_000;
/// The estimated size of a row, excluding its key and value.
const ROW_BYTES: usize = 128;

pub(super) struct State {
    /// The versions of each key, oldest first, starting with the one visible at `oldest`. `None` is
    /// a delete.
    versions: BTreeMap<Key, Vec<(Revision, Option<Row>)>>,
    /// The writes after `oldest`.
    writes: VecDeque<(Instant, Revision, Key)>,
    /// The oldest readable revision.
    oldest: Revision,
    /// The newest readable revision.
    progress: Revision,
    bytes: usize,
    bytes_max: usize,
}

impl State {
    pub(super) fn new(at: Revision, bytes_max: usize) -> Self {
        let (versions, writes) = (BTreeMap::new(), VecDeque::new());
        Self { versions, writes, oldest: at, progress: at, bytes: 0, bytes_max }
    }

    pub(super) fn is_over_limit(&self) -> bool {
        self.bytes > self.bytes_max
    }

    pub(super) fn progress(&self) -> Revision {
        self.progress
    }

    pub(super) fn covers(&self, at: Revision) -> bool {
        self.oldest <= at && at <= self.progress
    }

    /// Adds a row during the initial load.
    pub(super) fn insert(&mut self, row: Row) {
        self.add(row.key.clone(), row.revision, Some(row));
    }

    pub(super) fn apply(&mut self, batch: Batch) {
        let now = Instant::now();
        for Event { kind, row, .. } in batch.events {
            let (key, revision) = (row.key.clone(), row.revision);
            self.writes.push_back((now, revision, key.clone()));
            self.add(key, revision, (kind != EventKind::Deleted).then_some(row));
        }
        self.progress = self.progress.max(batch.progress);
        while let Some((at, revision, _)) = self.writes.front()
            && (self.writes.len() > HISTORY_WRITES_MAX
                || self.is_over_limit()
                || now.saturating_duration_since(*at) > HISTORY_RETENTION)
        {
            self.compact(*revision);
        }
    }

    fn add(&mut self, key: Key, revision: Revision, row: Option<Row>) {
        self.bytes += size(&key, row.as_ref());
        self.versions.entry(key).or_default().push((revision, row));
    }

    /// Discards the versions that only reads before `oldest` would need.
    pub(super) fn compact(&mut self, oldest: Revision) {
        if oldest <= self.oldest {
            return;
        }
        self.oldest = oldest;
        while self.writes.front().is_some_and(|(_, revision, _)| *revision <= oldest) {
            let Some((_, _, key)) = self.writes.pop_front() else { break };
            let Some(versions) = self.versions.get_mut(&key) else { continue };
            let n_below = versions.partition_point(|(revision, _)| *revision <= oldest);
            // Keep the version that is visible at `oldest`, unless it is a delete.
            let kept = n_below.saturating_sub(1);
            let n_removed = if versions.get(kept).is_some_and(|(_, row)| row.is_none()) {
                n_below
            } else {
                kept
            };
            let removed = versions.drain(..n_removed);
            self.bytes -= removed.map(|(_, row)| size(&key, row.as_ref())).sum::<usize>();
            if versions.is_empty() {
                self.versions.remove(&key);
            }
        }
    }

    pub(super) fn get(&self, key: &str, at: Revision) -> Option<Row> {
        visible_at(self.versions.get(key)?, at).cloned()
    }

    pub(super) fn list(&self, query: &ListQuery<'_>, at: Revision) -> Page {
        let start = match query.start_after {
            Some(after) if after >= query.prefix => Bound::Excluded(after),
            _ => Bound::Included(query.prefix),
        };
        let limit = if query.limit == 0 { usize::MAX } else { query.limit };
        let mut live = self
            .versions
            .range::<str, _>((start, Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(query.prefix))
            .filter_map(|(_, versions)| visible_at(versions, at));
        let rows = live.by_ref().take(limit).cloned().collect();
        Page { rows, revision: at, more: live.next().is_some() }
    }

    /// Counts the live keys in `[from, end)`.
    pub(super) fn count(&self, from: &str, end: Option<&str>, at: Revision) -> u64 {
        if end.is_some_and(|end| end <= from) {
            return 0;
        }
        let end = end.map_or(Bound::Unbounded, Bound::Excluded);
        let within = self.versions.range::<str, _>((Bound::Included(from), end));
        within.filter(|(_, versions)| visible_at(versions, at).is_some()).count() as u64
    }
}

fn visible_at(versions: &[(Revision, Option<Row>)], at: Revision) -> Option<&Row> {
    let below = versions.iter().rev().find(|(revision, _)| *revision <= at);
    below?.1.as_ref()
}

fn size(key: &str, row: Option<&Row>) -> usize {
    ROW_BYTES + key.len() + row.map_or(0, |row| row.value.len())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::Lifetime;

    fn row(key: &str, revision: i64, n_bytes: usize) -> Row {
        let value = Bytes::from(vec![b'v'; n_bytes]);
        let (revision, created) = (Revision(revision), Revision(revision));
        Row { key: key.into(), value, revision, created, lifetime: Lifetime::Forever }
    }

    fn write(state: &mut State, kind: EventKind, row: Row) {
        let progress = row.revision;
        let event = Event { kind, row, previous: None, previous_revision: Revision::ZERO };
        state.apply(Batch { events: vec![event], progress });
    }

    fn keys(state: &State, at: i64) -> String {
        assert!(state.covers(Revision(at)));
        let query = ListQuery { prefix: "/", ..ListQuery::default() };
        let rows = state.list(&query, Revision(at)).rows;
        rows.iter().map(|row| format!("{}@{} ", row.key, row.revision.0)).collect()
    }

    #[test]
    fn keeps_history_until_compacted() {
        let mut state = State::new(Revision(10), 1 << 20);
        state.insert(row("/a", 5, 1));
        state.insert(row("/b", 6, 1));
        write(&mut state, EventKind::Updated, row("/a", 11, 1));
        write(&mut state, EventKind::Deleted, row("/b", 12, 1));
        write(&mut state, EventKind::Created, row("/b", 13, 1));
        write(&mut state, EventKind::Deleted, row("/b", 14, 1));
        let all = [
            (10, "/a@5 /b@6 "),
            (11, "/a@11 /b@6 "),
            (12, "/a@11 "),
            (13, "/a@11 /b@13 "),
            (14, "/a@11 "),
        ];
        for (at, want) in all {
            assert_eq!(keys(&state, at), want, "at {at}");
        }
        for oldest in [11, 12, 13, 14] {
            state.compact(Revision(oldest));
            assert!(!state.covers(Revision(oldest - 1)));
            for (at, want) in all.iter().filter(|(at, _)| *at >= oldest) {
                assert_eq!(keys(&state, *at), *want, "at {at} after compacting to {oldest}");
            }
        }
        assert_eq!(state.bytes, size("/a", Some(&row("/a", 11, 1))), "only live rows remain");
        assert!(state.versions.len() == 1 && state.writes.is_empty());
    }

    #[test]
    fn evicts_history_but_not_live_rows() {
        let mut state = State::new(Revision(1), 3_000);
        for revision in 2..100 {
            write(&mut state, EventKind::Updated, row("/a", revision, 1_000));
            assert!(!state.is_over_limit(), "{}", state.bytes);
        }
        assert_eq!(keys(&state, 99), "/a@99 ");
        for revision in 100..103 {
            write(&mut state, EventKind::Created, row(&format!("/{revision}"), revision, 1_000));
        }
        assert!(state.is_over_limit(), "the live rows exceed the limit");
    }
}

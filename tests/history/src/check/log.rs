//! Rebuilds the total order of writes from acknowledgements, events and returned rows.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::violation::{Property, Violations};
use crate::model::{Call, ChangeKind, Compare, History, Request, Response, Row};

/// The state of a key between two writes.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) revision: i64,
    /// `None` after a delete.
    pub(super) live: Option<LiveValue>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LiveValue {
    pub(super) value: String,
    pub(super) created: i64,
    pub(super) ttl_secs: u32,
}

/// The value and TTL of a write, or `None` for a delete.
type Put = Option<(String, u32)>;

pub(super) struct Log {
    keys: BTreeMap<String, Vec<Version>>,
    /// The writes at each revision, by key.
    by_revision: BTreeMap<i64, BTreeMap<String, Put>>,
    /// The first revision, last revision and call index of each transaction with known revisions.
    pub(super) txns: Vec<(i64, i64, usize)>,
    /// Maps a call's index to the revision of its first write, whether acknowledged or only
    /// observed.
    pub(super) first_revisions: HashMap<usize, i64>,
    /// The result of [`compactions`].
    compactions: Vec<(i64, i64, i64, Option<i64>)>,
    /// The start time of each write in order, with the lowest revision of any write started then or
    /// later.
    write_starts: Vec<(i64, i64)>,
}

impl Log {
    pub(super) fn new(history: &History, violations: &mut Violations) -> Self {
        let mut log = Self {
            keys: BTreeMap::new(),
            by_revision: BTreeMap::new(),
            txns: Vec::new(),
            first_revisions: HashMap::new(),
            compactions: compactions(history),
            write_starts: Vec::new(),
        };
        log.add_acknowledged(history, violations);
        log.add_observed(history, violations);
        log.resolve(history, violations);
        log.build_versions();
        log
    }

    fn write(
        &mut self,
        revision: i64,
        key: &str,
        put: Put,
        source: &str,
        violations: &mut Violations,
    ) {
        let keys = self.by_revision.entry(revision).or_default();
        match keys.get(key) {
            None => {
                keys.insert(key.to_owned(), put);
            }
            Some(existing) if *existing != put => violations.add(
                Property::UniqueRevision,
                format!("revision {revision} of {key} is {existing:?}, but {source} has {put:?}"),
            ),
            Some(_) => {}
        }
    }

    fn add_acknowledged(&mut self, history: &History, violations: &mut Violations) {
        let mut owners: HashMap<i64, u64> = HashMap::new();
        for (index, call) in history.calls.iter().enumerate() {
            let (Some(txn), Response::Committed(revisions)) = (call.txn(), &call.response) else {
                continue;
            };
            let source = format!("call {}", call.id);
            let mut distinct = revisions.clone();
            distinct.dedup();
            for revision in distinct {
                if let Some(other) = owners.insert(revision, call.id) {
                    let text =
                        format!("calls {other} and {} both have revision {revision}", call.id);
                    violations.add(Property::UniqueRevision, text);
                }
            }
            let puts = txn.writes.iter().filter(|write| write.put.is_some()).count();
            // Deleting a missing key consumes no revision.
            let written: Vec<_> = if revisions.len() == txn.writes.len() {
                txn.writes.iter().collect()
            } else if revisions.len() == puts {
                txn.writes.iter().filter(|write| write.put.is_some()).collect()
            } else {
                let n = txn.writes.len();
                let text = format!("{source}: {n} writes have the revisions {revisions:?}");
                violations.add(Property::Linearizable, text);
                continue;
            };
            for (revision, write) in revisions.iter().zip(written) {
                self.write(*revision, &write.key, write.put.clone(), &source, violations);
            }
            if let (Some(first), Some(last)) = (revisions.first(), revisions.last()) {
                self.txns.push((*first, *last, index));
                self.first_revisions.insert(index, *first);
            }
        }
    }

    fn add_observed(&mut self, history: &History, violations: &mut Violations) {
        for stream in &history.streams {
            let source = format!("watch {}", stream.id);
            for event in stream.batches.iter().flat_map(|batch| &batch.events) {
                let row = &event.row;
                let put =
                    (event.kind != ChangeKind::Deleted).then(|| (row.value.clone(), row.ttl_secs));
                self.write(row.revision, &row.key, put, &source, violations);
            }
        }
        for call in &history.calls {
            let rows: Vec<&Row> = match &call.response {
                Response::Row(row) => row.iter().collect(),
                Response::Page { rows, .. } => rows.iter().collect(),
                Response::Failed(rows) => rows.iter().flatten().collect(),
                _ => Vec::new(),
            };
            for row in rows {
                let put = Some((row.value.clone(), row.ttl_secs));
                self.write(row.revision, &row.key, put, &format!("call {}", call.id), violations);
            }
        }
    }

    /// Matches each observed write to the call that requested it. This also reveals which
    /// unacknowledged calls committed.
    fn resolve(&mut self, history: &History, violations: &mut Violations) {
        let mut writers: HashMap<&str, (usize, &str)> = HashMap::new();
        let mut deleters: HashMap<&str, Vec<&Call>> = HashMap::new();
        let mut together: BTreeSet<(&str, &str)> = BTreeSet::new();
        for (index, call) in history.calls.iter().enumerate() {
            let Some(txn) = call.txn() else { continue };
            for write in &txn.writes {
                match &write.put {
                    Some((value, _)) => {
                        writers.insert(value, (index, &write.key));
                    }
                    None => deleters.entry(&write.key).or_default().push(call),
                }
                together.extend(txn.writes.iter().map(|other| (&*write.key, &*other.key)));
            }
        }
        let mut firsts: HashMap<usize, (i64, i64)> = HashMap::new();
        for (revision, keys) in &self.by_revision {
            let names: Vec<&str> = keys.keys().map(String::as_str).collect();
            for pair in names.windows(2).filter(|pair| !together.contains(&(pair[0], pair[1]))) {
                let text =
                    format!("revision {revision} was assigned to both {} and {}", pair[0], pair[1]);
                violations.add(Property::UniqueRevision, text);
            }
            for (key, put) in keys {
                let Some((value, _)) = put else {
                    self.check_delete(*revision, key, deleters.get(&**key), violations);
                    continue;
                };
                match writers.get(&**value) {
                    Some((index, requested_key)) if requested_key == key => {
                        let first = firsts.entry(*index).or_insert((*revision, *revision));
                        first.1 = *revision;
                    }
                    _ => violations.add(
                        Property::Genuine,
                        format!("{key}={value} at {revision} was not requested by any client"),
                    ),
                }
            }
        }
        for (index, (first, last)) in firsts {
            let call = &history.calls[index];
            match &call.response {
                Response::Committed(_) => continue,
                Response::Failed(_) | Response::Unavailable => violations.add(
                    Property::DefiniteOutcome,
                    format!("call {} was rejected, but its write has revision {first}", call.id),
                ),
                _ => {}
            }
            self.txns.push((first, last, index));
            self.first_revisions.insert(index, first);
        }
        self.txns.sort_unstable();
        let invoked = self
            .first_revisions
            .iter()
            .map(|(index, first)| (history.calls[*index].invoked_us, *first));
        self.write_starts = invoked.collect();
        self.write_starts.sort_unstable();
        let mut least = i64::MAX;
        for (_, revision) in self.write_starts.iter_mut().rev() {
            least = least.min(*revision);
            *revision = least;
        }
    }

    /// Checks that a delete was requested by a client or caused by a TTL.
    fn check_delete(
        &self,
        revision: i64,
        key: &str,
        deleters: Option<&Vec<&Call>>,
        violations: &mut Violations,
    ) {
        let may_have_deleted = |call: &&&Call| match &call.response {
            Response::Committed(revisions) => revisions.contains(&revision),
            Response::Failed(_) | Response::Unavailable => false,
            _ => true,
        };
        let before = self.by_revision.range(..revision).rev();
        let last = before.filter_map(|(_, keys)| keys.get(key)).next();
        let leased = matches!(last, Some(Some((_, ttl))) if *ttl > 0);
        if !leased && deleters.is_none_or(|calls| calls.iter().find(may_have_deleted).is_none()) {
            let text = format!("the delete of {key} at {revision} was not requested by any client");
            violations.add(Property::Genuine, text);
        }
    }

    fn build_versions(&mut self) {
        for (revision, keys) in &self.by_revision {
            for (key, put) in keys {
                let versions = self.keys.entry(key.clone()).or_default();
                let before = versions.last().and_then(|version| version.live.as_ref());
                let created = before.map_or(*revision, |live| live.created);
                let live =
                    put.clone().map(|(value, ttl_secs)| LiveValue { value, created, ttl_secs });
                versions.push(Version { revision: *revision, live });
            }
        }
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = (&str, &[Version])> {
        self.keys.iter().map(|(key, versions)| (&**key, &**versions))
    }

    pub(super) fn versions_of(&self, key: &str) -> &[Version] {
        self.keys.get(key).map_or(&[], |versions| versions)
    }

    /// Returns the key's last version at or before `at`, which may be a delete.
    pub(super) fn version(&self, key: &str, at: i64) -> Option<&Version> {
        let versions = self.versions_of(key);
        let n = versions.partition_point(|version| version.revision <= at);
        n.checked_sub(1).map(|last| &versions[last])
    }

    pub(super) fn row(&self, key: &str, at: i64) -> Option<Row> {
        let version = self.version(key, at)?;
        let LiveValue { value, created, ttl_secs } = version.live.clone()?;
        Some(Row { key: key.to_owned(), value, revision: version.revision, created, ttl_secs })
    }

    /// Returns the rows that are live at `at` and start with `prefix`, in key order.
    pub(super) fn rows(&self, prefix: &str, at: i64) -> Vec<Row> {
        let keys = self.keys.range(prefix.to_owned()..).map(|(key, _)| key);
        keys.take_while(|key| key.starts_with(prefix)).filter_map(|key| self.row(key, at)).collect()
    }

    /// Returns the revisions in `(after, up_to]`.
    pub(super) fn revisions(&self, after: i64, up_to: i64) -> impl Iterator<Item = i64> {
        let later = self.by_revision.range(after + 1..).map(|(revision, _)| *revision);
        later.take_while(move |revision| *revision <= up_to)
    }

    /// Returns the revision and key of each write in `[from, up_to]`.
    pub(super) fn writes(&self, from: i64, up_to: i64) -> impl Iterator<Item = (i64, &str)> {
        self.by_revision
            .range(from..)
            .take_while(move |(revision, _)| **revision <= up_to)
            .flat_map(|(revision, keys)| keys.keys().map(move |key| (*revision, &**key)))
    }

    /// Returns the transaction that is only partly applied at `revision`, if any.
    pub(super) fn partial_txn_at(&self, revision: i64) -> Option<&(i64, i64, usize)> {
        let n = self.txns.partition_point(|(first, ..)| *first <= revision);
        self.txns[..n].last().filter(|(_, last, _)| *last > revision)
    }

    /// Returns the highest revision that precedes all writes started after `completed_us`.
    pub(super) fn ceiling(&self, completed_us: i64) -> i64 {
        let n = self.write_starts.partition_point(|(invoked, _)| *invoked <= completed_us);
        self.write_starts.get(n).map_or(i64::MAX, |(_, least)| least - 1)
    }

    /// Returns the highest revision that compactions started by `completed_us` may have reached.
    pub(super) fn compacted_at_most(&self, completed_us: i64) -> i64 {
        let started = self.compactions.iter().filter(|(invoked, ..)| *invoked <= completed_us);
        started.map(|(_, _, at, reached)| reached.unwrap_or(*at).max(*at)).max().unwrap_or(0)
    }

    /// Returns whether a store may let the compare succeed at `at`. A range compare may ignore keys
    /// that were created and then deleted.
    pub(super) fn may_hold(&self, compare: &Compare, at: i64) -> bool {
        match compare {
            Compare::Unchanged { from, end, since } => self
                .writes_into(from, end, *since, at)
                .all(|key| self.row(key, at) == self.row(key, *since)),
            compare => self.key_holds(compare, at),
        }
    }

    /// Returns whether a store may let the compare fail at `at`. A range compare may fail because
    /// of any write in the range.
    pub(super) fn may_fail(&self, compare: &Compare, at: i64) -> bool {
        match compare {
            Compare::Unchanged { from, end, since } => {
                self.writes_into(from, end, *since, at).next().is_some()
            }
            compare => !self.key_holds(compare, at),
        }
    }

    fn key_holds(&self, compare: &Compare, at: i64) -> bool {
        match compare {
            Compare::Absent(key) => self.row(key, at).is_none(),
            Compare::At(key, revision) => {
                self.row(key, at).is_some_and(|row| row.revision == *revision)
            }
            Compare::Unchanged { .. } => unreachable!("callers handle range compares"),
        }
    }

    /// Returns the keys in `[from, end)` that were written at revisions in `(since, at]`.
    fn writes_into(
        &self,
        from: &str,
        end: &str,
        since: i64,
        at: i64,
    ) -> impl Iterator<Item = &str> {
        let keys = self.writes(since + 1, at).map(|(_, key)| key);
        keys.filter(move |key| from <= *key && *key < end)
    }
}

/// Returns the start time, completion time, requested revision and resulting revision of each
/// compaction.
pub(super) fn compactions(history: &History) -> Vec<(i64, i64, i64, Option<i64>)> {
    let compaction = |call: &Call| {
        let Request::Compact { at } = call.request else { return None };
        let reached = match call.response {
            Response::Revision(revision) => Some(revision),
            _ => None,
        };
        Some((call.invoked_us, call.completed_us(), at, reached))
    };
    history.calls.iter().filter_map(compaction).collect()
}

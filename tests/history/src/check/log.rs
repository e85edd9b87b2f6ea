//! The one order of writes, made from acknowledgements, events and rows.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::violation::{Found, Property};
use crate::model::{Answer, Call, Compare, History, Kind, Request, Row};

/// A key from one write to the next.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) revision: i64,
    /// `None` after a delete.
    pub(super) live: Option<Live>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Live {
    pub(super) value: String,
    pub(super) created: i64,
    pub(super) ttl_secs: u32,
}

/// What a write put: value and TTL; `None` is a delete.
type Put = Option<(String, u32)>;

pub(super) struct Log {
    keys: BTreeMap<String, Vec<Version>>,
    /// What was written at a revision, by key.
    by_revision: BTreeMap<i64, BTreeMap<String, Put>>,
    /// The transactions whose revisions are known: first, last, and the place of the call.
    pub(super) txns: Vec<(i64, i64, usize)>,
    /// By the place of the call: the revision of its first write, acknowledged or seen.
    pub(super) happened: HashMap<usize, i64>,
    /// Compactions: when asked, when over, the revision asked and the answer's.
    compactions: Vec<(i64, i64, i64, Option<i64>)>,
    /// Writes by when they were asked, with the least revision of all asked then or later.
    asked: Vec<(i64, i64)>,
}

impl Log {
    pub(super) fn new(history: &History, found: &mut Found) -> Self {
        let mut log = Self {
            keys: BTreeMap::new(),
            by_revision: BTreeMap::new(),
            txns: Vec::new(),
            happened: HashMap::new(),
            compactions: compactions(history),
            asked: Vec::new(),
        };
        log.take_acknowledged(history, found);
        log.take_seen(history, found);
        log.resolve(history, found);
        log.make_versions();
        log
    }

    fn write(&mut self, revision: i64, key: &str, put: Put, who: &str, found: &mut Found) {
        let keys = self.by_revision.entry(revision).or_default();
        match keys.get(key) {
            None => {
                keys.insert(key.to_owned(), put);
            }
            Some(there) if *there != put => found.add(
                Property::UniqueRevision,
                format!("revision {revision} of {key} is {there:?}, and {who} has {put:?}"),
            ),
            Some(_) => {}
        }
    }

    fn take_acknowledged(&mut self, history: &History, found: &mut Found) {
        let mut owners: HashMap<i64, u64> = HashMap::new();
        for (place, call) in history.calls.iter().enumerate() {
            let (Some(txn), Answer::Committed(revisions)) = (call.txn(), &call.answer) else {
                continue;
            };
            let who = format!("call {}", call.id);
            let mut distinct = revisions.clone();
            distinct.dedup();
            for revision in distinct {
                if let Some(other) = owners.insert(revision, call.id) {
                    let text =
                        format!("calls {other} and {} both have revision {revision}", call.id);
                    found.add(Property::UniqueRevision, text);
                }
            }
            let puts = txn.writes.iter().filter(|write| write.put.is_some()).count();
            // A delete of what is not there takes no revision.
            let written: Vec<_> = if revisions.len() == txn.writes.len() {
                txn.writes.iter().collect()
            } else if revisions.len() == puts {
                txn.writes.iter().filter(|write| write.put.is_some()).collect()
            } else {
                let n = txn.writes.len();
                let text = format!("{who}: {n} writes have the revisions {revisions:?}");
                found.add(Property::Linearizable, text);
                continue;
            };
            for (revision, write) in revisions.iter().zip(written) {
                self.write(*revision, &write.key, write.put.clone(), &who, found);
            }
            if let (Some(first), Some(last)) = (revisions.first(), revisions.last()) {
                self.txns.push((*first, *last, place));
                self.happened.insert(place, *first);
            }
        }
    }

    fn take_seen(&mut self, history: &History, found: &mut Found) {
        for stream in &history.streams {
            let who = format!("watch {}", stream.id);
            for event in stream.batches.iter().flat_map(|batch| &batch.events) {
                let row = &event.row;
                let put = (event.kind != Kind::Deleted).then(|| (row.value.clone(), row.ttl_secs));
                self.write(row.revision, &row.key, put, &who, found);
            }
        }
        for call in &history.calls {
            let rows: Vec<&Row> = match &call.answer {
                Answer::Row(row) => row.iter().collect(),
                Answer::Page { rows, .. } => rows.iter().collect(),
                Answer::Failed(rows) => rows.iter().flatten().collect(),
                _ => Vec::new(),
            };
            for row in rows {
                let put = Some((row.value.clone(), row.ttl_secs));
                self.write(row.revision, &row.key, put, &format!("call {}", call.id), found);
            }
        }
    }

    /// Which calls have happened whose answer does not say so, and who wrote what was seen.
    fn resolve(&mut self, history: &History, found: &mut Found) {
        let mut writers: HashMap<&str, (usize, &str)> = HashMap::new();
        let mut deleters: HashMap<&str, Vec<&Call>> = HashMap::new();
        let mut together: BTreeSet<(&str, &str)> = BTreeSet::new();
        for (place, call) in history.calls.iter().enumerate() {
            let Some(txn) = call.txn() else { continue };
            for write in &txn.writes {
                match &write.put {
                    Some((value, _)) => {
                        writers.insert(value, (place, &write.key));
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
                let text = format!("revision {revision} is given to {} and {}", pair[0], pair[1]);
                found.add(Property::UniqueRevision, text);
            }
            for (key, put) in keys {
                let Some((value, _)) = put else {
                    self.check_delete(*revision, key, deleters.get(&**key), found);
                    continue;
                };
                match writers.get(&**value) {
                    Some((place, asked)) if asked == key => {
                        let first = firsts.entry(*place).or_insert((*revision, *revision));
                        first.1 = *revision;
                    }
                    _ => found.add(
                        Property::Genuine,
                        format!("{key}={value} at {revision}: nobody asked for it"),
                    ),
                }
            }
        }
        for (place, (first, last)) in firsts {
            let call = &history.calls[place];
            match &call.answer {
                Answer::Committed(_) => continue,
                Answer::Failed(_) | Answer::Unavailable => found.add(
                    Property::DefiniteOutcome,
                    format!("call {} was refused, and its write is revision {first}", call.id),
                ),
                _ => {}
            }
            self.txns.push((first, last, place));
            self.happened.insert(place, first);
        }
        self.txns.sort_unstable();
        let asked =
            self.happened.iter().map(|(place, first)| (history.calls[*place].invoked_us, *first));
        self.asked = asked.collect();
        self.asked.sort_unstable();
        let mut least = i64::MAX;
        for (_, revision) in self.asked.iter_mut().rev() {
            least = least.min(*revision);
            *revision = least;
        }
    }

    /// A delete is somebody's, or the end of a lease.
    fn check_delete(&self, revision: i64, key: &str, by: Option<&Vec<&Call>>, found: &mut Found) {
        let ours = |call: &&&Call| match &call.answer {
            Answer::Committed(revisions) => revisions.contains(&revision),
            Answer::Failed(_) | Answer::Unavailable => false,
            _ => true,
        };
        let before = self.by_revision.range(..revision).rev();
        let last = before.filter_map(|(_, keys)| keys.get(key)).next();
        let leased = matches!(last, Some(Some((_, ttl))) if *ttl > 0);
        if !leased && by.is_none_or(|calls| calls.iter().find(ours).is_none()) {
            let text = format!("{key} is deleted at {revision}: nobody asked for it");
            found.add(Property::Genuine, text);
        }
    }

    fn make_versions(&mut self) {
        for (revision, keys) in &self.by_revision {
            for (key, put) in keys {
                let versions = self.keys.entry(key.clone()).or_default();
                let before = versions.last().and_then(|version| version.live.as_ref());
                let created = before.map_or(*revision, |live| live.created);
                let live = put.clone().map(|(value, ttl_secs)| Live { value, created, ttl_secs });
                versions.push(Version { revision: *revision, live });
            }
        }
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = (&str, &[Version])> {
        self.keys.iter().map(|(key, versions)| (&**key, &**versions))
    }

    pub(super) fn of(&self, key: &str) -> &[Version] {
        self.keys.get(key).map_or(&[], |versions| versions)
    }

    /// The key's last version at or before `at`, live or not.
    pub(super) fn version(&self, key: &str, at: i64) -> Option<&Version> {
        let versions = self.of(key);
        let n = versions.partition_point(|version| version.revision <= at);
        n.checked_sub(1).map(|last| &versions[last])
    }

    pub(super) fn row(&self, key: &str, at: i64) -> Option<Row> {
        let version = self.version(key, at)?;
        let Live { value, created, ttl_secs } = version.live.clone()?;
        Some(Row { key: key.to_owned(), value, revision: version.revision, created, ttl_secs })
    }

    /// The live rows that begin with `prefix`, at `at`, in key order.
    pub(super) fn rows(&self, prefix: &str, at: i64) -> Vec<Row> {
        let keys = self.keys.range(prefix.to_owned()..).map(|(key, _)| key);
        keys.take_while(|key| key.starts_with(prefix)).filter_map(|key| self.row(key, at)).collect()
    }

    /// The revisions after `after` and up to `upto`.
    pub(super) fn revisions(&self, after: i64, upto: i64) -> impl Iterator<Item = i64> {
        let later = self.by_revision.range(after + 1..).map(|(revision, _)| *revision);
        later.take_while(move |revision| *revision <= upto)
    }

    /// The writes from revision `from` up to `upto`: revision and key.
    pub(super) fn writes(&self, from: i64, upto: i64) -> impl Iterator<Item = (i64, &str)> {
        self.by_revision
            .range(from..)
            .take_while(move |(revision, _)| **revision <= upto)
            .flat_map(|(revision, keys)| keys.keys().map(move |key| (*revision, &**key)))
    }

    /// The transaction whose writes begin at or before `revision` and end after it.
    pub(super) fn within(&self, revision: i64) -> Option<&(i64, i64, usize)> {
        let n = self.txns.partition_point(|(first, ..)| *first <= revision);
        self.txns[..n].last().filter(|(_, last, _)| *last > revision)
    }

    /// What is asked for after `over_us` has a later revision than this.
    pub(super) fn ceiling(&self, over_us: i64) -> i64 {
        let n = self.asked.partition_point(|(asked, _)| *asked <= over_us);
        self.asked.get(n).map_or(i64::MAX, |(_, least)| least - 1)
    }

    /// The highest revision that a compaction asked for before `over_us` may have reached.
    pub(super) fn compacted_at_most(&self, over_us: i64) -> i64 {
        let begun = self.compactions.iter().filter(|(asked, ..)| *asked <= over_us);
        begun.map(|(_, _, at, reached)| reached.unwrap_or(*at).max(*at)).max().unwrap_or(0)
    }

    /// Whether a store may say that it holds. A range may be as it was for it: what was written
    /// since came and is gone.
    pub(super) fn may_hold(&self, compare: &Compare, at: i64) -> bool {
        match compare {
            Compare::Unchanged { from, end, since } => self
                .writes_into(from, end, *since, at)
                .all(|key| self.row(key, at) == self.row(key, *since)),
            compare => self.key_holds(compare, at),
        }
    }

    /// Whether a store may say that it does not hold: of a range, any write since may be why.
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
            Compare::Unchanged { .. } => unreachable!("it is of a range"),
        }
    }

    /// The keys written after `since` and up to `at`, of those from `from` on and before `end`.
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

/// Asked, over, revision, answer.
pub(super) fn compactions(history: &History) -> Vec<(i64, i64, i64, Option<i64>)> {
    let compaction = |call: &Call| {
        let Request::Compact { at } = call.request else { return None };
        let reached = match call.answer {
            Answer::Revision(revision) => Some(revision),
            _ => None,
        };
        Some((call.invoked_us, call.over_us(), at, reached))
    };
    history.calls.iter().filter_map(compaction).collect()
}

//! Checks that each call took effect at a single revision between its floor and its ceiling. The
//! floor is the newest revision observed before the call started. The ceiling is just below the
//! first write that started after the call returned.

use super::log::Log;
use super::violation::{Property, Violations};
use crate::model::{Call, History, Request, Response, Row, Txn};

pub(super) fn check(history: &History, log: &Log, violations: &mut Violations) {
    let mut items: Vec<(i64, Observation)> = Vec::new();
    for (index, call) in history.calls.iter().enumerate() {
        items.push((call.completed_us(), Observation::Call(index)));
    }
    for batch in history.streams.iter().flat_map(|stream| &stream.batches) {
        if let Some(event) = batch.events.last() {
            items.push((batch.delivered_us, Observation::Event(event.row.revision)));
        }
    }
    items.sort_by_key(|(us, _)| *us);
    let mut observed = ObservedRevisions(Vec::new());
    for (us, item) in items {
        let at_least = match item {
            Observation::Event(revision) => revision,
            Observation::Call(index) => {
                let call = &history.calls[index];
                if call.returned_us.is_none() {
                    continue;
                }
                CallChecker { call, log, violations, floor: observed.floor(call.invoked_us) }
                    .check()
            }
        };
        observed.add(us, at_least);
    }
}

enum Observation {
    Call(usize),
    Event(i64),
}

/// The highest revision observed so far, as `(time, revision)` pairs in time order.
struct ObservedRevisions(Vec<(i64, i64)>);

impl ObservedRevisions {
    fn floor(&self, invoked_us: i64) -> i64 {
        let n = self.0.partition_point(|(us, _)| *us < invoked_us);
        n.checked_sub(1).map_or(0, |last| self.0[last].1)
    }

    fn add(&mut self, us: i64, revision: i64) {
        let before = self.0.last().map_or(0, |(_, revision)| *revision);
        self.0.push((us, before.max(revision)));
    }
}

struct CallChecker<'h> {
    call: &'h Call,
    log: &'h Log,
    violations: &'h mut Violations,
    floor: i64,
}

impl CallChecker<'_> {
    /// Checks the call and returns the lowest revision at which it can have taken effect. That is a
    /// floor for all later calls.
    fn check(mut self) -> i64 {
        let floor = self.floor;
        match (&self.call.request, &self.call.response) {
            (Request::Txn(txn), Response::Committed(revisions)) => {
                self.check_committed(txn, revisions)
            }
            (Request::Txn(txn), Response::Failed(rows)) => self.check_failed(txn, rows),
            (Request::Get { key, at: 0 }, Response::Row(row)) => self.check_get(key, row.as_ref()),
            (Request::Get { key, at }, Response::Row(row)) => {
                if self.log.row(key, *at) != *row {
                    let text = format!("got {row:?}, expected {:?}", self.log.row(key, *at));
                    self.report(self.blame(*at, Property::Snapshot), &text);
                }
                floor
            }
            (Request::List { .. }, Response::Page { rows, revision, more }) => {
                self.check_page(rows, *revision, *more)
            }
            (Request::Count { prefix, at }, Response::Count(n)) => {
                self.check_count(prefix, *at, *n)
            }
            (Request::Head, Response::Revision(revision)) => {
                self.check_head(*revision);
                *revision
            }
            _ => floor,
        }
    }

    fn report(&mut self, property: Property, text: &str) {
        let request = crate::model::format_request(&self.call.request);
        let text = format!("call {} ({request}): {text}", self.call.id);
        self.violations.add(property, text);
    }

    fn ceiling(&self) -> i64 {
        self.log.ceiling(self.call.completed_us())
    }

    /// Returns `Property::Compaction` if compaction may have damaged the state at `at`, and
    /// `otherwise` if not.
    fn blame(&self, at: i64, otherwise: Property) -> Property {
        let compacted = self.log.compacted_at_most(self.call.completed_us());
        if compacted > 0 && at <= compacted { Property::Compaction } else { otherwise }
    }

    /// Checks a revision that the call reported as the head.
    fn check_head(&mut self, revision: i64) {
        let (floor, ceiling) = (self.floor, self.ceiling());
        if revision < floor {
            let property = if self.call.is_final { Property::Durable } else { Property::Fresh };
            self.report(
                property,
                &format!("got revision {revision}, but {floor} had already been observed"),
            );
        } else if revision > ceiling {
            let next = ceiling + 1;
            let text = format!("got revision {revision}, but the write at {next} started later");
            self.report(Property::Linearizable, &text);
        } else if let Some((first, last, _)) = self.log.partial_txn_at(revision) {
            let text = format!("revision {revision} is within the transaction {first}..{last}");
            self.report(Property::AtomicTxn, &text);
        }
    }

    fn check_committed(&mut self, txn: &Txn, revisions: &[i64]) -> i64 {
        let Some(first) = revisions.first().copied() else {
            let absent = |log: &Log, at| txn.writes.iter().all(|w| log.row(&w.key, at).is_none());
            let revision = self.find_revision(|log, at| {
                txn.compares.iter().all(|compare| log.may_hold(compare, at)) && absent(log, at)
            });
            if revision.is_none() {
                self.report(
                    Property::Linearizable,
                    "succeeded as a no-op, which is impossible at any revision",
                );
            }
            return revision.unwrap_or(self.floor);
        };
        if first <= self.floor {
            let text =
                format!("got revision {first}, but {} had already been observed", self.floor);
            self.report(Property::RevisionOrder, &text);
        }
        if revisions.windows(2).any(|pair| pair[1] != pair[0] && pair[1] != pair[0] + 1) {
            self.report(
                Property::AtomicTxn,
                &format!("its revisions {revisions:?} are not consecutive"),
            );
        }
        for compare in &txn.compares {
            if !self.log.may_hold(compare, first - 1) {
                let rows = compare.key().map(|key| self.log.row(key, first - 1));
                let text = format!("{compare:?} does not hold before {first}: {rows:?}");
                self.report(Property::Linearizable, &text);
            }
        }
        if revisions.len() == txn.writes.len() {
            for (write, revision) in txn.writes.iter().zip(revisions) {
                if write.put.is_none() && self.log.row(&write.key, first - 1).is_none() {
                    let text = format!("{} was deleted at {revision} but did not exist", write.key);
                    self.report(Property::Linearizable, &text);
                }
            }
        }
        revisions.last().copied().unwrap_or(first)
    }

    fn check_failed(&mut self, txn: &Txn, rows: &[Option<Row>]) -> i64 {
        let compacted = self.log.compacted_at_most(self.call.completed_us());
        let fails = |log: &Log, at| {
            txn.compares.iter().any(|compare| match compare {
                crate::model::Compare::Unchanged { since, .. } if *since < compacted => true,
                compare => log.may_fail(compare, at),
            })
        };
        let matches = |log: &Log, at| {
            txn.compares
                .iter()
                .zip(rows)
                .all(|(compare, row)| compare.key().is_none_or(|key| log.row(key, at) == *row))
        };
        let revision = self.find_revision(|log, at| fails(log, at) && matches(log, at));
        if revision.is_none() {
            let now: Vec<_> =
                txn.compares.iter().filter_map(|c| self.log.row(c.key()?, self.floor)).collect();
            let text = format!(
                "cannot have failed with {rows:?} at any revision since {}, where the rows are \
                 {now:?}",
                self.floor
            );
            self.report(Property::Linearizable, &text);
        }
        revision.unwrap_or(self.floor)
    }

    /// Returns the first revision between floor and ceiling that satisfies `matches`.
    fn find_revision(&self, matches: impl Fn(&Log, i64) -> bool) -> Option<i64> {
        let later = self.log.revisions(self.floor, self.ceiling());
        std::iter::once(self.floor).chain(later).find(|at| matches(self.log, *at))
    }

    fn check_get(&mut self, key: &str, row: Option<&Row>) -> i64 {
        let (log, floor) = (self.log, self.floor);
        if let Some(at) = self.find_revision(|log, at| log.row(key, at).as_ref() == row) {
            return at;
        }
        let now = log.row(key, floor);
        let earlier = log.versions_of(key).iter().any(|version| {
            version.revision <= floor && log.row(key, version.revision).as_ref() == row
        });
        let was_absent = row.is_none() && now.as_ref().is_some_and(|now| now.created > 1);
        let property = match (&now, row) {
            _ if self.call.is_final => Property::Durable,
            (Some(now), None) => self.blame(now.revision, Property::Fresh),
            _ if earlier || was_absent => Property::Fresh,
            _ => Property::Linearizable,
        };
        self.report(property, &format!("got {row:?}, but the row at {floor} is {now:?}"));
        floor
    }

    fn check_page(&mut self, rows: &[Row], revision: i64, more: bool) -> i64 {
        let Request::List { prefix, start_after, limit, at } = &self.call.request else {
            return self.floor;
        };
        if *at == 0 {
            self.check_head(revision);
        } else if revision != *at {
            self.report(Property::Snapshot, &format!("got a page at revision {revision}"));
        }
        let mut expected = self.log.rows(prefix, revision);
        expected.retain(|row| start_after.as_ref().is_none_or(|after| row.key > *after));
        let expected_more = *limit > 0 && expected.len() > *limit;
        if expected_more {
            expected.truncate(*limit);
        }
        if expected != *rows || expected_more != more {
            let lost = expected.iter().find(|row| !rows.contains(row));
            let wrong = rows.iter().find(|row| !expected.contains(row));
            let property = match lost.or(wrong) {
                _ if self.call.is_final => Property::Durable,
                Some(row) if !rows.iter().any(|other| other.key == row.key) => {
                    self.blame(row.revision, Property::Snapshot)
                }
                _ => Property::Snapshot,
            };
            let text = format!(
                "wrong page at {revision}: missing {lost:?}, unexpected {wrong:?}, more {more}"
            );
            self.report(property, &text);
        }
        if *at == 0 { revision } else { self.floor }
    }

    fn check_count(&mut self, prefix: &str, at: i64, n: u64) -> i64 {
        let matches = |log: &Log, at| log.rows(prefix, at).len() as u64 == n;
        let matched = if at == 0 {
            self.find_revision(matches)
        } else {
            Some(at).filter(|at| matches(self.log, *at))
        };
        if matched.is_none() {
            let revision = if at == 0 { self.floor } else { at };
            let text = format!(
                "counted {n} keys, expected {} at {revision}",
                self.log.rows(prefix, revision).len()
            );
            self.report(Property::Snapshot, &text);
        }
        if at == 0 { matched.unwrap_or(self.floor) } else { self.floor }
    }
}

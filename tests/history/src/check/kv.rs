//! Calls: each acted at one revision between what was known when it began and what was asked for
//! after it was over.

use super::log::Log;
use super::violation::{Found, Property};
use crate::model::{Answer, Call, History, Request, Row, Txn};

pub(super) fn check(history: &History, log: &Log, found: &mut Found) {
    let mut items: Vec<(i64, Item)> = Vec::new();
    for (place, call) in history.calls.iter().enumerate() {
        items.push((call.over_us(), Item::Call(place)));
    }
    for batch in history.streams.iter().flat_map(|stream| &stream.batches) {
        if let Some(event) = batch.events.last() {
            items.push((batch.told_us, Item::Told(event.row.revision)));
        }
    }
    items.sort_by_key(|(us, _)| *us);
    let mut known = Known(Vec::new());
    for (us, item) in items {
        let at_least = match item {
            Item::Told(revision) => revision,
            Item::Call(place) => {
                let call = &history.calls[place];
                if call.returned_us.is_none() {
                    continue;
                }
                Check { call, log, found, floor: known.floor(call.invoked_us) }.check()
            }
        };
        known.add(us, at_least);
    }
}

enum Item {
    Call(usize),
    Told(i64),
}

/// What has been told by when: times, and the greatest revision up to then.
struct Known(Vec<(i64, i64)>);

impl Known {
    fn floor(&self, invoked_us: i64) -> i64 {
        let n = self.0.partition_point(|(us, _)| *us < invoked_us);
        n.checked_sub(1).map_or(0, |last| self.0[last].1)
    }

    fn add(&mut self, us: i64, revision: i64) {
        let before = self.0.last().map_or(0, |(_, revision)| *revision);
        self.0.push((us, before.max(revision)));
    }
}

struct Check<'h> {
    call: &'h Call,
    log: &'h Log,
    found: &'h mut Found,
    floor: i64,
}

impl Check<'_> {
    /// The least revision at which the call can have acted; what begins after it acts no earlier.
    fn check(mut self) -> i64 {
        let floor = self.floor;
        match (&self.call.request, &self.call.answer) {
            (Request::Txn(txn), Answer::Committed(revisions)) => self.committed(txn, revisions),
            (Request::Txn(txn), Answer::Failed(rows)) => self.failed(txn, rows),
            (Request::Get { key, at: 0 }, Answer::Row(row)) => self.newest(key, row.as_ref()),
            (Request::Get { key, at }, Answer::Row(row)) => {
                if self.log.row(key, *at) != *row {
                    let text = format!("{row:?}, and is {:?}", self.log.row(key, *at));
                    self.say(self.taken_by_compaction(*at, Property::Snapshot), &text);
                }
                floor
            }
            (Request::List { .. }, Answer::Page { rows, revision, more }) => {
                self.page(rows, *revision, *more)
            }
            (Request::Count { prefix, at }, Answer::Count(n)) => self.count(prefix, *at, *n),
            (Request::Head, Answer::Revision(revision)) => {
                self.revision(*revision);
                *revision
            }
            _ => floor,
        }
    }

    fn say(&mut self, property: Property, text: &str) {
        let request = crate::model::show_request(&self.call.request);
        let text = format!("call {} ({request}): {text}", self.call.id);
        self.found.add(property, text);
    }

    fn ceiling(&self) -> i64 {
        self.log.ceiling(self.call.over_us())
    }

    /// A state that compaction may have damaged is put to its account.
    fn taken_by_compaction(&self, at: i64, otherwise: Property) -> Property {
        let compacted = self.log.compacted_at_most(self.call.over_us());
        if compacted > 0 && at <= compacted { Property::Compaction } else { otherwise }
    }

    /// A revision that the call says is the newest.
    fn revision(&mut self, revision: i64) {
        let (floor, ceiling) = (self.floor, self.ceiling());
        if revision < floor {
            let property = if self.call.is_final { Property::Durable } else { Property::Fresh };
            self.say(property, &format!("revision {revision}, and {floor} was known before"));
        } else if revision > ceiling {
            let next = ceiling + 1;
            let text = format!("revision {revision}, and {next} was asked for only later");
            self.say(Property::Linearizable, &text);
        } else if let Some((first, last, _)) = self.log.within(revision) {
            let text = format!("revision {revision} is within the transaction {first}..{last}");
            self.say(Property::AtomicTxn, &text);
        }
    }

    fn committed(&mut self, txn: &Txn, revisions: &[i64]) -> i64 {
        let Some(first) = revisions.first().copied() else {
            let absent = |log: &Log, at| txn.writes.iter().all(|w| log.row(&w.key, at).is_none());
            let at = self.somewhere(|log, at| {
                txn.compares.iter().all(|compare| log.may_hold(compare, at)) && absent(log, at)
            });
            if at.is_none() {
                self.say(Property::Linearizable, "nothing to do, at no moment true");
            }
            return at.unwrap_or(self.floor);
        };
        if first <= self.floor {
            let text = format!("revision {first}, and {} was known before", self.floor);
            self.say(Property::RevisionOrder, &text);
        }
        if revisions.windows(2).any(|pair| pair[1] != pair[0] && pair[1] != pair[0] + 1) {
            self.say(Property::AtomicTxn, &format!("its revisions are {revisions:?}"));
        }
        for compare in &txn.compares {
            if !self.log.may_hold(compare, first - 1) {
                let rows = compare.key().map(|key| self.log.row(key, first - 1));
                let text = format!("{compare:?} does not hold before {first}: {rows:?}");
                self.say(Property::Linearizable, &text);
            }
        }
        if revisions.len() == txn.writes.len() {
            for (write, revision) in txn.writes.iter().zip(revisions) {
                if write.put.is_none() && self.log.row(&write.key, first - 1).is_none() {
                    let text = format!("{} is deleted at {revision} and was not there", write.key);
                    self.say(Property::Linearizable, &text);
                }
            }
        }
        revisions.last().copied().unwrap_or(first)
    }

    fn failed(&mut self, txn: &Txn, rows: &[Option<Row>]) -> i64 {
        let compacted = self.log.compacted_at_most(self.call.over_us());
        let fails = |log: &Log, at| {
            txn.compares.iter().any(|compare| match compare {
                crate::model::Compare::Unchanged { since, .. } if *since < compacted => true,
                compare => log.may_fail(compare, at),
            })
        };
        let is = |log: &Log, at| {
            txn.compares
                .iter()
                .zip(rows)
                .all(|(compare, row)| compare.key().is_none_or(|key| log.row(key, at) == *row))
        };
        let at = self.somewhere(|log, at| fails(log, at) && is(log, at));
        if at.is_none() {
            let now: Vec<_> =
                txn.compares.iter().filter_map(|c| self.log.row(c.key()?, self.floor)).collect();
            let text = format!("{rows:?} at no moment from {} on, where it is {now:?}", self.floor);
            self.say(Property::Linearizable, &text);
        }
        at.unwrap_or(self.floor)
    }

    /// The first revision between floor and ceiling at which `is` holds.
    fn somewhere(&self, is: impl Fn(&Log, i64) -> bool) -> Option<i64> {
        let later = self.log.revisions(self.floor, self.ceiling());
        std::iter::once(self.floor).chain(later).find(|at| is(self.log, *at))
    }

    fn newest(&mut self, key: &str, row: Option<&Row>) -> i64 {
        let (log, floor) = (self.log, self.floor);
        if let Some(at) = self.somewhere(|log, at| log.row(key, at).as_ref() == row) {
            return at;
        }
        let now = log.row(key, floor);
        let earlier = log.of(key).iter().any(|version| {
            version.revision <= floor && log.row(key, version.revision).as_ref() == row
        });
        let was_absent = row.is_none() && now.as_ref().is_some_and(|now| now.created > 1);
        let property = match (&now, row) {
            _ if self.call.is_final => Property::Durable,
            (Some(now), None) => self.taken_by_compaction(now.revision, Property::Fresh),
            _ if earlier || was_absent => Property::Fresh,
            _ => Property::Linearizable,
        };
        self.say(property, &format!("{row:?}, and from {floor} on it is {now:?}"));
        floor
    }

    fn page(&mut self, rows: &[Row], revision: i64, more: bool) -> i64 {
        let Request::List { prefix, start_after, limit, at } = &self.call.request else {
            return self.floor;
        };
        if *at == 0 {
            self.revision(revision);
        } else if revision != *at {
            self.say(Property::Snapshot, &format!("a page of {revision}"));
        }
        let mut is = self.log.rows(prefix, revision);
        is.retain(|row| start_after.as_ref().is_none_or(|after| row.key > *after));
        let is_more = *limit > 0 && is.len() > *limit;
        if is_more {
            is.truncate(*limit);
        }
        if is != *rows || is_more != more {
            let lost = is.iter().find(|row| !rows.contains(row));
            let wrong = rows.iter().find(|row| !is.contains(row));
            let property = match lost.or(wrong) {
                _ if self.call.is_final => Property::Durable,
                Some(row) if !rows.iter().any(|other| other.key == row.key) => {
                    self.taken_by_compaction(row.revision, Property::Snapshot)
                }
                _ => Property::Snapshot,
            };
            let text = format!("page of {revision} lacks {lost:?}, has {wrong:?}, more {more}");
            self.say(property, &text);
        }
        if *at == 0 { revision } else { self.floor }
    }

    fn count(&mut self, prefix: &str, at: i64, n: u64) -> i64 {
        let is = |log: &Log, at| log.rows(prefix, at).len() as u64 == n;
        let place =
            if at == 0 { self.somewhere(is) } else { Some(at).filter(|at| is(self.log, *at)) };
        if place.is_none() {
            let at = if at == 0 { self.floor } else { at };
            let text = format!("{n} keys, and are {} at {at}", self.log.rows(prefix, at).len());
            self.say(Property::Snapshot, &text);
        }
        if at == 0 { place.unwrap_or(self.floor) } else { self.floor }
    }
}

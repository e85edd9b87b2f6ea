//! Plans a group of transactions: decides which succeed and which rows they insert. Does no I/O.
//!
//! Invariant: each transaction sees the writes of earlier ones in the group. Ids are assigned after
//! planning, so new rows refer to each other by index.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{
    Compare, Event, EventKind, Key, LeaseId, LeaseState, Lifetime, Op, Outcome, Row, Txn,
};

use crate::record::{Job, LeaseRow, NewestRow};

/// The id of an existing row, or the index of a new row in this group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RowRef {
    Existing(i64),
    New(usize),
}

#[derive(Clone)]
struct LiveRow {
    id: RowRef,
    created: RowRef,
    lifetime: Lifetime,
    value: Bytes,
}

#[derive(Clone)]
struct KeyState {
    last: RowRef,
    live: Option<LiveRow>,
}

struct NewRow {
    key: Key,
    kind: EventKind,
    previous_id: RowRef,
    created: RowRef,
    lifetime: Lifetime,
    /// The key's own TTL or that of its lease. Zero means no expiry.
    lease_secs: i64,
    value: Bytes,
    previous: Option<Bytes>,
    /// The superseded row whose expiry this write cancels.
    canceled_expiry: Option<RowRef>,
}

enum Decision {
    Committed(Range<usize>),
    /// The live row of each compared key, if any.
    Failed(Vec<Option<(Key, LiveRow)>>),
}

/// The effects of a group, before ids are assigned.
pub(crate) struct Plan {
    rows: Vec<NewRow>,
    decisions: Vec<Decision>,
    /// Lease changes: the TTL for a grant, or `None` for a revoke.
    leases: BTreeMap<LeaseId, Option<i64>>,
}

/// The stored state that a group depends on.
#[derive(Default)]
pub(crate) struct StoredState {
    /// The newest rows of [`keys`], and of the keys attached to revoked leases.
    pub(crate) newest: HashMap<String, NewestRow>,
    /// Whether each of the [`ranges`] is unchanged.
    pub(crate) unchanged: Vec<bool>,
    /// The [`leases`] that exist.
    pub(crate) leases: HashMap<LeaseId, LeaseRow>,
}

/// A row to insert.
#[derive(Debug)]
pub(crate) struct Insert {
    pub(crate) event: Event,
    pub(crate) previous_id: i64,
    pub(crate) lease_secs: i64,
}

/// A plan whose rows have ids.
pub(crate) struct ResolvedPlan {
    pub(crate) inserts: Vec<Insert>,
    pub(crate) outcomes: Vec<Outcome>,
    /// The first and last id of each transaction with several writes.
    pub(crate) spans: Vec<(i64, i64)>,
    /// Rows that no longer expire.
    pub(crate) canceled_expiries: Vec<i64>,
    /// Leases with their TTLs in seconds.
    pub(crate) granted: Vec<(LeaseId, i64)>,
    pub(crate) revoked: Vec<LeaseId>,
}

/// Returns the keys whose newest rows the plan needs.
pub(crate) fn keys<'t>(txns: impl Iterator<Item = &'t Txn>) -> Vec<&'t str> {
    let txn_keys = |txn: &'t Txn| {
        let compared = txn.compares.iter().filter_map(Compare::key);
        compared.chain(txn.ops.iter().filter_map(Op::key)).map(|key| &**key)
    };
    let mut keys: Vec<_> = txns.flat_map(txn_keys).collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Returns `(from, end, since)` for each range compare, in order.
pub(crate) fn ranges<'t>(
    txns: impl Iterator<Item = &'t Txn>,
) -> Vec<(&'t str, Option<&'t str>, i64)> {
    let range = |compare: &'t Compare| match compare {
        Compare::Unchanged { from, end, since } => Some((&**from, end.as_deref(), since.0)),
        Compare::Absent(_) | Compare::At(..) | Compare::Lease(..) => None,
    };
    txns.flat_map(|txn| &txn.compares).filter_map(range).collect()
}

/// Returns the leases that the plan must look up, and the revoked leases, whose keys it needs.
pub(crate) fn leases<'t>(jobs: impl Iterator<Item = Job<'t>>) -> (Vec<LeaseId>, Vec<LeaseId>) {
    let (mut all, mut revoked) = (Vec::new(), Vec::new());
    for Job { txn, expected_expiry } in jobs {
        all.extend(expected_expiry.map(|(id, _)| id));
        all.extend(txn.compares.iter().filter_map(|compare| match compare {
            Compare::Lease(id, _) => Some(*id),
            _ => None,
        }));
        for op in &txn.ops {
            all.extend(op.required_lease());
            if let Op::Revoke { lease } = op {
                revoked.push(*lease);
            }
        }
    }
    (all, revoked)
}

impl Plan {
    pub(crate) fn new<'t>(jobs: impl Iterator<Item = Job<'t>>, stored: StoredState) -> Self {
        let state = |newest: NewestRow| {
            let id = RowRef::Existing(newest.id);
            let NewestRow { created, lifetime, value, deleted, .. } = newest;
            let live = LiveRow { id, created: RowRef::Existing(created.0), lifetime, value };
            KeyState { last: id, live: (!deleted).then_some(live) }
        };
        let mut states: HashMap<Key, KeyState> =
            stored.newest.into_iter().map(|(name, newest)| (name.into(), state(newest))).collect();
        let (rows, decisions) = (Vec::new(), Vec::new());
        let mut plan = Self { rows, decisions, leases: BTreeMap::new() };
        let mut unchanged = stored.unchanged.into_iter();
        for job in jobs {
            let decision = plan.decide(job, &mut states, &mut unchanged, &stored.leases);
            plan.decisions.push(decision);
        }
        plan
    }

    fn decide(
        &mut self,
        Job { txn, expected_expiry: unrenewed }: Job<'_>,
        states: &mut HashMap<Key, KeyState>,
        unchanged: &mut impl Iterator<Item = bool>,
        leases: &HashMap<LeaseId, LeaseRow>,
    ) -> Decision {
        let live = |key: &Key| states.get(key).and_then(|state| state.live.as_ref());
        let written = |from: &str, end: Option<&str>| {
            let within = |key: &Key| from <= &**key && end.is_none_or(|end| &**key < end);
            states.iter().any(|(key, state)| matches!(state.last, RowRef::New(_)) && within(key))
        };
        let holds = |compare: &Compare| match compare {
            Compare::Absent(key) => live(key).is_none(),
            // A row from this group never matches, because no caller can know its revision yet.
            Compare::At(key, at) => live(key).is_some_and(|live| live.id == RowRef::Existing(at.0)),
            Compare::Unchanged { from, end, .. } => {
                unchanged.next().unwrap_or(false) && !written(from, end.as_deref())
            }
            Compare::Lease(id, expected) => {
                self.lease_secs(*id, leases).is_some() == (*expected == LeaseState::Present)
            }
        };
        // Evaluate every compare without short-circuiting, so that `unchanged` stays aligned with
        // the ranges.
        let mut results: Vec<bool> = txn.compares.iter().map(holds).collect();
        let needed = txn.ops.iter().filter_map(Op::required_lease);
        results.extend(needed.map(|id| self.lease_secs(id, leases).is_some()));
        results.extend(unrenewed.map(|(id, end)| {
            let matches_stored = leases.get(&id).is_some_and(|lease| lease.expires_ms == end);
            matches_stored && !self.leases.contains_key(&id)
        }));
        if results.contains(&false) {
            let row = |compare: &Compare| {
                let key = compare.key()?;
                Some((key.clone(), live(key)?.clone()))
            };
            return Decision::Failed(txn.compares.iter().map(row).collect());
        }
        let start = self.rows.len();
        for op in &txn.ops {
            match op {
                Op::Put { key, value, lifetime: life } => {
                    let lease_secs = match life {
                        Lifetime::Forever => 0,
                        Lifetime::Secs(n) => n.get().into(),
                        Lifetime::Lease(id) => self.lease_secs(*id, leases).unwrap_or(0),
                    };
                    let put = Put { value: value.clone(), lifetime: *life, lease_secs };
                    self.write(key, Some(put), states);
                }
                Op::Delete { key } => self.write(key, None, states),
                Op::Grant { lease, ttl_secs } => {
                    self.leases.insert(*lease, Some(ttl_secs.get().into()));
                }
                Op::Revoke { lease } => {
                    let is_attached = |state: &KeyState| {
                        state
                            .live
                            .as_ref()
                            .is_some_and(|live| live.lifetime == Lifetime::Lease(*lease))
                    };
                    let attached = states.iter().filter(|(_, state)| is_attached(state));
                    let mut keys: Vec<_> = attached.map(|(key, _)| key.clone()).collect();
                    keys.sort_unstable();
                    keys.iter().for_each(|key| self.write(key, None, states));
                    self.leases.insert(*lease, None);
                }
            }
        }
        Decision::Committed(start..self.rows.len())
    }

    /// Returns the TTL of a lease, if it exists.
    fn lease_secs(&self, id: LeaseId, leases: &HashMap<LeaseId, LeaseRow>) -> Option<i64> {
        match self.leases.get(&id) {
            Some(changed) => *changed,
            None => leases.get(&id).map(|lease| lease.ttl_secs),
        }
    }

    fn write(&mut self, key: &Key, put: Option<Put>, states: &mut HashMap<Key, KeyState>) {
        let state = states.get(key).cloned();
        let last = state.as_ref().map_or(RowRef::Existing(0), |state| state.last);
        let live = state.and_then(|state| state.live);
        let id = RowRef::New(self.rows.len());
        if let Some(row) = new_row(key, put, last, live, id) {
            let live = (row.kind != EventKind::Deleted).then(|| LiveRow {
                id,
                created: row.created,
                lifetime: row.lifetime,
                value: row.value.clone(),
            });
            states.insert(key.clone(), KeyState { last: id, live });
            self.rows.push(row);
        }
    }

    pub(crate) fn n_rows(&self) -> usize {
        self.rows.len()
    }

    /// Picks an id for each row from the ascending `ids`, skipping ids as needed to give each
    /// transaction a consecutive run. Returns `None` if there are not enough runs.
    pub(crate) fn assign(&self, ids: &[i64]) -> Option<Vec<i64>> {
        let mut assigned = Vec::with_capacity(self.rows.len());
        let mut rest = ids;
        for decision in &self.decisions {
            let Decision::Committed(rows) = decision else { continue };
            let Some(n_more) = rows.len().checked_sub(1) else { continue };
            let run =
                rest.windows(n_more + 1).position(|run| run[n_more] - run[0] == n_more as i64);
            let start = run?;
            assigned.extend_from_slice(&rest[start..=start + n_more]);
            rest = &rest[start + n_more + 1..];
        }
        Some(assigned)
    }

    pub(crate) fn resolve(self, ids: &[i64]) -> ResolvedPlan {
        let id = |id: RowRef| match id {
            RowRef::Existing(id) => id,
            RowRef::New(index) => ids[index],
        };
        let outcome = |decision: &Decision| match decision {
            Decision::Committed(rows) => {
                Outcome::Committed(ids[rows.clone()].iter().map(|id| Revision(*id)).collect())
            }
            Decision::Failed(rows) => {
                let row = |(key, live): &(Key, LiveRow)| Row {
                    key: key.clone(),
                    value: live.value.clone(),
                    revision: Revision(id(live.id)),
                    created: Revision(id(live.created)),
                    lifetime: live.lifetime,
                };
                Outcome::Failed(rows.iter().map(|stored| stored.as_ref().map(row)).collect())
            }
        };
        let outcomes = self.decisions.iter().map(outcome).collect();
        let span = |decision: &Decision| match decision {
            Decision::Committed(rows) if rows.len() > 1 => {
                Some((ids[rows.start], ids[rows.end - 1]))
            }
            _ => None,
        };
        let spans = self.decisions.iter().filter_map(span).collect();
        let canceled_expiries =
            self.rows.iter().filter_map(|row| row.canceled_expiry.map(id)).collect();
        let (changed, revoked): (Vec<_>, Vec<_>) =
            self.leases.into_iter().partition(|(_, ttl_secs)| ttl_secs.is_some());
        let granted =
            changed.into_iter().filter_map(|(id, ttl_secs)| Some((id, ttl_secs?))).collect();
        let revoked = revoked.into_iter().map(|(id, _)| id).collect();
        let insert = |(index, row): (usize, NewRow)| Insert {
            previous_id: id(row.previous_id),
            lease_secs: row.lease_secs,
            event: Event {
                previous_revision: Revision(
                    row.previous.as_ref().map_or(0, |_| id(row.previous_id)),
                ),
                kind: row.kind,
                row: Row {
                    key: row.key,
                    value: row.value,
                    revision: Revision(ids[index]),
                    created: Revision(id(row.created)),
                    lifetime: row.lifetime,
                },
                previous: row.previous,
            },
        };
        let inserts = self.rows.into_iter().enumerate().map(insert).collect();
        ResolvedPlan { inserts, outcomes, spans, canceled_expiries, granted, revoked }
    }
}

struct Put {
    value: Bytes,
    lifetime: Lifetime,
    lease_secs: i64,
}

/// Builds row `id` for a put or a delete. Returns `None` when deleting a missing key.
fn new_row(
    key: &Key,
    put: Option<Put>,
    last: RowRef,
    live: Option<LiveRow>,
    id: RowRef,
) -> Option<NewRow> {
    let expires = |live: &&LiveRow| matches!(live.lifetime, Lifetime::Secs(_));
    let canceled_expiry = live.as_ref().filter(expires).map(|live| live.id);
    let (key, previous_id) = (key.clone(), last);
    let row = match (put, live) {
        (Some(Put { value, lifetime: life, lease_secs }), live) => NewRow {
            key,
            kind: if live.is_some() { EventKind::Updated } else { EventKind::Created },
            previous_id,
            created: live.as_ref().map_or(id, |live| live.created),
            lifetime: life,
            lease_secs,
            value,
            previous: live.map(|live| live.value),
            canceled_expiry,
        },
        (None, Some(live)) => NewRow {
            key,
            kind: EventKind::Deleted,
            previous_id,
            created: live.created,
            lifetime: Lifetime::Forever,
            lease_secs: 0,
            value: live.value.clone(),
            previous: Some(live.value),
            canceled_expiry,
        },
        (None, None) => return None,
    };
    Some(row)
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use expect_test::{Expect, expect};

    use super::*;

    /// Parses a transaction such as `absent a; at b 7; unchanged a c; put c; put d 60; del e`,
    /// where 60 is a TTL. The lease commands are `there 1` (exists), `no 1` (is absent), `grant 1
    /// 60`, `under 1 f` (put with lease) and `revoke 1`.
    fn txn(line: &str) -> Txn {
        let mut txn = Txn::default();
        for part in line.split("; ") {
            let words: Vec<_> = part.split(' ').collect();
            let number = |i: usize| words.get(i).map_or(0, |n: &&str| n.parse().expect("a number"));
            let key = || Key::from(words[1]);
            match words[0] {
                "absent" => txn.compares.push(Compare::Absent(key())),
                "unchanged" => txn.compares.push(Compare::Unchanged {
                    from: words[1].into(),
                    end: words.get(2).map(|end| (*end).into()),
                    since: Revision(7),
                }),
                "at" => txn.compares.push(Compare::At(key(), Revision(number(2)))),
                "put" => {
                    let lifetime = Lifetime::secs(u32::try_from(number(2)).expect("a TTL"));
                    let value = Bytes::from(part.to_owned());
                    txn.ops.push(Op::Put { key: key(), value, lifetime });
                }
                "under" => {
                    let (key, lifetime) = (Key::from(words[2]), Lifetime::Lease(number(1)));
                    txn.ops.push(Op::Put { key, value: Bytes::from(part.to_owned()), lifetime });
                }
                "there" => txn.compares.push(Compare::Lease(number(1), LeaseState::Present)),
                "no" => txn.compares.push(Compare::Lease(number(1), LeaseState::Absent)),
                "grant" => {
                    let ttl_secs = u32::try_from(number(2)).ok().and_then(NonZeroU32::new);
                    let ttl_secs = ttl_secs.expect("a TTL");
                    txn.ops.push(Op::Grant { lease: number(1), ttl_secs });
                }
                "revoke" => txn.ops.push(Op::Revoke { lease: number(1) }),
                _ => txn.ops.push(Op::Delete { key: key() }),
            }
        }
        txn
    }

    /// Checks a plan against this state: `a` was written at 7 with a TTL of 60 s, `d` was deleted
    /// at 8, and `h` was written at 9 with lease 5. Ranges that start at or after `m` have changed.
    fn check(lines: &[&str], ids: &[i64], expect: Expect) {
        check_jobs(lines, &vec![None; lines.len()], ids, expect);
    }

    fn check_jobs(
        lines: &[&str],
        expected_expiry: &[Option<(LeaseId, i64)>],
        ids: &[i64],
        expect: Expect,
    ) {
        let txns: Vec<_> = lines.iter().map(|line| txn(line)).collect();
        let stored_row = |id, deleted, lifetime| NewestRow {
            id,
            deleted,
            created: Revision(5),
            lifetime,
            value: "there".into(),
        };
        let newest = HashMap::from([
            ("a".into(), stored_row(7, false, Lifetime::secs(60))),
            ("d".into(), stored_row(8, true, Lifetime::secs(60))),
            ("h".into(), stored_row(9, false, Lifetime::Lease(5))),
        ]);
        let unchanged = ranges(txns.iter()).iter().map(|(from, ..)| *from < "m").collect();
        let leases = HashMap::from([(5, LeaseRow { ttl_secs: 30, expires_ms: 1000 })]);
        let stored = StoredState { newest, unchanged, leases };
        let jobs =
            txns.iter().zip(expected_expiry).map(|(txn, end)| Job { txn, expected_expiry: *end });
        let plan = Plan::new(jobs, stored);
        let Some(ids) = plan.assign(ids) else {
            return expect.assert_eq("not enough consecutive ids\n");
        };
        let resolved = plan.resolve(&ids);
        let mut text = String::new();
        for Insert { event, previous_id, lease_secs } in &resolved.inserts {
            let Row { key, revision, created, lifetime: life, .. } = &event.row;
            let kind = event.kind;
            text += &format!(
                "{kind:?} {key} {created}..{revision} after {previous_id} lease {lease_secs}"
            );
            text += &match life {
                Lifetime::Lease(id) => format!(" of {id}\n"),
                Lifetime::Forever | Lifetime::Secs(_) => "\n".to_owned(),
            };
        }
        for outcome in &resolved.outcomes {
            text += &match outcome {
                Outcome::Committed(revisions) => format!("committed {revisions:?}\n"),
                Outcome::Failed(rows) => {
                    let revision_of = |row: &Option<Row>| row.as_ref().map(|row| row.revision.0);
                    format!("failed {:?}\n", rows.iter().map(revision_of).collect::<Vec<_>>())
                }
            };
        }
        text += &format!("spans {:?} ended {:?}\n", resolved.spans, resolved.canceled_expiries);
        if !resolved.granted.is_empty() || !resolved.revoked.is_empty() {
            text += &format!("granted {:?} revoked {:?}\n", resolved.granted, resolved.revoked);
        }
        expect.assert_eq(&text);
    }

    #[test]
    fn later_transactions_see_earlier_ones() {
        check(
            &[
                "absent c; put c",
                "absent c; put c",
                "at a 7; put a; del c",
                "at a 7; del a",
                "del x",
            ],
            &[10, 11, 12],
            expect![[r#"
                Created c 10..10 after 0 lease 0
                Updated a 5..11 after 7 lease 0
                Deleted c 10..12 after 10 lease 0
                committed [Revision(10)]
                failed [Some(10)]
                committed [Revision(11), Revision(12)]
                failed [Some(11)]
                committed []
                spans [(11, 12)] ended [7]
            "#]],
        );
    }

    #[test]
    fn deleted_key_can_be_recreated() {
        check(
            &["absent d; put d 60", "put d", "del d; put d"],
            &[20, 21, 22, 23],
            expect![[r#"
                Created d 20..20 after 8 lease 60
                Updated d 20..21 after 20 lease 0
                Deleted d 20..22 after 21 lease 0
                Created d 23..23 after 22 lease 0
                committed [Revision(20)]
                committed [Revision(21)]
                committed [Revision(22), Revision(23)]
                spans [(22, 23)] ended [20]
            "#]],
        );
    }

    #[test]
    fn ranges_hold_until_they_are_written() {
        check(
            &[
                "unchanged a c; put b",
                "unchanged a c; put x",
                "unchanged n; put x",
                "unchanged c; at a 8; put x",
                "unchanged c; put x",
            ],
            &[40, 41],
            expect![[r#"
                Created b 40..40 after 0 lease 0
                Created x 41..41 after 0 lease 0
                committed [Revision(40)]
                failed [None]
                failed [None]
                failed [None, Some(7)]
                committed [Revision(41)]
                spans [] ended []
            "#]],
        );
    }

    #[test]
    fn revoking_lease_deletes_its_keys() {
        check(
            &[
                "no 6; grant 6 20",
                "no 6; grant 6 10",
                "under 6 k; under 5 a; put z",
                "under 7 k",
                "revoke 5",
                "revoke 5; there 5; put x",
                "under 5 x",
            ],
            &[50, 51, 52, 53, 54],
            expect![[r#"
                Created k 50..50 after 0 lease 20 of 6
                Updated a 5..51 after 7 lease 30 of 5
                Created z 52..52 after 0 lease 0
                Deleted a 5..53 after 51 lease 0
                Deleted h 5..54 after 9 lease 0
                committed []
                failed [None]
                committed [Revision(50), Revision(51), Revision(52)]
                failed []
                committed [Revision(53), Revision(54)]
                failed [None]
                failed []
                spans [(50, 52), (53, 54)] ended [7]
                granted [(6, 20)] revoked [5]
            "#]],
        );
    }

    /// A lease that is due only expires if it has not been renewed.
    #[test]
    fn renewed_lease_does_not_expire() {
        let end = [None, Some((5, 1000))];
        check_jobs(
            &["put z", "revoke 5"],
            &end,
            &[60, 61],
            expect![[r#"
            Created z 60..60 after 0 lease 0
            Deleted h 5..61 after 9 lease 0
            committed [Revision(60)]
            committed [Revision(61)]
            spans [] ended []
            granted [] revoked [5]
        "#]],
        );
        check_jobs(
            &["grant 5 30", "revoke 5"],
            &end,
            &[60],
            expect![[r#"
            committed []
            failed []
            spans [] ended []
            granted [(5, 30)] revoked []
        "#]],
        );
        check_jobs(
            &["put z", "revoke 5"],
            &[None, Some((5, 999))],
            &[60],
            expect![[r#"
            Created z 60..60 after 0 lease 0
            committed [Revision(60)]
            failed []
            spans [] ended []
        "#]],
        );
    }

    /// A transaction gets consecutive ids even if another process allocates ids concurrently.
    #[test]
    fn a_transaction_has_consecutive_ids() {
        check(
            &["put x", "put y; put z", "put w"],
            &[30, 31, 33, 34, 36],
            expect![[r#"
                Created x 30..30 after 0 lease 0
                Created y 33..33 after 0 lease 0
                Created z 34..34 after 0 lease 0
                Created w 36..36 after 0 lease 0
                committed [Revision(30)]
                committed [Revision(33), Revision(34)]
                committed [Revision(36)]
                spans [(33, 34)] ended []
            "#]],
        );
        check(&["put x", "put y; put z"], &[30, 31, 33], expect![["not enough consecutive ids\n"]]);
    }
}

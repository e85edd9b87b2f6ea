//! Assembles watch responses into batches. Does no I/O.
//!
//! Invariants:
//! - The events of a transaction end up in one batch, however the server fragments its responses.
//! - The progress of a batch covers only delivered events. The header of a response with events may
//!   name a revision whose events have not arrived yet.

use fp_base::Revision;
use fp_etcd::proto::{self, EventType, KeyValue, WatchResponse};
use fp_store::{Batch, Event, EventKind, Lifetime, Row};

use crate::rows;

/// The result of processing one response.
#[derive(Debug)]
pub(crate) enum AssemblerOutput {
    Nothing,
    Batch(Batch),
    /// The next events were compacted. Holds the compact revision, or zero if it is unknown.
    Compacted(Revision),
    /// The server canceled the watch.
    Canceled(String),
}

pub(crate) struct Assembler {
    /// If `false`, a transaction has several revisions and may span all fragments of a response.
    txn_takes_one_revision: bool,
    /// The events of the latest transaction, which may still be incomplete.
    pending: Vec<proto::Event>,
}

impl Assembler {
    pub(crate) fn new(txn_takes_one_revision: bool) -> Self {
        Self { txn_takes_one_revision, pending: Vec::new() }
    }

    /// Processes a response. `progress` is the last delivered revision, and advances when a batch
    /// is returned.
    pub(crate) fn push(
        &mut self,
        response: WatchResponse,
        progress: &mut Revision,
    ) -> AssemblerOutput {
        if response.canceled {
            return match response.compact_revision {
                0 => AssemblerOutput::Canceled(response.cancel_reason),
                at => AssemblerOutput::Compacted(Revision(at)),
            };
        }
        if response.created {
            return AssemblerOutput::Nothing;
        }
        let mut events = std::mem::take(&mut self.pending);
        if events.is_empty() && response.events.is_empty() && !response.fragment {
            let at = Revision(response.header.map_or(0, |header| header.revision));
            if at <= *progress {
                return AssemblerOutput::Nothing;
            }
            *progress = at;
            return AssemblerOutput::Batch(Batch { events: Vec::new(), progress: at });
        }
        events.extend(response.events);
        if response.fragment {
            let newest = events.last().map_or(0, revision);
            let n_complete = match self.txn_takes_one_revision {
                true => events.partition_point(|event| revision(event) < newest),
                false => 0,
            };
            self.pending = events.split_off(n_complete);
        }
        let Some(last) = events.last().map(|event| Revision(revision(event))) else {
            return AssemblerOutput::Nothing;
        };
        let delivered = progress.0;
        let new = events.into_iter().filter(|event| revision(event) > delivered);
        let converted: Option<Vec<Option<Event>>> = new.map(convert).collect();
        let Some(converted) = converted else { return AssemblerOutput::Compacted(Revision::ZERO) };
        if last <= *progress {
            return AssemblerOutput::Nothing;
        }
        *progress = last;
        AssemblerOutput::Batch(Batch {
            events: converted.into_iter().flatten().collect(),
            progress: last,
        })
    }
}

fn revision(event: &proto::Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Converts an etcd event. Returns `None` if the previous value was compacted, and `Some(None)` if
/// the key is not UTF-8.
fn convert(event: proto::Event) -> Option<Option<Event>> {
    let deleted = event.r#type == EventType::Delete as i32;
    let kv = event.kv.unwrap_or_default();
    let (at, created) = (Revision(kv.mod_revision), kv.create_revision == kv.mod_revision);
    if !deleted && created {
        let created = |row| Event {
            kind: EventKind::Created,
            row,
            previous: None,
            previous_revision: Revision::ZERO,
        };
        return Some(rows::row(kv).map(created));
    }
    let before = event.prev_kv?;
    let previous_revision = Revision(before.mod_revision);
    let previous = Some(before.value.clone());
    let (kind, row) = match deleted {
        true => (EventKind::Deleted, last_state(before, at)),
        false => (EventKind::Updated, rows::row(kv)),
    };
    Some(row.map(|row| Event { kind, row, previous, previous_revision }))
}

fn last_state(before: KeyValue, at: Revision) -> Option<Row> {
    Some(Row { revision: at, lifetime: Lifetime::Forever, ..rows::row(before)? })
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use fp_etcd::proto::ResponseHeader;

    use super::*;

    /// Parses a line such as `head=9 more +a@3 ~b@4 -c@5`. The `!` in `~!b@4` omits the previous
    /// value.
    fn response(line: &str) -> WatchResponse {
        let mut response = WatchResponse::default();
        for word in line.split(' ') {
            match word.split_once('=') {
                Some(("head", at)) => {
                    let revision = at.parse().expect("a revision");
                    response.header = Some(ResponseHeader { revision, ..Default::default() });
                }
                Some(("compacted", at)) => {
                    response.canceled = true;
                    response.compact_revision = at.parse().expect("a revision");
                }
                Some(("ended", reason)) => {
                    response.canceled = true;
                    response.cancel_reason = reason.into();
                }
                _ if word == "more" => response.fragment = true,
                _ if word == "created" => response.created = true,
                _ => response.events.push(event(word)),
            }
        }
        response
    }

    fn event(word: &str) -> proto::Event {
        let (sign, rest) = word.split_at(1);
        let lost = rest.starts_with('!');
        let (key, at) = rest.trim_start_matches('!').split_once('@').expect("key@revision");
        let mod_revision: i64 = at.parse().expect("a revision");
        let create_revision = if sign == "+" { mod_revision } else { 1 };
        let key = key.replace('?', "\u{0}").into_bytes();
        let key = if key == b"\0" { vec![0xff] } else { key };
        let kv = KeyValue {
            key: key.into(),
            mod_revision,
            create_revision,
            value: format!("v{mod_revision}").into(),
            ..Default::default()
        };
        let before =
            KeyValue { mod_revision: 1, create_revision: 1, value: "v1".into(), ..kv.clone() };
        proto::Event {
            r#type: i32::from(sign == "-"),
            kv: Some(kv),
            prev_kv: (sign != "+" && !lost).then_some(before),
        }
    }

    fn check(start: i64, lines: &[&str], want: Expect) {
        assemble(Assembler::new(true), start, lines, want);
    }

    fn assemble(mut assembler: Assembler, start: i64, lines: &[&str], want: Expect) {
        let mut progress = Revision(start);
        let mut actual = String::new();
        for line in lines {
            let output = assembler.push(response(line), &mut progress);
            let text = match output {
                AssemblerOutput::Nothing => "nothing".into(),
                AssemblerOutput::Compacted(at) => format!("compacted {at}"),
                AssemblerOutput::Canceled(reason) => format!("ended: {reason}"),
                AssemblerOutput::Batch(batch) => {
                    let format_event = |e: &Event| {
                        let before = e.previous.as_deref().map(String::from_utf8_lossy);
                        let value = String::from_utf8_lossy(&e.row.value);
                        format!(
                            "{:?} {}={value}@{} after {before:?}@{}; ",
                            e.kind, e.row.key, e.row.revision, e.previous_revision
                        )
                    };
                    let events: String = batch.events.iter().map(format_event).collect();
                    format!("{events}progress {}", batch.progress)
                }
            };
            actual.push_str(&format!("{text}\n"));
        }
        want.assert_eq(&actual);
    }

    #[test]
    fn converts_kinds_and_previous_values() {
        check(
            2,
            &["created head=9", "head=9 +a@3 ~b@4 -c@5 +?@6"],
            expect![[r#"
            nothing
            Created a=v3@3 after None@0; Updated b=v4@4 after Some("v1")@1; Deleted c=v1@5 after Some("v1")@1; progress 6
        "#]],
        );
    }

    #[test]
    fn never_splits_multi_revision_transaction() {
        assemble(
            Assembler::new(false),
            2,
            &["head=9 more +a@3 +b@4", "head=9 more +c@5", "head=9 +d@6", "head=9 +e@7", "head=9"],
            expect![[r#"
                nothing
                nothing
                Created a=v3@3 after None@0; Created b=v4@4 after None@0; Created c=v5@5 after None@0; Created d=v6@6 after None@0; progress 6
                Created e=v7@7 after None@0; progress 7
                progress 9
            "#]],
        );
    }

    #[test]
    fn never_splits_revision() {
        check(
            2,
            &["head=9 more +a@3 +b@4 +c@4", "head=9 more +d@4", "head=9 +e@4 +f@5", "head=9"],
            expect![[r#"
                Created a=v3@3 after None@0; progress 3
                nothing
                Created b=v4@4 after None@0; Created c=v4@4 after None@0; Created d=v4@4 after None@0; Created e=v4@4 after None@0; Created f=v5@5 after None@0; progress 5
                progress 9
            "#]],
        );
        check(
            2,
            &["head=9 more +a@3", "head=9 more", "head=9"],
            expect![[r#"
            nothing
            nothing
            Created a=v3@3 after None@0; progress 3
        "#]],
        );
    }

    #[test]
    fn progress_covers_only_delivered_events() {
        check(
            2,
            &["head=9 +a@3", "head=9", "head=8", "head=9"],
            expect![[r#"
            Created a=v3@3 after None@0; progress 3
            progress 9
            nothing
            nothing
        "#]],
        );
        // The watch starts at a future revision, or the member is lagging.
        check(
            20,
            &["head=9", "head=21"],
            expect![[r#"
            nothing
            progress 21
        "#]],
        );
        // Delivered events are not repeated.
        check(
            4,
            &["head=9 +a@3", "head=9 +a@4 +b@5"],
            expect![[r#"
            nothing
            Created b=v5@5 after None@0; progress 5
        "#]],
        );
    }

    #[test]
    fn reports_compaction_and_cancellation() {
        check(
            2,
            &["head=9 compacted=7"],
            expect![[r#"
            compacted 7
        "#]],
        );
        check(
            2,
            &["head=9 ended=permission"],
            expect![[r#"
            ended: permission
        "#]],
        );
        check(
            2,
            &["head=9 ~!b@4"],
            expect![[r#"
            compacted 0
        "#]],
        );
        check(
            2,
            &["head=9 -!b@4"],
            expect![[r#"
            compacted 0
        "#]],
        );
    }
}

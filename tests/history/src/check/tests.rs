//! Tests the checker with hand-written histories. For each property, one history violates it and a
//! similar one does not.

use expect_test::{Expect, expect};

use super::check as violations;
use crate::model::parse;

/// Compares the violations in a history, one per line, with `want`.
fn check(history: &str, want: Expect) {
    let history = parse(history).expect("a history");
    let lines = violations(&history).into_iter().map(|v| format!("{:?}: {}\n", v.property, v.text));
    want.assert_eq(&lines.collect::<String>());
}

fn check_valid(history: &str) {
    check(history, expect![""]);
}

/// Creates `/a=v1` at revision 2, updates it to `v2` at 3, and creates `/b=v3` at 4. All writes are
/// acknowledged by time 60.
const SETUP: &str = "
    10 call 1 txn put /a v1 if absent /a
    20 back 1 committed 2
    30 call 2 txn put /a v2 if at /a 2
    40 back 2 committed 3
    50 call 3 txn put /b v3
    60 back 3 committed 4
";

fn after_setup(rest: &str) -> String {
    format!("{SETUP}{rest}")
}

#[test]
fn detects_stale_read() {
    // The read started before the update was acknowledged, so either value is valid.
    check_valid(&after_setup("35 call 9 get /a\n70 back 9 row /a=v1@2+2"));
    check_valid(&after_setup("35 call 9 get /a\n70 back 9 row /a=v2@3+2"));
    check(
        &after_setup("45 call 9 get /a\n70 back 9 row /a=v1@2+2"),
        expect![[r#"
            Fresh: call 9 (get /a): got Some(Row { key: "/a", value: "v1", revision: 2, created: 2, ttl_secs: 0 }), but the row at 3 is Some(Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 })
        "#]],
    );
}

#[test]
fn detects_non_monotonic_reads() {
    // Both reads overlap the update, and the second starts after the first has returned.
    check_valid(&after_setup(
        "31 call 8 get /a\n32 back 8 row /a=v1@2+2\n33 call 9 get /a\n34 back 9 row /a=v2@3+2",
    ));
    check(
        &after_setup(
            "31 call 8 get /a\n32 back 8 row /a=v2@3+2\n33 call 9 get /a\n34 back 9 row /a=v1@2+2",
        ),
        expect![[r#"
            Fresh: call 9 (get /a): got Some(Row { key: "/a", value: "v1", revision: 2, created: 2, ttl_secs: 0 }), but the row at 3 is Some(Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 })
        "#]],
    );
}

#[test]
fn detects_stale_absence() {
    check_valid(&after_setup("15 call 9 get /a\n70 back 9 none"));
    check(
        &after_setup("25 call 9 get /a\n70 back 9 none"),
        expect![[r#"
            Fresh: call 9 (get /a): got None, but the row at 2 is Some(Row { key: "/a", value: "v1", revision: 2, created: 2, ttl_secs: 0 })
        "#]],
    );
    // The first read observes the pending delete, so the second must observe it too.
    check(
        &after_setup(
            "65 call 7 txn del /a\n100 back 7 committed 5\n70 call 8 get /a\n75 back 8 none
             80 call 9 get /a\n85 back 9 row /a=v2@3+2",
        ),
        expect![[r#"
            Fresh: call 9 (get /a): got Some(Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 }), but the row at 5 is None
        "#]],
    );
}

#[test]
fn detects_read_older_than_watch_event() {
    // The watch and the read may go to different servers.
    check(
        &after_setup(
            "35 watch 20 - from 1\n36 told 20 3 +/a=v1@2+2 ~/a=v2@3+2<v1@2
             37 call 9 head\n38 back 9 at 2",
        ),
        expect![[r#"
            Fresh: call 9 (head): got revision 2, but 3 had already been observed
        "#]],
    );
    check_valid(&after_setup(
        "35 watch 20 - from 1\n36 told 20 3 +/a=v1@2+2 ~/a=v2@3+2<v1@2
         36 call 9 head\n38 back 9 at 2",
    ));
}

#[test]
fn detects_read_of_future_revision() {
    check(
        &after_setup("21 call 9 head\n22 back 9 at 3"),
        expect![[r#"
            Linearizable: call 9 (head): got revision 3, but the write at 3 started later
            RevisionOrder: call 2 (txn put /a v2 if at /a 2): got revision 3, but 3 had already been observed
        "#]],
    );
    check_valid(&after_setup("21 call 9 head\n30 back 9 at 3"));
}

#[test]
fn detects_reused_revisions() {
    check(
        &after_setup("70 call 9 txn put /c v9\n80 back 9 committed 4"),
        expect![[r#"
            UniqueRevision: calls 3 and 9 both have revision 4
            UniqueRevision: revision 4 was assigned to both /b and /c
            RevisionOrder: call 9 (txn put /c v9): got revision 4, but 4 had already been observed
        "#]],
    );
    check(
        &after_setup("70 call 9 txn put /b v9\n80 back 9 committed 4"),
        expect![[r#"
            UniqueRevision: calls 3 and 9 both have revision 4
            UniqueRevision: revision 4 of /b is Some(("v3", 0)), but call 9 has Some(("v9", 0))
            RevisionOrder: call 9 (txn put /b v9): got revision 4, but 4 had already been observed
        "#]],
    );
    // Overlapping writes may commit in either order, and revisions may have gaps.
    check_valid(
        "10 call 1 txn put /a v1\n11 call 2 txn put /b v2\n20 back 1 committed 7\n21 back 2 committed 5",
    );
    // etcd gives one revision to all writes of a transaction.
    check_valid("10 call 1 txn put /a v1, put /b v2\n20 back 1 committed 7 7");
}

#[test]
fn detects_wrongly_passed_compare() {
    check_valid(&after_setup(
        "55 call 9 txn put /c v9 if at /a 3, absent /c\n70 back 9 committed 5",
    ));
    check(
        &after_setup("55 call 9 txn put /c v9 if at /a 2\n70 back 9 committed 5"),
        expect![[r#"
            Linearizable: call 9 (txn put /c v9 if at /a 2): At("/a", 2) does not hold before 5: Some(Some(Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 }))
        "#]],
    );
    check_valid(&after_setup(
        "55 call 9 txn put /c v9 if unchanged /a /b 3\n70 back 9 committed 5",
    ));
    check(
        &after_setup("55 call 9 txn put /c v9 if unchanged /a /b0 3\n70 back 9 committed 5"),
        expect![[r#"
            Linearizable: call 9 (txn put /c v9 if unchanged /a /b0 3): Unchanged { from: "/a", end: "/b0", since: 3 } does not hold before 5: None
        "#]],
    );
}

/// Extends [`SETUP`] by creating `/c` at revision 5 and deleting it at 6, then appends `rest`.
fn with_transient_key(rest: &str) -> String {
    let setup = "61 call 4 txn put /c v5\n62 back 4 committed 5\n63 call 5 txn del /c\n64 back 5 committed 6\n";
    after_setup(&format!("{setup}{rest}"))
}

#[test]
fn range_compare_may_ignore_transient_key() {
    let call = "80 call 9 txn put /d v9 if unchanged /a /d 4\n90 back 9";
    // A store may or may not detect a key that was created and then deleted.
    check_valid(&with_transient_key(&format!("{call} committed 7")));
    check_valid(&with_transient_key(&format!("{call} failed -")));
    // The compare must not fail if nothing was written.
    check(
        &after_setup(&format!("{call} failed -")),
        expect![[r#"
            Linearizable: call 9 (txn put /d v9 if unchanged /a /d 4): cannot have failed with [None] at any revision since 4, where the rows are []
        "#]],
    );
    // The key existed at revision 5 and was then deleted.
    check(
        &with_transient_key("80 call 9 txn put /d v9 if unchanged /a /d 5\n90 back 9 committed 7"),
        expect![[r#"
            Linearizable: call 9 (txn put /d v9 if unchanged /a /d 5): Unchanged { from: "/a", end: "/d", since: 5 } does not hold before 7: None
        "#]],
    );
    // The key was recreated.
    check(
        &with_transient_key(&format!(
            "65 call 6 txn put /c v6\n66 back 6 committed 7\n{call} committed 8"
        )),
        expect![[r#"
            Linearizable: call 9 (txn put /d v9 if unchanged /a /d 4): Unchanged { from: "/a", end: "/d", since: 4 } does not hold before 8: None
        "#]],
    );
    // Another key was deleted and recreated.
    check(
        &with_transient_key(&format!(
            "65 call 6 txn del /b\n66 back 6 committed 7\n67 call 7 txn put /b v7\n68 back 7 committed 8\n{call} committed 9"
        )),
        expect![[r#"
            Linearizable: call 9 (txn put /d v9 if unchanged /a /d 4): Unchanged { from: "/a", end: "/d", since: 4 } does not hold before 9: None
        "#]],
    );
    // Another key was updated.
    check(
        &with_transient_key(&format!(
            "65 call 6 txn put /a v6\n66 back 6 committed 7\n{call} committed 8"
        )),
        expect![[r#"
            Linearizable: call 9 (txn put /d v9 if unchanged /a /d 4): Unchanged { from: "/a", end: "/d", since: 4 } does not hold before 8: None
        "#]],
    );
}

#[test]
fn detects_wrongly_failed_compare() {
    check_valid(&after_setup("55 call 9 txn put /a v9 if at /a 2\n70 back 9 failed /a=v2@3+2"));
    // The transaction started before the update.
    check_valid(&after_setup("25 call 9 txn put /a v9 if absent /a\n70 back 9 failed /a=v1@2+2"));
    check(
        &after_setup("55 call 9 txn put /a v9 if absent /a\n70 back 9 failed /a=v1@2+2"),
        expect![[r#"
            Linearizable: call 9 (txn put /a v9 if absent /a): cannot have failed with [Some(Row { key: "/a", value: "v1", revision: 2, created: 2, ttl_secs: 0 })] at any revision since 3, where the rows are [Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 }]
        "#]],
    );
    // The compare held throughout the call.
    check(
        &after_setup("55 call 9 txn put /a v9 if at /a 3\n70 back 9 failed /a=v2@3+2"),
        expect![[r#"
            Linearizable: call 9 (txn put /a v9 if at /a 3): cannot have failed with [Some(Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 })] at any revision since 3, where the rows are [Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 }]
        "#]],
    );
}

#[test]
fn deleting_missing_key_must_be_no_op() {
    check_valid(&after_setup("70 call 9 txn del /c\n80 back 9 committed"));
    check(
        &after_setup("70 call 9 txn del /c\n80 back 9 committed 5"),
        expect![[r#"
            Linearizable: call 9 (txn del /c): /c was deleted at 5 but did not exist
        "#]],
    );
    check(
        &after_setup("70 call 9 txn del /c if at /c 2\n80 back 9 committed"),
        expect![[r#"
            Linearizable: call 9 (txn del /c if at /c 2): succeeded as a no-op, which is impossible at any revision
        "#]],
    );
}

#[test]
fn detects_applied_write_reported_as_failed() {
    // A write with an unknown outcome may have been applied.
    check_valid(&after_setup(
        "70 call 9 txn put /c v9\n80 back 9 unknown\n90 call 10 get /c\n91 back 10 row /c=v9@5+5",
    ));
    check(
        &after_setup(
            "70 call 9 txn put /c v9 if absent /c\n80 back 9 failed -\n90 call 10 get /c\n91 back 10 row /c=v9@5+5",
        ),
        expect![[r#"
            DefiniteOutcome: call 9 was rejected, but its write has revision 5
            Linearizable: call 9 (txn put /c v9 if absent /c): cannot have failed with [None] at any revision since 4, where the rows are []
        "#]],
    );
    check(
        &after_setup(
            "70 call 9 txn put /c v9\n80 back 9 unavailable\n90 call 10 get /c\n91 back 10 row /c=v9@5+5",
        ),
        expect![[r#"
            DefiniteOutcome: call 9 was rejected, but its write has revision 5
        "#]],
    );
}

#[test]
fn detects_unrequested_writes() {
    check(
        &after_setup("70 call 9 get /c\n80 back 9 row /c=v7@5+5"),
        expect![[r#"
            Genuine: /c=v7 at 5 was not requested by any client
        "#]],
    );
    // The value was written to the wrong key.
    check(
        &after_setup(
            "70 call 9 txn put /c v9\n80 back 9 unknown\n90 call 10 get /d\n91 back 10 row /d=v9@5+5",
        ),
        expect![[r#"
            Genuine: /d=v9 at 5 was not requested by any client
        "#]],
    );
    check(
        &after_setup("70 watch 20 - from 5\n80 told 20 5 -/b=v3@5+4<v3@4"),
        expect![[r#"
            Genuine: the delete of /b at 5 was not requested by any client
        "#]],
    );
    check_valid(&after_setup(
        "61 call 9 txn del /b\n65 back 9 unknown\n70 watch 20 - from 5\n80 told 20 5 -/b=v3@5+4<v3@4",
    ));
}

#[test]
fn detects_wrong_pages_and_counts() {
    check_valid(&after_setup("70 call 9 list -\n80 back 9 page 4 /a=v2@3+2 /b=v3@4+4"));
    check_valid(&after_setup("70 call 9 list - limit 1\n80 back 9 page 4 more /a=v2@3+2"));
    check_valid(&after_setup("70 call 9 list - after /a at 4\n80 back 9 page 4 /b=v3@4+4"));
    check_valid(&after_setup("70 call 9 list - at 2\n80 back 9 page 2 /a=v1@2+2"));
    check(
        &after_setup("70 call 9 list -\n80 back 9 page 4 /a=v2@3+2"),
        expect![[r#"
            Snapshot: call 9 (list -): wrong page at 4: missing Some(Row { key: "/b", value: "v3", revision: 4, created: 4, ttl_secs: 0 }), unexpected None, more false
        "#]],
    );
    check(
        &after_setup("70 call 9 list - limit 1\n80 back 9 page 4 /a=v2@3+2"),
        expect![[r#"
            Snapshot: call 9 (list - limit 1): wrong page at 4: missing None, unexpected None, more false
        "#]],
    );
    // The header is newer than the rows.
    check(
        &after_setup("35 call 9 list /a\n55 back 9 page 3 /a=v1@2+2"),
        expect![[r#"
            Snapshot: call 9 (list /a): wrong page at 3: missing Some(Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 }), unexpected Some(Row { key: "/a", value: "v1", revision: 2, created: 2, ttl_secs: 0 }), more false
        "#]],
    );
    check_valid(&after_setup("55 call 9 count -\n70 back 9 count 1"));
    check(
        &after_setup("65 call 9 count -\n70 back 9 count 1"),
        expect![[r#"
            Snapshot: call 9 (count -): counted 1 keys, expected 2 at 4
        "#]],
    );
}

#[test]
fn detects_lost_write() {
    check_valid(&after_setup("70 final 9 list -\n80 back 9 page 4 /a=v2@3+2 /b=v3@4+4"));
    check(
        &after_setup("61 away\n65 ready\n70 final 9 list -\n80 back 9 page 3 /a=v2@3+2"),
        expect![[r#"
            Durable: call 9 (list -): got revision 3, but 4 had already been observed
        "#]],
    );
}

#[test]
fn detects_partial_transaction() {
    let setup = "10 call 1 txn put /a v1, put /b v2\n40 back 1 committed 2 3\n";
    check_valid(&format!("{setup}20 call 2 list -\n30 back 2 page 3 /a=v1@2+2 /b=v2@3+3"));
    check(
        &format!("{setup}20 call 2 list -\n30 back 2 page 2 /a=v1@2+2"),
        expect![[r#"
            AtomicTxn: call 2 (list -): revision 2 is within the transaction 2..3
        "#]],
    );
    check(
        "10 call 1 txn put /a v1, put /b v2\n40 back 1 committed 2 4",
        expect![[r#"
            AtomicTxn: call 1 (txn put /a v1, put /b v2): its revisions [2, 4] are not consecutive
        "#]],
    );
    check_valid(&format!("{setup}50 watch 9 - from 1\n60 told 9 3 +/a=v1@2+2 +/b=v2@3+3"));
    check(
        &format!("{setup}50 watch 9 - from 1\n60 told 9 2 +/a=v1@2+2\n61 told 9 3 +/b=v2@3+3"),
        expect![[r#"
            Atomic: watch 9 from 1: the transaction 2..3 is split over two batches
        "#]],
    );
}

/// A correct watch stream for [`SETUP`].
const STREAM: &str =
    "70 watch 20 - from 2\n80 told 20 3 +/a=v1@2+2 ~/a=v2@3+2<v1@2\n90 told 20 4 +/b=v3@4+4\n";

#[test]
fn detects_missing_duplicate_and_reordered_events() {
    check_valid(&after_setup(STREAM));
    // A prefix watch, a progress-only batch and a resumed watch.
    check_valid(&after_setup(
        "70 watch 20 /b from 2\n80 told 20 3\n90 told 20 4 +/b=v3@4+4\n91 end 20 left
         92 watch 21 - from 4\n93 told 21 4 +/b=v3@4+4",
    ));
    let broken = |from: &str, to: &str, want| check(&after_setup(&STREAM.replace(from, to)), want);
    broken(
        " ~/a=v2@3+2<v1@2",
        "",
        expect![[r#"
            Reliable: watch 20 from 2: /a at 3 is missing in the middle, progress 4
        "#]],
    );
    broken(
        " +/a=v1@2+2",
        "",
        expect![[r#"
            Resumable: watch 20 from 2: /a at 2 is missing at the start, progress 4
        "#]],
    );
    broken(
        "told 20 4 +/b=v3@4+4",
        "told 20 4",
        expect![[r#"
            Bookmarkable: watch 20 from 2: /b at 4 is missing below its progress, progress 4
        "#]],
    );
    broken(
        "told 20 3 ",
        "told 20 4 ",
        expect![[r#"
            Bookmarkable: watch 20 from 2: 4 was delivered after progress 4
        "#]],
    );
    broken(
        "90 told 20 4",
        "85 told 20 3 ~/a=v2@3+2<v1@2\n90 told 20 4",
        expect![[r#"
            Unique: watch 20 from 2: /a at 3 was delivered twice
            Bookmarkable: watch 20 from 2: 3 was delivered after progress 3
            Atomic: watch 20 from 2: revision 3 is split over two batches
        "#]],
    );
    broken(
        "+/a=v1@2+2 ~/a=v2@3+2<v1@2",
        "~/a=v2@3+2<v1@2 +/a=v1@2+2",
        expect![[r#"
            Ordered: watch 20 from 2: 2 was delivered after 3
        "#]],
    );
}

#[test]
fn detects_premature_progress() {
    // The progress was delivered before the write started.
    check(
        &after_setup("45 watch 20 /b from 1\n46 told 20 5"),
        expect![[r#"
            Bookmarkable: watch 20 from 1: got progress 5, but the write at 4 started later
            Bookmarkable: watch 20 from 1: /b at 4 is missing below its progress, progress 5
        "#]],
    );
    check_valid(&after_setup("45 watch 20 /b from 1\n46 told 20 3"));
}

#[test]
fn detects_wrong_event_contents() {
    let broken = |from: &str, to: &str, want| check(&after_setup(&STREAM.replace(from, to)), want);
    broken(
        "<v1@2",
        "",
        expect![[r#"
            PreviousValue: watch 20 from 2: /a at 3: got previous value None at 0, expected Some(Row { key: "/a", value: "v1", revision: 2, created: 2, ttl_secs: 0 })
        "#]],
    );
    broken(
        "~/a=v2@3+2",
        "+/a=v2@3+2",
        expect![[r#"
            IsCreate: watch 20 from 2: /a at 3: Created, created at 2, but the previous row was Some(Row { key: "/a", value: "v1", revision: 2, created: 2, ttl_secs: 0 })
        "#]],
    );
    broken(
        "70 watch 20 - ",
        "70 watch 20 /a ",
        expect![[r#"
            Filtered: watch 20 from 2: /b at 4 does not match the watch
        "#]],
    );
    // A put after a delete is a create.
    let recreated = "61 call 8 txn del /b\n62 back 8 committed 5\n63 call 9 txn put /b v9\n64 back 9 committed 6\n";
    check_valid(&after_setup(&format!(
        "{recreated}70 watch 20 - from 5\n80 told 20 6 -/b=v3@5+4<v3@4 +/b=v9@6+6"
    )));
    check(
        &after_setup(&format!(
            "{recreated}70 watch 20 - from 5\n80 told 20 6 -/b=v9@5+4<v3@4 ~/b=v9@6+4"
        )),
        expect![[r#"
            TrueEvent: watch 20 from 5: the delete of /b at 5 has the wrong value v9
            IsCreate: watch 20 from 5: /b at 6: Updated, created at 4, but the previous row was None
        "#]],
    );
}

#[test]
fn detects_stalled_watch() {
    check(
        &after_setup("70 watch 20 - from 4\n99 end 20 silent"),
        expect![[r#"
            Reliable: watch 20 from 4: stalled at 0 (99 us)
        "#]],
    );
}

#[test]
fn detects_compaction_errors() {
    let compacted = after_setup("61 call 8 compact 3\n65 back 8 at 3\n");
    check_valid(&format!(
        "{compacted}70 call 9 get /a at 2\n71 back 9 compacted\n72 call 10 get /a at 3\n73 back 10 row /a=v2@3+2
         74 call 11 compacted\n75 back 11 at 3\n76 watch 20 - from 3\n77 end 20 compacted
         78 watch 21 - from 4\n79 told 21 4 +/b=v3@4+4"
    ));
    let check = |rest: &str, want| check(&format!("{compacted}{rest}"), want);
    check(
        "70 call 9 get /a at 2\n71 back 9 row /a=v1@2+2",
        expect![[r#"
            Compaction: call 9: 2 was served, but the compact revision is at least 3
        "#]],
    );
    check(
        "70 call 9 get /a at 3\n71 back 9 compacted",
        expect![[r#"
            Compaction: call 9: 3 was rejected, but the compact revision is at most 3
        "#]],
    );
    check(
        "70 watch 20 - from 2\n71 told 20 4 ~/a=v2@3+2<v1@2 +/b=v3@4+4",
        expect![[r#"
            Resumable: watch 20 from 2: /a at 2 is missing at the start, progress 4
            Compaction: watch 20: served from 2, but the compact revision is at least 3
        "#]],
    );
    check(
        "70 watch 20 - from 4\n71 end 20 compacted",
        expect![[r#"
            Compaction: watch 20: failed as compacted at 3, but the compact revision is at most 3
        "#]],
    );
    // A live key is missing.
    check(
        "70 call 9 get /a\n71 back 9 none",
        expect![[r#"
            Compaction: call 9 (get /a): got None, but the row at 4 is Some(Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 })
        "#]],
    );
    check(
        "70 call 9 list -\n71 back 9 page 4 /b=v3@4+4",
        expect![[r#"
            Compaction: call 9 (list -): wrong page at 4: missing Some(Row { key: "/a", value: "v2", revision: 3, created: 2, ttl_secs: 0 }), unexpected None, more false
        "#]],
    );
    check(
        "70 call 9 compacted\n71 back 9 at 2",
        expect![[r#"
            Compaction: call 9: the compact revision is 2, but must be between 3 and 3
        "#]],
    );
}

#[test]
fn detects_early_and_late_expiry() {
    let leased = "0 call 1 txn put /a v1 ttl 2\n1000 back 1 committed 2\n5000 watch 20 - from 2\n6000 told 20 2 +/a=v1@2+2%2\n";
    let expired = "told 20 3 -/a=v1@3+2<v1@2\n";
    check_valid(&format!("{leased}2010000 {expired}"));
    check(
        &format!("{leased}1500000 {expired}"),
        expect![[r#"
            Lease: /a with a TTL of 2 s, written at 2, expired at 3 after at most 1500 ms
        "#]],
    );
    // A client deleted the key.
    check_valid(&format!(
        "{leased}1400000 call 2 txn del /a\n1500000 back 2 committed 3\n1500000 {expired}"
    ));
    let late = "5000000 call 3 get /a\n5001000 back 3 row /a=v1@2+2%2\n";
    check(
        &format!("{leased}{late}"),
        expect![[r#"
            Lease: /a written at 2 still exists 2999 ms after its expiry
        "#]],
    );
    // An outage or a renewal explains the delay.
    check_valid(&format!("{leased}1000000 away\n2000000 ready\n{late}"));
    check_valid(&format!("{leased}1000000 renewed\n{late}"));
}

/// Replays saved histories from runs that once failed.
#[test]
fn saved_cases() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/cases");
    for entry in std::fs::read_dir(dir).expect("the cases") {
        let path = entry.expect("a case").path();
        let text = std::fs::read_to_string(&path).expect("read a case");
        let want = text.lines().find_map(|line| line.strip_prefix("# violates: "));
        let want = want.unwrap_or_else(|| panic!("{}: missing `# violates:` line", path.display()));
        let found = violations(&parse(&text).expect("a history"));
        let found: std::collections::BTreeSet<_> =
            found.iter().map(|v| format!("{:?}", v.property)).collect();
        let found: Vec<_> = found.into_iter().collect();
        let found = if found.is_empty() { "nothing".to_owned() } else { found.join(", ") };
        assert_eq!(found, want, "{}", path.display());
    }
}

//! Tests the computation of run statistics from client records.

use super::*;
use expect_test::expect;

fn request(at: i64, us: i64, error: &str) -> Record {
    let unsure = error == "reset";
    let (verb, place, error) = ("update".into(), "w/n0/configmaps".into(), error.into());
    Record::Request(Request { at, us, verb, place, error, unsure, retries: 1 })
}

fn saw(informer: u32, n: u64) -> Record {
    Record::Saw { informer, place: "w/n0/configmaps".into(), n }
}

fn wrote(n: u64) -> Record {
    Record::Wrote { place: "w/n0/configmaps".into(), n }
}

fn swap(started: i64, ended: i64, waits: &[u64]) -> Swap {
    let waits = waits.iter().copied().map(Duration::from_millis).collect();
    Swap { started, ended, waits, faults: Vec::new() }
}

#[test]
fn formats_a_clean_run() {
    let reports = vec![
        (
            "go".to_owned(),
            vec![request(1_000, 2_000, ""), request(50_000, 9_000, ""), wrote(2), saw(0, 3)],
        ),
        (
            "kube".to_owned(),
            vec![wrote(1), saw(1, 3), Record::Gap { at: 50_000, us: 7_500, informer: 1 }],
        ),
    ];
    let swaps = [swap(40_000, 60_000, &[3, 40]), swap(80_000, 90_000, &[5])];
    let stats = compute_stats("ferroplane", &reports, &swaps);
    assert!(stats.is_clean());
    expect![[r#"
                                    ferroplane
        swaps                                2
        requests                             2
          failed                             0
          failed watches                     0
          retried inside client-go           2
          not sent in time                   0
        informers                            2
          events                             6
          relists                            0
          missed                             0
          repeated                           0
        gap per watch                  1 times
          p50                           7.5 ms
          p99                           7.5 ms
          max                           7.5 ms
        controller gap                 2 times
          p50                           5.0 ms
          p99                          40.0 ms
          max                          40.0 ms
          probes                             3
          probes that failed                 0
        latency, steady                1 times
          p50                           2.0 ms
          p99                           2.0 ms
          max                           2.0 ms
        latency, in a swap             1 times
          p50                           9.0 ms
          p99                           9.0 ms
          max                           9.0 ms
          p99 over steady                 4.50
        swap duration                  2 times
          p50                          10.0 ms
          p99                          20.0 ms
          max                          20.0 ms
        longest harness pause           0.0 ms
    "#]]
    .assert_eq(&table(&[stats]));
}

#[test]
fn counts_and_describes_failures() {
    let notice = |what: &str| Notice {
        at: 41_000,
        informer: 1,
        place: "w/n0/configmaps".into(),
        what: what.into(),
    };
    let reports = vec![
        (
            "go".to_owned(),
            vec![request(45_000, 2_000, "reset"), request(46_000, 0, "conflict"), wrote(10)],
        ),
        // One of the two failed writes may have been committed.
        ("kube".to_owned(), vec![saw(0, 11), saw(1, 12), saw(2, 8)]),
        ("old".to_owned(), vec![Record::Relist(notice("")), Record::Missed(notice("a=3 after 1"))]),
    ];
    let stats = compute_stats("kcp", &reports, &[swap(40_000, 60_000, &[])]);
    assert!(!stats.is_clean());
    let counts = (stats.failed, stats.relists, stats.missed, stats.repeated);
    assert_eq!(counts, (2, 1, 2, 1));
    expect![[r#"
        swap 1 + 1 ms: old: missed by informer 1 of w/n0/configmaps a=3 after 1
        swap 1 + 1 ms: old: relist by informer 1 of w/n0/configmaps 
        swap 1 + 5 ms: go: update w/n0/configmaps failed after 2 ms: reset
        swap 1 + 6 ms: go: update w/n0/configmaps failed after 0 ms: conflict
        kube: informer 1 of w/n0/configmaps saw 12 of 10
        kube: informer 2 of w/n0/configmaps saw 8 of 10"#]]
    .assert_eq(&stats.faults.join("\n"));
}

#[test]
fn groups_failures_by_cause() {
    let errors = [
        r#"Post "https://127.0.0.1:42477/a": stream error: stream ID 123; INTERNAL_ERROR"#,
        r#"Put "https://127.0.0.1:42477/b": stream error: stream ID 7; INTERNAL_ERROR"#,
        "503 Service Unavailable",
    ];
    let reports =
        vec![("go".to_owned(), errors.iter().map(|error| request(0, 1, error)).collect())];
    let failed_by = compute_stats("kcp", &reports, &[]).failed_by;
    expect![[r#"
        {
            "go: N Service Unavailable": 1,
            "go: stream error: stream ID N; INTERNAL_ERROR": 2,
        }
    "#]]
    .assert_debug_eq(&failed_by);
}

#[test]
fn failures_are_counted_by_when_they_were_sent() {
    let at = [5_000, 10_000, 20_000, 20_001, 30_000];
    let reports = vec![("go".to_owned(), at.iter().map(|at| request(*at, 1, "reset")).collect())];
    let swaps = [swap(10_000, 20_000, &[]), swap(30_000, 40_000, &[])];
    let failed_when = compute_stats("kcp", &reports, &swaps).failed_when;
    expect![[r#"
        {
            "after swap 1": 1,
            "before swap 1": 1,
            "in swap 1": 2,
            "in swap 2": 1,
        }
    "#]]
    .assert_debug_eq(&failed_when);
}

#[test]
fn percentiles_are_not_interpolated() {
    let summarize = |micros: Vec<i64>| {
        let Percentiles { n, p50, p99, max } = percentiles(micros);
        (n, p50, p99, max)
    };
    assert_eq!(summarize(Vec::new()), (0, 0.0, 0.0, 0.0));
    assert_eq!(summarize(vec![3_000]), (1, 3.0, 3.0, 3.0));
    assert_eq!(summarize((1..=200).rev().map(|n| n * 1_000).collect()), (200, 100.0, 198.0, 200.0));
}

#[test]
fn parses_records_from_both_clients() {
    let lines = [
        r#"{"t":"ready"}"#,
        r#"{"t":"request","at":5,"us":7,"verb":"get"}"#,
        r#"{"t":"gap","at":5,"us":7}"#,
        r#"{"t":"saw","place":"w/n0/loads"}"#,
        r#"{"t":"missed","at":5,"place":"w/n0/loads","informer":3,"what":"a"}"#,
    ];
    for line in lines {
        let record: Record = serde_json::from_str(line).expect("a record");
        let again = serde_json::to_string(&record).expect("JSON");
        assert_eq!(serde_json::from_str::<Record>(&again).expect("a record"), record);
    }
}

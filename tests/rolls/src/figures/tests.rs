//! Records in, figures out.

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

fn swap(began: i64, ended: i64, waits: &[u64]) -> Swap {
    let waits = waits.iter().copied().map(Duration::from_millis).collect();
    Swap { began, ended, waits, faults: Vec::new() }
}

#[test]
fn a_clean_run() {
    let told = vec![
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
    let figures = figures("ferroplane", &told, &swaps);
    assert!(figures.is_clean());
    expect![[r#"
                                    ferroplane
        swaps                                2
        requests                             2
          failed                             0
          of them watches                    0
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
          most                          7.5 ms
        controller gap                 2 times
          p50                           5.0 ms
          p99                          40.0 ms
          most                         40.0 ms
          probes                             3
          probes that failed                 0
        latency, steady                1 times
          p50                           2.0 ms
          p99                           2.0 ms
          most                          2.0 ms
        latency, in a swap             1 times
          p50                           9.0 ms
          p99                           9.0 ms
          most                          9.0 ms
          p99 over steady                 4.50
        a swap took                    2 times
          p50                          10.0 ms
          p99                          20.0 ms
          most                         20.0 ms
        this program's own pause        0.0 ms
    "#]]
    .assert_eq(&table(&[figures]));
}

#[test]
fn what_clients_notice_is_counted_and_told() {
    let notice = |what: &str| Notice {
        at: 41_000,
        informer: 1,
        place: "w/n0/configmaps".into(),
        what: what.into(),
    };
    let told = vec![
        (
            "go".to_owned(),
            vec![request(45_000, 2_000, "reset"), request(46_000, 0, "conflict"), wrote(10)],
        ),
        // One of two writes that failed may have been done.
        ("kube".to_owned(), vec![saw(0, 11), saw(1, 12), saw(2, 8)]),
        ("old".to_owned(), vec![Record::Relist(notice("")), Record::Missed(notice("a=3 after 1"))]),
    ];
    let figures = figures("kcp", &told, &[swap(40_000, 60_000, &[])]);
    assert!(!figures.is_clean());
    let counts = (figures.failed, figures.relists, figures.missed, figures.repeated);
    assert_eq!(counts, (2, 1, 2, 1));
    expect![[r#"
        swap 1 + 1 ms: old: missed by informer 1 of w/n0/configmaps a=3 after 1
        swap 1 + 1 ms: old: relist by informer 1 of w/n0/configmaps 
        swap 1 + 5 ms: go: update w/n0/configmaps failed after 2 ms: reset
        swap 1 + 6 ms: go: update w/n0/configmaps failed after 0 ms: conflict
        kube: informer 1 of w/n0/configmaps saw 12 of 10
        kube: informer 2 of w/n0/configmaps saw 8 of 10"#]]
    .assert_eq(&figures.faults.join("\n"));
}

#[test]
fn failures_of_one_reason_are_counted_together() {
    let told = [
        r#"Post "https://127.0.0.1:42477/a": stream error: stream ID 123; INTERNAL_ERROR"#,
        r#"Put "https://127.0.0.1:42477/b": stream error: stream ID 7; INTERNAL_ERROR"#,
        "503 Service Unavailable",
    ];
    let told = vec![("go".to_owned(), told.iter().map(|error| request(0, 1, error)).collect())];
    let failed_by = figures("kcp", &told, &[]).failed_by;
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
    let told = vec![("go".to_owned(), at.iter().map(|at| request(*at, 1, "reset")).collect())];
    let swaps = [swap(10_000, 20_000, &[]), swap(30_000, 40_000, &[])];
    let failed_when = figures("kcp", &told, &swaps).failed_when;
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
fn percentiles_are_values_that_were_measured() {
    let of = |micros: Vec<i64>| {
        let Spread { n, p50, p99, max } = spread(micros);
        (n, p50, p99, max)
    };
    assert_eq!(of(Vec::new()), (0, 0.0, 0.0, 0.0));
    assert_eq!(of(vec![3_000]), (1, 3.0, 3.0, 3.0));
    assert_eq!(of((1..=200).rev().map(|n| n * 1_000).collect()), (200, 100.0, 198.0, 200.0));
}

#[test]
fn the_lines_of_both_clients_are_read() {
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

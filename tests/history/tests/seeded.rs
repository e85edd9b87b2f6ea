//! Tests the checker: it must find each seeded bug and name the property that the bug violates.
//! Without a bug, it must find nothing in the same runs.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use expect_test::expect;
use history::bugs::Bug;
use test_servers::postgres;

/// The seeds to try for each bug. Most bugs show up with the first, but some depend on timing.
const SEEDS: std::ops::RangeInclusive<u64> = 1..=60;
/// The number of concurrent runs. A run spends most of its time waiting.
const CONCURRENCY: usize = 4;

/// Each bug, with a run that triggers it and the property that it violates.
const TABLE: &[(Bug, &str, &str)] = &[
    (Bug::ShortList, "sqlite none", "Snapshot"),
    (Bug::LosesEvent, "sqlite none", "Reliable"),
    (Bug::HeaderAhead, "sqlite none", "Snapshot"),
    (Bug::AcknowledgedNoOp, "sqlite none", "UniqueRevision"),
    (Bug::WritesCompareKey, "sqlite none", "Genuine"),
    (Bug::AbsentDeleteSucceeds, "sqlite none", "Linearizable"),
    (Bug::UnknownIsConflict, "postgres lost-reply", "DefiniteOutcome"),
    (Bug::ForgetsRollback, "sqlite disk-full", "UniqueRevision"),
    (Bug::ProgressAhead, "sqlite none", "Bookmarkable"),
    (Bug::SkipsSync, "sqlite power-cut", "UniqueRevision"),
    (Bug::CompactsLive, "sqlite compact-each", "Compaction"),
    (Bug::PassesCompaction, "sqlite compact-each", "Compaction"),
    (Bug::ReadsCompacted, "sqlite none", "Compaction"),
    (Bug::ResumeSkips, "sqlite none", "Resumable"),
    (Bug::DeliversTwice, "sqlite none", "Unique"),
    (Bug::NoPrevious, "sqlite none", "PreviousValue"),
    (Bug::IsCreateWrong, "sqlite none", "IsCreate"),
    (Bug::IgnoresPrefix, "sqlite none", "Filtered"),
    (Bug::LeaseFromStart, "sqlite reopen --leases", "Lease"),
    (Bug::StaleRead, "postgres none", "Fresh"),
    (Bug::SplitsTxn, "sqlite none", "Atomic"),
];

/// Executes a run and returns the names of the violated properties.
fn violated_properties(run: &str, seed: u64, bug: Option<Bug>) -> BTreeSet<String> {
    let mut words = run.split(' ');
    let (backend, fault) = (words.next().expect("a backend"), words.next().expect("a fault"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_history"));
    command.args(["run", "--backend", backend, "--fault", fault, "--seed", &seed.to_string()]);
    command.args(words);
    if let Some(bug) = bug {
        command.args(["--bug", &format!("{bug:?}")]);
    }
    if backend == "postgres" {
        command.args(["--postgres", &postgres::fresh_database()]);
    }
    let output = command.output().expect("run the history binary");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code().is_some_and(|code| code < 2), "{run} {bug:?}: {stdout}{stderr}");
    let property = |line: &str| Some(line.split_once(": ")?.0.to_owned());
    stdout.lines().skip(1).filter_map(property).filter(|word| !word.contains(' ')).collect()
}

/// Calls `f` for each number in `0..n`, on [`CONCURRENCY`] threads.
fn for_each_concurrently(n: usize, f: impl Fn(usize) + Sync) {
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..CONCURRENCY {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= n {
                        return;
                    }
                    f(number);
                }
            });
        }
    });
}

#[test]
fn every_bug_is_caught() {
    let lines = Mutex::new(vec![String::new(); TABLE.len()]);
    for_each_concurrently(TABLE.len(), |number| {
        let (bug, run, property) = TABLE[number];
        let caught = SEEDS
            .into_iter()
            .find(|seed| violated_properties(run, *seed, Some(bug)).contains(property));
        if let Some(seed) = caught {
            println!("{bug:?}: {property} ({run}, seed {seed})");
            lines.lock().expect("the mutex is not poisoned")[number] =
                format!("{bug:?}: {property}\n");
        }
    });
    expect![[r#"
        ShortList: Snapshot
        LosesEvent: Reliable
        HeaderAhead: Snapshot
        AcknowledgedNoOp: UniqueRevision
        WritesCompareKey: Genuine
        AbsentDeleteSucceeds: Linearizable
        UnknownIsConflict: DefiniteOutcome
        ForgetsRollback: UniqueRevision
        ProgressAhead: Bookmarkable
        SkipsSync: UniqueRevision
        CompactsLive: Compaction
        PassesCompaction: Compaction
        ReadsCompacted: Compaction
        ResumeSkips: Resumable
        DeliversTwice: Unique
        NoPrevious: PreviousValue
        IsCreateWrong: IsCreate
        IgnoresPrefix: Filtered
        LeaseFromStart: Lease
        StaleRead: Fresh
        SplitsTxn: Atomic
    "#]]
    .assert_eq(&lines.into_inner().expect("the mutex is not poisoned").concat());
    assert!(Bug::ALL.iter().all(|bug| TABLE.iter().any(|(known, ..)| known == bug)));
}

/// Runs each backend with various faults and expects no violations.
#[test]
fn faults_cause_no_violations() {
    let runs = [
        "memory none",
        "memory compact-each",
        "sqlite none",
        "sqlite compact-each",
        "sqlite reopen",
        "sqlite reopen --leases",
        "sqlite power-cut",
        "sqlite disk-full",
        "sqlite sync-fails",
        "sqlite clock-step",
        "sqlite kill",
        "sqlite stop",
        "postgres none",
        "postgres compact-each",
        "postgres reopen",
        "postgres lost-reply",
        "postgres kill",
        "postgres stop",
        "grpc none",
        "grpc compact-each",
        "grpc reopen",
        "grpc kill",
        "grpc stop",
    ];
    for_each_concurrently(runs.len(), |number| {
        let seed = 100 + number as u64;
        assert_eq!(
            violated_properties(runs[number], seed, None),
            BTreeSet::new(),
            "{} {seed}",
            runs[number]
        );
    });
}

#[test]
fn a_clock_step_reaches_system_time() {
    let before = std::time::SystemTime::now();
    history_vfs::step_clock(3600);
    let elapsed = before.elapsed();
    history_vfs::step_clock(0);
    assert!(elapsed.is_ok_and(|elapsed| elapsed.as_secs() >= 3600));
}

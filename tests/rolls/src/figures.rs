//! Computes a run's statistics from the clients' records. This module does no I/O.

mod table;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::clients::ClientReports;
use crate::records::{Notice, Record, Request};

pub use table::table;

/// The maximum number of failures to describe. The rest are only counted.
const FAILURE_MESSAGES_MAX: usize = 20;

/// One replacement of the live slot. Timestamps are in microseconds since the Unix epoch.
#[derive(Clone, Debug, Default)]
pub struct Swap {
    /// When the roll started.
    pub started: i64,
    /// When the last client disconnected from the old slot.
    pub ended: i64,
    /// How long each probe workspace took to become ready.
    pub waits: Vec<Duration>,
    /// The errors of failed probes.
    pub faults: Vec<String>,
}

/// The results of a run, printed as one line of JSON. Times are in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RunStats {
    /// The servers under test: `ferroplane`, `kcp` or a migration sequence.
    pub slots: String,
    pub swaps: usize,
    pub requests: usize,
    pub requests_per_client: BTreeMap<String, usize>,
    pub failed: usize,
    /// The number of failed requests by client and [`normalize_error`] result.
    pub failed_by: BTreeMap<String, usize>,
    /// The number of failed requests by when they were sent: before, during or after a swap.
    pub failed_when: BTreeMap<String, usize>,
    /// The number of failed requests that were watches.
    pub failed_watches: usize,
    /// The number of transparent retries by client-go and net/http. The kube clients don't report
    /// theirs.
    pub retried_inside: u64,
    /// The number of requests that were skipped because too many were in flight.
    pub late: usize,
    pub informers: usize,
    pub events: u64,
    pub relists: usize,
    pub missed: u64,
    pub repeated: u64,
    /// The time from the end of a watch to the response headers of the next.
    pub watch_gap: Percentiles,
    /// The latency of the slowest probe in each swap.
    pub controller_gap: Percentiles,
    pub probes: usize,
    pub probe_faults: usize,
    pub latency_steady: Percentiles,
    pub latency_in_swap: Percentiles,
    /// The time from the start of a roll until the old slot had no connections.
    pub swap_took: Percentiles,
    /// The longest scheduling delay of this process.
    pub own_pause_ms: f64,
    /// Descriptions of the earliest failures.
    pub faults: Vec<String>,
}

/// A summary of durations in milliseconds. All values are zero if there are no samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Percentiles {
    pub n: usize,
    pub p50: f64,
    pub p99: f64,
    pub max: f64,
}

impl RunStats {
    /// Returns whether the run had no failures that clients could notice.
    pub fn is_clean(&self) -> bool {
        let Self { failed, relists, missed, repeated, probe_faults, .. } = self;
        (failed + relists + probe_faults == 0) && missed + repeated == 0
    }
}

pub fn compute_stats(slots: &str, reports: &ClientReports, swaps: &[Swap]) -> RunStats {
    let mut stats = RunStats { slots: slots.into(), swaps: swaps.len(), ..RunStats::default() };
    let (mut gaps, mut steady, mut in_swap) = (Vec::new(), Vec::new(), Vec::new());
    let mut faults = Vec::new();
    for (name, records) in reports {
        let requests = stats.requests_per_client.entry(name.clone()).or_default();
        for record in records {
            match record {
                Record::Request(request) => {
                    *requests += 1;
                    stats.retried_inside += u64::from(request.retries);
                    if !request.error.is_empty() {
                        stats.failed += 1;
                        *stats
                            .failed_by
                            .entry(format!("{name}: {}", normalize_error(&request.error)))
                            .or_default() += 1;
                        *stats.failed_when.entry(phase_at(request.at, swaps)).or_default() += 1;
                        stats.failed_watches += usize::from(request.verb == "watch");
                        faults.push((request.at, describe_request(name, request)));
                    }
                    let swapping =
                        swaps.iter().any(|s| (s.started..=s.ended).contains(&request.at));
                    if swapping { &mut in_swap } else { &mut steady }.push(request.us);
                }
                Record::Late { .. } => stats.late += 1,
                Record::Gap { us, .. } => gaps.push(*us),
                Record::Relist(notice) => {
                    stats.relists += 1;
                    faults.push((notice.at, describe_notice(name, "relist", notice)));
                }
                Record::Missed(notice) => {
                    stats.missed += 1;
                    faults.push((notice.at, describe_notice(name, "missed", notice)));
                }
                Record::Repeated(notice) => {
                    stats.repeated += 1;
                    faults.push((notice.at, describe_notice(name, "repeated", notice)));
                }
                Record::Saw { n, .. } => {
                    stats.informers += 1;
                    stats.events += n;
                }
                Record::Wrote { .. } | Record::Ready | Record::Stopped | Record::Ended => {}
            }
        }
        stats.requests += *requests;
    }
    for (failure, missed, repeated) in event_count_mismatches(reports) {
        // Use the maximum, because problems that informers detected themselves are already counted.
        // Only this check finds objects that an informer never saw.
        stats.missed = stats.missed.max(missed);
        stats.repeated = stats.repeated.max(repeated);
        faults.push((i64::MAX, failure));
    }
    let micros = |d: &Duration| i64::try_from(d.as_micros()).unwrap_or(i64::MAX);
    stats.watch_gap = percentiles(gaps);
    stats.latency_steady = percentiles(steady);
    stats.latency_in_swap = percentiles(in_swap);
    stats.controller_gap =
        percentiles(swaps.iter().filter_map(|s| s.waits.iter().max().map(micros)).collect());
    stats.swap_took = percentiles(swaps.iter().map(|s| s.ended - s.started).collect());
    stats.probes = swaps.iter().map(|s| s.waits.len()).sum();
    stats.probe_faults = swaps.iter().map(|s| s.faults.len()).sum();
    faults.extend(swaps.iter().flat_map(|s| s.faults.iter().map(|f| (s.started, f.clone()))));
    faults.sort();
    faults.truncate(FAILURE_MESSAGES_MAX);
    stats.faults =
        faults.into_iter().map(|(at, failure)| with_swap_offset(at, &failure, swaps)).collect();
    stats
}

/// Finds informers whose event count doesn't match the number of writes. Returns a description of
/// each, with the running totals of missing and surplus events.
fn event_count_mismatches(reports: &ClientReports) -> Vec<(String, u64, u64)> {
    let mut written: BTreeMap<&str, u64> = BTreeMap::new();
    let mut unsure: BTreeMap<&str, u64> = BTreeMap::new();
    for record in reports.iter().flat_map(|(_, records)| records) {
        match record {
            Record::Wrote { place, n } => *written.entry(place).or_default() += n,
            Record::Request(request) if request.unsure => {
                *unsure.entry(&request.place).or_default() += 1;
            }
            _ => {}
        }
    }
    let (mut missing, mut surplus) = (0, 0);
    let mut all = Vec::new();
    for (name, records) in reports {
        for record in records {
            let Record::Saw { informer, place, n } = record else { continue };
            let min_events = written.get(place.as_str()).copied().unwrap_or(0);
            let max_events = min_events + unsure.get(place.as_str()).copied().unwrap_or(0);
            missing += min_events.saturating_sub(*n);
            surplus += n.saturating_sub(max_events);
            if !(min_events..=max_events).contains(n) {
                let failure =
                    format!("{name}: informer {informer} of {place} saw {n} of {min_events}");
                all.push((failure, missing, surplus));
            }
        }
    }
    all
}

/// Describes a timestamp relative to the swaps.
fn phase_at(at: i64, swaps: &[Swap]) -> String {
    match latest_swap_at(at, swaps) {
        None => "before swap 1".into(),
        Some((n, swap)) if at <= swap.ended => format!("in swap {n}"),
        Some((n, _)) => format!("after swap {n}"),
    }
}

/// Returns the last swap that had started by `at`, and its 1-based number.
fn latest_swap_at(at: i64, swaps: &[Swap]) -> Option<(usize, &Swap)> {
    (1..).zip(swaps).take_while(|(_, swap)| swap.started <= at).last()
}

/// Strips URLs and numbers from an error, so that similar errors can be grouped.
fn normalize_error(error: &str) -> String {
    // net/http puts the quoted URL before the cause.
    let cause = error.rsplit_once("\": ").map_or(error, |(_, cause)| cause);
    let mut reason = String::new();
    for c in cause.chars().map(|c| if c.is_ascii_digit() { 'N' } else { c }) {
        if c != 'N' || !reason.ends_with('N') {
            reason.push(c);
        }
    }
    reason
}

fn describe_request(client: &str, request: &Request) -> String {
    let Request { verb, place, error, us, .. } = request;
    format!("{client}: {verb} {place} failed after {} ms: {error}", us / 1000)
}

fn describe_notice(client: &str, what: &str, notice: &Notice) -> String {
    let Notice { informer, place, what: details, .. } = notice;
    format!("{client}: {what} by informer {informer} of {place} {details}")
}

/// Prefixes a failure with its offset from the start of the most recent swap.
fn with_swap_offset(at: i64, failure: &str, swaps: &[Swap]) -> String {
    match latest_swap_at(at, swaps) {
        Some((n, swap)) if at != i64::MAX => {
            format!("swap {n} + {} ms: {failure}", (at - swap.started) / 1000)
        }
        _ => failure.to_owned(),
    }
}

/// Summarizes durations given in microseconds, using the nearest-rank method.
pub fn percentiles(mut micros: Vec<i64>) -> Percentiles {
    micros.sort_unstable();
    let n = micros.len();
    let millis = |at: usize| micros.get(at).map_or(0.0, |us| *us as f64 / 1000.0);
    let percentile = |p: usize| millis((n * p).div_ceil(100).saturating_sub(1));
    Percentiles { n, p50: percentile(50), p99: percentile(99), max: millis(n.saturating_sub(1)) }
}

#[cfg(test)]
mod tests;

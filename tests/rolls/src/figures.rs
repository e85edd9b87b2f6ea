//! From what clients told to the figures of a run: data in, data out.

mod table;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::clients::Told;
use crate::records::{Notice, Record, Request};

pub use table::table;

/// Faults that are told in words; the rest are only counted.
const FAULTS_TOLD_MAX: usize = 20;

/// One swap of the live slot. Points in time are microseconds since the Unix epoch.
#[derive(Clone, Debug, Default)]
pub struct Swap {
    /// The new slot began to start.
    pub began: i64,
    /// No client was connected to the old one any more.
    pub ended: i64,
    /// From the creation of each probe of the controllers until it was ready.
    pub waits: Vec<Duration>,
    /// What went wrong with probes.
    pub faults: Vec<String>,
}

/// What is printed of a run, as one JSON line. Times are milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    /// What served: `ferroplane`, `kcp`, or the way from one to the other.
    pub slots: String,
    pub swaps: usize,
    pub requests: usize,
    pub requests_per_client: BTreeMap<String, usize>,
    pub failed: usize,
    /// Those that failed, by client and error ([`reason`]).
    pub failed_by: BTreeMap<String, usize>,
    /// Those that failed, by when they were sent: in a swap, or between two.
    pub failed_when: BTreeMap<String, usize>,
    /// Of those that failed, requests for a watch.
    pub failed_watches: usize,
    /// What client-go and net/http sent again without telling; kube's clients do not say.
    pub retried_inside: u64,
    /// Not sent in time, because too many had no answer yet.
    pub late: usize,
    pub informers: usize,
    pub events: u64,
    pub relists: usize,
    pub missed: u64,
    pub repeated: u64,
    /// From the end of a watch until the headers of the next.
    pub watch_gap: Spread,
    /// Of each swap the longest time a probe waited for the controllers.
    pub controller_gap: Spread,
    pub probes: usize,
    pub probe_faults: usize,
    pub latency_steady: Spread,
    pub latency_in_swap: Spread,
    /// From the start of the new slot until nobody was connected to the old one.
    pub swap_took: Spread,
    /// The longest time that the machine let this program itself wait.
    pub own_pause_ms: f64,
    /// The first faults, in words.
    pub faults: Vec<String>,
}

/// How values are spread, in milliseconds; zeros where there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Spread {
    pub n: usize,
    pub p50: f64,
    pub p99: f64,
    pub max: f64,
}

impl Figures {
    /// Whether clients noticed nothing.
    pub fn is_clean(&self) -> bool {
        let Self { failed, relists, missed, repeated, probe_faults, .. } = self;
        (failed + relists + probe_faults == 0) && missed + repeated == 0
    }
}

/// The figures of a run.
pub fn figures(slots: &str, told: &Told, swaps: &[Swap]) -> Figures {
    let mut figures = Figures { slots: slots.into(), swaps: swaps.len(), ..Figures::default() };
    let (mut gaps, mut steady, mut in_swap) = (Vec::new(), Vec::new(), Vec::new());
    let mut faults = Vec::new();
    for (name, records) in told {
        let requests = figures.requests_per_client.entry(name.clone()).or_default();
        for record in records {
            match record {
                Record::Request(request) => {
                    *requests += 1;
                    figures.retried_inside += u64::from(request.retries);
                    if !request.error.is_empty() {
                        figures.failed += 1;
                        *figures
                            .failed_by
                            .entry(format!("{name}: {}", reason(&request.error)))
                            .or_default() += 1;
                        *figures.failed_when.entry(when(request.at, swaps)).or_default() += 1;
                        figures.failed_watches += usize::from(request.verb == "watch");
                        faults.push((request.at, of_request(name, request)));
                    }
                    let swapping = swaps.iter().any(|s| (s.began..=s.ended).contains(&request.at));
                    if swapping { &mut in_swap } else { &mut steady }.push(request.us);
                }
                Record::Late { .. } => figures.late += 1,
                Record::Gap { us, .. } => gaps.push(*us),
                Record::Relist(notice) => {
                    figures.relists += 1;
                    faults.push((notice.at, of_notice(name, "relist", notice)));
                }
                Record::Missed(notice) => {
                    figures.missed += 1;
                    faults.push((notice.at, of_notice(name, "missed", notice)));
                }
                Record::Repeated(notice) => {
                    figures.repeated += 1;
                    faults.push((notice.at, of_notice(name, "repeated", notice)));
                }
                Record::Saw { n, .. } => {
                    figures.informers += 1;
                    figures.events += n;
                }
                Record::Wrote { .. } | Record::Ready | Record::Stopped | Record::Ended => {}
            }
        }
        figures.requests += *requests;
    }
    for (fault, missed, repeated) in miscounted(told) {
        // What an informer noticed by itself is counted already: an object of which it saw nothing
        // at all shows only here.
        figures.missed = figures.missed.max(missed);
        figures.repeated = figures.repeated.max(repeated);
        faults.push((i64::MAX, fault));
    }
    let micros = |d: &Duration| i64::try_from(d.as_micros()).unwrap_or(i64::MAX);
    figures.watch_gap = spread(gaps);
    figures.latency_steady = spread(steady);
    figures.latency_in_swap = spread(in_swap);
    figures.controller_gap =
        spread(swaps.iter().filter_map(|s| s.waits.iter().max().map(micros)).collect());
    figures.swap_took = spread(swaps.iter().map(|s| s.ended - s.began).collect());
    figures.probes = swaps.iter().map(|s| s.waits.len()).sum();
    figures.probe_faults = swaps.iter().map(|s| s.faults.len()).sum();
    faults.extend(swaps.iter().flat_map(|s| s.faults.iter().map(|f| (s.began, f.clone()))));
    faults.sort();
    faults.truncate(FAULTS_TOLD_MAX);
    figures.faults = faults.into_iter().map(|(at, fault)| placed(at, &fault, swaps)).collect();
    figures
}

/// Places where informers had other events than there were writes: in words, and how many events
/// are missing and too many up to there.
fn miscounted(told: &Told) -> Vec<(String, u64, u64)> {
    let mut written: BTreeMap<&str, u64> = BTreeMap::new();
    let mut unsure: BTreeMap<&str, u64> = BTreeMap::new();
    for record in told.iter().flat_map(|(_, records)| records) {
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
    for (name, records) in told {
        for record in records {
            let Record::Saw { informer, place, n } = record else { continue };
            let least = written.get(place.as_str()).copied().unwrap_or(0);
            let most = least + unsure.get(place.as_str()).copied().unwrap_or(0);
            missing += least.saturating_sub(*n);
            surplus += n.saturating_sub(most);
            if !(least..=most).contains(n) {
                let fault = format!("{name}: informer {informer} of {place} saw {n} of {least}");
                all.push((fault, missing, surplus));
            }
        }
    }
    all
}

/// Where in a run a time is.
fn when(at: i64, swaps: &[Swap]) -> String {
    match begun_by(at, swaps) {
        None => "before swap 1".into(),
        Some((n, swap)) if at <= swap.ended => format!("in swap {n}"),
        Some((n, _)) => format!("after swap {n}"),
    }
}

/// The last swap that had begun by then, and its number, from 1.
fn begun_by(at: i64, swaps: &[Swap]) -> Option<(usize, &Swap)> {
    (1..).zip(swaps).take_while(|(_, swap)| swap.began <= at).last()
}

/// An error without what differs from one request to the next: URLs and numbers.
fn reason(error: &str) -> String {
    // net/http says the URL in quotes before the cause.
    let cause = error.rsplit_once("\": ").map_or(error, |(_, cause)| cause);
    let mut reason = String::new();
    for c in cause.chars().map(|c| if c.is_ascii_digit() { 'N' } else { c }) {
        if c != 'N' || !reason.ends_with('N') {
            reason.push(c);
        }
    }
    reason
}

fn of_request(client: &str, request: &Request) -> String {
    let Request { verb, place, error, us, .. } = request;
    format!("{client}: {verb} {place} failed after {} ms: {error}", us / 1000)
}

fn of_notice(client: &str, what: &str, notice: &Notice) -> String {
    let Notice { informer, place, what: words, .. } = notice;
    format!("{client}: {what} by informer {informer} of {place} {words}")
}

/// A fault with where in a swap it was: milliseconds since its begin, or since the last one's.
fn placed(at: i64, fault: &str, swaps: &[Swap]) -> String {
    match begun_by(at, swaps) {
        Some((n, swap)) if at != i64::MAX => {
            format!("swap {n} + {} ms: {fault}", (at - swap.began) / 1000)
        }
        _ => fault.to_owned(),
    }
}

/// How microseconds are spread. The p-th percentile is the least value that p % do not exceed.
pub fn spread(mut micros: Vec<i64>) -> Spread {
    micros.sort_unstable();
    let n = micros.len();
    let millis = |at: usize| micros.get(at).map_or(0.0, |us| *us as f64 / 1000.0);
    let percentile = |p: usize| millis((n * p).div_ceil(100).saturating_sub(1));
    Spread { n, p50: percentile(50), p99: percentile(99), max: millis(n.saturating_sub(1)) }
}

#[cfg(test)]
mod tests;

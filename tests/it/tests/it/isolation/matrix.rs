//! Generated tests of authentication and authorization. Each runs a fixed sample of its cases,
//! unless `FULL_MATRIX` is set, as by `make isolation-matrix`.
//!
//! The test in this file sends every identity to every endpoint, with every verb, in every
//! workspace, and compares the responses with a [`model`].

mod cell;
mod client;
mod headers;
mod identities;
mod impersonation;
mod layout;
mod model;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};

use it::Response;

use self::cell::{Cell, Verb};
use self::client::{Client, Credentials};
use self::layout::{CANARY_PREFIX, Ws};
use self::model::Outcome;
use self::world::World;

const N_CELLS_MIN: usize = 80_000;
const N_SAMPLED_CELLS: usize = 3_000;
/// Many clients are needed because every permitted watch lasts a second.
const N_CLIENTS: usize = 48;
const N_REPORTED_FAILURES_MAX: usize = 40;

#[test]
fn every_cell_matches_the_model() {
    let world = World::start();
    let identities = identities::all();
    let credentials: BTreeMap<_, _> =
        identities.iter().map(|identity| (identity.label, world.log_in(identity))).collect();
    let all = cell::all(&identities);
    assert!(all.len() >= N_CELLS_MIN, "{} cells", all.len());
    let cells = sample(all, N_SAMPLED_CELLS);
    let distinct: BTreeSet<_> = cells.iter().map(Cell::to_string).collect();
    assert_eq!(distinct.len(), cells.len());

    let count = |outcome| cells.iter().filter(|cell| model::decide(cell) == outcome).count();
    let n_allowed = count(Outcome::Passed);
    println!(
        "{} cells of {} identities and {} endpoints: {n_allowed} allowed, {} forbidden, {} unauthorized",
        cells.len(),
        identities.len(),
        cell::endpoints().len(),
        count(Outcome::Forbidden),
        count(Outcome::Unauthorized),
    );
    assert!(n_allowed * 10 >= cells.len(), "at least a tenth of the cells must be allowed");
    check_all(&world, &cells, |client, cell| {
        check_cell(client, &credentials[cell.identity.label], cell)
            .map_err(|error| format!("{cell}: {error}"))
    });
}

fn check_cell(client: &mut Client, credentials: &Credentials, cell: &Cell) -> Result<(), String> {
    let response = client.send(credentials, &cell.request());
    let (expected, text) = (model::decide(cell), response.text());
    if outcome(&response) != Some(expected) {
        return Err(format!("expected {expected:?}, got {} {:.300}", response.code, text.trim()));
    }
    let canary = |rest: &str| format!("{CANARY_PREFIX}{}", rest.split('"').next().unwrap_or(""));
    let seen: BTreeSet<_> = text.split(CANARY_PREFIX).skip(1).map(canary).collect();
    let visible = model::visible_canaries(cell);
    // A list must contain all its canaries. This shows that the scan can find them.
    if !seen.is_subset(&visible) || (cell.verb == Verb::List && seen != visible) {
        return Err(format!("expected {visible:?}, got {seen:?} with {}", response.code));
    }
    Ok(())
}

/// Classifies a response. Returns `None` if the server has failed.
fn outcome(response: &Response) -> Option<Outcome> {
    match response.code {
        401 => Some(Outcome::Unauthorized),
        403 => Some(Outcome::Forbidden),
        200 | 201 | 400 | 404 | 405 | 409 | 415 | 422 => Some(Outcome::Passed),
        _ => None,
    }
}

fn is_full_run() -> bool {
    std::env::var_os("FULL_MATRIX").is_some()
}

/// Shuffles the cases in a repeatable way. Unless this is a full run, keeps only `n` of them.
fn sample<T>(mut cases: Vec<T>, n: usize) -> Vec<T> {
    let n = if is_full_run() { cases.len() } else { n.min(cases.len()) };
    // A Fisher-Yates shuffle with a linear congruential generator.
    let mut state = 1u64;
    for index in 0..n {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let other = index + (state >> 33) as usize % (cases.len() - index);
        cases.swap(index, other);
    }
    cases.truncate(n);
    cases
}

/// Checks the cases concurrently, and panics at the end if any have failed.
fn check_all<T: Sync>(
    world: &World,
    cases: &[T],
    check: impl Fn(&mut Client, &T) -> Result<(), String> + Sync,
) {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut client = Client::new(world);
        let claimed = std::iter::from_fn(|| cases.get(next.fetch_add(1, Ordering::Relaxed)));
        claimed.filter_map(|case| check(&mut client, case).err()).collect::<Vec<_>>()
    };
    let failures: Vec<_> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..N_CLIENTS).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a worker's result")).collect()
    });
    let reported = failures[..failures.len().min(N_REPORTED_FAILURES_MAX)].join("\n");
    let clusters = Ws::EXISTING.map(|ws| format!("{ws} is {}", world.expand(&ws.to_string())));
    assert!(failures.is_empty(), "{} cases failed; {clusters:?}\n{reported}", failures.len());
}

//! Runs every fuzz target for `FUZZ_SECS`. By default, all targets together take about a minute.

use std::path::Path;
use std::time::Duration;

use fuzz::driver::{self, Config};
use fuzz::targets::ALL;

/// The default duration of the whole test run.
const TOTAL_SECS: f64 = 60.0;
const DEFAULT_SEED: u64 = 1;

fn env_number<T: std::str::FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number, got {text:?}")))
}

/// Returns the time per target, given that the test harness runs one target per CPU in parallel.
fn default_secs() -> f64 {
    let n_threads = std::thread::available_parallelism().map_or(1, usize::from).min(ALL.len());
    TOTAL_SECS * n_threads as f64 / ALL.len() as f64
}

fn run(name: &str) {
    let target = ALL.iter().find(|target| target.name == name).expect("the target exists");
    if let Ok(path) = std::env::var("FUZZ_INPUT") {
        return driver::replay(target, &std::fs::read(path).expect("read FUZZ_INPUT"));
    }
    let config = Config {
        time: Duration::from_secs_f64(env_number("FUZZ_SECS").unwrap_or_else(default_secs)),
        seed: env_number("FUZZ_SEED").unwrap_or(DEFAULT_SEED),
        from: env_number("FUZZ_FROM").unwrap_or(0),
        dir: Path::new(env!("CARGO_TARGET_TMPDIR")).join("fuzz"),
    };
    let report = driver::run(target, &config);
    let per_sec = report.n_inputs as f64 / report.took.as_secs_f64();
    let (slowest, took) = report.slowest;
    println!("{name}: {} inputs, {per_sec:.0}/s, input {slowest} took {took:?}", report.n_inputs);
}

macro_rules! targets {
    ($($name:ident)*) => {
        $(#[test] fn $name() { run(stringify!($name)); })*

        #[test]
        fn every_target_is_run() {
            let run = [$(stringify!($name)),*];
            assert_eq!(ALL.map(|target| target.name), run);
        }
    };
}

targets! {
    url go_url label_selector field_selector quantity regexp formats jsonpath
    json yaml protobuf conform
    json_patch merge_patch strategic_merge_patch
    cel schema crd
    managed_fields apply
}

//! Runs a fuzz target for a fixed time, with a watchdog for hangs and memory use.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use fp_object::json::STACK_BYTES;
use rustix::time::{ClockId, clock_gettime};

use crate::FuzzTarget;
use crate::mutate::Mutator;

/// The CPU time limit for one input, chosen for debug builds.
const CPU_TIME_MAX: Duration = Duration::from_secs(5);
/// The wall-clock limit for one input, with room for a busy machine. Exceeding it aborts the
/// process.
const WALL_TIME_MAX: Duration = Duration::from_secs(40);
/// The peak memory limit for the whole process, which all targets share.
const MEMORY_KIB_MAX: u64 = 1 << 20;
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(200);

pub struct Config {
    pub time: Duration,
    pub seed: u64,
    /// The index of the first input.
    pub from: u64,
    /// The directory in which failing inputs are saved.
    pub dir: PathBuf,
}

/// The statistics of a successful run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Report {
    pub n_inputs: u64,
    pub took: Duration,
    /// The index and CPU time of the slowest input.
    pub slowest: (u64, Duration),
}

/// The state shared between the worker thread and the watchdog.
struct Run<'a> {
    target: FuzzTarget,
    config: &'a Config,
    mutator: Mutator,
    started: Instant,
    /// The index of the current input.
    current_index: AtomicU64,
    /// When the current input started, in milliseconds after `started`.
    input_start: AtomicU64,
}

/// Fuzzes a target for the configured time.
///
/// # Panics
/// Panics if an input makes the target panic or takes too long. The message includes the path of
/// the saved input.
pub fn run(target: &FuzzTarget, config: &Config) -> Report {
    fs::create_dir_all(&config.dir).expect("create the directory for failing inputs");
    let run = Run {
        target: *target,
        config,
        mutator: Mutator::new(target.format, target.words, (target.seeds)()),
        started: Instant::now(),
        current_index: AtomicU64::new(config.from),
        input_start: AtomicU64::new(0),
    };
    let outcome = thread::scope(|scope| {
        let worker = thread::Builder::new().name(target.name.into()).stack_size(STACK_BYTES);
        let worker = worker.spawn_scoped(scope, || run.work()).expect("start a thread");
        while !worker.is_finished() {
            thread::park_timeout(WATCHDOG_INTERVAL);
            run.enforce_limits();
        }
        worker.join()
    });
    match outcome {
        Ok(Ok(report)) => report,
        Ok(Err(message)) => panic!("{message}"),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

/// Runs the target on one input, typically saved by a failed run.
pub fn replay(target: &FuzzTarget, input: &[u8]) {
    thread::scope(|scope| {
        let worker = thread::Builder::new().stack_size(STACK_BYTES);
        let started = Instant::now();
        let worker = worker.spawn_scoped(scope, || (target.check)(input)).expect("start a thread");
        if let Err(panic) = worker.join() {
            std::panic::resume_unwind(panic);
        }
        println!("{}: {} bytes in {:?}", target.name, input.len(), started.elapsed());
    });
}

impl Run<'_> {
    fn work(&self) -> Result<Report, String> {
        let name = self.target.name;
        let last = File::create(self.config.dir.join(format!("{name}.last")));
        let last = last.map_err(|e| format!("{name}: cannot create the progress file: {e}"))?;
        let mut n = self.config.from;
        let mut slowest = (n, Duration::ZERO);
        while self.started.elapsed() < self.config.time || n == self.config.from {
            self.current_index.store(n, Ordering::Relaxed);
            let millis = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
            self.input_start.store(millis, Ordering::Relaxed);
            let line = format!("{:20} {n:20}\n", self.config.seed);
            last.write_at(line.as_bytes(), 0).map_err(|e| format!("{name}: {e}"))?;
            let input = self.mutator.input(self.config.seed, n);
            let before = thread_cpu_time();
            let result = catch_unwind(AssertUnwindSafe(|| (self.target.check)(&input)));
            let took = thread_cpu_time().saturating_sub(before);
            if result.is_err() {
                return Err(self.save_failure(n, &input, "panics"));
            }
            if took > CPU_TIME_MAX {
                return Err(self.save_failure(n, &input, &format!("takes {took:?}")));
            }
            if took > slowest.1 {
                slowest = (n, took);
            }
            n += 1;
        }
        Ok(Report { n_inputs: n - self.config.from, took: self.started.elapsed(), slowest })
    }

    /// Saves a failing input and returns a message that explains how to reproduce the failure.
    fn save_failure(&self, n: u64, input: &[u8], what: &str) -> String {
        let name = self.target.name;
        let path = self.config.dir.join(format!("{name}-{}-{n}", self.config.seed));
        let path = match fs::write(&path, input) {
            Ok(()) => path.display().to_string(),
            Err(e) => format!("<not written: {e}>"),
        };
        let seed = self.config.seed;
        format!(
            "{name} {what} on input {n} of seed {seed}; reproduce with: FUZZ_INPUT={path} \
             cargo test -p fuzz {name}"
        )
    }

    /// Aborts the process if the worker hangs or uses too much memory, since a thread cannot be
    /// killed. Writes directly to stderr to bypass the test harness's output capture.
    fn enforce_limits(&self) {
        let input_start = Duration::from_millis(self.input_start.load(Ordering::Relaxed));
        let hangs = self.started.elapsed().saturating_sub(input_start) > WALL_TIME_MAX;
        let memory_kib = memory_peak_kib(Path::new("/proc/self/status")).unwrap_or(0);
        let what = match (hangs, memory_kib > MEMORY_KIB_MAX) {
            (true, _) => format!("is still running after {WALL_TIME_MAX:?}"),
            (_, true) => format!("was running when memory use reached {memory_kib} KiB"),
            (false, false) => return,
        };
        let n = self.current_index.load(Ordering::Relaxed);
        let input = self.mutator.input(self.config.seed, n);
        let _ = writeln!(std::io::stderr(), "{}", self.save_failure(n, &input, &what));
        std::process::abort();
    }
}

fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

/// Returns the peak RSS of the process.
fn memory_peak_kib(status: &Path) -> Option<u64> {
    let text = fs::read_to_string(status).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().strip_suffix(" kB")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InputFormat;

    /// A target that passes on its seed but fails on some mutations.
    const FAULTY: FuzzTarget = FuzzTarget {
        name: "faulty",
        format: InputFormat::Text,
        words: &["word"],
        seeds: || vec![b"a b c".to_vec()],
        check: |input| assert!(!input.ends_with(b"word"), "injected failure"),
    };

    #[test]
    fn failing_input_is_saved_and_reproducible() {
        let dir = tempfile::tempdir().unwrap();
        let run = |from| {
            let time = Duration::from_secs(60);
            let config = Config { time, seed: 1, from, dir: dir.path().into() };
            let panic = catch_unwind(AssertUnwindSafe(|| run(&FAULTY, &config))).unwrap_err();
            *panic.downcast::<String>().unwrap()
        };
        let message = run(0);
        let n = message.split(" on input ").nth(1).unwrap().split(' ').next().unwrap();
        assert_eq!(run(n.parse().unwrap()), message, "the index should reproduce the failure");
        let input = fs::read(dir.path().join(format!("faulty-1-{n}"))).unwrap();
        let again = catch_unwind(AssertUnwindSafe(|| replay(&FAULTY, &input)));
        assert!(input.ends_with(b"word") && again.is_err());
    }
}

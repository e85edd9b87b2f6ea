//! The CPU profile: a timer signal samples the stack of the running thread.

use std::time::Duration;

use crate::format::Builder;

const SAMPLES_PER_SEC: i32 = 100;
const PERIOD_NANOS: i64 = 1_000_000_000 / SAMPLES_PER_SEC as i64;
/// Unwinding from a signal that interrupts one of these libraries can deadlock, so the profile
/// leaves out the time spent in them, including system calls.
const UNSAFE_TO_UNWIND: [&str; 4] = ["libc", "libgcc", "ld-linux", "vdso"];

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("another CPU profile is being recorded")]
    Busy,
    #[error("cannot record a CPU profile: {0}")]
    Failed(String),
}

/// Samples all threads for `duration` and returns the encoded profile.
pub async fn profile(duration: Duration) -> Result<Vec<u8>, Error> {
    let profiler = pprof::ProfilerGuardBuilder::default().frequency(SAMPLES_PER_SEC);
    let profiler = profiler.blocklist(&UNSAFE_TO_UNWIND).build().map_err(convert)?;
    tokio::time::sleep(duration).await;
    let encode = move || {
        let report = profiler.report().build_unresolved().map_err(convert)?;
        drop(profiler);
        let mut profile =
            Builder::new([("samples", "count"), ("cpu", "nanoseconds")], PERIOD_NANOS);
        for (stack, &count) in &report.data {
            let stack: Vec<usize> = stack.frames.iter().map(|frame| frame.ip() as usize).collect();
            profile.add(&stack, [count as i64, count as i64 * PERIOD_NANOS]);
        }
        Ok(profile.encode(duration))
    };
    tokio::task::spawn_blocking(encode).await.map_err(|e| Error::Failed(e.to_string()))?
}

fn convert(error: pprof::Error) -> Error {
    match error {
        pprof::Error::Running => Error::Busy,
        other => Error::Failed(other.to_string()),
    }
}

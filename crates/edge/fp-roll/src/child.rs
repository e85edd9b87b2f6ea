//! A program that is run to its end, with a deadline.

use std::io::{self, Read};
use std::process::{Command, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::limits;

/// How it ended and what it said.
pub struct Output {
    pub success: bool,
    pub stdout: Vec<u8>,
    pub stderr: String,
}

/// Runs a command; one that takes longer is killed.
pub fn run(command: &mut Command, at_most: Duration) -> io::Result<Output> {
    run_until(command, || at_most)
}

/// The same with a limit that may change while the command runs.
pub fn run_until(command: &mut Command, limit: impl Fn() -> Duration) -> io::Result<Output> {
    let streams = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = streams.spawn()?;
    let stdout = child.stdout.take().map(reading);
    let stderr = child.stderr.take().map(reading);
    let began = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        let at_most = limit();
        if began.elapsed() > at_most {
            child.kill()?;
            child.wait()?;
            let text = format!("it did not end within {at_most:?}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        }
        std::thread::sleep(limits::POLL);
    };
    let text = |stream: Option<JoinHandle<Vec<u8>>>| {
        stream.and_then(|stream| stream.join().ok()).unwrap_or_default()
    };
    let stderr = String::from_utf8_lossy(&text(stderr)).into_owned();
    Ok(Output { success: status.success(), stdout: text(stdout), stderr })
}

/// What is beyond the limit is read and forgotten, so that the child can end.
fn reading(mut stream: impl Read + Send + 'static) -> JoinHandle<Vec<u8>> {
    std::thread::spawn(move || {
        let mut kept = Vec::new();
        // A stream that breaks has ended.
        let _ = stream.by_ref().take(limits::OUTPUT_BYTES_MAX).read_to_end(&mut kept);
        let _ = io::copy(&mut stream, &mut io::sink());
        kept
    })
}

/// The last line of what a program said on standard error, without its `error: `.
pub fn last_line(stderr: &str) -> &str {
    let line = stderr.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("no reason");
    line.trim_start_matches("error: ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_hangs_is_killed() {
        let hangs = run(Command::new("sleep").arg("600"), Duration::from_millis(50));
        assert_eq!(hangs.err().map(|e| e.kind()), Some(io::ErrorKind::TimedOut));
        let says = run(
            Command::new("sh").args(["-c", "echo x; echo 'error: y' >&2; exit 3"]),
            limits::SAY_TIMEOUT,
        );
        let says = says.expect("it runs");
        assert_eq!(
            (says.success, &*says.stdout, last_line(&says.stderr)),
            (false, &b"x\n"[..], "y")
        );
    }
}

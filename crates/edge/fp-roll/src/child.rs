//! Runs a child process to completion with a timeout.

use std::io::{self, Read};
use std::process::{Command, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::limits;

/// The exit status and output of a child process.
pub struct Output {
    pub success: bool,
    pub stdout: Vec<u8>,
    pub stderr: String,
}

/// Runs a command, and kills it if it exceeds the timeout.
pub fn run(command: &mut Command, timeout: Duration) -> io::Result<Output> {
    run_until(command, || timeout)
}

/// Like [`run`], but the timeout may change while the command is running.
pub fn run_until(command: &mut Command, limit: impl Fn() -> Duration) -> io::Result<Output> {
    let streams = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = streams.spawn()?;
    let stdout = child.stdout.take().map(spawn_reader);
    let stderr = child.stderr.take().map(spawn_reader);
    let start = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        let timeout = limit();
        if start.elapsed() > timeout {
            child.kill()?;
            child.wait()?;
            let text = format!("timed out after {timeout:?}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        }
        std::thread::sleep(limits::POLL_INTERVAL);
    };
    let text = |stream: Option<JoinHandle<Vec<u8>>>| {
        stream.and_then(|stream| stream.join().ok()).unwrap_or_default()
    };
    let stderr = String::from_utf8_lossy(&text(stderr)).into_owned();
    Ok(Output { success: status.success(), stdout: text(stdout), stderr })
}

/// Reads a stream on a new thread. Output beyond the limit is discarded, so that the child never
/// blocks on a full pipe.
fn spawn_reader(mut stream: impl Read + Send + 'static) -> JoinHandle<Vec<u8>> {
    std::thread::spawn(move || {
        let mut output = Vec::new();
        // Treat a read error as EOF.
        let _ = stream.by_ref().take(limits::OUTPUT_BYTES_MAX).read_to_end(&mut output);
        let _ = io::copy(&mut stream, &mut io::sink());
        output
    })
}

/// Returns the last non-empty line of `stderr`, without its `error: ` prefix.
pub fn last_line(stderr: &str) -> &str {
    let line =
        stderr.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("no error message");
    line.trim_start_matches("error: ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_process_on_timeout() {
        let hangs = run(Command::new("sleep").arg("600"), Duration::from_millis(50));
        assert_eq!(hangs.err().map(|e| e.kind()), Some(io::ErrorKind::TimedOut));
        let output = run(
            Command::new("sh").args(["-c", "echo x; echo 'error: y' >&2; exit 3"]),
            limits::MANIFEST_TIMEOUT,
        );
        let output = output.expect("the command runs");
        assert_eq!(
            (output.success, &*output.stdout, last_line(&output.stderr)),
            (false, &b"x\n"[..], "y")
        );
    }
}

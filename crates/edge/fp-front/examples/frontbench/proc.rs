//! CPU time and memory of another process, from `/proc`.

use std::fs;
use std::io;

/// Returns the user and kernel CPU time of a process, in seconds.
pub fn cpu_secs(pid: u32) -> io::Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The second field is the name, which may have spaces; it ends with the last parenthesis.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split(' ').collect();
    let ticks = |at: usize| fields.get(at).and_then(|t| t.parse::<f64>().ok());
    match (ticks(12), ticks(13)) {
        (Some(user), Some(kernel)) => {
            Ok((user + kernel) / rustix::param::clock_ticks_per_second() as f64)
        }
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Returns the resident set size of a process.
pub fn rss_bytes(pid: u32) -> io::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().trim_end_matches(" kB").parse::<u64>().ok());
    kib.map(|kib| kib << 10).ok_or(io::ErrorKind::InvalidData.into())
}

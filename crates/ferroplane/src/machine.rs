//! Information about the machine that the server runs on.

use std::fs;
use std::path::Path;

use rustix::system::sysinfo;

/// Returns the memory available to this process: the machine's RAM, or the cgroup limit if that is
/// lower.
pub fn memory_bytes() -> u64 {
    let machine = sysinfo();
    let all = machine.totalram as u64 * u64::from(machine.mem_unit);
    let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = cgroups.lines().find_map(|line| line.strip_prefix("0::")).unwrap_or("/");
    // A container has its limit at the top, and a systemd unit further down.
    let limit = |group: &Path| {
        let text = fs::read_to_string(format!("/sys/fs/cgroup{}/memory.max", group.display()));
        text.ok()?.trim().parse().ok()
    };
    Path::new(own).ancestors().filter_map(limit).fold(all, u64::min)
}

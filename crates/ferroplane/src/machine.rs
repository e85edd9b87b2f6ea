//! Information about the machine that the server runs on.

use rustix::system::sysinfo;

/// Returns the memory available to this process: the machine's RAM, or the cgroup limit if that is
/// lower.
pub fn memory_bytes() -> u64 {
    let machine = sysinfo();
    let all = machine.totalram as u64 * u64::from(machine.mem_unit);
    let limit = std::fs::read_to_string("/sys/fs/cgroup/memory.max").ok();
    limit.and_then(|text| text.trim().parse().ok()).map_or(all, |limit: u64| limit.min(all))
}

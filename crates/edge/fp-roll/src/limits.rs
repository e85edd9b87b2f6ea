//! Every limit of a roll.

use std::time::Duration;

/// Bytes of a file of ours, and of a key file.
pub const FILE_BYTES_MAX: u64 = 1 << 20;
/// Bytes of an answer of a slot that are read.
pub const ANSWER_BYTES_MAX: u64 = 4 << 20;
/// Bytes of a child's output that are read.
pub const OUTPUT_BYTES_MAX: u64 = 16 << 20;
/// Bytes at the end of a log in which the reason of a slot's end is looked for.
pub const LOG_TAIL_BYTES: u64 = 16 << 10;
/// A log that is longer is rotated by the supervisor, or when the slot starts; one older log is kept.
pub const LOG_BYTES_MAX: u64 = 64 << 20;
/// Slots that a roll uses; one that still ends is left alone.
pub const SLOT_NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
/// How often a new slot is started if it exits and its store is a server.
pub const STARTS_MAX: usize = 3;
/// Backups that are kept.
pub const BACKUPS_KEPT: usize = 3;
/// Flags that a slot can be given besides.
pub const START_FLAGS_MAX: usize = 64;

/// One request to a slot.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// One request of readiness.
pub const READYZ_TIMEOUT: Duration = Duration::from_secs(2);
/// How often something is looked at again.
pub const POLL: Duration = Duration::from_millis(20);
/// How long to wait before a failed request is retried.
pub const PAUSE: Duration = Duration::from_millis(200);
/// How long to retry requests that fail, for example while the database restarts.
pub const TROUBLE_MAX: Duration = Duration::from_secs(15);
/// How often a wait is told.
pub const TELL_EVERY: Duration = Duration::from_secs(5);
/// From the start of a slot until its process holds the slot.
pub const SPAWN_TIMEOUT: Duration = Duration::from_secs(10);
/// A backup or a restore.
pub const BACKUP_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// A program that says its version or its storage manifest.
pub const SAY_TIMEOUT: Duration = Duration::from_secs(15);
/// The endpoint of the store that a Go kcp uses.
pub const STORE_TIMEOUT: Duration = Duration::from_secs(15);
/// From the creation of the probe until it is ready, where ferroplane leads.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same where a Go kcp leads: it starts its controllers when it comes to lead, and under load
/// that takes it most of this.
pub const KCP_PROBE_TIMEOUT: Duration = Duration::from_secs(60);
/// The same where nobody may lead yet: a Go kcp that died keeps its lease for 60 s.
pub const PROBE_UNLED_TIMEOUT: Duration = Duration::from_secs(75);
/// From the end of a slot that ferroplane serves until the lease is another's: one that let go is
/// followed at once, one that does not after the lease's 8 s.
pub const LEASE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a Go kcp may take to end before it is killed: its lease is held until then.
pub const KCP_END_TIMEOUT: Duration = Duration::from_secs(30);
/// From the flip until the old slot is told to end, while connections to it are open.
pub const SETTLE: Duration = Duration::from_secs(1);
/// How long the old slot may take to end; idle connections keep it that long.
pub const RETIRE_TIMEOUT: Duration = Duration::from_secs(120);
/// The same where nobody serves meanwhile: requests that are under way may be answered.
pub const OUTAGE_END_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a slot that is rolled back may take to end before it is killed.
pub const ABANDON_TIMEOUT: Duration = Duration::from_secs(15);
/// From SIGKILL to the end.
pub const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// After a flip, until the front answers with readiness.
pub const FRONT_TIMEOUT: Duration = Duration::from_secs(5);
/// What open connections of the old slot get before the front resets them.
pub const DRAIN_DEADLINE: Duration = Duration::from_secs(110);
/// How long the front looks for a pause in the connections of a Go kcp before it resets them.
pub const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a roll spends on starting the watch caches of a Go kcp.
pub const WATCH_CACHES_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a roll waits for a front that is still starting.
pub const FRONT_START_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the supervisor checks the slots. It learns of the end of its own children at once.
pub const SUPERVISE_EVERY: Duration = Duration::from_millis(250);
/// The supervisor's pause after a repair that failed or did not last. It doubles up to the maximum.
pub const BACKOFF_FIRST: Duration = Duration::from_millis(250);
pub const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// How long slots may take to end when the supervisor stops. Idle connections would keep them longer.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// A repair that is needed again within this time did not last.
pub const STABLE: Duration = Duration::from_millis(600);
/// How long a backup goes on after the live slot has died.
pub const UNSERVED_BACKUP_MAX: Duration = Duration::from_millis(500);
/// How long a roll waits for a supervisor that restarts, and the supervisor for a request.
pub const SUPERVISOR_TIMEOUT: Duration = Duration::from_secs(2);

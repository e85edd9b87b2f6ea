//! Limits and timeouts for rolls and the supervisor.

use std::time::Duration;

/// The maximum size of a state file or key file.
pub const FILE_BYTES_MAX: u64 = 1 << 20;
/// The maximum size of a response from a slot.
pub const RESPONSE_BYTES_MAX: u64 = 4 << 20;
/// The maximum amount of output captured from a child process.
pub const OUTPUT_BYTES_MAX: u64 = 16 << 20;
/// How much of the end of a log is searched for the reason a slot exited.
pub const LOG_TAIL_BYTES: u64 = 16 << 10;
/// The size above which a log is rotated, either by the supervisor or when the slot starts. One old
/// log is kept.
pub const LOG_BYTES_MAX: u64 = 64 << 20;
/// The slots that rolls use. There are spares because a slot cannot be reused while it is shutting
/// down.
pub const SLOT_NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
/// The maximum number of attempts to start a new slot that uses a remote store.
pub const STARTS_MAX: usize = 3;
/// The number of backups to keep.
pub const BACKUPS_KEPT: usize = 3;
/// The maximum number of extra server flags.
pub const START_FLAGS_MAX: usize = 64;

/// The timeout for a request to a slot.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a readiness check.
pub const READYZ_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between checks while waiting for a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait before a failed request is retried.
pub const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long to retry requests that fail, for example while the database restarts.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
/// How often progress is reported during a long wait.
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How long a new process may take to lock its slot.
pub const SPAWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a backup or restore.
pub const BACKUP_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// How long a binary may take to print its version or storage manifest.
pub const MANIFEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the store endpoint for a Go kcp may take to become ready.
pub const STORE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the probe workspace may take to become Ready when Ferroplane is the leader.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The probe timeout when a Go kcp is the leader. It only starts its controllers after it is
/// elected, which takes most of this time under load.
pub const KCP_PROBE_TIMEOUT: Duration = Duration::from_secs(60);
/// The probe timeout when there may be no leader. The Lease of a dead Go kcp takes 60 s to expire.
pub const LEADERLESS_PROBE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long to wait for a new leader after signalling the old slot. The handover is immediate if
/// Ferroplane releases the Lease, and takes 8 s if the Lease has to expire.
pub const LEASE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a Go kcp may take to exit before it is killed. It holds the Lease until then.
pub const KCP_EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay between the flip and SIGTERM, if the old slot still has open connections.
pub const SIGTERM_DELAY: Duration = Duration::from_secs(1);
/// How long the old slot may take to exit. Idle connections can keep it running for most of this
/// time.
pub const RETIRE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the old slot may take to exit during an outage. This is enough to finish in-flight
/// requests.
pub const OUTAGE_EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a slot may take to exit during a rollback before it is killed.
pub const ABANDON_TIMEOUT: Duration = Duration::from_secs(15);
/// How long to wait for a process to exit after SIGKILL.
pub const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a readiness check through the front may keep failing after a flip.
pub const FRONT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the old slot's connections may stay open before the front resets them.
pub const DRAIN_DEADLINE: Duration = Duration::from_secs(110);
/// How long the front looks for a pause in the connections of a Go kcp before it resets them.
pub const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a roll spends on starting the watch caches of a Go kcp.
pub const WATCH_CACHES_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a roll waits for a front that is still starting.
pub const FRONT_START_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the supervisor checks the slots. It notices immediately when one of its own children
/// exits.
pub const SUPERVISE_INTERVAL: Duration = Duration::from_millis(250);
/// The supervisor's initial delay after a repair that failed or did not last. It doubles up to the
/// maximum.
pub const BACKOFF_FIRST: Duration = Duration::from_millis(250);
pub const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// How long slots may take to exit when the supervisor stops. Without this limit, idle connections
/// would keep them running.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// If another repair is needed within this time, the backoff increases.
pub const STABLE_AFTER: Duration = Duration::from_millis(600);
/// The timeout for a backup once the live slot has died.
pub const URGENT_BACKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a roll waits for a restarting supervisor, and how long the supervisor waits to read a
/// request.
pub const SUPERVISOR_TIMEOUT: Duration = Duration::from_secs(2);

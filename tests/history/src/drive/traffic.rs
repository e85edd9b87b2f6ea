//! The settings and state that the clients and watchers of a run share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::model::{Request, Response};
use crate::rng::Rng;
use crate::servers::Servers;

/// The prefix of the clients' keys.
pub const PREFIX: &str = "/k/";
pub(super) const N_KEYS: u64 = 10;
/// The timeout for anything that must eventually happen.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// The amount and mix of traffic.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    pub n_clients: u64,
    pub n_watchers: u64,
    /// One in this many writes has a TTL. Zero disables TTLs.
    pub leased_one_in: u64,
    pub lease_secs: u32,
    /// The interval of periodic compaction. `None` disables it.
    pub compact_interval: Option<Duration>,
    /// Each client also compacts after this many of its writes. Zero disables this.
    pub compact_after_writes: u64,
    /// Whether to read only keys under [`PREFIX`], because the store contains other data.
    pub scoped: bool,
}

impl Profile {
    pub const DEFAULT: Self = Self {
        n_clients: 6,
        n_watchers: 4,
        leased_one_in: 25,
        lease_secs: 1,
        compact_interval: Some(Duration::from_millis(200)),
        compact_after_writes: 0,
        scoped: false,
    };

    /// Returns the prefix that covers all observed keys.
    pub(super) fn scope(&self) -> &'static str {
        if self.scoped { PREFIX } else { "" }
    }
}

/// State shared by all clients and watchers.
pub struct Traffic {
    pub servers: Arc<Servers>,
    pub profile: Profile,
    pub(super) rng: Rng,
    pub(super) stop_clients: AtomicBool,
    pub(super) stop_watchers: AtomicBool,
    /// The witness has received all events up to this revision.
    pub witnessed: AtomicI64,
    /// A counter that makes every written value unique.
    pub(super) next_value: AtomicU64,
}

impl Traffic {
    pub(super) fn clients_should_stop(&self) -> bool {
        self.stop_clients.load(Ordering::Relaxed)
    }

    pub(super) fn watchers_should_stop(&self) -> bool {
        self.stop_watchers.load(Ordering::Relaxed)
    }

    pub(super) fn unique_value(&self) -> String {
        format!("v{}", self.next_value.fetch_add(1, Ordering::Relaxed))
    }

    /// Reads the final state from a server and returns its head.
    pub(super) async fn read_final_state(&self, server: usize) -> i64 {
        let prefix = self.profile.scope().to_owned();
        let list = Request::List { prefix, start_after: None, limit: 0, at: 0 };
        let deadline = Instant::now() + TIMEOUT;
        // A server may need a moment to recover from an outage.
        while Instant::now() < deadline {
            let listed = self.servers.final_call(server, &list).await;
            if let Some(Response::Page { .. }) = listed {
                let head = self.servers.final_call(server, &Request::Head).await;
                let count = Request::Count { prefix: PREFIX.to_owned(), at: 0 };
                self.servers.final_call(server, &count).await;
                if let Some(Response::Revision(head)) = head {
                    return head;
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
        panic!("server {server} does not respond after the traffic has stopped");
    }
}

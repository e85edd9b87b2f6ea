//! The settings and state that the clients and watchers of a run share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::dice::Dice;
use crate::model::{Answer, Request};
use crate::servers::Servers;

/// What the clients' keys begin with.
pub const PREFIX: &str = "/k/";
pub(super) const N_KEYS: u64 = 10;
/// How long anything that must happen may take.
pub const PATIENCE: Duration = Duration::from_secs(20);

/// How much traffic there is.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    pub n_clients: u64,
    pub n_watchers: u64,
    /// One write in so many is under a lease; 0 is none.
    pub leased_one_in: u64,
    pub lease_secs: u32,
    /// How often history is compacted; `None` is never.
    pub compact_every: Option<Duration>,
    /// A client compacts to the head after each of so many of its writes; 0 is never.
    pub compact_each: u64,
    /// Only the clients' own keys are looked at: there are others.
    pub scoped: bool,
}

impl Profile {
    pub const DEFAULT: Self = Self {
        n_clients: 6,
        n_watchers: 4,
        leased_one_in: 25,
        lease_secs: 1,
        compact_every: Some(Duration::from_millis(200)),
        compact_each: 0,
        scoped: false,
    };

    /// The prefix of all that is looked at.
    pub(super) fn scope(&self) -> &'static str {
        if self.scoped { PREFIX } else { "" }
    }
}

/// What all of the traffic shares.
pub struct Traffic {
    pub servers: Arc<Servers>,
    pub profile: Profile,
    pub(super) dice: Dice,
    /// Clients stop at this.
    pub(super) calm: AtomicBool,
    /// Watchers stop at this.
    pub(super) over: AtomicBool,
    /// The witness has been told everything up to here.
    pub witnessed: AtomicI64,
    /// The number of the next value, so that none is put twice.
    pub(super) next_value: AtomicU64,
}

impl Traffic {
    pub(super) fn is_calm(&self) -> bool {
        self.calm.load(Ordering::Relaxed)
    }

    pub(super) fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    pub(super) fn value(&self) -> String {
        format!("v{}", self.next_value.fetch_add(1, Ordering::Relaxed))
    }

    /// What is there in the end; the newest revision.
    pub(super) async fn read_finally(&self, server: usize) -> i64 {
        let prefix = self.profile.scope().to_owned();
        let list = Request::List { prefix, start_after: None, limit: 0, at: 0 };
        let deadline = Instant::now() + PATIENCE;
        // A server that was away may need a moment.
        while Instant::now() < deadline {
            let listed = self.servers.final_call(server, &list).await;
            if let Some(Answer::Page { .. }) = listed {
                let head = self.servers.final_call(server, &Request::Head).await;
                let count = Request::Count { prefix: PREFIX.to_owned(), at: 0 };
                self.servers.final_call(server, &count).await;
                if let Some(Answer::Revision(head)) = head {
                    return head;
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
        panic!("server {server} does not answer when all is quiet");
    }
}

//! The traffic: clients that read and write, watchers that stop and go on, one that compacts.
//!
//! One watcher, the witness, watches everything and never rests: compaction goes no further than
//! it has been told, so that the order of writes is known in full.

mod clients;
mod traffic;
mod watchers;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

pub use self::traffic::{PATIENCE, PREFIX, Profile, Traffic};
use crate::dice::Dice;
use crate::servers::Servers;

/// Traffic that runs.
pub struct Running {
    pub traffic: Arc<Traffic>,
    clients: Vec<JoinHandle<()>>,
    watchers: Vec<JoinHandle<()>>,
}

/// Starts the traffic. Values are named from `first_value` on.
pub fn start(servers: Arc<Servers>, profile: Profile, seed: u64, first_value: u64) -> Running {
    let traffic = Arc::new(Traffic {
        servers,
        profile,
        dice: Dice::new(seed),
        calm: AtomicBool::new(false),
        over: AtomicBool::new(false),
        witnessed: AtomicI64::new(0),
        next_value: AtomicU64::new(first_value),
    });
    let mut watchers = vec![tokio::spawn(watchers::witness(traffic.clone()))];
    for n in 0..profile.n_watchers {
        watchers.push(tokio::spawn(watchers::watcher(traffic.clone(), n)));
    }
    let mut clients: Vec<_> =
        (0..profile.n_clients).map(|n| tokio::spawn(clients::client(traffic.clone(), n))).collect();
    if let Some(every) = profile.compact_every {
        clients.push(tokio::spawn(clients::compactor(traffic.clone(), every)));
    }
    Running { traffic, clients, watchers }
}

impl Running {
    /// Ends the traffic when what is under way has ended; watchers stay.
    pub async fn calm(&mut self) {
        self.traffic.calm.store(true, Ordering::Relaxed);
        for client in std::mem::take(&mut self.clients) {
            client.await.expect("a client does not panic");
        }
    }

    /// Ends the traffic, and reads what is left.
    pub async fn finish(mut self) {
        self.calm().await;
        let traffic = &self.traffic;
        let mut head = 0;
        for server in 0..traffic.servers.len() {
            head = traffic.read_finally(server).await.max(head);
        }
        let deadline = Instant::now() + PATIENCE;
        while traffic.witnessed.load(Ordering::Relaxed) < head && Instant::now() < deadline {
            sleep(Duration::from_millis(2)).await;
        }
        for server in 0..traffic.servers.len() {
            watchers::read_all(traffic, server, head).await;
        }
        traffic.over.store(true, Ordering::Relaxed);
        for watcher in self.watchers {
            watcher.await.expect("a watcher does not panic");
        }
    }
}

//! Generates traffic: clients that read and write, watchers that pause and reconnect, and a
//! compactor.
//!
//! One watcher, the witness, watches all keys and never pauses. Compaction never passes the
//! witness's progress, so the complete order of writes is always recorded.

mod clients;
mod traffic;
mod watchers;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

pub use self::traffic::{PREFIX, Profile, TIMEOUT, Traffic};
use crate::rng::Rng;
use crate::servers::Servers;

/// A handle to the running clients and watchers.
pub struct TrafficHandle {
    pub traffic: Arc<Traffic>,
    clients: Vec<JoinHandle<()>>,
    watchers: Vec<JoinHandle<()>>,
}

/// Starts the traffic. Values are numbered from `first_value`.
pub fn start(
    servers: Arc<Servers>,
    profile: Profile,
    seed: u64,
    first_value: u64,
) -> TrafficHandle {
    let traffic = Arc::new(Traffic {
        servers,
        profile,
        rng: Rng::new(seed),
        stop_clients: AtomicBool::new(false),
        stop_watchers: AtomicBool::new(false),
        witnessed: AtomicI64::new(0),
        next_value: AtomicU64::new(first_value),
    });
    let mut watchers = vec![tokio::spawn(watchers::witness(traffic.clone()))];
    for n in 0..profile.n_watchers {
        watchers.push(tokio::spawn(watchers::watcher(traffic.clone(), n)));
    }
    let mut clients: Vec<_> =
        (0..profile.n_clients).map(|n| tokio::spawn(clients::client(traffic.clone(), n))).collect();
    if let Some(interval) = profile.compact_interval {
        clients.push(tokio::spawn(clients::compactor(traffic.clone(), interval)));
    }
    TrafficHandle { traffic, clients, watchers }
}

impl TrafficHandle {
    /// Stops the clients after their current calls. Watchers keep running.
    pub async fn stop_clients(&mut self) {
        self.traffic.stop_clients.store(true, Ordering::Relaxed);
        for client in std::mem::take(&mut self.clients) {
            client.await.expect("a client does not panic");
        }
    }

    /// Stops the clients, reads the final state and history, and then stops the watchers.
    pub async fn finish(mut self) {
        self.stop_clients().await;
        let traffic = &self.traffic;
        let mut head = 0;
        for server in 0..traffic.servers.len() {
            head = traffic.read_final_state(server).await.max(head);
        }
        let deadline = Instant::now() + TIMEOUT;
        while traffic.witnessed.load(Ordering::Relaxed) < head && Instant::now() < deadline {
            sleep(Duration::from_millis(2)).await;
        }
        for server in 0..traffic.servers.len() {
            watchers::read_all(traffic, server, head).await;
        }
        traffic.stop_watchers.store(true, Ordering::Relaxed);
        for watcher in self.watchers {
            watcher.await.expect("a watcher does not panic");
        }
    }
}

//! Guesses when a connection has no request in progress, from the direction and timing of its bytes.
//!
//! A Go kcp keeps its connections after SIGTERM and fails their requests, so the front closes them
//! first. It cannot see HTTP through TLS. But if the server has spoken last and the client has been
//! silent for a while, the client is probably not waiting for a response.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// How often a connection that is to close is sampled.
const TICK: Duration = Duration::from_millis(2);
/// How long the client must have been silent, in the first second, the second, and so on. Busy
/// clients only make short pauses. The values avoid the round intervals at which clients poll.
const CLIENT_SILENCE_MILLIS: [u64; 4] = [70, 30, 11, 0];
/// After this much silence it does not matter who spoke last: clients also send acknowledgements.
const IDLE: Duration = Duration::from_millis(1500);

/// Counts the reads of one connection.
#[derive(Default)]
pub struct Traffic {
    from_client: AtomicU32,
    from_server: AtomicU32,
    server_spoke_last: AtomicBool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Client,
    Server,
}

impl Traffic {
    pub fn record(&self, from: Side) {
        let is_server = from == Side::Server;
        if is_server { &self.from_server } else { &self.from_client }.fetch_add(1, Relaxed);
        self.server_spoke_last.store(is_server, Relaxed);
    }

    /// Waits for a pause between requests.
    pub async fn pause(&self) {
        let counts = || (self.from_client.load(Relaxed), self.from_server.load(Relaxed));
        let began = Instant::now();
        let mut client_spoke = began;
        loop {
            let before = counts();
            sleep(TICK).await;
            let now = counts();
            if now.0 != before.0 {
                client_spoke = Instant::now();
            }
            let second = (began.elapsed().as_secs() as usize).min(CLIENT_SILENCE_MILLIS.len() - 1);
            let needed = match self.server_spoke_last.load(Relaxed) {
                true => Duration::from_millis(CLIENT_SILENCE_MILLIS[second]),
                false => IDLE,
            };
            if now == before && client_spoke.elapsed() >= needed {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client waits `latency` ms for each response, and `think` ms before its next request.
    async fn check(latency: u64, think: u64) {
        let traffic = Traffic::default();
        let client = async {
            for _ in 0..5000 / (latency + think) {
                traffic.record(Side::Client);
                sleep(Duration::from_millis(latency)).await;
                traffic.record(Side::Server);
                sleep(Duration::from_millis(think)).await;
            }
        };
        tokio::select! {
            () = client => panic!("no pause in {latency} + {think} ms"),
            () = traffic.pause() => assert!(traffic.server_spoke_last.load(Relaxed)),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_are_found_between_requests() {
        for (latency, think) in [(5, 200), (5, 45), (3, 17), (1, 5), (900, 10)] {
            check(latency, think).await;
        }
    }
}

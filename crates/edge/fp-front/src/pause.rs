//! Guesses when a connection has no request in progress, from the direction and timing of its bytes.
//!
//! A Go kcp keeps its connections after SIGTERM and fails their requests, so the front closes them
//! first. It cannot see HTTP through TLS, so it holds the server's bytes back. Most clients then stop
//! sending, and once the server is silent too, all responses are ready. The front delivers them
//! together with the end of the connection.

use std::time::Duration;

/// In milliseconds: from when on a row applies, and how long the client and the server must have
/// been silent. Watches and clients that send on a schedule only make short pauses.
const SILENCES: [(u128, u128, u128); 6] =
    [(0, 400, 400), (1200, 200, 2), (1500, 70, 2), (1750, 30, 2), (2000, 11, 2), (2250, 2, 2)];
/// After this much silence it does not matter who spoke last: clients also send acknowledgements.
const IDLE: Duration = Duration::from_secs(2);

/// A connection whose responses are held back. Times count from when that began.
#[derive(Clone, Copy)]
pub struct Activity {
    pub client_spoke: Duration,
    pub server_spoke: Duration,
    pub server_spoke_last: bool,
}

impl Activity {
    pub fn is_pause(self, now: Duration) -> bool {
        let (client, server) = (now - self.client_spoke, now - self.server_spoke);
        if !self.server_spoke_last {
            return client >= IDLE;
        }
        SILENCES.iter().any(|&(from, of_client, of_server)| {
            now.as_millis() >= from
                && client.as_millis() >= of_client
                && server.as_millis() >= of_server
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses() {
        let is_pause = |client: u64, server: u64, now: u64| {
            let [client_spoke, server_spoke, now] =
                [client, server, now].map(Duration::from_millis);
            Activity { client_spoke, server_spoke, server_spoke_last: server > client }
                .is_pause(now)
        };
        assert!(!is_pause(50, 250, 500), "a slow server may send more");
        assert!(is_pause(50, 250, 650));
        assert!(!is_pause(50, 0, 1500), "the client waits for a response");
        assert!(is_pause(50, 0, 2050), "or it has only acknowledged one");
        assert!(is_pause(0, 1190, 1200), "a busy watch");
        assert!(!is_pause(1000, 1005, 1015) && is_pause(2000, 2005, 2015), "a busy client");
    }
}

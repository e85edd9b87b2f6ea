//! Guesses when a connection has no request in progress, from the direction and timing of its bytes.
//!
//! A Go kcp keeps its connections after SIGTERM and fails their requests, so the front closes them
//! first. It cannot see HTTP through TLS, so it holds the server's bytes back. Most clients then stop
//! sending, and once the server is silent too, all responses are ready. The front delivers them
//! together with the end of the connection.

use std::time::Duration;

/// The thresholds for a pause, in milliseconds: the elapsed time after which the row applies, the
/// required client silence, and the required server silence. They shrink over time, because watches
/// and periodic clients only pause briefly.
const SILENCE_THRESHOLDS: [(u128, u128, u128); 6] =
    [(0, 400, 400), (1200, 200, 2), (1500, 70, 2), (1750, 30, 2), (2000, 11, 2), (2250, 2, 2)];
/// After this much silence, a connection counts as paused even if the client sent last. Its last
/// bytes may have been an acknowledgement rather than a request.
const IDLE: Duration = Duration::from_secs(2);

/// The latest traffic on a connection whose responses are held back. Times are relative to the
/// start of the hold.
#[derive(Clone, Copy)]
pub struct Activity {
    pub client_sent_at: Duration,
    pub server_sent_at: Duration,
    pub server_sent_last: bool,
}

impl Activity {
    pub fn is_pause(self, now: Duration) -> bool {
        let (client, server) = (now - self.client_sent_at, now - self.server_sent_at);
        if !self.server_sent_last {
            return client >= IDLE;
        }
        SILENCE_THRESHOLDS.iter().any(|&(from, client_min, server_min)| {
            now.as_millis() >= from
                && client.as_millis() >= client_min
                && server.as_millis() >= server_min
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_pauses() {
        let is_pause = |client: u64, server: u64, now: u64| {
            let [client_sent_at, server_sent_at, now] =
                [client, server, now].map(Duration::from_millis);
            Activity { client_sent_at, server_sent_at, server_sent_last: server > client }
                .is_pause(now)
        };
        assert!(!is_pause(50, 250, 500), "a slow server may send more");
        assert!(is_pause(50, 250, 650));
        assert!(!is_pause(50, 0, 1500), "the client is waiting for a response");
        assert!(is_pause(50, 0, 2050), "the client only sent an acknowledgement");
        assert!(is_pause(0, 1190, 1200), "a busy watch");
        assert!(!is_pause(1000, 1005, 1015) && is_pause(2000, 2005, 2015), "a busy client");
    }
}

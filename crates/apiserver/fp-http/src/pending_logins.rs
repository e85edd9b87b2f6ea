//! Limits the requests that wait for a webhook or an issuer to check their token.
//!
//! Anyone can send such requests, and they hold no seat yet. A token that can be checked without
//! waiting is never rejected.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use fp_object::status::Status;
use futures_util::future::poll_immediate;

const PENDING_MAX: usize = 2048;
/// Beyond this total, only sources that are within their share may wait.
const CROWDED: usize = 1024;
const SHARE: usize = 32;
/// A client can invent any number of workspace names, so its address has a limit too.
const PER_ADDRESS_MAX: usize = 1536;
const N_BUCKETS: usize = 1024;

pub struct PendingLogins {
    hasher: RandomState,
    total: AtomicUsize,
    by_address: Box<[AtomicUsize]>,
    by_workspace: Box<[AtomicUsize]>,
}

/// The bucket of a peer address, and that of the address and a workspace.
#[derive(Clone, Copy)]
pub struct Source(usize, usize);

/// Counts one request until it is dropped.
struct Waiting<'a>([&'a AtomicUsize; 3]);

impl PendingLogins {
    pub fn new() -> Self {
        let buckets = || (0..N_BUCKETS).map(|_| AtomicUsize::new(0)).collect();
        Self {
            hasher: RandomState::new(),
            total: AtomicUsize::new(0),
            by_address: buckets(),
            by_workspace: buckets(),
        }
    }

    pub fn source(&self, peer: IpAddr, workspace: &str) -> Source {
        let bucket = |workspace| self.hasher.hash_one((peer, workspace)) as usize % N_BUCKETS;
        Source(bucket(""), bucket(workspace))
    }

    /// Runs `login`, or returns a 429 if it would have to wait behind too many others.
    pub async fn run(
        &self,
        source: Source,
        login: impl Future<Output = Result<(), Status>>,
    ) -> Result<(), Status> {
        let mut login = pin!(login);
        if let Some(outcome) = poll_immediate(&mut login).await {
            return outcome;
        }
        let waiting =
            Waiting([&self.total, &self.by_address[source.0], &self.by_workspace[source.1]]);
        let [total, by_address, own] = waiting.0.map(|count| count.fetch_add(1, Relaxed));
        let is_over_share = by_address >= PER_ADDRESS_MAX || (total >= CROWDED && own >= SHARE);
        if total >= PENDING_MAX || is_over_share {
            return Err(Status::too_many_requests("too many tokens are waiting to be checked", 1));
        }
        login.await
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        for count in self.0 {
            count.fetch_sub(1, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn flood_only_rejects_its_own_slow_logins() {
        let (logins, flooder, other) = (PendingLogins::new(), Source(0, 0), Source(0, 1));
        let is_rejected =
            async |source| poll_immediate(logins.run(source, pending())).await.is_some();
        let mut flood: Vec<_> =
            (0..CROWDED).map(|_| Box::pin(logins.run(flooder, pending()))).collect();
        for login in &mut flood {
            assert!(poll_immediate(login).await.is_none());
        }
        assert!(is_rejected(flooder).await && !is_rejected(other).await);
        assert!(logins.run(flooder, ready(Ok(()))).await.is_ok());
        flood.pop();
        assert!(!is_rejected(flooder).await);

        for workspace in (2..N_BUCKETS).cycle().take(PENDING_MAX) {
            let mut login = Box::pin(logins.run(Source(0, workspace), pending()));
            if poll_immediate(&mut login).await.is_none() {
                flood.push(login);
            }
        }
        assert!(is_rejected(other).await && !is_rejected(Source(1, 1)).await);
    }
}

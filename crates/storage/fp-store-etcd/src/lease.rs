//! Implements per-key TTLs with etcd leases. Keys that have the same TTL and are written close
//! together share a lease.
//!
//! As in Kubernetes (`storage/etcd3/lease_manager.go`), a lease is granted for slightly longer than
//! the TTL and is reused while its remaining time covers the TTL. A key therefore lives for at
//! least its TTL, plus at most 5% or one minute, whichever is less. The lease id encodes the
//! requested TTL.

pub(crate) mod named;

use std::collections::HashMap;
use std::time::Duration;

use fp_etcd::proto::{LeaseGrantRequest, LeaseGrantResponse};
use fp_store::{LeaseId, Lifetime};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::call_error::{CallError, code};
use crate::client::Client;

const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
/// The maximum time added to the requested TTL.
const EXTRA_SECS_MAX: u32 = 60;
/// Divides the TTL to give the added time (5%).
const EXTRA_DIVISOR: u32 = 20;
/// The maximum number of keys per lease, because etcd deletes them all in one transaction.
const KEYS_MAX: u32 = 1000;
/// The maximum number of cached leases, one per TTL. The cache is cleared when it is full.
const TTLS_MAX: usize = 64;
/// The top 15 bits of a TTL lease's id. They are followed by 16 random bits and the TTL.
const TAG: i64 = 0x4650;
/// The maximum number of attempts to pick an unused random id.
const ID_ATTEMPTS_MAX: usize = 8;

pub(crate) struct TtlLeases {
    by_ttl: Mutex<HashMap<u32, Lease>>,
    /// Held while requesting a new lease.
    granting: Semaphore,
}

#[derive(Clone, Copy)]
struct Lease {
    id: i64,
    /// The earliest time at which the lease can expire.
    until: Instant,
    n_keys: u32,
}

impl Lease {
    fn fits(&self, ttl_secs: u32, now: Instant) -> bool {
        let ttl = Duration::from_secs(ttl_secs.into());
        self.n_keys < KEYS_MAX && now + ttl <= self.until
    }
}

impl TtlLeases {
    pub(crate) fn new() -> Self {
        Self { by_ttl: Mutex::default(), granting: Semaphore::new(1) }
    }

    /// Returns a lease for one more key with this TTL, requesting a new lease if necessary.
    pub(crate) async fn acquire(&self, client: &Client, ttl_secs: u32) -> Result<i64, CallError> {
        if let Some(id) = self.reuse(ttl_secs) {
            return Ok(id);
        }
        let _permit = self.granting.acquire().await.expect("the semaphore is never closed");
        if let Some(id) = self.reuse(ttl_secs) {
            return Ok(id);
        }
        let granted_secs = ttl_secs.saturating_add(extra_secs(ttl_secs));
        // Measure from before the request, so that the real expiry can only be later.
        let until = Instant::now() + Duration::from_secs(granted_secs.into());
        for _ in 0..ID_ATTEMPTS_MAX {
            let id = new_id(ttl_secs);
            let request = LeaseGrantRequest { ttl: granted_secs.into(), id };
            match client.call::<LeaseGrantResponse>(GRANT, &request).await {
                Ok(_) => {
                    let mut by_ttl = self.by_ttl.lock();
                    if by_ttl.len() >= TTLS_MAX {
                        by_ttl.clear();
                    }
                    by_ttl.insert(ttl_secs, Lease { id, until, n_keys: 1 });
                    return Ok(id);
                }
                Err(error) if already_exists(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Err(CallError::Unreachable {
            message: "cannot find an unused lease id".into(),
            permanent: false,
        })
    }

    fn reuse(&self, ttl_secs: u32) -> Option<i64> {
        let mut by_ttl = self.by_ttl.lock();
        let lease = by_ttl.get_mut(&ttl_secs)?;
        if !lease.fits(ttl_secs, Instant::now()) {
            return None;
        }
        lease.n_keys += 1;
        Some(lease.id)
    }

    /// Clears the cache. Called when a cached lease turns out to have been revoked.
    pub(crate) fn clear(&self) {
        self.by_ttl.lock().clear();
    }
}

fn extra_secs(ttl_secs: u32) -> u32 {
    (ttl_secs / EXTRA_DIVISOR).min(EXTRA_SECS_MAX)
}

fn new_id(ttl_secs: u32) -> i64 {
    TAG << 48 | i64::from(fastrand::u16(..)) << 32 | i64::from(ttl_secs)
}

fn already_exists(error: &CallError) -> bool {
    error.has_status(code::FAILED_PRECONDITION, "already exists")
}

/// Returns whether `id` is one of the shared leases that implement per-key TTLs.
fn is_ttl_lease(id: LeaseId) -> bool {
    id >> 48 == TAG
}

/// Returns the lifetime of a key that is attached to lease `id`.
pub(crate) fn lifetime(id: LeaseId) -> Lifetime {
    match id {
        0 => Lifetime::Forever,
        id if is_ttl_lease(id) => Lifetime::secs((id & 0xffff_ffff) as u32),
        id => Lifetime::Lease(id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_expire_shortly_after_their_ttl() {
        for ttl_secs in [1, 5, 19, 20, 100, 3600, 86_400, u32::MAX] {
            let now = Instant::now();
            let granted = u64::from(ttl_secs) + u64::from(extra_secs(ttl_secs));
            let until = now + Duration::from_secs(granted);
            let lease = Lease { id: 1, until, n_keys: 1 };
            let extra = until - now - Duration::from_secs(ttl_secs.into());
            assert!(
                extra <= Duration::from_secs(60) && extra.as_secs() <= u64::from(ttl_secs) / 20
            );
            assert!(lease.fits(ttl_secs, now + extra));
            assert!(!lease.fits(ttl_secs, now + extra + Duration::from_millis(1)), "{ttl_secs}");
            assert!(!Lease { n_keys: KEYS_MAX, ..lease }.fits(ttl_secs, now));
        }
    }

    #[test]
    fn ids_encode_the_ttl() {
        for ttl_secs in [1, 3600, u32::MAX] {
            let id = new_id(ttl_secs);
            assert!(id > 0);
            assert_eq!(lifetime(id), Lifetime::secs(ttl_secs));
        }
        assert_eq!(lifetime(0), Lifetime::Forever);
        let foreign_id = 7_587_862_094_217_383_174;
        assert_eq!(lifetime(foreign_id), Lifetime::Lease(foreign_id));
    }
}

//! Time to live: a lease for the keys of one TTL that are written within a short time.
//!
//! As in Kubernetes (`storage/etcd3/lease_manager.go`) a lease is granted for a little longer than
//! asked, and reused while what is left of it is not less than asked: a key lives at least its
//! TTL, and at most 5 % or a minute longer. A lease's id holds the TTL that was asked for.

pub(crate) mod named;

use std::collections::HashMap;
use std::time::Duration;

use fp_etcd::proto::{LeaseGrantRequest, LeaseGrantResponse};
use fp_store::{LeaseId, Life};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::client::Client;
use crate::fault::{Fault, code};

const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
/// How much longer a lease is granted than asked, at most.
const EXTRA_SECS_MAX: u32 = 60;
/// A twentieth, that is 5 %.
const EXTRA_DIVISOR: u32 = 20;
/// Keys of one lease: etcd deletes them in one transaction.
const KEYS_MAX: u32 = 1000;
/// TTLs whose lease is remembered; beyond it all are forgotten.
const TTLS_MAX: usize = 64;
/// The beginning of the ids of our leases, 15 bits; then come 16 random bits and the TTL.
const TAG: i64 = 0x4650;
/// How often an id is drawn that is taken.
const DRAWS_MAX: usize = 8;

pub(crate) struct Leases {
    by_ttl: Mutex<HashMap<u32, Lease>>,
    /// Held by whoever is granted one.
    granting: Semaphore,
}

#[derive(Clone, Copy)]
struct Lease {
    id: i64,
    /// It ends no sooner.
    until: Instant,
    n_keys: u32,
}

impl Lease {
    fn fits(&self, ttl_secs: u32, now: Instant) -> bool {
        let ttl = Duration::from_secs(ttl_secs.into());
        self.n_keys < KEYS_MAX && now + ttl <= self.until
    }
}

impl Leases {
    pub(crate) fn new() -> Self {
        Self { by_ttl: Mutex::default(), granting: Semaphore::new(1) }
    }

    /// A lease for one more key.
    pub(crate) async fn of(&self, client: &Client, ttl_secs: u32) -> Result<i64, Fault> {
        if let Some(id) = self.reuse(ttl_secs) {
            return Ok(id);
        }
        let _turn = self.granting.acquire().await.expect("it is never closed");
        if let Some(id) = self.reuse(ttl_secs) {
            return Ok(id);
        }
        let granted_secs = ttl_secs.saturating_add(extra_secs(ttl_secs));
        // Counted from before the request: the lease begins later.
        let until = Instant::now() + Duration::from_secs(granted_secs.into());
        for _ in 0..DRAWS_MAX {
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
                Err(fault) if already_exists(&fault) => {}
                Err(fault) => return Err(fault),
            }
        }
        Err(Fault::Unreachable { what: "no free lease id was found".into(), for_good: false })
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

    /// A lease is gone before its time: somebody has revoked it.
    pub(crate) fn forget(&self) {
        self.by_ttl.lock().clear();
    }
}

fn extra_secs(ttl_secs: u32) -> u32 {
    (ttl_secs / EXTRA_DIVISOR).min(EXTRA_SECS_MAX)
}

fn new_id(ttl_secs: u32) -> i64 {
    TAG << 48 | i64::from(fastrand::u16(..)) << 32 | i64::from(ttl_secs)
}

fn already_exists(fault: &Fault) -> bool {
    fault.is(code::FAILED_PRECONDITION, "already exists")
}

/// A lease of keys that have a TTL of their own.
fn is_of_ttl(id: LeaseId) -> bool {
    id >> 48 == TAG
}

/// How long a key with this lease lives.
pub(crate) fn life(id: LeaseId) -> Life {
    match id {
        0 => Life::Forever,
        id if is_of_ttl(id) => Life::secs((id & 0xffff_ffff) as u32),
        id => Life::Lease(id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_lives_at_least_its_ttl_and_little_longer() {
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
    fn ids_tell_the_ttl() {
        for ttl_secs in [1, 3600, u32::MAX] {
            let id = new_id(ttl_secs);
            assert!(id > 0);
            assert_eq!(life(id), Life::secs(ttl_secs));
        }
        assert_eq!(life(0), Life::Forever);
        let others = 7_587_862_094_217_383_174;
        assert_eq!(life(others), Life::Lease(others));
    }
}

//! Leases with caller-chosen ids, which map directly to etcd leases.
//!
//! etcd has separate calls to grant, renew and revoke a lease. A transaction can therefore involve
//! leases or keys but not both, and it is not atomic across several leases. Renewing a lease does
//! not change its TTL.

use std::num::NonZeroU32;
use std::time::Duration;

use fp_base::Revision;
use fp_etcd::proto::{
    Empty, HeaderOnly, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use fp_store::{Compare, Error, Key, Lease, LeaseId, LeaseState, Op, Outcome, Txn};

use super::{GRANT, already_exists, is_ttl_lease};
use crate::call_error::CallError;
use crate::rows;
use crate::shared::Shared;

const REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
const LEASES: &str = "/etcdserverpb.Lease/LeaseLeases";

/// Whether a transaction involves keys or leases.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TxnScope {
    Keys,
    Leases,
    /// Not supported by etcd.
    Both,
}

pub(crate) fn txn_scope(txn: &Txn) -> TxnScope {
    let is_lease_compare = |compare: &Compare| matches!(compare, Compare::Lease(..));
    let n_parts = txn.compares.len() + txn.ops.len();
    let n_lease_parts = txn.compares.iter().filter(|compare| is_lease_compare(compare)).count()
        + txn.ops.iter().filter(|op| op.key().is_none()).count();
    match n_lease_parts {
        0 => TxnScope::Keys,
        n if n == n_parts => TxnScope::Leases,
        _ => TxnScope::Both,
    }
}

impl Shared {
    pub(crate) async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        let Some(found) = self.fetch_lease(id, false).await? else { return Ok(None) };
        let remaining = Duration::from_secs(found.ttl.unsigned_abs());
        Ok(Some(Lease {
            ttl_secs: u32::try_from(found.granted_ttl).unwrap_or(u32::MAX),
            remaining,
        }))
    }

    pub(crate) async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        let found = self.fetch_lease(id, true).await?.unwrap_or_default();
        let mut keys: Vec<_> = found.keys.iter().filter_map(|key| rows::key(key)).collect();
        keys.sort();
        Ok(keys)
    }

    pub(crate) async fn lease_ids(&self) -> Result<Vec<LeaseId>, Error> {
        let response = self.client.read::<LeaseLeasesResponse>(LEASES, &Empty {}).await;
        let found =
            response.map_err(CallError::into_read_error)?.leases.into_iter().map(|lease| lease.id);
        let mut ids: Vec<_> = found.filter(|id| !is_ttl_lease(*id)).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Fetches a lease. The shared leases that implement per-key TTLs are hidden from callers.
    async fn fetch_lease(
        &self,
        id: LeaseId,
        keys: bool,
    ) -> Result<Option<LeaseTimeToLiveResponse>, Error> {
        if id == 0 || is_ttl_lease(id) {
            return Ok(None);
        }
        let request = LeaseTimeToLiveRequest { id, keys };
        match self.client.read::<LeaseTimeToLiveResponse>(TIME_TO_LIVE, &request).await {
            // A negative TTL means that the lease has expired, even if etcd has not removed it yet.
            Ok(found) => Ok(Some(found).filter(|found| found.ttl >= 0)),
            Err(error) if error.is_lease_not_found() => Ok(None),
            Err(error) => Err(error.into_read_error()),
        }
    }

    /// Commits a lease-only transaction, with a separate call for each operation.
    pub(crate) async fn commit_leases(&self, txn: &Txn) -> Result<Outcome, Error> {
        let failed = || Outcome::Failed(vec![None; txn.compares.len()]);
        for compare in &txn.compares {
            let Compare::Lease(id, state) = compare else {
                unreachable!("the transaction only involves leases")
            };
            let exists = self.lease(*id).await?.is_some();
            if exists != (*state == LeaseState::Present) {
                return Ok(failed());
            }
        }
        let mut revisions = Vec::new();
        for (n, op) in txn.ops.iter().enumerate() {
            let result = match op {
                Op::Grant { lease, ttl_secs } => {
                    self.grant(*lease, *ttl_secs, expected_state(txn, *lease)).await
                }
                Op::Revoke { lease } => {
                    self.revoke(*lease, expected_state(txn, *lease), &mut revisions).await
                }
                Op::Put { .. } | Op::Delete { .. } => {
                    unreachable!("the transaction only involves leases")
                }
            };
            match result {
                Ok(true) => {}
                Ok(false) if n == 0 => return Ok(failed()),
                // The earlier operations have already been applied.
                Ok(false) => return Err(Error::Unknown(None)),
                Err(error) if n == 0 => return Err(error.into_write_error()),
                Err(error) => return Err(Error::Unknown(Some(Box::new(error)))),
            }
        }
        Ok(Outcome::Committed(revisions))
    }

    /// Grants or renews a lease. Returns `false` if the lease is not in the expected state.
    async fn grant(
        &self,
        id: LeaseId,
        ttl_secs: NonZeroU32,
        expected: Option<LeaseState>,
    ) -> Result<bool, CallError> {
        if expected != Some(LeaseState::Present) {
            let request = LeaseGrantRequest { ttl: ttl_secs.get().into(), id };
            match self.client.call::<LeaseGrantResponse>(GRANT, &request).await {
                Ok(_) => return Ok(true),
                Err(error) if already_exists(&error) => {}
                Err(error) => return Err(error),
            }
            if expected == Some(LeaseState::Absent) {
                return Ok(false);
            }
        }
        self.keep_alive(id).await
    }

    /// Renews a lease. Returns `false` if it does not exist.
    async fn keep_alive(&self, id: LeaseId) -> Result<bool, CallError> {
        let mut stream = self.client.stream(KEEP_ALIVE, &LeaseRequest { id }).await?;
        let response = stream.next_with_timeout::<LeaseKeepAliveResponse>().await?;
        Ok(response.is_some_and(|response| response.ttl > 0))
    }

    /// Revokes a lease. Returns `false` if it was expected to exist but does not.
    async fn revoke(
        &self,
        id: LeaseId,
        expected: Option<LeaseState>,
        revisions: &mut Vec<Revision>,
    ) -> Result<bool, CallError> {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let n_keys = match self.client.read(TIME_TO_LIVE, &request).await {
            Ok(LeaseTimeToLiveResponse { keys, .. }) => keys.len(),
            Err(error) if error.is_lease_not_found() => 0,
            // Nothing has been written yet.
            Err(error) => return Err(error.into_unsent()),
        };
        match self.client.call::<HeaderOnly>(REVOKE, &LeaseRequest { id }).await {
            Ok(response) => {
                let revision = self.accept_header(response.header)?;
                revisions.extend(self.revisions(n_keys, revision));
                Ok(true)
            }
            Err(error) if error.is_lease_not_found() => Ok(expected != Some(LeaseState::Present)),
            Err(error) => Err(error),
        }
    }
}

/// Returns the state that the transaction's compares require of `lease`.
fn expected_state(txn: &Txn, lease: LeaseId) -> Option<LeaseState> {
    txn.compares.iter().find_map(|compare| match compare {
        Compare::Lease(id, state) if *id == lease => Some(*state),
        _ => None,
    })
}

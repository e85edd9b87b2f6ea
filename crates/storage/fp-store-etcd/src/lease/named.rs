//! Leases that callers name: etcd's own.
//!
//! etcd grants, keeps and ends a lease by calls of their own, so a transaction of the store is
//! either of leases or of keys; one of several leases is not atomic. A lease keeps the TTL that it
//! was granted with.

use std::num::NonZeroU32;
use std::time::Duration;

use fp_base::Revision;
use fp_etcd::proto::{
    Empty, HeaderOnly, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use fp_store::{Compare, Error, Key, Lease, LeaseId, LeaseIs, Op, Outcome, Txn};

use super::{GRANT, already_exists, is_of_ttl};
use crate::fault::Fault;
use crate::rows;
use crate::shared::Shared;

const REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
const LEASES: &str = "/etcdserverpb.Lease/LeaseLeases";

/// What a transaction is about.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum About {
    Keys,
    Leases,
    /// etcd cannot do both at once.
    Both,
}

pub(crate) fn about(txn: &Txn) -> About {
    let is_of_lease = |compare: &Compare| matches!(compare, Compare::Lease(..));
    let n_parts = txn.compares.len() + txn.ops.len();
    let n_of_leases = txn.compares.iter().filter(|compare| is_of_lease(compare)).count()
        + txn.ops.iter().filter(|op| op.key().is_none()).count();
    match n_of_leases {
        0 => About::Keys,
        n if n == n_parts => About::Leases,
        _ => About::Both,
    }
}

impl Shared {
    pub(crate) async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        let Some(found) = self.look_at(id, false).await? else { return Ok(None) };
        let left = Duration::from_secs(found.ttl.unsigned_abs());
        Ok(Some(Lease { ttl_secs: u32::try_from(found.granted_ttl).unwrap_or(u32::MAX), left }))
    }

    pub(crate) async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Key>, Error> {
        let found = self.look_at(id, true).await?.unwrap_or_default();
        let mut keys: Vec<_> = found.keys.iter().filter_map(|key| rows::key(key)).collect();
        keys.sort();
        Ok(keys)
    }

    pub(crate) async fn lease_ids(&self) -> Result<Vec<LeaseId>, Error> {
        let answer = self.client.read::<LeaseLeasesResponse>(LEASES, &Empty {}).await;
        let found = answer.map_err(Fault::of_read)?.leases.into_iter().map(|lease| lease.id);
        let mut ids: Vec<_> = found.filter(|id| !is_of_ttl(*id)).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Those that keys with a TTL of their own share are nobody's.
    async fn look_at(
        &self,
        id: LeaseId,
        keys: bool,
    ) -> Result<Option<LeaseTimeToLiveResponse>, Error> {
        if id == 0 || is_of_ttl(id) {
            return Ok(None);
        }
        let request = LeaseTimeToLiveRequest { id, keys };
        match self.client.read::<LeaseTimeToLiveResponse>(TIME_TO_LIVE, &request).await {
            // It is over, or will be as soon as etcd looks.
            Ok(found) => Ok(Some(found).filter(|found| found.ttl >= 0)),
            Err(fault) if fault.is_lease_gone() => Ok(None),
            Err(fault) => Err(fault.of_read()),
        }
    }

    /// A transaction of leases alone: each of its writes in a call of its own.
    pub(crate) async fn commit_leases(&self, txn: &Txn) -> Result<Outcome, Error> {
        let failed = || Outcome::Failed(vec![None; txn.compares.len()]);
        for compare in &txn.compares {
            let Compare::Lease(id, is) = compare else { unreachable!("it was looked at") };
            let is_there = self.lease(*id).await?.is_some();
            if is_there != (*is == LeaseIs::There) {
                return Ok(failed());
            }
        }
        let mut revisions = Vec::new();
        for (n, op) in txn.ops.iter().enumerate() {
            let done = match op {
                Op::Grant { lease, ttl_secs } => {
                    self.grant(*lease, *ttl_secs, wanted(txn, *lease)).await
                }
                Op::Revoke { lease } => {
                    self.revoke(*lease, wanted(txn, *lease), &mut revisions).await
                }
                Op::Put { .. } | Op::Delete { .. } => unreachable!("it was looked at"),
            };
            match done {
                Ok(true) => {}
                Ok(false) if n == 0 => return Ok(failed()),
                // The writes before it are made.
                Ok(false) => return Err(Error::Unknown(None)),
                Err(fault) if n == 0 => return Err(fault.of_write()),
                Err(fault) => return Err(Error::Unknown(Some(Box::new(fault)))),
            }
        }
        Ok(Outcome::Committed(revisions))
    }

    /// False: it is there and must not be, or the other way.
    async fn grant(
        &self,
        id: LeaseId,
        ttl_secs: NonZeroU32,
        wanted: Option<LeaseIs>,
    ) -> Result<bool, Fault> {
        if wanted != Some(LeaseIs::There) {
            let request = LeaseGrantRequest { ttl: ttl_secs.get().into(), id };
            match self.client.call::<LeaseGrantResponse>(GRANT, &request).await {
                Ok(_) => return Ok(true),
                Err(fault) if already_exists(&fault) => {}
                Err(fault) => return Err(fault),
            }
            if wanted == Some(LeaseIs::Absent) {
                return Ok(false);
            }
        }
        self.keep_alive(id).await
    }

    /// False: it is not there.
    async fn keep_alive(&self, id: LeaseId) -> Result<bool, Fault> {
        let mut stream = self.client.stream(KEEP_ALIVE, &LeaseRequest { id }).await?;
        let kept = stream.next_in_time::<LeaseKeepAliveResponse>().await?;
        Ok(kept.is_some_and(|kept| kept.ttl > 0))
    }

    /// False: it is not there and must be.
    async fn revoke(
        &self,
        id: LeaseId,
        wanted: Option<LeaseIs>,
        revisions: &mut Vec<Revision>,
    ) -> Result<bool, Fault> {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let n_keys = match self.client.read(TIME_TO_LIVE, &request).await {
            Ok(LeaseTimeToLiveResponse { keys, .. }) => keys.len(),
            Err(fault) if fault.is_lease_gone() => 0,
            // Nothing was written yet.
            Err(fault) => return Err(fault.unsent()),
        };
        match self.client.call::<HeaderOnly>(REVOKE, &LeaseRequest { id }).await {
            Ok(answer) => {
                let at = self.seen(answer.header)?;
                revisions.extend(self.revisions(n_keys, at));
                Ok(true)
            }
            Err(fault) if fault.is_lease_gone() => Ok(wanted != Some(LeaseIs::There)),
            Err(fault) => Err(fault),
        }
    }
}

/// What the transaction compares a lease with.
fn wanted(txn: &Txn, lease: LeaseId) -> Option<LeaseIs> {
    txn.compares.iter().find_map(|compare| match compare {
        Compare::Lease(id, is) if *id == lease => Some(*is),
        _ => None,
    })
}

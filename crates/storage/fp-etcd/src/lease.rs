//! Leases: what keys may be put under, to end with it unless it is kept alive.
//!
//! Unlike etcd's, a lease that ends while no server runs ends its keys when one starts.

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU32;
use std::sync::Arc;

use fp_base::Revision;
use fp_store::{Compare, Error, LeaseId, LeaseIs, Op, Outcome, Store, Txn};
use tokio::sync::watch;

use crate::compact_key;
use crate::grpc::{Messages, Sink, frame};
use crate::member::{Stopped, header};
use crate::proto::{
    HeaderOnly, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRequest, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::status::{self, Status};

/// The longest time to live: etcd's.
const TTL_SECS_MAX: i64 = 9_000_000_000;
/// How often an id is drawn that is taken already.
const DRAWS_MAX: usize = 8;

/// Does it if the lease is there, or is not; the revision at which it was done.
async fn commit(
    store: &dyn Store,
    id: LeaseId,
    is: LeaseIs,
    op: Op,
) -> Result<Option<Revision>, Error> {
    let txn = Txn { compares: vec![Compare::Lease(id, is)], ops: vec![op] };
    match store.commit(txn).await? {
        Outcome::Failed(_) => Ok(None),
        Outcome::Committed(revisions) => match revisions.last() {
            Some(last) => Ok(Some(*last)),
            None => store.head().await.map(Some),
        },
    }
}

/// `LeaseGrant`. No lease is shorter than a second, whatever is asked for.
pub async fn grant(
    store: &dyn Store,
    request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse, Status> {
    if request.ttl > TTL_SECS_MAX.min(u32::MAX.into()) {
        return Err(status::LEASE_TTL_TOO_LARGE);
    }
    let secs = u32::try_from(request.ttl.max(1)).expect("it was checked");
    let ttl_secs = NonZeroU32::new(secs).expect("it is one or more");
    for _ in 0..DRAWS_MAX {
        let id = if request.id == 0 { drawn() } else { request.id };
        let op = Op::Grant { lease: id, ttl_secs };
        if let Some(at) = commit(store, id, LeaseIs::Absent, op).await? {
            let (header, error) = (Some(header(at)), String::new());
            return Ok(LeaseGrantResponse { header, id, ttl: secs.into(), error });
        }
        if request.id != 0 {
            break;
        }
    }
    Err(status::LEASE_EXISTS)
}

/// Positive, as etcd's are.
fn drawn() -> LeaseId {
    (RandomState::new().hash_one(()) >> 1).cast_signed().max(1)
}

/// `LeaseRevoke`: its keys go with it, in one commit.
pub async fn revoke(store: &dyn Store, request: LeaseRequest) -> Result<HeaderOnly, Status> {
    let lease = request.id;
    let done = commit(store, lease, LeaseIs::There, Op::Revoke { lease }).await?;
    let at = done.ok_or(status::LEASE_NOT_FOUND)?;
    Ok(HeaderOnly { header: Some(header(at)) })
}

/// `LeaseTimeToLive`: of a lease that is not there it is -1, which is no error.
pub async fn time_to_live(
    store: &dyn Store,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Status> {
    let header = Some(header(store.head().await?));
    let id = request.id;
    let Some(lease) = store.lease(id).await? else {
        return Ok(LeaseTimeToLiveResponse {
            header,
            id,
            ttl: -1,
            granted_ttl: 0,
            keys: Vec::new(),
        });
    };
    let keys = if request.keys { store.lease_keys(id).await? } else { Vec::new() };
    let keys = keys.iter().map(|key| compact_key::seen(key)).collect();
    let ttl = lease.left.as_secs().cast_signed();
    let granted_ttl = lease.ttl_secs.into();
    Ok(LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys })
}

/// `LeaseLeases`.
pub async fn list(store: &dyn Store) -> Result<LeaseLeasesResponse, Status> {
    let header = Some(header(store.head().await?));
    let leases = store.leases().await?.into_iter().map(|id| LeaseStatus { id }).collect();
    Ok(LeaseLeasesResponse { header, leases })
}

/// A stream of `LeaseKeepAlive`: every message begins the time of a lease anew.
pub async fn keep_alive(
    store: Arc<dyn Store>,
    mut messages: Messages,
    sink: Sink,
    mut stopped: watch::Receiver<Stopped>,
) {
    let ended = loop {
        let request = tokio::select! {
            _ = stopped.changed() => break Some(status::STOPPED),
            () = sink.closed() => return,
            message = messages.next::<LeaseRequest>() => message,
        };
        let answer = match request {
            Ok(Some(LeaseRequest { id })) => keep(&*store, id).await,
            Ok(None) => break None,
            Err(status) => break Some(status),
        };
        match answer {
            Ok(answer) => {
                if sink.send(Ok(frame(&answer))).await.is_err() {
                    return;
                }
            }
            Err(status) => break Some(status),
        }
    };
    if let Some(status) = ended {
        // Nobody may be there to hear it.
        let _ = sink.send(Err(status)).await;
    }
}

/// The answer of a lease that is not there has no time to live.
async fn keep(store: &dyn Store, id: LeaseId) -> Result<LeaseKeepAliveResponse, Status> {
    let ttl_secs = store.lease(id).await?.and_then(|lease| NonZeroU32::new(lease.ttl_secs));
    if let Some(ttl_secs) = ttl_secs {
        let op = Op::Grant { lease: id, ttl_secs };
        if let Some(at) = commit(store, id, LeaseIs::There, op).await? {
            let (header, ttl) = (Some(header(at)), ttl_secs.get().into());
            return Ok(LeaseKeepAliveResponse { header, id, ttl });
        }
    }
    let header = Some(header(store.head().await?));
    Ok(LeaseKeepAliveResponse { header, id, ttl: 0 })
}

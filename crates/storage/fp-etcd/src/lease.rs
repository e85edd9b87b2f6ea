//! The Lease service. Keys attached to a lease are deleted when it expires or is revoked.
//!
//! Unlike in etcd, a lease can expire while no server is running. Its keys are then deleted at the
//! next start.

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU32;
use std::sync::Arc;

use fp_base::Revision;
use fp_store::{Compare, Error, LeaseId, LeaseState, Op, Outcome, Store, Txn};
use tokio::sync::watch;

use crate::compact_key;
use crate::grpc::{Messages, Sink, frame};
use crate::member::{Stopped, header};
use crate::proto::{
    HeaderOnly, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRequest, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::status::{self, GrpcStatus};

/// The maximum TTL, as in etcd.
const TTL_SECS_MAX: i64 = 9_000_000_000;
/// The maximum number of attempts to pick an unused random id.
const ID_ATTEMPTS_MAX: usize = 8;

/// Commits `op` if the lease is in the expected state. Returns the resulting revision, or `None` if
/// the state differs.
async fn commit(
    store: &dyn Store,
    id: LeaseId,
    expected: LeaseState,
    op: Op,
) -> Result<Option<Revision>, Error> {
    let txn = Txn { compares: vec![Compare::Lease(id, expected)], ops: vec![op] };
    match store.commit(txn).await? {
        Outcome::Failed(_) => Ok(None),
        Outcome::Committed(revisions) => match revisions.last() {
            Some(last) => Ok(Some(*last)),
            None => store.head().await.map(Some),
        },
    }
}

/// Handles `LeaseGrant`. The TTL is raised to at least one second.
pub async fn grant(
    store: &dyn Store,
    request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse, GrpcStatus> {
    if request.ttl > TTL_SECS_MAX.min(u32::MAX.into()) {
        return Err(status::LEASE_TTL_TOO_LARGE);
    }
    let secs = u32::try_from(request.ttl.max(1)).expect("the TTL was checked above");
    let ttl_secs = NonZeroU32::new(secs).expect("the TTL is at least 1");
    for _ in 0..ID_ATTEMPTS_MAX {
        let id = if request.id == 0 { random_id() } else { request.id };
        let op = Op::Grant { lease: id, ttl_secs };
        if let Some(at) = commit(store, id, LeaseState::Absent, op).await? {
            let (header, error) = (Some(header(at)), String::new());
            return Ok(LeaseGrantResponse { header, id, ttl: secs.into(), error });
        }
        if request.id != 0 {
            break;
        }
    }
    Err(status::LEASE_EXISTS)
}

/// Returns a random id. It is positive, as in etcd.
fn random_id() -> LeaseId {
    (RandomState::new().hash_one(()) >> 1).cast_signed().max(1)
}

/// Handles `LeaseRevoke`. The lease and its keys are deleted in one commit.
pub async fn revoke(store: &dyn Store, request: LeaseRequest) -> Result<HeaderOnly, GrpcStatus> {
    let lease = request.id;
    let outcome = commit(store, lease, LeaseState::Present, Op::Revoke { lease }).await?;
    let revision = outcome.ok_or(status::LEASE_NOT_FOUND)?;
    Ok(HeaderOnly { header: Some(header(revision)) })
}

/// Handles `LeaseTimeToLive`. A missing lease yields a TTL of -1 rather than an error.
pub async fn time_to_live(
    store: &dyn Store,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, GrpcStatus> {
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
    let keys = keys.iter().map(|key| compact_key::to_client(key)).collect();
    let ttl = lease.remaining.as_secs().cast_signed();
    let granted_ttl = lease.ttl_secs.into();
    Ok(LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys })
}

/// Handles `LeaseLeases`.
pub async fn list(store: &dyn Store) -> Result<LeaseLeasesResponse, GrpcStatus> {
    let header = Some(header(store.head().await?));
    let leases = store.leases().await?.into_iter().map(|id| LeaseStatus { id }).collect();
    Ok(LeaseLeasesResponse { header, leases })
}

/// Serves a `LeaseKeepAlive` stream. Each message renews a lease.
pub async fn keep_alive(
    store: Arc<dyn Store>,
    mut messages: Messages,
    sink: Sink,
    mut stopped: watch::Receiver<Stopped>,
) {
    let final_status = loop {
        let request = tokio::select! {
            _ = stopped.changed() => break Some(status::STOPPED),
            () = sink.closed() => return,
            message = messages.next::<LeaseRequest>() => message,
        };
        let response = match request {
            Ok(Some(LeaseRequest { id })) => renew(&*store, id).await,
            Ok(None) => break None,
            Err(status) => break Some(status),
        };
        match response {
            Ok(response) => {
                if sink.send(Ok(frame(&response))).await.is_err() {
                    return;
                }
            }
            Err(status) => break Some(status),
        }
    };
    if let Some(status) = final_status {
        // The client may have disconnected.
        let _ = sink.send(Err(status)).await;
    }
}

/// Renews a lease. The response has a TTL of zero if the lease does not exist.
async fn renew(store: &dyn Store, id: LeaseId) -> Result<LeaseKeepAliveResponse, GrpcStatus> {
    let ttl_secs = store.lease(id).await?.and_then(|lease| NonZeroU32::new(lease.ttl_secs));
    if let Some(ttl_secs) = ttl_secs {
        let op = Op::Grant { lease: id, ttl_secs };
        if let Some(at) = commit(store, id, LeaseState::Present, op).await? {
            let (header, ttl) = (Some(header(at)), ttl_secs.get().into());
            return Ok(LeaseKeepAliveResponse { header, id, ttl });
        }
    }
    let header = Some(header(store.head().await?));
    Ok(LeaseKeepAliveResponse { header, id, ttl: 0 })
}

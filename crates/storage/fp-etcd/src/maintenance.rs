//! The calls that etcd's tools use: status, hashes, alarms, the member list and compaction.

use std::sync::Arc;

use fp_base::Revision;
use fp_store::{Error, ListQuery, Store};
use sha2::{Digest, Sha256};

use crate::member::{MEMBER_ID, RAFT_TERM, header};
use crate::proto::{
    AlarmRequest, HashKvRequest, HashResponse, HeaderOnly, Member, MemberListResponse,
    StatusResponse,
};
use crate::status::{self, GrpcStatus};

/// The page size for reading the whole store.
const PAGE_ROWS: usize = 500;

/// Handles `Maintenance.Status`.
pub async fn status(store: &dyn Store, version: &str) -> Result<StatusResponse, GrpcStatus> {
    let head = store.head().await?;
    let db_size = store.size_bytes().await?.map_or(0, u64::cast_signed);
    let index = head.0.unsigned_abs();
    Ok(StatusResponse {
        header: Some(header(head)),
        version: version.to_owned(),
        db_size,
        db_size_in_use: db_size,
        leader: MEMBER_ID,
        raft_index: index,
        raft_applied_index: index,
        raft_term: RAFT_TERM,
    })
}

/// Handles `Maintenance.HashKV`. The hash covers all keys that exist at the requested revision,
/// with their revisions and values.
pub async fn hash_kv(
    store: &dyn Store,
    request: &HashKvRequest,
) -> Result<HashResponse, GrpcStatus> {
    let head = store.head().await?;
    let revision = if request.revision > 0 { Revision(request.revision) } else { head };
    if revision > head {
        return Err(status::FUTURE);
    }
    let hash = hash_at(store, revision).await?;
    let compacted = store.compacted().await?;
    Ok(HashResponse {
        header: Some(header(head)),
        hash,
        compact_revision: compacted.0,
        hash_revision: revision.0,
    })
}

async fn hash_at(store: &dyn Store, at: Revision) -> Result<u32, Error> {
    let mut hasher = Sha256::new();
    let mut after = None;
    // Nothing exists at revision zero, but the store would treat zero as the newest revision.
    let mut more = at > Revision::ZERO;
    while more {
        let start_after = after.as_deref();
        let query = ListQuery { prefix: "", start_after, limit: PAGE_ROWS, at };
        let page = store.list(query).await?;
        for row in &page.rows {
            for part in [row.key.as_bytes(), &row.value] {
                hasher.update((part.len() as u64).to_le_bytes());
                hasher.update(part);
            }
            hasher.update(row.created.0.to_le_bytes());
            hasher.update(row.revision.0.to_le_bytes());
        }
        after = page.rows.last().map(|row| row.key.clone());
        more = page.more;
    }
    let digest = hasher.finalize();
    let first = digest.first_chunk().expect("a digest has 32 bytes");
    Ok(u32::from_be_bytes(*first))
}

/// Handles `Maintenance.Alarm`. This server has no alarms, so activating one fails and deactivating
/// one succeeds.
pub async fn alarm(store: &dyn Store, request: AlarmRequest) -> Result<HeaderOnly, GrpcStatus> {
    const ACTIVATE: i32 = 1;
    if request.action == ACTIVATE {
        return Err(GrpcStatus::unimplemented("activating an alarm"));
    }
    Ok(HeaderOnly { header: Some(header(store.head().await?)) })
}

/// Handles `Cluster.MemberList`. Reports a single member at the URL that the client used.
pub async fn members(store: &dyn Store, url: String) -> Result<MemberListResponse, GrpcStatus> {
    let member = Member {
        id: MEMBER_ID,
        name: "ferroplane".to_owned(),
        peer_urls: vec![url.clone()],
        client_urls: vec![url],
        is_learner: false,
    };
    Ok(MemberListResponse { header: Some(header(store.head().await?)), members: vec![member] })
}

/// Handles `KV.Compact`.
pub async fn compact(store: &Arc<dyn Store>, revision: i64) -> Result<HeaderOnly, GrpcStatus> {
    if Revision(revision) <= store.compacted().await? {
        return Err(status::COMPACTED);
    }
    store.compact(Revision(revision)).await?;
    Ok(HeaderOnly { header: Some(header(store.head().await?)) })
}

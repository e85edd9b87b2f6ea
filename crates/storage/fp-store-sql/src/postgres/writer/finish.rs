//! The last phase of a transaction: inserts the planned rows and commits.

use std::time::Duration;

use fp_base::error_chain;
use fp_store::{Event, EventKind, LeaseId, Lifetime};
use futures_util::future::{OptionFuture, join, join_all};
use tokio_postgres::Row;

use super::error::CommitError;
use crate::postgres::plan::ResolvedPlan;
use crate::postgres::session::{Session, is_rejection};
use crate::postgres::sql::Sql;

pub(super) struct GrantedLease {
    pub(super) lease: LeaseId,
    pub(super) expires_ms: i64,
    pub(super) ttl: Duration,
}

/// Inserts the rows and commits in a single round trip.
pub(super) async fn finish(
    session: &Session,
    resolved: &ResolvedPlan,
) -> Result<Vec<GrantedLease>, CommitError> {
    let client = &session.client;
    let rows: Vec<_> = resolved.inserts.iter().map(|insert| &insert.event).collect();
    let flags_for =
        |kind: EventKind| rows.iter().map(|e| i32::from(e.kind == kind)).collect::<Vec<_>>();
    let (created, deleted) = (flags_for(EventKind::Created), flags_for(EventKind::Deleted));
    let ids: Vec<_> = rows.iter().map(|e| e.row.revision.0).collect();
    let names: Vec<_> = rows.iter().map(|e| &*e.row.key).collect();
    // Follow kine's conventions: a create sets `created` and has `create_revision` 0, and a delete
    // has no `value`.
    let create_revisions: Vec<_> = rows
        .iter()
        .map(|e| if e.kind == EventKind::Created { 0 } else { e.row.created.0 })
        .collect();
    let previous_ids: Vec<_> = resolved.inserts.iter().map(|insert| insert.previous_id).collect();
    let lease = |secs: i64| i32::try_from(secs).unwrap_or(i32::MAX);
    let leases: Vec<_> = resolved.inserts.iter().map(|i| lease(i.lease_secs)).collect();
    let values: Vec<_> =
        rows.iter().map(|e| (e.kind != EventKind::Deleted).then_some(&*e.row.value)).collect();
    let old_values: Vec<_> = rows.iter().map(|e| e.previous.as_deref()).collect();
    let (firsts, lasts): (Vec<_>, Vec<_>) = resolved.spans.iter().copied().unzip();
    let expires = |e: &&Event| match e.row.lifetime {
        Lifetime::Secs(n) => Some((e.row.revision.0, i64::from(n.get()))),
        Lifetime::Forever | Lifetime::Lease(_) => None,
    };
    let (expiring_ids, ttls): (Vec<_>, Vec<_>) = rows.iter().filter_map(expires).unzip();
    let attached_lease = |e: &&Event| match e.row.lifetime {
        Lifetime::Lease(id) => Some((e.row.revision.0, id)),
        Lifetime::Forever | Lifetime::Secs(_) => None,
    };
    let (leased_ids, leased_by): (Vec<_>, Vec<_>) = rows.iter().filter_map(attached_lease).unzip();
    let (granted_ids, granted_secs): (Vec<_>, Vec<_>) = resolved.granted.iter().copied().unzip();

    let insert: [&(dyn tokio_postgres::types::ToSql + Sync); 9] = [
        &ids,
        &names,
        &created,
        &deleted,
        &create_revisions,
        &previous_ids,
        &leases,
        &values,
        &old_values,
    ];
    let spans: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&firsts, &lasts];
    let expiries: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&expiring_ids, &ttls];
    let canceled: [&(dyn tokio_postgres::types::ToSql + Sync); 1] = [&resolved.canceled_expiries];
    let leased: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&leased_ids, &leased_by];
    let granted: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&granted_ids, &granted_secs];
    let revoked: [&(dyn tokio_postgres::types::ToSql + Sync); 1] = [&resolved.revoked];
    let query_if = |needed: bool, which: Sql, params| {
        OptionFuture::from(needed.then(|| client.query(session.sql(which), params)))
    };
    // The statements are pipelined in this order. If one fails, the final COMMIT rolls back
    // instead.
    let written = join_all([
        query_if(!rows.is_empty(), Sql::Insert, &insert[..]),
        query_if(!firsts.is_empty(), Sql::InsertSpans, &spans[..]),
        query_if(!expiring_ids.is_empty(), Sql::InsertExpiry, &expiries[..]),
        query_if(!resolved.canceled_expiries.is_empty(), Sql::DeleteExpiry, &canceled[..]),
        query_if(!leased_ids.is_empty(), Sql::InsertLeased, &leased[..]),
        query_if(!resolved.revoked.is_empty(), Sql::Revoke, &revoked[..]),
        query_if(!granted_ids.is_empty(), Sql::Grant, &granted[..]),
    ]);
    let (written, committed) = join(written, client.batch_execute("COMMIT")).await;
    let mut returned = Vec::new();
    for result in written.into_iter().flatten() {
        returned.extend(result.map_err(|e| classify_commit_error(&e))?);
    }
    committed.map_err(|e| classify_commit_error(&e))?;
    // Only `Grant` returns rows.
    let granted = |row: &Row| GrantedLease {
        lease: row.get(0),
        expires_ms: row.get(2),
        ttl: Duration::from_secs(row.get::<_, i64>(1).unsigned_abs()),
    };
    Ok(returned.iter().map(granted).collect())
}

pub(super) fn classify_commit_error(e: &tokio_postgres::Error) -> CommitError {
    match is_rejection(e) {
        true => CommitError::RolledBack(error_chain(e), e.code().cloned()),
        false => CommitError::Unknown(error_chain(e)),
    }
}

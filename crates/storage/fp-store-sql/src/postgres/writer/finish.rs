//! The end of a transaction: what was decided is inserted and committed.

use std::time::Duration;

use fp_base::error_chain;
use fp_store::{Event, EventKind, LeaseId, Life};
use futures_util::future::{OptionFuture, join, join_all};
use tokio_postgres::Row;

use super::error::Fault;
use crate::postgres::plan::Resolved;
use crate::postgres::session::{Session, is_refusal};
use crate::postgres::sql::Sql;

/// A lease that was granted.
pub(super) struct Granted {
    pub(super) lease: LeaseId,
    pub(super) expires_ms: i64,
    pub(super) ttl: Duration,
}

/// Inserts and commits, all in one flight.
pub(super) async fn finish(session: &Session, resolved: &Resolved) -> Result<Vec<Granted>, Fault> {
    let client = &session.client;
    let rows: Vec<_> = resolved.inserts.iter().map(|insert| &insert.event).collect();
    let is = |kind: EventKind| rows.iter().map(|e| i32::from(e.kind == kind)).collect::<Vec<_>>();
    let (created, deleted) = (is(EventKind::Created), is(EventKind::Deleted));
    let ids: Vec<_> = rows.iter().map(|e| e.row.revision.0).collect();
    let names: Vec<_> = rows.iter().map(|e| &*e.row.key).collect();
    // As kine writes them: a create has `create_revision` 0 and is known by `created`; a delete
    // has no value of its own.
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
    let expires = |e: &&Event| match e.row.life {
        Life::Secs(n) => Some((e.row.revision.0, i64::from(n.get()))),
        Life::Forever | Life::Lease(_) => None,
    };
    let (expiring_ids, ttls): (Vec<_>, Vec<_>) = rows.iter().filter_map(expires).unzip();
    let is_under = |e: &&Event| match e.row.life {
        Life::Lease(id) => Some((e.row.revision.0, id)),
        Life::Forever | Life::Secs(_) => None,
    };
    let (leased_ids, leased_by): (Vec<_>, Vec<_>) = rows.iter().filter_map(is_under).unzip();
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
    let ended: [&(dyn tokio_postgres::types::ToSql + Sync); 1] = [&resolved.ended_expiries];
    let leased: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&leased_ids, &leased_by];
    let granted: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&granted_ids, &granted_secs];
    let revoked: [&(dyn tokio_postgres::types::ToSql + Sync); 1] = [&resolved.revoked];
    let when = |wanted: bool, which: Sql, params| {
        OptionFuture::from(wanted.then(|| client.query(session.sql(which), params)))
    };
    // Sent in this order; after the first refusal the COMMIT at the end rolls back.
    let written = join_all([
        when(!rows.is_empty(), Sql::Insert, &insert[..]),
        when(!firsts.is_empty(), Sql::InsertSpans, &spans[..]),
        when(!expiring_ids.is_empty(), Sql::InsertExpiry, &expiries[..]),
        when(!resolved.ended_expiries.is_empty(), Sql::DeleteExpiry, &ended[..]),
        when(!leased_ids.is_empty(), Sql::InsertLeased, &leased[..]),
        when(!resolved.revoked.is_empty(), Sql::Revoke, &revoked[..]),
        when(!granted_ids.is_empty(), Sql::Grant, &granted[..]),
    ]);
    let (written, committed) = join(written, client.batch_execute("COMMIT")).await;
    let mut answers = Vec::new();
    for done in written.into_iter().flatten() {
        answers.extend(done.map_err(|e| after_commit(&e))?);
    }
    committed.map_err(|e| after_commit(&e))?;
    // Only grants answer with rows.
    let granted = |row: &Row| Granted {
        lease: row.get(0),
        expires_ms: row.get(2),
        ttl: Duration::from_secs(row.get::<_, i64>(1).unsigned_abs()),
    };
    Ok(answers.iter().map(granted).collect())
}

pub(super) fn after_commit(e: &tokio_postgres::Error) -> Fault {
    match is_refusal(e) {
        true => Fault::Unwritten(error_chain(e), e.code().cloned()),
        false => Fault::Unknown(error_chain(e)),
    }
}

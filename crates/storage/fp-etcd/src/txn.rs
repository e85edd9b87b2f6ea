//! The `Txn` call. `Put` and `DeleteRange` run as single-operation transactions.
//!
//! A transaction that maps onto the store's own compares and writes is committed directly. Any
//! other runs optimistically: it reads at one revision, plans its writes, and commits only if
//! nothing it read has changed. On a conflict it retries. Every transaction is therefore
//! serializable. It takes effect at its commit, or at its read revision if it writes nothing.
//!
//! Unlike in etcd, the writes of a transaction get consecutive revisions instead of sharing one.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use bytes::Bytes;
use fp_base::Revision;
use fp_store::{Error, Key, Lifetime, Op, Outcome, Row, Store, TXN_OPS_MAX, Txn, VALUE_BYTES_MAX};

use crate::bounds::{Bounds, parse_write_key};
use crate::compact_key::{self, key_value, lease_id};
use crate::proto::{
    Compare, CompareOperand, CompareResult, DeleteRangeRequest, DeleteRangeResponse, OpResponse,
    PutRequest, PutResponse, Request, RequestOp, ResponseOp, TxnRequest,
};
use crate::range;
use crate::status::{self, GrpcStatus};
use crate::view::TxnView;

/// The maximum number of attempts for a transaction that keeps conflicting.
const TRIES_MAX: usize = 64;
/// The maximum number of compares, and of operations per branch. The store limits the resulting
/// commit separately.
const OPS_MAX: usize = TXN_OPS_MAX;

/// The outcome of a transaction. The caller fills in the response headers.
pub struct TxnOutcome {
    pub succeeded: bool,
    pub responses: Vec<OpResponse>,
    /// The revision at which the transaction took effect.
    pub revision: Revision,
}

impl TxnOutcome {
    pub fn into_response_ops(self) -> Vec<ResponseOp> {
        self.responses.into_iter().map(|response| ResponseOp { response: Some(response) }).collect()
    }
}

pub async fn run(store: &dyn Store, request: &TxnRequest) -> Result<TxnOutcome, GrpcStatus> {
    check(request)?;
    if let Some(txn) = to_store_txn(request)
        && let Outcome::Committed(revisions) = store.commit(txn).await?
    {
        return direct_commit_outcome(store, request, revisions).await;
    }
    for _ in 0..TRIES_MAX {
        let revision = store.head().await?;
        match attempt(store, request, revision).await {
            Ok(Some(outcome)) => return Ok(outcome),
            Ok(None) => {}
            // Our read revision was compacted, so retry. If the request itself names a compacted
            // revision, the client gets the error.
            Err(AttemptError::Store(Error::Compacted { requested, .. }))
                if requested == revision => {}
            Err(AttemptError::Store(error)) => return Err(error.into()),
            Err(AttemptError::Rejected(status)) => return Err(status),
        }
    }
    Err(status::TOO_MANY_REQUESTS)
}

// Validation

fn check(request: &TxnRequest) -> Result<(), GrpcStatus> {
    for n in [request.compare.len(), request.success.len(), request.failure.len()] {
        if n > OPS_MAX {
            return Err(status::TOO_MANY_OPS);
        }
    }
    for compare in &request.compare {
        Bounds::new(&compare.key, &compare.range_end)?;
        check_exact(compare)?;
    }
    check_branch(&request.success)?;
    check_branch(&request.failure)
}

/// Rejects version compares that cannot be evaluated exactly. The store only distinguishes versions
/// 0, 1 and "2 or more".
fn check_exact(compare: &Compare) -> Result<(), GrpcStatus> {
    let result = CompareResult::try_from(compare.result)
        .map_err(|_| GrpcStatus::invalid("etcdserver: unknown compare result"))?;
    let (CompareTarget::Version, Some(CompareOperand::Version(operand))) =
        (target(compare)?, &compare.operand)
    else {
        return Ok(());
    };
    let is_exact = match result {
        CompareResult::Equal | CompareResult::NotEqual | CompareResult::Greater => *operand < 2,
        CompareResult::Less => *operand <= 2,
    };
    let has_version_counter = compare.range_end.is_empty()
        && Bounds::new(&compare.key, &compare.range_end).is_ok_and(
            |bounds| matches!(bounds, Bounds::Key(Some(key)) if compact_key::is_compact_key(&key)),
        );
    if is_exact || has_version_counter {
        return Ok(());
    }
    Err(GrpcStatus::unimplemented("comparing VERSION with a value above 1"))
}

fn check_branch(ops: &[RequestOp]) -> Result<(), GrpcStatus> {
    let (mut puts, mut deletes) = (BTreeSet::new(), Vec::new());
    for op in ops {
        match &op.request {
            None => {
                return Err(GrpcStatus::invalid(
                    "etcdserver: the transaction contains an empty operation",
                ));
            }
            Some(Request::Txn(_)) => {
                return Err(GrpcStatus::unimplemented("a transaction within a transaction"));
            }
            Some(Request::Range(range)) => range::check(range)?,
            Some(Request::Put(put)) => {
                if !puts.insert(check_put(put)?) {
                    return Err(status::DUPLICATE_KEY);
                }
            }
            Some(Request::DeleteRange(delete)) => {
                deletes.push(Bounds::new(&delete.key, &delete.range_end)?);
            }
        }
    }
    match puts.iter().any(|key| deletes.iter().any(|bounds| bounds.contains(key))) {
        true => Err(status::DUPLICATE_KEY),
        false => Ok(()),
    }
}

fn check_put(put: &PutRequest) -> Result<Key, GrpcStatus> {
    let key = parse_write_key(&put.key)?;
    if put.ignore_value && !put.value.is_empty() {
        return Err(status::VALUE_PROVIDED);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(status::LEASE_PROVIDED);
    }
    if put.value.len() > VALUE_BYTES_MAX {
        return Err(status::TOO_LARGE);
    }
    Ok(key)
}

fn lifetime(lease: i64) -> Lifetime {
    if lease == 0 { Lifetime::Forever } else { Lifetime::Lease(lease) }
}

// Direct commits

/// Converts the request to a single store transaction, if it is simple enough.
fn to_store_txn(request: &TxnRequest) -> Option<Txn> {
    let compares = request.compare.iter().map(to_store_compare).collect::<Option<Vec<_>>>()?;
    let is_only_op = request.success.len() == 1;
    let op = |op: &RequestOp| match op.request.as_ref()? {
        Request::Put(put) if !put.prev_kv && !put.ignore_value && !put.ignore_lease => {
            let key =
                parse_write_key(&put.key).ok().filter(|key| !compact_key::is_compact_key(key))?;
            Some(Op::Put { key, value: put.value.clone(), lifetime: lifetime(put.lease) })
        }
        Request::DeleteRange(delete) if !delete.prev_kv && delete.range_end.is_empty() => {
            let Ok(Bounds::Key(Some(key))) = Bounds::new(&delete.key, &delete.range_end) else {
                return None;
            };
            // Deleting a missing key takes no revision. To report which deletes matched, a delete
            // must be the only operation, or a compare must prove that its key exists.
            let proves_existence = |compare: &fp_store::Compare| matches!(compare, fp_store::Compare::At(at, _) if *at == key);
            (is_only_op || compares.iter().any(proves_existence)).then_some(Op::Delete { key })
        }
        _ => None,
    };
    let ops = request.success.iter().map(op).collect::<Option<Vec<_>>>()?;
    (!ops.is_empty() && ops.len() + compares.len() <= TXN_OPS_MAX).then_some(Txn { compares, ops })
}

fn to_store_compare(compare: &Compare) -> Option<fp_store::Compare> {
    if compare.result != CompareResult::Equal as i32 {
        return None;
    }
    let Ok(Bounds::Key(Some(key))) = Bounds::new(&compare.key, &compare.range_end) else {
        return None;
    };
    if compact_key::is_compact_key(&key) {
        return None;
    }
    match (target(compare).ok()?, compare.operand.as_ref()?) {
        (CompareTarget::Mod, CompareOperand::Mod(at @ 1..)) => {
            Some(fp_store::Compare::At(key, Revision(*at)))
        }
        (CompareTarget::Mod, CompareOperand::Mod(0))
        | (CompareTarget::Create, CompareOperand::Create(0))
        | (CompareTarget::Version, CompareOperand::Version(0)) => {
            Some(fp_store::Compare::Absent(key))
        }
        _ => None,
    }
}

async fn direct_commit_outcome(
    store: &dyn Store,
    request: &TxnRequest,
    revisions: Vec<Revision>,
) -> Result<TxnOutcome, GrpcStatus> {
    let revision = match revisions.last() {
        Some(last) => *last,
        None => store.head().await?,
    };
    let deleted = i64::from(!revisions.is_empty());
    let response = |op: &RequestOp| match op.request {
        Some(Request::DeleteRange(_)) => {
            OpResponse::DeleteRange(DeleteRangeResponse { deleted, ..Default::default() })
        }
        _ => OpResponse::Put(PutResponse::default()),
    };
    let responses = request.success.iter().map(response).collect();
    Ok(TxnOutcome { succeeded: true, responses, revision })
}

// Optimistic transactions

enum AttemptError {
    Store(Error),
    Rejected(GrpcStatus),
}

impl From<Error> for AttemptError {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

/// Runs the transaction against revision `at`. Returns `None` if a concurrent write conflicts with
/// it.
async fn attempt(
    store: &dyn Store,
    request: &TxnRequest,
    at: Revision,
) -> Result<Option<TxnOutcome>, AttemptError> {
    let mut view = TxnView::new(store, at);
    let mut succeeded = true;
    for compare in &request.compare {
        if !holds(&mut view, compare).await? {
            succeeded = false;
            break;
        }
    }
    let mut writes = Vec::new();
    let mut responses = Vec::new();
    for op in if succeeded { &request.success } else { &request.failure } {
        responses.push(match op.request.as_ref().expect("the request was validated") {
            Request::Range(request) => OpResponse::Range(range::range(&mut view, request).await?),
            Request::Put(put) => OpResponse::Put(plan_put(&mut view, put, &mut writes).await?),
            Request::DeleteRange(delete) => {
                OpResponse::DeleteRange(plan_delete(&mut view, delete, &mut writes).await?)
            }
            Request::Txn(_) => unreachable!("validation rejects nested transactions"),
        });
    }
    if writes.is_empty() {
        return Ok(Some(TxnOutcome { succeeded, responses, revision: at }));
    }
    let compares = view.into_guards();
    if compares.len() + writes.len() > TXN_OPS_MAX {
        return Err(AttemptError::Rejected(status::TOO_MANY_OPS));
    }
    match store.commit(Txn { compares, ops: writes }).await? {
        Outcome::Failed(_) => Ok(None),
        Outcome::Committed(revisions) => {
            responses.iter_mut().for_each(|response| resolve_revisions(response, at, &revisions));
            let revision = *revisions.last().expect("every planned write changes something");
            Ok(Some(TxnOutcome { succeeded, responses, revision }))
        }
    }
}

/// Returns a placeholder for the revision of the next write, for use until the commit. It is
/// greater than `at`, so it sorts like the real revision.
fn placeholder_revision(at: Revision, writes: &[Op]) -> Revision {
    Revision(at.0 + 1 + writes.len() as i64)
}

/// Replaces placeholder revisions with the committed ones.
fn resolve_revisions(response: &mut OpResponse, at: Revision, revisions: &[Revision]) {
    let OpResponse::Range(range) = response else { return };
    let resolve = |revision: &mut i64| {
        if let Ok(n) = usize::try_from(*revision - at.0 - 1) {
            *revision = revisions[n].0;
        }
    };
    for kv in &mut range.kvs {
        resolve(&mut kv.create_revision);
        resolve(&mut kv.mod_revision);
    }
}

async fn plan_put(
    view: &mut TxnView<'_>,
    put: &PutRequest,
    writes: &mut Vec<Op>,
) -> Result<PutResponse, AttemptError> {
    let key = parse_write_key(&put.key).map_err(AttemptError::Rejected)?;
    let before = view.get(&key).await?;
    if before.is_none() && (put.ignore_value || put.ignore_lease) {
        return Err(AttemptError::Rejected(status::KEY_NOT_FOUND));
    }
    let existing = before.as_ref();
    let value = match existing {
        Some(existing) if put.ignore_value => existing.value.clone(),
        _ if compact_key::is_compact_key(&key) => compact_key::encode(existing, &put.value),
        _ => put.value.clone(),
    };
    let lifetime = match existing {
        Some(existing) if put.ignore_lease => existing.lifetime,
        _ => lifetime(put.lease),
    };
    if let Lifetime::Lease(id) = lifetime
        && !view.has_lease(id).await?
    {
        return Err(AttemptError::Rejected(status::LEASE_NOT_FOUND));
    }
    let revision = placeholder_revision(view.at, writes);
    let created = existing.map_or(revision, |existing| existing.created);
    let row = Row { key: key.clone(), value: value.clone(), revision, created, lifetime };
    view.write(key.clone(), Some(row));
    writes.push(Op::Put { key, value, lifetime });
    Ok(PutResponse { header: None, prev_kv: before.filter(|_| put.prev_kv).map(key_value) })
}

async fn plan_delete(
    view: &mut TxnView<'_>,
    delete: &DeleteRangeRequest,
    writes: &mut Vec<Op>,
) -> Result<DeleteRangeResponse, AttemptError> {
    let bounds = Bounds::new(&delete.key, &delete.range_end).map_err(AttemptError::Rejected)?;
    let rows = view.find(&bounds, 0).await?.rows;
    for row in &rows {
        view.write(row.key.clone(), None);
        writes.push(Op::Delete { key: row.key.clone() });
    }
    let deleted = rows.len() as i64;
    let prev_kvs = match delete.prev_kv {
        true => rows.into_iter().map(key_value).collect(),
        false => Vec::new(),
    };
    Ok(DeleteRangeResponse { header: None, deleted, prev_kvs })
}

// Compares

enum CompareTarget {
    Version,
    Create,
    Mod,
    Value,
    Lease,
}

fn target(compare: &Compare) -> Result<CompareTarget, GrpcStatus> {
    Ok(match compare.target {
        0 => CompareTarget::Version,
        1 => CompareTarget::Create,
        2 => CompareTarget::Mod,
        3 => CompareTarget::Value,
        4 => CompareTarget::Lease,
        other => {
            return Err(GrpcStatus::invalid(format!("etcdserver: unknown compare target {other}")));
        }
    })
}

/// Evaluates a compare, which must hold for every key in its range. A missing key has zero in all
/// numeric fields and fails any value compare.
async fn holds(view: &mut TxnView<'_>, compare: &Compare) -> Result<bool, AttemptError> {
    let bounds = Bounds::new(&compare.key, &compare.range_end).map_err(AttemptError::Rejected)?;
    let rows = view.find(&bounds, 0).await?.rows;
    if rows.is_empty() {
        return row_holds(None, compare).map_err(AttemptError::Rejected);
    }
    for row in &rows {
        if !row_holds(Some(row), compare).map_err(AttemptError::Rejected)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn row_holds(row: Option<&Row>, compare: &Compare) -> Result<bool, GrpcStatus> {
    let zero = Bytes::new();
    let order = match target(compare)? {
        CompareTarget::Value => {
            let Some(row) = row else { return Ok(false) };
            let operand = match &compare.operand {
                Some(CompareOperand::Value(operand)) => operand,
                _ => &zero,
            };
            let value = match compact_key::is_compact_key(&row.key) {
                true => compact_key::decode(&row.value).1,
                false => row.value.clone(),
            };
            value.cmp(operand)
        }
        CompareTarget::Version => compare_number(row.map(compact_key::version), compare),
        CompareTarget::Create => compare_number(row.map(|row| row.created.0), compare),
        CompareTarget::Mod => compare_number(row.map(|row| row.revision.0), compare),
        CompareTarget::Lease => compare_number(row.map(|row| lease_id(row.lifetime)), compare),
    };
    Ok(match compare.result() {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
    })
}

fn compare_number(actual: Option<i64>, compare: &Compare) -> Ordering {
    let operand = match compare.operand {
        Some(
            CompareOperand::Version(n)
            | CompareOperand::Create(n)
            | CompareOperand::Mod(n)
            | CompareOperand::Lease(n),
        ) => n,
        _ => 0,
    };
    actual.unwrap_or(0).cmp(&operand)
}

#[cfg(test)]
mod tests;

//! Translates store transactions into etcd transactions.
//!
//! In etcd, all writes of a transaction share one revision. In a `ferroplane store` they get
//! consecutive revisions. If a compare fails, the failure branch atomically reads the compared
//! keys. If no response arrives, the outcome is `Unknown`.

use std::collections::BTreeSet;

use bytes::Bytes;
use fp_base::Revision;
use fp_etcd::proto::{
    Compare as EtcdCompare, CompareOperand, CompareResult, DeleteRangeRequest, OpResponse,
    PutRequest, RangeResponse, Request, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};
use fp_store::{Compare, Error, Key, Lifetime, Op, Outcome, Txn, VALUE_BYTES_MAX};

use crate::call_error::CallError;
use crate::client::{RANGE, TXN};
use crate::lease::named::{TxnScope, txn_scope};
use crate::shared::Shared;
use crate::{TXN_OPS_MAX, rows};

/// Values of `Compare.target`.
const CREATE: i32 = 1;
const MOD: i32 = 2;
/// The approximate size of a request, excluding keys and values.
const OVERHEAD_BYTES: usize = 128;

impl Shared {
    pub(crate) async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        txn.check()?;
        check_distinct(&txn)?;
        match txn_scope(&txn) {
            TxnScope::Leases => return self.commit_leases(&txn).await,
            TxnScope::Both => {
                let reason =
                    "etcd does not support transactions that mix leases and keys".to_owned();
                return Err(Error::Unavailable { reason, source: None });
            }
            TxnScope::Keys => {}
        }
        let mut result = self.attempt(&txn).await?;
        // If a cached lease was revoked, nothing has been written. Retry with new leases.
        let uses_ttl_lease = |op: &Op| matches!(op, Op::Put { lifetime: Lifetime::Secs(_), .. });
        if result.as_ref().is_err_and(CallError::is_lease_not_found)
            && txn.ops.iter().any(uses_ttl_lease)
        {
            self.leases.clear();
            result = self.attempt(&txn).await?;
        }
        match result {
            Ok(outcome) => Ok(outcome),
            // Report a missing lease like a failed compare.
            Err(error)
                if error.is_lease_not_found()
                    && txn.ops.iter().any(|op| op.required_lease().is_some()) =>
            {
                Ok(Outcome::Failed(self.compared_rows(&txn.compares).await?))
            }
            Err(error) => Err(error.into_write_error()),
        }
    }

    async fn attempt(&self, txn: &Txn) -> Result<Result<Outcome, CallError>, Error> {
        let Some((compares, gets)) = self.convert_compares(&txn.compares).await? else {
            return Ok(Ok(Outcome::Failed(self.compared_rows(&txn.compares).await?)));
        };
        let mut success = Vec::with_capacity(txn.ops.len());
        for op in &txn.ops {
            success.push(RequestOp { request: Some(self.convert_op(op).await?) });
        }
        if compares.len().max(success.len()).max(gets.len()) > TXN_OPS_MAX {
            let reason =
                format!("an etcd transaction can have at most {TXN_OPS_MAX} compares and writes");
            return Err(Error::Unavailable { reason, source: None });
        }
        let request = TxnRequest { compare: compares, success, failure: gets };
        let before = self.newest();
        let response = self.client.call::<TxnResponse>(TXN, &request).await;
        let seen = response
            .and_then(|response| self.accept_header(response.header).map(|at| (at, response)));
        let (at, response) = match seen {
            Ok(seen) => seen,
            Err(error) if error.is_too_large() => return Err(too_large(txn)),
            Err(error) if error.is_no_space() => {
                return Err(self.no_space_error(before, error).await);
            }
            Err(error) => return Ok(Err(error)),
        };
        if response.succeeded {
            let n = response.responses.into_iter().filter(changed).count();
            return Ok(Ok(Outcome::Committed(self.revisions(n, at))));
        }
        let mut found = response.responses.into_iter();
        let row = |compare: &Compare| {
            compare.key()?;
            match found.next()?.response? {
                OpResponse::Range(RangeResponse { mut kvs, .. }) => rows::row(kvs.pop()?),
                _ => None,
            }
        };
        Ok(Ok(Outcome::Failed(txn.compares.iter().map(row).collect())))
    }

    /// Converts a "no space" error. etcd applies the write that exceeds its quota, but returns the
    /// same error as for later writes. We only know that our write was not applied if the head has
    /// not moved.
    async fn no_space_error(&self, before: Revision, error: CallError) -> Error {
        match self.head().await {
            Ok(head) if head <= before => Error::Unavailable {
                reason: "no space left: compact and defragment etcd, then disarm its alarm".into(),
                source: Some(Box::new(error)),
            },
            _ => error.into_write_error(),
        }
    }

    /// Converts the compares and builds a read of each compared key. Returns `None` if a compare is
    /// already known to fail.
    async fn convert_compares(
        &self,
        compares: &[Compare],
    ) -> Result<Option<(Vec<EtcdCompare>, Vec<RequestOp>)>, Error> {
        let (mut out, mut gets) = (Vec::with_capacity(compares.len()), Vec::new());
        for compare in compares {
            match compare {
                Compare::Absent(key) => out.push(create_revision_is(key, 0)),
                Compare::At(key, at) => out.push(mod_revision_is(key, *at)),
                Compare::Unchanged { from, end, since } => {
                    match self.unchanged_compares(from, end.as_deref(), *since).await? {
                        Some(unchanged) => out.extend(unchanged),
                        None => return Ok(None),
                    }
                }
                Compare::Lease(..) => unreachable!("`commit_leases` handles lease compares"),
            }
            if let Some(key) = compare.key() {
                let get = Request::Range(rows::single_key(key, Revision::ZERO));
                gets.push(RequestOp { request: Some(get) });
            }
        }
        Ok(Some((out, gets)))
    }

    /// Builds compares that check that a range is unchanged: no live key was written after `since`,
    /// and every key that existed then still exists.
    ///
    /// etcd only compares live keys, so the keys that existed at `since` are compared individually.
    /// A key that was created and deleted in between is not detected.
    async fn unchanged_compares(
        &self,
        from: &str,
        end: Option<&str>,
        since: Revision,
    ) -> Result<Option<Vec<EtcdCompare>>, Error> {
        if end.is_some_and(|end| end <= from) {
            return Ok(Some(Vec::new()));
        }
        // etcd treats zero as the newest revision, so read at revision 1 instead. Keys written
        // after `since` are filtered out below.
        let mut request = rows::range(from, end, since.max(Revision(1)));
        request.keys_only = true;
        request.limit = TXN_OPS_MAX as i64;
        let past = match self.client.read::<RangeResponse>(RANGE, &request).await {
            Ok(past) => past,
            Err(error) if error.is_compacted() => return Ok(None),
            // Nothing has been written after a future revision. That may change before the commit,
            // so we still need the range compare.
            Err(error) if error.is_future() => RangeResponse::default(),
            Err(error) => return Err(error.into_read_error()),
        };
        if past.more {
            let reason = format!(
                "an etcd transaction cannot compare a range of more than {TXN_OPS_MAX} keys"
            );
            return Err(Error::Unavailable { reason, source: None });
        }
        let (key, range_end) = rows::bounds(from, end);
        let none_newer = EtcdCompare {
            result: CompareResult::Less as i32,
            target: MOD,
            key,
            operand: Some(CompareOperand::Mod(since.0 + 1)),
            range_end,
        };
        let existed = past.kvs.into_iter().filter(|kv| kv.mod_revision <= since.0);
        let unmodified = existed.map(|kv| EtcdCompare {
            result: CompareResult::Equal as i32,
            target: MOD,
            key: kv.key,
            operand: Some(CompareOperand::Mod(kv.mod_revision)),
            range_end: Bytes::new(),
        });
        Ok(Some(std::iter::once(none_newer).chain(unmodified).collect()))
    }

    /// Reads the compared rows of a transaction that is known to fail.
    async fn compared_rows(
        &self,
        compares: &[Compare],
    ) -> Result<Vec<Option<fp_store::Row>>, Error> {
        let revision = self.head().await?;
        let mut found = Vec::with_capacity(compares.len());
        for compare in compares {
            found.push(match compare.key() {
                Some(key) => self.get(key, revision).await?,
                None => None,
            });
        }
        Ok(found)
    }

    async fn convert_op(&self, op: &Op) -> Result<Request, Error> {
        Ok(match op {
            Op::Put { key, value, lifetime } => {
                let lease = match lifetime {
                    Lifetime::Forever => 0,
                    Lifetime::Lease(id) => *id,
                    Lifetime::Secs(secs) => {
                        // The transaction has not been sent yet, so a failure here is definite.
                        let lease = self.leases.acquire(&self.client, secs.get()).await;
                        lease.map_err(CallError::into_read_error)?
                    }
                };
                let (key, value) = (bytes(key), value.clone());
                Request::Put(PutRequest { key, value, lease, ..Default::default() })
            }
            Op::Delete { key } => {
                let key = bytes(key);
                Request::DeleteRange(DeleteRangeRequest { key, ..Default::default() })
            }
            Op::Grant { .. } | Op::Revoke { .. } => {
                unreachable!("`commit_leases` handles lease operations")
            }
        })
    }
}

/// Rejects a transaction that writes a key twice, because etcd keeps only one version of a key per
/// revision.
fn check_distinct(txn: &Txn) -> Result<(), Error> {
    let mut seen = BTreeSet::new();
    match txn.ops.iter().filter_map(Op::key).find(|key| !seen.insert(*key)) {
        None => Ok(()),
        Some(key) => {
            let reason = format!("{key} is written twice in a transaction");
            Err(Error::Unavailable { reason, source: None })
        }
    }
}

fn changed(response: &ResponseOp) -> bool {
    match &response.response {
        Some(OpResponse::DeleteRange(delete)) => delete.deleted > 0,
        _ => true,
    }
}

fn bytes(key: &Key) -> Bytes {
    Bytes::copy_from_slice(key.as_bytes())
}

fn create_revision_is(key: &Key, at: i64) -> EtcdCompare {
    compare(key, CREATE, CompareOperand::Create(at))
}

/// Compares a key's mod revision. In etcd, revision 0 matches a missing key. Here it must never
/// match, so it becomes -1.
fn mod_revision_is(key: &Key, at: Revision) -> EtcdCompare {
    compare(key, MOD, CompareOperand::Mod(if at > Revision::ZERO { at.0 } else { -1 }))
}

fn compare(key: &Key, target: i32, against: CompareOperand) -> EtcdCompare {
    EtcdCompare {
        result: CompareResult::Equal as i32,
        target,
        key: bytes(key),
        operand: Some(against),
        range_end: Bytes::new(),
    }
}

/// Builds the error for an oversized request. etcd does not report its `--max-request-bytes`, so
/// this assumes the default.
fn too_large(txn: &Txn) -> Error {
    let puts = txn.ops.iter().filter_map(|op| match op {
        Op::Put { key, value, .. } => Some((key, value.len())),
        _ => None,
    });
    let max = |key: &Key| VALUE_BYTES_MAX - OVERHEAD_BYTES - key.len();
    let largest = puts.max_by_key(|(_, bytes)| *bytes);
    match largest.filter(|(key, bytes)| *bytes > max(key)) {
        Some((key, bytes)) => Error::TooLarge { key: key.clone(), bytes, max: max(key) },
        None => Error::Unavailable {
            reason: "etcd rejected the transaction as too large".into(),
            source: None,
        },
    }
}

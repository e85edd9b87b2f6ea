//! Transactions: the store's compares and writes as one of etcd's.
//!
//! All writes of a transaction have etcd's one revision (those of a `ferroplane store` consecutive
//! ones). What did not hold is read by the failure
//! branch, in the same moment. An answer that did not come is `Unknown`.

use std::collections::BTreeSet;

use bytes::Bytes;
use fp_base::Revision;
use fp_etcd::proto::{
    Against, Answer, Compare as EtcdCompare, CompareResult, DeleteRangeRequest, PutRequest,
    RangeResponse, Request, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};
use fp_store::{Compare, Error, Key, Life, Op, Outcome, Txn, VALUE_BYTES_MAX};

use crate::client::{RANGE, TXN};
use crate::fault::Fault;
use crate::lease::named::{About, about};
use crate::shared::Shared;
use crate::{TXN_OPS_MAX, rows};

/// `Compare.target`.
const CREATE: i32 = 1;
const MOD: i32 = 2;
/// What etcd wants of a request beside keys and values, roughly.
const OVERHEAD_BYTES: usize = 128;

impl Shared {
    pub(crate) async fn commit(&self, txn: Txn) -> Result<Outcome, Error> {
        txn.check()?;
        check_distinct(&txn)?;
        match about(&txn) {
            About::Leases => return self.commit_leases(&txn).await,
            About::Both => {
                let what = "etcd has no transaction of leases and keys".to_owned();
                return Err(Error::Unavailable { what, source: None });
            }
            About::Keys => {}
        }
        let mut done = self.attempt(&txn).await?;
        // A lease that is reused was revoked. Nothing was written: with new ones it may be.
        let reuses = |op: &Op| matches!(op, Op::Put { life: Life::Secs(_), .. });
        if done.as_ref().is_err_and(Fault::is_lease_gone) && txn.ops.iter().any(reuses) {
            self.leases.forget();
            done = self.attempt(&txn).await?;
        }
        match done {
            Ok(outcome) => Ok(outcome),
            // As if the lease had been compared.
            Err(fault)
                if fault.is_lease_gone() && txn.ops.iter().any(|op| op.needs_lease().is_some()) =>
            {
                Ok(Outcome::Failed(self.rows_of(&txn.compares).await?))
            }
            Err(fault) => Err(fault.of_write()),
        }
    }

    async fn attempt(&self, txn: &Txn) -> Result<Result<Outcome, Fault>, Error> {
        let Some((compares, gets)) = self.compares(&txn.compares).await? else {
            return Ok(Ok(Outcome::Failed(self.rows_of(&txn.compares).await?)));
        };
        let mut success = Vec::with_capacity(txn.ops.len());
        for op in &txn.ops {
            success.push(RequestOp { request: Some(self.request(op).await?) });
        }
        if compares.len().max(success.len()).max(gets.len()) > TXN_OPS_MAX {
            let what =
                format!("a transaction of etcd has at most {TXN_OPS_MAX} compares and writes");
            return Err(Error::Unavailable { what, source: None });
        }
        let request = TxnRequest { compare: compares, success, failure: gets };
        let before = self.newest();
        let answer = self.client.call::<TxnResponse>(TXN, &request).await;
        let seen = answer.and_then(|answer| self.seen(answer.header).map(|at| (at, answer)));
        let (at, answer) = match seen {
            Ok(seen) => seen,
            Err(fault) if fault.is_too_large() => return Err(too_large(txn)),
            Err(fault) if fault.is_no_space() => return Err(self.full(before, fault).await),
            Err(fault) => return Ok(Err(fault)),
        };
        if answer.succeeded {
            let n = answer.responses.into_iter().filter(changed).count();
            return Ok(Ok(Outcome::Committed(self.revisions(n, at))));
        }
        let mut found = answer.responses.into_iter();
        let row = |compare: &Compare| {
            compare.key()?;
            match found.next()?.response? {
                Answer::Range(RangeResponse { mut kvs, .. }) => rows::row(kvs.pop()?),
                _ => None,
            }
        };
        Ok(Ok(Outcome::Failed(txn.compares.iter().map(row).collect())))
    }

    /// A full etcd makes the write that fills it, and refuses it as it does those that come later.
    /// Surely not made is what left the head as it was before.
    async fn full(&self, before: Revision, fault: Fault) -> Error {
        match self.head().await {
            Ok(head) if head <= before => Error::Unavailable {
                what: "no space left: compact and defragment etcd, then disarm its alarm".into(),
                source: Some(Box::new(fault)),
            },
            _ => fault.of_write(),
        }
    }

    /// The compares in etcd's form, and a read of each compared key; `None`: one cannot hold.
    async fn compares(
        &self,
        compares: &[Compare],
    ) -> Result<Option<(Vec<EtcdCompare>, Vec<RequestOp>)>, Error> {
        let (mut out, mut gets) = (Vec::with_capacity(compares.len()), Vec::new());
        for compare in compares {
            match compare {
                Compare::Absent(key) => out.push(created(key, 0)),
                Compare::At(key, at) => out.push(written(key, *at)),
                Compare::Unchanged { from, end, since } => {
                    match self.unchanged(from, end.as_deref(), *since).await? {
                        Some(unchanged) => out.extend(unchanged),
                        None => return Ok(None),
                    }
                }
                Compare::Lease(..) => unreachable!("it is of leases alone"),
            }
            if let Some(key) = compare.key() {
                let get = Request::Range(rows::one(key, Revision::ZERO));
                gets.push(RequestOp { request: Some(get) });
            }
        }
        Ok(Some((out, gets)))
    }

    /// The range is as it was: no key that lives was written since, and every key that lived then
    /// lives. etcd sees only keys that live, so those of then are compared one by one, and one that
    /// was created and deleted since goes unseen.
    async fn unchanged(
        &self,
        from: &str,
        end: Option<&str>,
        since: Revision,
    ) -> Result<Option<Vec<EtcdCompare>>, Error> {
        if end.is_some_and(|end| end <= from) {
            return Ok(Some(Vec::new()));
        }
        // To etcd zero is the newest. What was written at the first revision was not there at zero.
        let mut request = rows::range(from, end, since.max(Revision(1)));
        request.keys_only = true;
        request.limit = TXN_OPS_MAX as i64;
        let then = match self.client.read::<RangeResponse>(RANGE, &request).await {
            Ok(then) => then,
            Err(fault) if fault.is_compacted() => return Ok(None),
            // Nothing is written since a time to come, and by then perhaps something is.
            Err(fault) if fault.is_future() => RangeResponse::default(),
            Err(fault) => return Err(fault.of_read()),
        };
        if then.more {
            let what = format!(
                "a range of more than {TXN_OPS_MAX} keys cannot be compared in a transaction of etcd"
            );
            return Err(Error::Unavailable { what, source: None });
        }
        let (key, range_end) = rows::bounds(from, end);
        let none_newer = EtcdCompare {
            result: CompareResult::Less as i32,
            target: MOD,
            key,
            against: Some(Against::Mod(since.0 + 1)),
            range_end,
        };
        let lived = then.kvs.into_iter().filter(|kv| kv.mod_revision <= since.0);
        let as_then = lived.map(|kv| EtcdCompare {
            result: CompareResult::Equal as i32,
            target: MOD,
            key: kv.key,
            against: Some(Against::Mod(kv.mod_revision)),
            range_end: Bytes::new(),
        });
        Ok(Some(std::iter::once(none_newer).chain(as_then).collect()))
    }

    /// The rows of compares one of which cannot hold.
    async fn rows_of(&self, compares: &[Compare]) -> Result<Vec<Option<fp_store::Row>>, Error> {
        let at = self.head().await?;
        let mut found = Vec::with_capacity(compares.len());
        for compare in compares {
            found.push(match compare.key() {
                Some(key) => self.get(key, at).await?,
                None => None,
            });
        }
        Ok(found)
    }

    async fn request(&self, op: &Op) -> Result<Request, Error> {
        Ok(match op {
            Op::Put { key, value, life } => {
                let lease = match life {
                    Life::Forever => 0,
                    Life::Lease(id) => *id,
                    Life::Secs(secs) => {
                        // Nothing of the transaction itself is sent yet.
                        let lease = self.leases.of(&self.client, secs.get()).await;
                        lease.map_err(Fault::of_read)?
                    }
                };
                let (key, value) = (bytes(key), value.clone());
                Request::Put(PutRequest { key, value, lease, ..Default::default() })
            }
            Op::Delete { key } => {
                let key = bytes(key);
                Request::DeleteRange(DeleteRangeRequest { key, ..Default::default() })
            }
            Op::Grant { .. } | Op::Revoke { .. } => unreachable!("it is of leases alone"),
        })
    }
}

/// etcd knows one version of a key at a revision.
fn check_distinct(txn: &Txn) -> Result<(), Error> {
    let mut seen = BTreeSet::new();
    match txn.ops.iter().filter_map(Op::key).find(|key| !seen.insert(*key)) {
        None => Ok(()),
        Some(key) => {
            let what = format!("{key} is written twice in a transaction");
            Err(Error::Unavailable { what, source: None })
        }
    }
}

fn changed(response: &ResponseOp) -> bool {
    match &response.response {
        Some(Answer::DeleteRange(delete)) => delete.deleted > 0,
        _ => true,
    }
}

fn bytes(key: &Key) -> Bytes {
    Bytes::copy_from_slice(key.as_bytes())
}

fn created(key: &Key, at: i64) -> EtcdCompare {
    compare(key, CREATE, Against::Create(at))
}

/// To etcd a key that is absent has revision 0, which here no key has.
fn written(key: &Key, at: Revision) -> EtcdCompare {
    compare(key, MOD, Against::Mod(if at > Revision::ZERO { at.0 } else { -1 }))
}

fn compare(key: &Key, target: i32, against: Against) -> EtcdCompare {
    EtcdCompare {
        result: CompareResult::Equal as i32,
        target,
        key: bytes(key),
        against: Some(against),
        range_end: Bytes::new(),
    }
}

/// The server's limit is a setting that it does not tell (`--max-request-bytes`); its default is.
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
            what: "etcd refuses the transaction as too large".into(),
            source: None,
        },
    }
}

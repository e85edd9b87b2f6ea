//! Compacts etcd on request and, like Kubernetes, in the background. Also finds the current compact
//! revision.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use fp_base::Revision;
use fp_etcd::proto::{
    CompactionRequest, Compare, CompareOperand, CompareResult, HeaderOnly, OpResponse, PutRequest,
    RangeResponse, Request, RequestOp, TxnRequest, TxnResponse,
};
use fp_store::Error;
use tokio::time::sleep;

use crate::call_error::CallError;
use crate::client::{RANGE, TXN};
use crate::rows;
use crate::shared::Shared;

const COMPACT: &str = "/etcdserverpb.KV/Compact";
/// The key that Kubernetes uses to coordinate compaction. Its version is the round number, and its
/// value is the compact revision.
const COMPACT_KEY: &str = "compact_rev_key";
/// Our own key. Its value is the time of the last round in milliseconds since the epoch, so its
/// revision is the head at that time.
const MARK_KEY: &str = "compact_mark_ms";
/// The keys that coordinate compaction. They are not part of the store's data.
pub const COMPACTION_KEYS: [&str; 2] = [COMPACT_KEY, MARK_KEY];
/// A value of `Compare.target`.
const VERSION: i32 = 0;

impl Shared {
    pub(crate) async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        if at <= Revision::ZERO {
            return self.compacted().await;
        }
        let request = CompactionRequest { revision: at.0 };
        match self.client.call::<HeaderOnly>(COMPACT, &request).await {
            Ok(_) => {
                self.record_compacted(at);
                Ok(at)
            }
            Err(failure) if failure.is_compacted() => {
                self.record_compacted(at);
                self.compacted().await
            }
            Err(failure) if failure.is_future() => {
                Err(Error::Future { requested: at, newest: self.head().await? })
            }
            // Compaction is idempotent, so a lost response can be reported as a plain failure.
            Err(failure) => Err(failure.into_read_error()),
        }
    }

    fn record_compacted(&self, at: Revision) {
        let mut known = self.compacted.lock();
        *known = at.max(*known);
    }

    /// Returns the compact revision.
    ///
    /// etcd does not report it, so this searches for the oldest readable revision. The search
    /// starts at the previous result, so one read is usually enough. A compaction to revision 1,
    /// where etcd is still empty, does not affect reads. It only shows when another compaction is
    /// rejected, so a store that has not attempted one returns zero.
    pub(crate) async fn compacted(&self) -> Result<Revision, Error> {
        loop {
            let known = *self.compacted.lock();
            if self.is_readable(Revision(known.0.max(1))).await? {
                return Ok(known);
            }
            let (mut unreadable, mut readable) = (known.max(Revision(1)), self.head().await?);
            while readable.0 - unreadable.0 > 1 {
                let middle = Revision(unreadable.0 + (readable.0 - unreadable.0) / 2);
                match self.is_readable(middle).await? {
                    true => readable = middle,
                    false => unreadable = middle,
                }
            }
            self.record_compacted(readable);
        }
    }

    async fn is_readable(&self, at: Revision) -> Result<bool, Error> {
        let response = self.client.read::<RangeResponse>(RANGE, &rows::empty_read(at)).await;
        match response.and_then(|response| self.accept_header(response.header)) {
            Ok(_) => Ok(true),
            Err(failure) if failure.is_compacted() => Ok(false),
            Err(failure) if failure.is_future() => Ok(true),
            Err(failure) => Err(failure.into_read_error()),
        }
    }
}

/// The state carried from one round of background compaction to the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Round {
    /// The version of the key when it was last seen.
    number: i64,
    /// The head at that time. We compact to it if we win the next round.
    head: Revision,
}

/// Every `interval`, compacts to the head of the previous round. All servers on the same etcd,
/// including Kubernetes API servers, compete for each round. The one that updates [`COMPACT_KEY`]
/// wins.
pub(crate) async fn run(shared: Arc<Shared>, interval: Duration) {
    let mut round = Round::default();
    loop {
        if let Err(error) = advance_mark(&shared, interval, round == Round::default()).await {
            tracing::warn!(%error, "cannot compact etcd");
        }
        sleep(interval).await;
        match try_claim_round(&shared, round).await {
            Ok((next, compact_to)) => {
                round = next;
                let Some(at) = compact_to else { continue };
                match shared.compact(at).await {
                    Ok(at) => tracing::debug!(revision = at.0, "compacted etcd"),
                    Err(error) => tracing::warn!(%error, "cannot compact etcd"),
                }
            }
            Err(failure) => tracing::warn!(error = failure.to_string(), "cannot compact etcd"),
        }
    }
}

/// Renews the mark once it is an interval old. At startup, this also compacts to the old mark, so
/// that a server that never lives to see two rounds still compacts.
async fn advance_mark(shared: &Shared, interval: Duration, is_startup: bool) -> Result<(), Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let request = rows::single_key(MARK_KEY, Revision::ZERO);
    let found = shared.client.read::<RangeResponse>(RANGE, &request).await;
    if let Some(mark) = found.map_err(CallError::into_read_error)?.kvs.first() {
        let saved_ms = String::from_utf8_lossy(&mark.value).parse().unwrap_or(u64::MAX);
        match now.checked_sub(Duration::from_millis(saved_ms)) {
            Some(age) if age < interval => return Ok(()),
            Some(_) if is_startup => _ = shared.compact(Revision(mark.mod_revision)).await?,
            _ => {}
        }
    }
    let (key, value) =
        (Bytes::from_static(MARK_KEY.as_bytes()), now.as_millis().to_string().into());
    let put = Request::Put(PutRequest { key, value, ..Default::default() });
    let request =
        TxnRequest { success: vec![RequestOp { request: Some(put) }], ..Default::default() };
    shared.client.call::<TxnResponse>(TXN, &request).await.map_err(CallError::into_read_error)?;
    Ok(())
}

/// Tries to win this round. Returns the state for the next round, and the revision to compact to if
/// we won.
async fn try_claim_round(
    shared: &Shared,
    round: Round,
) -> Result<(Round, Option<Revision>), CallError> {
    let key = Bytes::from_static(COMPACT_KEY.as_bytes());
    let unchanged = Compare {
        result: CompareResult::Equal as i32,
        target: VERSION,
        key: key.clone(),
        operand: Some(CompareOperand::Version(round.number)),
        range_end: Bytes::new(),
    };
    let value = round.head.to_string().into();
    let put = Request::Put(PutRequest { key, value, ..Default::default() });
    let get = Request::Range(rows::single_key(COMPACT_KEY, Revision::ZERO));
    let request = TxnRequest {
        compare: vec![unchanged],
        success: vec![RequestOp { request: Some(put) }],
        failure: vec![RequestOp { request: Some(get) }],
    };
    let response: TxnResponse = shared.client.call(TXN, &request).await?;
    let head = shared.accept_header(response.header)?;
    Ok(decide(round, head, &response))
}

fn decide(round: Round, head: Revision, response: &TxnResponse) -> (Round, Option<Revision>) {
    if response.succeeded {
        let compact_to = (round.head > Revision::ZERO).then_some(round.head);
        return (Round { number: round.number + 1, head }, compact_to);
    }
    let version = |response: &OpResponse| match response {
        OpResponse::Range(range) => range.kvs.first().map(|kv| kv.version),
        _ => None,
    };
    let found = response.responses.first().and_then(|op| op.response.as_ref()).and_then(version);
    (Round { number: found.unwrap_or(0), head }, None)
}

#[cfg(test)]
mod tests {
    use fp_etcd::proto::{KeyValue, ResponseOp};

    use super::*;

    /// Simulates two peers that compete for the key, and checks the revision that each attempt
    /// compacts to.
    #[test]
    fn only_one_peer_compacts_per_round() {
        let mut version = 0;
        let mut rounds = [Round::default(); 2];
        let mut compactions = Vec::new();
        for (n, peer) in [0, 1, 0, 1, 0, 1, 1, 0].into_iter().enumerate() {
            let head = Revision(100 * (n as i64 + 1));
            let succeeded = rounds[peer].number == version;
            let mut response = TxnResponse { succeeded, ..Default::default() };
            if succeeded {
                version += 1;
            } else {
                let kvs = vec![KeyValue { version, ..Default::default() }];
                let range = OpResponse::Range(RangeResponse { kvs, ..Default::default() });
                response.responses = vec![ResponseOp { response: Some(range) }];
            }
            let (round, compact_to) = decide(rounds[peer], head, &response);
            rounds[peer] = round;
            compactions.push(compact_to.map(|at| at.0));
        }
        // Peer 0 wins every round until peer 1 gets there first.
        assert_eq!(compactions, [None, None, Some(100), None, Some(300), None, Some(600), None]);
    }
}

//! Compaction: what is asked for, where it stands, and in the background as Kubernetes does it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Revision;
use fp_etcd::proto::{
    Against, Answer, CompactionRequest, Compare, CompareResult, HeaderOnly, PutRequest,
    RangeResponse, Request, RequestOp, TxnRequest, TxnResponse,
};
use fp_store::Error;
use tokio::time::sleep;

use crate::client::{RANGE, TXN};
use crate::fault::Fault;
use crate::rows;
use crate::shared::Shared;

const COMPACT: &str = "/etcdserverpb.KV/Compact";
/// Kubernetes' key: its version is the number of the round, its value the revision compacted to.
const COMPACT_KEY: &str = "compact_rev_key";
/// `Compare.target`.
const VERSION: i32 = 0;

impl Shared {
    pub(crate) async fn compact(&self, at: Revision) -> Result<Revision, Error> {
        if at <= Revision::ZERO {
            return self.compacted().await;
        }
        let request = CompactionRequest { revision: at.0 };
        match self.client.call::<HeaderOnly>(COMPACT, &request).await {
            Ok(_) => {
                self.note_compacted(at);
                Ok(at)
            }
            Err(fault) if fault.is_compacted() => {
                self.note_compacted(at);
                self.compacted().await
            }
            Err(fault) if fault.is_future() => {
                Err(Error::Future { asked: at, newest: self.head().await? })
            }
            // To compact twice does no harm, so what is lost is no more than not done.
            Err(fault) => Err(fault.of_read()),
        }
    }

    fn note_compacted(&self, at: Revision) {
        let mut known = self.compacted.lock();
        *known = at.max(*known);
    }

    /// etcd does not tell its compact revision. It is the first at which a read is served: at or
    /// after the last that was found, so mostly one read tells. A compaction to revision 1, at
    /// which etcd is empty, is told by nothing but the refusal of another: who has asked for none
    /// says zero.
    pub(crate) async fn compacted(&self) -> Result<Revision, Error> {
        loop {
            let known = *self.compacted.lock();
            if self.is_served(Revision(known.0.max(1))).await? {
                return Ok(known);
            }
            let (mut refused, mut served) = (known.max(Revision(1)), self.head().await?);
            while served.0 - refused.0 > 1 {
                let middle = Revision(refused.0 + (served.0 - refused.0) / 2);
                match self.is_served(middle).await? {
                    true => served = middle,
                    false => refused = middle,
                }
            }
            self.note_compacted(served);
        }
    }

    async fn is_served(&self, at: Revision) -> Result<bool, Error> {
        let answer = self.client.read::<RangeResponse>(RANGE, &rows::nothing(at)).await;
        match answer.and_then(|answer| self.seen(answer.header)) {
            Ok(_) => Ok(true),
            Err(fault) if fault.is_compacted() => Ok(false),
            Err(fault) if fault.is_future() => Ok(true),
            Err(fault) => Err(fault.of_read()),
        }
    }
}

/// What a round of background compaction knows from the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Round {
    /// The version of the key when it was last seen.
    number: i64,
    /// The newest revision then: what is compacted to when the next round is ours.
    head: Revision,
}

/// Compacts every `interval` to where the store was a round before. Of those who do so on one
/// etcd, Kubernetes' API servers among them, one makes each round: the one that moves the key.
pub(crate) async fn run(shared: Arc<Shared>, interval: Duration) {
    let mut round = Round::default();
    loop {
        sleep(interval).await;
        match turn(&shared, round).await {
            Ok((next, compact_to)) => {
                round = next;
                let Some(at) = compact_to else { continue };
                match shared.compact(at).await {
                    Ok(at) => tracing::debug!(revision = at.0, "etcd is compacted"),
                    Err(error) => tracing::warn!(%error, "compact etcd"),
                }
            }
            Err(fault) => tracing::warn!(error = fault.to_string(), "compact etcd"),
        }
    }
}

/// Takes the round, if no other has: what is known after it, and what is to be compacted to.
async fn turn(shared: &Shared, round: Round) -> Result<(Round, Option<Revision>), Fault> {
    let key = Bytes::from_static(COMPACT_KEY.as_bytes());
    let unmoved = Compare {
        result: CompareResult::Equal as i32,
        target: VERSION,
        key: key.clone(),
        against: Some(Against::Version(round.number)),
        range_end: Bytes::new(),
    };
    let value = round.head.to_string().into();
    let put = Request::Put(PutRequest { key, value, ..Default::default() });
    let get = Request::Range(rows::one(COMPACT_KEY, Revision::ZERO));
    let request = TxnRequest {
        compare: vec![unmoved],
        success: vec![RequestOp { request: Some(put) }],
        failure: vec![RequestOp { request: Some(get) }],
    };
    let answer: TxnResponse = shared.client.call(TXN, &request).await?;
    let head = shared.seen(answer.header)?;
    Ok(decide(round, head, &answer))
}

fn decide(round: Round, head: Revision, answer: &TxnResponse) -> (Round, Option<Revision>) {
    if answer.succeeded {
        let compact_to = (round.head > Revision::ZERO).then_some(round.head);
        return (Round { number: round.number + 1, head }, compact_to);
    }
    let version = |answer: &Answer| match answer {
        Answer::Range(range) => range.kvs.first().map(|kv| kv.version),
        _ => None,
    };
    let found = answer.responses.first().and_then(|op| op.response.as_ref()).and_then(version);
    (Round { number: found.unwrap_or(0), head }, None)
}

#[cfg(test)]
mod tests {
    use fp_etcd::proto::{KeyValue, ResponseOp};

    use super::*;

    /// Two peers on one key, in the order of `turns`: what each compacts to.
    #[test]
    fn of_two_peers_one_makes_a_round() {
        let mut version = 0;
        let mut rounds = [Round::default(); 2];
        let mut done = Vec::new();
        for (n, peer) in [0, 1, 0, 1, 0, 1, 1, 0].into_iter().enumerate() {
            let head = Revision(100 * (n as i64 + 1));
            let succeeded = rounds[peer].number == version;
            let mut answer = TxnResponse { succeeded, ..Default::default() };
            if succeeded {
                version += 1;
            } else {
                let kvs = vec![KeyValue { version, ..Default::default() }];
                let range = Answer::Range(RangeResponse { kvs, ..Default::default() });
                answer.responses = vec![ResponseOp { response: Some(range) }];
            }
            let (round, compact_to) = decide(rounds[peer], head, &answer);
            rounds[peer] = round;
            done.push(compact_to.map(|at| at.0));
        }
        // Peer 0 goes first and keeps its rounds until peer 1 is quicker.
        assert_eq!(done, [None, None, Some(100), None, Some(300), None, Some(600), None]);
    }
}

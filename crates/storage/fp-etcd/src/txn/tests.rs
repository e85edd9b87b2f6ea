//! Tests the validation and isolation of transactions on the in-memory store.

use std::collections::BTreeSet;
use std::sync::Arc;

use fp_store::{Lifetime, MemoryStore};

use super::*;
use crate::proto::RangeRequest;

fn put(key: &str, value: &str) -> RequestOp {
    let (key, value) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
    RequestOp { request: Some(Request::Put(PutRequest { key, value, ..Default::default() })) }
}

fn delete_all(prev_kv: bool) -> RequestOp {
    let (key, range_end) = (Bytes::from("/q/"), Bytes::from("/q0"));
    let delete = DeleteRangeRequest { key, range_end, prev_kv };
    RequestOp { request: Some(Request::DeleteRange(delete)) }
}

fn list() -> RequestOp {
    let (key, range_end) = (Bytes::from("/q/"), Bytes::from("/q0"));
    let range = RangeRequest { key, range_end, ..Default::default() };
    RequestOp { request: Some(Request::Range(range)) }
}

async fn commit(store: &dyn Store, success: Vec<RequestOp>) -> TxnOutcome {
    let request = TxnRequest { success, ..Default::default() };
    run(store, &request).await.expect("commit the transaction")
}

/// Returns the keys in a response with their create and mod revisions.
fn keys(response: &OpResponse) -> Vec<(String, i64, i64)> {
    let kvs = match response {
        OpResponse::Range(range) => &range.kvs,
        OpResponse::DeleteRange(delete) => &delete.prev_kvs,
        OpResponse::Put(_) => return Vec::new(),
    };
    let summarize = |kv: &crate::proto::KeyValue| {
        let key = String::from_utf8(kv.key.to_vec()).expect("text");
        (key, kv.create_revision, kv.mod_revision)
    };
    kvs.iter().map(summarize).collect()
}

/// A range delete neither misses a concurrently created key nor reports it twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn ranges_have_no_phantoms() {
    const WRITERS: usize = 4;
    const EACH: usize = 100;
    let store: Arc<dyn Store> = MemoryStore::new();
    let writers = (0..WRITERS).map(|n| {
        let store = store.clone();
        tokio::spawn(async move {
            for i in 0..EACH {
                commit(&*store, vec![put(&format!("/q/{n}-{i}"), "x")]).await;
                tokio::task::yield_now().await;
            }
        })
    });
    let writers: Vec<_> = writers.collect();
    let (mut deleted, mut emptied_at) = (BTreeSet::new(), 0);
    while deleted.len() < WRITERS * EACH {
        // The list and the delete see the same snapshot.
        let outcome = commit(&*store, vec![list(), delete_all(true), list()]).await;
        assert_eq!(keys(&outcome.responses[0]), keys(&outcome.responses[1]));
        assert_eq!(keys(&outcome.responses[2]), []);
        for (key, created, _) in keys(&outcome.responses[1]) {
            assert!(created > emptied_at, "{key} survived an earlier range delete");
            assert!(deleted.insert(key.clone()), "{key} was deleted twice");
        }
        if !keys(&outcome.responses[1]).is_empty() {
            emptied_at = outcome.revision.0;
        }
        tokio::task::yield_now().await;
    }
    for writer in writers {
        writer.await.expect("join the writer");
    }
}

#[tokio::test]
async fn a_transaction_sees_its_own_writes() {
    let store: Arc<dyn Store> = MemoryStore::new();
    commit(&*store, vec![put("/q/old", "1")]).await;
    let outcome = commit(&*store, vec![put("/q/new", "1"), put("/q/old", "2"), list()]).await;
    let expected = [("/q/new".to_owned(), 2, 2), ("/q/old".to_owned(), 1, 3)];
    assert_eq!(keys(&outcome.responses[2]), expected);
    assert_eq!(outcome.revision, Revision(3));
    // A later read returns the same revisions.
    assert_eq!(keys(&commit(&*store, vec![list()]).await.responses[0]), expected);
}

#[tokio::test]
async fn rejects_invalid_transactions_before_writing() {
    let store: Arc<dyn Store> = MemoryStore::new();
    let nested = RequestOp { request: Some(Request::Txn(crate::proto::Empty {})) };
    let cases = [
        (
            vec![put("/a", "1"), nested],
            "a transaction within a transaction is not served by ferroplane store",
        ),
        (vec![put("/a", "1"), put("/a", "2")], "etcdserver: duplicate key given in txn request"),
        (
            vec![put("/q/a", "1"), delete_all(false)],
            "etcdserver: duplicate key given in txn request",
        ),
        (vec![put("/a", "1"), put("", "2")], "etcdserver: key is not provided"),
        (
            vec![put("/a", "1"), RequestOp { request: None }],
            "etcdserver: the transaction contains an empty operation",
        ),
        (
            (0..=OPS_MAX).map(|i| put(&format!("/{i}"), "1")).collect(),
            "etcdserver: too many operations in txn request",
        ),
    ];
    for (ops, message) in cases {
        for request in [
            TxnRequest { success: ops.clone(), ..Default::default() },
            // The branch that is not taken is checked too.
            TxnRequest {
                success: vec![put("/b", "1")],
                failure: ops.clone(),
                ..Default::default()
            },
        ] {
            let status = run(&*store, &request).await.err().expect("the request is rejected");
            assert_eq!(status.message, message);
        }
    }
    assert_eq!(store.head().await.expect("head"), Revision::ZERO);
}

#[test]
fn supports_only_exact_version_compares() {
    let row = |created, revision| Row {
        key: "/a".into(),
        value: Bytes::new(),
        revision: Revision(revision),
        created: Revision(created),
        lifetime: Lifetime::Forever,
    };
    let mut out = String::new();
    for result in
        [CompareResult::Equal, CompareResult::Greater, CompareResult::Less, CompareResult::NotEqual]
    {
        for requested in [0, 1, 2, 3] {
            let compare = Compare {
                result: result as i32,
                key: Bytes::from("/a"),
                operand: Some(CompareOperand::Version(requested)),
                ..Default::default()
            };
            let holds = |row: Option<Row>| row_holds(row.as_ref(), &compare);
            let known = check_exact(&compare).map(|()| {
                let all = [holds(None), holds(Some(row(1, 1))), holds(Some(row(1, 9)))];
                all.map(|holds| holds.expect("the compare target is valid"))
            });
            match known {
                Ok(holds) => out
                    .push_str(&format!("{result:?} {requested}: absent, once, more: {holds:?}\n")),
                Err(_) => out.push_str(&format!("{result:?} {requested}: not served\n")),
            }
        }
    }
    expect_test::expect![[r#"
        Equal 0: absent, once, more: [true, false, false]
        Equal 1: absent, once, more: [false, true, false]
        Equal 2: not served
        Equal 3: not served
        Greater 0: absent, once, more: [false, true, true]
        Greater 1: absent, once, more: [false, false, true]
        Greater 2: not served
        Greater 3: not served
        Less 0: absent, once, more: [false, false, false]
        Less 1: absent, once, more: [true, false, false]
        Less 2: absent, once, more: [true, true, false]
        Less 3: not served
        NotEqual 0: absent, once, more: [false, true, true]
        NotEqual 1: absent, once, more: [true, false, true]
        NotEqual 2: not served
        NotEqual 3: not served
    "#]]
    .assert_eq(&out);
}

/// The revision of a read is validated even if its range cannot match any key.
#[tokio::test]
async fn empty_range_read_validates_revision() {
    let store = MemoryStore::new();
    for value in ["1", "2", "3"] {
        commit(&*store, vec![put("/q/a", value)]).await;
    }
    let head = store.head().await.expect("head");
    store.compact(Revision(head.0 - 1)).await.expect("compact");
    let ranges = [("\0", ""), ("/q/b", "/q/a"), ("/q/a", ""), ("/q/", "/q0")];
    for (key, range_end) in ranges.map(|(key, end)| (Bytes::from(key), Bytes::from(end))) {
        let served = async |at: i64, count_only: bool| {
            let (key, range_end) = (key.clone(), range_end.clone());
            let request =
                RangeRequest { key, range_end, revision: at, count_only, ..Default::default() };
            match range::range(&mut TxnView::new(&*store, head), &request).await {
                Ok(_) => "served",
                Err(Error::Compacted { .. }) => "compacted",
                Err(Error::Future { .. }) => "future",
                Err(other) => panic!("{other}"),
            }
        };
        for count_only in [false, true] {
            let mut found = Vec::new();
            for at in [head.0 - 2, head.0 - 1, head.0, head.0 + 1, 0] {
                found.push(served(at, count_only).await);
            }
            let want = ["compacted", "served", "served", "future", "served"];
            assert_eq!(found, want, "{key:?} {range_end:?} count only: {count_only}");
        }
    }
}

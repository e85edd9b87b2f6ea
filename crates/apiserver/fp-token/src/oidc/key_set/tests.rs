//! Tests key sets against a simulated issuer and clock.

use std::sync::Mutex;

use futures_util::future::join_all;
use serde_json::json;
use tokio::time::sleep;

use super::*;

#[derive(Default)]
struct FakeIssuer {
    key_ids: Vec<&'static str>,
    hangs: bool,
    n_fetches: usize,
}

fn start(key_ids: &[&'static str]) -> (Arc<KeySet>, Arc<Mutex<FakeIssuer>>) {
    start_for(Owner::Operator, key_ids)
}

fn start_for(owner: Owner, key_ids: &[&'static str]) -> (Arc<KeySet>, Arc<Mutex<FakeIssuer>>) {
    let issuer = Arc::new(Mutex::new(FakeIssuer { key_ids: key_ids.into(), ..Default::default() }));
    let shared = issuer.clone();
    let fetch: Fetch = Arc::new(move |url, _| {
        let issuer = &mut *shared.lock().unwrap();
        let key = |id| json!({"kty": "RSA", "kid": id, "n": "AQAB", "e": "AQAB"});
        let body = if url == "discovery" {
            issuer.n_fetches += 1;
            json!({"issuer": "issuer", "jwks_uri": "keys"})
        } else {
            json!({"keys": issuer.key_ids.iter().map(key).collect::<Vec<_>>()})
        };
        let delay = Duration::from_millis(if issuer.hangs { 3_600_000 } else { 10 });
        Box::pin(async move {
            sleep(delay).await;
            Ok(Document { body: body.to_string().into(), max_age: None })
        })
    });
    let endpoint = Endpoint {
        issuer: "issuer".into(),
        discovery_url: "discovery".into(),
        ca_bundle: [].into(),
    };
    (KeySet::new(endpoint, owner, fetch), issuer)
}

async fn find(keys: &Arc<KeySet>, id: &str) -> Option<Arc<PublicKey>> {
    let search = |keys: Keys| std::future::ready(keys.iter().find(|key| key.id == id).cloned());
    keys.find_signer(search).await.ok()
}

#[tokio::test(start_paused = true)]
async fn finds_a_new_key_during_a_flood_of_forged_tokens() {
    let (keys, issuer) = start(&["old"]);
    assert_eq!(issuer.lock().unwrap().n_fetches, 0);
    let forge = async |n: u64| {
        sleep(Duration::from_millis(5 * n)).await;
        assert!(find(&keys, "forged").await.is_none());
    };
    let rotate = async {
        // A fetch is under way at this moment, and misses the new key.
        sleep(Duration::from_millis(1015)).await;
        issuer.lock().unwrap().key_ids.push("new");
        assert!(find(&keys, "new").await.is_some());
    };
    tokio::join!(join_all((0..1000).map(forge)), rotate);
    assert_eq!(issuer.lock().unwrap().n_fetches, 6);
}

#[tokio::test(start_paused = true)]
async fn keeps_keys_through_an_outage_but_drops_withdrawn_ones() {
    let (keys, issuer) = start(&["old"]);
    let login = keys.login(User::default(), find(&keys, "old").await.unwrap(), i64::MAX);
    issuer.lock().unwrap().hangs = true;
    for wait_max in [EXPIRED_WAIT, Duration::ZERO] {
        sleep(LIFETIME_MAX).await;
        let started = Instant::now();
        assert!(find(&keys, "old").await.is_some() && started.elapsed() <= wait_max);
    }
    assert_eq!(keys.error().as_deref(), Some("no response within 5s"));
    assert!(find(&keys, "unknown").await.is_none() && !login.is_revoked());

    *issuer.lock().unwrap() = FakeIssuer { key_ids: vec!["new"], ..Default::default() };
    assert!(find(&keys, "new").await.is_some());
    assert!(login.is_revoked() && keys.error().is_none());
}

#[tokio::test(start_paused = true)]
async fn dead_issuer_does_not_delay_a_healthy_one() {
    let [fetches, retries] = [(); 2].map(|()| Arc::new(Semaphore::new(1)));
    let owner = || Owner::Workspace {
        cluster: ClusterName::parse("one").unwrap(),
        fetches: fetches.clone(),
        retries: retries.clone(),
    };
    let ((dead, issuer), (healthy, _)) = (start_for(owner(), &[]), start_for(owner(), &["key"]));
    issuer.lock().unwrap().hangs = true;
    assert!(find(&dead, "key").await.is_none());
    let log_in = async {
        sleep(FETCH_INTERVAL_MIN).await;
        timeout(FETCH_INTERVAL_MIN, find(&healthy, "key")).await
    };
    let (_, key) = tokio::join!(find(&dead, "key"), log_in);
    let login = healthy.login(User::default(), key.unwrap().unwrap(), i64::MAX);
    drop(healthy);
    assert!(!login.is_revoked(), "eviction revokes nothing");
}

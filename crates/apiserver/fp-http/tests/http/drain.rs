//! Graceful shutdown as seen by clients.

use fp_auth::fixed::StaticTokens;
use fp_http::Server;

use super::*;
use crate::watches::{format_event, read_events};

async fn open_watch(env: &TestEnv, query: &str) -> Body {
    let target = format!("GET {LAMPS}?watch=1{query}\nas: alice");
    let response = env.server.clone().handle(parse(&target), peer(ClientCert::None)).await;
    assert_eq!(response.status().as_u16(), 200);
    response.into_body()
}

/// Returns the remaining events of a watch and its end time in milliseconds since `start`.
async fn read_to_end(mut body: Body, start: tokio::time::Instant) -> (Vec<Value>, u128) {
    let got = read_events(&mut body, usize::MAX).await;
    (got, start.elapsed().as_millis())
}

#[tokio::test(start_paused = true)]
async fn watch_delivers_events_and_bookmark_before_closing() {
    let env = start_env().await;
    let start = tokio::time::Instant::now();
    let mut bookmarked = open_watch(&env, "&allowWatchBookmarks=true").await;
    read_events(&mut bookmarked, 1).await;
    let plain = open_watch(&env, "").await;
    env.server.end_watches(Duration::ZERO);
    // Watches deliver events until they close, and new watches stay open for one second.
    env.create("desk", 40).await;
    let (bookmarked, plain) =
        (read_to_end(bookmarked, start).await, read_to_end(plain, start).await);
    let lines = |got: &[Value]| got.iter().map(format_event).collect::<Vec<_>>();
    assert_eq!(lines(&bookmarked.0), ["ADDED Lamp desk", "BOOKMARK Lamp -"]);
    let revision = |n: usize| &bookmarked.0[n]["object"]["metadata"]["resourceVersion"];
    assert_eq!(revision(1), revision(0), "the bookmark must not be ahead of the last event");
    assert_eq!(lines(&plain.0), ["ADDED Lamp desk"]);
    assert!(
        (1000..1020).contains(&bookmarked.1) && bookmarked.1.abs_diff(plain.1) < 20,
        "{bookmarked:?}"
    );
    let late = open_watch(&env, "").await;
    assert_eq!(read_to_end(late, start).await.1.abs_diff(bookmarked.1), 1000);
}

#[tokio::test(start_paused = true)]
async fn watches_close_gradually() {
    const WATCHES: usize = 300;
    let env = start_env().await;
    let mut watches = Vec::new();
    for _ in 0..WATCHES {
        watches.push(open_watch(&env, "").await);
    }
    tokio::time::advance(Duration::from_secs(5)).await;
    let start = tokio::time::Instant::now();
    // At least 200 watches are closed per second, however long the grace period is.
    env.server.end_watches(Duration::from_secs(20));
    let ended = watches.into_iter().map(|body| read_to_end(body, start));
    let ended = futures_util::future::join_all(ended).await;
    let within = |ms: std::ops::Range<u128>| ended.iter().filter(|e| ms.contains(&e.1)).count();
    for third in [0..500, 500..1000, 1000..1502] {
        let n = within(third.clone());
        assert!(n > WATCHES / 6, "{third:?}: {n}");
    }
    assert_eq!(within(0..1502), WATCHES);
}

#[tokio::test]
async fn rejects_late_requests_with_retry_after() {
    let env = start_env().await;
    let request = format!("GET {LAMPS}\nas: alice\naudit-id: mine");
    assert_eq!(env.send(&request).await.code, 200);
    env.server.begin_drain();
    assert_eq!(env.send(&request).await.code, 200);
    env.server.reject_new_requests();
    let got = env.send(&request).await;
    let headers = got.headers.iter().map(|(k, v)| format!("{k}: {}\n", v.to_str().unwrap()));
    let mut headers: Vec<String> = headers.collect();
    headers.sort();
    expect![[r#"
        429
        audit-id: mine
        connection: close
        content-type: text/plain; charset=utf-8
        retry-after: 5
        x-content-type-options: nosniff
        The apiserver is shutting down, please try again later.
    "#]]
    .assert_eq(&format!(
        "{}\n{}{}",
        got.code,
        headers.concat(),
        String::from_utf8_lossy(&got.body)
    ));
    assert_eq!(env.send("GET /readyz").await.code, 500);
    assert_eq!(env.send("GET /livez").await.code, 200);
    assert_eq!(env.send(&format!("{request}\nuser-agent: kube-apiserver/v1.36.0")).await.code, 200);
}

#[tokio::test(start_paused = true)]
async fn becomes_idle_after_last_watch_closes() {
    let env = start_env().await;
    let becomes_idle = async |ms| {
        tokio::time::timeout(Duration::from_millis(ms), env.server.wait_until_idle()).await.is_ok()
    };
    assert!(becomes_idle(1).await);
    let watch = open_watch(&env, "").await;
    assert!(!becomes_idle(10_000).await);
    drop(watch);
    assert!(becomes_idle(20).await);
}

#[tokio::test]
async fn goaway_chance_only_affects_http2() {
    let env = start_env().await;
    let gets_close_header = async |server: &Arc<Server>, version| {
        let mut request = parse("GET /livez");
        *request.version_mut() = version;
        let response = server.clone().handle(request, peer(ClientCert::None)).await;
        response.headers().get("connection").is_some_and(|v| v == "close")
    };
    assert!(!gets_close_header(&env.server, http::Version::HTTP_2).await);
    let anonymous_only = Arc::new(StaticTokens::from_iter([]));
    let server = build_server(&env.surface, anonymous_only, 1.0);
    assert!(gets_close_header(&server, http::Version::HTTP_2).await);
    assert!(!gets_close_header(&server, http::Version::HTTP_11).await);
}

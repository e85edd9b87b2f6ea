//! Watches.

use super::*;

/// Reads from a watch until it has returned `n` events or ended.
pub async fn read_events(body: &mut Body, n: usize) -> Vec<Value> {
    let mut out: Vec<Value> = Vec::new();
    while out.len() < n {
        let Some(frame) = body.frame().await else { break };
        let data = frame.unwrap().into_data().unwrap();
        out.extend(
            data.split(|b| *b == b'\n')
                .filter(|l| !l.is_empty())
                .map(|l| serde_json::from_slice(l).unwrap()),
        );
    }
    out
}

pub fn format_event(event: &Value) -> String {
    let object = &event["object"];
    let text = |v: &Value| v.as_str().unwrap_or("-").to_owned();
    format!(
        "{} {} {}",
        text(&event["type"]),
        text(&object["kind"]),
        text(&object["metadata"]["name"])
    )
}

#[tokio::test]
async fn watch_streams_until_shutdown() {
    let env = start_env().await;
    env.create("desk", 40).await;
    let target = format!("GET {LAMPS}?watch=1&allowWatchBookmarks=true\nas: alice");
    let response = env.server.clone().handle(parse(&target), peer(ClientCert::None)).await;
    assert_eq!(response.status().as_u16(), 200);
    let mut body = response.into_body();
    let mut got = read_events(&mut body, 2).await;
    env.create("wall", 60).await;
    got.extend(read_events(&mut body, 1).await);
    let before = env.send("GET /metrics\nas: admin").await.summary();
    assert!(before.contains("apiserver_longrunning_requests 1\n"));
    env.server.end_watches(Duration::ZERO);
    got.extend(read_events(&mut body, usize::MAX).await);
    let lines: Vec<String> = got.iter().map(format_event).collect();
    assert_eq!(lines, ["ADDED Lamp desk", "BOOKMARK Lamp -", "ADDED Lamp wall", "BOOKMARK Lamp -"]);
    let metadata = |n: usize| &got[n]["object"]["metadata"];
    assert_eq!(metadata(1)["annotations"]["k8s.io/initial-events-end"], "true");
    assert_eq!(metadata(3)["resourceVersion"], metadata(2)["resourceVersion"]);
    drop(body);
    assert!(
        env.send("GET /metrics\nas: admin")
            .await
            .summary()
            .contains("apiserver_longrunning_requests 0\n")
    );
    let ready = env.send("GET /readyz").await;
    assert!(ready.code == 500 && ready.body.starts_with(b"[+]ping ok\n[-]shutdown failed"));
    assert_eq!(env.send("GET /livez").await.code, 200);
}

#[tokio::test(start_paused = true)]
async fn watches_do_not_count_against_request_limit() {
    let env = start_env().await;
    let mut open = Vec::new();
    // This exceeds the per-user limit on in-flight requests.
    for _ in 0..1_100 {
        let watch = parse(&format!("GET {LAMPS}?watch=1\nas: alice"));
        let response = env.server.clone().handle(watch, peer(ClientCert::None)).await;
        assert_eq!(response.status(), 200);
        open.push(response);
    }
    assert_eq!(env.send(&format!("GET {LAMPS}\nas: alice")).await.code, 200);
}

#[tokio::test]
async fn a_watch_ends_with_its_cluster() {
    let env = start_env().await;
    let target = format!("GET {LAMPS}?watch=1\nas: alice");
    let response = env.server.clone().handle(parse(&target), peer(ClientCert::None)).await;
    env.cluster_deleted.send_replace(true);
    assert_eq!(read_events(&mut response.into_body(), usize::MAX).await.len(), 0);
}

#[tokio::test]
async fn metadata_and_tables_in_a_watch() {
    let env = start_env().await;
    env.create("desk", 40).await;
    let open = async |representation: &str| {
        let accept = format!("application/json;as={representation};g=meta.k8s.io;v=v1");
        let target = format!("GET {LAMPS}?watch=1\nas: alice\naccept: {accept}");
        let response = env.server.clone().handle(parse(&target), peer(ClientCert::None)).await;
        assert_eq!(response.status().as_u16(), 200);
        response.into_body()
    };
    let got = read_events(&mut open("PartialObjectMetadata").await, 1).await;
    assert_eq!(format_event(&got[0]), "ADDED PartialObjectMetadata desk");
    let mut body = open("Table").await;
    let got = read_events(&mut body, 1).await;
    assert_eq!(got[0]["object"]["kind"], "Table");
    assert_eq!(got[0]["object"]["rows"][0]["cells"], json!(["desk", 40]));
    assert_eq!(got[0]["object"]["columnDefinitions"][1]["name"], "Watts");
    env.create("wall", 60).await;
    let got = read_events(&mut body, 1).await;
    assert_eq!(got[0]["object"]["columnDefinitions"], Value::Null);
}

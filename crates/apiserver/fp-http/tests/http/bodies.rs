//! Request bodies, deadlines and media types.

use http_body_util::StreamBody;

use super::*;

#[tokio::test]
async fn bodies_are_limited() {
    let env = start_env().await;
    let send = async |size_hint: bool, len: usize| {
        let head = parse(&format!("POST {LAMPS}\nas: alice\ncontent-type: application/json"));
        let (head, _) = head.into_parts();
        let response = if size_hint {
            let body = Full::new(Bytes::from(vec![b' '; len]));
            env.server.clone().handle(Request::from_parts(head, body), peer(ClientCert::None)).await
        } else {
            // Chunked: the length is not known in advance.
            let chunk = Bytes::from(vec![b' '; 64 << 10]);
            let frames = (0..len / chunk.len())
                .map(move |_| Ok::<_, std::io::Error>(http_body::Frame::data(chunk.clone())));
            let body = StreamBody::new(futures_util::stream::iter(frames));
            env.server.clone().handle(Request::from_parts(head, body), peer(ClientCert::None)).await
        };
        response.status().as_u16()
    };
    assert_eq!(send(true, 3 << 20).await, 400, "whitespace is not valid JSON");
    assert_eq!(send(true, (3 << 20) + 1).await, 413);
    assert_eq!(send(false, 2 << 20).await, 400);
    assert_eq!(send(false, 4 << 20).await, 413);
    assert_eq!(send(false, 64 << 30).await, 413, "an endless body");
}

#[tokio::test(start_paused = true)]
async fn stalled_body_times_out() {
    let env = start_env().await;
    let (head, _) =
        parse(&format!("POST {LAMPS}\nas: alice\ncontent-type: application/json")).into_parts();
    let never = futures_util::stream::pending::<Result<http_body::Frame<Bytes>, std::io::Error>>();
    let request = Request::from_parts(head, StreamBody::new(never));
    let response = env.server.clone().handle(request, peer(ClientCert::None)).await;
    assert_eq!(response.status().as_u16(), 504);
}

#[tokio::test]
async fn rejects_invalid_timeout_before_authentication() {
    let env = start_env().await;
    let check = async |request: &str, want: Expect| env.check(request, want).await;
    let expected = "400 [BadRequest] invalid timeout specified in the request URL - time: missing unit in duration \"5\"";
    for request in [
        format!("GET {LAMPS}?timeout=5\nas: alice"),
        format!("GET {LAMPS}?timeout=5"),
        "GET /version?timeout=5\nas: alice".to_owned(),
        "GET /api?timeout=5\nas: alice".to_owned(),
    ] {
        assert_eq!(env.send(&request).await.summary(), expected, "{request}");
    }
    check(&format!("GET {LAMPS}?timeout=0s\nas: alice"), expect!["200 LampList"]).await;
    check(&format!("GET {LAMPS}?timeout=-5s\nas: alice"), expect!["200 LampList"]).await;
}

#[tokio::test]
async fn negotiates_media_types() {
    let env = start_env().await;
    env.create("desk", 40).await;
    let check = async |request: &str, want: Expect| env.check(request, want).await;
    check(&format!("GET {LAMPS}\nas: alice\naccept: image/png"), expect!["406 [NotAcceptable] only the following media types are accepted: application/json, application/yaml, application/vnd.kubernetes.protobuf"]).await;
    check(&format!("GET {LAMPS}\nas: carol\naccept: image/png"), expect![[r#"403 [Forbidden] lamps.home.example.dev is forbidden: User "carol" cannot list resource "lamps" in API group "home.example.dev" at the cluster scope: access denied"#]]).await;
    check(
        &format!(
            "GET {LAMPS}\nas: alice\naccept: application/vnd.kubernetes.protobuf, application/json"
        ),
        expect!["200 LampList"],
    )
    .await;
    check(&format!("GET {LAMPS}/desk\nas: alice\naccept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"), expect!["200 PartialObjectMetadata"]).await;
    check(&format!("GET {LAMPS}\nas: alice\naccept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"), expect!["200 PartialObjectMetadataList"]).await;
    check(&format!("POST {LAMPS}\nas: alice\ncontent-type: text/xml\n\n<a/>"), expect!["415 [UnsupportedMediaType] the body of the request was in an unknown format - accepted media types include: application/json, application/yaml, application/vnd.kubernetes.protobuf"]).await;
    let got = env
        .send(&format!(
            "POST {LAMPS}\nas: alice\ncontent-type: application/vnd.kubernetes.protobuf\n\nk8s"
        ))
        .await;
    assert_eq!(got.code, 415, "protobuf of a custom resource: {}", got.summary());
    let got = env.send(&format!("PATCH {LAMPS}/desk\nas: alice\ncontent-type: application/strategic-merge-patch+json\n\n{{}}")).await;
    assert_eq!(got.code, 415, "strategic merge patch of a custom resource: {}", got.summary());
    let got = env.send(&format!("POST {LAMPS}\nas: alice\ncontent-type: application/json\ncontent-encoding: gzip\n\n\x1f")).await;
    assert_eq!(got.code, 400, "compressed bodies are not inflated");
    let got = env
        .send(&format!("GET {LAMPS}\nas: alice\naccept: application/vnd.kubernetes.protobuf"))
        .await;
    assert_eq!(got.code, 406);
    assert_eq!(&got.body[..4], b"k8s\0", "a protobuf-only client gets protobuf errors");
}

#[tokio::test]
async fn error_response_includes_warnings() {
    let env = start_env().await;
    let head = format!("POST {LAMPS}\nas: alice\ncontent-type: application/json");
    let body = json!({"apiVersion": "home.example.dev/v1", "kind": "Lamp",
        "metadata": {"name": "B"}, "spec": {"watts": 40}, "shade": "round"});
    let got = env.send(&format!("{head}\n\n{body}")).await;
    assert_eq!(
        (got.code, &got.headers["warning"]),
        (422, &"299 - \"unknown field \\\"shade\\\"\"".parse().unwrap())
    );
}

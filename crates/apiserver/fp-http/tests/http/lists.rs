//! Lists and tables.

use fp_object::proto::wire::Reader;

use super::*;

#[tokio::test]
async fn list_items_match_stored_objects() {
    let env = start_env().await;
    env.create("desk", 40).await;
    env.create("wall", 60).await;
    let got = env.send(&format!("GET {LAMPS}\nas: alice")).await;
    let list = got.json();
    assert!(got.body.starts_with(b"{\"kind\":\"LampList\",\"apiVersion\":\"home.example.dev/v1\",\"metadata\":{\"resourceVersion\":\""));
    let names: Vec<&str> = list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|i| i["metadata"]["name"].as_str().unwrap())
        .collect();
    assert_eq!(names, ["desk", "wall"]);
    assert_eq!(list["items"][0]["kind"], "Lamp");
    let one = env.send(&format!("GET {LAMPS}/wall\nas: alice")).await.json();
    assert_eq!(one, list["items"][1]);
    assert_eq!(got.headers["cache-control"], "no-cache, private");
    assert_eq!(got.headers["content-type"], "application/json");
}

#[tokio::test]
async fn builtin_list_items_omit_kind_and_api_version() {
    let leases = fp_builtin::resource("coordination.k8s.io", "leases").unwrap();
    let env = start_env_with(vec![leases.clone()]).await;
    let path = "/clusters/root:acme/apis/coordination.k8s.io/v1/namespaces/default/leases";
    let body = json!({"metadata": {"name": "l"}, "spec": {"holderIdentity": "me"}});
    let created = env.send(&format!("POST {path}\nas: alice\n\n{body}")).await;
    assert_eq!(created.summary(), "201 Lease");
    let mut one = created.json();
    for media in ["json", "yaml"] {
        let list = env.send(&format!("GET {path}\nas: alice\naccept: application/{media}")).await;
        let list = fp_object::yaml::decode_value(&list.body).unwrap().0;
        one.as_object_mut().unwrap().retain(|key, _| key != "kind" && key != "apiVersion");
        assert_eq!((&list["kind"], &list["items"][0]), (&json!("LeaseList"), &one), "{media}");
    }
}

#[tokio::test]
async fn reviews_do_not_support_tables() {
    let review = fp_builtin::resource("authorization.k8s.io", "selfsubjectrulesreviews").unwrap();
    let env = start_env_with(vec![review.clone()]).await;
    let path = "/clusters/root:acme/apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
    let table = "application/json;as=Table;g=meta.k8s.io;v=v1";
    let send = async |accept: &str, want: Expect| {
        let body = json!({"spec": {"namespace": "default"}});
        env.check(&format!("POST {path}\nas: alice\naccept: {accept}\n\n{body}"), want).await;
    };
    send(table, expect!["406 [NotAcceptable] only the following media types are accepted: application/json, application/yaml, application/vnd.kubernetes.protobuf"]).await;
    send(&format!("{table},application/json"), expect!["201 SelfSubjectRulesReview"]).await;
}

#[tokio::test]
async fn compresses_large_lists_on_request() {
    let env = start_env().await;
    for n in 0..600 {
        assert_eq!(env.create(&format!("lamp-{n}"), n).await.code, 201);
    }
    let plain = env.send(&format!("GET {LAMPS}\nas: alice")).await;
    let compressed = env.send(&format!("GET {LAMPS}\nas: alice\naccept-encoding: gzip")).await;
    assert!(!plain.headers.contains_key("content-encoding"));
    assert_eq!(compressed.headers["content-encoding"], "gzip");
    let mut inflated = Vec::new();
    std::io::Read::read_to_end(&mut flate2::read::GzDecoder::new(&*compressed.body), &mut inflated)
        .unwrap();
    assert_eq!(inflated, plain.body);
    let small = env.send(&format!("GET {LAMPS}/lamp-1\nas: alice\naccept-encoding: gzip")).await;
    assert!(!small.headers.contains_key("content-encoding"));
}

#[tokio::test]
async fn table_honours_include_object() {
    let env = start_env().await;
    env.create("desk", 40).await;
    let send = async |query: &str| {
        let target = format!(
            "GET {LAMPS}{query}\nas: alice\naccept: application/json;as=Table;g=meta.k8s.io;v=v1"
        );
        env.send(&target).await.json()
    };
    let table = send("").await;
    assert_eq!(table["kind"], "Table");
    assert_eq!(table["rows"][0]["object"]["kind"], "PartialObjectMetadata");
    assert_eq!(table["rows"][0]["object"]["metadata"]["name"], "desk");
    assert_eq!(send("?includeObject=Object").await["rows"][0]["object"]["spec"]["watts"], 40);
    assert_eq!(send("?includeObject=None").await["rows"][0]["object"], Value::Null);
    assert_eq!(send("/desk").await["rows"].as_array().unwrap().len(), 1);
    assert_eq!(send("?includeObject=Half").await["code"], 400);
}

/// Creates enough 10 kB Leases that a list of them has to be streamed.
async fn large_leases() -> TestEnv {
    let leases = fp_builtin::resource("coordination.k8s.io", "leases").unwrap();
    let env = start_env_with(vec![leases.clone()]).await;
    for n in 0..900 {
        let body = json!({"metadata": {"name": format!("l{n}"), "labels": {"part": format!("p{}", n / 90)},
            "annotations": {"note": "x".repeat(10_000)}}});
        let created = env.send(&format!("POST {LEASES}\nas: alice\n\n{body}")).await;
        assert_eq!(created.code, 201, "{}", created.summary());
    }
    env
}

const LEASES: &str = "/clusters/root:acme/apis/coordination.k8s.io/v1/namespaces/default/leases";

#[tokio::test]
async fn streamed_list_matches_buffered_lists() {
    let env = large_leases().await;
    let meta = "g=meta.k8s.io;v=v1";
    let table = format!("application/json;as=Table;{meta}");
    let partial = format!("application/json;as=PartialObjectMetadataList;{meta}");
    for accept in [
        "application/json",
        "application/yaml",
        "application/vnd.kubernetes.protobuf",
        &table,
        &partial,
    ] {
        let list = async |query: &str| {
            let got = env.send(&format!("GET {LEASES}{query}\nas: alice\naccept: {accept}")).await;
            assert_eq!(got.code, 200, "{accept}: {}", got.summary());
            items(&got.body)
        };
        let all = list("").await;
        let mut parts = Vec::new();
        for part in 0..10 {
            parts.extend(list(&format!("?labelSelector=part%3Dp{part}")).await);
        }
        parts.sort();
        let mut sorted = all.clone();
        sorted.sort();
        assert_eq!(all.len(), 900, "{accept}");
        assert!(sorted == parts, "{accept}: the items differ");
    }
}

/// A slowly read list does not pin old objects in memory, but still shows a consistent revision.
#[tokio::test]
async fn slow_lists_show_one_revision() {
    let env = large_leases().await;
    let list = parse(&format!("GET {LEASES}\nas: alice"));
    let mut body = env.server.clone().handle(list, peer(ClientCert::None)).await.into_body();
    let mut received = body.frame().await.unwrap().unwrap().into_data().unwrap().to_vec();
    let patch = json!({"metadata": {"annotations": {"note": "y".repeat(200_000)}}});
    let patch = format!(
        "PATCH {LEASES}/l99\nas: alice\ncontent-type: application/merge-patch+json\n\n{patch}"
    );
    // Write enough to overflow the informer's ring.
    for n in 0..100 {
        let changed = env.send(&patch.replace("yyy", &format!("{n:03}"))).await;
        assert_eq!(changed.code, 200, "{}", changed.summary());
    }
    received.extend(body.collect().await.unwrap().to_bytes());
    let list: Value = serde_json::from_slice(&received).unwrap();
    let items = list["items"].as_array().unwrap();
    let changed = items.iter().find(|item| item["metadata"]["name"] == "l99").unwrap();
    assert_eq!(
        (items.len(), &changed["metadata"]["annotations"]["note"]),
        (900, &json!("x".repeat(10_000)))
    );
}

/// Decodes a list in any format and returns its items as strings.
fn items(list: &[u8]) -> Vec<String> {
    if let Ok(unknown) = fp_object::proto::unwrap(list) {
        let mut fields = Reader::new(unknown.raw);
        let mut items = Vec::new();
        while let Some((tag, value)) = fields.next_field().unwrap() {
            if tag == 2 {
                items.push(format!("{value:?}"));
            }
        }
        return items;
    }
    let list = fp_object::yaml::decode_value(list).unwrap().0;
    if let Some(rows) = list["rows"].as_array() {
        // Skip the cells, because they contain the age, which changes.
        return rows.iter().map(|row| row["object"].to_string()).collect();
    }
    list["items"].as_array().expect("a list").iter().map(Value::to_string).collect()
}

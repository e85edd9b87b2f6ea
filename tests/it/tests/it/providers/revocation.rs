//! Tests revoking, narrowing and restoring permission claims.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use serde_json::json;

use super::fixture::{BINDINGS, CONFIG_MAPS, Fixture, claim, config_map, config_maps_of};

#[test]
fn revocation_ends_a_thousand_watches_without_a_leak() {
    let mut limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    limit.current = limit.maximum;
    rustix::process::setrlimit(rustix::process::Resource::Nofile, limit)
        .expect("raise the limit on open files");
    let f = Fixture::start(json!([claim("configmaps")]));
    let shops: Vec<_> =
        (0..100).map(|i| f.consumer(&format!("shop-{i}"), config_maps_of("a", &["*"]))).collect();
    let revision = f.revision();
    let watches: Vec<_> = shops
        .iter()
        .flat_map(|shop| [shop; 10])
        .map(|shop| f.watch_from(shop, CONFIG_MAPS, &revision))
        .collect();
    for (i, shop) in shops.iter().enumerate() {
        match i % 4 {
            0 => f.set_claims(shop, json!([])),
            1 => f.set_claims(shop, config_maps_of("b", &["*"])),
            2 => f.set_claims(shop, config_maps_of("a", &["create"])),
            _ => {
                f.delete(shop, &format!("{BINDINGS}/lamps"));
                f.server.wait_until("the binding to be gone", || {
                    (f.read(shop, BINDINGS).code == 403).then_some(())
                });
            }
        }
        f.create(shop, CONFIG_MAPS, config_map("later", json!({"app": "a"})));
        assert!(matches!(f.read(shop, &format!("{CONFIG_MAPS}/later")).code, 403 | 404));
    }
    let revoked = Instant::now();
    assert_eq!(watches.into_iter().flatten().next(), None);
    // `make providers` measures the actual time.
    assert!(revoked.elapsed() < Duration::from_secs(5));
    assert!(f.names("*", CONFIG_MAPS).is_empty());
}

#[test]
fn a_resumed_watch_drops_revoked_objects_and_regains_restored_ones() {
    let f = Fixture::start(json!([claim("configmaps")]));
    let shop = f.consumer("shop", config_maps_of("a", &["*"]));
    f.create(&shop, CONFIG_MAPS, config_map("shared", json!({"app": "a"})));
    let revision = f.revision();
    let mut events = f.watch("*", CONFIG_MAPS);
    f.set_claims(&shop, json!([]));
    assert!(f.names("*", CONFIG_MAPS).is_empty());
    assert!(events.all(|event| event["type"] == "DELETED" && event["object"]["data"].is_null()));

    let mut events = f.watch_from("*", CONFIG_MAPS, &revision);
    let gone = events.expect("DELETED", "shared");
    assert_eq!(gone["metadata"]["annotations"], json!({"kcp.io/cluster": shop}));
    assert!(gone["data"].is_null() && gone["metadata"]["labels"].is_null(), "{gone}");
    f.set_claims(&shop, config_maps_of("a", &["*"]));
    assert_eq!(events.expect("ADDED", "shared")["data"]["key"], "value");
}

#[test]
fn a_claim_without_watch_reveals_no_names_until_it_gains_the_verb() {
    let f = Fixture::start(json!([claim("configmaps")]));
    let [first, second] =
        ["first", "second"].map(|name| f.consumer(name, config_maps_of("a", &["create"])));
    let revision = f.revision();
    f.create(&first, CONFIG_MAPS, config_map("private", json!({"app": "a"})));
    f.set_claims(&first, json!([]));
    f.delete(&first, &format!("{CONFIG_MAPS}/private"));
    f.create(&second, CONFIG_MAPS, config_map("shared", json!({"app": "a"})));

    f.create(&second, CONFIG_MAPS, config_map("old", json!({"app": "a"})));
    f.delete(&second, &format!("{CONFIG_MAPS}/old"));

    let mut events = f.watch("*", CONFIG_MAPS);
    f.set_claims(&second, config_maps_of("a", &["*"]));
    events.expect("ADDED", "shared");
    f.watch_from("*", CONFIG_MAPS, &revision).expect("ADDED", "shared");

    let revision = f.revision();
    f.set_claims(&second, config_maps_of("a", &["list"]));
    f.watch_from("*", CONFIG_MAPS, &revision).expect("DELETED", "shared");
    assert_eq!(f.names("*", CONFIG_MAPS), ["shared"]);
}

#[test]
fn a_watch_misses_nothing_if_the_server_is_killed_while_labelling() {
    let mut f = Fixture::start(json!([claim("configmaps")]));
    let shop = f.consumer("shop", config_maps_of("a", &["get"]));
    for i in 0..200 {
        f.create(&shop, CONFIG_MAPS, config_map(&i.to_string(), json!({"app": "a"})));
    }
    for (claims, kind) in [(config_maps_of("a", &["*"]), "ADDED"), (json!([]), "DELETED")] {
        let revision = f.revision();
        f.set_claims(&shop, claims);
        // The labels are written concurrently, so any object may come first.
        let first = f.watch_from("*", CONFIG_MAPS, &revision).next().expect("an event");
        assert_eq!(first["type"], kind, "{first}");
        f.kill_and_restart();
        let events =
            f.watch_from("*", CONFIG_MAPS, &revision).filter(|event| event["type"] == kind);
        let seen: HashSet<_> =
            events.take(200).map(|event| event["object"]["metadata"]["name"].to_string()).collect();
        assert_eq!(seen.len(), 200);
    }
}

//! Tests that an identity keeps the objects of different providers apart.

use serde_json::{Value, json};

use super::fixture::{
    BINDINGS, EXPORTS, Fixture, LAMPS, SCHEMAS, accept, assert_forbidden, claim, lamp, names,
    object, schema,
};

const SECRETS: &str = "api/v1/namespaces/kcp-system/secrets";

#[test]
fn exports_of_one_resource_never_mix_and_guessing_does_not_help() {
    let f = Fixture::start(json!([]));
    let shop = f.consumer("shop", json!([]));
    f.create(&shop, LAMPS, lamp("ours"));
    let rival = f.server.create_workspace("rival");
    f.create(&rival, SCHEMAS, schema("lamps"));
    let identity = f.export(&rival, "lamps", json!([]));
    f.bind(&rival, &rival, "lamps", json!([]));
    f.create(&rival, LAMPS, lamp("theirs"));

    assert_eq!(f.names("*", LAMPS), ["ours"]);
    let accept = [("Accept", "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1")];
    let partial =
        f.server.request("GET", &f.url("*", LAMPS), Some("pat"), &accept, b"").expect("a response");
    assert_eq!(names(&partial.json()), ["ours"]);

    let own = f.get(&f.provider, &format!("{EXPORTS}/lamps"))["status"]["identityHash"].take();
    assert_eq!(f.names("*", &format!("{LAMPS}:{}", own.as_str().expect("an identity"))), ["ours"]);
    for (base, guesses) in
        [(f.url("*", LAMPS), 0..5_000), (format!("/clusters/*/{LAMPS}"), 5_000..10_000)]
    {
        let mut times = [Vec::new(), Vec::new()];
        for guess in guesses {
            let [real, guessed] =
                [(0, identity.clone()), (1, format!("{guess:064x}"))].map(|(index, identity)| {
                    let started = std::time::Instant::now();
                    let response = f.send("pat", "GET", &format!("{base}:{identity}"), Value::Null);
                    times[index].push(started.elapsed());
                    (response.code, response.text())
                });
            assert!(real == guessed && matches!(real.0, 403 | 404), "{real:?} {guessed:?}");
        }
        let [real, guessed] = times.map(|mut all| *all.select_nth_unstable(2_500).1);
        println!("median for the real identity {real:?}, for guesses {guessed:?}");
        assert!(real.abs_diff(guessed).as_millis() < 1);
    }
}

#[test]
fn a_claim_by_identity_obeys_the_owners_policy() {
    let f = Fixture::start(json!([]));
    let owner = f.server.create_workspace("owner");
    f.create(&owner, SCHEMAS, schema("bulbs"));
    let mut bulbs = claim("bulbs.example.dev");
    bulbs["identityHash"] = f.export(&owner, "bulbs", json!([])).into();
    f.admin(
        "PATCH",
        &f.provider,
        &format!("{EXPORTS}/lamps"),
        json!({"spec": {"permissionClaims": [bulbs]}}),
    );
    let shop = f.consumer("shop", json!([accept(bulbs)]));
    let path = LAMPS.replace("lamps", "bulbs");
    assert!(f.names(&shop, &path).is_empty());
    for (cluster, name) in [(&shop, "claimed"), (&owner, "unclaimed")] {
        f.bind(cluster, &owner, "bulbs", json!([]));
        f.create(cluster, &path, object(LAMPS, "Bulb", name, json!({})));
    }
    assert_eq!(f.names("*", &path), ["claimed"]);

    let mut events = f.watch("*", &path);
    f.admin(
        "PATCH",
        &owner,
        &format!("{EXPORTS}/bulbs"),
        json!({"spec": {"maximalPermissionPolicy": {"local": {}}}}),
    );
    assert_eq!(events.next(), None);
    assert_forbidden(f.read(&shop, &path), "maximal permission policy");
    f.grant(&owner, "apis.kcp.io:binding:pat", "cluster-admin");
    assert_eq!(f.names(&shop, &path), ["claimed"]);
}

#[test]
fn objects_survive_a_lost_secret_and_a_recreated_export() {
    let f = Fixture::start(json!([]));
    let shop = f.consumer("shop", json!([]));
    f.create(&shop, LAMPS, lamp("desk"));
    let [secret, export, bound] = [SECRETS, EXPORTS, BINDINGS].map(|path| format!("{path}/lamps"));
    let original =
        json!({"metadata": {"name": "lamps"}, "data": f.get(&f.provider, &secret)["data"]});
    let identity_is = |want| f.await_condition(&f.provider, &export, "IdentityValid", want);
    f.delete(&f.provider, &secret);
    assert!(identity_is("IdentityVerificationFailed").contains("not found"));
    f.create(&f.provider, SECRETS, original.clone());
    identity_is("True");
    f.admin("PATCH", &f.provider, &secret, json!({"stringData": {"key": "swapped"}}));
    assert!(identity_is("IdentityVerificationFailed").contains("hash mismatch"));
    assert_eq!(f.names("*", LAMPS), ["desk"]);

    let mut events = f.watch("*", LAMPS);
    f.delete(&f.provider, &export);
    assert_eq!(events.next(), None);
    assert_forbidden(f.read("*", LAMPS), "does not exist");
    f.await_condition(&shop, &bound, "APIExportValid", "APIExportNotFound");

    f.export(&f.provider, "lamps", json!([]));
    f.await_condition(&shop, &bound, "APIExportValid", "IdentityChanged");
    assert_eq!(names(&f.get(&shop, LAMPS)), ["desk"]);
    assert!(f.names("*", LAMPS).is_empty());
    assert_forbidden(f.read(&shop, LAMPS), "has not bound this resource");

    f.delete(&f.provider, &export);
    f.admin("PATCH", &f.provider, &secret, original);
    f.export(&f.provider, "lamps", json!([]));
    f.await_condition(&shop, &bound, "APIExportValid", "True");
    assert_eq!(f.names(&shop, LAMPS), ["desk"]);
}

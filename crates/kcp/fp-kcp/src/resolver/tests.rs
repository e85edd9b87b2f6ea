//! Tests resource resolution with various CRDs and bindings.

use std::collections::HashSet;

use fp_base::Segment;
use fp_object::Value;
use fp_schema::Origin as From;
use serde_json::json;

use super::*;
use crate::names;
use crate::testing::{cluster, entry, key};

const IDENTITY: &str = "8b12fa27a3c48b89e06f37d21638ebe26171f1f0ec18dbdc04f4dbeac38c0322";
const OTHER: &str = "c0529ba43e2aaab247eba53d0e26cc0a26216e49c1e2df59dd5bce5a64d52087";

fn definition(gr: &str) -> Value {
    let (resource, group) = gr.split_once('.').unwrap_or((gr, ""));
    let stored = resource != "broken";
    json!({
        "group": group, "scope": "Cluster",
        "names": {"plural": resource, "singular": resource, "kind": resource, "listKind": "List"},
        "versions": [{"name": "v1", "served": true, "storage": stored, "schema": {"openAPIV3Schema": {"type": "object"}}}],
    })
}

fn builtin(gr: &str) -> Arc<ResourceInfo> {
    let crd = crate::testing::object(json!({"metadata": {"name": gr}, "spec": definition(gr)}));
    let info = fp_schema::crd::from_crd(&crd, Segment::Builtin, From::Builtin);
    Arc::new(info.unwrap())
}

fn resolver() -> ShardResolver {
    ShardResolver::new(
        ["configmaps", "secrets", "roles.rbac.authorization.k8s.io"].map(builtin).to_vec(),
    )
}

fn crd(resolver: &ShardResolver, cluster_name: &str, name: &str, gr: &str, established: bool) {
    let object = json!({
        "metadata": {"name": name},
        "spec": definition(gr),
        "status": {"conditions": [{"type": "Established", "status": if established { "True" } else { "False" }}]},
    });
    let key = key(cluster_name, "", name);
    resolver.apply_crd(&key, Some(&entry(&key, object)));
}

/// Adds a binding. Each resource is given as `(resource.group, uid, identity)`.
fn binding(
    resolver: &ShardResolver,
    cluster_name: &str,
    name: &str,
    deleting: bool,
    resources: &[(&str, &str, &str)],
) {
    let bound = |(gr, uid, identity): &(&str, &str, &str)| {
        let (resource, group) = gr.split_once('.').unwrap_or((gr, ""));
        json!({
            "group": group, "resource": resource, "storageVersions": ["v1"],
            "schema": {"name": format!("v1.{gr}"), "UID": uid, "identityHash": identity},
        })
    };
    let mut object = json!({
        "metadata": {"name": name, "annotations": {names::CLUSTER: cluster_name}},
        "status": {"boundResources": resources.iter().map(bound).collect::<Value>()},
    });
    if deleting {
        object["metadata"]["deletionTimestamp"] = "2026-01-02T03:04:05Z".into();
    }
    let key = key(cluster_name, "", name);
    resolver.apply_binding(&key, Some(&entry(&key, object)));
}

fn scope(name: &str) -> ClusterScope {
    if name == "*" { ClusterScope::All } else { ClusterScope::One(cluster(name)) }
}

fn resolve(resolver: &ShardResolver, cluster_name: &str, requested: &str, partial: bool) -> String {
    let (gr, identity) =
        requested.split_once(':').map_or((requested, None), |(gr, identity)| (gr, Some(identity)));
    let (resource, group) = gr.split_once('.').unwrap_or((gr, ""));
    match resolver.resolve(&scope(cluster_name), group, resource, identity, partial) {
        Resolution::Unknown => "unknown".into(),
        Resolution::Unavailable(message) => message,
        Resolution::Found(info) => {
            let origin = match &info.origin {
                From::Builtin => "builtin",
                From::System { .. } => "system",
                From::Bound { .. } => "bound",
                From::Crd { .. } => "local",
            };
            let segment = match &info.segment {
                Segment::Identity(identity) => identity.as_str()[..4].to_owned(),
                _ => String::new(),
            };
            format!("{origin}{segment}{}", if info.terminating { " terminating" } else { "" })
        }
    }
}

fn view(resolver: &ShardResolver, name: &str) -> Arc<ResourceView> {
    let state = resolver.state.read();
    state.view(state.clusters.get(&cluster(name)))
}

fn served(resolver: &ShardResolver, cluster_name: &str) -> String {
    resolver
        .list(&scope(cluster_name))
        .iter()
        .map(|i| i.gr.to_string())
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn tiers_in_order() {
    let resolver = resolver();
    crd(
        &resolver,
        "system:system-crds",
        "logicalclusters.core.kcp.io",
        "logicalclusters.core.kcp.io",
        true,
    );
    crd(&resolver, "system:bound-crds", "uid1", "gadgets.example.dev", true);
    crd(&resolver, "system:bound-crds", "uid2", "configmaps", true);
    binding(
        &resolver,
        "one",
        "b",
        false,
        &[("gadgets.example.dev", "uid1", IDENTITY), ("toys.example.dev", "uid9", IDENTITY)],
    );
    crd(&resolver, "one", "gadgets.example.dev", "gadgets.example.dev", true);
    crd(&resolver, "one", "shirts.example.dev", "shirts.example.dev", true);
    crd(&resolver, "one", "slow.example.dev", "slow.example.dev", false);
    crd(&resolver, "one", "broken.example.dev", "broken.example.dev", true);
    crd(
        &resolver,
        "one",
        "roles.rbac.authorization.k8s.io",
        "roles.rbac.authorization.k8s.io",
        true,
    );
    binding(&resolver, "two", "core", false, &[("configmaps", "uid2", OTHER)]);
    for (cluster_name, requested, want) in [
        ("one", "logicalclusters.core.kcp.io", "system"),
        ("*", "logicalclusters.core.kcp.io", "system"),
        ("one", "gadgets.example.dev", "bound8b12"),
        ("one", "toys.example.dev", "toys.example.dev is currently unavailable"),
        ("one", "shirts.example.dev", "local"),
        ("one", "slow.example.dev", "unknown"),
        ("one", "broken.example.dev", "unknown"),
        ("one", "roles.rbac.authorization.k8s.io", "builtin"),
        ("one", "configmaps", "builtin"),
        ("two", "configmaps", "builtin"),
        ("two", "gadgets.example.dev", "unknown"),
        ("*", "configmaps", "builtin"),
        ("*", "gadgets.example.dev", "unknown"),
    ] {
        assert_eq!(
            resolve(&resolver, cluster_name, requested, false),
            want,
            "{cluster_name} {requested}"
        );
    }
    assert_eq!(
        served(&resolver, "one"),
        "configmaps secrets roles.rbac.authorization.k8s.io logicalclusters.core.kcp.io gadgets.example.dev shirts.example.dev"
    );
    assert_eq!(
        served(&resolver, "two"),
        "configmaps secrets roles.rbac.authorization.k8s.io logicalclusters.core.kcp.io"
    );
    assert_eq!(
        served(&resolver, "*"),
        "configmaps secrets roles.rbac.authorization.k8s.io logicalclusters.core.kcp.io"
    );
    assert!(served(&resolver, "system:bound-crds").ends_with("gadgets.example.dev"));
}

#[test]
fn identities_and_partial() {
    let resolver = resolver();
    crd(&resolver, "system:bound-crds", "uid1", "gadgets.example.dev", true);
    crd(&resolver, "three", "shirts.example.dev", "shirts.example.dev", true);
    binding(&resolver, "one", "b", false, &[("gadgets.example.dev", "uid1", IDENTITY)]);
    let requested = |identity: &str| format!("gadgets.example.dev:{identity}");
    for (cluster_name, requested, partial, want) in [
        ("*", requested(IDENTITY), false, "bound8b12"),
        ("*", requested(OTHER), false, "unknown"),
        ("*", requested("short"), false, "unknown"),
        ("one", requested(IDENTITY), false, "bound8b12"),
        ("one", requested(OTHER), false, "unknown"),
        ("three", format!("shirts.example.dev:{IDENTITY}"), false, "unknown"),
        ("*", "gadgets.example.dev".into(), true, "bound8b12"),
        ("*", "shirts.example.dev".into(), true, "local"),
        ("*", "nothing.example.dev".into(), true, "unknown"),
    ] {
        assert_eq!(
            resolve(&resolver, cluster_name, &requested, partial),
            want,
            "{cluster_name} {requested}"
        );
    }
}

#[test]
fn deletion() {
    let resolver = resolver();
    crd(&resolver, "system:bound-crds", "uid1", "gadgets.example.dev", true);
    let resources = [("gadgets.example.dev", "uid1", IDENTITY)];
    binding(&resolver, "one", "b", false, &resources);
    let before = resolver.fingerprint(&scope("one"));
    binding(&resolver, "one", "b", true, &resources);
    assert_eq!(resolve(&resolver, "one", "gadgets.example.dev", false), "bound8b12 terminating");
    assert_ne!(resolver.fingerprint(&scope("one")), before);
    let info = resolver.list(&scope("one")).pop().unwrap();
    assert!(!info.verbs.contains(&"create") && info.verbs.contains(&"get"));
    drop(info);

    let bound = key("system:bound-crds", "", "uid1");
    resolver.apply_crd(&bound, None);
    assert_eq!(
        resolve(&resolver, "one", "gadgets.example.dev", false),
        "gadgets.example.dev is currently unavailable"
    );
    resolver.apply_binding(&key("one", "", "b"), None);
    assert_eq!(resolve(&resolver, "one", "gadgets.example.dev", false), "unknown");
    let state = resolver.state.read();
    assert!(state.clusters.is_empty());
    assert_eq!(state.views.sizes(), (0, 0));
}

/// Workspaces with the same bindings share a single view.
#[test]
fn sharing() {
    let resolver = resolver();
    crd(&resolver, "system:bound-crds", "uid1", "gadgets.example.dev", true);
    for name in ["one", "two", "three"] {
        binding(
            &resolver,
            name,
            &format!("gadgets-{name}"),
            false,
            &[("gadgets.example.dev", "uid1", IDENTITY)],
        );
        crd(&resolver, name, "shirts.example.dev", "shirts.example.dev", true);
    }
    assert!(Arc::ptr_eq(&view(&resolver, "one"), &view(&resolver, "three")));
    assert_eq!(resolver.state.read().views.sizes(), (1, 1));
    let before = resolver.fingerprint(&scope("two"));
    crd(&resolver, "system:system-crds", "apiexports.apis.kcp.io", "apiexports.apis.kcp.io", true);
    assert_ne!(resolver.fingerprint(&scope("two")), before);
    assert_eq!(resolver.fingerprint(&scope("two")), resolver.fingerprint(&scope("one")));
}

/// 1,000 workspaces that bind the same API share one compiled schema and one view.
#[test]
fn a_schema_is_compiled_once() {
    const N_WORKSPACES: usize = 1_000;
    let resolver = resolver();
    crd(&resolver, "system:bound-crds", "uid1", "gadgets.example.dev", true);
    let workspaces: Vec<String> = (0..N_WORKSPACES).map(|n| format!("ws{n}")).collect();
    for name in &workspaces {
        let resources = [("gadgets.example.dev", "uid1", IDENTITY)];
        binding(&resolver, name, &format!("binding-of-{name}"), false, &resources);
    }
    let views: Vec<Arc<ResourceView>> =
        workspaces.iter().map(|name| view(&resolver, name)).collect();
    let schemas: Vec<_> = workspaces
        .iter()
        .map(|name| match resolver.resolve(&scope(name), "example.dev", "gadgets", None, false) {
            Resolution::Found(info) => info.versions[0].schema.clone().expect("a schema"),
            _ => panic!("{name} does not serve it"),
        })
        .collect();
    let distinct_schemas: HashSet<_> = schemas.iter().map(Arc::as_ptr).collect();
    let distinct_views: HashSet<_> = views.iter().map(Arc::as_ptr).collect();
    assert_eq!((schemas.len(), distinct_schemas.len(), distinct_views.len()), (N_WORKSPACES, 1, 1));
    // They also share the `ResourceInfo`, so its lazily compiled parts are only compiled once.
    let infos = views.iter().flat_map(|view| view.served.infos.iter());
    let gadgets: Vec<_> = infos.filter(|info| &*info.gr.resource == "gadgets").collect();
    assert!(gadgets.len() == N_WORKSPACES && gadgets.iter().all(|i| Arc::ptr_eq(i, gadgets[0])));
}

/// The embedded system CRDs are served, and `apis.kcp.io` is converted between its versions.
#[test]
fn system_crds_are_served() {
    let resolver = resolver();
    for text in crate::assets::SYSTEM_CRDS {
        let mut crd = crate::assets::parse_object(text);
        let status = crate::bootstrap::established_status(&crd, "2026-01-02T03:04:05Z");
        crd.insert("status".into(), status);
        let name = crd["metadata"]["name"].as_str().unwrap().to_owned();
        let key = key("system:system-crds", "", &name);
        resolver.apply_crd(&key, Some(&entry(&key, Value::Object(crd))));
    }
    let describe = |i: &Arc<ResourceInfo>| {
        let versions: Vec<&str> = i.versions.iter().map(|v| &*v.name).collect();
        format!("{} {} {}\n", i.gr, versions.join(","), i.convert.is_some())
    };
    expect_test::expect![[r#"
        apibindings.apis.kcp.io v1alpha2,v1alpha1 true
        apiconversions.apis.kcp.io v1alpha1 false
        apiexportendpointslices.apis.kcp.io v1alpha1 false
        apiexports.apis.kcp.io v1alpha2,v1alpha1 true
        apiresourceschemas.apis.kcp.io v1alpha1 false
        clustercachedresourceendpointslices.cache.kcp.io v1alpha1 false
        clustercachedresources.cache.kcp.io v1alpha1 false
        logicalclusters.core.kcp.io v1alpha1 false
    "#]]
    .assert_eq(&resolver.list(&scope("one"))[3..].iter().map(describe).collect::<String>());
}

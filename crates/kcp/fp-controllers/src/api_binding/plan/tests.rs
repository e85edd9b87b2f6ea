//! Tests how a binding reaches the phase `Bound`, and what can block it.

use fp_base::ClusterName;
use fp_kcp::names;
use fp_object::Object;
use fp_object::meta::Meta;
use serde_json::{Value, json};

use super::*;
use crate::action::describe;

fn object(value: Value) -> Object {
    value.as_object().cloned().unwrap_or_default()
}

fn schema() -> Object {
    object(json!({
        "metadata": {"name": "v1.lamps.home.example.dev", "uid": "s1", "annotations": {"kcp.io/cluster": "provider"}},
        "spec": {
            "group": "home.example.dev", "scope": "Namespaced",
            "names": {"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"type": "object"}}],
        },
    }))
}

fn crd(established: bool) -> Object {
    let status = if established { "True" } else { "False" };
    object(json!({
        "metadata": {"name": "s1", "uid": "c1"},
        "spec": {"group": "home.example.dev"},
        "status": {
            "conditions": [{"type": "Established", "status": status}],
            "acceptedNames": {"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"},
            "storedVersions": ["v1"],
        },
    }))
}

fn binding() -> Object {
    object(json!({
        "metadata": {"name": "lamps"},
        "spec": {"reference": {"export": {"path": "root:provider", "name": "lamps"}}},
    }))
}

struct Fixture {
    export: Option<Object>,
    exported: Vec<ExportedResource>,
    locks: &'static str,
    others: conflict::ExistingDefinitions,
}

fn fixture(crd: Option<Object>) -> Fixture {
    let exported = ExportedResource {
        schema_name: "v1.lamps.home.example.dev".into(),
        is_crd: true,
        schema: Some(Arc::new(schema())),
        crd: crd.map(Arc::new),
    };
    Fixture {
        export: Some(object(json!({"status": {"identityHash": "id"}}))),
        exported: vec![exported],
        locks: "{}",
        others: conflict::ExistingDefinitions::default(),
    }
}

/// Checks the planned writes and the resulting phase and conditions. Returns the updated binding.
fn check(fixture: &Fixture, want: &str) -> Object {
    let (cluster, provider) =
        (ClusterName::root(), ClusterName::parse("provider").expect("valid cluster name"));
    let logical_cluster = object(
        json!({"metadata": {"name": "cluster", "annotations": {names::RESOURCE_BINDINGS: fixture.locks}}}),
    );
    let binding = binding();
    let bindings = [Binding {
        object: &binding,
        export: fixture.export.as_ref().map(|e| (&provider, e)),
        exported: &fixture.exported,
        others: &fixture.others,
        stranded: None,
    }];
    let snapshot = ApiBindingSnapshot {
        cluster: &cluster,
        logical_cluster: Some(&logical_cluster),
        bindings: &bindings,
        rejected_crds: &BTreeMap::new(),
        crds: &["own.home.example.dev"].into(),
        now: "2026-01-01T00:00:00Z",
    };
    let plan = plan(&snapshot);
    let new = plan.stages.iter().flatten().rev().find_map(|action| match action {
        Action::Update { object, .. } => Some(object.clone()),
        _ => None,
    });
    let new = new.expect("a new binding is always updated");
    let actual: Vec<String> = conditions::list(&new)
        .iter()
        .filter(|c| c.status != "True")
        .map(|c| format!("{} {}: {}", c.kind, c.reason, c.message))
        .collect();
    let phase = new.text(&["status", "phase"]).unwrap_or("");
    assert_eq!(format!("{}{phase}\n{}", describe(&plan), actual.join("\n")).trim_end(), want);
    new
}

#[test]
fn binds_immediately_if_crd_is_established() {
    let new = check(
        &fixture(Some(crd(true))),
        "update main logicalclusters root|cluster\nupdate status apibindings root|lamps\nBound",
    );
    assert_eq!(
        new.at(&["status", "boundResources"]),
        Some(&json!([{
            "group": "home.example.dev", "resource": "lamps",
            "schema": {"name": "v1.lamps.home.example.dev", "UID": "s1", "identityHash": "id"},
            "storageVersions": ["v1"],
        }]))
    );
}

#[test]
fn creates_crd_and_waits_for_it() {
    let waiting = "Ready WaitingForEstablished: Waiting for API(s) to be established: v1.lamps.home.example.dev\n\
                 BindingUpToDate WaitingForEstablished: Waiting for API(s) to be established: v1.lamps.home.example.dev\n\
                 InitialBindingCompleted WaitingForEstablished: Waiting for API(s) to be established: v1.lamps.home.example.dev";
    let writes =
        "update main logicalclusters root|cluster\nupdate status apibindings root|lamps\nBinding\n";
    check(
        &fixture(None),
        &format!("create customresourcedefinitions system:bound-crds|s1\n{writes}{waiting}"),
    );
    check(&fixture(Some(crd(false))), &format!("{writes}{waiting}"));
}

#[test]
fn reports_missing_export_and_conflicts() {
    let mut no_export = fixture(None);
    no_export.export = None;
    check(
        &no_export,
        "update status apibindings root|lamps\nBinding\n\
         Ready WaitingForEstablished: Waiting for API(s) to be established\n\
         APIExportValid APIExportNotFound: APIExport root:provider|lamps not found\n\
         InitialBindingCompleted WaitingForEstablished: Waiting for API(s) to be established",
    );
    let mut held = fixture(Some(crd(true)));
    held.locks = r#"{"lamps.home.example.dev":{"c":true,"e":"2026-01-01T00:00:01Z"}}"#;
    let message = "Unable to bind APIs because they are bound by other APIBindings or CRDs: map[lamps.home.example.dev:{ true}]";
    check(
        &held,
        &format!(
            "update status apibindings root|lamps\nBinding\nReady NamingConflicts: {message}\n\
             BindingUpToDate NamingConflicts: {message}\nInitialBindingCompleted NamingConflicts: {message}"
        ),
    );
    let mut conflicting = fixture(Some(crd(true)));
    conflicting.others = conflict::ExistingDefinitions::new(vec![conflict::ExistingDefinition {
        crd: Arc::new(crd(true)),
        holder: conflict::Holder::Workspace,
    }]);
    let message = "Unable to bind APIs: naming conflict with CustomResourceDefinition \"s1\": spec.names.plural=lamps is forbidden";
    check(
        &conflicting,
        &format!(
            "update main logicalclusters root|cluster\nupdate status apibindings root|lamps\nBinding\n\
             Ready NamingConflicts: {message}\nBindingUpToDate NamingConflicts: {message}\nInitialBindingCompleted NamingConflicts: {message}"
        ),
    );
}

#[test]
fn locks_without_a_holder_are_released() {
    let check = |locks: &str, want: Option<&str>| {
        let annotations = json!({names::RESOURCE_BINDINGS: locks});
        let logical_cluster = object(json!({"metadata": {"annotations": annotations}}));
        let now = "2026-01-01T00:00:00Z";
        let new = Locks::read(&logical_cluster).ok().and_then(|mut locks| {
            locks.release_stale(&["here"], &["own.dev"].into(), now);
            locks.write(&logical_cluster)
        });
        let actual = new.as_ref().map(|o| o.annotation(names::RESOURCE_BINDINGS).unwrap_or("none"));
        assert_eq!(actual, want, "{locks}");
    };
    check(r#"{"a.dev":{"n":"here"},"own.dev":{"c":true}}"#, None);
    check(r#"{"a.dev":{"n":"here"},"b.dev":{"n":"gone"}}"#, Some(r#"{"a.dev":{"n":"here"}}"#));
    check(r#"{"lost.dev":{"c":true}}"#, Some("{}"));
    check(r#"{"lost.dev":{"c":true,"e":"2025-12-31T23:59:59Z"}}"#, Some("{}"));
    check(r#"{"soon.dev":{"c":true,"e":"2026-01-01T00:00:01Z"}}"#, None);
    check("no JSON", None);
    // A lock held by a deleted binding does not block others.
    let mut stale = fixture(Some(crd(true)));
    stale.locks = r#"{"lamps.home.example.dev":{"n":"other"}}"#;
    super::tests::check(
        &stale,
        "update main logicalclusters root|cluster\nupdate status apibindings root|lamps\nBound",
    );
}

#[test]
fn reports_why_it_cannot_start_binding() {
    let (cluster, empty, valid, fixture) =
        (ClusterName::root(), Object::new(), binding(), fixture(None));
    let export = fixture.export.as_ref().unwrap();
    for (object, export, logical_cluster, want) in [
        (&empty, export, Some(&empty), "APIExportInvalidReference"),
        (&valid, &empty, Some(&empty), "MissingIdentityHash"),
        (&valid, export, None, "LogicalClusterNotFound"),
        (&valid, export, Some(&empty), "APIResourceSchemaInvalid"),
    ] {
        let binding = Binding {
            object,
            export: Some((&cluster, export)),
            exported: &fixture.exported,
            others: &fixture.others,
            stranded: None,
        };
        let plan = plan(&ApiBindingSnapshot {
            cluster: &cluster,
            logical_cluster,
            bindings: &[binding],
            rejected_crds: &[("s1".into(), "too large".into())].into(),
            crds: &HashSet::new(),
            now: "",
        });
        let Some(Action::Update { object, .. }) = plan.stages.concat().pop() else {
            panic!("no update for {want}")
        };
        assert!(conditions::list(&object).iter().any(|c| c.reason == want), "{want}: {object:?}");
    }
}

//! Tests the lifecycle of a Workspace, one reconcile at a time.

use fp_base::ClusterName;
use fp_object::Object;
use fp_object::meta::Meta;
use serde_json::{Value, json};

use super::*;
use crate::action::describe;

fn object(value: Value) -> Object {
    value.as_object().cloned().unwrap_or_default()
}

fn shard() -> ShardView {
    let labels = vec![("name".into(), "root".into()), ("region".into(), "north".into())];
    ShardView { name: "root".into(), external_url: "https://host:6443".into(), labels }
}

/// Plans one reconcile. Returns a summary of the writes, phase and conditions, and the updated
/// object.
fn reconcile(
    workspace: &Object,
    child: Option<&Object>,
    shards: &[ShardView],
    age_secs: i64,
) -> (String, Object) {
    let chosen =
        workspace.annotation(names::SHARD).and_then(|n| shards.iter().find(|s| s.name == n));
    let snapshot = WorkspaceSnapshot {
        workspace,
        cluster: ClusterName::root(),
        parent_path: Some("root"),
        child: child.filter(|c| owns(&ClusterName::root(), workspace, c)),
        is_cluster_taken: child.is_some_and(|c| !owns(&ClusterName::root(), workspace, c)),
        candidates: shards,
        shard: chosen,
        workspace_type: Ok(TypeView {
            cluster: ClusterName::root(),
            initializers: vec!["root:universal".into()],
            terminators: Vec::new(),
        }),
        fresh_name: ClusterName::parse("fresh00000000001").expect("valid cluster name"),
        shard_choice: 7,
        now: "2026-01-01T00:00:00Z",
        now_secs: age_secs,
        created_secs: 0,
    };
    let plan = plan(&snapshot);
    let new = plan.stages.iter().flatten().find_map(|action| match action {
        Action::Update { object, .. } => Some(object.clone()),
        _ => None,
    });
    let new = new.unwrap_or_else(|| workspace.clone());
    let conditions: Vec<String> = conditions::list(&new)
        .iter()
        .map(|c| format!("{}={}{}", c.kind, c.status, c.reason))
        .collect();
    (format!("{}{} {}", describe(&plan), Phase::of(&new).as_str(), conditions.join(" ")), new)
}

fn new_workspace() -> Object {
    object(json!({
        "metadata": {"name": "acme", "uid": "u1", "annotations": {
            names::OWNER: "{\"username\":\"alice\",\"groups\":[\"g\"]}",
        }},
        "spec": {"type": {"name": "universal", "path": "root"}},
    }))
}

/// Builds a LogicalCluster owned by the Workspace `acme` with the given UID.
fn owned_by(uid: &Value) -> Object {
    let annotations =
        json!({names::PATH: "root:acme", names::LOGICAL_CLUSTER_TYPE: "root:universal"});
    object(json!({"metadata": {"annotations": annotations}, "spec": {"owner": {
        "apiVersion": "tenancy.kcp.io/v1alpha1", "resource": "workspaces", "name": "acme", "cluster": "root", "uid": uid,
    }}}))
}

#[test]
fn from_new_to_ready() {
    let (text, reserved) = reconcile(&new_workspace(), None, &[shard()], 0);
    let want = "update both workspaces root|acme\n\
                create logicalclusters fresh00000000001|cluster\nScheduling ";
    assert_eq!(text, want);
    assert_eq!(reserved.annotation(names::WORKSPACE_CLUSTER), Some("fresh00000000001"));
    assert_eq!(reserved.annotation(names::WORKSPACE_SHARD_HASH), Some("1pfxsevk"));
    assert_eq!(
        (reserved.label("region"), reserved.finalizers()),
        (Some("north"), vec![names::WORKSPACE_FINALIZER])
    );

    let (text, _) = reconcile(&reserved, None, &[shard()], 0);
    assert_eq!(text, "create logicalclusters fresh00000000001|cluster\nScheduling ");

    let mut child = owned_by(&json!("u1"));
    assert_eq!(reconcile(&reserved, Some(&child), &[shard()], 0).0, "Scheduling ");

    let status = json!({"phase": "Initializing", "initializers": ["root:universal"]});
    child.insert("status".into(), status.clone());
    let (text, waiting) = reconcile(&reserved, Some(&child), &[shard()], 1);
    let want = "update both workspaces root|acme\nInitializing \
                WorkspaceInitialized=FalseInitializerExists WorkspaceScheduled=True";
    assert_eq!(text, want);
    assert_eq!(waiting.text(&["spec", "cluster"]), Some("fresh00000000001"));
    assert_eq!(waiting.text(&["spec", "URL"]), Some("https://host:6443/clusters/root:acme"));

    child.map_mut(&["status"]).remove("initializers");
    let (text, ready) = reconcile(&waiting, Some(&child), &[shard()], 2);
    assert!(text.ends_with("Ready WorkspaceInitialized=True WorkspaceScheduled=True"), "{text}");
    let (text, trimmed) = reconcile(&ready, Some(&child), &[shard()], 3);
    let _ = text;
    assert_eq!(trimmed.annotation(names::OWNER), Some("{\"username\":\"alice\"}"));
    assert_eq!(
        reconcile(&trimmed, Some(&child), &[shard()], 4).0,
        "Ready WorkspaceInitialized=True WorkspaceScheduled=True"
    );
}

/// Simulates a crash after writing `spec.cluster` but before writing the status.
#[test]
fn recovers_from_lost_status_update() {
    let (_, mut workspace) = reconcile(&new_workspace(), None, &[shard()], 0);
    workspace.insert("spec".into(), json!({"cluster": "fresh00000000001", "URL": "x"}));
    workspace.insert("status".into(), json!({"phase": "Scheduling"}));
    let mut child = owned_by(&json!("u1"));
    child.insert("status".into(), json!({"phase": "Ready"}));
    let (text, _) = reconcile(&workspace, Some(&child), &[shard()], 0);
    assert!(text.ends_with("Ready WorkspaceInitialized=True WorkspaceScheduled=True"), "{text}");
}

/// A workspace never gets another owner's cluster, or a name that the server would not generate.
#[test]
fn ignores_forged_cluster_names() {
    let (_, reserved) = reconcile(&new_workspace(), None, &[shard()], 0);
    let with_name = |name: &str| {
        let mut workspace = reserved.clone();
        workspace.set_annotation(names::WORKSPACE_CLUSTER, name);
        workspace
    };
    let foreign = owned_by(&json!("u9"));
    let cases = [
        (with_name("0123456789abcdef"), Some(&foreign)),
        (with_name("root"), Some(&foreign)),
        (with_name("system:admin"), None),
        (with_name("v1u4alow0iv9"), None),
    ];
    for (workspace, child) in cases {
        let (text, renamed) = reconcile(&workspace, child, &[shard()], 0);
        assert!(text.contains("create logicalclusters fresh00000000001|cluster\n"), "{text}");
        assert_eq!(renamed.annotation(names::WORKSPACE_CLUSTER), Some("fresh00000000001"));
        assert_eq!(renamed.text(&["spec", "cluster"]), None);
    }
    let (text, _) = reconcile(&with_name("0123456789abcdef"), None, &[shard()], 0);
    assert!(text.contains("create logicalclusters 0123456789abcdef|cluster\n"), "{text}");
}

/// Older versions let a workspace's administrators change its path and type annotations.
#[test]
fn restores_path_and_type_annotations() {
    let (_, reserved) = reconcile(&new_workspace(), None, &[shard()], 0);
    let mut child = owned_by(&json!("u1"));
    child.set_annotation(names::PATH, "root");
    child.set_annotation(names::LOGICAL_CLUSTER_TYPE, "root:bob:inner");
    let (text, repaired) = reconcile(&reserved, Some(&child), &[shard()], 0);
    assert_eq!(text, "update main logicalclusters fresh00000000001|\nScheduling ");
    assert_eq!(repaired, owned_by(&json!("u1")));
}

#[test]
fn unschedulable_without_shards() {
    let (text, _) = reconcile(&new_workspace(), None, &[], 0);
    assert_eq!(
        text,
        "update both workspaces root|acme\nScheduling WorkspaceScheduled=FalseUnschedulable"
    );
}

#[test]
fn reports_missing_logical_cluster() {
    let mut workspace = new_workspace();
    workspace.set_annotation(names::SHARD, "root");
    workspace.insert(
        "spec".into(),
        json!({"cluster": "c1", "URL": "https://host:6443/clusters/root:acme"}),
    );
    workspace.insert("status".into(), json!({"phase": "Initializing"}));
    let (text, _) = reconcile(&workspace, None, &[shard()], 5);
    assert!(text.contains("after 1s"), "{text}");
    let (text, _) = reconcile(&workspace, None, &[shard()], 100);
    assert!(text.contains("WorkspaceInitialized=FalseWorkspaceDisappeared"), "{text}");
}

#[test]
fn deletes_logical_cluster_before_finalizing() {
    let mut workspace = new_workspace();
    workspace.set_meta("deletionTimestamp", "2026-01-01T00:00:00Z");
    workspace.set_meta("finalizers", json!([names::WORKSPACE_FINALIZER]));
    workspace.insert("spec".into(), json!({"cluster": "c1", "URL": "x"}));
    workspace.insert("status".into(), json!({"phase": "Ready"}));
    let mut child = owned_by(&json!("u1"));
    child.insert("status".into(), json!({"phase": "Ready"}));
    let (text, _) = reconcile(&workspace, Some(&child), &[shard()], 0);
    assert!(
        text.starts_with(
            "delete logicalclusters c1|cluster\nupdate both workspaces root|acme\nDeleting"
        ),
        "{text}"
    );
    for child in [None, Some(&owned_by(&json!("u9")))] {
        let (text, gone) = reconcile(&workspace, child, &[shard()], 0);
        assert!(text.contains("WorkspaceContentDeleted=True"), "{text}");
        assert!(!text.contains("delete"), "{text}");
        assert!(gone.finalizers().is_empty());
    }
}

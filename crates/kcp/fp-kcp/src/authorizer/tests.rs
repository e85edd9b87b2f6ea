//! Tests kcp's chain of authorization checks.

use super::*;
use crate::testing::{entry, key};
use fp_auth::AUTHENTICATED;
use fp_auth::rbac::RbacKind;
use serde_json::{Value, json};

struct Fixture(WorkspaceAuthorizer);

impl Fixture {
    fn new() -> Self {
        let fixture = Self(WorkspaceAuthorizer {
            paths: Arc::new(Paths::new(Arc::default())),
            rbac: Arc::default(),
            resolver: Arc::new(ShardResolver::new(Vec::new())),
            exports: Arc::default(),
        });
        for object in crate::assets::parse_list(crate::assets::ADMIN_KUBE_RBAC)
            .into_iter()
            .chain(crate::assets::parse_list(crate::assets::ADMIN_KCP_RBAC))
        {
            let kind = object["kind"].as_str().unwrap().to_lowercase() + "s";
            fixture.rbac("system:admin", &kind, Value::Object(object));
        }
        for object in crate::assets::parse_list(crate::assets::ROOT_RBAC) {
            let kind = object["kind"].as_str().unwrap().to_lowercase() + "s";
            fixture.rbac("root", &kind, Value::Object(object));
        }
        for (name, phase, annotations) in [
            ("root", "Ready", json!({})),
            ("team", "Ready", json!({})),
            ("early", "Scheduling", json!({})),
            ("dying", "Terminating", json!({})),
            ("closed", "Ready", json!({names::REQUIRED_GROUPS: "devs,leads;ops"})),
        ] {
            let object = json!({"metadata": {"name": "cluster", "annotations": annotations}, "status": {"phase": phase}});
            let key = key(name, "", "cluster");
            fixture.0.paths.clusters().apply(&key, Some(&entry(&key, object)));
            fixture.rbac(name, "clusterrolebindings", admin_binding("alice"));
        }
        fixture
    }

    fn rbac(&self, cluster: &str, resource: &str, object: Value) {
        let text = |path: &str| object["metadata"][path].as_str().unwrap_or("").to_owned();
        let key = key(cluster, &text("namespace"), &text("name"));
        self.0.rbac.apply(
            RbacKind::from_resource(resource).unwrap(),
            &key,
            Some(&entry(&key, object)),
        );
    }

    /// `request` has the form `verb resource.group[/subresource]` or `verb /path`.
    fn check(&self, user: &User, cluster: &str, request: &str, want: &str) {
        self.check_deep(user, cluster, request, want, false);
    }

    fn check_deep(&self, user: &User, cluster: &str, request: &str, want: &str, deep: bool) {
        let (verb, target) = request.split_once(' ').unwrap();
        let path = target.starts_with('/').then_some(target);
        let (target, subresource) =
            target.split_once('/').filter(|_| path.is_none()).unwrap_or((target, ""));
        let (resource, group) = target.split_once('.').unwrap_or((target, ""));
        let scope = ClusterScope::One(crate::testing::cluster(cluster));
        let attributes = Attributes {
            user,
            cluster: Some(&scope),
            verb,
            group: if path.is_some() { "" } else { group },
            version: "v1",
            resource: if path.is_some() { "" } else { resource },
            subresource,
            namespace: "",
            name: "",
            path,
            deep,
        };
        let result = self.0.decide(scope.one().unwrap(), &attributes, &mut Vec::new());
        let got = match result {
            Ok(()) => "allowed".to_owned(),
            Err(r) => format!("{}{}", r.log_reason, if r.is_final { "!" } else { "" }),
        };
        assert_eq!(got, want, "{} {cluster} {request}", user.name);
    }
}

fn admin_binding(user: &str) -> Value {
    json!({
        "metadata": {"name": "workspace-admin"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "User", "name": user}],
    })
}

#[test]
fn requires_workspace_access() {
    let fixture = Fixture::new();
    let alice = User::new("alice", &[AUTHENTICATED]);
    let bob = User::new("bob", &[AUTHENTICATED]);
    fixture.check(&alice, "team", "delete configmaps", "allowed");
    fixture.check(&bob, "team", "get configmaps", "no verb=access permission on /");
    fixture.check(&bob, "nowhere", "get configmaps", "logical cluster not found");
    fixture.check(&alice, "early", "get configmaps", "not permitted due to phase \"Scheduling\"");
    fixture.check(&alice, "dying", "get configmaps", "allowed");
    fixture.check(&bob, "root", "get /api", "allowed");
    fixture.check(&bob, "root", "list configmaps", "no role allows it");
    fixture.check(&bob, "root", "use workspacetypes.tenancy.kcp.io", "no role allows it");
    fixture.check(&alice, "system:admin", "get configmaps", "logical cluster not found");
    fixture.check(
        &User::new("kcp-admin", &["system:kcp:admin", AUTHENTICATED]),
        "team",
        "get secrets",
        "allowed",
    );
    let initializer = User::new("vw", &["system:kcp:initializer:root:x"]);
    fixture.check(&initializer, "dying", "delete secrets", "no verb=access permission on /");
    let initializer = User { attested_in: Some(crate::testing::cluster("dying")), ..initializer };
    fixture.check(&initializer, "dying", "delete secrets", "allowed");
    fixture.check(&initializer, "team", "delete secrets", "no verb=access permission on /");
    fixture.check(&bob, "root", "get /metrics", "no role allows it");
}

#[test]
fn changes_in_system_admin_apply_immediately() {
    let (fixture, zoe) = (Fixture::new(), User::new("zoe", &[AUTHENTICATED]));
    let denied = "no verb=access permission on /";
    for (bound, want) in [("max", denied), ("zoe", "allowed"), ("max", denied)] {
        fixture.rbac("system:admin", "clusterrolebindings", admin_binding(bound));
        fixture.check(&zoe, "team", "get secrets", want);
    }
}

#[test]
fn required_groups() {
    let fixture = Fixture::new();
    let denied = "user is not a member of required groups: devs,leads;ops!";
    fixture.check(&User::new("alice", &[AUTHENTICATED, "devs"]), "closed", "get secrets", denied);
    fixture.check(
        &User::new("alice", &[AUTHENTICATED, "devs", "leads"]),
        "closed",
        "get secrets",
        "allowed",
    );
    fixture.check(&User::new("alice", &[AUTHENTICATED, "ops"]), "closed", "get secrets", "allowed");
    fixture.check(&User::new("x", &[groups::ADMIN]), "closed", "get secrets", "allowed");
    fixture.check_deep(&User::new("alice", &[]), "closed", "get secrets", "allowed", true);
}

#[test]
fn foreign_service_accounts_need_an_invitation_to_skip_required_groups() {
    let fixture = Fixture::new();
    let mut robot = User::new("system:serviceaccount:ns:robot", &[AUTHENTICATED]);
    effective::confine(&mut robot, &crate::testing::cluster("team"));
    let mut everyone = admin_binding(AUTHENTICATED);
    everyone["subjects"][0]["kind"] = "Group".into();
    fixture.rbac("closed", "clusterrolebindings", everyone);
    let denied = "user is not a member of required groups: devs,leads;ops!";
    fixture.check(&robot, "closed", "get secrets", denied);
    fixture.rbac(
        "closed",
        "clusterrolebindings",
        admin_binding("system:kcp:serviceaccount:team:ns:robot"),
    );
    fixture.check(&robot, "closed", "get secrets", "allowed");
}

#[test]
fn status_of_system_crds() {
    let fixture = Fixture::new();
    let alice = User::new("alice", &[AUTHENTICATED]);
    let denied = "apibindings status updates not permitted!";
    fixture.check(&alice, "team", "update apibindings.apis.kcp.io/status", denied);
    fixture.check_deep(&alice, "team", "update apibindings.apis.kcp.io/status", denied, true);
    fixture.check(&alice, "team", "update apibindings.apis.kcp.io", "allowed");
}

#[test]
fn maximal_permission_policy() {
    let fixture = Fixture::new();
    let export = key("root", "", "tenancy.kcp.io");
    let object = json!({
        "metadata": {"name": "tenancy.kcp.io", "annotations": {names::PATH: "root"}},
        "spec": {"maximalPermissionPolicy": {"local": {}}},
    });
    fixture.0.exports.apply(&export, Some(&entry(&export, object)));
    let binding = key("team", "", "b");
    let identity = "8b12fa27a3c48b89e06f37d21638ebe26171f1f0ec18dbdc04f4dbeac38c0322";
    let object = json!({
        "spec": {"reference": {"export": {"path": "root", "name": "tenancy.kcp.io"}}},
        "status": {"apiExportClusterName": "root", "boundResources": [{
            "group": "tenancy.kcp.io", "resource": "workspaces", "storageVersions": ["v1alpha1"],
            "schema": {"name": "s", "UID": "u", "identityHash": identity},
        }]},
    });
    fixture.0.resolver.apply_binding(&binding, Some(&entry(&binding, object)));
    let alice = User::new("alice", &[AUTHENTICATED]);
    let denied = "maximal permission policy of export root:tenancy.kcp.io";
    fixture.check(&alice, "team", "create workspaces.tenancy.kcp.io", "allowed");
    fixture.check(&alice, "team", "list workspaces.tenancy.kcp.io/status", "allowed");
    fixture.check(&alice, "team", "update workspaces.tenancy.kcp.io/status", denied);
    fixture.check(&User::new("alice", &[]), "team", "create workspaces.tenancy.kcp.io", denied);
    // Impersonated users may only act in the requested cluster, which is not the export's.
    let mut scoped = alice.clone();
    scoped.extra.insert(effective::SCOPES.into(), vec!["cluster:team".into()]);
    fixture.check(&scoped, "team", "create workspaces.tenancy.kcp.io", "allowed");
    fixture.check(&scoped, "team", "update workspaces.tenancy.kcp.io/status", denied);
    fixture.check_deep(
        &User::new("alice", &[]),
        "team",
        "create workspaces.tenancy.kcp.io",
        "allowed",
        true,
    );
}

/// The response is identical whether or not the workspace exists.
#[tokio::test]
async fn denial_does_not_reveal_workspace_existence() {
    let fixture = Fixture::new();
    let bob = User::new("bob", &[AUTHENTICATED]);
    for cluster in ["team", "early", "closed", "nowhere", "system:admin"] {
        let scope = ClusterScope::One(crate::testing::cluster(cluster));
        let attributes =
            Attributes::for_resource(&bob, Some(&scope), "get", ["", "v1", "configmaps"]);
        let verdict = fixture.0.authorize(&attributes).await;
        assert_ne!(verdict.decision, Decision::Allow);
        assert_eq!((verdict.reason.as_str(), verdict.hint), (DENIED, NO_ACCESS_HINT), "{cluster}");
    }
}

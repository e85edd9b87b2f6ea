//! Workspace authorization: RBAC and the checks that kcp runs before it.
//!
//! Follows kcp's `pkg/authorization`. The checks are, in order: required groups, workspace content,
//! status of system CRDs, maximal permission policy, then RBAC in `system:admin` and in the
//! cluster. The caller only sees "access granted" or "access denied". The deciding check is logged.
//!
//! Invariant: a user without access to a workspace gets the same response whether or not it exists.

use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use fp_auth::rbac::{Rbac, RuleSources};
use fp_auth::{Attributes, Authorizer, Check, Decision, Rules, User, Verdict, effective};
use fp_base::{ClusterName, ClusterScope};

use crate::api::Phase;
use crate::clusters::Clusters;
use crate::exports::Exports;
use crate::names::{self, group, groups};
use crate::resolver::ShardResolver;

/// The reason given for every denial. Clients and kcp's tests match it exactly.
pub const DENIED: &str = "access denied";
const GRANTED: &str = "access granted";
/// The hint returned whenever access to a workspace is denied, regardless of the cause.
pub const NO_ACCESS_HINT: &str =
    "the workspace does not exist, or you do not have access to it (verb \"access\" on \"/\")";

pub(crate) const EXPORT_GONE_HINT: &str = "the APIExport no longer exists, so you can only read and delete objects, and remove their finalizers";
const NO_ROLE: &str = "no role allows it";

static ADMIN: LazyLock<ClusterName> = LazyLock::new(|| ClusterName::system(names::system::ADMIN));

/// The authorizer for all users except `system:masters`.
pub struct WorkspaceAuthorizer {
    pub clusters: Arc<Clusters>,
    pub rbac: Arc<Rbac>,
    pub resolver: Arc<ShardResolver>,
    pub exports: Arc<Exports>,
}

/// The result of a single check.
type CheckResult = Result<(), Denial>;

struct Denial {
    /// The hint that the caller receives in addition to [`DENIED`].
    hint: &'static str,
    /// Whether this is an explicit denial, which later authorizers cannot override.
    is_final: bool,
    log_reason: String,
}

impl Denial {
    fn no_access(log_reason: impl Into<String>) -> Self {
        Self { hint: NO_ACCESS_HINT, is_final: false, log_reason: log_reason.into() }
    }

    fn denied(log_reason: impl Into<String>) -> Self {
        Self { hint: "", is_final: false, log_reason: log_reason.into() }
    }

    /// Turns "no opinion" into a denial.
    fn deny(self) -> Self {
        Self { is_final: true, ..self }
    }
}

#[async_trait]
impl Authorizer for WorkspaceAuthorizer {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Verdict {
        let Some(cluster) = attributes.cluster.and_then(ClusterScope::one) else {
            return Verdict::no_opinion(DENIED);
        };
        let mut checks = Vec::with_capacity(6);
        let verdict = match self.decide(cluster, attributes, &mut checks) {
            Ok(()) => Verdict::allow(GRANTED),
            Err(denial) => {
                checks.last_mut().expect("a check has failed").reason = denial.log_reason.into();
                let decision = if denial.is_final { Decision::Deny } else { Decision::NoOpinion };
                Verdict::new(decision, DENIED).with_hint(denial.hint)
            }
        };
        Verdict { checks, ..verdict }
    }

    async fn rules(&self, user: &User, cluster: &ClusterScope, namespace: &str) -> Rules {
        let Some(cluster) = cluster.one() else { return Rules::default() };
        let bootstrap = RuleSources { bindings: &ADMIN, roles: &[&ADMIN] };
        let (mut rules, mut is_complete) = self.rbac.rules(bootstrap, user, cluster, namespace);
        if *cluster != *ADMIN {
            let local = RuleSources { bindings: cluster, roles: &[cluster, &ADMIN] };
            let (local_rules, is_local_complete) = self.rbac.rules(local, user, cluster, namespace);
            rules.extend(local_rules);
            is_complete &= is_local_complete;
        }
        let incomplete = (!is_complete).then(|| "the user has too many rules".to_owned());
        Rules { rules, incomplete }
    }
}

impl WorkspaceAuthorizer {
    /// Runs the checks in order and records them in `checks`, using kcp's names.
    fn decide(
        &self,
        cluster: &ClusterName,
        request: &Attributes<'_>,
        checks: &mut Vec<Check>,
    ) -> CheckResult {
        let mut check = |name, result: CheckResult| {
            checks.push(Check::new(name, "passed"));
            result
        };
        if request.deep && !cluster.is_system() {
            // A deep review checks a permission in this cluster without requiring access to the
            // workspace.
            check("03-systemcrd", system_crd_status(request))?;
            return self.rbac(cluster, request, checks);
        }
        check("01-requiredgroups", self.required_groups(cluster, request.user))?;
        check("02-content", self.workspace_content(cluster, request))?;
        check("03-systemcrd", system_crd_status(request))?;
        check("04-maxpermissionpolicy", self.maximal_permission_policy(cluster, request))?;
        if is_attested(request.user, cluster) {
            return Ok(());
        }
        self.rbac(cluster, request, checks)
    }

    fn required_groups(&self, cluster: &ClusterName, user: &User) -> CheckResult {
        let member = |group: &str| effective::in_group(user, cluster, group);
        if member(groups::LOGICAL_CLUSTER_ADMIN) || effective::is_service_account(user) {
            return Ok(());
        }
        let info = self
            .clusters
            .get(cluster)
            .ok_or_else(|| Denial::no_access("logical cluster not found"))?;
        let Some(required) = &info.required_groups else { return Ok(()) };
        let clauses = required.split(';').chain([
            groups::ADMIN,
            groups::BOOTSTRAPPER,
            groups::EXTERNAL_LOGICAL_CLUSTER_ADMIN,
        ]);
        if clauses.into_iter().any(|clause| clause.split(',').all(member)) {
            return Ok(());
        }
        Err(Denial::no_access(format!("user is not a member of required groups: {required}"))
            .deny())
    }

    fn workspace_content(&self, cluster: &ClusterName, request: &Attributes<'_>) -> CheckResult {
        if request.path.is_some_and(fp_base::url::is_shard_path) {
            return Ok(());
        }
        if cluster.is_system() {
            return Err(Denial::no_access("system clusters are for system:masters"));
        }
        let user = request.user;
        if effective::in_group(user, cluster, groups::LOGICAL_CLUSTER_ADMIN) {
            return Ok(());
        }
        let info = self
            .clusters
            .get(cluster)
            .ok_or_else(|| Denial::no_access("LogicalCluster not found").deny())?;
        if matches!(info.phase, Phase::Scheduling | Phase::Unavailable) {
            let phase = info.phase.as_str();
            return Err(Denial::no_access(format!("not permitted due to phase {phase:?}")));
        }
        if is_attested(user, cluster) {
            return Ok(());
        }
        if effective::is_service_account(user) && effective::in_scope(user, cluster.as_str()) {
            return Ok(());
        }
        let access = Attributes {
            deep: request.deep,
            ..Attributes::for_path(request.user, request.cluster, "access", "/")
        };
        if self.allowed(cluster, cluster, &access) {
            return Ok(());
        }
        Err(Denial::no_access("no verb=access permission on /"))
    }

    /// Enforces the maximal permission policy of a bound resource's export. RBAC in the export's
    /// cluster must allow the request for `apis.kcp.io:binding:<user>`.
    fn maximal_permission_policy(
        &self,
        cluster: &ClusterName,
        request: &Attributes<'_>,
    ) -> CheckResult {
        if request.path.is_some() {
            return Ok(());
        }
        let Some((export_cluster, name)) =
            self.resolver.bound_export(cluster, request.group, request.resource)
        else {
            return Ok(());
        };
        let Some(export_cluster) = export_cluster else {
            return Err(Denial::denied(format!("the cluster of export {name} is not known")));
        };
        // If the export is missing, its policy is unknown. kcp then allows everything, but we only
        // let consumers clean up. Admission restricts their updates (`admission::orphaned`).
        let Some(export) = self.exports.get(&export_cluster, &name) else {
            if matches!(
                request.verb,
                "get" | "list" | "watch" | "update" | "patch" | "delete" | "deletecollection"
            ) {
                return Ok(());
            }
            return Err(Denial {
                hint: EXPORT_GONE_HINT,
                ..Denial::denied(format!("export {export_cluster}:{name} no longer exists"))
            });
        };
        if !export.has_policy {
            return Ok(());
        }
        let allows = |user: &User| {
            let user = effective::prefixed(user, groups::BINDING_PREFIX);
            self.allowed(&export.cluster, cluster, &Attributes { user: &user, ..request.clone() })
        };
        // Tenants may impersonate anyone in their own workspace, which must not bypass the policy.
        let callers = std::iter::successors(request.user.impersonator.as_deref(), |by| {
            by.impersonator.as_deref()
        });
        if allows(request.user) && callers.filter(|by| !by.in_group(groups::ADMIN)).all(allows) {
            return Ok(());
        }
        Err(Denial::denied(format!("maximal permission policy of export {export_cluster}:{name}")))
    }

    /// Evaluates RBAC using the bindings in `rules_cluster` and in `system:admin`. Bindings in
    /// `system:admin` always refer to the roles there, never to a workspace's roles. The user's
    /// scopes are checked against `request_cluster`.
    fn allowed(
        &self,
        rules_cluster: &ClusterName,
        request_cluster: &ClusterName,
        request: &Attributes<'_>,
    ) -> bool {
        let local = RuleSources { bindings: rules_cluster, roles: &[rules_cluster, &ADMIN] };
        let bootstrap = RuleSources { bindings: &ADMIN, roles: &[&ADMIN] };
        let allows = |sources| self.rbac.allows(sources, request_cluster, request);
        allows(bootstrap) || allows(local)
    }

    /// Evaluates RBAC for the request itself, and records the binding that allows it in `checks`.
    fn rbac(
        &self,
        cluster: &ClusterName,
        request: &Attributes<'_>,
        checks: &mut Vec<Check>,
    ) -> CheckResult {
        let bootstrap = RuleSources { bindings: &ADMIN, roles: &[&ADMIN] };
        let local = RuleSources { bindings: cluster, roles: &[cluster, &ADMIN] };
        for (name, sources) in [("05-bootstrap", bootstrap), ("05-local", local)] {
            if let Some(binding) = self.rbac.allowed_by(sources, cluster, request) {
                checks.push(Check::new(name, binding));
                return Ok(());
            }
            checks.push(Check { has_no_opinion: true, ..Check::new(name, NO_ROLE) });
        }
        Err(Denial::denied(NO_ROLE))
    }
}

/// Denies access to the status of APIBindings and APIExports. Only the server writes it, as a
/// member of `system:masters`.
fn system_crd_status(request: &Attributes<'_>) -> CheckResult {
    let status =
        request.path.is_none() && request.group == group::APIS && request.subresource == "status";
    if status && matches!(request.resource, "apibindings" | "apiexports") {
        return Err(
            Denial::denied(format!("{} status updates not permitted", request.resource)).deny()
        );
    }
    Ok(())
}

/// Returns whether a virtual workspace has already checked the request against a WorkspaceType's
/// permissions. kcp uses a group for this, which any identity provider could issue.
fn is_attested(user: &User, cluster: &ClusterName) -> bool {
    user.attested_in.as_ref() == Some(cluster)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{entry, key};
    use fp_auth::AUTHENTICATED;
    use fp_auth::rbac::RbacKind;
    use serde_json::{Value, json};

    struct Fixture(WorkspaceAuthorizer);

    impl Fixture {
        fn new() -> Self {
            let fixture = Self(WorkspaceAuthorizer {
                clusters: Arc::default(),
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
                fixture.0.clusters.apply(&key, Some(&entry(&key, object)));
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
        fixture.check(
            &alice,
            "early",
            "get configmaps",
            "not permitted due to phase \"Scheduling\"",
        );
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
        let initializer =
            User { attested_in: Some(crate::testing::cluster("dying")), ..initializer };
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
        fixture.check(
            &User::new("alice", &[AUTHENTICATED, "devs"]),
            "closed",
            "get secrets",
            denied,
        );
        fixture.check(
            &User::new("alice", &[AUTHENTICATED, "devs", "leads"]),
            "closed",
            "get secrets",
            "allowed",
        );
        fixture.check(
            &User::new("alice", &[AUTHENTICATED, "ops"]),
            "closed",
            "get secrets",
            "allowed",
        );
        fixture.check(&User::new("x", &[groups::ADMIN]), "closed", "get secrets", "allowed");
        fixture.check_deep(&User::new("alice", &[]), "closed", "get secrets", "allowed", true);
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
            assert_eq!(
                (verdict.reason.as_str(), verdict.hint),
                (DENIED, NO_ACCESS_HINT),
                "{cluster}"
            );
        }
    }
}

//! Who may do what in a workspace: kcp's order of checks around RBAC.
//!
//! Rules: kcp `pkg/authorization`: required groups, workspace content, status of
//! system CRDs, maximal permission policy, then RBAC of `system:admin` and of the cluster. The
//! caller learns "access granted" or "access denied" and not which step said so; that is logged.
//!
//! Invariant: whoever is not let into a workspace gets the same words whether it exists or not.

use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use fp_auth::rbac::{Rbac, Sources};
use fp_auth::{Attributes, Authorizer, Check, Decision, Rules, User, Verdict, effective};
use fp_base::{ClusterName, ClusterScope, Segment};

use crate::api::{ApiExportSpec, Phase};
use crate::clusters::Clusters;
use crate::named::NamedIndex;
use crate::names::{self, group, groups};
use crate::resolver::Tiers;

/// The reason of every refusal: clients and kcp's tests compare it as a whole.
pub const DENIED: &str = "access denied";
const GRANTED: &str = "access granted";
/// Told at the gate of a workspace, the same for all that is wrong there.
pub const NOT_LET_IN: &str =
    "the workspace does not exist, or you are not let in (verb \"access\" on \"/\")";

const NO_ROLE: &str = "no role allows it";

static ADMIN: LazyLock<ClusterName> = LazyLock::new(|| ClusterName::system(names::system::ADMIN));

/// The authorizer of everyone but `system:masters`.
pub struct Workspaces {
    pub clusters: Arc<Clusters>,
    pub rbac: Arc<Rbac>,
    pub tiers: Arc<Tiers>,
    /// APIExports, table `customresources`.
    pub exports: Arc<NamedIndex<ApiExportSpec>>,
}

/// A step's answer: go on, or why not.
type Step = Result<(), Refusal>;

struct Refusal {
    /// What the caller is told beyond [`DENIED`].
    hint: &'static str,
    /// A denial that no later authorizer may overrule.
    final_: bool,
    logged: String,
}

impl Refusal {
    fn gate(logged: impl Into<String>) -> Self {
        Self { hint: NOT_LET_IN, final_: false, logged: logged.into() }
    }

    fn denied(logged: impl Into<String>) -> Self {
        Self { hint: "", final_: false, logged: logged.into() }
    }

    /// Turns "no opinion" into a denial.
    fn deny(self) -> Self {
        Self { final_: true, ..self }
    }
}

#[async_trait]
impl Authorizer for Workspaces {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Verdict {
        let Some(cluster) = attributes.cluster.and_then(ClusterScope::one) else {
            return Verdict::no_opinion(DENIED);
        };
        let mut checks = Vec::with_capacity(6);
        let verdict = match self.decide(cluster, attributes, &mut checks) {
            Ok(()) => Verdict::allow(GRANTED),
            Err(refusal) => {
                checks.last_mut().expect("a check has failed").reason = refusal.logged.into();
                let decision = if refusal.final_ { Decision::Deny } else { Decision::NoOpinion };
                Verdict::new(decision, DENIED).with_hint(refusal.hint)
            }
        };
        Verdict { checks, ..verdict }
    }

    async fn rules(&self, user: &User, cluster: &ClusterScope, namespace: &str) -> Rules {
        let Some(cluster) = cluster.one() else { return Rules::default() };
        let bootstrap = Sources { bindings: &ADMIN, roles: &[&ADMIN] };
        let (mut rules, mut is_complete) = self.rbac.rules(bootstrap, user, cluster, namespace);
        if *cluster != *ADMIN {
            let local = Sources { bindings: cluster, roles: &[cluster, &ADMIN] };
            let (more, are_all) = self.rbac.rules(local, user, cluster, namespace);
            rules.extend(more);
            is_complete &= are_all;
        }
        let incomplete = (!is_complete).then(|| "the user has too many rules".to_owned());
        Rules { rules, incomplete }
    }
}

impl Workspaces {
    /// Runs the checks in order, and lists them in `checks` under kcp's names.
    fn decide(
        &self,
        cluster: &ClusterName,
        asked: &Attributes<'_>,
        checks: &mut Vec<Check>,
    ) -> Step {
        let mut check = |name, step: Step| {
            checks.push(Check::new(name, "passed"));
            step
        };
        if asked.deep && !cluster.is_system() {
            // The review asks about a right in this cluster, not whether its subject may enter.
            check("03-systemcrd", system_crd_status(asked))?;
            return self.rbac(cluster, asked, checks);
        }
        check("01-requiredgroups", self.required_groups(cluster, asked.user))?;
        check("02-content", self.content(cluster, asked))?;
        check("03-systemcrd", system_crd_status(asked))?;
        check("04-maxpermissionpolicy", self.maximal_permission_policy(cluster, asked))?;
        if is_attested(asked.user, cluster) {
            return Ok(());
        }
        self.rbac(cluster, asked, checks)
    }

    fn required_groups(&self, cluster: &ClusterName, user: &User) -> Step {
        let member = |group: &str| effective::in_group(user, cluster, group);
        if member(groups::LOGICAL_CLUSTER_ADMIN) || effective::is_service_account(user) {
            return Ok(());
        }
        let facts =
            self.clusters.get(cluster).ok_or_else(|| Refusal::gate("logical cluster not found"))?;
        let Some(required) = &facts.required_groups else { return Ok(()) };
        let clauses = required.split(';').chain([
            groups::ADMIN,
            groups::BOOTSTRAPPER,
            groups::EXTERNAL_LOGICAL_CLUSTER_ADMIN,
        ]);
        if clauses.into_iter().any(|clause| clause.split(',').all(member)) {
            return Ok(());
        }
        Err(Refusal::gate(format!("user is not a member of required groups: {required}")).deny())
    }

    fn content(&self, cluster: &ClusterName, asked: &Attributes<'_>) -> Step {
        if asked.path.is_some_and(fp_base::url::is_shard_path) {
            return Ok(());
        }
        if cluster.is_system() {
            return Err(Refusal::gate("system clusters are for system:masters"));
        }
        let user = asked.user;
        if effective::in_group(user, cluster, groups::LOGICAL_CLUSTER_ADMIN) {
            return Ok(());
        }
        let facts = self
            .clusters
            .get(cluster)
            .ok_or_else(|| Refusal::gate("LogicalCluster not found").deny())?;
        if matches!(facts.phase, Phase::Scheduling | Phase::Unavailable) {
            let phase = facts.phase.as_str();
            return Err(Refusal::gate(format!("not permitted due to phase {phase:?}")));
        }
        if is_attested(user, cluster) {
            return Ok(());
        }
        if effective::is_service_account(user) && effective::in_scope(user, cluster.as_str()) {
            return Ok(());
        }
        let access = Attributes {
            deep: asked.deep,
            ..Attributes::of_path(asked.user, asked.cluster, "access", "/")
        };
        if self.allowed(cluster, cluster, &access) {
            return Ok(());
        }
        Err(Refusal::gate("no verb=access permission on /"))
    }

    /// A bound resource of an export with a policy: the policy's roles, in the export's cluster,
    /// must allow it to `apis.kcp.io:binding:<user>`.
    fn maximal_permission_policy(&self, cluster: &ClusterName, asked: &Attributes<'_>) -> Step {
        if asked.path.is_some() {
            return Ok(());
        }
        let Some((home, name)) = self.tiers.bound_export(cluster, asked.group, asked.resource)
        else {
            return Ok(());
        };
        let Some(home) = home else {
            return Err(Refusal::denied(format!("the cluster of export {name} is not known")));
        };
        // Without the export, its policy is unknown. kcp then allows everything; we only let
        // consumers read and delete what they have.
        let Some(export) = self.exports.get(&Segment::CustomResources, &home, &name) else {
            if matches!(asked.verb, "get" | "list" | "watch" | "delete" | "deletecollection") {
                return Ok(());
            }
            return Err(Refusal::denied(format!("export {home}:{name} no longer exists")));
        };
        let policy = export.value.maximal_permission_policy.as_ref();
        if policy.is_none_or(|p| p.local.is_none()) {
            return Ok(());
        }
        let allows = |user: &User| {
            let user = effective::prefixed(user, groups::BINDING_PREFIX);
            self.allowed(&export.cluster, cluster, &Attributes { user: &user, ..asked.clone() })
        };
        // Tenants may impersonate anyone in their own workspace, which must not lift the policy.
        let callers = std::iter::successors(asked.user.impersonator.as_deref(), |by| {
            by.impersonator.as_deref()
        });
        if allows(asked.user) && callers.filter(|by| !by.in_group(groups::ADMIN)).all(allows) {
            return Ok(());
        }
        Err(Refusal::denied(format!("maximal permission policy of export {home}:{name}")))
    }

    /// RBAC with the bindings of `rules_of` and those of `system:admin`. The latter mean the roles
    /// beside them, whatever roles the workspace has. The user's scopes are checked against
    /// `requested`, the cluster that the request is for.
    fn allowed(
        &self,
        rules_of: &ClusterName,
        requested: &ClusterName,
        asked: &Attributes<'_>,
    ) -> bool {
        let local = Sources { bindings: rules_of, roles: &[rules_of, &ADMIN] };
        let bootstrap = Sources { bindings: &ADMIN, roles: &[&ADMIN] };
        let allows = |sources| self.rbac.allows(sources, requested, asked);
        allows(bootstrap) || allows(local)
    }

    /// The same for the request itself. The check names the binding that allows it.
    fn rbac(&self, cluster: &ClusterName, asked: &Attributes<'_>, checks: &mut Vec<Check>) -> Step {
        let bootstrap = Sources { bindings: &ADMIN, roles: &[&ADMIN] };
        let local = Sources { bindings: cluster, roles: &[cluster, &ADMIN] };
        for (name, sources) in [("05-bootstrap", bootstrap), ("05-local", local)] {
            if let Some(binding) = self.rbac.allowed_by(sources, cluster, asked) {
                checks.push(Check::new(name, binding));
                return Ok(());
            }
            checks.push(Check { has_no_opinion: true, ..Check::new(name, NO_ROLE) });
        }
        Err(Refusal::denied(NO_ROLE))
    }
}

/// Only the server itself (which is a master) writes these.
fn system_crd_status(asked: &Attributes<'_>) -> Step {
    let status =
        asked.path.is_none() && asked.group == group::APIS && asked.subresource == "status";
    if status && matches!(asked.resource, "apibindings" | "apiexports") {
        return Err(
            Refusal::denied(format!("{} status updates not permitted", asked.resource)).deny()
        );
    }
    Ok(())
}

/// Whether a virtual workspace has checked the request against a WorkspaceType's permissions. kcp
/// trusts a group for this, which any identity provider could issue.
fn is_attested(user: &User, cluster: &ClusterName) -> bool {
    user.attested_in.as_ref() == Some(cluster)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{entry, key};
    use fp_auth::AUTHENTICATED;
    use fp_auth::rbac::Kind;
    use serde_json::{Value, json};

    struct World(Workspaces);

    impl World {
        fn new() -> Self {
            let world = Self(Workspaces {
                clusters: Arc::default(),
                rbac: Arc::default(),
                tiers: Arc::new(Tiers::new(Vec::new())),
                exports: Arc::new(NamedIndex::new(|o| crate::api::part(o, "spec"))),
            });
            for object in crate::assets::many(crate::assets::ADMIN_KUBE_RBAC)
                .into_iter()
                .chain(crate::assets::many(crate::assets::ADMIN_KCP_RBAC))
            {
                let kind = object["kind"].as_str().unwrap().to_lowercase() + "s";
                world.rbac("system:admin", &kind, Value::Object(object));
            }
            for object in crate::assets::many(crate::assets::ROOT_RBAC) {
                let kind = object["kind"].as_str().unwrap().to_lowercase() + "s";
                world.rbac("root", &kind, Value::Object(object));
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
                world.0.clusters.apply(&key, Some(&entry(&key, object)));
                world.rbac(name, "clusterrolebindings", admin_of("alice"));
            }
            world
        }

        fn rbac(&self, cluster: &str, resource: &str, object: Value) {
            let text = |path: &str| object["metadata"][path].as_str().unwrap_or("").to_owned();
            let key = key(cluster, &text("namespace"), &text("name"));
            self.0.rbac.apply(Kind::of(resource).unwrap(), &key, Some(&entry(&key, object)));
        }

        /// `asked`: `verb resource.group[/subresource]` or `verb /path`.
        fn check(&self, user: &User, cluster: &str, asked: &str, want: &str) {
            self.check_deep(user, cluster, asked, want, false);
        }

        fn check_deep(&self, user: &User, cluster: &str, asked: &str, want: &str, deep: bool) {
            let (verb, what) = asked.split_once(' ').unwrap();
            let path = what.starts_with('/').then_some(what);
            let (what, subresource) =
                what.split_once('/').filter(|_| path.is_none()).unwrap_or((what, ""));
            let (resource, group) = what.split_once('.').unwrap_or((what, ""));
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
            let step = self.0.decide(scope.one().unwrap(), &attributes, &mut Vec::new());
            let got = match step {
                Ok(()) => "allowed".to_owned(),
                Err(r) => format!("{}{}", r.logged, if r.final_ { "!" } else { "" }),
            };
            assert_eq!(got, want, "{} {cluster} {asked}", user.name);
        }
    }

    fn admin_of(user: &str) -> Value {
        json!({
            "metadata": {"name": "workspace-admin"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": "User", "name": user}],
        })
    }

    #[test]
    fn gate() {
        let world = World::new();
        let alice = User::new("alice", &[AUTHENTICATED]);
        let bob = User::new("bob", &[AUTHENTICATED]);
        world.check(&alice, "team", "delete configmaps", "allowed");
        world.check(&bob, "team", "get configmaps", "no verb=access permission on /");
        world.check(&bob, "nowhere", "get configmaps", "logical cluster not found");
        world.check(&alice, "early", "get configmaps", "not permitted due to phase \"Scheduling\"");
        world.check(&alice, "dying", "get configmaps", "allowed");
        world.check(&bob, "root", "get /api", "allowed");
        world.check(&bob, "root", "list configmaps", "no role allows it");
        world.check(&bob, "root", "use workspacetypes.tenancy.kcp.io", "no role allows it");
        world.check(&alice, "system:admin", "get configmaps", "logical cluster not found");
        world.check(
            &User::new("kcp-admin", &["system:kcp:admin", AUTHENTICATED]),
            "team",
            "get secrets",
            "allowed",
        );
        let initializer = User::new("vw", &["system:kcp:initializer:root:x"]);
        world.check(&initializer, "dying", "delete secrets", "no verb=access permission on /");
        let initializer =
            User { attested_in: Some(crate::testing::cluster("dying")), ..initializer };
        world.check(&initializer, "dying", "delete secrets", "allowed");
        world.check(&initializer, "team", "delete secrets", "no verb=access permission on /");
        world.check(&bob, "root", "get /metrics", "no role allows it");
    }

    #[test]
    fn changes_in_system_admin_apply_at_once() {
        let (world, zoe) = (World::new(), User::new("zoe", &[AUTHENTICATED]));
        let denied = "no verb=access permission on /";
        for (bound, want) in [("max", denied), ("zoe", "allowed"), ("max", denied)] {
            world.rbac("system:admin", "clusterrolebindings", admin_of(bound));
            world.check(&zoe, "team", "get secrets", want);
        }
    }

    #[test]
    fn required_groups() {
        let world = World::new();
        let refused = "user is not a member of required groups: devs,leads;ops!";
        world.check(
            &User::new("alice", &[AUTHENTICATED, "devs"]),
            "closed",
            "get secrets",
            refused,
        );
        world.check(
            &User::new("alice", &[AUTHENTICATED, "devs", "leads"]),
            "closed",
            "get secrets",
            "allowed",
        );
        world.check(
            &User::new("alice", &[AUTHENTICATED, "ops"]),
            "closed",
            "get secrets",
            "allowed",
        );
        world.check(&User::new("x", &[groups::ADMIN]), "closed", "get secrets", "allowed");
        world.check_deep(&User::new("alice", &[]), "closed", "get secrets", "allowed", true);
    }

    #[test]
    fn status_of_system_crds() {
        let world = World::new();
        let alice = User::new("alice", &[AUTHENTICATED]);
        let refused = "apibindings status updates not permitted!";
        world.check(&alice, "team", "update apibindings.apis.kcp.io/status", refused);
        world.check_deep(&alice, "team", "update apibindings.apis.kcp.io/status", refused, true);
        world.check(&alice, "team", "update apibindings.apis.kcp.io", "allowed");
    }

    #[test]
    fn maximal_permission_policy() {
        let world = World::new();
        let export = key("root", "", "tenancy.kcp.io");
        let object = json!({
            "metadata": {"name": "tenancy.kcp.io", "annotations": {names::PATH: "root"}},
            "spec": {"maximalPermissionPolicy": {"local": {}}},
        });
        world.0.exports.apply(&Segment::CustomResources, &export, Some(&entry(&export, object)));
        let binding = key("team", "", "b");
        let identity = "8b12fa27a3c48b89e06f37d21638ebe26171f1f0ec18dbdc04f4dbeac38c0322";
        let object = json!({
            "spec": {"reference": {"export": {"path": "root", "name": "tenancy.kcp.io"}}},
            "status": {"apiExportClusterName": "root", "boundResources": [{
                "group": "tenancy.kcp.io", "resource": "workspaces", "storageVersions": ["v1alpha1"],
                "schema": {"name": "s", "UID": "u", "identityHash": identity},
            }]},
        });
        world.0.tiers.apply_binding(&binding, Some(&entry(&binding, object)));
        let alice = User::new("alice", &[AUTHENTICATED]);
        let refused = "maximal permission policy of export root:tenancy.kcp.io";
        world.check(&alice, "team", "create workspaces.tenancy.kcp.io", "allowed");
        world.check(&alice, "team", "list workspaces.tenancy.kcp.io/status", "allowed");
        world.check(&alice, "team", "update workspaces.tenancy.kcp.io/status", refused);
        world.check(&User::new("alice", &[]), "team", "create workspaces.tenancy.kcp.io", refused);
        // Impersonated users may only act in the requested cluster, which is not the export's.
        let mut scoped = alice.clone();
        scoped.extra.insert(effective::SCOPES.into(), vec!["cluster:team".into()]);
        world.check(&scoped, "team", "create workspaces.tenancy.kcp.io", "allowed");
        world.check(&scoped, "team", "update workspaces.tenancy.kcp.io/status", refused);
        world.check_deep(
            &User::new("alice", &[]),
            "team",
            "create workspaces.tenancy.kcp.io",
            "allowed",
            true,
        );
    }

    /// The same bytes whether the workspace exists or not.
    #[tokio::test]
    async fn nothing_leaks_at_the_gate() {
        let world = World::new();
        let bob = User::new("bob", &[AUTHENTICATED]);
        for cluster in ["team", "early", "closed", "nowhere", "system:admin"] {
            let scope = ClusterScope::One(crate::testing::cluster(cluster));
            let attributes =
                Attributes::for_resource(&bob, Some(&scope), "get", ["", "v1", "configmaps"]);
            let verdict = world.0.authorize(&attributes).await;
            assert_ne!(verdict.decision, Decision::Allow);
            assert_eq!((verdict.reason.as_str(), verdict.hint), (DENIED, NOT_LET_IN), "{cluster}");
        }
    }
}

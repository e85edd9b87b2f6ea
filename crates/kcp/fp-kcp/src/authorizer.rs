//! Workspace authorization: RBAC and the checks that kcp runs before it.
//!
//! Follows kcp's `pkg/authorization`. The checks are, in order: required groups, workspace content,
//! status of system CRDs, maximal permission policy, then RBAC in `system:admin` and in the
//! cluster. The caller only sees "access granted" or "access denied". The deciding check is logged.
//!
//! Invariant: a user without access to a workspace gets the same response whether or not it exists.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use fp_auth::rbac::{Rbac, RuleSources};
use fp_auth::{Attributes, Authorizer, Check, Decision, Rules, User, Verdict, effective};
use fp_base::{ClusterName, ClusterScope};

use crate::api::Phase;
use crate::directory::Paths;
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
    pub paths: Arc<Paths>,
    pub rbac: Arc<Rbac>,
    pub resolver: Arc<ShardResolver>,
    pub exports: Arc<Exports>,
}

/// A caller's effective identities in the cluster of the request.
type Identities<'a> = [Cow<'a, User>];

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
        let users = effective::users(user, Some(cluster));
        let (mut rules, mut is_complete) = self.rbac.rules(bootstrap, &users, namespace);
        if *cluster != *ADMIN {
            let local = RuleSources { bindings: cluster, roles: &[cluster, &ADMIN] };
            let (local_rules, is_local_complete) = self.rbac.rules(local, &users, namespace);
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
        let users = &effective::users(request.user, Some(cluster));
        if request.deep && !cluster.is_system() {
            // A deep review checks a permission in this cluster without requiring access to the
            // workspace.
            check("03-systemcrd", system_crd_status(request))?;
            return self.rbac(cluster, users, request, checks);
        }
        check("01-requiredgroups", self.required_groups(cluster, users, request.user))?;
        check("02-content", self.workspace_content(cluster, users, request))?;
        check("03-systemcrd", system_crd_status(request))?;
        check("04-maxpermissionpolicy", self.maximal_permission_policy(cluster, request))?;
        if is_attested(request.user, cluster) {
            return Ok(());
        }
        self.rbac(cluster, users, request, checks)
    }

    fn required_groups(
        &self,
        cluster: &ClusterName,
        users: &Identities<'_>,
        user: &User,
    ) -> CheckResult {
        let member = |group: &str| users.iter().any(|user| user.in_group(group));
        if member(groups::LOGICAL_CLUSTER_ADMIN) || is_local_service_account(user, cluster) {
            return Ok(());
        }
        let info = self
            .paths
            .clusters()
            .get(cluster)
            .ok_or_else(|| Denial::no_access("logical cluster not found"))?;
        let Some(required) = &info.required_groups else { return Ok(()) };
        let clauses = required.split(';').chain([
            groups::ADMIN,
            groups::BOOTSTRAPPER,
            groups::EXTERNAL_LOGICAL_CLUSTER_ADMIN,
        ]);
        if clauses.into_iter().any(|clause| clause.split(',').all(member))
            || self.is_invited_service_account(cluster, user)
        {
            return Ok(());
        }
        Err(Denial::no_access(format!("user is not a member of required groups: {required}"))
            .deny())
    }

    /// Returns whether the user is a service account of another cluster that has been granted access
    /// by name or by its cluster. kcp exempts all service accounts from the required groups, but any
    /// tenant can create one.
    fn is_invited_service_account(&self, cluster: &ClusterName, user: &User) -> bool {
        effective::global_service_account(user).is_some_and(|mut global| {
            global.groups.retain(|group| group != fp_auth::AUTHENTICATED);
            self.allowed(
                cluster,
                &[Cow::Owned(global)],
                &Attributes::for_path(user, None, "access", "/"),
            )
        })
    }

    fn workspace_content(
        &self,
        cluster: &ClusterName,
        users: &Identities<'_>,
        request: &Attributes<'_>,
    ) -> CheckResult {
        if request.path.is_some_and(fp_base::url::is_shard_path) {
            return Ok(());
        }
        if cluster.is_system() {
            return Err(Denial::no_access("system clusters are for system:masters"));
        }
        let user = request.user;
        if users.iter().any(|user| user.in_group(groups::LOGICAL_CLUSTER_ADMIN)) {
            return Ok(());
        }
        let info = self
            .paths
            .clusters()
            .get(cluster)
            .ok_or_else(|| Denial::no_access("LogicalCluster not found").deny())?;
        if matches!(info.phase, Phase::Scheduling | Phase::Unavailable) {
            let phase = info.phase.as_str();
            return Err(Denial::no_access(format!("not permitted due to phase {phase:?}")));
        }
        if is_attested(user, cluster)
            || is_local_service_account(user, cluster)
            || self.allowed(cluster, users, &Attributes::for_path(user, None, "access", "/"))
        {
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
            let user = effective::prefixed(
                &self.as_known_to(&export.cluster, user),
                groups::BINDING_PREFIX,
            );
            self.allowed(&export.cluster, &effective::users(&user, Some(cluster)), request)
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

    /// Returns the user as a provider's policy may rely on it. A consumer with its own issuer can
    /// choose any name and groups, so those only count if the issuer is configured in the provider's
    /// workspace or above it.
    fn as_known_to<'u>(&self, provider: &ClusterName, user: &'u User) -> Cow<'u, User> {
        let home = effective::home(user).filter(|_| !effective::is_service_account(user));
        let is_trusted = |home| {
            let issuer =
                ClusterName::parse(home).ok().and_then(|home| self.paths.type_cluster(&home));
            issuer.is_some_and(|issuer| self.paths.is_within(provider, &issuer))
        };
        if home.is_none_or(is_trusted) {
            return Cow::Borrowed(user);
        }
        Cow::Owned(User::new(fp_auth::ANONYMOUS, &[fp_auth::AUTHENTICATED]))
    }

    /// Evaluates RBAC using the bindings in `rules_cluster` and in `system:admin`. Bindings in
    /// `system:admin` always refer to the roles there, never to a workspace's roles.
    fn allowed(
        &self,
        rules_cluster: &ClusterName,
        users: &Identities<'_>,
        request: &Attributes<'_>,
    ) -> bool {
        let local = RuleSources { bindings: rules_cluster, roles: &[rules_cluster, &ADMIN] };
        let bootstrap = RuleSources { bindings: &ADMIN, roles: &[&ADMIN] };
        let allows = |sources| self.rbac.allows(sources, users, request);
        allows(bootstrap) || allows(local)
    }

    /// Evaluates RBAC for the request itself, and records the binding that allows it in `checks`.
    fn rbac(
        &self,
        cluster: &ClusterName,
        users: &Identities<'_>,
        request: &Attributes<'_>,
        checks: &mut Vec<Check>,
    ) -> CheckResult {
        let bootstrap = RuleSources { bindings: &ADMIN, roles: &[&ADMIN] };
        let local = RuleSources { bindings: cluster, roles: &[cluster, &ADMIN] };
        for (name, sources) in [("05-bootstrap", bootstrap), ("05-local", local)] {
            if let Some(binding) = self.rbac.allowed_by(sources, users, request) {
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

fn is_local_service_account(user: &User, cluster: &ClusterName) -> bool {
    effective::is_service_account(user) && effective::in_scope(user, cluster.as_str())
}

/// Returns whether a virtual workspace has already checked the request against a WorkspaceType's
/// permissions. kcp uses a group for this, which any identity provider could issue.
fn is_attested(user: &User, cluster: &ClusterName) -> bool {
    user.attested_in.as_ref() == Some(cluster)
}

#[cfg(test)]
mod tests;

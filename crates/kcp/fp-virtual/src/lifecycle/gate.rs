//! Authorizes requests to a lifecycle virtual workspace, and chooses the user that they run as.
//!
//! Invariant: any tenant can own a WorkspaceType, so acting for its hook grants nothing outside the
//! workspace that waits for it.

use std::sync::Arc;

use fp_auth::{Attributes, Authorizer, Check, User, Verdict, effective, rules};
use fp_base::{ClusterName, ClusterScope};
use fp_informer::{Entry, Table};
use fp_kcp::admission::TypeLookup;
use fp_kcp::api::{self, UserInfo};
use fp_kcp::clusters::is_marked_inactive;
use fp_kcp::names::{self, group, groups};
use fp_verbs::surface::Gate;

use super::hook::Hook;

#[derive(Clone, Copy)]
pub enum Access {
    LogicalClusters,
    Content,
}

/// State shared by the gates of all hooks.
pub struct Gates {
    pub authorizer: Arc<dyn Authorizer>,
    pub logical_clusters: Arc<Table>,
    pub types: TypeLookup,
}

impl Gates {
    pub fn gate(self: &Arc<Self>, hook: Arc<Hook>, access: Access) -> Gate {
        let gates = self.clone();
        Arc::new(move |attributes| {
            let (gates, hook) = (gates.clone(), hook.clone());
            Box::pin(async move { gates.decide(&hook, access, attributes).await })
        })
    }

    pub fn logical_cluster(&self, cluster: &ClusterName) -> Option<Arc<Entry>> {
        self.logical_clusters.get(&fp_registry::key(cluster, "", names::LOGICAL_CLUSTER))
    }

    async fn decide(&self, hook: &Hook, access: Access, attributes: &Attributes<'_>) -> Verdict {
        let type_verdict = self.may_act_for(hook, attributes.user).await;
        if !type_verdict.allowed() {
            let reason = format!(
                "access denied: this requires the verb {:?} on the WorkspaceType, and access to its workspace",
                hook.verb
            );
            return Verdict { reason, hint: "", ..type_verdict };
        }
        if matches!(access, Access::LogicalClusters) {
            return type_verdict;
        }
        match self.content_user(hook, attributes) {
            Ok(user) => {
                let verdict =
                    self.authorizer.authorize(&Attributes { user: &user, ..*attributes }).await;
                Verdict { acts_as: Some(Arc::new(user)), ..verdict }
            }
            Err(message) => {
                let reason = format!("{} {:?} {message}", hook.noun, hook.name);
                Verdict { checks: vec![Check::new("lifecycle", message)], ..Verdict::deny(reason) }
            }
        }
    }

    async fn may_act_for(&self, hook: &Hook, user: &User) -> Verdict {
        let (cluster, name) = hook.workspace_type();
        let cluster = ClusterName::parse(cluster).ok().map(ClusterScope::One);
        let attributes = Attributes {
            name,
            ..Attributes::for_resource(
                user,
                cluster.as_ref(),
                hook.verb,
                [group::TENANCY, "v1alpha1", "workspacetypes"],
            )
        };
        self.authorizer.authorize(&attributes).await
    }

    /// Returns the user that a request for workspace content runs as, or the reason for denying it.
    fn content_user(&self, hook: &Hook, attributes: &Attributes<'_>) -> Result<User, String> {
        // Use the same message whether or not the workspace exists.
        const NO_ACCESS: &str = "cannot access this workspace";
        let cluster = attributes.cluster.and_then(ClusterScope::one).ok_or(NO_ACCESS)?;
        let object = self.logical_cluster(cluster).ok_or(NO_ACCESS)?.object();
        if !hook.is_pending(&object) || is_marked_inactive(&object) {
            return Err(NO_ACCESS.into());
        }
        // Clients always need discovery, even to remove a hook whose type has been deleted.
        if attributes.path.is_some() {
            return Ok(attested_user(hook, attributes.user, cluster));
        }
        let workspace_type = match hook.workspace_type() {
            ("system", _) => None,
            (cluster, name) => {
                Some((self.types)(cluster, name).ok_or("no longer has a WorkspaceType")?)
            }
        };
        let permissions =
            workspace_type.as_ref().map_or(&[][..], |found| hook.permissions(&found.value));
        if permissions.is_empty() {
            let creator = api::creator(&object).ok_or_else(|| {
                format!("needs {}Permissions, because the workspace has no creator", hook.noun)
            })?;
            return Ok(as_creator(creator, attributes.user, cluster));
        }
        if !permissions.iter().any(|rule| rules::allows(rule, attributes)) {
            return Err(format!("denied by {}Permissions", hook.noun));
        }
        Ok(attested_user(hook, attributes.user, cluster))
    }
}

/// Returns the caller, marked as authorized in `cluster`.
fn attested_user(hook: &Hook, caller: &User, cluster: &ClusterName) -> User {
    let mut user = User { attested_in: Some(cluster.clone()), ..caller.clone() };
    user.groups.insert(0, format!("{}{}", hook.group_prefix, hook.name));
    user
}

/// Returns the workspace's creator, restricted according to the privileges of `caller`.
///
/// kcp uses the creator's full identity. That would let the owner of a type bind exports with the
/// creator's permissions, or use an administrator's privileges.
fn as_creator(creator: UserInfo, caller: &User, cluster: &ClusterName) -> User {
    let UserInfo { username: name, uid, groups, extra } = creator;
    let mut user = User { name, uid, groups, extra, ..User::default() };
    let cluster_scope = || vec![format!("cluster:{cluster}")];
    // A creator who was confined to the parent workspace is confined to this one instead.
    user.extra.entry(effective::SCOPES.into()).and_modify(|scopes| *scopes = cluster_scope());
    if caller.is_master() {
        return user;
    }
    let is_privileged = |group: &str| group == groups::MASTERS || group.starts_with("system:kcp:");
    user.groups
        .retain(|group| !is_privileged(group) || effective::in_group(caller, cluster, group));
    if effective::in_group(caller, cluster, groups::ADMIN) {
        return user;
    }
    // Outside the workspace, only the caller's own permissions apply.
    user.extra.insert(effective::SCOPES.into(), cluster_scope());
    user.extra.insert(effective::WARRANT.into(), vec![effective::warrant(caller.clone())]);
    User { impersonator: Some(Arc::new(caller.clone())), ..user }
}

//! Authorizes requests to a lifecycle virtual workspace, and chooses the user that they run as.
//!
//! Invariant: any tenant can own a WorkspaceType, so acting for its hook grants nothing outside the
//! workspace that waits for it.

use std::sync::Arc;

use fp_auth::{Attributes, Authorizer, Check, User, Verdict, effective, rules};
use fp_base::{ClusterName, ClusterScope};
use fp_informer::{Entry, Table};
use fp_kcp::admission::TypeLookup;
use fp_kcp::api::{self, LogicalClusterSpec, UserInfo};
use fp_kcp::clusters::is_marked_inactive;
use fp_kcp::names::{self, group, groups};
use fp_verbs::surface::Gate;

use super::hook::Hook;

#[derive(Clone, Copy)]
pub enum Access {
    LogicalClusters,
    Content,
}

/// What the gates of all hooks read.
pub struct Gates {
    pub authorizer: Arc<dyn Authorizer>,
    pub logical_clusters: Arc<Table>,
    pub types: TypeLookup,
}

impl Gates {
    pub fn gate(self: &Arc<Self>, hook: Arc<Hook>, access: Access) -> Gate {
        let gates = self.clone();
        Arc::new(move |asked| {
            let (gates, hook) = (gates.clone(), hook.clone());
            Box::pin(async move { gates.decide(&hook, access, asked).await })
        })
    }

    pub fn logical_cluster(&self, cluster: &ClusterName) -> Option<Arc<Entry>> {
        self.logical_clusters.get(&fp_registry::key(cluster, "", names::LOGICAL_CLUSTER))
    }

    async fn decide(&self, hook: &Hook, access: Access, asked: &Attributes<'_>) -> Verdict {
        let on_type = self.may_act_for(hook, asked.user).await;
        if !on_type.allowed() {
            let reason = format!(
                "access denied: this requires the verb {:?} on the WorkspaceType, and access to its workspace",
                hook.verb
            );
            return Verdict { reason, hint: "", ..on_type };
        }
        if matches!(access, Access::LogicalClusters) {
            return on_type;
        }
        match self.content_user(hook, asked) {
            Ok(user) => {
                let verdict =
                    self.authorizer.authorize(&Attributes { user: &user, ..*asked }).await;
                Verdict { acts_as: Some(Arc::new(user)), ..verdict }
            }
            Err(why) => {
                let reason = format!("{} {:?} {why}", hook.noun, hook.name);
                Verdict { checks: vec![Check::new("lifecycle", why)], ..Verdict::deny(reason) }
            }
        }
    }

    async fn may_act_for(&self, hook: &Hook, user: &User) -> Verdict {
        let (cluster, name) = hook.workspace_type();
        let cluster = ClusterName::parse(cluster).ok().map(ClusterScope::One);
        let asked = Attributes {
            name,
            ..Attributes::for_resource(
                user,
                cluster.as_ref(),
                hook.verb,
                [group::TENANCY, "v1alpha1", "workspacetypes"],
            )
        };
        self.authorizer.authorize(&asked).await
    }

    /// The user as which a request reaches the content, or why it may not.
    fn content_user(&self, hook: &Hook, asked: &Attributes<'_>) -> Result<User, String> {
        // The same words whether or not the workspace exists.
        const CLOSED: &str = "cannot access this workspace";
        let cluster = asked.cluster.and_then(ClusterScope::one).ok_or(CLOSED)?;
        let object = self.logical_cluster(cluster).ok_or(CLOSED)?.object();
        if !hook.is_pending(&object) || is_marked_inactive(&object) {
            return Err(CLOSED.into());
        }
        // Clients need discovery, also to remove a hook whose type is gone.
        if asked.path.is_some() {
            return Ok(attested(hook, asked.user, cluster));
        }
        let workspace_type = match hook.workspace_type() {
            ("system", _) => None,
            (cluster, name) => {
                Some((self.types)(cluster, name).ok_or("has no WorkspaceType any more")?)
            }
        };
        let permissions =
            workspace_type.as_ref().map_or(&[][..], |found| hook.permissions(&found.value));
        if permissions.is_empty() {
            let creator = api::part::<LogicalClusterSpec>(&object, "spec").created_by;
            let creator = creator.ok_or_else(|| {
                format!("needs {}Permissions, because the workspace has no creator", hook.noun)
            })?;
            return Ok(as_creator(creator, asked.user, cluster));
        }
        if !permissions.iter().any(|rule| rules::allows(rule, asked)) {
            return Err(format!("denied by {}Permissions", hook.noun));
        }
        Ok(attested(hook, asked.user, cluster))
    }
}

/// The caller, marked as authorized in `cluster`.
fn attested(hook: &Hook, caller: &User, cluster: &ClusterName) -> User {
    let mut user = User { attested_in: Some(cluster.clone()), ..caller.clone() };
    user.groups.insert(0, format!("{}{}", hook.group_prefix, hook.name));
    user
}

/// The creator of a workspace, as far as `caller` may act as that user.
///
/// kcp hands over the whole identity. The owner of a type could then bind exports with the creator's
/// permissions, or use an administrator's privileges.
fn as_creator(creator: UserInfo, caller: &User, cluster: &ClusterName) -> User {
    let UserInfo { username: name, uid, groups, extra } = creator;
    let mut user = User { name, uid, groups, extra, ..User::default() };
    let only_here = || vec![format!("cluster:{cluster}")];
    // A creator who was confined to the parent workspace is confined to this one instead.
    user.extra.entry(effective::SCOPES.into()).and_modify(|scopes| *scopes = only_here());
    if caller.is_master() {
        return user;
    }
    let is_privileged = |group: &str| group == groups::MASTERS || group.starts_with("system:kcp:");
    user.groups
        .retain(|group| !is_privileged(group) || effective::in_group(caller, cluster, group));
    if effective::in_group(caller, cluster, groups::ADMIN) {
        return user;
    }
    // Outside the workspace, only the caller's own permissions count.
    user.extra.insert(effective::SCOPES.into(), only_here());
    // This gives a service account a global name, to which scopes do not apply.
    user.extra.remove(effective::CLUSTER_NAME);
    user.extra.insert(effective::WARRANT.into(), vec![effective::warrant(caller.clone())]);
    User { impersonator: Some(Arc::new(caller.clone())), ..user }
}

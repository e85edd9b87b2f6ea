//! Home workspaces. Getting the Workspace `~` in root creates a logical cluster for the caller.
//!
//! Follows kcp's `pkg/server/home_workspaces.go`. No Workspace is stored, and the cluster's name is
//! a hash of the user's name.
//!
//! Invariant: a name that a tenant has chosen never gets a home workspace. Tenants could otherwise
//! take other users' homes, or create any number of them.

use std::sync::Arc;
use std::time::Duration;

use fp_auth::{Attributes, User, Verdict, effective};
use fp_base::{ClusterName, ClusterScope};
use fp_kcp::admission::TypeLookup;
use fp_kcp::admission::counts::ObjectCounts;
use fp_kcp::api::{self, LogicalClusterSpec, Phase, TypeRef, UserInfo};
use fp_kcp::directory::Paths;
use fp_kcp::indexes::Indexes;
use fp_kcp::{hash, names, workspacetype};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::{Reason, Status};
use fp_verbs::authorize::forbidden;
use fp_verbs::local::ObjectRef;
use fp_verbs::surface::{GetHome, HOME};
use fp_verbs::{LocalClient, Surface};
use serde_json::json;

const HOME_TYPE: &str = "root:home";
/// A new home is usually ready within milliseconds, so the request waits instead of failing.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const POLLS_MAX: usize = 100;

/// Returns the function that serves home workspaces on a shard.
pub fn getter(shard: Arc<Surface>, indexes: &Indexes) -> GetHome {
    let server = Arc::new(User::new("system:apiserver", &[names::groups::MASTERS]));
    let homes = Arc::new(Homes {
        client: LocalClient::new(shard, server),
        types: indexes.type_lookup(),
        counts: indexes.objects.clone(),
        paths: indexes.paths.clone(),
    });
    Arc::new(move |user| Box::pin(homes.clone().get(user)))
}

struct Homes {
    client: LocalClient,
    types: TypeLookup,
    counts: Arc<ObjectCounts>,
    paths: Arc<Paths>,
}

impl Homes {
    async fn get(self: Arc<Self>, user: &User) -> Result<Object, Status> {
        let directory = &self.client.surface().directory;
        let (root, gvr) = (ClusterScope::One(ClusterName::root()), directory.workspace_resource());
        let resource = [&*gvr.group, &gvr.version, &gvr.resource];
        let request = Attributes {
            name: HOME,
            ..Attributes::for_resource(user, Some(&root), "create", resource)
        };
        let deny = |reason| forbidden(&request, &Verdict::no_opinion(reason));
        let cluster = hash::home_cluster_name(&user.name).filter(|_| has_global_name(user));
        let cluster = cluster.ok_or_else(|| {
            deny("service accounts and workspace-scoped users have no home workspace")
        })?;

        let gvr = &directory.cluster_resource();
        let home =
            ObjectRef { cluster: &cluster, gvr, namespace: "", name: names::LOGICAL_CLUSTER };
        let mut logical_cluster = match self.client.get(home).await {
            Err(status) if status.reason == Reason::NotFound => {
                if !self.client.surface().authorizer.authorize(&request).await.allowed() {
                    return Err(deny("workspace access not permitted"));
                }
                if let Some(message) = self.counts.limit_error(&cluster, &self.paths) {
                    return Err(forbidden(&request, &Verdict::no_opinion(message)));
                }
                self.create(home, user).await?
            }
            found => found?.object(),
        };
        // Older versions let any Workspace choose the name of its cluster.
        if api::parse_field::<LogicalClusterSpec>(&logical_cluster, "spec").owner.is_some() {
            return Err(deny("another workspace uses the home's cluster; ask an administrator"));
        }
        for _ in 0..POLLS_MAX {
            if Phase::of(&logical_cluster) > Phase::Initializing {
                return Ok(workspace(&cluster, &logical_cluster));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            logical_cluster = self.client.get_cached(home).await?.object();
        }
        Err(Status::too_many_requests("Creating the home workspace", 1))
    }

    /// Creates the LogicalCluster. Its controller then makes the user an admin and initializes it.
    async fn create(&self, home: ObjectRef<'_>, user: &User) -> Result<Object, Status> {
        let type_ref = TypeRef::parse(HOME_TYPE).expect("the constant is a type reference");
        let types = workspacetype::resolve("root", &type_ref, None, &*self.types)
            .and_then(|home_type| workspacetype::aliases(&home_type, &*self.types))
            .map_err(Status::internal)?;
        let owner = UserInfo::of(user);
        let mut object = Object::new();
        object.set_meta("name", names::LOGICAL_CLUSTER);
        object.set_annotation(names::OWNER, &owner.to_json());
        object.set_annotation(names::LOGICAL_CLUSTER_TYPE, HOME_TYPE);
        object.set_annotation(names::PATH, &format!("user:{}", user.name));
        let spec = json!({"createdBy": owner, "initializers": workspacetype::initializers(&types)});
        object.insert("spec".into(), spec);
        match self.client.create(home.cluster, home.gvr, object).await {
            Err(status) if status.reason == Reason::AlreadyExists => {
                Ok(self.client.get(home).await?.object())
            }
            created => created,
        }
    }
}

/// Returns whether the user's name means the same person in every workspace.
fn has_global_name(user: &User) -> bool {
    let is_admin = |by: &Arc<User>| by.is_master() || by.in_group(names::groups::ADMIN);
    user.name != fp_auth::ANONYMOUS
        && user.impersonator.as_ref().is_none_or(is_admin)
        && !effective::is_service_account(user)
        && effective::home(user).is_none()
        && effective::in_scope(user, ClusterName::root().as_str())
}

/// Describes a home's LogicalCluster as a Workspace.
fn workspace(cluster: &ClusterName, logical_cluster: &Object) -> Object {
    let mut workspace = Object::new();
    workspace.insert("apiVersion".into(), "tenancy.kcp.io/v1alpha1".into());
    workspace.insert("kind".into(), "Workspace".into());
    workspace.set_meta("name", names::LOGICAL_CLUSTER);
    workspace.map_mut(&["spec"]).insert("cluster".into(), cluster.as_str().into());
    for (from, to, field) in [
        ("metadata", "metadata", "creationTimestamp"),
        ("status", "spec", "URL"),
        ("status", "status", "phase"),
        ("status", "status", "conditions"),
    ] {
        if let Some(value) = logical_cluster.at(&[from, field]) {
            workspace.map_mut(&[to]).insert(field.into(), value.clone());
        }
    }
    workspace
}

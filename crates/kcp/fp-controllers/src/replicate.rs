//! Marks objects for replication to other shards. ClusterRoles, ClusterRoleBindings and
//! LogicalClusters get the annotation `internal.kcp.io/replicate`, which lists the API groups that
//! need them.
//!
//! Follows kcp's `pkg/reconciler/{apis,core,tenancy}/replicate*`.

pub mod plan;

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use fp_base::{ClusterName, Revision};
use fp_informer::{Change, Entry, ObjectKey};
use fp_kcp::names::{self, group};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};
use parking_lot::Mutex;

use crate::action::{self, Plan};
use crate::context::{ControllerContext, cluster_scoped, gvr, key};
use crate::routes::{Controller, Keys, Route};

pub const ROLES: Controller = Controller {
    name: "kcp-replicate-clusterrole",
    routes: &[
        Route { group: group::RBAC, resource: "clusterroles", keys: Keys::Own },
        Route {
            group: group::RBAC,
            resource: "clusterrolebindings",
            keys: Keys::Change(role_of_binding),
        },
        Route {
            group: group::CORE,
            resource: "logicalclusters",
            keys: Keys::Lookup(roles_of_cluster),
        },
    ],
    watch: None,
    build: |context| Arc::new(Roles(context, GrantsCache::default())),
};

pub const BINDINGS: Controller = Controller {
    name: "kcp-replicate-clusterrolebinding",
    routes: &[
        Route { group: group::RBAC, resource: "clusterrolebindings", keys: Keys::Own },
        Route {
            group: group::RBAC,
            resource: "clusterroles",
            keys: Keys::Lookup(bindings_of_role),
        },
        Route {
            group: group::CORE,
            resource: "logicalclusters",
            keys: Keys::Lookup(bindings_of_cluster),
        },
    ],
    watch: None,
    build: |context| Arc::new(Bindings(context, GrantsCache::default())),
};

pub const LOGICAL_CLUSTERS: Controller = Controller {
    name: "kcp-replicate-logicalcluster",
    routes: &[
        Route {
            group: group::APIS,
            resource: "apiexports",
            keys: Keys::Change(keys_in_same_cluster),
        },
        Route {
            group: group::TENANCY,
            resource: "workspacetypes",
            keys: Keys::Change(keys_in_same_cluster),
        },
        Route { group: group::CORE, resource: "logicalclusters", keys: Keys::Own },
    ],
    watch: None,
    build: |context| Arc::new(LogicalClusters(context)),
};

fn keys_in_same_cluster(change: &Change) -> Vec<ObjectKey> {
    vec![key(&change.entry.key.cluster, names::LOGICAL_CLUSTER)]
}

fn keys_in(context: &ControllerContext, resource: &str, cluster: &ClusterName) -> Vec<ObjectKey> {
    let table = context.builtin_table(group::RBAC, resource);
    context.in_cluster(&table, cluster).iter().map(|e| e.key.clone()).collect()
}

fn roles_of_cluster(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    keys_in(context, "clusterroles", &object_key.cluster)
}

fn bindings_of_cluster(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    keys_in(context, "clusterrolebindings", &object_key.cluster)
}

/// Returns the key of a binding's role. It is read from the change, so this also works for a
/// deleted binding.
fn role_of_binding(change: &Change) -> Vec<ObjectKey> {
    let role = role_ref(&change.entry);
    role.map(|name| key(&change.entry.key.cluster, &name)).into_iter().collect()
}

/// Returns the name of a binding's role without parsing the subjects, of which there may be many.
fn role_ref(binding: &Entry) -> Option<String> {
    binding.pick(&[&["roleRef", "name"]]).text(&["roleRef", "name"]).map(str::to_owned)
}

/// Returns the ClusterRoleBindings that refer to a role.
fn bindings_to(context: &ControllerContext, role: &ObjectKey) -> Vec<Arc<Entry>> {
    let mut all = context
        .in_cluster(&context.builtin_table(group::RBAC, "clusterrolebindings"), &role.cluster);
    all.retain(|e| e.json_contains(&role.name) && role_ref(e).as_deref() == Some(&*role.name));
    all
}

fn bindings_of_role(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    bindings_to(context, object_key).iter().map(|e| e.key.clone()).collect()
}

/// Returns the groups for which a LogicalCluster is replicated.
fn cluster_groups(context: &ControllerContext, cluster: &ClusterName) -> Vec<String> {
    let annotation = context
        .logical_cluster(cluster)
        .and_then(|lc| lc.annotation(names::REPLICATE).map(str::to_owned));
    annotation.map(|a| a.split(',').map(str::to_owned).collect()).unwrap_or_default()
}

async fn annotate(
    context: &ControllerContext,
    object_key: &ObjectKey,
    gvr: fp_base::Gvr,
    object: &Object,
    groups: &[&str],
) -> Result<Next, Error> {
    let mut new = object.clone();
    plan::annotate(&mut new, groups);
    let update = action::update(cluster_scoped(&object_key.cluster, gvr), object, new);
    Ok(action::run(context, Plan::none().then(update.into_iter().collect())).await?)
}

/// Caches the grants of roles by revision, because a role can be large and have thousands of
/// bindings.
#[derive(Default)]
struct GrantsCache(Mutex<HashMap<Revision, plan::Grants>>);

const CACHED_ROLES_MAX: usize = 4096;

impl GrantsCache {
    fn grants(&self, role: &Entry) -> plan::Grants {
        if let Some(cached) = self.0.lock().get(&role.revision) {
            return *cached;
        }
        let grants = plan::Grants::of(&role.object());
        let mut cached = self.0.lock();
        if cached.len() == CACHED_ROLES_MAX {
            cached.clear();
        }
        cached.insert(role.revision, grants);
        grants
    }
}

/// Returns whether the annotation already lists exactly these groups.
fn is_annotated(entry: &Entry, groups: &[&str]) -> bool {
    let before = entry.pick(&[&["metadata", "annotations"]]);
    let mut after = before.clone();
    plan::annotate(&mut after, groups);
    after == before
}

struct Roles(Arc<ControllerContext>, GrantsCache);

#[async_trait]
impl Reconciler for Roles {
    fn name(&self) -> &'static str {
        ROLES.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let Some(entry) = self.0.builtin_table(group::RBAC, "clusterroles").get(object_key) else {
            return Ok(Next::Done);
        };
        if object_key.cluster.is_system() {
            return Ok(Next::Done);
        }
        let has_policy_binding = || {
            bindings_to(&self.0, object_key).iter().any(|e| plan::is_policy_binding(&e.object()))
        };
        let replicated = cluster_groups(&self.0, &object_key.cluster);
        let groups = plan::role_groups(self.1.grants(&entry), has_policy_binding, &replicated);
        if is_annotated(&entry, &groups) {
            return Ok(Next::Done);
        }
        annotate(&self.0, object_key, gvr::rbac("clusterroles"), &entry.object(), &groups).await
    }
}

struct Bindings(Arc<ControllerContext>, GrantsCache);

#[async_trait]
impl Reconciler for Bindings {
    fn name(&self) -> &'static str {
        BINDINGS.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let table = self.0.builtin_table(group::RBAC, "clusterrolebindings");
        let Some(entry) = table.get(object_key) else { return Ok(Next::Done) };
        if object_key.cluster.is_system() {
            return Ok(Next::Done);
        }
        let binding = entry.object();
        let roles = self.0.builtin_table(group::RBAC, "clusterroles");
        let role_name = binding.text(&["roleRef", "name"]).unwrap_or("");
        let find =
            |cluster: &ClusterName| roles.get(&key(cluster, role_name)).map(|e| self.1.grants(&e));
        let role =
            find(&object_key.cluster).or_else(|| find(&ClusterName::system(names::system::ADMIN)));
        let groups =
            plan::binding_groups(&binding, role, &cluster_groups(&self.0, &object_key.cluster));
        annotate(&self.0, object_key, gvr::rbac("clusterrolebindings"), &binding, &groups).await
    }
}

struct LogicalClusters(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for LogicalClusters {
    fn name(&self) -> &'static str {
        LOGICAL_CLUSTERS.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        let Some(object) = context.logical_cluster(&object_key.cluster) else {
            return Ok(Next::Done);
        };
        if object_key.cluster.is_system() || object.is_deleting() {
            return Ok(Next::Done);
        }
        let has =
            |table: &fp_informer::Table| !context.in_cluster(table, &object_key.cluster).is_empty();
        let mut groups = Vec::new();
        if has(&context.system_table(group::APIS, "apiexports")) {
            groups.push(group::APIS);
        }
        if context.workspace_types().is_some_and(|t| has(&t)) {
            groups.push(group::TENANCY);
        }
        annotate(context, object_key, gvr::logical_clusters(), &object, &groups).await
    }
}

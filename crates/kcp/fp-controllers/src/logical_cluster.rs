//! The LogicalCluster controller: phase, labels, promised objects, the owner's rights.

pub mod bindings;
pub mod plan;
pub(crate) mod snapshot;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fp_base::{ClusterName, Gvr};
use fp_go::time;
use fp_informer::{Change, ObjectKey};
use fp_kcp::api::{ExportRef, TypeRef};
use fp_kcp::names::{self, group};
use fp_kcp::references;
use fp_kcp::workspacetype::WorkspaceType;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};

use self::plan::WORKSPACE_ADMIN;
use self::snapshot::{Promised, Snapshot, Wanted};
use crate::action::{self, Action, Plan};
use crate::routes::{Controller, Keys, Route};
use crate::world::{World, cluster_scoped, gvr, key, seconds, since_secs};

/// Waiting for less than this is not worth a write.
const PATIENCE: Duration = Duration::from_secs(1);

pub const CONTROLLER: Controller = Controller {
    name: "kcp-logicalcluster",
    routes: &[
        Route { group: group::CORE, resource: "logicalclusters", keys: Keys::Own },
        Route { group: group::APIS, resource: "apibindings", keys: Keys::Change(of_same_cluster) },
        Route { group: "", resource: "namespaces", keys: Keys::Change(of_same_cluster) },
        Route { group: group::RBAC, resource: "clusterrolebindings", keys: Keys::Change(of_admin) },
        Route { group: group::TENANCY, resource: "workspacetypes", keys: Keys::Lookup(of_type) },
        Route { group: group::APIS, resource: "apiexports", keys: Keys::Lookup(of_export) },
    ],
    watch: None,
    make: |world| Arc::new(LogicalClusters(world)),
};

fn of_cluster(cluster: &ClusterName) -> ObjectKey {
    key(cluster, names::LOGICAL_CLUSTER)
}

fn of_same_cluster(change: &Change) -> Vec<ObjectKey> {
    vec![of_cluster(&change.entry.key.cluster)]
}

fn of_admin(change: &Change) -> Vec<ObjectKey> {
    if &*change.entry.key.name == WORKSPACE_ADMIN { of_same_cluster(change) } else { Vec::new() }
}

/// The clusters of a WorkspaceType, or of one that extends it.
fn of_type(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    with_type(world, |kind| kind.cluster == at.cluster && *kind.name == *at.name)
}

/// The clusters whose type binds an export of this name by default.
fn of_export(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    with_type(world, |kind| {
        kind.value.default_api_bindings.iter().any(|bound| *bound.export == *at.name)
    })
}

/// The clusters for which `fits` is true of their type or one that it extends. A type that cannot
/// be resolved may be waiting for the change.
fn with_type(world: &World, fits: impl Fn(&WorkspaceType) -> bool) -> Vec<ObjectKey> {
    let mut known: HashMap<(TypeRef, Option<Box<str>>), bool> = HashMap::new();
    let mut found = Vec::new();
    for (cluster, facts) in world.paths.clusters().all() {
        let Some(kind) = &facts.kind else { continue };
        let recorded = facts.type_cluster.as_deref();
        let fits_type = || {
            let closure = world.type_closure(kind, recorded);
            closure.map_or(true, |closure| closure.iter().any(|kind| fits(kind)))
        };
        if *known.entry((kind.clone(), recorded.map(Into::into))).or_insert_with(fits_type) {
            found.push(of_cluster(&cluster));
        }
    }
    found
}

struct LogicalClusters(Arc<World>);

#[async_trait]
impl Reconciler for LogicalClusters {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        8
    }

    async fn reconcile(&self, at: &ObjectKey) -> Result<Next, Error> {
        let world = &self.0;
        if world.paths.is_being_emptied(&at.cluster) {
            return Ok(Next::Done);
        }
        let Some(object) = world.logical_cluster(&at.cluster) else { return Ok(Next::Done) };
        if at.cluster.is_system() && at.cluster != ClusterName::system(names::system::SHARD) {
            return Ok(action::run(world, expel(world, &at.cluster, &object)).await?);
        }
        let entries = |table: Arc<fp_informer::Table>| world.in_cluster(&table, &at.cluster);
        let namespaces: Vec<String> = entries(world.builtin("", "namespaces"))
            .iter()
            .map(|e| e.key.name.to_string())
            .collect();
        let bindings: Vec<Object> =
            entries(world.system(group::APIS, "apibindings")).iter().map(|e| e.object()).collect();
        let admin = key(&at.cluster, WORKSPACE_ADMIN);
        let now = time::now();
        let age = seconds(&now) - since_secs(&object, "creationTimestamp");
        let snapshot = Snapshot {
            cluster: at.cluster.clone(),
            object: &object,
            shard_name: &world.config.shard_name,
            external_url: &world.config.external_url,
            namespaces: &namespaces,
            has_admin: world.builtin(group::RBAC, "clusterrolebindings").get(&admin).is_some(),
            promised: promised(world, &object, &bindings),
            now: &now,
            waited_long: age > PATIENCE.as_secs() as i64,
        };
        let next = action::run(world, plan::plan(&snapshot)).await?;
        if next == Next::Done && !snapshot.waited_long && !plan::initializers(&object).is_empty() {
            return Ok(Next::After(PATIENCE * 2));
        }
        Ok(next)
    }
}

/// Removes a LogicalCluster from a system cluster, and the user that it made an administrator
/// there. Only users can have put it there, which older versions let them.
fn expel(world: &World, cluster: &ClusterName, object: &Object) -> Plan {
    tracing::warn!(%cluster, "a user has made this system cluster a workspace: taking it back");
    let delete = |gvr: Gvr, name: &str, uid: &str| Action::Delete {
        at: cluster_scoped(cluster, gvr),
        name: name.to_owned(),
        uid: uid.to_owned(),
    };
    let admin =
        world.builtin(group::RBAC, "clusterrolebindings").get(&key(cluster, WORKSPACE_ADMIN));
    let admin = admin.map(|entry| {
        delete(gvr::rbac("clusterrolebindings"), WORKSPACE_ADMIN, entry.object().uid())
    });
    let own = delete(gvr::logical_clusters(), names::LOGICAL_CLUSTER, object.uid());
    Plan::none().then(admin.into_iter().collect()).then(vec![own])
}

/// Whether an export is in the cluster to which its path led when the type was written.
fn is_recorded(kind: &WorkspaceType, export: &ExportRef, cluster: &ClusterName) -> bool {
    let key = references::key(&export.path, &export.export);
    kind.value.recorded.exports.get(&key).is_none_or(|recorded| recorded == cluster.as_str())
}

/// The default bindings of the closure of the workspace's type.
fn promised<'a>(world: &World, object: &Object, bindings: &'a [Object]) -> Option<Promised<'a>> {
    let kind = TypeRef::parse(object.annotation(names::LOGICAL_CLUSTER_TYPE)?)?;
    let closure = world.type_closure(&kind, object.annotation(names::TYPE_CLUSTER));
    let wanted = closure.map(|closure| {
        let of_type = |t: &Arc<WorkspaceType>| {
            let maintain = t.value.default_api_binding_lifecycle.as_deref() == Some("Maintain");
            let path_of = |e: &ExportRef| {
                if e.path.is_empty() { t.cluster.to_string() } else { e.path.clone() }
            };
            t.value
                .default_api_bindings
                .iter()
                .map(|e| Wanted {
                    export: ExportRef { path: path_of(e), export: e.export.clone() },
                    object: world
                        .export(&path_of(e), &e.export)
                        .filter(|(cluster, _)| is_recorded(t, e, cluster))
                        .map(|(_, export)| export),
                    maintain,
                })
                .collect::<Vec<_>>()
        };
        closure.iter().flat_map(of_type).collect()
    });
    Some(Promised { wanted, bindings })
}

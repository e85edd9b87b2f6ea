//! The LogicalCluster controller. Maintains the phase and labels, creates the default objects of
//! the workspace's type, and grants the owner access.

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
use self::snapshot::{DefaultBindings, DesiredBinding, LogicalClusterSnapshot};
use crate::action::{self, Action, Plan};
use crate::context::{ControllerContext, cluster_scoped, gvr, key, timestamp_secs, unix_secs};
use crate::routes::{Controller, Keys, Route};

/// How long initialization must be blocked before it is reported in a condition.
const REPORT_DELAY: Duration = Duration::from_secs(1);

pub const CONTROLLER: Controller = Controller {
    name: "kcp-logicalcluster",
    routes: &[
        Route { group: group::CORE, resource: "logicalclusters", keys: Keys::Own },
        Route {
            group: group::APIS,
            resource: "apibindings",
            keys: Keys::Change(keys_in_same_cluster),
        },
        Route { group: "", resource: "namespaces", keys: Keys::Change(keys_in_same_cluster) },
        Route {
            group: group::RBAC,
            resource: "clusterrolebindings",
            keys: Keys::Change(keys_for_admin_binding),
        },
        Route {
            group: group::TENANCY,
            resource: "workspacetypes",
            keys: Keys::Lookup(keys_for_type),
        },
        Route { group: group::APIS, resource: "apiexports", keys: Keys::Lookup(keys_for_export) },
    ],
    watch: None,
    build: |context| Arc::new(LogicalClusters(context)),
};

fn cluster_key(cluster: &ClusterName) -> ObjectKey {
    key(cluster, names::LOGICAL_CLUSTER)
}

fn keys_in_same_cluster(change: &Change) -> Vec<ObjectKey> {
    vec![cluster_key(&change.entry.key.cluster)]
}

fn keys_for_admin_binding(change: &Change) -> Vec<ObjectKey> {
    if &*change.entry.key.name == WORKSPACE_ADMIN {
        keys_in_same_cluster(change)
    } else {
        Vec::new()
    }
}

/// Finds the clusters whose type is, or extends, the given WorkspaceType.
fn keys_for_type(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    clusters_with_type(context, |workspace_type| {
        workspace_type.cluster == object_key.cluster && *workspace_type.name == *object_key.name
    })
}

/// Finds the clusters whose type has a default binding to an export with this name.
fn keys_for_export(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    clusters_with_type(context, |workspace_type| {
        workspace_type
            .value
            .default_api_bindings
            .iter()
            .any(|bound| *bound.export == *object_key.name)
    })
}

/// Finds the clusters whose type, or a type that it extends, matches `predicate`. Includes clusters
/// whose type cannot be resolved, because the change may be what they are waiting for.
fn clusters_with_type(
    context: &ControllerContext,
    predicate: impl Fn(&WorkspaceType) -> bool,
) -> Vec<ObjectKey> {
    let mut cache: HashMap<(TypeRef, Option<Box<str>>), bool> = HashMap::new();
    let mut found = Vec::new();
    for (cluster, info) in context.paths.clusters().all() {
        let Some(workspace_type) = &info.workspace_type else { continue };
        let recorded = info.type_cluster.as_deref();
        let type_matches = || {
            let closure = context.type_closure(workspace_type, recorded);
            closure.map_or(true, |closure| {
                closure.iter().any(|workspace_type| predicate(workspace_type))
            })
        };
        if *cache
            .entry((workspace_type.clone(), recorded.map(Into::into)))
            .or_insert_with(type_matches)
        {
            found.push(cluster_key(&cluster));
        }
    }
    found
}

struct LogicalClusters(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for LogicalClusters {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        8
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        if context.paths.is_being_emptied(&object_key.cluster) {
            return Ok(Next::Done);
        }
        let Some(object) = context.logical_cluster(&object_key.cluster) else {
            return Ok(Next::Done);
        };
        if object_key.cluster.is_system()
            && object_key.cluster != ClusterName::system(names::system::SHARD)
        {
            return Ok(action::run(
                context,
                remove_from_system_cluster(context, &object_key.cluster, &object),
            )
            .await?);
        }
        let entries =
            |table: Arc<fp_informer::Table>| context.in_cluster(&table, &object_key.cluster);
        let namespaces: Vec<String> = entries(context.builtin_table("", "namespaces"))
            .iter()
            .map(|e| e.key.name.to_string())
            .collect();
        let bindings: Vec<Object> = entries(context.system_table(group::APIS, "apibindings"))
            .iter()
            .map(|e| e.object())
            .collect();
        let admin = key(&object_key.cluster, WORKSPACE_ADMIN);
        let now = time::now();
        let age = unix_secs(&now) - timestamp_secs(&object, "creationTimestamp");
        let snapshot = LogicalClusterSnapshot {
            cluster: object_key.cluster.clone(),
            object: &object,
            shard_name: &context.config.shard_name,
            external_url: &context.config.external_url,
            namespaces: &namespaces,
            has_admin: context
                .builtin_table(group::RBAC, "clusterrolebindings")
                .get(&admin)
                .is_some(),
            default_bindings: default_bindings(context, &object, &bindings),
            now: &now,
            is_overdue: age > REPORT_DELAY.as_secs() as i64,
        };
        let next = action::run(context, plan::plan(&snapshot)).await?;
        if next == Next::Done && !snapshot.is_overdue && !plan::initializers(&object).is_empty() {
            return Ok(Next::After(REPORT_DELAY * 2));
        }
        Ok(next)
    }
}

/// Deletes a LogicalCluster from a system cluster, along with the admin binding created for its
/// owner. Older versions allowed users to create one there.
fn remove_from_system_cluster(
    context: &ControllerContext,
    cluster: &ClusterName,
    object: &Object,
) -> Plan {
    tracing::warn!(%cluster, "removing a LogicalCluster that a user created in this system cluster");
    let delete = |gvr: Gvr, name: &str, uid: &str| Action::Delete {
        target: cluster_scoped(cluster, gvr),
        name: name.to_owned(),
        uid: uid.to_owned(),
    };
    let admin = context
        .builtin_table(group::RBAC, "clusterrolebindings")
        .get(&key(cluster, WORKSPACE_ADMIN));
    let admin = admin.map(|entry| {
        delete(gvr::rbac("clusterrolebindings"), WORKSPACE_ADMIN, entry.object().uid())
    });
    let own = delete(gvr::logical_clusters(), names::LOGICAL_CLUSTER, object.uid());
    Plan::none().then(admin.into_iter().collect()).then(vec![own])
}

/// Returns whether `cluster` is the one that the export's path resolved to when the type was
/// written.
fn matches_recorded_cluster(
    workspace_type: &WorkspaceType,
    export: &ExportRef,
    cluster: &ClusterName,
) -> bool {
    let key = references::key(&export.path, &export.export);
    workspace_type
        .value
        .recorded
        .exports
        .get(&key)
        .is_none_or(|recorded| recorded == cluster.as_str())
}

/// Collects the default bindings of the workspace's type and all types that it extends.
fn default_bindings<'a>(
    context: &ControllerContext,
    object: &Object,
    bindings: &'a [Object],
) -> Option<DefaultBindings<'a>> {
    let workspace_type = TypeRef::parse(object.annotation(names::LOGICAL_CLUSTER_TYPE)?)?;
    let closure = context.type_closure(&workspace_type, object.annotation(names::TYPE_CLUSTER));
    let desired = closure.map(|closure| {
        let bindings_of_type = |t: &Arc<WorkspaceType>| {
            let maintain = t.value.default_api_binding_lifecycle.as_deref() == Some("Maintain");
            let path_of = |e: &ExportRef| {
                if e.path.is_empty() { t.cluster.to_string() } else { e.path.clone() }
            };
            t.value
                .default_api_bindings
                .iter()
                .map(|e| DesiredBinding {
                    export: ExportRef { path: path_of(e), export: e.export.clone() },
                    object: context
                        .export(&path_of(e), &e.export)
                        .filter(|(cluster, _)| matches_recorded_cluster(t, e, cluster))
                        .map(|(_, export)| export),
                    maintain,
                })
                .collect::<Vec<_>>()
        };
        closure.iter().flat_map(bindings_of_type).collect()
    });
    Some(DefaultBindings { desired, bindings })
}

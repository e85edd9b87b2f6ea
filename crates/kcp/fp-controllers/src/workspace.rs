//! The Workspace controller. Schedules a workspace, mirrors the state of its LogicalCluster, and
//! deletes the LogicalCluster when the workspace is deleted.

pub mod plan;
mod repair;
pub(crate) mod snapshot;

use std::collections::HashSet;
use std::sync::Arc;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::time;
use fp_informer::{Change, ObjectKey};
use fp_kcp::api::{self, LogicalClusterSpec, ShardSpec, WorkspaceSpec};
use fp_kcp::names::{self, group};
use fp_kcp::{hash, workspacetype};
use fp_object::meta::Meta;
use fp_object::selector::LabelSelector;
use fp_runtime::{Error, Next, Reconciler};
use parking_lot::Mutex;

use self::snapshot::{ShardView, TypeView, WorkspaceSnapshot};
use crate::action;
use crate::context::{ControllerContext, key, timestamp_secs, unix_secs};
use crate::routes::{Controller, Keys, Route};

/// The maximum number of tampering warnings logged per controller start.
const REPORTS_MAX: usize = 1000;

pub const CONTROLLER: Controller = Controller {
    name: "kcp-workspace",
    routes: &[
        Route { group: group::TENANCY, resource: "workspaces", keys: Keys::Own },
        Route {
            group: group::CORE,
            resource: "logicalclusters",
            keys: Keys::Change(owning_workspace),
        },
        Route { group: group::CORE, resource: "shards", keys: Keys::Lookup(all_workspaces) },
    ],
    watch: None,
    build: |context| Arc::new(Workspaces { context, reported: Mutex::default() }),
};

/// Returns the key of the Workspace that owns a LogicalCluster.
fn owning_workspace(change: &Change) -> Vec<ObjectKey> {
    let spec: LogicalClusterSpec =
        api::parse_field(&change.entry.pick(&[&["spec", "owner"]]), "spec");
    let owner = spec.owner.filter(|o| o.resource == "workspaces");
    let workspace = owner.and_then(|o| Some(key(&ClusterName::parse(&o.cluster).ok()?, &o.name)));
    workspace.into_iter().collect()
}

/// Returns all Workspaces, since any of them may be waiting for a shard. Shards are few and rarely
/// change.
fn all_workspaces(context: &ControllerContext, _: &ObjectKey) -> Vec<ObjectKey> {
    let Some(table) = context.workspaces() else { return Vec::new() };
    context.in_all_clusters(&table).iter().map(|e| e.key.clone()).collect()
}

struct Workspaces {
    context: Arc<ControllerContext>,
    /// The warnings logged since the controller started.
    reported: Mutex<HashSet<(ObjectKey, String)>>,
}

impl Workspaces {
    fn report(&self, object_key: &ObjectKey, warning: String) {
        let mut reported = self.reported.lock();
        if reported.len() >= REPORTS_MAX
            || reported.contains(&(object_key.clone(), warning.clone()))
        {
            return;
        }
        let (parent, workspace) = (&object_key.cluster, &object_key.name);
        tracing::warn!(%parent, %workspace, "an administrator should look at this: {warning}");
        reported.insert((object_key.clone(), warning));
    }
}

#[async_trait]
impl Reconciler for Workspaces {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        8
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.context;
        let Some(entry) = context.workspaces().and_then(|t| t.get(object_key)) else {
            return Ok(Next::Done);
        };
        let workspace = entry.object();
        let spec: WorkspaceSpec = api::parse_field(&workspace, "spec");
        let found =
            api::assigned_cluster(&workspace).and_then(|name| context.logical_cluster(&name));
        let child =
            found.as_ref().filter(|child| plan::owns(&object_key.cluster, &workspace, child));
        let shards = shards(context);
        let candidates: Vec<ShardView> = shards
            .iter()
            // This server cannot create a cluster on another shard.
            .filter(|(s, _)| s.name == context.config.shard_name)
            .filter(|(s, schedulable)| *schedulable && matches_location(&spec, s))
            .map(|(s, _)| s.clone())
            .collect();
        let chosen = workspace.annotation(names::SHARD);
        let now = time::now();
        let parent_path = context.paths.path(&object_key.cluster);
        let snapshot = WorkspaceSnapshot {
            workspace: &workspace,
            cluster: object_key.cluster.clone(),
            parent_path: parent_path.as_deref(),
            child,
            is_cluster_taken: found.is_some() && child.is_none(),
            candidates: &candidates,
            shard: shards.iter().map(|(s, _)| s).find(|s| Some(s.name.as_str()) == chosen),
            workspace_type: resolve_type(context, &spec, workspace.annotation(names::TYPE_CLUSTER)),
            fresh_name: hash::random_cluster_name(),
            shard_choice: fastrand::usize(..),
            now: &now,
            now_secs: unix_secs(&now),
            created_secs: timestamp_secs(&workspace, "creationTimestamp"),
        };
        for warning in repair::tampering_warnings(&snapshot) {
            self.report(object_key, warning);
        }
        Ok(action::run(context, plan::plan(&snapshot)).await?)
    }
}

/// Returns every Shard and whether it is schedulable.
fn shards(context: &ControllerContext) -> Vec<(ShardView, bool)> {
    let view = |entry: &Arc<fp_informer::Entry>| {
        let object = entry.object();
        let spec: ShardSpec = api::parse_field(&object, "spec");
        let external = if spec.external_url.is_empty() { spec.base_url } else { spec.external_url };
        let view = ShardView {
            name: object.name().to_owned(),
            external_url: external.trim_end_matches('/').to_owned(),
            labels: entry.labels.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
        };
        (view, object.annotation(names::UNSCHEDULABLE).is_none())
    };
    context.shards().iter().map(view).collect()
}

fn matches_location(spec: &WorkspaceSpec, shard: &ShardView) -> bool {
    let Some(selector) = spec.location.as_ref().and_then(|l| l.selector.as_ref()) else {
        return true;
    };
    let labels: Vec<(Box<str>, Box<str>)> =
        shard.labels.iter().map(|(k, v)| (k.as_str().into(), v.as_str().into())).collect();
    LabelSelector::from_object(Some(selector)).is_ok_and(|s| s.matches(&labels))
}

fn resolve_type(
    context: &ControllerContext,
    spec: &WorkspaceSpec,
    recorded: Option<&str>,
) -> Result<TypeView, String> {
    let type_ref = spec.kind.clone().unwrap_or_default();
    let closure = context.type_closure(&type_ref, recorded)?;
    let own = closure.last().expect("a closure ends with the type itself");
    Ok(TypeView {
        cluster: own.cluster.clone(),
        initializers: workspacetype::initializers(&closure),
        terminators: workspacetype::terminators(&closure),
    })
}

//! Plans the writes for a Workspace: assigns a shard and cluster, creates the LogicalCluster,
//! updates the phase and handles deletion.
//!
//! Follows kcp's `pkg/reconciler/tenancy/workspace`. kcp performs one write per reconcile. Here, a
//! reconcile performs every write that is already possible, in the same order.

use std::time::Duration;

use fp_base::ClusterName;
use fp_kcp::api::{self, LogicalClusterSpec, Phase, UserInfo, WorkspaceSpec};
use fp_kcp::conditions::{self, Condition};
use fp_kcp::hash;
use fp_kcp::names::{self, condition};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

use super::repair;
use super::snapshot::{ShardView, TypeView, WorkspaceSnapshot, canonical_path};
use crate::action::{self, Action, Plan};
use crate::context::{CollectionRef, cluster_scoped, gvr};
use crate::logical_cluster::plan::{trim_owner, with_initial_state};

/// An initializing Workspace older than this is reported as disappeared if its LogicalCluster is
/// missing.
const DISAPPEARED_AFTER_SECS: i64 = 60;

/// Returns whether a LogicalCluster belongs to the Workspace in `parent`. No other Workspace may
/// change or delete it.
pub fn owns(parent: &ClusterName, workspace: &Object, child: &Object) -> bool {
    let spec: LogicalClusterSpec = api::parse_field(child, "spec");
    spec.owner.is_some_and(|owner| {
        owner.resource == "workspaces"
            && owner.cluster == parent.as_str()
            && owner.name == workspace.name()
            && owner.uid == workspace.uid()
    })
}

pub fn plan(s: &WorkspaceSnapshot<'_>) -> Plan {
    let spec: WorkspaceSpec = api::parse_field(s.workspace, "spec");
    if spec.mount.is_some() && !s.workspace.is_deleting() {
        return Plan::none();
    }
    let mut new = s.workspace.clone();
    let (mut plan, mut create_cluster) = (Plan::none(), None);
    if s.workspace.is_deleting() {
        plan = finalize(s, &mut new, plan);
    } else {
        create_cluster = schedule(s, &spec, &mut new);
    }
    if create_cluster.is_none() {
        plan = advance_phase(s, &mut new, plan);
    }
    update_metadata(s, &mut new);
    let target = cluster_scoped(&s.cluster, gvr::workspaces());
    let update = action::update(target, s.workspace, new);
    // Record the cluster name in the Workspace before creating the cluster.
    plan.then(update.into_iter().collect())
        .then(create_cluster.into_iter().collect())
        .then(repair::repair(s).into_iter().collect())
}

/// Defaults `status.phase`, and updates the derived label and annotations.
fn update_metadata(s: &WorkspaceSnapshot<'_>, new: &mut Object) {
    let phase = Phase::of(new);
    new.set_label(names::PHASE_LABEL, phase.as_str());
    new.map_mut(&["status"]).insert("phase".into(), phase.as_str().into());
    if let Some(shard) = new.annotation(names::SHARD).map(hash::shard_hash) {
        new.set_annotation(names::WORKSPACE_SHARD_HASH, &shard);
    }
    if phase == Phase::Ready && s.workspace.annotation(names::OWNER).is_some() {
        trim_owner(new);
    }
}

fn set_unschedulable(s: &WorkspaceSnapshot<'_>, new: &mut Object, message: String) {
    let condition =
        Condition::new_false(condition::WORKSPACE_SCHEDULED, "Unschedulable", "Error", message);
    conditions::set(new, s.now, condition);
}

/// Chooses a shard and a cluster. Returns the action that creates the LogicalCluster, if it is
/// missing.
fn schedule(s: &WorkspaceSnapshot<'_>, spec: &WorkspaceSpec, new: &mut Object) -> Option<Action> {
    // Wait for the parent's LogicalCluster, which arrives in a separate event.
    s.parent_path?;
    let chosen = match (s.workspace.annotation(names::SHARD), s.shard) {
        (Some(_), Some(shard)) => shard,
        (Some(name), None) => {
            set_unschedulable(s, new, format!("chosen shard {name:?} does not exist anymore"));
            return None;
        }
        (None, _) if s.candidates.is_empty() => {
            set_unschedulable(s, new, "No available shards to schedule the workspace".into());
            return None;
        }
        (None, _) => &s.candidates[s.shard_choice % s.candidates.len()],
    };
    if s.is_cluster_taken && !spec.cluster.is_empty() {
        set_unschedulable(
            s,
            new,
            format!("the cluster {} belongs to another workspace", spec.cluster),
        );
        return None;
    }
    let url = format!("{}/clusters/{}", chosen.external_url, canonical_path(s));
    if spec.url.is_empty() || spec.cluster.is_empty() {
        match assign_cluster(s, chosen, new) {
            Placement::Ready(cluster) => {
                new.map_mut(&["spec"]).insert("cluster".into(), cluster.as_str().into());
            }
            Placement::Wait => return None,
            Placement::Create(action) => return Some(action),
        }
    }
    new.map_mut(&["spec"]).insert("URL".into(), url.into());
    conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_SCHEDULED));
    if Phase::of(new) == Phase::Scheduling {
        new.map_mut(&["status"]).insert("phase".into(), Phase::Initializing.as_str().into());
    }
    None
}

/// The progress of assigning a cluster to a Workspace.
enum Placement {
    /// The LogicalCluster exists and is accessible.
    Ready(ClusterName),
    /// The type cannot be resolved, or the LogicalCluster is still being scheduled.
    Wait,
    Create(Action),
}

/// Finds or creates the LogicalCluster. `spec.cluster` is set only after the LogicalCluster has
/// left `Scheduling`, because clients use the cluster as soon as they see its name.
fn assign_cluster(s: &WorkspaceSnapshot<'_>, chosen: &ShardView, new: &mut Object) -> Placement {
    let cluster = reserve(s, chosen, new);
    let workspace_type = match &s.workspace_type {
        Ok(workspace_type) => workspace_type,
        Err(message) => {
            set_unschedulable(s, new, format!("workspace type cannot be resolved: {message}"));
            return Placement::Wait;
        }
    };
    let Some(child) = s.child else {
        let object = new_logical_cluster(s, &chosen.name, workspace_type);
        let target = cluster_scoped(&cluster, gvr::logical_clusters());
        let object = with_initial_state(object, &cluster, &chosen.name, &chosen.external_url);
        return Placement::Create(Action::Create { target, object });
    };
    if Phase::of(child) == Phase::Scheduling {
        return Placement::Wait;
    }
    Placement::Ready(cluster)
}

/// Records the shard, cluster name and finalizer, and returns the cluster name. This is the first
/// phase of a two-phase commit, and is written before anything is created elsewhere.
fn reserve(s: &WorkspaceSnapshot<'_>, chosen: &ShardView, new: &mut Object) -> ClusterName {
    if s.workspace.annotation(names::SHARD).is_none() {
        new.set_annotation(names::SHARD, &chosen.name);
        new.map_mut(&["metadata", "labels"]).remove(names::REGION_LABEL);
        if let Some((_, region)) = chosen.labels.iter().find(|(k, _)| k == names::REGION_LABEL) {
            new.set_label(names::REGION_LABEL, region);
        }
    }
    new.add_finalizer(names::WORKSPACE_FINALIZER);
    // Reuse a reserved name after a crash. Older versions let users write the annotation, so unless
    // this Workspace already owns the cluster, only accept a name that a server could have
    // generated.
    let is_reusable = |name: &ClusterName| {
        s.child.is_some() || (!s.is_cluster_taken && hash::is_random_cluster_name(name))
    };
    if let Some(name) = api::assigned_cluster(s.workspace).filter(is_reusable) {
        return name;
    }
    new.set_annotation(names::WORKSPACE_CLUSTER, s.fresh_name.as_str());
    s.fresh_name.clone()
}

fn new_logical_cluster(
    s: &WorkspaceSnapshot<'_>,
    shard: &str,
    workspace_type: &TypeView,
) -> Object {
    let spec: WorkspaceSpec = api::parse_field(s.workspace, "spec");
    let mut object = json!({
        "apiVersion": "core.kcp.io/v1alpha1",
        "kind": "LogicalCluster",
        "metadata": {"name": names::LOGICAL_CLUSTER},
        "spec": {"owner": {
            "apiVersion": "tenancy.kcp.io/v1alpha1",
            "resource": "workspaces",
            "name": s.workspace.name(),
            "cluster": s.cluster.as_str(),
            "uid": s.workspace.uid(),
        }},
    });
    let object = object.as_object_mut().expect("built from an object literal");
    object.set_annotation(names::LOGICAL_CLUSTER_TYPE, &spec.kind.unwrap_or_default().to_string());
    if workspace_type.cluster != ClusterName::root() {
        object.set_annotation(names::TYPE_CLUSTER, workspace_type.cluster.as_str());
    }
    object.set_annotation(names::SHARD, shard);
    object.set_annotation(names::PATH, &canonical_path(s));
    if let Some(owner) = s.workspace.annotation(names::OWNER) {
        object.set_annotation(names::OWNER, owner);
        if let Ok(user) = serde_json::from_str::<UserInfo>(owner) {
            let user = serde_json::to_value(user).expect("user info is serializable");
            object.map_mut(&["spec"]).insert("createdBy".into(), user);
        }
    }
    if let Some(groups) = s.workspace.annotation(names::REQUIRED_GROUPS) {
        object.set_annotation(names::REQUIRED_GROUPS, groups);
    }
    for (key, list) in [
        ("initializers", &workspace_type.initializers),
        ("terminators", &workspace_type.terminators),
    ] {
        if !list.is_empty() {
            object.map_mut(&["spec"]).insert(key.into(), list.clone().into());
        }
    }
    std::mem::take(object)
}

/// Updates the phase and conditions from the LogicalCluster's status.
fn advance_phase(s: &WorkspaceSnapshot<'_>, new: &mut Object, plan: Plan) -> Plan {
    let phase = Phase::of(new);
    match phase {
        Phase::Initializing if !s.workspace.is_deleting() => return initialize(s, new, plan),
        Phase::Unavailable if s.child.is_some() => {
            let initialized = conditions::get(new, condition::WORKSPACE_INITIALIZED);
            if initialized
                .is_some_and(|c| c.status == "False" && c.reason == "WorkspaceDisappeared")
            {
                conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_INITIALIZED));
            }
        }
        Phase::Ready | Phase::Terminating | Phase::Deleting if s.workspace.is_deleting() => {
            return terminate(s, new, plan);
        }
        _ => {}
    }
    update_availability(new);
    plan
}

fn copy_status_list(from: Option<&Object>, key: &str, to: &mut Object) -> Vec<String> {
    let list = from.and_then(|o| o.at(&["status", key])).cloned().unwrap_or_default();
    let items = list
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect();
    if list.as_array().is_some_and(|l| !l.is_empty()) {
        to.map_mut(&["status"]).insert(key.into(), list);
    } else {
        to.remove_at(&["status", key]);
    }
    items
}

fn initialize(s: &WorkspaceSnapshot<'_>, new: &mut Object, plan: Plan) -> Plan {
    let Some(child) = s.child else {
        let age = s.now_secs - s.created_secs;
        if s.shard.is_some() && age < DISAPPEARED_AFTER_SECS {
            return plan.after(Duration::from_secs(1));
        }
        let spec: WorkspaceSpec = api::parse_field(new, "spec");
        let message = format!("LogicalCluster {} not found", spec.cluster);
        let gone = Condition::new_false(
            condition::WORKSPACE_INITIALIZED,
            "WorkspaceDisappeared",
            "Error",
            message,
        );
        conditions::set(new, s.now, gone);
        update_availability(new);
        return plan;
    };
    copy_status_list(Some(child), "terminators", new);
    let waiting = |message: String| {
        Condition::new_false(condition::WORKSPACE_INITIALIZED, "InitializerExists", "Info", message)
    };
    if Phase::of(child) == Phase::Scheduling {
        conditions::set(new, s.now, waiting("LogicalCluster is not initializing yet".into()));
        return plan;
    }
    let remaining = copy_status_list(Some(child), "initializers", new);
    if !remaining.is_empty() {
        let mut message = format!("Initializers still exist: [{}]", remaining.join(" "));
        if let Some(bindings) = conditions::get(child, condition::API_BINDINGS_INITIALIZED)
            && remaining.iter().any(|name| name == names::API_BINDINGS_INITIALIZER)
            && bindings.status == "False"
        {
            message += &format!("; {}", bindings.message);
        }
        conditions::set(new, s.now, waiting(message));
        return plan;
    }
    new.map_mut(&["status"]).insert("phase".into(), Phase::Ready.as_str().into());
    conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_INITIALIZED));
    plan
}

fn terminate(s: &WorkspaceSnapshot<'_>, new: &mut Object, plan: Plan) -> Plan {
    let Some(child) = s.child else {
        conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_CONTENT_DELETED));
        return plan;
    };
    let remaining = copy_status_list(Some(child), "terminators", new);
    let phase = if remaining.is_empty() { Phase::Deleting } else { Phase::Terminating };
    new.map_mut(&["status"]).insert("phase".into(), phase.as_str().into());
    if let Some(condition) = conditions::get(child, condition::WORKSPACE_CONTENT_DELETED) {
        conditions::set(new, s.now, condition);
    } else if remaining.is_empty() {
        conditions::remove(new, condition::WORKSPACE_CONTENT_DELETED);
    } else {
        let message = format!("Terminators still exist: [{}]", remaining.join(" "));
        conditions::set(
            new,
            s.now,
            Condition::new_false(
                condition::WORKSPACE_CONTENT_DELETED,
                "TerminatorExists",
                "Info",
                message,
            ),
        );
    }
    plan
}

/// Switches between `Ready` and `Unavailable` based on the conditions whose type starts with
/// `Workspace`.
fn update_availability(object: &mut Object) {
    let failed = conditions::list(object)
        .iter()
        .any(|c| c.status == "False" && c.kind.starts_with("Workspace"));
    let phase = match (Phase::of(object), failed) {
        (Phase::Ready, true) => Phase::Unavailable,
        (Phase::Unavailable, false) => Phase::Ready,
        _ => return,
    };
    object.map_mut(&["status"]).insert("phase".into(), phase.as_str().into());
}

/// Waits until no other finalizer remains. Then deletes the LogicalCluster, and removes the
/// Workspace's finalizer once it is gone.
fn finalize(s: &WorkspaceSnapshot<'_>, new: &mut Object, plan: Plan) -> Plan {
    let finalizers = s.workspace.finalizers();
    if finalizers.len() > 1 || !finalizers.contains(&names::WORKSPACE_FINALIZER) {
        return plan;
    }
    match (s.child, api::assigned_cluster(s.workspace)) {
        (Some(child), Some(cluster)) if !child.is_deleting() => {
            let target: CollectionRef = cluster_scoped(&cluster, gvr::logical_clusters());
            let (name, uid) = (names::LOGICAL_CLUSTER.to_owned(), child.uid().to_owned());
            plan.then(vec![Action::Delete { target, name, uid }])
        }
        (Some(_), _) => plan,
        (None, _) => {
            new.set_meta("finalizers", Value::Array(Vec::new()));
            plan
        }
    }
}

#[cfg(test)]
mod tests;

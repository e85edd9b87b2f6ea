//! What a Workspace needs next: a shard and a cluster, its LogicalCluster, its phase, its end.
//!
//! Rules: kcp `pkg/reconciler/tenancy/workspace`. kcp makes one write a
//! pass; here a pass makes every write that is due, in the same order.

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
use super::snapshot::{ShardView, Snapshot, TypeView, canonical_path};
use crate::action::{self, Action, Plan};
use crate::logical_cluster::plan::{begin, trim_owner};
use crate::world::{Target, cluster_scoped, gvr};

/// A LogicalCluster that is missing for longer makes its Workspace unavailable.
const DISAPPEARED_AFTER_SECS: i64 = 60;

/// Whether a LogicalCluster belongs to the Workspace in `parent`. No other Workspace may change or
/// delete it.
pub fn owns(parent: &ClusterName, workspace: &Object, child: &Object) -> bool {
    let spec: LogicalClusterSpec = api::part(child, "spec");
    spec.owner.is_some_and(|owner| {
        owner.resource == "workspaces"
            && owner.cluster == parent.as_str()
            && owner.name == workspace.name()
            && owner.uid == workspace.uid()
    })
}

pub fn plan(s: &Snapshot<'_>) -> Plan {
    let spec: WorkspaceSpec = api::part(s.workspace, "spec");
    if spec.mount.is_some() && !s.workspace.is_deleting() {
        return Plan::none();
    }
    let mut new = s.workspace.clone();
    let (mut plan, mut child) = (Plan::none(), None);
    if s.workspace.is_deleting() {
        plan = end(s, &mut new, plan);
    } else {
        child = schedule(s, &spec, &mut new);
    }
    if child.is_none() {
        plan = advance(s, &mut new, plan);
    }
    metadata(s, &mut new);
    let at = cluster_scoped(&s.cluster, gvr::workspaces());
    let update = action::update(at, s.workspace, new);
    // The cluster's name is written down before anything has it.
    plan.then(update.into_iter().collect())
        .then(child.into_iter().collect())
        .then(repair::repair(s).into_iter().collect())
}

/// The label and annotations that follow from other fields.
fn metadata(s: &Snapshot<'_>, new: &mut Object) {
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

fn unschedulable(s: &Snapshot<'_>, new: &mut Object, why: String) {
    let condition =
        Condition::new_false(condition::WORKSPACE_SCHEDULED, "Unschedulable", "Error", why);
    conditions::set(new, s.now, condition);
}

/// Chooses a shard and a cluster; answers the LogicalCluster to make, when that is missing.
fn schedule(s: &Snapshot<'_>, spec: &WorkspaceSpec, new: &mut Object) -> Option<Action> {
    // The parent's LogicalCluster comes by its own event.
    s.parent_path?;
    let chosen = match (s.workspace.annotation(names::SHARD), s.shard) {
        (Some(_), Some(shard)) => shard,
        (Some(name), None) => {
            unschedulable(s, new, format!("chosen shard {name:?} does not exist anymore"));
            return None;
        }
        (None, _) if s.candidates.is_empty() => {
            unschedulable(s, new, "No available shards to schedule the workspace".into());
            return None;
        }
        (None, _) => &s.candidates[s.dice % s.candidates.len()],
    };
    if s.is_taken && !spec.cluster.is_empty() {
        unschedulable(s, new, format!("the cluster {} belongs to another workspace", spec.cluster));
        return None;
    }
    let url = format!("{}/clusters/{}", chosen.external_url, canonical_path(s));
    if spec.url.is_empty() || spec.cluster.is_empty() {
        match place(s, chosen, new) {
            Place::Ready(cluster) => {
                new.map_mut(&["spec"]).insert("cluster".into(), cluster.as_str().into());
            }
            Place::Wait => return None,
            Place::Create(action) => return Some(action),
        }
    }
    new.map_mut(&["spec"]).insert("URL".into(), url.into());
    conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_SCHEDULED));
    if Phase::of(new) == Phase::Scheduling {
        new.map_mut(&["status"]).insert("phase".into(), Phase::Initializing.as_str().into());
    }
    None
}

/// Where a Workspace without a cluster stands.
enum Place {
    /// The LogicalCluster is there and may be entered.
    Ready(ClusterName),
    /// Something was written down, or another controller is due.
    Wait,
    Create(Action),
}

/// Finds or creates the LogicalCluster. `spec.cluster` is set only after it has left its first
/// phase, because clients use the cluster as soon as they see its name.
fn place(s: &Snapshot<'_>, chosen: &ShardView, new: &mut Object) -> Place {
    let cluster = reserve(s, chosen, new);
    let kind = match &s.kind {
        Ok(kind) => kind,
        Err(why) => {
            unschedulable(s, new, format!("workspace type cannot be resolved: {why}"));
            return Place::Wait;
        }
    };
    let Some(child) = s.child else {
        let object = logical_cluster(s, &chosen.name, kind);
        let at = cluster_scoped(&cluster, gvr::logical_clusters());
        let object = begin(object, &cluster, &chosen.name, &chosen.external_url);
        return Place::Create(Action::Create { at, object });
    };
    if Phase::of(child) == Phase::Scheduling {
        return Place::Wait;
    }
    Place::Ready(cluster)
}

/// The first half of the two-phase commit: shard, cluster name and finalizer are written before
/// anything is made elsewhere. Returns the cluster's name.
fn reserve(s: &Snapshot<'_>, chosen: &ShardView, new: &mut Object) -> ClusterName {
    if s.workspace.annotation(names::SHARD).is_none() {
        new.set_annotation(names::SHARD, &chosen.name);
        new.map_mut(&["metadata", "labels"]).remove(names::REGION_LABEL);
        if let Some((_, region)) = chosen.labels.iter().find(|(k, _)| k == names::REGION_LABEL) {
            new.set_label(names::REGION_LABEL, region);
        }
    }
    new.add_finalizer(names::WORKSPACE_FINALIZER);
    // After a crash, a reserved name is used again. Older versions let users write the annotation,
    // so without a cluster of this Workspace only a name that a server can have chosen counts.
    let is_ours = |name: &ClusterName| {
        s.child.is_some() || (!s.is_taken && hash::is_random_cluster_name(name))
    };
    if let Some(name) = api::assigned_cluster(s.workspace).filter(is_ours) {
        return name;
    }
    new.set_annotation(names::WORKSPACE_CLUSTER, s.fresh_name.as_str());
    s.fresh_name.clone()
}

fn logical_cluster(s: &Snapshot<'_>, shard: &str, kind: &TypeView) -> Object {
    let spec: WorkspaceSpec = api::part(s.workspace, "spec");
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
    let object = object.as_object_mut().expect("made an object just above");
    object.set_annotation(names::LOGICAL_CLUSTER_TYPE, &spec.kind.unwrap_or_default().to_string());
    if kind.cluster != ClusterName::root() {
        object.set_annotation(names::TYPE_CLUSTER, kind.cluster.as_str());
    }
    object.set_annotation(names::SHARD, shard);
    object.set_annotation(names::PATH, &canonical_path(s));
    if let Some(owner) = s.workspace.annotation(names::OWNER) {
        object.set_annotation(names::OWNER, owner);
        if let Ok(user) = serde_json::from_str::<UserInfo>(owner) {
            let user = serde_json::to_value(user).expect("a user is plain data");
            object.map_mut(&["spec"]).insert("createdBy".into(), user);
        }
    }
    if let Some(groups) = s.workspace.annotation(names::REQUIRED_GROUPS) {
        object.set_annotation(names::REQUIRED_GROUPS, groups);
    }
    for (key, list) in [("initializers", &kind.initializers), ("terminators", &kind.terminators)] {
        if !list.is_empty() {
            object.map_mut(&["spec"]).insert(key.into(), list.clone().into());
        }
    }
    std::mem::take(object)
}

/// Copies what the LogicalCluster says into the phase and conditions.
fn advance(s: &Snapshot<'_>, new: &mut Object, plan: Plan) -> Plan {
    let phase = Phase::of(new);
    match phase {
        Phase::Initializing if !s.workspace.is_deleting() => return initialize(s, new, plan),
        Phase::Unavailable if s.child.is_some() => {
            let gone = conditions::get(new, condition::WORKSPACE_INITIALIZED);
            if gone.is_some_and(|c| c.status == "False" && c.reason == "WorkspaceDisappeared") {
                conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_INITIALIZED));
            }
        }
        Phase::Ready | Phase::Terminating | Phase::Deleting if s.workspace.is_deleting() => {
            return terminate(s, new, plan);
        }
        _ => {}
    }
    availability(new);
    plan
}

fn copy_list(from: Option<&Object>, key: &str, to: &mut Object) -> Vec<String> {
    let list = from.and_then(|o| o.at(&["status", key])).cloned().unwrap_or_default();
    let texts = list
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
    texts
}

fn initialize(s: &Snapshot<'_>, new: &mut Object, plan: Plan) -> Plan {
    let Some(child) = s.child else {
        let age = s.now_secs - s.since_secs;
        if s.shard.is_some() && age < DISAPPEARED_AFTER_SECS {
            return plan.after(Duration::from_secs(1));
        }
        let spec: WorkspaceSpec = api::part(new, "spec");
        let why = format!("LogicalCluster {} not found", spec.cluster);
        let gone = Condition::new_false(
            condition::WORKSPACE_INITIALIZED,
            "WorkspaceDisappeared",
            "Error",
            why,
        );
        conditions::set(new, s.now, gone);
        availability(new);
        return plan;
    };
    copy_list(Some(child), "terminators", new);
    let waits = |why: String| {
        Condition::new_false(condition::WORKSPACE_INITIALIZED, "InitializerExists", "Info", why)
    };
    if Phase::of(child) == Phase::Scheduling {
        conditions::set(new, s.now, waits("LogicalCluster is not initializing yet".into()));
        return plan;
    }
    let left = copy_list(Some(child), "initializers", new);
    if !left.is_empty() {
        conditions::set(
            new,
            s.now,
            waits(format!("Initializers still exist: [{}]", left.join(" "))),
        );
        return plan;
    }
    new.map_mut(&["status"]).insert("phase".into(), Phase::Ready.as_str().into());
    conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_INITIALIZED));
    plan
}

fn terminate(s: &Snapshot<'_>, new: &mut Object, plan: Plan) -> Plan {
    let Some(child) = s.child else {
        conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_CONTENT_DELETED));
        return plan;
    };
    let left = copy_list(Some(child), "terminators", new);
    let phase = if left.is_empty() { Phase::Deleting } else { Phase::Terminating };
    new.map_mut(&["status"]).insert("phase".into(), phase.as_str().into());
    if let Some(condition) = conditions::get(child, condition::WORKSPACE_CONTENT_DELETED) {
        conditions::set(new, s.now, condition);
    }
    plan
}

/// Ready and Unavailable follow the conditions whose type begins with `Workspace`.
fn availability(object: &mut Object) {
    let bad = conditions::list(object)
        .iter()
        .any(|c| c.status == "False" && c.kind.starts_with("Workspace"));
    let phase = match (Phase::of(object), bad) {
        (Phase::Ready, true) => Phase::Unavailable,
        (Phase::Unavailable, false) => Phase::Ready,
        _ => return,
    };
    object.map_mut(&["status"]).insert("phase".into(), phase.as_str().into());
}

/// Deletes the LogicalCluster, and lets go of the Workspace when that is gone.
fn end(s: &Snapshot<'_>, new: &mut Object, plan: Plan) -> Plan {
    let finalizers = s.workspace.finalizers();
    if finalizers.len() > 1 || !finalizers.contains(&names::WORKSPACE_FINALIZER) {
        return plan;
    }
    match (s.child, api::assigned_cluster(s.workspace)) {
        (Some(child), Some(cluster)) if !child.is_deleting() => {
            let at: Target = cluster_scoped(&cluster, gvr::logical_clusters());
            let (name, uid) = (names::LOGICAL_CLUSTER.to_owned(), child.uid().to_owned());
            plan.then(vec![Action::Delete { at, name, uid }])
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

//! Plans the writes for a LogicalCluster: its phase and derived metadata, the default objects of
//! its type, and its owner's admin binding.
//!
//! Follows kcp's `core/logicalcluster`, `tenancy/logicalcluster`, `tenancy/bootstrap`,
//! `tenancy/initialization` and `tenancy/defaultapibindinglifecycle`. In kcp these are separate
//! controllers that all update the same object. Here, one reconcile combines them into a single
//! update.

use fp_base::ClusterName;
use fp_kcp::api::{self, LogicalClusterSpec, Phase, UserInfo};
use fp_kcp::clusters::is_marked_inactive;
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::{self, condition};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

use super::bindings;
use super::snapshot::LogicalClusterSnapshot;
use crate::action::{self, Action, Plan, create};
use crate::context::{cluster_scoped, gvr};

/// The initializer of `root:universal`, which this server implements.
pub const UNIVERSAL: &str = "root:universal";
/// The namespaces of a universal workspace.
const NAMESPACES: [&str; 2] = ["default", "kube-system"];

pub fn plan(s: &LogicalClusterSnapshot<'_>) -> Plan {
    let mut new = s.object.clone();
    update_phase(s, &mut new);
    let mut writes = Vec::new();
    if !s.object.is_deleting() {
        writes.extend(create_admin_binding(s));
        let is_admin_pending = !writes.is_empty();
        let mut remaining = initializers(&new);
        if remaining.iter().any(|i| i == UNIVERSAL) {
            let missing = create_default_namespaces(s);
            if missing.is_empty() {
                remaining.retain(|i| i != UNIVERSAL);
            }
            writes.extend(missing);
        }
        if let Some(default_bindings) = &s.default_bindings {
            bindings::plan(s, default_bindings, &mut new, &mut remaining, &mut writes);
        }
        set_initializers(&mut new, &remaining);
        if !is_admin_pending {
            finish_initialization(s, &mut new);
        }
    }
    update_metadata(s, &mut new);
    let target = cluster_scoped(&s.cluster, gvr::logical_clusters());
    // New objects only count once a later reconcile observes them, so the update can run in the
    // same stage.
    writes.extend(action::update(target, s.object, new));
    Plan::none().then(writes)
}

/// Prepares a new LogicalCluster for creation. Sets the phase `Initializing` and the fields derived
/// from the spec.
pub fn with_initial_state(
    object: Object,
    cluster: &ClusterName,
    shard: &str,
    external_url: &str,
) -> Object {
    let snapshot = LogicalClusterSnapshot {
        cluster: cluster.clone(),
        object: &object,
        shard_name: shard,
        external_url,
        namespaces: &[],
        has_admin: false,
        default_bindings: None,
        now: "",
        is_overdue: false,
    };
    let mut new = object.clone();
    update_phase(&snapshot, &mut new);
    update_metadata(&snapshot, &mut new);
    new
}

fn set_phase(object: &mut Object, phase: Phase) {
    object.map_mut(&["status"]).insert("phase".into(), phase.as_str().into());
}

/// Returns the entries of `status.initializers`.
pub fn initializers(object: &Object) -> Vec<String> {
    let list = object.at(&["status", "initializers"]).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn set_initializers(object: &mut Object, remaining: &[String]) {
    if remaining.is_empty() {
        object.remove_at(&["status", "initializers"]);
    } else {
        object.map_mut(&["status"]).insert("initializers".into(), remaining.into());
    }
}

fn terminators(object: &Object) -> Vec<String> {
    let list = object.at(&["status", "terminators"]).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Applies the phase transitions that depend only on the object itself. Moving from `Scheduling` to
/// `Initializing` copies the initializers and terminators from the spec, as admission does.
fn update_phase(s: &LogicalClusterSnapshot<'_>, new: &mut Object) {
    let old = Phase::of(new);
    if s.object.is_deleting() {
        let next = if terminators(new).is_empty() { Phase::Deleting } else { Phase::Terminating };
        set_phase(new, next);
        return;
    }
    match old {
        Phase::Scheduling => {
            let spec: LogicalClusterSpec = api::parse_field(new, "spec");
            set_initializers(new, &spec.initializers);
            if !spec.terminators.is_empty() {
                new.map_mut(&["status"]).insert("terminators".into(), spec.terminators.into());
            }
            set_phase(new, Phase::Initializing);
        }
        Phase::Ready if is_marked_inactive(new) => set_phase(new, Phase::Inactive),
        Phase::Inactive if !is_marked_inactive(new) => set_phase(new, Phase::Ready),
        _ => {}
    }
}

/// Moves from `Initializing` to `Ready` once no initializers remain.
fn finish_initialization(s: &LogicalClusterSnapshot<'_>, new: &mut Object) {
    if Phase::of(new) != Phase::Initializing {
        return;
    }
    let remaining = initializers(new);
    if remaining.is_empty() {
        set_phase(new, Phase::Ready);
        conditions::set(new, s.now, Condition::new_true(condition::WORKSPACE_INITIALIZED));
    } else if s.is_overdue {
        let message = format!("Initializers still exist: [{}]", remaining.join(" "));
        let waiting = Condition::new_false(
            condition::WORKSPACE_INITIALIZED,
            "InitializerExists",
            "Info",
            message,
        );
        conditions::set(new, s.now, waiting);
    }
}

/// Updates the labels, annotations, finalizer and URL that are derived from other fields.
fn update_metadata(s: &LogicalClusterSnapshot<'_>, new: &mut Object) {
    let phase = Phase::of(new);
    new.set_label(names::PHASE_LABEL, phase.as_str());
    let mut desired: Vec<(String, String)> = Vec::new();
    desired.extend(initializers(new).iter().map(|i| fp_kcp::hash::initializer_label(i)));
    desired.extend(terminators(new).iter().map(|t| fp_kcp::hash::terminator_label(t)));
    let labels = new.map_mut(&["metadata", "labels"]);
    labels.retain(|key, _| {
        let is_managed = key.starts_with(names::INITIALIZER_LABEL_PREFIX)
            || key.starts_with(names::TERMINATOR_LABEL_PREFIX);
        !is_managed || desired.iter().any(|(k, _)| k == key)
    });
    for (key, value) in desired {
        labels.insert(key, value.into());
    }
    if new.annotation(names::SHARD) != Some(s.shard_name) {
        new.set_annotation(names::SHARD, s.shard_name);
    }
    if phase == Phase::Ready && new.annotation(names::OWNER).is_some() {
        trim_owner(new);
    }
    sync_terminators_finalizer(new);
    let url = format!("{}/clusters/{}", s.external_url, s.cluster);
    new.map_mut(&["status"]).insert("URL".into(), url.into());
}

/// Ensures that the terminators finalizer is present exactly while terminators remain.
fn sync_terminators_finalizer(new: &mut Object) {
    if terminators(new).is_empty() {
        new.remove_finalizer(names::TERMINATORS_FINALIZER);
    } else {
        new.add_finalizer(names::TERMINATORS_FINALIZER);
    }
}

/// Grants the owner full access to the workspace. This only happens before the workspace is ready,
/// because a missing binding after that has been revoked on purpose. System clusters have no owner.
fn create_admin_binding(s: &LogicalClusterSnapshot<'_>) -> Option<Action> {
    if s.has_admin || s.cluster.is_system() || Phase::of(s.object) > Phase::Initializing {
        return None;
    }
    let user = match api::creator(s.object) {
        Some(user) => user.username,
        None => {
            let owner = s.object.annotation(names::OWNER)?;
            serde_json::from_str::<api::UserInfo>(owner).ok()?.username
        }
    };
    if user.is_empty() {
        return None;
    }
    let object = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRoleBinding",
        "metadata": {"name": WORKSPACE_ADMIN},
        "subjects": [{"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": user}],
        "roleRef": {"kind": "ClusterRole", "apiGroup": "rbac.authorization.k8s.io", "name": "cluster-admin"},
    });
    Some(create(cluster_scoped(&s.cluster, gvr::rbac("clusterrolebindings")), object))
}

/// The ClusterRoleBinding that makes the creator of a workspace its admin.
pub const WORKSPACE_ADMIN: &str = "workspace-admin";

/// Creates the default namespaces of `root:universal` that do not exist yet.
fn create_default_namespaces(s: &LogicalClusterSnapshot<'_>) -> Vec<Action> {
    let missing = NAMESPACES.iter().filter(|n| !s.namespaces.iter().any(|have| have == *n));
    let namespace = |name: &&str| {
        let object = json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {"name": name, "annotations": {names::CREATE_ONLY: "true"}},
        });
        create(cluster_scoped(&s.cluster, gvr::namespaces()), object)
    };
    missing.map(namespace).collect()
}

/// Reduces the owner annotation to the user name. Called once the object is `Ready`.
pub fn trim_owner(object: &mut Object) {
    let Some(owner) = object.annotation(names::OWNER) else { return };
    match serde_json::from_str::<UserInfo>(owner) {
        Ok(info) => {
            let name_only = UserInfo { username: info.username, ..UserInfo::default() };
            object.set_annotation(names::OWNER, &name_only.to_json());
        }
        Err(_) => drop(object.remove_at(&["metadata", "annotations", names::OWNER])),
    }
}

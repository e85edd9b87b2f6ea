//! What a CRD's status says, and the lock it takes in its workspace.

use std::collections::BTreeMap;
use std::time::Duration;

use fp_base::ClusterName;
use fp_kcp::api::{self, ResourceLock};
use fp_kcp::names;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_schema::crd::names::Taken;
use fp_schema::crd::{conditions, names as crd_names};

use crate::action::{self, Plan};
use crate::world::{cluster_scoped, gvr, seconds, since_secs};

/// What keeps a CRD until its objects are gone.
const FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

/// Seconds until a CRD of Kubernetes' groups says that it has been approved. Nothing waits for
/// that, and what waits for the CRD itself is not kept by it.
const APPROVAL_AGE: i64 = 5;

pub struct Snapshot<'a> {
    pub crd: &'a Object,
    pub cluster: &'a ClusterName,
    /// The names of its group that it cannot have.
    pub taken: &'a Taken,
    pub logical_cluster: Option<&'a Object>,
    pub now: &'a str,
}

pub fn plan(s: &Snapshot<'_>) -> Plan {
    let mut decided = crd_names::decide(s.crd, s.taken);
    let age = seconds(s.now) - since_secs(s.crd, "creationTimestamp");
    let early =
        age < APPROVAL_AGE && decided.approved.take_if(|approved| approved.status).is_some();
    let mut new = s.crd.clone();
    crd_names::apply(&mut new, &decided, s.now);
    let at = cluster_scoped(s.cluster, gvr::crds());
    let mut writes: Vec<action::Action> = action::update(at, s.crd, new).into_iter().collect();
    writes.extend(lock(s));
    let plan = Plan::none().then(writes);
    if early { plan.after(Duration::from_secs(APPROVAL_AGE as u64)) } else { plan }
}

/// Notes in the LogicalCluster that the resource is the workspace's own.
fn lock(s: &Snapshot<'_>) -> Option<action::Action> {
    let logical_cluster =
        s.logical_cluster.filter(|lc| !lc.is_deleting() && !s.cluster.is_system())?;
    let mut locks: BTreeMap<String, ResourceLock> = api::resource_locks(logical_cluster).ok()?;
    if locks.contains_key(s.crd.name()) || s.crd.is_deleting() {
        return None;
    }
    locks.insert(s.crd.name().to_owned(), ResourceLock { crd: true, ..ResourceLock::default() });
    let mut new = logical_cluster.clone();
    new.set_annotation(
        names::RESOURCE_BINDINGS,
        &serde_json::to_string(&locks).expect("locks are plain data"),
    );
    action::update(cluster_scoped(s.cluster, gvr::logical_clusters()), logical_cluster, new)
}

pub fn has_finalizer(crd: &Object) -> bool {
    crd.finalizers().contains(&FINALIZER)
}

/// The CRD with the condition Terminating, if it has none yet.
pub fn terminating(crd: &Object, now: &str) -> Option<Object> {
    if conditions::is_true(crd, "Terminating") {
        return None;
    }
    let mut new = crd.clone();
    let condition = conditions::Condition {
        status: true,
        reason: "InstanceDeletionInProgress".into(),
        message: "CustomResource deletion is in progress".into(),
    };
    conditions::set_condition(&mut new, "Terminating", &condition, now);
    Some(new)
}

pub fn without_finalizer(crd: &Object) -> Object {
    let mut new = crd.clone();
    new.remove_finalizer(FINALIZER);
    new
}

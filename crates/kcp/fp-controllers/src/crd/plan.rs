//! Plans a CRD's status and its resource lock in the workspace.

use std::collections::BTreeMap;
use std::time::Duration;

use fp_base::ClusterName;
use fp_kcp::api::{self, ResourceLock};
use fp_kcp::names;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_schema::crd::names::TakenNames;
use fp_schema::crd::{conditions, names as crd_names};

use crate::action::{self, Plan};
use crate::context::{cluster_scoped, gvr, timestamp_secs, unix_secs};

/// The finalizer that blocks removal of a CRD until its objects are deleted.
const FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

/// The delay before a CRD in a Kubernetes group gets its approval condition. Nothing depends on the
/// condition, and deferring it avoids slowing down clients that are waiting for the CRD.
const APPROVAL_DELAY_SECS: i64 = 5;

pub struct CrdSnapshot<'a> {
    pub crd: &'a Object,
    pub cluster: &'a ClusterName,
    /// The names that are already taken in the CRD's group.
    pub taken: &'a TakenNames,
    pub logical_cluster: Option<&'a Object>,
    pub now: &'a str,
}

pub fn plan(s: &CrdSnapshot<'_>) -> Plan {
    let mut decision = crd_names::decide(s.crd, s.taken);
    let age = unix_secs(s.now) - timestamp_secs(s.crd, "creationTimestamp");
    let defer_approval = age < APPROVAL_DELAY_SECS
        && decision.approved.take_if(|approved| approved.status).is_some();
    let mut new = s.crd.clone();
    crd_names::apply(&mut new, &decision, s.now);
    let target = cluster_scoped(s.cluster, gvr::crds());
    let mut writes: Vec<action::Action> = action::update(target, s.crd, new).into_iter().collect();
    writes.extend(lock(s));
    let plan = Plan::none().then(writes);
    if defer_approval { plan.after(Duration::from_secs(APPROVAL_DELAY_SECS as u64)) } else { plan }
}

/// Records in the LogicalCluster that one of the workspace's own CRDs provides the resource.
fn lock(s: &CrdSnapshot<'_>) -> Option<action::Action> {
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
        &serde_json::to_string(&locks).expect("locks are serializable"),
    );
    action::update(cluster_scoped(s.cluster, gvr::logical_clusters()), logical_cluster, new)
}

pub fn has_finalizer(crd: &Object) -> bool {
    crd.finalizers().contains(&FINALIZER)
}

/// Returns the CRD with the `Terminating` condition set, or `None` if it is already set.
pub fn with_terminating_condition(crd: &Object, now: &str) -> Option<Object> {
    if conditions::is_condition_true(crd, "Terminating") {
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

//! What a LogicalCluster that is being emptied says of itself.

use fp_base::ClusterName;
use fp_kcp::api::{self, LogicalClusterStatus};
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::{self, condition};
use fp_object::Object;
use fp_object::meta::Meta;

use crate::content::Remaining;
use crate::world::{Target, cluster_scoped, gvr};

pub fn target(cluster: &ClusterName) -> Target {
    cluster_scoped(cluster, gvr::logical_clusters())
}

/// The object is being deleted and still waits for its content. Terminators come first: they may
/// need the content and their rights.
pub fn is_due(object: &Object) -> bool {
    let status: LogicalClusterStatus = api::part(object, "status");
    object.is_deleting()
        && status.terminators.is_empty()
        && object.finalizers().contains(&names::LOGICAL_CLUSTER_DELETION_FINALIZER)
}

/// The object with the condition for what is left, if it says anything new.
pub fn tell(object: &Object, left: &Remaining, now: &str) -> Option<Object> {
    let mut new = object.clone();
    let kind = condition::WORKSPACE_CONTENT_DELETED;
    let bad = Condition::new_false(kind, "SomeResourcesRemain", "Info", left.message());
    conditions::set(&mut new, now, bad);
    (new != *object).then_some(new)
}

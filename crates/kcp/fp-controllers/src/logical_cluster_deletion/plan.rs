//! Decides when to delete a LogicalCluster's content, and reports progress in its status.

use fp_base::ClusterName;
use fp_kcp::api::{self, LogicalClusterStatus};
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::{self, condition};
use fp_object::Object;
use fp_object::meta::Meta;

use crate::content::RemainingContent;
use crate::context::{CollectionRef, cluster_scoped, gvr};

pub fn target(cluster: &ClusterName) -> CollectionRef {
    cluster_scoped(cluster, gvr::logical_clusters())
}

/// Returns whether the cluster's content should be deleted now. Terminators must finish first,
/// because they may need the content and their permissions.
pub fn should_delete_content(object: &Object) -> bool {
    let status: LogicalClusterStatus = api::parse_field(object, "status");
    object.is_deleting()
        && status.terminators.is_empty()
        && object.finalizers().contains(&names::LOGICAL_CLUSTER_DELETION_FINALIZER)
}

/// Returns the object with a condition describing the remaining content, or `None` if nothing
/// changed.
pub fn with_remaining_condition(
    object: &Object,
    remaining: &RemainingContent,
    now: &str,
) -> Option<Object> {
    let mut new = object.clone();
    let kind = condition::WORKSPACE_CONTENT_DELETED;
    let failed = Condition::new_false(kind, "SomeResourcesRemain", "Info", remaining.message());
    conditions::set(&mut new, now, failed);
    (new != *object).then_some(new)
}

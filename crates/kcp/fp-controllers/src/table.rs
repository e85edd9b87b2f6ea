//! The list of all controllers.

use crate::routes::Controller;
use crate::{
    api_binding, api_binding_deletion, api_export, claim_labels, cluster_roles, crd, crd_cleanup,
    endpoint_slice, garbage, logical_cluster, logical_cluster_deletion, namespace,
    namespace_defaults, partition_set, replicate, token_secret, workspace, workspace_type,
};

pub const CONTROLLERS: &[Controller] = &[
    workspace::CONTROLLER,
    logical_cluster::CONTROLLER,
    logical_cluster_deletion::CONTROLLER,
    workspace_type::CONTROLLER,
    api_export::CONTROLLER,
    endpoint_slice::CONTROLLER,
    api_binding::CONTROLLER,
    api_binding_deletion::CONTROLLER,
    claim_labels::CONTROLLER,
    partition_set::CONTROLLER,
    crd::CONTROLLER,
    crd_cleanup::CONTROLLER,
    namespace::CONTROLLER,
    namespace_defaults::CONTROLLER,
    token_secret::CONTROLLER,
    token_secret::REFERENCES,
    cluster_roles::CONTROLLER,
    replicate::ROLES,
    replicate::BINDINGS,
    replicate::LOGICAL_CLUSTERS,
    garbage::CONTROLLER,
];

#[cfg(test)]
mod tests {
    use fp_kcp::trusted::{RULES, TrustedKey};

    use super::*;

    /// Every kcp resource that a controller reads must have a rule for who may write it.
    #[test]
    fn every_kind_has_rules() {
        let routes = CONTROLLERS.iter().flat_map(|controller| controller.routes);
        for route in routes.filter(|route| route.group.ends_with(".kcp.io")) {
            let is_spec = |key| matches!(key, TrustedKey::Field(["spec"]));
            let found =
                RULES.iter().any(|r| r.applies_to(route.group, route.resource) && is_spec(r.key));
            assert!(found, "{}.{} is missing from fp_kcp::trusted", route.resource, route.group);
        }
    }
}

//! Admission plugins that protect reserved names, groups and annotations.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_auth::rbac::Rbac;
use fp_base::ClusterName;
use fp_object::Object;
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::Status;

use super::errors::forbidden;
use crate::names::{group, system};
use crate::resolver::ShardResolver;

fn is_crd(attributes: &Attributes<'_>) -> bool {
    attributes.is(group::APIEXTENSIONS, "customresourcedefinitions")
        && attributes.operation != Operation::Delete
}

fn in_system(attributes: &Attributes<'_>, cluster: &str) -> bool {
    attributes.cluster.as_str().strip_prefix("system:") == Some(cluster)
}

/// Reserves the `apis.kcp.io` annotations, which mark bound CRDs.
pub struct CrdAnnotations;

#[async_trait]
impl Plugin for CrdAnnotations {
    fn name(&self) -> &'static str {
        "apis.kcp.io/ReservedCRDAnnotations"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| is_crd(attributes)) else { return Ok(()) };
        if in_system(attributes, system::BOUND_CRDS) {
            return Ok(());
        }
        let annotations = object.at(&["metadata", "annotations"]).and_then(|a| a.as_object());
        let reserved = |key: &&String| {
            let domain = key.split('/').next().unwrap_or_default();
            domain == group::APIS
                || domain.strip_suffix(group::APIS).is_some_and(|d| d.ends_with('.'))
        };
        let keys = annotations.into_iter().flat_map(|a| a.keys()).filter(reserved);
        let errors: Vec<String> =
            keys.map(|key| format!("{key} is a reserved annotation")).collect();
        match errors.as_slice() {
            [] => Ok(()),
            [one] => Err(forbidden(attributes, Some(object), one)),
            many => Err(forbidden(attributes, Some(object), format!("[{}]", many.join(", ")))),
        }
    }
}

/// Reserves the group `apis.kcp.io` for system CRDs.
pub struct CrdGroups;

#[async_trait]
impl Plugin for CrdGroups {
    fn name(&self) -> &'static str {
        "kcp.io/ReservedCRDGroups"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| is_crd(attributes)) else { return Ok(()) };
        let api_group = object.text(&["spec", "group"]).unwrap_or("");
        if api_group.ends_with(group::APIS) && !in_system(attributes, system::SYSTEM_CRDS) {
            return Err(forbidden(
                attributes,
                Some(object),
                format!("{api_group} is a reserved group"),
            ));
        }
        Ok(())
    }
}

/// Rejects a CRD whose resource is already bound. The binding would shadow the CRD, so new objects
/// would be stored with the API provider.
pub struct BoundResources(pub Arc<ShardResolver>);

#[async_trait]
impl Plugin for BoundResources {
    fn name(&self) -> &'static str {
        "apis.kcp.io/CRDNoOverlappingGVR"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let is_create = is_crd(attributes) && attributes.operation == Operation::Create;
        let Some(object) = object.filter(|_| is_create) else { return Ok(()) };
        let text = |path: &[&str]| object.text(path).unwrap_or("");
        let (group, plural) = (text(&["spec", "group"]), text(&["spec", "names", "plural"]));
        match self.0.binding_of(attributes.cluster, group, plural) {
            Some(binding) => {
                let message =
                    format!("cannot create because resource is bound by APIBinding {binding:?}");
                Err(forbidden(attributes, Some(object), message))
            }
            None => Ok(()),
        }
    }
}

/// Reserves the names of the ClusterRoles in `system:admin`. A workspace's own ClusterRole with the
/// same name would override one, even for existing bindings. Older versions let users create such
/// roles, and those are left unchanged.
pub struct RoleNames(pub Arc<Rbac>);

#[async_trait]
impl Plugin for RoleNames {
    fn name(&self) -> &'static str {
        "kcp.io/ReservedRoleNames"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        if !attributes.is(group::RBAC, "clusterroles") || attributes.user.is_master() {
            return Ok(());
        }
        let rules =
            |role: &Object| (role.get("rules").cloned(), role.get("aggregationRule").cloned());
        let same =
            object.is_some_and(|new| attributes.old.is_some_and(|old| rules(old) == rules(new)));
        let name = object.or(attributes.old).map_or("", |role| role.name());
        let admin = ClusterName::system(system::ADMIN);
        if same || self.0.cluster_role(&[&admin], name).is_none() {
            return Ok(());
        }
        let message = match attributes.operation {
            Operation::Delete => {
                "this ClusterRole overrides a built-in one, which its bindings would grant if \
                 it were deleted"
            }
            _ => "a built-in ClusterRole has this name and cannot be replaced: choose another name",
        };
        Err(forbidden(attributes, object, message))
    }
}

/// Reserves the WorkspaceType names that have a special meaning in `kubectl ws` and in type limits.
pub struct Names;

#[async_trait]
impl Plugin for Names {
    fn name(&self) -> &'static str {
        "apis.kcp.io/ReservedNames"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        let is_create = attributes.operation == Operation::Create
            && attributes.is(group::TENANCY, "workspacetypes");
        let name = object.name();
        if is_create && matches!(name, "any" | "system") {
            let error = FieldError::invalid("metadata.name", name, "name is reserved");
            return Err(forbidden(attributes, Some(object), error));
        }
        Ok(())
    }
}

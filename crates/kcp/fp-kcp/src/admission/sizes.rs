//! Limits the total size of objects, per workspace and per server, because the server holds them
//! all in memory.

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value, json};

use super::context::PluginContext;
use super::errors::forbidden;
use crate::api::{self, ApiBindingSpec};
use crate::claims::is_claim_label;
use crate::names::{group, groups};

pub struct SizeLimit(pub PluginContext);

#[async_trait]
impl Plugin for SizeLimit {
    fn name(&self) -> &'static str {
        "core.kcp.io/SizeLimit"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| attributes.operation != Operation::Delete) else {
            return Ok(());
        };
        let Some(message) = self.0.objects.limit_error(attributes.cluster, &self.0.paths) else {
            return Ok(());
        };
        let grows =
            attributes.old.is_none_or(|old| json::encoded_len(old) < json::encoded_len(object));
        if !grows || is_exempt(attributes, object) || only_rejects_claims(attributes, object) {
            return Ok(());
        }
        Err(forbidden(attributes, Some(object), message))
    }
}

/// A provider must not be able to prevent a rejection by filling the workspace. Such an update only
/// enlarges the managed fields.
fn only_rejects_claims(attributes: &Attributes<'_>, new: &Object) -> bool {
    let Some(old) = attributes.old.filter(|_| attributes.is(group::APIS, "apibindings")) else {
        return false;
    };
    let n_accepted = |binding| {
        api::parse_field::<ApiBindingSpec>(binding, "spec")
            .permission_claims
            .iter()
            .filter(|claim| claim.is_accepted())
            .count()
    };
    let bytes = |binding: &Object| {
        let mut binding = binding.clone();
        binding
            .map_mut(&["metadata"])
            .retain(|key, _| key != "managedFields" && key != "generation");
        json::encoded_len(&binding)
    };
    n_accepted(new) < n_accepted(old) && bytes(new) <= bytes(old)
}

fn n_claim_labels(object: &Object) -> usize {
    let labels = object.at(&["metadata", "labels"]).and_then(Value::as_object);
    labels.into_iter().flatten().filter(|(key, _)| is_claim_label(key)).count()
}

fn is_exempt(attributes: &Attributes<'_>, object: &Object) -> bool {
    if attributes.user.is_master() {
        // Aggregation is not exempt, because a tenant can use it to copy rules into any number of
        // roles.
        let aggregates =
            attributes.is(group::RBAC, "clusterroles") && object.contains_key("aggregationRule");
        // Adding claim labels is not exempt either, because it can enlarge every object.
        let adds_labels = attributes.old.is_some_and(|old| {
            n_claim_labels(old) < n_claim_labels(object)
                && old.get("status") == object.get("status")
                && old.finalizers() == object.finalizers()
        });
        // Likewise, one change to a tenant's export can enlarge all its bindings.
        let copies_export = attributes.is(group::APIS, "apibindings")
            && !object.is_deleting()
            && object
                .text(&["status", "apiExportClusterName"])
                .is_some_and(|cluster| cluster != "root");
        return !(aggregates || adds_labels || copies_export) || attributes.cluster.is_system();
    }
    // A roll probes the new slot by creating a workspace.
    attributes.user.in_group(groups::ADMIN) && attributes.is(group::TENANCY, "workspaces")
}

#[cfg(test)]
mod tests {

    use crate::admission::counts::SizeLimits;

    #[test]
    fn reports_which_limit_is_reached() {
        let limits = SizeLimits { workspace_bytes: 2 << 20, total_bytes: 5 << 20 };
        for (workspace_bytes, total_bytes, want) in [
            (0, 0, ""),
            ((2 << 20) - 1, (5 << 20) - 1, ""),
            (2 << 20, 2 << 20, "this workspace use 2 MiB, and the limit is 2 MiB"),
            (1, 6 << 20, "all workspaces use 6 MiB, and the limit is 5 MiB"),
        ] {
            let message = limits.limit_error(workspace_bytes, total_bytes).unwrap_or_default();
            assert!(message.contains(want) && message.is_empty() == want.is_empty(), "{message}");
        }
    }
}

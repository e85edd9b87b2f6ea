//! How much the objects of a workspace, and of all of them, may take: the server has them in memory.

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_object::status::Status;
use fp_object::{Object, json};

use super::errors::forbidden;
use super::readers::Readers;
use crate::names::{group, groups};

pub struct SizeLimit(pub Readers);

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
        let Some(why) = self.0.objects.refusal(attributes.cluster, &self.0.paths) else {
            return Ok(());
        };
        let grows = attributes.old.is_none_or(|old| json::length(old) < json::length(object));
        if !grows || is_exempt(attributes, object) {
            return Ok(());
        }
        Err(forbidden(attributes, Some(object), why))
    }
}

fn is_exempt(attributes: &Attributes<'_>, object: &Object) -> bool {
    if attributes.user.is_master() {
        // Aggregation copies a tenant's rules into as many roles as the tenant likes.
        let aggregates =
            attributes.is(group::RBAC, "clusterroles") && object.contains_key("aggregationRule");
        return !aggregates || attributes.cluster.is_system();
    }
    // The probe of a roll creates a workspace.
    attributes.user.in_group(groups::ADMIN) && attributes.is(group::TENANCY, "workspaces")
}

#[cfg(test)]
mod tests {

    use crate::admission::counts::SizeLimits;

    #[test]
    fn what_is_full() {
        let limits = SizeLimits { of_workspace: 2 << 20, of_all: 5 << 20 };
        for (of_workspace, of_all, want) in [
            (0, 0, ""),
            ((2 << 20) - 1, (5 << 20) - 1, ""),
            (2 << 20, 2 << 20, "this workspace take 2 MiB, and may take 2 MiB"),
            (1, 6 << 20, "all workspaces take 6 MiB, and may take 5 MiB"),
        ] {
            let why = limits.refusal(of_workspace, of_all).unwrap_or_default();
            assert!(why.contains(want) && why.is_empty() == want.is_empty(), "{why}");
        }
    }
}

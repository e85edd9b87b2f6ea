//! Authorizes a provider's request. Every verb takes the same path.
//!
//! Invariant: a caller learns nothing about an export before the content check has passed, and
//! nothing about a cluster that does not bind the export.

use std::sync::Arc;

use fp_auth::{Attributes, Check, Verdict, effective};
use fp_base::{ClusterScope, Segment};
use fp_informer::TableId;
use fp_kcp::authorizer::DENIED;
use fp_kcp::claims;
use fp_kcp::exports::Export;
use fp_kcp::names::{group, groups};
use fp_verbs::Resolver;

use super::request::{Access, ProviderRequest, Shared};
use crate::single::READ_VERBS;

const NO_CONTENT_ACCESS: &str = "this requires the same verb on \"apiexports/content\" for the APIExport, and access to its workspace";
const MALFORMED_URL: &str = "the URL must start with /services/apiexport/<logical cluster>/<APIExport>, as in the APIExportEndpointSlice";
const POLICY_DENIES: &str = "no APIExport with the claimed identity provides this resource, or its maximal permission policy does not allow the request";

/// The error is a hint for the caller.
type CheckResult = Result<(), &'static str>;

pub async fn decide(request: Arc<ProviderRequest>, attributes: &Attributes<'_>) -> Verdict {
    let Some(scope) = request.export_cluster.clone().map(ClusterScope::One) else {
        return Verdict::deny(DENIED).with_hint(MALFORMED_URL);
    };
    let content = Attributes {
        subresource: "content",
        name: &request.export_name,
        ..Attributes::for_resource(
            attributes.user,
            Some(&scope),
            attributes.verb,
            [group::APIS, "v1alpha1", "apiexports"],
        )
    };
    let verdict = request.shared.authorizer.authorize(&content).await;
    if !verdict.allowed() {
        return verdict.with_hint(NO_CONTENT_ACCESS);
    }
    match check_export(&request, attributes).await {
        Ok(()) => verdict,
        Err(hint) => Verdict {
            checks: vec![Check::new("apiexport", hint)],
            ..Verdict::deny(DENIED).with_hint(hint)
        },
    }
}

async fn check_export(request: &ProviderRequest, attributes: &Attributes<'_>) -> CheckResult {
    let export = request.current_export().ok_or("the APIExport does not exist")?;
    if attributes.path.is_some() {
        return Ok(());
    }
    let (shared, scope) = (&*request.shared, attributes.cluster.ok_or(MALFORMED_URL)?);
    if let Some(cluster) = scope.one() {
        if !shared.indexes.consumers.binds(scope, &export.label) {
            return Err("the logical cluster has no APIBinding to this APIExport");
        }
        if shared.indexes.clusters.get(cluster).is_some_and(|info| info.inactive) {
            return Err("the logical cluster is marked inactive");
        }
    }
    let access = match (&request.access, scope) {
        (Some(access), _) => access,
        // The resolver does not know the resource either, so the response is a 404.
        (None, ClusterScope::All) => return Ok(()),
        (None, ClusterScope::One(_)) => {
            return Err("the APIExport neither exports nor claims this resource");
        }
    };
    if Access::of(&export, &access.table().gr).as_ref() != Some(access) {
        return Err("the APIExport no longer serves this resource");
    }
    if !matches!(attributes.subresource, "" | "status" | "scale") {
        return Err("only the status and scale subresources are served here");
    }
    match access {
        Access::Exported(table) => check_bound(shared, scope, table),
        Access::Claimed(table) => {
            check_claim(shared, scope, &export, table, attributes.verb)?;
            check_policies(shared, table, attributes).await
        }
    }
}

/// Checks that a CRD or another provider does not hold the resource in the cluster.
fn check_bound(shared: &Shared, scope: &ClusterScope, table: &TableId) -> CheckResult {
    let served = || {
        shared
            .indexes
            .resolver
            .resolve(scope, &table.gr.group, &table.gr.resource, None, false)
            .found()
    };
    let is_bound =
        scope.one().is_none() || served().is_some_and(|info| info.segment == table.segment);
    if is_bound {
        Ok(())
    } else {
        Err("the APIBinding has not bound this resource; see its conditions")
    }
}

/// Checks that both sides have agreed to the verb. The backend then checks each object.
fn check_claim(
    shared: &Shared,
    scope: &ClusterScope,
    export: &Export,
    table: &TableId,
    verb: &str,
) -> CheckResult {
    if claims::is_bindings(&table.gr) && READ_VERBS.contains(&verb) {
        return Ok(());
    }
    if !export.claims_verb(&table.gr, verb) {
        return Err("the APIExport does not claim this verb on this resource");
    }
    let is_accepted =
        scope.one().is_none_or(|cluster| !shared.claims(cluster, export, table, verb).is_empty());
    if is_accepted {
        Ok(())
    } else {
        Err("the APIBinding has not accepted a permission claim for this verb on this resource")
    }
}

/// Enforces the maximal permission policies of the exports that provide a claimed resource.
async fn check_policies(
    shared: &Shared,
    table: &TableId,
    attributes: &Attributes<'_>,
) -> CheckResult {
    if !matches!(table.segment, Segment::Identity(_)) || attributes.user.is_master() {
        return Ok(());
    }
    let mut exports = shared.indexes.exports.defining(table);
    if exports.is_empty() {
        return Err(POLICY_DENIES);
    }
    exports.retain(|export| export.has_policy);
    exports.dedup_by(|a, b| a.cluster == b.cluster);
    let user = effective::prefixed(attributes.user, groups::BINDING_PREFIX);
    for export in exports {
        let scope = ClusterScope::One(export.cluster.clone());
        let in_policy =
            Attributes { user: &user, cluster: Some(&scope), deep: true, ..*attributes };
        if !shared.authorizer.authorize(&in_policy).await.allowed() {
            return Err(POLICY_DENIES);
        }
    }
    Ok(())
}

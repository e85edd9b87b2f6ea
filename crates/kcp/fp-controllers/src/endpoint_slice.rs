//! The APIExportEndpointSlice controller. Validates a slice's references and publishes this shard's
//! endpoint.

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_go::time;
use fp_informer::{Change, ChangeKind, Entry, ObjectKey};
use fp_kcp::names::{self, group};
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};

use crate::action;
use crate::context::{ControllerContext, key};
use crate::routes::{Controller, Keys, Route};
use plan::EndpointSliceSnapshot;

pub const CONTROLLER: Controller = Controller {
    name: "kcp-apiexportendpointslice",
    routes: &[
        Route { group: group::APIS, resource: "apiexportendpointslices", keys: Keys::Own },
        Route { group: group::APIS, resource: "apiexports", keys: Keys::Lookup(slices_mentioning) },
        Route {
            group: group::TOPOLOGY,
            resource: "partitions",
            keys: Keys::Lookup(slices_mentioning),
        },
        Route { group: group::CORE, resource: "shards", keys: Keys::Lookup(all_slices) },
        Route {
            group: group::APIS,
            resource: "apibindings",
            keys: Keys::Indirect(export_of_binding, outdated_slices),
        },
    ],
    watch: None,
    build: |context| Arc::new(EndpointSlices(context)),
};

/// Finds the slices that mention the name of an export or partition.
fn slices_mentioning(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    slices(context, |slice| slice.json_contains(&object_key.name))
}

fn all_slices(context: &ControllerContext, _: &ObjectKey) -> Vec<ObjectKey> {
    slices(context, |_| true)
}

fn slices(context: &ControllerContext, predicate: impl Fn(&Entry) -> bool) -> Vec<ObjectKey> {
    let slices =
        context.in_all_clusters(&context.system_table(group::APIS, "apiexportendpointslices"));
    slices.iter().filter(|slice| predicate(slice)).map(|slice| slice.key.clone()).collect()
}

/// Finds the slices that may have to add or remove this shard's endpoint for an export.
fn outdated_slices(context: &ControllerContext, export: &ObjectKey) -> Vec<ObjectKey> {
    let has_bindings = has_bindings(context, &export.cluster, &export.name);
    let url = format!("/services/apiexport/{}/{}\"", export.cluster, export.name);
    slices(context, |slice| {
        slice.json_contains(&export.name) && slice.json_contains(&url) != has_bindings
    })
}

/// Returns the key of an export that has gained or lost a binding.
fn export_of_binding(change: &Change) -> Vec<ObjectKey> {
    let has_export_cluster = |old: &Arc<Entry>| old.json_contains("\"apiExportClusterName\"");
    let is_same = |old: &&Arc<Entry>| {
        old.label(names::EXPORT_LABEL) == change.entry.label(names::EXPORT_LABEL)
    };
    let is_deleted = change.kind == ChangeKind::Deleted;
    if !is_deleted && change.old.as_ref().filter(is_same).is_some_and(has_export_cluster) {
        return Vec::new();
    }
    let export_key = |entry: &Entry| {
        let object = entry.object();
        let cluster = object.text(&["status", "apiExportClusterName"])?.to_owned();
        let name = object.text(&["spec", "reference", "export", "name"])?.to_owned();
        Some(key(&fp_base::ClusterName::parse(&cluster).ok()?, &name))
    };
    let after = export_key(&change.entry);
    let before = change.old.as_deref().and_then(export_key);
    if after == before && !is_deleted { Vec::new() } else { after.or(before).into_iter().collect() }
}

struct EndpointSlices(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for EndpointSlices {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        let Some(entry) =
            context.system_table(group::APIS, "apiexportendpointslices").get(object_key)
        else {
            return Ok(Next::Done);
        };
        let slice = entry.object();
        let path = slice
            .text(&["spec", "export", "path"])
            .filter(|p| !p.is_empty())
            .unwrap_or(object_key.cluster.as_str());
        let name = slice.text(&["spec", "export", "name"]).unwrap_or("");
        let recorded = slice.label(names::EXPORT_LABEL);
        let export_cluster = context
            .export(path, name)
            .map(|(cluster, _)| cluster)
            .filter(|c| recorded.is_none_or(|label| label == fp_kcp::hash::export_label(c, name)));
        let partition = slice.text(&["spec", "partition"]).filter(|p| !p.is_empty()).map(|name| {
            let table = context.exported_table("topology.kcp.io", group::TOPOLOGY, "partitions");
            table.and_then(|t| t.get(&key(&object_key.cluster, name))).map(|e| e.object())
        });
        let shards = context.shards();
        let own_shard = shards.iter().find(|e| *e.key.name == *context.config.shard_name);
        let plan = plan::plan(&EndpointSliceSnapshot {
            slice: &slice,
            cluster: &object_key.cluster,
            path,
            export: export_cluster.as_ref(),
            partition: partition.as_ref().map(Option::as_ref),
            shard_labels: own_shard.map(|e| &*e.labels).unwrap_or_default(),
            virtual_workspace_url: &context.config.virtual_workspace_url,
            shard_urls: &context.virtual_workspace_urls(),
            has_bindings: export_cluster.as_ref().is_some_and(|c| has_bindings(context, c, name)),
            now: &time::now(),
        });
        Ok(action::run(context, plan).await?)
    }
}

fn has_bindings(context: &ControllerContext, cluster: &fp_base::ClusterName, export: &str) -> bool {
    let label = fp_kcp::hash::export_label(cluster, export);
    context.consumers.binds(&fp_base::ClusterScope::All, &label)
}

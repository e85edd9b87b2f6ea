//! The APIExportEndpointSlice controller: what the slice refers to, and this shard's endpoint.

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_go::time;
use fp_informer::{Change, ChangeKind, Entry, ObjectKey};
use fp_kcp::names::{self, group};
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};

use crate::action;
use crate::routes::{Controller, Keys, Route};
use crate::world::{World, key};
use plan::Snapshot;

pub const CONTROLLER: Controller = Controller {
    name: "kcp-apiexportendpointslice",
    routes: &[
        Route { group: group::APIS, resource: "apiexportendpointslices", keys: Keys::Own },
        Route { group: group::APIS, resource: "apiexports", keys: Keys::Lookup(naming) },
        Route { group: group::TOPOLOGY, resource: "partitions", keys: Keys::Lookup(naming) },
        Route { group: group::CORE, resource: "shards", keys: Keys::Lookup(all) },
        Route { group: group::APIS, resource: "apibindings", keys: Keys::Change(first_binding) },
    ],
    watch: None,
    make: |world| Arc::new(EndpointSlices(world)),
};

/// The slices that mention the name of an export or a partition.
fn naming(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    slices(world, |slice| slice.mentions(&at.name))
}

fn all(world: &World, _: &ObjectKey) -> Vec<ObjectKey> {
    slices(world, |_| true)
}

fn slices(world: &World, fits: impl Fn(&Entry) -> bool) -> Vec<ObjectKey> {
    let slices = world.everywhere(&world.system(group::APIS, "apiexportendpointslices"));
    slices.iter().filter(|slice| fits(slice)).map(|slice| slice.key.clone()).collect()
}

/// An export's first binding here and its last one matter. A binding names the cluster of its
/// export in its status; that slice has the export's name unless somebody made another, which the
/// next change of the export finds.
fn first_binding(change: &Change) -> Vec<ObjectKey> {
    let names_cluster = |old: &Arc<Entry>| old.mentions("\"apiExportClusterName\"");
    let is_same = |old: &&Arc<Entry>| {
        old.label(names::EXPORT_LABEL) == change.entry.label(names::EXPORT_LABEL)
    };
    let is_deleted = change.kind == ChangeKind::Deleted;
    if !is_deleted && change.old.as_ref().filter(is_same).is_some_and(names_cluster) {
        return Vec::new();
    }
    let exported = |entry: &Entry| {
        let object = entry.object();
        let cluster = object.text(&["status", "apiExportClusterName"])?.to_owned();
        let name = object.text(&["spec", "reference", "export", "name"])?.to_owned();
        Some(key(&fp_base::ClusterName::parse(&cluster).ok()?, &name))
    };
    let now = exported(&change.entry);
    let before = change.old.as_deref().and_then(exported);
    if now == before && !is_deleted { Vec::new() } else { now.or(before).into_iter().collect() }
}

struct EndpointSlices(Arc<World>);

#[async_trait]
impl Reconciler for EndpointSlices {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    async fn reconcile(&self, at: &ObjectKey) -> Result<Next, Error> {
        let world = &self.0;
        let Some(entry) = world.system(group::APIS, "apiexportendpointslices").get(at) else {
            return Ok(Next::Done);
        };
        let slice = entry.object();
        let path = slice
            .text(&["spec", "export", "path"])
            .filter(|p| !p.is_empty())
            .unwrap_or(at.cluster.as_str());
        let name = slice.text(&["spec", "export", "name"]).unwrap_or("");
        let recorded = slice.label(names::EXPORT_LABEL);
        let export_cluster = world
            .export(path, name)
            .map(|(cluster, _)| cluster)
            .filter(|c| recorded.is_none_or(|label| label == fp_kcp::hash::export_label(c, name)));
        let partition = slice.text(&["spec", "partition"]).filter(|p| !p.is_empty()).map(|name| {
            let table = world.exported("topology.kcp.io", group::TOPOLOGY, "partitions");
            table.and_then(|t| t.get(&key(&at.cluster, name))).map(|e| e.object())
        });
        let shards = world.shards();
        let own = shards.iter().find(|e| *e.key.name == *world.config.shard_name);
        let plan = plan::plan(&Snapshot {
            slice: &slice,
            cluster: &at.cluster,
            path,
            export: export_cluster.as_ref(),
            partition: partition.as_ref().map(Option::as_ref),
            shard_labels: own.map(|e| &*e.labels).unwrap_or_default(),
            virtual_workspace_url: &world.config.virtual_workspace_url,
            shard_urls: &world.virtual_workspace_urls(),
            has_bindings: export_cluster.as_ref().is_some_and(|c| has_bindings(world, c, name)),
            now: &time::now(),
        });
        Ok(action::run(world, plan).await?)
    }
}

/// Stops at the first one: popular exports have as many bindings as there are workspaces.
fn has_bindings(world: &World, cluster: &fp_base::ClusterName, export: &str) -> bool {
    let label = fp_kcp::hash::export_label(cluster, export);
    world.system(group::APIS, "apibindings").any(|e| e.label(names::EXPORT_LABEL) == Some(&label))
}

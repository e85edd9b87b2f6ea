//! The PartitionSet controller. Groups the shards by their labels, with one Partition per group.

mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_go::time;
use fp_informer::{Change, ObjectKey, Table};
use fp_kcp::names::group;
use fp_object::meta::Meta;
use fp_object::{Object, object_meta};
use fp_runtime::{Error, Next, Reconciler};

use crate::action;
use crate::context::{ControllerContext, key};
use crate::routes::{Controller, Keys, Route};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-topology-partitionset",
    routes: &[
        Route { group: group::TOPOLOGY, resource: "partitionsets", keys: Keys::Own },
        Route { group: group::TOPOLOGY, resource: "partitions", keys: Keys::Change(owning_sets) },
        Route { group: group::CORE, resource: "shards", keys: Keys::Lookup(all_sets) },
    ],
    watch: None,
    build: |context| Arc::new(PartitionSets(context)),
};

fn table(context: &ControllerContext, resource: &str) -> Option<Arc<Table>> {
    context.exported_table("topology.kcp.io", group::TOPOLOGY, resource)
}

fn owning_sets(change: &Change) -> Vec<ObjectKey> {
    let partition = change.old.as_ref().unwrap_or(&change.entry).metadata();
    let owner =
        object_meta::owners(&partition).iter().find(|owner| owner["kind"] == "PartitionSet");
    Vec::from_iter(
        owner
            .and_then(|owner| owner["name"].as_str())
            .map(|name| key(&change.entry.key.cluster, name)),
    )
}

fn all_sets(context: &ControllerContext, shard: &ObjectKey) -> Vec<ObjectKey> {
    let sets =
        table(context, "partitionsets").filter(|_| shard.cluster == fp_base::ClusterName::root());
    sets.iter().flat_map(|sets| context.in_all_clusters(sets)).map(|set| set.key.clone()).collect()
}

struct PartitionSets(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for PartitionSets {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let (context, cluster) = (&self.0, &object_key.cluster);
        let set = table(context, "partitionsets").and_then(|sets| sets.get(object_key));
        let set = set.filter(|set| !set.deleting && !context.paths.is_being_emptied(cluster));
        let (Some(set), Some(partitions)) = (set, table(context, "partitions")) else {
            return Ok(Next::Done);
        };
        let set = set.object();
        let candidates = context
            .in_cluster(&partitions, cluster)
            .into_iter()
            .filter(|entry| !entry.deleting && entry.json_contains(set.uid()));
        let is_owned = |partition: &Object| {
            object_meta::owners(partition).iter().any(|owner| owner["uid"] == set.uid())
        };
        let owned: Vec<Object> = candidates.map(|entry| entry.object()).filter(is_owned).collect();
        let shards: Vec<Object> = context.shards().iter().map(|shard| shard.metadata()).collect();
        Ok(action::run(context, plan::plan(cluster, &set, &owned, &shards, &time::now())).await?)
    }
}

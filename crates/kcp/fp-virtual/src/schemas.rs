//! The `apiresourceschema` virtual workspace. It lets a consumer read the APIResourceSchemas that
//! it has bound, which are stored in the providers' workspaces.
//!
//! Source: kcp's `pkg/virtual/apiresourceschema`.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use fp_auth::{Attributes, Verdict};
use fp_base::{ClusterName, ClusterScope, Revision};
use fp_informer::{Entry, Informer, ObjectKey, Query, Table};
use fp_kcp::api::ApiBindingStatus;
use fp_kcp::indexes::system_table;
use fp_kcp::names::group;
use fp_object::json;
use fp_verbs::Surface;
use fp_verbs::surface::DeriveSurface;

use crate::filtered::{Filter, FilteredBackend, Search};
use crate::single::{READ_VERBS, SingleResource};

/// Creates the virtual workspace. Its key is the consumer's cluster.
pub fn workspace(shard: Arc<Surface>, informer: &Informer) -> DeriveSurface {
    let bindings = system_table(informer, group::APIS, "apibindings");
    let logical_clusters = system_table(informer, group::CORE, "logicalclusters");
    Box::new(move |request| {
        let schemas = Arc::new(BoundSchemas {
            shard: shard.clone(),
            consumer: request.cluster.clone(),
            bindings: bindings.clone(),
            logical_clusters: logical_clusters.clone(),
            first_revision: OnceLock::new(),
            locations: OnceLock::new(),
        });
        let (filter, searched) = (schemas.clone(), schemas.clone());
        let search = Search::Elsewhere(Box::new(move || searched.providers()));
        Surface {
            resolver: Arc::new(SingleResource::new(
                &shard,
                group::APIS,
                "apiresourceschemas",
                READ_VERBS.into(),
            )),
            backend: Arc::new(FilteredBackend { inner: shard.backend.clone(), filter, search }),
            gate: Some(Arc::new(move |attributes| Box::pin(schemas.clone().decide(attributes)))),
            ..(*shard).clone()
        }
    })
}

/// The schemas that a consumer has bound when its request is first authorized.
struct BoundSchemas {
    shard: Arc<Surface>,
    consumer: ClusterScope,
    bindings: Arc<Table>,
    logical_clusters: Arc<Table>,
    first_revision: OnceLock<Revision>,
    /// The cluster of each schema, by name.
    locations: OnceLock<HashMap<String, ClusterName>>,
}

impl BoundSchemas {
    async fn decide(self: Arc<Self>, attributes: &Attributes<'_>) -> Verdict {
        if !READ_VERBS.contains(&attributes.verb) || self.consumer.one().is_none() {
            return Verdict::deny(
                "access denied: this virtual workspace only serves reads for one logical cluster",
            );
        }
        let resource = [group::APIS, "v1alpha2", "apibindings"];
        let required =
            Attributes::for_resource(attributes.user, Some(&self.consumer), "get", resource);
        let verdict = self.shard.authorizer.authorize(&required).await;
        if !verdict.allowed() {
            return verdict
                .with_hint("this requires the verb \"get\" on the workspace's APIBindings");
        }
        // Binding a schema does not change it, so no event could report that. End the watch, and
        // make the client list again.
        let revision = self.valid_since();
        if *self.first_revision.get_or_init(|| revision) != revision {
            return Verdict::deny("the workspace's APIBindings have changed");
        }
        self.locations.get_or_init(|| self.read_locations());
        verdict
    }

    fn entries(&self, table: &Table) -> Vec<Arc<Entry>> {
        table.list(Query::new(&self.consumer, None)).entries
    }

    fn read_locations(&self) -> HashMap<String, ClusterName> {
        let mut locations = HashMap::new();
        for binding in self.entries(&self.bindings) {
            let status: ApiBindingStatus =
                json::read_member(&binding.json, "status").unwrap_or_default();
            let Ok(provider) = ClusterName::parse(&status.api_export_cluster_name) else {
                continue;
            };
            locations.extend(
                status
                    .bound_resources
                    .into_iter()
                    .map(|bound| (bound.schema.name, provider.clone())),
            );
        }
        locations
    }

    fn provider_of(&self, schema: &str) -> Option<&ClusterName> {
        self.locations.get()?.get(schema)
    }

    fn providers(&self) -> Vec<ClusterName> {
        let distinct: BTreeSet<_> =
            self.locations.get().into_iter().flat_map(HashMap::values).collect();
        distinct.into_iter().cloned().collect()
    }
}

impl Filter for BoundSchemas {
    fn is_visible(&self, entry: &Entry) -> bool {
        self.provider_of(&entry.key.name) == Some(&entry.key.cluster)
    }

    /// Deleting a binding changes the LogicalCluster, which holds its resource locks.
    fn valid_since(&self) -> Revision {
        let entries = [&self.bindings, &self.logical_clusters]
            .into_iter()
            .flat_map(|table| self.entries(table));
        entries.map(|entry| entry.revision).max().unwrap_or_default()
    }

    fn locate(&self, key: &ObjectKey) -> ObjectKey {
        ObjectKey {
            cluster: self.provider_of(&key.name).unwrap_or(&key.cluster).clone(),
            ..key.clone()
        }
    }
}

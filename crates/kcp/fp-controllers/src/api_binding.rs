//! The APIBinding controller.

pub mod conflict;
mod locks;
pub mod plan;

use std::collections::HashSet;
use std::sync::Arc;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::time;
use fp_informer::{Change, Entry, ObjectKey};
use fp_kcp::api::{self, ApiBindingSpec, ApiBindingStatus, ApiExportSpec};
use fp_kcp::names::{self, group, system};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};

use crate::routes::{Controller, Keys, Route};
use crate::world::{World, key};
use crate::{action, builtin_names};
use conflict::{Holder, Other, Others};
use plan::{Binding, Exported, Snapshot};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-apibinding",
    routes: &[
        Route { group: group::APIS, resource: "apibindings", keys: Keys::Change(of_same_cluster) },
        Route { group: group::CORE, resource: "logicalclusters", keys: Keys::Own },
        Route { group: group::APIS, resource: "apiexports", keys: Keys::Lookup(of_export) },
        Route { group: group::APIS, resource: "apiresourceschemas", keys: Keys::Lookup(of_schema) },
        Route {
            group: group::APIEXTENSIONS,
            resource: "customresourcedefinitions",
            keys: Keys::Lookup(of_crd),
        },
    ],
    watch: None,
    make: |world| Arc::new(ApiBindings(world)),
};

/// A key is a cluster: its bindings share the LogicalCluster, in which they lock resources.
fn of_cluster(cluster: &ClusterName) -> ObjectKey {
    key(cluster, names::LOGICAL_CLUSTER)
}

fn of_same_cluster(change: &Change) -> Vec<ObjectKey> {
    vec![of_cluster(&change.entry.key.cluster)]
}

fn bindings(world: &World) -> Arc<fp_informer::Table> {
    world.system(group::APIS, "apibindings")
}

/// The clusters that bind an export, by the label that admission keeps.
fn of_export(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    let label = fp_kcp::hash::export_label(&at.cluster, &at.name);
    let all = world.everywhere(&bindings(world));
    let binds = |e: &&Arc<Entry>| e.label(names::EXPORT_LABEL) == Some(&label);
    all.iter().filter(binds).map(|e| of_cluster(&e.key.cluster)).collect()
}

/// The clusters that wait for a schema, or for the CRD made of it. A binding waits for as long as its
/// status does not name the schema's uid. It may already be bound, to what the export had before.
fn of_schema(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    let schema = world.system(group::APIS, "apiresourceschemas").get(at);
    let uid = schema.map(|schema| world.outlines.of(&schema).uid().to_owned());
    let exports = world.in_cluster(&world.system(group::APIS, "apiexports"), &at.cluster);
    let exports = exports.iter().filter(|export| export.mentions(&at.name));
    let labels: HashSet<String> =
        exports.map(|export| fp_kcp::hash::export_label(&at.cluster, &export.key.name)).collect();
    let waits = |binding: &&Arc<Entry>| {
        binding.label(names::EXPORT_LABEL).is_some_and(|label| labels.contains(label))
            && uid.as_deref().is_none_or(|uid| !binding.mentions(uid))
    };
    let all = world.everywhere(&bindings(world));
    all.iter().filter(waits).map(|e| of_cluster(&e.key.cluster)).collect()
}

/// The clusters of bindings that are not bound yet. No other member of a binding is a phase, and in
/// a string its quotes would be escaped.
fn unbound(world: &World) -> Vec<ObjectKey> {
    let all = world.everywhere(&bindings(world));
    let waits = |e: &&Arc<Entry>| !e.mentions(r#""phase":"Bound""#);
    all.iter().filter(waits).map(|e| of_cluster(&e.key.cluster)).collect()
}

fn of_crd(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    if at.cluster == ClusterName::system(system::BOUND_CRDS) {
        let schema = |crd: Arc<Object>| {
            let cluster = ClusterName::parse(crd.annotation(names::SCHEMA_CLUSTER)?).ok()?;
            Some(key(&cluster, crd.annotation(names::SCHEMA_NAME)?))
        };
        match bound_crd(world, &at.name).and_then(schema) {
            Some(schema) => of_schema(world, &schema),
            None => unbound(world),
        }
    } else if at.cluster == ClusterName::system(system::SYSTEM_CRDS) {
        // Every cluster has it, and it may conflict with what is bound there.
        world.everywhere(&bindings(world)).iter().map(|e| of_cluster(&e.key.cluster)).collect()
    } else {
        vec![of_cluster(&at.cluster)]
    }
}

struct ApiBindings(Arc<World>);

fn bound_crd(world: &World, name: &str) -> Option<Arc<Object>> {
    let at = key(&ClusterName::system(system::BOUND_CRDS), name);
    world
        .builtin(group::APIEXTENSIONS, "customresourcedefinitions")
        .get(&at)
        .map(|e| world.outlines.of(&e))
}

impl ApiBindings {
    fn exported(&self, cluster: &ClusterName, export: &Object) -> Vec<Exported> {
        let spec: ApiExportSpec = api::part(export, "spec");
        let schemas = self.0.system(group::APIS, "apiresourceschemas");
        let found = |r: &api::ExportResource| {
            let entry = schemas.get(&key(cluster, &r.schema));
            let outline = entry.as_ref().map(|e| self.0.outlines.of(e));
            let crd = outline.as_ref().and_then(|s| bound_crd(&self.0, s.uid()));
            // Only a CRD that is still to be made needs the whole schema.
            let schema = if crd.is_some() { outline } else { entry.map(|e| Arc::new(e.object())) };
            Exported { schema_name: r.schema.clone(), is_crd: r.is_crd(), schema, crd }
        };
        spec.resources.iter().map(found).collect()
    }

    /// Of the CRDs of a cluster and what its bindings bring, all that may be in the way of
    /// `exported`. `own` are the cluster's CRDs, of which there may be thousands.
    fn definitions(
        &self,
        own: &[Arc<Entry>],
        bindings: &[Object],
        exported: &[Vec<Exported>],
    ) -> Others {
        let crds = self.0.builtin(group::APIEXTENSIONS, "customresourcedefinitions");
        let system = self.0.in_cluster(&crds, &ClusterName::system(system::SYSTEM_CRDS));
        let schemas = exported.iter().flatten().filter_map(|exported| exported.schema.as_ref());
        let groups: HashSet<&str> =
            schemas.map(|schema| schema.text(&["spec", "group"]).unwrap_or("")).collect();
        let is_near = |e: &&Arc<Entry>| {
            let of = e.key.name.split_once('.').map_or("", |(_, group)| group);
            groups.contains(if of == "core" { "" } else { of })
        };
        let other = |crd: Arc<Object>, holder| Other { crd, holder };
        let own = own.iter().filter(is_near);
        let mut out: Vec<Other> =
            own.map(|e| other(self.0.outlines.of(e), Holder::Workspace)).collect();
        out.extend(system.iter().map(|e| other(self.0.outlines.of(e), Holder::System)));
        let builtin = builtin_names::definitions().iter().cloned();
        out.extend(builtin.map(|crd| other(crd, Holder::BuiltIn)));
        for binding in bindings {
            let spec: ApiBindingSpec = api::part(binding, "spec");
            let status: ApiBindingStatus = api::part(binding, "status");
            let export = spec.reference.export.unwrap_or_default();
            for bound in status.bound_resources {
                if let Some(crd) = bound_crd(&self.0, &bound.schema.uid) {
                    let (path, export) = (export.path.clone(), export.name.clone());
                    let name = binding.name().to_owned();
                    out.push(other(crd, Holder::Binding { name, path, export }));
                }
            }
        }
        Others::new(out)
    }
}

#[async_trait]
impl Reconciler for ApiBindings {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        8
    }

    async fn reconcile(&self, at: &ObjectKey) -> Result<Next, Error> {
        let world = &self.0;
        if world.paths.is_being_emptied(&at.cluster) {
            return Ok(Next::Done);
        }
        let entries = world.in_cluster(&bindings(world), &at.cluster);
        let objects: Vec<Object> = entries.iter().map(|e| e.object()).collect();
        let exports: Vec<_> = objects.iter().map(|o| world.bound_export(&at.cluster, o)).collect();
        let exported: Vec<Vec<Exported>> = exports
            .iter()
            .map(|e| e.as_ref().map(|(c, e)| self.exported(c, e)).unwrap_or_default())
            .collect();
        let crds = world.builtin(group::APIEXTENSIONS, "customresourcedefinitions");
        let own = world.in_cluster(&crds, &at.cluster);
        let others = self.definitions(&own, &objects, &exported);
        let bindings: Vec<Binding<'_>> = objects
            .iter()
            .zip(exports.iter().zip(&exported))
            .map(|(object, (export, exported))| Binding {
                object,
                export: export.as_ref().map(|(cluster, export)| (cluster, &**export)),
                exported,
                others: &others,
            })
            .collect();
        let logical_cluster = world.logical_cluster(&at.cluster);
        let crds: HashSet<&str> = own.iter().map(|crd| &*crd.key.name).collect();
        let snapshot = Snapshot {
            cluster: &at.cluster,
            logical_cluster: logical_cluster.as_ref(),
            bindings: &bindings,
            crds: &crds,
            now: &time::now(),
        };
        Ok(action::run(world, plan::plan(&snapshot)).await?)
    }
}

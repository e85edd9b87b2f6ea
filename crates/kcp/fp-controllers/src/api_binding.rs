//! The APIBinding controller.

mod claims;
pub mod conflict;
mod locks;
pub mod plan;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use fp_base::{ClusterName, Gr, Segment};
use fp_go::time;
use fp_informer::{Change, Entry, ObjectKey, TableId};
use fp_kcp::api::{self, ApiBindingSpec, ApiBindingStatus, ApiExportSpec};
use fp_kcp::names::{self, group, system};
use fp_object::Object;
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};

use self::conflict::{ExistingDefinition, ExistingDefinitions, Holder};
use self::plan::{ApiBindingSnapshot, Binding, ExportedResource, Stranded};
use crate::action::{self, Action, Plan};
use crate::builtin_names;
use crate::context::{ControllerContext, key};
use crate::routes::{Controller, Keys, Route};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-apibinding",
    routes: &[
        Route {
            group: group::APIS,
            resource: "apibindings",
            keys: Keys::Change(keys_in_same_cluster),
        },
        Route { group: group::CORE, resource: "logicalclusters", keys: Keys::Own },
        Route { group: group::APIS, resource: "apiexports", keys: Keys::Lookup(keys_for_export) },
        Route {
            group: group::APIS,
            resource: "apiresourceschemas",
            keys: Keys::Lookup(keys_for_schema),
        },
        Route {
            group: group::APIEXTENSIONS,
            resource: "customresourcedefinitions",
            keys: Keys::Lookup(keys_for_crd),
        },
    ],
    watch: None,
    build: |context| Arc::new(ApiBindings(context)),
};

/// Returns the queue key for a cluster. All bindings of a cluster are reconciled together, because
/// they lock their resources in the same LogicalCluster.
fn cluster_key(cluster: &ClusterName) -> ObjectKey {
    key(cluster, names::LOGICAL_CLUSTER)
}

fn keys_in_same_cluster(change: &Change) -> Vec<ObjectKey> {
    vec![cluster_key(&change.entry.key.cluster)]
}

fn bindings(context: &ControllerContext) -> Arc<fp_informer::Table> {
    context.system_table(group::APIS, "apibindings")
}

/// Finds the clusters that bind an export.
fn keys_for_export(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    let label = fp_kcp::hash::export_label(&object_key.cluster, &object_key.name);
    context.consumers.clusters_bound_to(&label).iter().map(cluster_key).collect()
}

/// Finds the clusters that are waiting for a schema or its bound CRD. A binding is waiting until
/// its status contains the schema's UID. It may already be bound to an earlier schema of the
/// export.
fn keys_for_schema(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    let schema = context.system_table(group::APIS, "apiresourceschemas").get(object_key);
    let uid = schema.map(|schema| context.outlines.get(&schema).uid().to_owned());
    let exports =
        context.in_cluster(&context.system_table(group::APIS, "apiexports"), &object_key.cluster);
    let exports = exports.iter().filter(|export| export.json_contains(&object_key.name));
    let labels: HashSet<String> = exports
        .map(|export| fp_kcp::hash::export_label(&object_key.cluster, &export.key.name))
        .collect();
    let is_waiting = |binding: &&Arc<Entry>| {
        binding.label(names::EXPORT_LABEL).is_some_and(|label| labels.contains(label))
            && uid.as_deref().is_none_or(|uid| !binding.json_contains(uid))
    };
    let all = context.in_all_clusters(&bindings(context));
    all.iter().filter(is_waiting).map(|e| cluster_key(&e.key.cluster)).collect()
}

/// Finds the clusters with a binding that uses a bound CRD, or that may be waiting for it.
fn keys_for_deleted_crd(context: &ControllerContext, name: &str) -> Vec<ObjectKey> {
    let all = context.in_all_clusters(&bindings(context));
    let is_waiting =
        |e: &&Arc<Entry>| e.json_contains(name) || e.json_contains("WaitingForEstablished");
    all.iter().filter(is_waiting).map(|e| cluster_key(&e.key.cluster)).collect()
}

fn keys_for_crd(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    if object_key.cluster == ClusterName::system(system::BOUND_CRDS) {
        let schema = |crd: Arc<Object>| {
            let cluster = ClusterName::parse(crd.annotation(names::SCHEMA_CLUSTER)?).ok()?;
            Some(key(&cluster, crd.annotation(names::SCHEMA_NAME)?))
        };
        match bound_crd(context, &object_key.name).and_then(schema) {
            Some(schema) => keys_for_schema(context, &schema),
            None => keys_for_deleted_crd(context, &object_key.name),
        }
    } else if object_key.cluster == ClusterName::system(system::SYSTEM_CRDS) {
        // A system CRD is served in every cluster, so it may conflict with any binding.
        context
            .in_all_clusters(&bindings(context))
            .iter()
            .map(|e| cluster_key(&e.key.cluster))
            .collect()
    } else {
        vec![cluster_key(&object_key.cluster)]
    }
}

struct ApiBindings(Arc<ControllerContext>);

fn bound_crd(context: &ControllerContext, name: &str) -> Option<Arc<Object>> {
    let crd_key = key(&ClusterName::system(system::BOUND_CRDS), name);
    context
        .builtin_table(group::APIEXTENSIONS, "customresourcedefinitions")
        .get(&crd_key)
        .map(|e| context.outlines.get(&e))
}

impl ApiBindings {
    fn stranded_resource(
        &self,
        cluster: &ClusterName,
        binding: &Object,
        export: &Object,
        exported: &[ExportedResource],
    ) -> Option<Stranded> {
        let identity = export.text(&["status", "identityHash"])?;
        let status: ApiBindingStatus = api::parse_field(binding, "status");
        let schemas: HashMap<_, _> = exported
            .iter()
            .filter_map(|e| e.schema.as_deref())
            .map(|schema| (plan::group_plural(schema), schema))
            .collect();
        status.bound_resources.iter().find_map(|bound| {
            let schema = schemas.get(&(&*bound.group, &*bound.resource))?;
            let has_identity = bound.schema.identity_hash == identity;
            if has_identity && schema.uid() == bound.schema.uid {
                return None;
            }
            let table = TableId {
                gr: Gr::new(&bound.group, &bound.resource),
                segment: Segment::Identity(bound.schema.identity()?),
            };
            let existing = self.0.in_cluster(&self.0.informer.table(&table), cluster).pop()?;
            let has_scope = existing.key.namespace.is_empty()
                == (schema.text(&["spec", "scope"]) == Some("Cluster"));
            if has_identity {
                (!has_scope).then_some(Stranded::Scope(table.gr))
            } else {
                Some(Stranded::Identity(table.gr))
            }
        })
    }

    /// Creates a plan's bound CRDs one by one, and returns the errors of the invalid ones.
    async fn create_crds_individually(&self, plan: Plan) -> BTreeMap<String, String> {
        let mut rejected = BTreeMap::new();
        for action in plan.stages.into_iter().flatten() {
            let Action::Create { target, object } = action else { continue };
            let name = object.name().to_owned();
            if let Err(error) = self.0.create(&target, object).await
                && error.code == 422
            {
                rejected.insert(name, error.message.clone());
            }
        }
        rejected
    }

    fn exported_resources(&self, cluster: &ClusterName, export: &Object) -> Vec<ExportedResource> {
        let spec: ApiExportSpec = api::parse_field(export, "spec");
        let schemas = self.0.system_table(group::APIS, "apiresourceschemas");
        let lookup = |r: &api::ExportResource| {
            let entry = schemas.get(&key(cluster, &r.schema));
            let outline = entry.as_ref().map(|e| self.0.outlines.get(e));
            let crd = outline.as_ref().and_then(|s| bound_crd(&self.0, s.uid()));
            // The full schema is only needed to create the CRD.
            let schema = if crd.is_some() { outline } else { entry.map(|e| Arc::new(e.object())) };
            ExportedResource { schema_name: r.schema.clone(), is_crd: r.is_crd(), schema, crd }
        };
        spec.resources.iter().map(lookup).collect()
    }

    /// Collects the definitions in a cluster whose names may conflict with `exported`. `local_crds`
    /// holds the cluster's own CRDs, of which there may be thousands.
    fn definitions(
        &self,
        local_crds: &[Arc<Entry>],
        bindings: &[Object],
        exported: &[Vec<ExportedResource>],
    ) -> ExistingDefinitions {
        let crds = self.0.builtin_table(group::APIEXTENSIONS, "customresourcedefinitions");
        let system = self.0.in_cluster(&crds, &ClusterName::system(system::SYSTEM_CRDS));
        let schemas = exported.iter().flatten().filter_map(|exported| exported.schema.as_ref());
        let groups: HashSet<&str> =
            schemas.map(|schema| schema.text(&["spec", "group"]).unwrap_or("")).collect();
        let in_exported_group = |e: &&Arc<Entry>| {
            let crd_group = e.key.name.split_once('.').map_or("", |(_, group)| group);
            groups.contains(if crd_group == "core" { "" } else { crd_group })
        };
        let other = |crd: Arc<Object>, holder| ExistingDefinition { crd, holder };
        let local_crds = local_crds.iter().filter(in_exported_group);
        let mut out: Vec<ExistingDefinition> =
            local_crds.map(|e| other(self.0.outlines.get(e), Holder::Workspace)).collect();
        out.extend(system.iter().map(|e| other(self.0.outlines.get(e), Holder::System)));
        let builtin = builtin_names::definitions().iter().cloned();
        out.extend(builtin.map(|crd| other(crd, Holder::BuiltIn)));
        for binding in bindings {
            let spec: ApiBindingSpec = api::parse_field(binding, "spec");
            let status: ApiBindingStatus = api::parse_field(binding, "status");
            let export = spec.reference.export.unwrap_or_default();
            for bound in status.bound_resources {
                if let Some(crd) = bound_crd(&self.0, &bound.schema.uid) {
                    let (path, export) = (export.path.clone(), export.name.clone());
                    let name = binding.name().to_owned();
                    out.push(other(crd, Holder::Binding { name, path, export }));
                }
            }
        }
        ExistingDefinitions::new(out)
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

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        if context.paths.is_being_emptied(&object_key.cluster) {
            return Ok(Next::Done);
        }
        let entries = context.in_cluster(&bindings(context), &object_key.cluster);
        let objects: Vec<Object> = entries.iter().map(|e| e.object()).collect();
        let exports: Vec<_> =
            objects.iter().map(|o| context.bound_export(&object_key.cluster, o)).collect();
        let exported: Vec<Vec<ExportedResource>> = exports
            .iter()
            .map(|e| e.as_ref().map(|(c, e)| self.exported_resources(c, e)).unwrap_or_default())
            .collect();
        let crds = context.builtin_table(group::APIEXTENSIONS, "customresourcedefinitions");
        let local_crds = context.in_cluster(&crds, &object_key.cluster);
        let others = self.definitions(&local_crds, &objects, &exported);
        let bindings: Vec<Binding<'_>> = objects
            .iter()
            .zip(exports.iter().zip(&exported))
            .map(|(object, (export, exported))| Binding {
                object,
                export: export.as_ref().map(|(cluster, export)| (cluster, &**export)),
                exported,
                others: &others,
                stranded: export.as_ref().and_then(|(_, export)| {
                    self.stranded_resource(&object_key.cluster, object, export, exported)
                }),
            })
            .collect();
        let logical_cluster = context.logical_cluster(&object_key.cluster);
        let crds: HashSet<&str> = local_crds.iter().map(|crd| &*crd.key.name).collect();
        let snapshot = ApiBindingSnapshot {
            cluster: &object_key.cluster,
            logical_cluster: logical_cluster.as_ref(),
            bindings: &bindings,
            crds: &crds,
            rejected_crds: &BTreeMap::new(),
            now: &time::now(),
        };
        match action::run(context, plan::plan(&snapshot)).await {
            Err(error) if error.code == 422 => {
                let rejected_crds = &self.create_crds_individually(plan::plan(&snapshot)).await;
                Ok(action::run(
                    context,
                    plan::plan(&ApiBindingSnapshot { rejected_crds, ..snapshot }),
                )
                .await?)
            }
            outcome => Ok(outcome?),
        }
    }
}

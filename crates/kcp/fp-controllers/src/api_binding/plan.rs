//! Plans the writes for APIBindings: locks their resources, creates the bound CRDs and updates
//! their status.
//!
//! Follows kcp's `pkg/reconciler/apis/apibinding`. Where kcp needs several reconciles, this makes
//! as much progress as possible in one: a binding whose CRDs are established is bound immediately.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use fp_base::{ClusterName, Gr};
use fp_kcp::api::{self, ApiExportSpec, ResourceLock};
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::{condition, system};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

use super::locks::Locks;
use super::{claims, conflict};
use crate::action::{self, Action, Plan};
use crate::context::{cluster_scoped, gvr};

/// The interval at which to check whether stranded objects have been deleted.
const STRANDED_RECHECK: Duration = Duration::from_secs(10);

/// The current state of an exported resource.
pub struct ExportedResource {
    /// The schema name listed in the export.
    pub schema_name: String,
    pub is_crd: bool,
    /// The APIResourceSchema, if it exists. Its versions include their schemas only if `crd` is
    /// `None`.
    pub schema: Option<Arc<Object>>,
    /// The bound CRD of that schema, if it exists, without the schemas of its versions.
    pub crd: Option<Arc<Object>>,
}

/// A bound resource whose objects would become unreachable if the binding followed its export.
pub enum Stranded {
    Identity(Gr),
    Scope(Gr),
}

/// A binding and the objects that it refers to.
pub struct Binding<'a> {
    pub object: &'a Object,
    /// The export and its cluster.
    pub export: Option<(&'a ClusterName, &'a Object)>,
    pub exported: &'a [ExportedResource],
    /// The definitions that the cluster already serves.
    pub others: &'a conflict::ExistingDefinitions,
    pub stranded: Option<Stranded>,
}

/// The inputs of a reconcile: all bindings of one cluster, and its LogicalCluster.
pub struct ApiBindingSnapshot<'a> {
    pub cluster: &'a ClusterName,
    pub logical_cluster: Option<&'a Object>,
    pub bindings: &'a [Binding<'a>],
    /// The names of the cluster's own CRDs.
    pub crds: &'a HashSet<&'a str>,
    /// The validation errors of bound CRDs that could not be created, by schema UID.
    pub rejected_crds: &'a BTreeMap<String, String>,
    pub now: &'a str,
}

/// Plans a single LogicalCluster update for all bindings, followed by an update for each changed
/// binding.
pub fn plan(snapshot: &ApiBindingSnapshot<'_>) -> Plan {
    let names: Vec<&str> = snapshot.bindings.iter().map(|b| b.object.name()).collect();
    let mut shared =
        Shared { locks: snapshot.logical_cluster.map(Locks::read), first_stage: Vec::new() };
    if let Some(Ok(locks)) = &mut shared.locks {
        locks.release_stale(&names, snapshot.crds, snapshot.now);
    }
    let mut updates = Vec::new();
    for binding in snapshot.bindings.iter().filter(|b| !b.object.is_deleting()) {
        let new =
            BindingPlanner { snapshot, binding, new: binding.object.clone(), shared: &mut shared }
                .run();
        updates.extend(action::update(
            cluster_scoped(snapshot.cluster, gvr::api_bindings()),
            binding.object,
            new,
        ));
    }
    if let (Some(old), Some(Ok(locks))) = (snapshot.logical_cluster, shared.locks)
        && let Some(new) = locks.write(old)
    {
        let target = cluster_scoped(snapshot.cluster, gvr::logical_clusters());
        shared.first_stage.extend(action::update(target, old, new));
    }
    let plan = Plan::none().then(shared.first_stage).then(updates);
    if snapshot.bindings.iter().any(|b| b.stranded.is_some()) {
        plan.after(STRANDED_RECHECK)
    } else {
        plan
    }
}

/// State accumulated across all bindings of a cluster.
struct Shared {
    /// The LogicalCluster's locks, including those acquired so far. `None` if there is no
    /// LogicalCluster.
    locks: Option<Result<Locks, serde_json::Error>>,
    first_stage: Vec<Action>,
}

struct BindingPlanner<'a, 'b> {
    snapshot: &'a ApiBindingSnapshot<'b>,
    binding: &'a Binding<'b>,
    new: Object,
    shared: &'a mut Shared,
}

impl BindingPlanner<'_, '_> {
    fn run(mut self) -> Object {
        if self.binding.object.text(&["status", "phase"]).unwrap_or("").is_empty() {
            self.new.map_mut(&["status"]).insert("phase".into(), "Binding".into());
            self.set_initial_binding_incomplete(
                "WaitingForEstablished",
                "Info",
                "Waiting for API(s) to be established".into(),
            );
        }

        self.bind();
        conditions::set_summary(
            &mut self.new,
            self.snapshot.now,
            Some(&[condition::INITIAL_BINDING_COMPLETED]),
        );
        self.new
    }

    fn set(&mut self, condition: Condition) {
        conditions::set(&mut self.new, self.snapshot.now, condition);
    }

    fn set_export_invalid(&mut self, reason: &str, severity: &str, message: String) {
        self.set(Condition::new_false(condition::API_EXPORT_VALID, reason, severity, message));
    }

    /// Sets `InitialBindingCompleted` to false, unless it is already true. It never reverts.
    fn set_initial_binding_incomplete(&mut self, reason: &str, severity: &str, message: String) {
        if !conditions::is_true(&self.new, condition::INITIAL_BINDING_COMPLETED) {
            self.set(Condition::new_false(
                condition::INITIAL_BINDING_COMPLETED,
                reason,
                severity,
                message,
            ));
        }
    }

    fn set_not_up_to_date(&mut self, reason: &str, severity: &str, message: String) {
        self.set(Condition::new_false(
            condition::BINDING_UP_TO_DATE,
            reason,
            severity,
            message.clone(),
        ));
        self.set_initial_binding_incomplete(reason, severity, message);
    }

    /// Copies the export's claims and extra annotations to the binding, and checks its own claims.
    fn copy_from_export(&mut self, export: &Object, own_claims: &[api::PermissionClaim]) {
        let export_spec: ApiExportSpec = api::parse_field(export, "spec");
        let requested = export.at(&["spec", "permissionClaims"]).and_then(Value::as_array).cloned();
        fp_kcp::claims::set_list(
            &mut self.new,
            ["status", "exportPermissionClaims"],
            requested.unwrap_or_default(),
        );
        self.set(claims::validity(own_claims, &export_spec.permission_claims));
        // With accepted claims, the claim labels controller sets this condition.
        if !own_claims.iter().any(api::PermissionClaim::is_accepted) {
            self.set(Condition::new_true(condition::PERMISSION_CLAIMS_APPLIED));
        }
        for (key, _) in api::extra_annotations(self.binding.object) {
            self.new.remove_at(&["metadata", "annotations", key]);
        }
        for (key, value) in api::extra_annotations(export) {
            self.new.set_annotation(key, value);
        }
    }

    fn bind(&mut self) {
        let spec: api::ApiBindingSpec = api::parse_field(self.binding.object, "spec");
        let Some(reference) = spec.reference.export else {
            return self.set_export_invalid(
                "APIExportInvalidReference",
                "Error",
                "Missing APIExport reference".into(),
            );
        };
        let path = if reference.path.is_empty() {
            self.snapshot.cluster.as_str()
        } else {
            &reference.path
        };
        let Some((export_cluster, export)) = self.binding.export else {
            let mut message = format!("APIExport {path}|{} not found", reference.name);
            if let Some(cluster) = self.new.text(&["status", "apiExportClusterName"]) {
                // The path may now resolve to a different cluster.
                message += &format!(
                    " in the logical cluster {cluster}, to which this APIBinding is bound"
                );
            }
            return self.set_export_invalid("APIExportNotFound", "Error", message);
        };
        self.copy_from_export(export, &spec.permission_claims);
        let identity = export.text(&["status", "identityHash"]).unwrap_or("");
        if identity.is_empty() {
            let message =
                format!("APIExport {path}|{} is missing status.identityHash", reference.name);
            return self.set_export_invalid("MissingIdentityHash", "Warning", message);
        }
        if let Some(stranded) = &self.binding.stranded {
            let (reason, property, resource) = match stranded {
                Stranded::Identity(resource) => ("IdentityChanged", "identity", resource),
                Stranded::Scope(resource) => ("ScopeChanged", "scope", resource),
            };
            let message = format!(
                "APIExport {path}|{} has changed the {property} of {resource}, which would hide the existing objects. Ask its owner to change it back, or delete the objects",
                reference.name
            );
            return self.set_export_invalid(reason, "Error", message);
        }
        let status = self.new.map_mut(&["status"]);
        status.insert("apiExportClusterName".into(), export_cluster.as_str().into());
        if let Some(missing) = self.binding.exported.iter().find(|e| e.schema.is_none()) {
            let message = format!(
                "Invalid APIExport. Please contact the APIExport owner to resolve: APIResourceSchema {:?} not found",
                missing.schema_name
            );
            return self.set_export_invalid("InternalError", "Error", message);
        }
        let Some(skipped) = self.lock() else { return };
        self.bind_resources(identity, &skipped);
    }

    /// Locks the exported resources in the LogicalCluster. Returns the locks that have other
    /// holders, or `None` if the locks cannot be read.
    fn lock(&mut self) -> Option<BTreeMap<String, ResourceLock>> {
        let own = ResourceLock {
            binding: self.binding.object.name().to_owned(),
            ..ResourceLock::default()
        };
        let (reason, message) = match &mut self.shared.locks {
            Some(Ok(locks)) => {
                let resources = self.binding.exported.iter().filter_map(group_resource);
                let held =
                    resources.filter_map(|gr| locks.try_acquire(&gr, &own).map(|lock| (gr, lock)));
                return Some(held.collect());
            }
            Some(Err(error)) => (
                "NamingConflicts",
                format!("failed to unmarshal ResourceBindings annotation: {error}"),
            ),
            None => (
                "LogicalClusterNotFound",
                "logicalclusters.core.kcp.io \"cluster\" not found".to_owned(),
            ),
        };
        self.set_not_up_to_date(reason, "Error", format!("Unable to bind APIs: {message}"));
        None
    }

    fn bind_resources(&mut self, identity: &str, skipped: &BTreeMap<String, ResourceLock>) {
        let mut waiting = Vec::new();
        let is_root_export =
            self.binding.export.is_some_and(|(cluster, _)| *cluster == ClusterName::root());
        for exported in self.binding.exported {
            let (Some(schema), Some(gr)) = (&exported.schema, group_resource(exported)) else {
                continue;
            };
            // The conflict check has the clearer message for a CRD.
            if skipped.get(&gr).is_some_and(|lock| !lock.crd) {
                continue;
            }
            if let Some(message) = conflict::check(
                self.binding.object.name(),
                schema,
                is_root_export,
                self.binding.others,
            ) {
                self.set_not_up_to_date(
                    "NamingConflicts",
                    "Error",
                    format!("Unable to bind APIs: {message}"),
                );
                return;
            }
            if skipped.contains_key(&gr) {
                continue;
            }
            if let Some(error) = self.snapshot.rejected_crds.get(schema.uid()) {
                let message =
                    format!("APIResourceSchema {} is invalid: {error}", exported.schema_name);
                return self.set_not_up_to_date("APIResourceSchemaInvalid", "Error", message);
            }
            match &exported.crd {
                None => {
                    let crd = match fp_kcp::bound::crd(schema) {
                        Ok(crd) => crd,
                        Err(error) => {
                            let message = format!(
                                "Invalid APIExport. Please contact the APIExport owner to resolve: {error}"
                            );
                            return self.set_export_invalid("InternalError", "Error", message);
                        }
                    };
                    let target =
                        cluster_scoped(&ClusterName::system(system::BOUND_CRDS), gvr::crds());
                    self.shared.first_stage.push(Action::Create { target, object: crd });
                    waiting.push(exported.schema_name.clone());
                }
                Some(crd) if !is_established(crd) => waiting.push(exported.schema_name.clone()),
                Some(crd) => self.record_bound_resource(exported, schema, crd, identity),
            }
        }
        self.set(Condition::new_true(condition::API_EXPORT_VALID));
        self.set_final_status(waiting, skipped);
    }

    fn set_final_status(
        &mut self,
        mut waiting: Vec<String>,
        skipped: &BTreeMap<String, ResourceLock>,
    ) {
        if !waiting.is_empty() {
            waiting.sort();
            let message = format!("Waiting for API(s) to be established: {}", waiting.join(", "));
            self.set_not_up_to_date("WaitingForEstablished", "Info", message);
        } else if !skipped.is_empty() {
            let held = |(gr, lock): (&String, &ResourceLock)| {
                format!("{gr}:{{{} {}}}", lock.binding, lock.crd)
            };
            let message = format!(
                "Unable to bind APIs because they are bound by other APIBindings or CRDs: map[{}]",
                skipped.iter().map(held).collect::<Vec<_>>().join(" ")
            );
            self.set_not_up_to_date("NamingConflicts", "Error", message);
        } else {
            self.set(Condition::new_true(condition::INITIAL_BINDING_COMPLETED));
            self.set(Condition::new_true(condition::BINDING_UP_TO_DATE));
            self.new.map_mut(&["status"]).insert("phase".into(), "Bound".into());
        }
    }

    /// Records a bound resource in the status. Storage versions are only ever added.
    fn record_bound_resource(
        &mut self,
        exported: &ExportedResource,
        schema: &Object,
        crd: &Object,
        identity: &str,
    ) {
        let (group, plural) = group_plural(schema);
        let status = self.new.map_mut(&["status"]);
        let list = status.entry("boundResources").or_insert_with(|| Value::Array(Vec::new()));
        let Some(list) = list.as_array_mut() else { return };
        let index = list.iter().position(|b| b["group"] == group && b["resource"] == plural);
        let mut versions = Vec::new();
        if exported.is_crd {
            versions.extend(strings(crd.at(&["status", "storedVersions"])));
            versions
                .extend(index.map(|i| strings(list[i].get("storageVersions"))).unwrap_or_default());
            versions.sort();
            versions.dedup();
        }
        let mut entry = json!({
            "group": group,
            "resource": plural,
            "schema": {"name": schema.name(), "UID": schema.uid(), "identityHash": identity},
        });
        if !versions.is_empty() {
            entry["storageVersions"] = versions.into();
        }
        match index {
            Some(i) => list[i] = entry,
            None => list.push(entry),
        }
    }
}

fn strings(list: Option<&Value>) -> Vec<String> {
    list.and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}

pub fn group_plural(schema: &Object) -> (&str, &str) {
    let text = |path: &[&str]| schema.text(path).unwrap_or("");
    (text(&["spec", "group"]), text(&["spec", "names", "plural"]))
}

/// Returns the lock key, `<resource>.<group>`.
fn group_resource(exported: &ExportedResource) -> Option<String> {
    let (group, plural) = group_plural(exported.schema.as_ref()?);
    Some(if group.is_empty() { plural.to_owned() } else { format!("{plural}.{group}") })
}

fn is_established(crd: &Object) -> bool {
    let list = crd.at(&["status", "conditions"]).and_then(Value::as_array);
    let is =
        |kind: &str| list.into_iter().flatten().any(|c| c["type"] == kind && c["status"] == "True");
    is("Established") && !is("Terminating")
}

#[cfg(test)]
mod tests;

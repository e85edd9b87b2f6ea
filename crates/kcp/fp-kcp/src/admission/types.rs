//! WorkspaceTypes, and the type of a Workspace: found, usable by the caller, allowed where it
//! stands.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_auth::User;
use fp_base::ClusterName;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use serde_json::json;

use super::errors::{NO_LOGICAL_CLUSTER, forbidden};
use super::readers::Readers;
use crate::api::{self, TypeRef, WorkspaceSpec, WorkspaceTypeSpec};
use crate::names::{self, group};
use crate::references::{self, Recorded};
use crate::workspacetype::{self, WorkspaceType};

/// The types that one may name to extend, and the exports to bind.
const REFERENCES_MAX: usize = 50;

/// What a WorkspaceType itself must say.
pub struct WorkspaceTypes(pub Readers);

#[async_trait]
impl Plugin for WorkspaceTypes {
    fn name(&self) -> &'static str {
        "tenancy.kcp.io/WorkspaceType"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if attributes.is(group::TENANCY, "workspacetypes") {
            let spec: WorkspaceTypeSpec = api::part(object, "spec");
            let old = attributes.old.map(|old| api::part(old, "spec")).unwrap_or_default();
            if let Some(why) = too_many(&spec, &old) {
                return Err(forbidden(attributes, Some(object), why));
            }
            self.0.record(attributes, object).write(object);
        }
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| attributes.is(group::TENANCY, "workspacetypes"))
        else {
            return Ok(());
        };
        let spec: WorkspaceTypeSpec = api::part(object, "spec");
        if let Some(why) = refused_type(attributes.cluster, object.name(), &spec) {
            return Err(forbidden(attributes, Some(object), why));
        }
        let old: WorkspaceTypeSpec =
            attributes.old.map(|o| api::part(o, "spec")).unwrap_or_default();
        let before = attributes.old.map(Recorded::read).unwrap_or_default();
        let now = Recorded::read(object);
        let is_new = |base: &&TypeRef| {
            let key = base.to_string();
            let moved = before.types.get(&key).is_some_and(|old| now.types.get(&key) != Some(old));
            moved || !old.extend.with.contains(base)
        };
        for base in spec.extend.with.iter().filter(is_new) {
            self.0
                .may_extend(attributes, base)
                .await
                .map_err(|why| forbidden(attributes, Some(object), why))?;
        }
        // The server binds these exports in workspaces, so the author needs permission to bind
        // them. References that existed before were checked when they were added.
        for reference in
            spec.default_api_bindings.iter().filter(|r| !old.default_api_bindings.contains(r))
        {
            let may = match &self.0.export_cluster(attributes.cluster, &reference.path) {
                Some(cluster) => self.0.may_bind(attributes.user, cluster, &reference.export).await,
                None => false,
            };
            if !may {
                let export = references::key(&reference.path, &reference.export);
                let why = format!(
                    "unable to create or update WorkspaceType: no permission to bind to export {export}"
                );
                return Err(forbidden(attributes, Some(object), why));
            }
        }
        Ok(())
    }
}

impl Readers {
    /// Verb `use` on types and all that they extend.
    async fn may_use(&self, user: &User, types: &[Arc<WorkspaceType>]) -> Result<(), String> {
        for kind in types {
            if !self.may_on_type(user, &kind.cluster, "use", &kind.name).await {
                return Err(format!(
                    "unable to use workspace type {}: missing verb='use' permission on workspacetype",
                    kind.qualified()
                ));
            }
        }
        Ok(())
    }

    /// Where the references of a type lead. Those that it had before keep their meaning.
    fn record(&self, attributes: &Attributes<'_>, kind: &Object) -> Recorded {
        let spec: WorkspaceTypeSpec = api::part(kind, "spec");
        let before = attributes.old.map(Recorded::read).unwrap_or_default();
        let path = self.paths.path(attributes.cluster).unwrap_or_default();
        let mut now = Recorded::default();
        for base in spec.extend.with.iter().filter(|base| base.path != "root") {
            let key = base.to_string();
            let old = before.types.get(&key).map(String::as_str);
            let found = |recorded| workspacetype::resolve(&path, base, recorded, &*self.types).ok();
            let cluster = match (found(old), &*base.path) {
                (Some(kind), _) => Some(kind.cluster.to_string()),
                // A name alone may meanwhile be found further up.
                (None, "") => found(None).map(|kind| kind.cluster.to_string()),
                (None, path) => old
                    .map(str::to_owned)
                    .or_else(|| self.paths.find(path).map(|cluster| cluster.to_string())),
            };
            // A type that does not exist yet can only come to this workspace.
            now.types.insert(key, cluster.unwrap_or_else(|| attributes.cluster.to_string()));
        }
        let exports = spec.default_api_bindings.iter();
        for export in exports.filter(|export| !["", "root"].contains(&export.path.as_str())) {
            let reference = references::key(&export.path, &export.export);
            let cluster = before.exports.get(&reference).cloned();
            let found = || self.paths.find(&export.path).map(|cluster| cluster.to_string());
            if let Some(cluster) = cluster.or_else(found) {
                now.exports.insert(reference, cluster);
            }
        }
        now
    }

    /// Workspaces of a type get what the types promise that it extends: its author must be allowed
    /// to use those. A type of the same workspace may come later, and is then checked itself.
    async fn may_extend(&self, attributes: &Attributes<'_>, base: &TypeRef) -> Result<(), String> {
        let path = self.paths.path(attributes.cluster).unwrap_or_default();
        match workspacetype::resolve(&path, base, None, &*self.types) {
            Ok(kind) => {
                let all = workspacetype::aliases(&kind, &*self.types);
                self.may_use(attributes.user, &all.map_err(|e| e.to_string())?).await
            }
            Err(_) if base.path.is_empty() || base.path == path => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Each reference is looked up and its permissions are checked. A type may keep what it had.
fn too_many(spec: &WorkspaceTypeSpec, old: &WorkspaceTypeSpec) -> Option<String> {
    let count = |spec: &WorkspaceTypeSpec| {
        [
            ("extend.with", spec.extend.with.len()),
            ("defaultAPIBindings", spec.default_api_bindings.len()),
        ]
    };
    let mut counts = count(spec).into_iter().zip(count(old));
    let (name, _) = counts.find(|((_, new), (_, old))| *new > REFERENCES_MAX.max(*old))?.0;
    Some(format!(".spec.{name} must have at most {REFERENCES_MAX} items"))
}

fn refused_type(cluster: &ClusterName, name: &str, spec: &WorkspaceTypeSpec) -> Option<String> {
    if name == "root" && *cluster != ClusterName::root() {
        return Some("root workspace type can only be created in root cluster".into());
    }
    // kcp's schema of a LogicalCluster takes no shorter name of an initializer.
    if name.len() < 2 && (spec.initializer || spec.terminator) {
        return Some(
            "a workspace type with an initializer or terminator needs a name of at least 2 characters"
                .into(),
        );
    }
    if spec.default_child_workspace_type.as_ref().is_some_and(|t| t.path.is_empty()) {
        return Some(".spec.defaultChildWorkspaceType.path must be set".into());
    }
    let limits = [
        ("limitAllowedChildren", &spec.limit_allowed_children),
        ("limitAllowedParents", &spec.limit_allowed_parents),
    ];
    limits.into_iter().find_map(|(name, limit)| {
        let at = limit.as_ref()?.types.iter().position(|t| t.path.is_empty())?;
        Some(format!(".spec.{name}.types[{at}].path must be set"))
    })
}

/// The type of a Workspace.
pub struct WorkspaceTypeExists(pub Readers);

#[async_trait]
impl Plugin for WorkspaceTypeExists {
    fn name(&self) -> &'static str {
        "tenancy.kcp.io/WorkspaceTypeExists"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if !applies(attributes, object) || attributes.operation != Operation::Create {
            return Ok(());
        }
        let spec: WorkspaceSpec = api::part(object, "spec");
        let kind = self
            .chosen(attributes.cluster, spec.kind)
            .map_err(|why| forbidden(attributes, Some(object), why))?;
        let (reference, kind) = kind;
        object
            .map_mut(&["spec"])
            .insert("type".into(), json!({"name": reference.name, "path": reference.path}));
        // The workspace may be scheduled much later, when the path leads elsewhere.
        if kind.cluster == ClusterName::root() {
            object.remove_at(&["metadata", "annotations", names::TYPE_CLUSTER]);
        } else {
            object.set_annotation(names::TYPE_CLUSTER, kind.cluster.as_str());
        }
        for (key, value) in &kind.value.additional_workspace_labels {
            if object.label(key).is_none() {
                object.set_label(key, value);
            }
        }
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|o| applies(attributes, o)) else { return Ok(()) };
        let spec: WorkspaceSpec = api::part(object, "spec");
        match (attributes.operation, attributes.old) {
            (Operation::Update, Some(old)) => {
                let old: WorkspaceSpec = api::part(old, "spec");
                if old.kind != spec.kind {
                    return Err(forbidden(attributes, Some(object), "spec.type is immutable"));
                }
                Ok(())
            }
            (Operation::Create, _) => {
                let checked = self.usable(attributes, &spec.kind.unwrap_or_default()).await;
                checked.map_err(|why| forbidden(attributes, Some(object), why))
            }
            _ => Ok(()),
        }
    }
}

/// A mounted workspace has no type.
fn applies(attributes: &Attributes<'_>, object: &Object) -> bool {
    attributes.is(group::TENANCY, "workspaces") && object.at(&["spec", "mount"]).is_none()
}

impl WorkspaceTypeExists {
    /// The type that a new workspace gets, with its path filled in.
    fn chosen(
        &self,
        cluster: &ClusterName,
        wanted: Option<TypeRef>,
    ) -> Result<(TypeRef, Arc<WorkspaceType>), String> {
        let facts = self.0.clusters.get(cluster);
        if facts.is_none() {
            return Err(format!("workspace type cannot be resolved: {NO_LOGICAL_CLUSTER}"));
        }
        let mut reference = match wanted.filter(|t| !t.name.is_empty()) {
            Some(reference) => reference,
            None => {
                let parent = self.parent_type(cluster, "parent type cannot be resolved")?;
                let default = parent.value.default_child_workspace_type.clone();
                default.ok_or_else(|| {
                    format!(
                        "spec.defaultChildWorkspaceType of workspace type {} must be set",
                        parent.qualified()
                    )
                })?
            }
        };
        let path = self.0.paths.path(cluster).unwrap_or_default();
        let kind = self.resolve(&path, &reference)?;
        if reference.path.is_empty() {
            reference.path = kind.path.clone();
        }
        Ok((reference, kind))
    }

    fn resolve(&self, path: &str, reference: &TypeRef) -> Result<Arc<WorkspaceType>, String> {
        workspacetype::resolve(path, reference, None, &*self.0.types).map_err(|error| match error {
            // A type that is named by its path is simply looked up.
            workspacetype::Error::Unresolved(name) if !reference.path.is_empty() => {
                format!("Internal error occurred: {}", not_found(&name))
            }
            other => other.to_string(),
        })
    }

    /// The type of the workspace in which the new one is made.
    fn parent_type(
        &self,
        cluster: &ClusterName,
        failure: &str,
    ) -> Result<Arc<WorkspaceType>, String> {
        let annotation = names::LOGICAL_CLUSTER_TYPE;
        let unset = || format!("annotation {annotation} on LogicalCluster must be set");
        let facts = self.0.clusters.get(cluster).ok_or_else(unset)?;
        let kind = facts.kind.as_ref().ok_or_else(unset)?;
        if kind.path.is_empty() {
            return Err(format!(
                "annotation {annotation} on LogicalCluster must be in the form of cluster:name"
            ));
        }
        workspacetype::resolve("", kind, facts.type_cluster.as_deref(), &*self.0.types)
            .map_err(|_| format!("{failure}: {}", not_found(&kind.to_string())))
    }

    async fn usable(&self, attributes: &Attributes<'_>, reference: &TypeRef) -> Result<(), String> {
        let kind = self.resolve(attributes.cluster.as_str(), reference)?;
        let aliases = workspacetype::aliases(&kind, &*self.0.types).map_err(|e| e.to_string())?;
        if reference.path.is_empty() {
            return Err("spec.type.path must be set".into());
        }
        self.0.may_use(attributes.user, &aliases).await?;
        let parent = self.parent_type(attributes.cluster, "workspace type cannot be resolved")?;
        let parents = workspacetype::aliases(&parent, &*self.0.types).map_err(|e| e.to_string())?;
        let facts = self.0.clusters.get(attributes.cluster);
        let parent_name =
            facts.and_then(|f| f.kind.as_ref().map(TypeRef::to_string)).unwrap_or_default();
        workspacetype::check_limits(&parent_name, &parents, &reference.to_string(), &aliases)
            .map_err(|e| e.to_string())
    }
}

fn not_found(qualified: &str) -> String {
    format!("workspacetypes.tenancy.kcp.io {qualified:?} not found")
}

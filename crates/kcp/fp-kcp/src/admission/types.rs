//! Admission for WorkspaceTypes and for the type of a Workspace. The type must exist, be usable by
//! the caller, and be allowed in the parent workspace.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_auth::User;
use fp_base::ClusterName;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;
use serde_json::json;

use super::context::PluginContext;
use super::errors::{NO_LOGICAL_CLUSTER, forbidden};
use crate::api::{self, TypeRef, WorkspaceSpec, WorkspaceTypeSpec};
use crate::names::{self, group};
use crate::references::{self, RecordedReferences};
use crate::workspacetype::{self, WorkspaceType};

/// The maximum number of entries in `spec.extend.with` and in `spec.defaultAPIBindings`.
const REFERENCES_MAX: usize = 50;

/// Validates WorkspaceTypes and records what their references resolve to.
pub struct WorkspaceTypes(pub PluginContext);

#[async_trait]
impl Plugin for WorkspaceTypes {
    fn name(&self) -> &'static str {
        "tenancy.kcp.io/WorkspaceType"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if attributes.is(group::TENANCY, "workspacetypes") {
            let spec: WorkspaceTypeSpec = api::parse_field(object, "spec");
            let old = attributes.old.map(|old| api::parse_field(old, "spec")).unwrap_or_default();
            if let Some(message) = validate_reference_counts(&spec, &old) {
                return Err(forbidden(attributes, Some(object), message));
            }
            self.0.resolve_references(attributes, object).write(object);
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
        let spec: WorkspaceTypeSpec = api::parse_field(object, "spec");
        if let Some(message) = validate_type(attributes.cluster, object.name(), &spec) {
            return Err(forbidden(attributes, Some(object), message));
        }
        let old: WorkspaceTypeSpec =
            attributes.old.map(|o| api::parse_field(o, "spec")).unwrap_or_default();
        let before = attributes.old.map(RecordedReferences::read).unwrap_or_default();
        let after = RecordedReferences::read(object);
        let is_new = |base: &&TypeRef| {
            let key = base.to_string();
            let moved =
                before.types.get(&key).is_some_and(|old| after.types.get(&key) != Some(old));
            moved || !old.extend.with.contains(base)
        };
        for base in spec.extend.with.iter().filter(is_new) {
            self.0
                .may_extend(attributes, base)
                .await
                .map_err(|message| forbidden(attributes, Some(object), message))?;
        }
        // The server binds these exports in workspaces, so the author needs permission to bind
        // them. References that existed before were checked when they were added.
        for reference in
            spec.default_api_bindings.iter().filter(|r| !old.default_api_bindings.contains(r))
        {
            let is_allowed = match &self.0.export_cluster(attributes.cluster, &reference.path) {
                Some(cluster) => self.0.may_bind(attributes.user, cluster, &reference.export).await,
                None => false,
            };
            if !is_allowed {
                let export = references::key(&reference.path, &reference.export);
                let message = format!(
                    "unable to create or update WorkspaceType: no permission to bind to export {export}"
                );
                return Err(forbidden(attributes, Some(object), message));
            }
        }
        Ok(())
    }
}

impl PluginContext {
    /// Checks that the user has the verb `use` on all of `types`.
    async fn may_use(&self, user: &User, types: &[Arc<WorkspaceType>]) -> Result<(), String> {
        for workspace_type in types {
            if !self
                .is_allowed_on_type(user, &workspace_type.cluster, "use", &workspace_type.name)
                .await
            {
                return Err(format!(
                    "unable to use workspace type {}: missing verb='use' permission on workspacetype",
                    workspace_type.qualified_name()
                ));
            }
        }
        Ok(())
    }

    /// Resolves a type's references to clusters. Existing references keep their recorded cluster.
    fn resolve_references(
        &self,
        attributes: &Attributes<'_>,
        workspace_type: &Object,
    ) -> RecordedReferences {
        let spec: WorkspaceTypeSpec = api::parse_field(workspace_type, "spec");
        let before = attributes.old.map(RecordedReferences::read).unwrap_or_default();
        let path = self.paths.path(attributes.cluster).unwrap_or_default();
        let mut after = RecordedReferences::default();
        for base in spec.extend.with.iter().filter(|base| base.path != "root") {
            let key = base.to_string();
            let old = before.types.get(&key).map(String::as_str);
            let lookup =
                |recorded| workspacetype::resolve(&path, base, recorded, &*self.types).ok();
            let cluster = match (lookup(old), &*base.path) {
                (Some(workspace_type), _) => Some(workspace_type.cluster.to_string()),
                // A name without a path may now resolve to an ancestor workspace.
                (None, "") => lookup(None).map(|workspace_type| workspace_type.cluster.to_string()),
                (None, path) => old
                    .map(str::to_owned)
                    .or_else(|| self.paths.find(path).map(|cluster| cluster.to_string())),
            };
            // A type that does not exist yet must be created in this workspace.
            after.types.insert(key, cluster.unwrap_or_else(|| attributes.cluster.to_string()));
        }
        let exports = spec.default_api_bindings.iter();
        for export in exports.filter(|export| !["", "root"].contains(&export.path.as_str())) {
            let reference = references::key(&export.path, &export.export);
            let cluster = before.exports.get(&reference).cloned();
            let lookup = || self.paths.find(&export.path).map(|cluster| cluster.to_string());
            if let Some(cluster) = cluster.or_else(lookup) {
                after.exports.insert(reference, cluster);
            }
        }
        after
    }

    /// Checks that the author may use `base` and all types that it extends, because workspaces
    /// inherit from them. A base type in the same workspace may be created later, and is checked
    /// then.
    async fn may_extend(&self, attributes: &Attributes<'_>, base: &TypeRef) -> Result<(), String> {
        let path = self.paths.path(attributes.cluster).unwrap_or_default();
        match workspacetype::resolve(&path, base, None, &*self.types) {
            Ok(workspace_type) => {
                let all = workspacetype::aliases(&workspace_type, &*self.types);
                self.may_use(attributes.user, &all.map_err(|e| e.to_string())?).await
            }
            Err(_) if base.path.is_empty() || base.path == path => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Limits the number of references, because each needs a lookup and a permission check. A type that
/// already exceeds the limit may keep its current number.
fn validate_reference_counts(spec: &WorkspaceTypeSpec, old: &WorkspaceTypeSpec) -> Option<String> {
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

fn validate_type(cluster: &ClusterName, name: &str, spec: &WorkspaceTypeSpec) -> Option<String> {
    if name == "root" && *cluster != ClusterName::root() {
        return Some("root workspace type can only be created in root cluster".into());
    }
    // kcp's LogicalCluster schema rejects shorter initializer names.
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
        let index = limit.as_ref()?.types.iter().position(|t| t.path.is_empty())?;
        Some(format!(".spec.{name}.types[{index}].path must be set"))
    })
}

/// Defaults and validates the type of a Workspace.
pub struct WorkspaceTypeExists(pub PluginContext);

#[async_trait]
impl Plugin for WorkspaceTypeExists {
    fn name(&self) -> &'static str {
        "tenancy.kcp.io/WorkspaceTypeExists"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if !applies(attributes, object) || attributes.operation != Operation::Create {
            return Ok(());
        }
        let spec: WorkspaceSpec = api::parse_field(object, "spec");
        let workspace_type = self
            .choose_type(attributes.cluster, spec.kind)
            .map_err(|message| forbidden(attributes, Some(object), message))?;
        let (reference, workspace_type) = workspace_type;
        object
            .map_mut(&["spec"])
            .insert("type".into(), json!({"name": reference.name, "path": reference.path}));
        // Record the cluster, because the path may resolve differently by the time the workspace is
        // scheduled.
        if workspace_type.cluster == ClusterName::root() {
            object.remove_at(&["metadata", "annotations", names::TYPE_CLUSTER]);
        } else {
            object.set_annotation(names::TYPE_CLUSTER, workspace_type.cluster.as_str());
        }
        for (key, value) in &workspace_type.value.additional_workspace_labels {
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
        let spec: WorkspaceSpec = api::parse_field(object, "spec");
        match (attributes.operation, attributes.old) {
            (Operation::Update, Some(old)) => {
                let old: WorkspaceSpec = api::parse_field(old, "spec");
                if old.kind != spec.kind {
                    return Err(forbidden(attributes, Some(object), "spec.type is immutable"));
                }
                Ok(())
            }
            (Operation::Create, _) => {
                let checked = self.check_usable(attributes, &spec.kind.unwrap_or_default()).await;
                checked.map_err(|message| forbidden(attributes, Some(object), message))
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether the object is a Workspace that needs a type. Mounted workspaces have none.
fn applies(attributes: &Attributes<'_>, object: &Object) -> bool {
    attributes.is(group::TENANCY, "workspaces") && object.at(&["spec", "mount"]).is_none()
}

impl WorkspaceTypeExists {
    /// Determines the type of a new workspace, and fills in the path of the reference.
    fn choose_type(
        &self,
        cluster: &ClusterName,
        requested: Option<TypeRef>,
    ) -> Result<(TypeRef, Arc<WorkspaceType>), String> {
        let info = self.0.clusters.get(cluster);
        if info.is_none() {
            return Err(format!("workspace type cannot be resolved: {NO_LOGICAL_CLUSTER}"));
        }
        let mut reference = match requested.filter(|t| !t.name.is_empty()) {
            Some(reference) => reference,
            None => {
                let parent = self.parent_type(cluster, "parent type cannot be resolved")?;
                let default = parent.value.default_child_workspace_type.clone();
                default.ok_or_else(|| {
                    format!(
                        "spec.defaultChildWorkspaceType of workspace type {} must be set",
                        parent.qualified_name()
                    )
                })?
            }
        };
        let path = self.0.paths.path(cluster).unwrap_or_default();
        let workspace_type = self.resolve(&path, &reference)?;
        if reference.path.is_empty() {
            reference.path = workspace_type.path.clone();
        }
        Ok((reference, workspace_type))
    }

    fn resolve(&self, path: &str, reference: &TypeRef) -> Result<Arc<WorkspaceType>, String> {
        workspacetype::resolve(path, reference, None, &*self.0.types).map_err(|error| match error {
            // A reference with a path is a direct lookup, which fails with a different message.
            workspacetype::Error::Unresolved(name) if !reference.path.is_empty() => {
                format!("Internal error occurred: {}", not_found(&name))
            }
            other => other.to_string(),
        })
    }

    /// Returns the type of the parent workspace.
    fn parent_type(
        &self,
        cluster: &ClusterName,
        failure: &str,
    ) -> Result<Arc<WorkspaceType>, String> {
        let annotation = names::LOGICAL_CLUSTER_TYPE;
        let unset = || format!("annotation {annotation} on LogicalCluster must be set");
        let info = self.0.clusters.get(cluster).ok_or_else(unset)?;
        let workspace_type = info.workspace_type.as_ref().ok_or_else(unset)?;
        if workspace_type.path.is_empty() {
            return Err(format!(
                "annotation {annotation} on LogicalCluster must be in the form of cluster:name"
            ));
        }
        workspacetype::resolve("", workspace_type, info.type_cluster.as_deref(), &*self.0.types)
            .map_err(|_| format!("{failure}: {}", not_found(&workspace_type.to_string())))
    }

    async fn check_usable(
        &self,
        attributes: &Attributes<'_>,
        reference: &TypeRef,
    ) -> Result<(), String> {
        let workspace_type = self.resolve(attributes.cluster.as_str(), reference)?;
        let aliases =
            workspacetype::aliases(&workspace_type, &*self.0.types).map_err(|e| e.to_string())?;
        if reference.path.is_empty() {
            return Err("spec.type.path must be set".into());
        }
        self.0.may_use(attributes.user, &aliases).await?;
        let parent = self.parent_type(attributes.cluster, "workspace type cannot be resolved")?;
        let parents = workspacetype::aliases(&parent, &*self.0.types).map_err(|e| e.to_string())?;
        let info = self.0.clusters.get(attributes.cluster);
        let parent_name = info
            .and_then(|f| f.workspace_type.as_ref().map(TypeRef::to_string))
            .unwrap_or_default();
        workspacetype::check_limits(&parent_name, &parents, &reference.to_string(), &aliases)
            .map_err(|e| e.to_string())
    }
}

fn not_found(qualified: &str) -> String {
    format!("workspacetypes.tenancy.kcp.io {qualified:?} not found")
}

//! Typed views of kcp's API objects, containing the fields that controllers and admission read.
//!
//! A view is parsed from the dynamic object and never written back. Writers modify the object
//! directly, so that fields unknown to this version are preserved. A field with the wrong type is
//! treated as absent. Objects are validated against their schema, so only another program can have
//! stored such a field.

use std::collections::BTreeMap;

use fp_auth::effective;
use fp_base::{ClusterName, Identity};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde::Deserialize;

use crate::names;
use crate::references::RecordedReferences;

/// Deserializes a top-level field such as `spec` or `status`. Returns the default if it is missing
/// or invalid.
pub fn parse_field<T: for<'a> Deserialize<'a> + Default>(object: &Object, field: &str) -> T {
    object.get(field).and_then(|value| T::deserialize(value).ok()).unwrap_or_default()
}

/// Returns a Workspace's `spec.cluster`, or the cluster reserved for it if that is not set yet.
pub fn assigned_cluster(workspace: &Object) -> Option<ClusterName> {
    let from_spec = workspace.text(&["spec", "cluster"]).filter(|name| !name.is_empty());
    ClusterName::parse(from_spec.or_else(|| workspace.annotation(names::WORKSPACE_CLUSTER))?).ok()
}

/// Returns the annotations that an export passes on to its bindings.
pub fn extra_annotations(object: &Object) -> impl Iterator<Item = (&str, &str)> {
    let all =
        object.at(&["metadata", "annotations"]).and_then(Value::as_object).into_iter().flatten();
    all.filter(|(key, _)| key.starts_with(names::EXTRA_PREFIX))
        .filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)))
}

/// The phase of a LogicalCluster or Workspace (`LogicalClusterPhase`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Phase {
    #[default]
    Scheduling,
    Initializing,
    Ready,
    Unavailable,
    Inactive,
    Terminating,
    Deleting,
}

impl Phase {
    pub const ALL: [Self; 7] = [
        Self::Scheduling,
        Self::Initializing,
        Self::Ready,
        Self::Unavailable,
        Self::Inactive,
        Self::Terminating,
        Self::Deleting,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Scheduling => "Scheduling",
            Self::Initializing => "Initializing",
            Self::Ready => "Ready",
            Self::Unavailable => "Unavailable",
            Self::Inactive => "Inactive",
            Self::Terminating => "Terminating",
            Self::Deleting => "Deleting",
        }
    }

    /// Reads `status.phase`, falling back to the schema's default.
    pub fn of(object: &Object) -> Self {
        object.at(&["status", "phase"]).and_then(|p| Self::deserialize(p).ok()).unwrap_or_default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LogicalClusterSpec {
    pub directly_deletable: bool,
    pub owner: Option<LogicalClusterOwner>,
    pub created_by: Option<UserInfo>,
    pub initializers: Vec<String>,
    pub terminators: Vec<String>,
}

/// The owner of a LogicalCluster, usually a Workspace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LogicalClusterOwner {
    pub api_version: String,
    pub resource: String,
    pub name: String,
    pub namespace: String,
    pub cluster: String,
    pub uid: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LogicalClusterStatus {
    #[serde(rename = "URL")]
    pub url: String,
    pub phase: Phase,
    pub initializers: Vec<String>,
    pub terminators: Vec<String>,
}

/// `authentication/v1.UserInfo`, as stored in the owner annotation and `spec.createdBy`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "camelCase", default)]
pub struct UserInfo {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub username: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub extra: BTreeMap<String, Vec<String>>,
}

/// Returns the user who created a LogicalCluster. A service account gets its global name, because
/// its plain name would refer to a namesake in the new cluster.
pub fn creator(logical_cluster: &Object) -> Option<UserInfo> {
    let mut user = parse_field::<LogicalClusterSpec>(logical_cluster, "spec").created_by?;
    let recorded = user.extra.get(effective::CLUSTER_NAME).and_then(|values| values.first());
    let parent = logical_cluster.text(&["spec", "owner", "cluster"]);
    let home = recorded.map(String::as_str).or(parent);
    if let Some(name) = home.and_then(|home| effective::global_name(&user.username, home)) {
        user.username = name;
        user.extra.remove(effective::CLUSTER_NAME);
    }
    Some(user)
}

impl UserInfo {
    pub fn of(user: &fp_auth::User) -> Self {
        Self {
            username: user.name.clone(),
            uid: user.uid.clone(),
            groups: user.groups.clone(),
            extra: user.extra.clone(),
        }
    }

    /// Returns the compact JSON used in the owner annotation.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("user info is serializable")
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WorkspaceSpec {
    #[serde(rename = "type")]
    pub kind: Option<TypeRef>,
    pub location: Option<Location>,
    pub cluster: String,
    #[serde(rename = "URL")]
    pub url: String,
    pub mount: Option<Mount>,
}

/// The scheduling constraints of a workspace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Location {
    /// A LabelSelector over Shards.
    pub selector: Option<Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Mount {
    #[serde(rename = "ref")]
    pub reference: MountRef,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MountRef {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub namespace: String,
}

/// A reference to a WorkspaceType, displayed as `path:name`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(default)]
pub struct TypeRef {
    pub name: String,
    pub path: String,
}

impl TypeRef {
    /// Parses `path:name`.
    pub fn parse(text: &str) -> Option<Self> {
        text.rsplit_once(':').map(|(path, name)| Self { name: name.into(), path: path.into() })
    }
}

impl std::fmt::Display for TypeRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.path.is_empty() {
            f.write_str(&self.name)
        } else {
            write!(f, "{}:{}", self.path, self.name)
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WorkspaceTypeSpec {
    pub initializer: bool,
    pub terminator: bool,
    pub initializer_permissions: Vec<fp_auth::PolicyRule>,
    pub terminator_permissions: Vec<fp_auth::PolicyRule>,
    pub extend: Extend,
    pub additional_workspace_labels: BTreeMap<String, String>,
    pub default_child_workspace_type: Option<TypeRef>,
    pub limit_allowed_children: Option<TypeLimit>,
    pub limit_allowed_parents: Option<TypeLimit>,
    #[serde(rename = "defaultAPIBindings")]
    pub default_api_bindings: Vec<ExportRef>,
    #[serde(rename = "defaultAPIBindingLifecycle")]
    pub default_api_binding_lifecycle: Option<String>,
    pub authentication_configurations: Vec<NameRef>,
    /// Read from the annotation [`names::REFERENCES`], not from the spec.
    #[serde(skip)]
    pub recorded: RecordedReferences,
}

impl WorkspaceTypeSpec {
    pub fn read(workspace_type: &Object) -> Self {
        let recorded = RecordedReferences::read(workspace_type);
        Self { recorded, ..parse_field(workspace_type, "spec") }
    }
}

/// A reference to an object in the same cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct NameRef {
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Extend {
    pub with: Vec<TypeRef>,
}

/// The types that are allowed as parents or children.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct TypeLimit {
    pub none: bool,
    pub types: Vec<TypeRef>,
}

/// An export that a type binds by default. An empty `path` means the type's own cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(default)]
pub struct ExportRef {
    pub path: String,
    pub export: String,
}

/// `apis.kcp.io/v1alpha2` APIExport.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ApiExportSpec {
    pub resources: Vec<ExportResource>,
    pub identity: Option<ExportIdentity>,
    pub maximal_permission_policy: Option<MaximalPermissionPolicy>,
    pub permission_claims: Vec<PermissionClaim>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ExportResource {
    pub name: String,
    pub group: String,
    pub schema: String,
    /// `{crd: {}}` or `{virtual: {...}}`.
    pub storage: Object,
}

impl ExportResource {
    /// Returns whether the objects are stored through a CRD rather than by another server.
    pub fn is_crd(&self) -> bool {
        !self.storage.contains_key("virtual")
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ExportIdentity {
    pub secret_ref: Option<SecretRef>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct SecretRef {
    pub namespace: String,
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct MaximalPermissionPolicy {
    pub local: Option<Object>,
}

/// A permission claim in an export or binding. `selector` and `state` are only set in a binding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PermissionClaim {
    pub group: String,
    pub resource: String,
    pub verbs: Vec<String>,
    pub identity_hash: String,
    pub default_selector: Option<Value>,
    pub selector: Option<Value>,
    /// `Accepted` or `Rejected`.
    pub state: String,
}

impl PermissionClaim {
    pub fn is_accepted(&self) -> bool {
        self.state == "Accepted"
    }

    /// Returns whether `list` has this claim with the same verbs and selector.
    pub fn is_in(&self, list: &[Self]) -> bool {
        list.iter().any(|other| {
            (&self.resource, &self.group, &self.identity_hash)
                == (&other.resource, &other.group, &other.identity_hash)
                && (&self.verbs, &self.selector) == (&other.verbs, &other.selector)
        })
    }

    /// Returns the key that pairs a binding's claim with the export's. kcp sorts claims by it.
    pub fn key(&self) -> String {
        format!("{}/{}/{}", self.resource, self.group, self.identity_hash)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ApiBindingSpec {
    pub reference: BindingReference,
    pub permission_claims: Vec<PermissionClaim>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct BindingReference {
    pub export: Option<BindingExport>,
}

/// A binding's export reference. An empty `path` means the binding's own cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct BindingExport {
    pub path: String,
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ApiBindingStatus {
    pub api_export_cluster_name: String,
    pub bound_resources: Vec<BoundResource>,
    pub export_permission_claims: Vec<PermissionClaim>,
    pub applied_permission_claims: Vec<PermissionClaim>,
    /// `Binding`, `Bound` or empty.
    pub phase: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BoundResource {
    pub group: String,
    pub resource: String,
    pub schema: BoundSchema,
    /// Empty for a resource that is stored by another server.
    pub storage_versions: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BoundSchema {
    pub name: String,
    #[serde(rename = "UID")]
    pub uid: String,
    pub identity_hash: String,
}

impl BoundSchema {
    pub fn identity(&self) -> Option<Identity> {
        Identity::parse(&self.identity_hash)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ShardSpec {
    #[serde(rename = "baseURL")]
    pub base_url: String,
    #[serde(rename = "externalURL")]
    pub external_url: String,
    #[serde(rename = "virtualWorkspaceURL")]
    pub virtual_workspace_url: String,
}

/// The binding or CRD that provides a resource in a cluster. The annotation
/// [`names::RESOURCE_BINDINGS`] maps `<resource>.<group>` to these locks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(default)]
pub struct ResourceLock {
    /// The binding's name.
    #[serde(rename = "n", skip_serializing_if = "String::is_empty")]
    pub binding: String,
    /// Whether one of the cluster's own CRDs holds the lock.
    #[serde(rename = "c", skip_serializing_if = "std::ops::Not::not")]
    pub crd: bool,
    /// The RFC 3339 time until which the lock is provisional.
    #[serde(rename = "e", skip_serializing_if = "Option::is_none")]
    pub expiry: Option<String>,
}

/// Parses the locks of a LogicalCluster. Fails if the annotation is malformed.
pub fn resource_locks(
    logical_cluster: &Object,
) -> Result<BTreeMap<String, ResourceLock>, serde_json::Error> {
    logical_cluster
        .annotation(names::RESOURCE_BINDINGS)
        .map_or_else(|| Ok(BTreeMap::new()), serde_json::from_str)
}

//! The metadata and fields that the server trusts, and who may change them.
//!
//! Controllers, authorizers and indexes act with full privileges on objects that tenants write, so
//! every key they read is listed in [`RULES`]. `admission::trusted` enforces the rules on every
//! write. A test searches the source code for keys that are missing from the list.
//!
//! Users may set any other key, even under `kcp.io`.

use std::collections::BTreeSet;

use fp_object::meta::Meta;
use fp_object::{Object, Value};

use crate::names::{self, group};

/// The privilege required to set, change or remove a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Privilege {
    /// Anyone with permission to write the object. For a Workspace, that is an administrator of the
    /// parent workspace; for other objects, of the workspace itself.
    Anyone,
    /// Members of `system:kcp:admin`.
    Administrators,
    /// Only the server.
    Server,
}

/// How a key gets its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueSource {
    /// Set by writers with this privilege.
    From(Privilege),
    /// Derived from the storage key whenever the object is read.
    StorageKey,
    /// Another admission plugin computes or checks it whenever the object is written.
    Admission,
    /// Another admission plugin computes it when the object is created. Later, administrators may
    /// change it, and other writers' values are replaced by the stored one.
    Creation,
    /// Managed by the server. Values from other writers are replaced with the stored one rather
    /// than rejected, because manifests are often exported from existing objects.
    Preserved,
}

/// The part of an object that a rule protects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrustedKey {
    Annotation(&'static str),
    Label(&'static str),
    /// All labels with this prefix.
    Labels(&'static str),
    Finalizer(&'static str),
    /// The entire list of finalizers.
    Finalizers,
    Field(&'static [&'static str]),
}

impl std::fmt::Display for TrustedKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Annotation(name) => write!(f, "annotation {name:?}"),
            Self::Label(name) => write!(f, "label {name:?}"),
            Self::Labels(prefix) => write!(f, "labels \"{prefix}*\""),
            Self::Finalizer(name) => write!(f, "finalizer {name:?}"),
            Self::Finalizers => f.write_str("metadata.finalizers"),
            Self::Field(path) => f.write_str(&path.join(".")),
        }
    }
}

/// The rule for one key of one resource.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    pub group: &'static str,
    pub resource: &'static str,
    pub key: TrustedKey,
    pub source: ValueSource,
}

const fn rule(kind: (&'static str, &'static str), key: TrustedKey, source: ValueSource) -> Rule {
    Rule { group: kind.0, resource: kind.1, key, source }
}

/// Matches every resource.
const ALL_RESOURCES: (&str, &str) = ("*", "*");
const LOGICAL_CLUSTERS: (&str, &str) = (group::CORE, "logicalclusters");
const WORKSPACES: (&str, &str) = (group::TENANCY, "workspaces");
const WORKSPACE_TYPES: (&str, &str) = (group::TENANCY, "workspacetypes");
const AUTHENTICATION: (&str, &str) = (group::TENANCY, "workspaceauthenticationconfigurations");
const SHARDS: (&str, &str) = (group::CORE, "shards");
const EXPORTS: (&str, &str) = (group::APIS, "apiexports");
const BINDINGS: (&str, &str) = (group::APIS, "apibindings");
const SCHEMAS: (&str, &str) = (group::APIS, "apiresourceschemas");
const ENDPOINT_SLICES: (&str, &str) = (group::APIS, "apiexportendpointslices");
const PARTITIONS: (&str, &str) = (group::TOPOLOGY, "partitions");
const PARTITION_SETS: (&str, &str) = (group::TOPOLOGY, "partitionsets");
const CRDS: (&str, &str) = (group::APIEXTENSIONS, "customresourcedefinitions");
const CLUSTER_ROLES: (&str, &str) = (group::RBAC, "clusterroles");
const CLUSTER_ROLE_BINDINGS: (&str, &str) = (group::RBAC, "clusterrolebindings");

const ANYONE: ValueSource = ValueSource::From(Privilege::Anyone);
const ADMINISTRATORS: ValueSource = ValueSource::From(Privilege::Administrators);
const SERVER: ValueSource = ValueSource::From(Privilege::Server);

/// The name of the admission plugin that enforces the rules.
pub const PLUGIN: &str = "kcp.io/TrustedMetadata";

pub const RULES: &[Rule] = &[
    rule(ALL_RESOURCES, TrustedKey::Annotation(names::CLUSTER), ValueSource::StorageKey),
    rule(ALL_RESOURCES, TrustedKey::Annotation(names::PATH), ValueSource::Admission),
    rule(ALL_RESOURCES, TrustedKey::Labels(names::CLAIM_LABEL_PREFIX), ValueSource::Admission),
    rule(ALL_RESOURCES, TrustedKey::Labels(names::UNWATCHED_LABEL_PREFIX), ValueSource::Admission),
    // A LogicalCluster defines its workspace, yet that workspace's administrators can write the
    // object.
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::PATH), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::LOGICAL_CLUSTER_TYPE), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::TYPE_CLUSTER), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::SHARD), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::OWNER), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::RESOURCE_BINDINGS), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::MIGRATING), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::REQUIRED_GROUPS), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::INACTIVE), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::INACTIVE_LEGACY), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::MAX_TOTAL_OBJECTS), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, TrustedKey::Label(names::PHASE_LABEL), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Labels(names::INITIALIZER_LABEL_PREFIX), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Labels(names::TERMINATOR_LABEL_PREFIX), SERVER),
    rule(
        LOGICAL_CLUSTERS,
        TrustedKey::Finalizer(names::LOGICAL_CLUSTER_DELETION_FINALIZER),
        ValueSource::Admission,
    ),
    rule(LOGICAL_CLUSTERS, TrustedKey::Finalizer(names::TERMINATORS_FINALIZER), SERVER),
    // Any finalizer keeps the workspace from being deleted by its parent's administrators.
    rule(LOGICAL_CLUSTERS, TrustedKey::Finalizers, ADMINISTRATORS),
    // The garbage collector deletes an object whose owners are gone.
    rule(LOGICAL_CLUSTERS, TrustedKey::Field(&["metadata", "ownerReferences"]), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Field(&["spec", "owner"]), SERVER),
    rule(LOGICAL_CLUSTERS, TrustedKey::Field(&["spec"]), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, TrustedKey::Field(&["status", "phase"]), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, TrustedKey::Field(&["status", "URL"]), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, TrustedKey::Field(&["status", "conditions"]), ADMINISTRATORS),
    // Entries are removed individually by users who may act for the WorkspaceType.
    rule(LOGICAL_CLUSTERS, TrustedKey::Field(&["status", "initializers"]), ValueSource::Admission),
    rule(LOGICAL_CLUSTERS, TrustedKey::Field(&["status", "terminators"]), ValueSource::Admission),
    // A Workspace records which cluster it owns.
    rule(WORKSPACES, TrustedKey::Annotation(names::WORKSPACE_CLUSTER), ValueSource::Preserved),
    rule(WORKSPACES, TrustedKey::Annotation(names::SHARD), ValueSource::Preserved),
    rule(WORKSPACES, TrustedKey::Annotation(names::OWNER), ValueSource::Creation),
    rule(WORKSPACES, TrustedKey::Annotation(names::TYPE_CLUSTER), ValueSource::Creation),
    rule(WORKSPACES, TrustedKey::Annotation(names::REQUIRED_GROUPS), ValueSource::Creation),
    rule(WORKSPACES, TrustedKey::Finalizer(names::WORKSPACE_FINALIZER), SERVER),
    rule(WORKSPACES, TrustedKey::Field(&["spec", "cluster"]), SERVER),
    rule(WORKSPACES, TrustedKey::Field(&["spec", "URL"]), SERVER),
    rule(WORKSPACES, TrustedKey::Field(&["spec"]), ANYONE),
    rule(WORKSPACES, TrustedKey::Field(&["status"]), ADMINISTRATORS),
    rule(WORKSPACE_TYPES, TrustedKey::Annotation(names::REFERENCES), ValueSource::Admission),
    rule(WORKSPACE_TYPES, TrustedKey::Field(&["spec"]), ANYONE),
    rule(WORKSPACE_TYPES, TrustedKey::Field(&["status"]), ADMINISTRATORS),
    // Its users are confined to the workspaces whose type names it.
    rule(AUTHENTICATION, TrustedKey::Field(&["spec"]), ANYONE),
    // Only the Shards in `root` are used.
    rule(SHARDS, TrustedKey::Annotation(names::UNSCHEDULABLE), ANYONE),
    rule(SHARDS, TrustedKey::Label(names::SHARD_NAME_LABEL), ANYONE),
    rule(SHARDS, TrustedKey::Label(names::REGION_LABEL), ANYONE),
    rule(SHARDS, TrustedKey::Field(&["spec"]), ANYONE),
    rule(EXPORTS, TrustedKey::Annotation(names::SKIP_ENDPOINT_SLICE), ANYONE),
    rule(EXPORTS, TrustedKey::Field(&["spec"]), ANYONE),
    rule(EXPORTS, TrustedKey::Field(&["status"]), SERVER),
    rule(BINDINGS, TrustedKey::Label(names::EXPORT_LABEL), ValueSource::Admission),
    rule(BINDINGS, TrustedKey::Finalizer(names::API_BINDING_FINALIZER), ValueSource::Admission),
    rule(BINDINGS, TrustedKey::Field(&["spec"]), ANYONE),
    rule(BINDINGS, TrustedKey::Field(&["status"]), SERVER),
    rule(SCHEMAS, TrustedKey::Annotation(names::API_APPROVED), ANYONE),
    rule(SCHEMAS, TrustedKey::Field(&["spec"]), ANYONE),
    // These only affect their own workspace.
    rule(ENDPOINT_SLICES, TrustedKey::Label(names::EXPORT_LABEL), ValueSource::Admission),
    rule(ENDPOINT_SLICES, TrustedKey::Field(&["spec"]), ANYONE),
    rule(ENDPOINT_SLICES, TrustedKey::Field(&["status"]), ANYONE),
    rule(PARTITIONS, TrustedKey::Field(&["spec"]), ANYONE),
    rule(PARTITION_SETS, TrustedKey::Field(&["spec"]), ANYONE),
    // The server marks the CRDs in `system:bound-crds` with annotations of `apis.kcp.io`.
    rule(CRDS, TrustedKey::Annotation(names::BOUND_CRD), ValueSource::Admission),
    rule(CRDS, TrustedKey::Annotation(names::SCHEMA_CLUSTER), ValueSource::Admission),
    rule(CRDS, TrustedKey::Annotation(names::SCHEMA_NAME), ValueSource::Admission),
    rule(CRDS, TrustedKey::Annotation(names::VALIDATE_NAME), ANYONE),
    rule(CRDS, TrustedKey::Annotation(names::API_APPROVED), ANYONE),
    rule(CRDS, TrustedKey::Field(&["spec"]), ANYONE),
    rule(CRDS, TrustedKey::Field(&["status"]), ANYONE),
    // This marks objects that other shards may read, but does not grant any permission.
    rule(LOGICAL_CLUSTERS, TrustedKey::Annotation(names::REPLICATE), ANYONE),
    rule(CLUSTER_ROLES, TrustedKey::Annotation(names::REPLICATE), ANYONE),
    rule(CLUSTER_ROLE_BINDINGS, TrustedKey::Annotation(names::REPLICATE), ANYONE),
];

impl Rule {
    pub fn applies_to(&self, group: &str, resource: &str) -> bool {
        (self.resource == resource && self.group == group)
            || (self.group, self.resource) == ALL_RESOURCES
    }

    /// Returns the privilege required to change the key on an existing object (`old`), or to set it
    /// on a new one.
    pub fn required_privilege(&self, old: Option<&Object>) -> Privilege {
        match self.source {
            ValueSource::From(privilege) => privilege,
            ValueSource::Preserved => Privilege::Server,
            ValueSource::Creation if old.is_some() => Privilege::Administrators,
            ValueSource::Creation | ValueSource::Admission | ValueSource::StorageKey => {
                Privilege::Anyone
            }
        }
    }

    /// Returns whether a write changes the key's value.
    pub fn is_changed(&self, old: Option<&Object>, new: &Object) -> bool {
        match self.key {
            TrustedKey::Annotation(name) => {
                old.and_then(|o| o.annotation(name)) != new.annotation(name)
            }
            TrustedKey::Label(name) => old.and_then(|o| o.label(name)) != new.label(name),
            TrustedKey::Labels(prefix) => {
                old.map(|o| labels(o, prefix)).unwrap_or_default() != labels(new, prefix)
            }
            TrustedKey::Finalizer(name) => {
                old.is_some_and(|o| has_finalizer(o, name)) != has_finalizer(new, name)
            }
            TrustedKey::Finalizers => {
                let set = |o: &Object| -> BTreeSet<String> {
                    o.finalizers().into_iter().map(str::to_owned).collect()
                };
                old.map(set).unwrap_or_default() != set(new)
            }
            // The status of a new object only contains schema defaults.
            TrustedKey::Field(["status", ..]) if old.is_none() => false,
            TrustedKey::Field(path) => old.and_then(|o| field(o, path)) != field(new, path),
        }
    }
}

fn has_finalizer(object: &Object, finalizer: &str) -> bool {
    object.finalizers().contains(&finalizer)
}

/// Returns a field, treating an empty string or list as absent.
fn field<'a>(object: &'a Object, path: &[&str]) -> Option<&'a Value> {
    object.at(path).filter(|value| match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        _ => true,
    })
}

/// Returns the labels that start with `prefix`.
fn labels<'a>(object: &'a Object, prefix: &str) -> Vec<(&'a String, &'a Value)> {
    let all = object.at(&["metadata", "labels"]).and_then(Value::as_object);
    all.into_iter().flatten().filter(|(key, _)| key.starts_with(prefix)).collect()
}

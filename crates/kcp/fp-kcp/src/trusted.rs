//! The metadata and fields that the server trusts, and who may change them.
//!
//! Controllers, authorizers and indexes act with every permission on objects that tenants write, so
//! everything they read there is listed in [`RULES`]. `admission::trusted` enforces the table on
//! every write. A test searches the source code for keys that are not in it.
//!
//! Other keys are free: users may set them, even below `kcp.io`.

use std::collections::BTreeSet;

use fp_object::meta::Meta;
use fp_object::{Object, Value};

use crate::names::{self, group};

/// The permission needed to set, change or remove a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Writer {
    /// Anyone with permission to write the object. For a Workspace, that is an administrator of the
    /// parent workspace; for other objects, of the workspace itself.
    Anyone,
    /// Members of `system:kcp:admin`.
    Administrators,
    /// The server alone.
    Server,
}

/// How a key gets its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set by writers with this permission.
    From(Writer),
    /// The storage key determines it whenever the object is read.
    StorageKey,
    /// Another admission plugin computes or checks it whenever the object is written.
    Admission,
    /// Another admission plugin computes it when the object is created. Later, administrators may
    /// change it, and other writers' values are replaced by the stored one.
    Creation,
    /// The server's bookkeeping. Other writers' values are replaced by the stored one, because
    /// manifests are often exported from an object that exists.
    Kept,
}

/// A part of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Annotation(&'static str),
    Label(&'static str),
    /// Every label that begins with this.
    Labels(&'static str),
    Finalizer(&'static str),
    /// All finalizers together.
    Finalizers,
    Field(&'static [&'static str]),
}

impl std::fmt::Display for Key {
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

/// One key of one kind of object.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    pub group: &'static str,
    pub resource: &'static str,
    pub key: Key,
    pub source: Source,
}

const fn rule(kind: (&'static str, &'static str), key: Key, source: Source) -> Rule {
    Rule { group: kind.0, resource: kind.1, key, source }
}

/// Objects of every kind.
const EVERY: (&str, &str) = ("*", "*");
const LOGICAL_CLUSTERS: (&str, &str) = (group::CORE, "logicalclusters");
const WORKSPACES: (&str, &str) = (group::TENANCY, "workspaces");
const WORKSPACE_TYPES: (&str, &str) = (group::TENANCY, "workspacetypes");
const SHARDS: (&str, &str) = (group::CORE, "shards");
const EXPORTS: (&str, &str) = (group::APIS, "apiexports");
const BINDINGS: (&str, &str) = (group::APIS, "apibindings");
const SCHEMAS: (&str, &str) = (group::APIS, "apiresourceschemas");
const ENDPOINT_SLICES: (&str, &str) = (group::APIS, "apiexportendpointslices");
const PARTITIONS: (&str, &str) = (group::TOPOLOGY, "partitions");
const CRDS: (&str, &str) = (group::APIEXTENSIONS, "customresourcedefinitions");
const CLUSTER_ROLES: (&str, &str) = (group::RBAC, "clusterroles");
const CLUSTER_ROLE_BINDINGS: (&str, &str) = (group::RBAC, "clusterrolebindings");

const ANYONE: Source = Source::From(Writer::Anyone);
const ADMINISTRATORS: Source = Source::From(Writer::Administrators);
const SERVER: Source = Source::From(Writer::Server);

/// The name of the admission plugin that enforces the rules.
pub const PLUGIN: &str = "kcp.io/TrustedMetadata";

pub const RULES: &[Rule] = &[
    rule(EVERY, Key::Annotation(names::CLUSTER), Source::StorageKey),
    rule(EVERY, Key::Annotation(names::PATH), Source::Admission),
    // A LogicalCluster says what its workspace is. Its own administrators may write the object.
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::PATH), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::LOGICAL_CLUSTER_TYPE), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::TYPE_CLUSTER), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::SHARD), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::OWNER), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::RESOURCE_BINDINGS), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::MIGRATING), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::REQUIRED_GROUPS), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::INACTIVE), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::INACTIVE_LEGACY), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::MAX_TOTAL_OBJECTS), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, Key::Label(names::PHASE_LABEL), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Labels(names::INITIALIZER_LABEL_PREFIX), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Labels(names::TERMINATOR_LABEL_PREFIX), SERVER),
    rule(
        LOGICAL_CLUSTERS,
        Key::Finalizer(names::LOGICAL_CLUSTER_DELETION_FINALIZER),
        Source::Admission,
    ),
    rule(LOGICAL_CLUSTERS, Key::Finalizer(names::TERMINATORS_FINALIZER), SERVER),
    // Any finalizer keeps the workspace from being deleted by its parent's administrators.
    rule(LOGICAL_CLUSTERS, Key::Finalizers, ADMINISTRATORS),
    // The garbage collector deletes an object whose owners are gone.
    rule(LOGICAL_CLUSTERS, Key::Field(&["metadata", "ownerReferences"]), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Field(&["spec", "owner"]), SERVER),
    rule(LOGICAL_CLUSTERS, Key::Field(&["spec"]), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, Key::Field(&["status", "phase"]), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, Key::Field(&["status", "URL"]), ADMINISTRATORS),
    rule(LOGICAL_CLUSTERS, Key::Field(&["status", "conditions"]), ADMINISTRATORS),
    // Removed one by one, by those who may act for the WorkspaceType.
    rule(LOGICAL_CLUSTERS, Key::Field(&["status", "initializers"]), Source::Admission),
    rule(LOGICAL_CLUSTERS, Key::Field(&["status", "terminators"]), Source::Admission),
    // A Workspace says which cluster belongs to it.
    rule(WORKSPACES, Key::Annotation(names::WORKSPACE_CLUSTER), Source::Kept),
    rule(WORKSPACES, Key::Annotation(names::SHARD), Source::Kept),
    rule(WORKSPACES, Key::Annotation(names::OWNER), Source::Creation),
    rule(WORKSPACES, Key::Annotation(names::TYPE_CLUSTER), Source::Creation),
    rule(WORKSPACES, Key::Annotation(names::REQUIRED_GROUPS), Source::Creation),
    rule(WORKSPACES, Key::Finalizer(names::WORKSPACE_FINALIZER), SERVER),
    rule(WORKSPACES, Key::Field(&["spec", "cluster"]), SERVER),
    rule(WORKSPACES, Key::Field(&["spec", "URL"]), SERVER),
    rule(WORKSPACES, Key::Field(&["spec"]), ANYONE),
    rule(WORKSPACES, Key::Field(&["status"]), ADMINISTRATORS),
    rule(WORKSPACE_TYPES, Key::Annotation(names::REFERENCES), Source::Admission),
    rule(WORKSPACE_TYPES, Key::Field(&["spec"]), ANYONE),
    rule(WORKSPACE_TYPES, Key::Field(&["status"]), ADMINISTRATORS),
    // Only the shards of the workspace `root` count.
    rule(SHARDS, Key::Annotation(names::UNSCHEDULABLE), ANYONE),
    rule(SHARDS, Key::Label(names::SHARD_NAME_LABEL), ANYONE),
    rule(SHARDS, Key::Label(names::REGION_LABEL), ANYONE),
    rule(SHARDS, Key::Field(&["spec"]), ANYONE),
    rule(EXPORTS, Key::Annotation(names::SKIP_ENDPOINT_SLICE), ANYONE),
    rule(EXPORTS, Key::Field(&["spec"]), ANYONE),
    rule(EXPORTS, Key::Field(&["status"]), SERVER),
    rule(BINDINGS, Key::Label(names::EXPORT_LABEL), Source::Admission),
    rule(BINDINGS, Key::Finalizer(names::API_BINDING_FINALIZER), Source::Admission),
    rule(BINDINGS, Key::Field(&["spec"]), ANYONE),
    rule(BINDINGS, Key::Field(&["status"]), SERVER),
    rule(SCHEMAS, Key::Annotation(names::API_APPROVED), ANYONE),
    rule(SCHEMAS, Key::Field(&["spec"]), ANYONE),
    // These concern only the workspace that they are in.
    rule(ENDPOINT_SLICES, Key::Label(names::EXPORT_LABEL), Source::Admission),
    rule(ENDPOINT_SLICES, Key::Field(&["spec"]), ANYONE),
    rule(ENDPOINT_SLICES, Key::Field(&["status"]), ANYONE),
    rule(PARTITIONS, Key::Field(&["spec"]), ANYONE),
    // The server marks the CRDs in `system:bound-crds` with annotations of `apis.kcp.io`.
    rule(CRDS, Key::Annotation(names::BOUND_CRD), Source::Admission),
    rule(CRDS, Key::Annotation(names::SCHEMA_CLUSTER), Source::Admission),
    rule(CRDS, Key::Annotation(names::SCHEMA_NAME), Source::Admission),
    rule(CRDS, Key::Annotation(names::VALIDATE_NAME), ANYONE),
    rule(CRDS, Key::Annotation(names::API_APPROVED), ANYONE),
    rule(CRDS, Key::Field(&["spec"]), ANYONE),
    rule(CRDS, Key::Field(&["status"]), ANYONE),
    // Says which objects another shard may read, and replaces no permission.
    rule(LOGICAL_CLUSTERS, Key::Annotation(names::REPLICATE), ANYONE),
    rule(CLUSTER_ROLES, Key::Annotation(names::REPLICATE), ANYONE),
    rule(CLUSTER_ROLE_BINDINGS, Key::Annotation(names::REPLICATE), ANYONE),
];

impl Rule {
    pub fn is_for(&self, group: &str, resource: &str) -> bool {
        (self.resource == resource && self.group == group) || (self.group, self.resource) == EVERY
    }

    /// Returns the permission needed to change the key of an existing object (`old`) or to set it
    /// on a new one.
    pub fn writer(&self, old: Option<&Object>) -> Writer {
        match self.source {
            Source::From(writer) => writer,
            Source::Kept => Writer::Server,
            Source::Creation if old.is_some() => Writer::Administrators,
            Source::Creation | Source::Admission | Source::StorageKey => Writer::Anyone,
        }
    }

    /// Whether a write changes what the key says.
    pub fn is_changed(&self, old: Option<&Object>, new: &Object) -> bool {
        match self.key {
            Key::Annotation(name) => old.and_then(|o| o.annotation(name)) != new.annotation(name),
            Key::Label(name) => old.and_then(|o| o.label(name)) != new.label(name),
            Key::Labels(prefix) => {
                old.map(|o| labels(o, prefix)).unwrap_or_default() != labels(new, prefix)
            }
            Key::Finalizer(name) => old.is_some_and(|o| has(o, name)) != has(new, name),
            Key::Finalizers => {
                let set = |o: &Object| -> BTreeSet<String> {
                    o.finalizers().into_iter().map(str::to_owned).collect()
                };
                old.map(set).unwrap_or_default() != set(new)
            }
            // A new object has no status but the defaults of its schema.
            Key::Field(["status", ..]) if old.is_none() => false,
            Key::Field(path) => old.and_then(|o| field(o, path)) != field(new, path),
        }
    }
}

fn has(object: &Object, finalizer: &str) -> bool {
    object.finalizers().contains(&finalizer)
}

/// A field, where an empty string or list means the same as none.
fn field<'a>(object: &'a Object, path: &[&str]) -> Option<&'a Value> {
    object.at(path).filter(|value| match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        _ => true,
    })
}

/// The labels that begin with `prefix`.
fn labels<'a>(object: &'a Object, prefix: &str) -> Vec<(&'a String, &'a Value)> {
    let all = object.at(&["metadata", "labels"]).and_then(Value::as_object);
    all.into_iter().flatten().filter(|(key, _)| key.starts_with(prefix)).collect()
}

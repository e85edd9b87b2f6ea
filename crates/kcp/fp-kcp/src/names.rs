//! kcp's well-known annotations, labels, finalizers, groups, verbs and cluster names.
//!
//! Sources: kcp `sdk/apis/**` and the constants of its controllers and admission plugins.

pub use fp_base::well_known::{BOUND_CRD, CLUSTER, PATH, VALIDATE_NAME};

/// The shard-local system clusters, without the `system:` prefix.
pub mod system {
    pub const ADMIN: &str = "admin";
    pub const SYSTEM_CRDS: &str = "system-crds";
    pub const BOUND_CRDS: &str = "bound-crds";
    pub const SHARD: &str = "shard";
}

/// API groups.
pub mod group {
    pub const APIS: &str = "apis.kcp.io";
    pub const CACHE: &str = "cache.kcp.io";
    pub const CORE: &str = "core.kcp.io";
    pub const MIGRATION: &str = "migration.kcp.io";
    pub const TENANCY: &str = "tenancy.kcp.io";
    pub const TOPOLOGY: &str = "topology.kcp.io";
    pub const APIEXTENSIONS: &str = "apiextensions.k8s.io";
    pub const RBAC: &str = "rbac.authorization.k8s.io";
}

/// The name of each cluster's singleton LogicalCluster object.
pub const LOGICAL_CLUSTER: &str = "cluster";
pub const SHARD: &str = "core.kcp.io/shard";
/// On a LogicalCluster: if `true`, only `/openapi` and the LogicalCluster itself are served.
pub const INACTIVE: &str = "core.kcp.io/inactive";
pub const INACTIVE_LEGACY: &str = "internal.kcp.io/inactive";
pub const MAX_TOTAL_OBJECTS: &str = "core.kcp.io/max-total-objects";
pub const MIGRATING: &str = "internal.kcp.io/migrating";
/// On ClusterRoles, ClusterRoleBindings and LogicalClusters: the sorted API groups that need the
/// object in the cache server.
pub const REPLICATE: &str = "internal.kcp.io/replicate";
/// On a LogicalCluster: `<path>:<name>` of its type.
pub const LOGICAL_CLUSTER_TYPE: &str = "internal.tenancy.kcp.io/type";
/// On a LogicalCluster: the cluster of its type, unless that is `root`.
pub const TYPE_CLUSTER: &str = "internal.tenancy.kcp.io/type-cluster";
/// On a WorkspaceType: the clusters that its references resolved to, as JSON
/// (`references::RecordedReferences`).
pub const REFERENCES: &str = "internal.tenancy.kcp.io/references";
/// On a Workspace: the cluster assigned to it, before `spec.cluster` is set.
pub const WORKSPACE_CLUSTER: &str = "internal.tenancy.kcp.io/cluster";
/// On a Workspace: the hash of its shard's name.
pub const WORKSPACE_SHARD_HASH: &str = "internal.tenancy.kcp.io/shard";
/// On Workspaces and LogicalClusters: the owner, a JSON UserInfo.
pub const OWNER: &str = "experimental.tenancy.kcp.io/owner";
pub const UNSCHEDULABLE: &str = "experimental.core.kcp.io/unschedulable";
pub const REQUIRED_GROUPS: &str = "authorization.kcp.io/required-groups";
pub const SKIP_ENDPOINT_SLICE: &str = "apiexports.apis.kcp.io/skip-endpointslice";
/// On an APIExport: the prefix of the annotations that are copied to its bindings.
pub const EXTRA_PREFIX: &str = "extra.apis.kcp.io/";
pub const SCHEMA_CLUSTER: &str = "apis.kcp.io/schema-cluster";
pub const SCHEMA_NAME: &str = "apis.kcp.io/schema-name";
/// On a LogicalCluster: which binding or CRD holds which resource, as JSON.
pub const RESOURCE_BINDINGS: &str = "internal.apis.kcp.io/resource-bindings";
pub const API_APPROVED: &str = "api-approved.kubernetes.io";
/// On bootstrap objects: the object is never updated after it is created.
pub const CREATE_ONLY: &str = "bootstrap.kcp.io/create-only";
/// On bootstrap objects: the battery that must be enabled for the object to be created.
pub const BATTERY: &str = "bootstrap.kcp.io/battery";

/// On Workspaces and LogicalClusters: the phase, for selectors.
pub const PHASE_LABEL: &str = "tenancy.kcp.io/phase";
pub const INITIALIZER_LABEL_PREFIX: &str = "initializer.internal.kcp.io/";
pub const TERMINATOR_LABEL_PREFIX: &str = "terminator.internal.kcp.io/";
pub const CLAIM_LABEL_PREFIX: &str = "claimed.internal.apis.kcp.io/";
/// Accompanies a claim label if the claim lacks `watch`. Its value is `list` or `none`.
pub const UNWATCHED_LABEL_PREFIX: &str = "unwatched.internal.apis.kcp.io/";
/// On an APIBinding: the hash of its export.
pub const EXPORT_LABEL: &str = "internal.apis.kcp.io/export";
pub const REGION_LABEL: &str = "region";
/// On a Shard: its name, for location selectors.
pub const SHARD_NAME_LABEL: &str = "name";

/// On a Workspace while its LogicalCluster exists.
pub const WORKSPACE_FINALIZER: &str = "core.kcp.io/logicalcluster";
pub const LOGICAL_CLUSTER_DELETION_FINALIZER: &str = "core.kcp.io/logicalcluster-deletion";
pub const TERMINATORS_FINALIZER: &str = "kcp.io/has-terminators";
pub const API_BINDING_FINALIZER: &str = "apis.kcp.io/apibinding-finalizer";

/// The initializer of the types that have default bindings.
pub const API_BINDINGS_INITIALIZER: &str = "system:apibindings";

/// User groups.
pub mod groups {
    pub const MASTERS: &str = "system:masters";
    pub const AUTHENTICATED: &str = "system:authenticated";
    pub const ADMIN: &str = fp_base::well_known::ADMIN_GROUP;
    pub const BOOTSTRAPPER: &str = "system:kcp:tenancy:workspace-bootstrapper";
    pub const LOGICAL_CLUSTER_ADMIN: &str = "system:kcp:logical-cluster-admin";
    pub const EXTERNAL_LOGICAL_CLUSTER_ADMIN: &str = "system:kcp:external-logical-cluster-admin";
    pub const INITIALIZER_PREFIX: &str = "system:kcp:initializer:";
    pub const TERMINATOR_PREFIX: &str = "system:kcp:terminator:";
    /// The prefix of the users and groups in a maximal permission policy.
    pub const BINDING_PREFIX: &str = "apis.kcp.io:binding:";
}

/// The server's own users.
pub mod users {
    /// The owner of `root`.
    pub const ROOT_OWNER: &str = "system:kcp-bootstrapper";
}

/// Condition types.
pub mod condition {
    pub const READY: &str = "Ready";
    pub const WORKSPACE_SCHEDULED: &str = "WorkspaceScheduled";
    pub const WORKSPACE_INITIALIZED: &str = "WorkspaceInitialized";
    pub const WORKSPACE_CONTENT_DELETED: &str = "WorkspaceContentDeleted";
    pub const API_BINDINGS_INITIALIZED: &str = "APIBindingsInitialized";
    pub const API_BINDINGS_RECONCILED: &str = "APIBindingsReconciled";
    pub const IDENTITY_VALID: &str = "IdentityValid";
    pub const VIRTUAL_WORKSPACE_URLS_READY: &str = "VirtualWorkspaceURLsReady";
    pub const API_EXPORT_VALID: &str = "APIExportValid";
    pub const INITIAL_BINDING_COMPLETED: &str = "InitialBindingCompleted";
    pub const BINDING_UP_TO_DATE: &str = "BindingUpToDate";
    pub const BINDING_RESOURCE_DELETE_SUCCESS: &str = "BindingResourceDeleteSuccess";
    pub const PERMISSION_CLAIMS_VALID: &str = "PermissionClaimsValid";
    pub const PERMISSION_CLAIMS_APPLIED: &str = "PermissionClaimsApplied";
    pub const PARTITION_SET_VALID: &str = "PartitionSetValid";
    pub const PARTITIONS_READY: &str = "PartitionsReady";
    pub const PARTITION_VALID: &str = "PartitionValid";
}

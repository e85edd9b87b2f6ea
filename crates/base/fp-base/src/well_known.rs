//! The names from kcp's wire format that several layers must agree on. Names that only the kcp layer
//! needs are in `fp_kcp::names`.

/// The annotation with an object's logical cluster. The server sets it from the storage key.
pub const CLUSTER: &str = "kcp.io/cluster";
/// The annotation with the canonical path of an object's workspace.
pub const PATH: &str = "kcp.io/path";
/// The annotation with an object's real `apiVersion` in a metadata list across clusters.
pub const ORIGINAL_API_VERSION: &str = "kcp.io/original-api-version";
/// The annotation that marks a CRD as generated from an APIResourceSchema.
pub const BOUND_CRD: &str = "apis.kcp.io/bound-crd";
/// The CRD annotation that selects how object names are validated.
pub const VALIDATE_NAME: &str = "internal.kcp.io/validate-name";

/// The audit annotation with the logical cluster of a request.
pub const AUDIT_WORKSPACE: &str = "tenancy.kcp.io/workspace";

/// The user group of the platform's administrators.
pub const ADMIN_GROUP: &str = "system:kcp:admin";
/// The prefix of the users and groups that kcp derives for maximal permission policies.
pub const DERIVED_USER_PREFIX: &str = "apis.kcp.io:";
/// The domain of kcp's API groups and user extras.
pub const DOMAIN: &str = "kcp.io";

//! The table of all built-in resources, in discovery order.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};

use Scope::{Cluster, Namespaced};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use fp_base::{Gr, Gv, Segment};
use fp_object::proto::Message;
use fp_schema::{Origin, ResourceInfo, Scope, Strategy, VersionInfo};
use sha2::{Digest, Sha256};

use crate::columns::{self, Columns};
use crate::core_v1::{config_map, event, namespace, quota, secret, service_account};
use crate::{admission, certificate, crd, lease, rbac, review, tables};

const ALL_VERBS: &[&str] =
    &["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"];
const NO_DELETE_COLLECTION: &[&str] =
    &["create", "delete", "get", "list", "patch", "update", "watch"];
const CREATE_ONLY: &[&str] = &["create"];

const API_EXTENSIONS: &[&str] = &["api-extensions"];

/// One built-in resource. Its only version is `v1`.
struct Row {
    group: &'static str,
    resource: &'static str,
    kind: &'static str,
    scope: Scope,
    short_names: &'static [&'static str],
    categories: &'static [&'static str],
    verbs: &'static [&'static str],
    status: bool,
    strategy: &'static Strategy,
    message: &'static Message,
    columns: Columns,
}

const fn row(
    (group, resource, kind, scope): (&'static str, &'static str, &'static str, Scope),
    strategy: &'static Strategy,
    message: &'static Message,
    columns: Columns,
) -> Row {
    let (short_names, categories): (&[&str], &[&str]) = (&[], &[]);
    Row {
        group,
        resource,
        kind,
        scope,
        short_names,
        categories,
        verbs: ALL_VERBS,
        status: false,
        strategy,
        message,
        columns,
    }
}

impl Row {
    const fn with_short_names(mut self, names: &'static [&'static str]) -> Self {
        self.short_names = names;
        self
    }

    const fn with_status(mut self) -> Self {
        self.status = true;
        self
    }

    const fn with_verbs(mut self, verbs: &'static [&'static str]) -> Self {
        self.verbs = verbs;
        self
    }

    const fn in_api_extensions(mut self) -> Self {
        self.categories = API_EXTENSIONS;
        self
    }

    fn info(&self) -> ResourceInfo {
        let owned = |list: &[&str]| list.iter().map(|s| (*s).to_owned()).collect();
        let mut hasher = DefaultHasher::new();
        (self.group, self.resource, self.kind).hash(&mut hasher);
        ResourceInfo {
            gr: Gr::new(self.group, self.resource),
            kind: self.kind.into(),
            list_kind: format!("{}List", self.kind).into(),
            singular: self.kind.to_lowercase().into(),
            short_names: owned(self.short_names),
            categories: owned(self.categories),
            scope: self.scope,
            segment: Segment::Builtin,
            origin: Origin::Builtin,
            versions: vec![VersionInfo {
                name: "v1".into(),
                served: true,
                deprecated: None,
                schema: None,
                status: self.status,
                scale: None,
                columns: self.columns.build(),
                selectable: Vec::new(),
                openapi: fp_schema::resource::SchemaSource::Builtin(self.message.name),
            }],
            storage: 0,
            strategy: Some(self.strategy),
            proto: Some(self.message),
            verbs: self.verbs.to_vec(),
            terminating: false,
            path_segment_names: self.group == rbac::GROUP,
            convert: None,
            content_hash: hasher.finish(),
        }
    }
}

static ROWS: &[Row] = &[
    row(
        ("", "configmaps", "ConfigMap", Namespaced),
        &config_map::STRATEGY,
        &tables::core::CONFIG_MAP,
        columns::CONFIG_MAP,
    )
    .with_short_names(&["cm"]),
    row(
        ("", "events", "Event", Namespaced),
        &event::CORE_STRATEGY,
        &tables::core::EVENT,
        columns::EVENT,
    )
    .with_short_names(&["ev"]),
    row(
        ("", "namespaces", "Namespace", Cluster),
        &namespace::STRATEGY,
        &tables::core::NAMESPACE,
        columns::NAMESPACE,
    )
    .with_short_names(&["ns"])
    .with_verbs(NO_DELETE_COLLECTION)
    .with_status(),
    row(
        ("", "resourcequotas", "ResourceQuota", Namespaced),
        &quota::STRATEGY,
        &tables::core::RESOURCE_QUOTA,
        columns::QUOTA,
    )
    .with_short_names(&["quota"])
    .with_status(),
    row(
        ("", "secrets", "Secret", Namespaced),
        &secret::STRATEGY,
        &tables::core::SECRET,
        columns::SECRET,
    ),
    row(
        ("", "serviceaccounts", "ServiceAccount", Namespaced),
        &service_account::STRATEGY,
        &tables::core::SERVICE_ACCOUNT,
        columns::NAME_AND_AGE,
    )
    .with_short_names(&["sa"]),
    row(
        (AUTHN, "selfsubjectreviews", "SelfSubjectReview", Cluster),
        &review::BASE,
        &tables::authentication::SELF_SUBJECT_REVIEW,
        columns::DEFAULT,
    )
    .with_verbs(CREATE_ONLY),
    row(
        (AUTHN, "tokenreviews", "TokenReview", Cluster),
        &review::TOKEN,
        &tables::authentication::TOKEN_REVIEW,
        columns::DEFAULT,
    )
    .with_verbs(CREATE_ONLY),
    row(
        (AUTHZ, "localsubjectaccessreviews", "LocalSubjectAccessReview", Namespaced),
        &review::LOCAL_SUBJECT,
        &tables::authorization::LOCAL_SUBJECT_ACCESS_REVIEW,
        columns::DEFAULT,
    )
    .with_verbs(CREATE_ONLY),
    row(
        (AUTHZ, "selfsubjectaccessreviews", "SelfSubjectAccessReview", Cluster),
        &review::SELF_SUBJECT,
        &tables::authorization::SELF_SUBJECT_ACCESS_REVIEW,
        columns::DEFAULT,
    )
    .with_verbs(CREATE_ONLY),
    row(
        (AUTHZ, "selfsubjectrulesreviews", "SelfSubjectRulesReview", Cluster),
        &review::BASE,
        &tables::authorization::SELF_SUBJECT_RULES_REVIEW,
        columns::DEFAULT,
    )
    .with_verbs(CREATE_ONLY),
    row(
        (AUTHZ, "subjectaccessreviews", "SubjectAccessReview", Cluster),
        &review::SUBJECT,
        &tables::authorization::SUBJECT_ACCESS_REVIEW,
        columns::DEFAULT,
    )
    .with_verbs(CREATE_ONLY),
    row(
        ("certificates.k8s.io", "certificatesigningrequests", "CertificateSigningRequest", Cluster),
        &certificate::STRATEGY,
        &tables::certificates::CERTIFICATE_SIGNING_REQUEST,
        columns::CERTIFICATE,
    )
    .with_short_names(&["csr"])
    .with_status(),
    row(
        ("coordination.k8s.io", "leases", "Lease", Namespaced),
        &lease::STRATEGY,
        &tables::coordination::LEASE,
        columns::LEASE,
    ),
    row(
        (rbac::GROUP, "clusterrolebindings", "ClusterRoleBinding", Cluster),
        &rbac::CLUSTER_ROLE_BINDING,
        &tables::rbac::CLUSTER_ROLE_BINDING,
        columns::ROLE_BINDING,
    ),
    row(
        (rbac::GROUP, "clusterroles", "ClusterRole", Cluster),
        &rbac::CLUSTER_ROLE,
        &tables::rbac::CLUSTER_ROLE,
        columns::DEFAULT,
    ),
    row(
        (rbac::GROUP, "rolebindings", "RoleBinding", Namespaced),
        &rbac::ROLE_BINDING,
        &tables::rbac::ROLE_BINDING,
        columns::ROLE_BINDING,
    ),
    row(
        (rbac::GROUP, "roles", "Role", Namespaced),
        &rbac::ROLE,
        &tables::rbac::ROLE,
        columns::DEFAULT,
    ),
    row(
        (ADMISSION, "mutatingadmissionpolicies", "MutatingAdmissionPolicy", Cluster),
        &admission::POLICY,
        &tables::admissionregistration::MUTATING_ADMISSION_POLICY,
        columns::MUTATING_POLICY,
    )
    .in_api_extensions(),
    row(
        (ADMISSION, "mutatingadmissionpolicybindings", "MutatingAdmissionPolicyBinding", Cluster),
        &admission::BINDING,
        &tables::admissionregistration::MUTATING_ADMISSION_POLICY_BINDING,
        columns::POLICY_BINDING,
    )
    .in_api_extensions(),
    row(
        (ADMISSION, "mutatingwebhookconfigurations", "MutatingWebhookConfiguration", Cluster),
        &admission::WEBHOOKS,
        &tables::admissionregistration::MUTATING_WEBHOOK_CONFIGURATION,
        columns::WEBHOOKS,
    )
    .in_api_extensions(),
    row(
        (ADMISSION, "validatingadmissionpolicies", "ValidatingAdmissionPolicy", Cluster),
        &admission::POLICY_WITH_STATUS,
        &tables::admissionregistration::VALIDATING_ADMISSION_POLICY,
        columns::VALIDATING_POLICY,
    )
    .in_api_extensions()
    .with_status(),
    row(
        (
            ADMISSION,
            "validatingadmissionpolicybindings",
            "ValidatingAdmissionPolicyBinding",
            Cluster,
        ),
        &admission::BINDING,
        &tables::admissionregistration::VALIDATING_ADMISSION_POLICY_BINDING,
        columns::POLICY_BINDING,
    )
    .in_api_extensions(),
    row(
        (ADMISSION, "validatingwebhookconfigurations", "ValidatingWebhookConfiguration", Cluster),
        &admission::WEBHOOKS,
        &tables::admissionregistration::VALIDATING_WEBHOOK_CONFIGURATION,
        columns::WEBHOOKS,
    )
    .in_api_extensions(),
    row(
        ("events.k8s.io", "events", "Event", Namespaced),
        &event::EVENTS_GROUP_STRATEGY,
        &tables::events::EVENT,
        columns::EVENT,
    )
    .with_short_names(&["ev"]),
    row(
        ("apiextensions.k8s.io", "customresourcedefinitions", "CustomResourceDefinition", Cluster),
        &crd::STRATEGY,
        &tables::apiextensions::CUSTOM_RESOURCE_DEFINITION,
        columns::DEFAULT,
    )
    .with_short_names(&["crd", "crds"])
    .in_api_extensions()
    .with_status(),
];

const AUTHN: &str = "authentication.k8s.io";
const AUTHZ: &str = "authorization.k8s.io";
const ADMISSION: &str = "admissionregistration.k8s.io";

static RESOURCES: LazyLock<Vec<Arc<ResourceInfo>>> =
    LazyLock::new(|| ROWS.iter().map(|row| Arc::new(row.info())).collect());

/// Returns the built-in resources in discovery order: the core group first, then the groups as
/// listed by `/apis`.
pub fn resources() -> &'static [Arc<ResourceInfo>] {
    &RESOURCES
}

/// Looks up a built-in resource by group and name.
pub fn resource(group: &str, resource: &str) -> Option<&'static Arc<ResourceInfo>> {
    RESOURCES.iter().find(|r| &*r.gr.group == group && &*r.gr.resource == resource)
}

/// Returns the description of a TokenRequest, which is only served as a subresource.
pub fn token_request() -> &'static ResourceInfo {
    static INFO: LazyLock<ResourceInfo> = LazyLock::new(|| {
        let names = (AUTHN, "tokenrequests", "TokenRequest", Namespaced);
        row(names, &review::BASE, &tables::authentication::TOKEN_REQUEST, columns::DEFAULT).info()
    });
    &INFO
}

/// Returns the resource whose storage keys and format `info` uses, if it is a different one. Events
/// in `events.k8s.io` are stored as core events.
pub fn stored_as(info: &ResourceInfo) -> Option<&'static Arc<ResourceInfo>> {
    let is_alias = &*info.gr.group == "events.k8s.io" && &*info.gr.resource == "events";
    if is_alias && info.is_builtin() { resource("", "events") } else { None }
}

/// Returns the group and version in which a resource is stored. Except for events and CRDs, the
/// stored and served versions have the same wire format.
pub fn stored_gv(info: &ResourceInfo) -> Gv {
    match (&*info.gr.group, &*info.gr.resource) {
        ("events.k8s.io", _) => Gv::new("", "v1"),
        ("apiextensions.k8s.io", _)
        | (ADMISSION, "mutatingadmissionpolicies" | "mutatingadmissionpolicybindings") => {
            Gv::new(&info.gr.group, "v1beta1")
        }
        (group, _) => Gv::new(group, "v1"),
    }
}

/// Returns the `storageVersionHash` for discovery, or `None` if the resource is not stored.
///
/// It hashes the stored group, version and kind. kcp prepends the cluster name, which is empty for
/// built-ins (`discovery.StorageVersionHash`).
pub fn storage_version_hash(info: &ResourceInfo) -> Option<String> {
    if info.strategy.is_some_and(|s| s.never_stored) {
        return None;
    }
    let Gv { group, version } = stored_gv(info);
    let digest = Sha256::digest(format!("/{group}/{version}/{}", info.kind));
    Some(BASE64.encode(&digest[..8]))
}

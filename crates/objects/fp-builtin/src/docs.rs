//! OpenAPI descriptions of the built-in kinds, loaded on first use.

use std::collections::HashMap;
use std::sync::LazyLock;

use fp_object::Value;
use fp_schema::openapi::docs::{self, TypeDocs};
use k8s_openapi::api::admissionregistration::v1 as admission;
use k8s_openapi::api::authentication::v1 as authentication;
use k8s_openapi::api::authorization::v1 as authorization;
use k8s_openapi::api::autoscaling::v1 as autoscaling;
use k8s_openapi::api::certificates::v1 as certificates;
use k8s_openapi::api::coordination::v1 as coordination;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::events::v1 as events;
use k8s_openapi::api::rbac::v1 as rbac;
use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;
use k8s_openapi::apimachinery::pkg::{runtime, version};
use schemars::SchemaGenerator;

/// The descriptions, keyed by component name.
static TYPES: LazyLock<HashMap<String, TypeDocs>> = LazyLock::new(|| docs::types(register_kinds));

/// The name suffix of list components. `k8s-openapi` uses one generic list type, which has no
/// descriptions.
const LIST_SUFFIX: &str = "List";

/// Adds all available descriptions to a component.
pub fn describe(name: &str, component: &mut Value) {
    if let Some(type_docs) = TYPES.get(name) {
        type_docs.describe(component);
    } else if name.ends_with(LIST_SUFFIX) {
        for field in ["apiVersion", "kind"] {
            if let Some(schema) = component["properties"].get_mut(field) {
                docs::describe(schema, docs::list(field));
            }
        }
    }
}

/// Registers the built-in kinds. The types of their fields are added automatically.
fn register_kinds(generator: &mut SchemaGenerator) {
    generator.subschema_for::<core::ConfigMap>();
    generator.subschema_for::<core::Event>();
    generator.subschema_for::<core::Namespace>();
    generator.subschema_for::<core::ResourceQuota>();
    generator.subschema_for::<core::Secret>();
    generator.subschema_for::<core::ServiceAccount>();
    generator.subschema_for::<rbac::ClusterRole>();
    generator.subschema_for::<rbac::ClusterRoleBinding>();
    generator.subschema_for::<rbac::Role>();
    generator.subschema_for::<rbac::RoleBinding>();
    generator.subschema_for::<events::Event>();
    generator.subschema_for::<coordination::Lease>();
    generator.subschema_for::<certificates::CertificateSigningRequest>();
    generator.subschema_for::<autoscaling::Scale>();
    generator.subschema_for::<authentication::SelfSubjectReview>();
    generator.subschema_for::<authentication::TokenRequest>();
    generator.subschema_for::<authentication::TokenReview>();
    generator.subschema_for::<authorization::LocalSubjectAccessReview>();
    generator.subschema_for::<authorization::SelfSubjectAccessReview>();
    generator.subschema_for::<authorization::SelfSubjectRulesReview>();
    generator.subschema_for::<authorization::SubjectAccessReview>();
    generator.subschema_for::<admission::MutatingAdmissionPolicy>();
    generator.subschema_for::<admission::MutatingAdmissionPolicyBinding>();
    generator.subschema_for::<admission::MutatingWebhookConfiguration>();
    generator.subschema_for::<admission::ValidatingAdmissionPolicy>();
    generator.subschema_for::<admission::ValidatingAdmissionPolicyBinding>();
    generator.subschema_for::<admission::ValidatingWebhookConfiguration>();
    generator.subschema_for::<meta::APIGroupList>();
    generator.subschema_for::<meta::APIResourceList>();
    generator.subschema_for::<meta::APIVersions>();
    generator.subschema_for::<meta::DeleteOptions>();
    generator.subschema_for::<meta::ListMeta>();
    generator.subschema_for::<meta::Patch>();
    generator.subschema_for::<meta::Status>();
    generator.subschema_for::<runtime::RawExtension>();
    generator.subschema_for::<version::Info>();
}

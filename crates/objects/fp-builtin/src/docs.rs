//! What the built-in kinds say of themselves, once a document is asked for.

use std::collections::HashMap;
use std::sync::LazyLock;

use fp_object::Value;
use fp_schema::openapi::docs::{self, Type};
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

/// By component.
static TYPES: LazyLock<HashMap<String, Type>> = LazyLock::new(|| docs::types(refer_to_all));

/// The end of a list's component. The dependency has one type for all lists, without texts.
const LIST: &str = "List";

/// Writes the descriptions of a component, those that there are.
pub fn describe(name: &str, component: &mut Value) {
    if let Some(about) = TYPES.get(name) {
        about.describe(component);
    } else if name.ends_with(LIST) {
        for field in ["apiVersion", "kind"] {
            if let Some(schema) = component["properties"].get_mut(field) {
                docs::describe(schema, docs::list(field));
            }
        }
    }
}

/// The kinds; the types of their fields follow.
fn refer_to_all(all: &mut SchemaGenerator) {
    all.subschema_for::<core::ConfigMap>();
    all.subschema_for::<core::Event>();
    all.subschema_for::<core::Namespace>();
    all.subschema_for::<core::ResourceQuota>();
    all.subschema_for::<core::Secret>();
    all.subschema_for::<core::ServiceAccount>();
    all.subschema_for::<rbac::ClusterRole>();
    all.subschema_for::<rbac::ClusterRoleBinding>();
    all.subschema_for::<rbac::Role>();
    all.subschema_for::<rbac::RoleBinding>();
    all.subschema_for::<events::Event>();
    all.subschema_for::<coordination::Lease>();
    all.subschema_for::<certificates::CertificateSigningRequest>();
    all.subschema_for::<autoscaling::Scale>();
    all.subschema_for::<authentication::SelfSubjectReview>();
    all.subschema_for::<authentication::TokenRequest>();
    all.subschema_for::<authentication::TokenReview>();
    all.subschema_for::<authorization::LocalSubjectAccessReview>();
    all.subschema_for::<authorization::SelfSubjectAccessReview>();
    all.subschema_for::<authorization::SelfSubjectRulesReview>();
    all.subschema_for::<authorization::SubjectAccessReview>();
    all.subschema_for::<admission::MutatingAdmissionPolicy>();
    all.subschema_for::<admission::MutatingAdmissionPolicyBinding>();
    all.subschema_for::<admission::MutatingWebhookConfiguration>();
    all.subschema_for::<admission::ValidatingAdmissionPolicy>();
    all.subschema_for::<admission::ValidatingAdmissionPolicyBinding>();
    all.subschema_for::<admission::ValidatingWebhookConfiguration>();
    all.subschema_for::<meta::APIGroupList>();
    all.subschema_for::<meta::APIResourceList>();
    all.subschema_for::<meta::APIVersions>();
    all.subschema_for::<meta::DeleteOptions>();
    all.subschema_for::<meta::ListMeta>();
    all.subschema_for::<meta::Patch>();
    all.subschema_for::<meta::Status>();
    all.subschema_for::<runtime::RawExtension>();
    all.subschema_for::<version::Info>();
}

//! Webhook configurations and admission policies (`pkg/apis/admissionregistration`). They are not
//! enforced yet, so creating them is rejected. Existing objects can be read, updated and deleted.

use fp_object::meta::Meta;
use fp_object::names::validate_subdomain_name;
use fp_object::{Object, Value};
use fp_schema::{Strategy, Subresource};
use serde_json::json;

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

const BASE: Strategy = Strategy {
    prepare_create: |object| object.set_meta("generation", 1),
    prepare_update: |object, old, _| rules::bump_generation(object, old, "spec"),
    validate: |object| rules::validate_meta(object, false, validate_subdomain_name),
    validate_update: rules::validate_meta_update_only,
    allow_unconditional_update: false,
    ..DEFAULT_STRATEGY
};

pub const WEBHOOKS: Strategy = Strategy {
    default: default_webhooks,
    prepare_update: |object, old, _| rules::bump_generation(object, old, "webhooks"),
    unimplemented_feature: Some("Webhook admission"),
    ..BASE
};

pub const POLICY: Strategy =
    Strategy { default: default_policy, unimplemented_feature: Some("Policy admission"), ..BASE };

pub const POLICY_WITH_STATUS: Strategy = Strategy {
    prepare_create: |object| {
        object.remove("status");
        object.set_meta("generation", 1);
    },
    prepare_update: update_policy,
    reset_fields: |sub| match sub {
        Subresource::Status => &[&["spec"], &["metadata"]],
        _ => &[&["status"]],
    },
    ..POLICY
};

pub const BINDING: Strategy = Strategy {
    default: |object| default_constraints(object.map_mut(&["spec"]), "matchResources"),
    unimplemented_feature: Some("Policy admission"),
    ..BASE
};

fn default_webhooks(object: &mut Object) {
    let is_mutating = object.kind() == "MutatingWebhookConfiguration";
    for webhook in rules::objects_mut(object, "webhooks") {
        rules::set_default(webhook, "failurePolicy", "Fail");
        rules::set_default(webhook, "matchPolicy", "Equivalent");
        rules::set_default(webhook, "namespaceSelector", json!({}));
        rules::set_default(webhook, "objectSelector", json!({}));
        rules::set_default(webhook, "timeoutSeconds", 10);
        if is_mutating {
            rules::set_default(webhook, "reinvocationPolicy", "Never");
        }
        for rule in rules::objects_mut(webhook, "rules") {
            rules::set_default(rule, "scope", "*");
        }
        let service = webhook.get_mut("clientConfig").and_then(|c| c.get_mut("service"));
        if let Some(service) = service.and_then(Value::as_object_mut) {
            rules::set_default(service, "port", 443);
        }
    }
}

fn default_policy(object: &mut Object) {
    let spec = object.map_mut(&["spec"]);
    rules::set_default(spec, "failurePolicy", "Fail");
    default_constraints(spec, "matchConstraints");
}

fn default_constraints(spec: &mut Object, field: &str) {
    let Some(constraints) = rules::object_mut(spec, field) else { return };
    rules::set_default(constraints, "matchPolicy", "Equivalent");
    rules::set_default(constraints, "namespaceSelector", json!({}));
    rules::set_default(constraints, "objectSelector", json!({}));
    for list in ["resourceRules", "excludeResourceRules"] {
        for rule in rules::objects_mut(constraints, list) {
            rules::set_default(rule, "scope", "*");
        }
    }
}

fn update_policy(object: &mut Object, old: &Object, sub: Subresource) {
    if sub == Subresource::Status {
        rules::restore(object, old, "spec");
        return;
    }
    rules::restore(object, old, "status");
    rules::bump_generation(object, old, "spec");
}

//! Roles and role bindings (`pkg/apis/rbac/validation`). Their names can be any valid path segment.

use fp_object::field::{FieldError, Path};
use fp_object::names::{validate_path_segment_name, validate_subdomain_name};
use fp_object::selector::validate_label_selector;
use fp_object::{Object, Value};
use fp_schema::{Strategy, Subresource};
use serde_json::json;

use crate::rules;
use crate::strategy::DEFAULT_STRATEGY;

pub const GROUP: &str = "rbac.authorization.k8s.io";

const BASE: Strategy = Strategy { allow_create_on_update: true, ..DEFAULT_STRATEGY };

pub const ROLE: Strategy = Strategy {
    validate: |object| validate_role(object, true),
    validate_update: |object, old, sub| {
        validate_update(object, old, sub, |o| validate_role(o, true))
    },
    ..BASE
};

pub const CLUSTER_ROLE: Strategy = Strategy {
    validate: |object| validate_role(object, false),
    validate_update: |object, old, sub| {
        validate_update(object, old, sub, |o| validate_role(o, false))
    },
    ..BASE
};

pub const ROLE_BINDING: Strategy = Strategy {
    default: default_binding,
    validate: |object| validate_binding(object, true),
    validate_update: |object, old, sub| {
        validate_update(object, old, sub, |o| validate_binding(o, true))
    },
    ..BASE
};

pub const CLUSTER_ROLE_BINDING: Strategy = Strategy {
    default: default_binding,
    validate: |object| validate_binding(object, false),
    validate_update: |object, old, sub| {
        validate_update(object, old, sub, |o| validate_binding(o, false))
    },
    ..BASE
};

fn default_binding(object: &mut Object) {
    if let Some(role) = rules::object_mut(object, "roleRef") {
        rules::set_default(role, "apiGroup", GROUP);
    }
    for subject in rules::objects_mut(object, "subjects") {
        if matches!(subject.get("kind").and_then(Value::as_str), Some("User" | "Group")) {
            rules::set_default(subject, "apiGroup", GROUP);
        }
    }
}

fn validate_update(
    object: &Object,
    old: &Object,
    _sub: Subresource,
    validate: fn(&Object) -> Vec<FieldError>,
) -> Vec<FieldError> {
    let mut errors = validate(object);
    errors.extend(rules::validate_meta_update(object, old));
    if object.get("roleRef") != old.get("roleRef") {
        // Go prints the internal type, which has no JSON tags.
        let role = |field| rules::text(object, &["roleRef", field]);
        let bad = json!({"APIGroup": role("apiGroup"), "Kind": role("kind"), "Name": role("name")});
        errors.push(FieldError::invalid("roleRef", bad, "cannot change roleRef"));
    }
    errors
}

fn validate_role(object: &Object, namespaced: bool) -> Vec<FieldError> {
    let mut errors = rules::validate_meta(object, namespaced, validate_path_segment_name);
    let path = Path::Root.child("rules");
    for (index, rule) in rules::list(object, &["rules"]).iter().enumerate() {
        if let Some(rule) = rule.as_object() {
            validate_rule(rule, namespaced, path.index(index), &mut errors);
        }
    }
    let Some(aggregation) = object.get("aggregationRule").and_then(Value::as_object) else {
        return errors;
    };
    let selectors = rules::list(aggregation, &["clusterRoleSelectors"]);
    let path = Path::Root.child("aggregationRule");
    let path = path.child("clusterRoleSelectors");
    if selectors.is_empty() {
        let detail = "at least one clusterRoleSelector required if aggregationRule is non-nil";
        errors.push(FieldError::required(path, detail));
    }
    for (index, selector) in selectors.iter().enumerate() {
        if let Some(selector) = selector.as_object() {
            errors.extend(validate_label_selector(selector, path.index(index)));
        }
    }
    errors
}

fn validate_rule(rule: &Object, namespaced: bool, path: Path<'_>, errors: &mut Vec<FieldError>) {
    let has = |field: &str| !rules::list(rule, &[field]).is_empty();
    if !has("verbs") {
        let detail = "verbs must contain at least one value";
        errors.push(FieldError::required(path.child("verbs"), detail));
    }
    if has("nonResourceURLs") {
        let (urls, path) = (&rule["nonResourceURLs"], path.child("nonResourceURLs"));
        if namespaced {
            let detail = "namespaced rules cannot apply to non-resource URLs";
            errors.push(FieldError::invalid(path, urls.clone(), detail));
        }
        if has("apiGroups") || has("resources") || has("resourceNames") {
            let detail = "rules cannot apply to both regular resources and non-resource URLs";
            errors.push(FieldError::invalid(path, urls.clone(), detail));
        }
        return;
    }
    if !has("apiGroups") {
        let detail = "resource rules must supply at least one api group";
        errors.push(FieldError::required(path.child("apiGroups"), detail));
    }
    if !has("resources") {
        let detail = "resource rules must supply at least one resource";
        errors.push(FieldError::required(path.child("resources"), detail));
    }
}

fn validate_binding(object: &Object, namespaced: bool) -> Vec<FieldError> {
    let mut errors = rules::validate_meta(object, namespaced, validate_path_segment_name);
    let role = |field| rules::text(object, &["roleRef", field]);
    if role("apiGroup") != GROUP {
        errors.push(FieldError::not_supported("roleRef.apiGroup", role("apiGroup"), &[GROUP]));
    }
    let kinds: &[&str] = if namespaced { &["Role", "ClusterRole"] } else { &["ClusterRole"] };
    if !kinds.contains(&role("kind")) {
        errors.push(FieldError::not_supported("roleRef.kind", role("kind"), kinds));
    }
    if role("name").is_empty() {
        errors.push(FieldError::required("roleRef.name", ""));
    } else {
        for message in validate_path_segment_name(role("name"), false) {
            errors.push(FieldError::invalid("roleRef.name", role("name"), message));
        }
    }
    let path = Path::Root.child("subjects");
    for (index, subject) in rules::list(object, &["subjects"]).iter().enumerate() {
        if let Some(subject) = subject.as_object() {
            validate_subject(subject, namespaced, path.index(index), &mut errors);
        }
    }
    errors
}

fn validate_subject(
    subject: &Object,
    namespaced: bool,
    path: Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    let field = |member| rules::text(subject, &[member]);
    let (name, group) = (field("name"), field("apiGroup"));
    if name.is_empty() {
        errors.push(FieldError::required(path.child("name"), ""));
    }
    let group_path = path.child("apiGroup");
    match field("kind") {
        "ServiceAccount" => {
            if !name.is_empty() {
                for message in validate_subdomain_name(name, false) {
                    errors.push(FieldError::invalid(path.child("name"), name, message));
                }
            }
            if !group.is_empty() {
                errors.push(FieldError::not_supported(group_path, group, &[""]));
            }
            if !namespaced && field("namespace").is_empty() {
                errors.push(FieldError::required(path.child("namespace"), ""));
            }
        }
        "User" | "Group" => {
            if group != GROUP {
                errors.push(FieldError::not_supported(group_path, group, &[GROUP]));
            }
        }
        kind => {
            let supported = ["ServiceAccount", "User", "Group"];
            errors.push(FieldError::not_supported(path.child("kind"), kind, &supported));
        }
    }
}

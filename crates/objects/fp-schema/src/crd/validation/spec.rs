//! Validates the `spec` of a CRD (`apiextensions/validation/validation.go`). Schema validation is
//! in the `schema` module.

use std::collections::BTreeSet;

use fp_cel::program::CompileBudget;
use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value, names as forms, object_meta};
use serde_json::json;

use crate::crd::field_path::{self, resolve_field_path};
use crate::crd::validation::schema::{
    CostLimit, StatusSubresource, ValidationOptions, validate_schema,
};

/// Built-in Kubernetes groups that kcp allows CRDs to use.
const KUBERNETES_GROUPS: [&str; 19] = [
    "admissionregistration.k8s.io",
    "apps",
    "authentication.k8s.io",
    "authorization.k8s.io",
    "autoscaling",
    "batch",
    "certificates.k8s.io",
    "coordination.k8s.io",
    "discovery.k8s.io",
    "events.k8s.io",
    "extensions",
    "flowcontrol.apiserver.k8s.io",
    "imagepolicy.k8s.io",
    "policy",
    "rbac.authorization.k8s.io",
    "scheduling.k8s.io",
    "storage.k8s.io",
    "storagemigration.k8s.io",
    "",
];

const COLUMN_TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: [&str; 8] =
    ["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];
/// The maximum number of `selectableFields` per version.
const SELECTABLE_MAX: usize = 8;

/// The fields that Kubernetes' internal form stores either per version or once for all versions.
#[derive(Clone, Copy, Default)]
struct VersionFields<'a> {
    /// The object that contains `openAPIV3Schema`.
    validation: Option<&'a Value>,
    subresources: Option<&'a Value>,
    columns: &'a [Value],
    selectable: &'a [Value],
}

impl<'a> VersionFields<'a> {
    fn from_version(version: &'a Value) -> Self {
        let list = |key: &str| version[key].as_array().map_or(&[][..], Vec::as_slice);
        Self {
            validation: version.get("schema").filter(|v| v.is_object()),
            subresources: version.get("subresources").filter(|v| v.is_object()),
            columns: list("additionalPrinterColumns"),
            selectable: list("selectableFields"),
        }
    }

    fn schema(&self) -> Option<&'a Value> {
        self.validation?.get("openAPIV3Schema").filter(|v| v.is_object())
    }

    fn has_status(&self) -> bool {
        self.subresources.is_some_and(|s| s["status"].is_object())
    }
}

/// Removes the fields that are identical in all versions and returns them.
fn hoist_shared<'a>(versions: &mut [VersionFields<'a>]) -> VersionFields<'a> {
    let mut top = VersionFields::default();
    let Some(first) = versions.first().copied() else { return top };
    if versions.iter().all(|v| v.validation == first.validation) {
        top.validation = first.validation;
        versions.iter_mut().for_each(|v| v.validation = None);
    }
    if versions.iter().all(|v| v.subresources == first.subresources) {
        top.subresources = first.subresources;
        versions.iter_mut().for_each(|v| v.subresources = None);
    }
    if versions.iter().all(|v| v.columns == first.columns) {
        top.columns = first.columns;
        versions.iter_mut().for_each(|v| v.columns = &[]);
    }
    if versions.iter().all(|v| v.selectable == first.selectable) {
        top.selectable = first.selectable;
        versions.iter_mut().for_each(|v| v.selectable = &[]);
    }
    top
}

/// Validates `spec`. On update, versions whose schema is the same as in `old` are exempt from the
/// per-rule cost limit.
pub fn validate(crd: &Object, old: Option<&Object>) -> Vec<FieldError> {
    let empty = Object::new();
    let spec = crd.get("spec").and_then(Value::as_object).unwrap_or(&empty);
    let path = Path::Root.child("spec");
    let mut errors = Vec::new();
    validate_group_and_scope(spec, &path, &mut errors);

    let list = crate::crd::fields::versions(crd);
    let mut versions: Vec<VersionFields<'_>> =
        list.iter().map(VersionFields::from_version).collect();
    let top = hoist_shared(&mut versions);
    let versions_path = path.child("versions");
    if top.schema().is_none() {
        for (i, _) in versions.iter().enumerate().filter(|(_, v)| v.schema().is_none()) {
            let field_path = versions_path.index(i);
            let field_path = field_path.child("schema");
            errors.push(FieldError::required(field_path.child("openAPIV3Schema"), ""));
        }
    }
    let per_version_status = versions.iter().any(|v| v.subresources.is_some());
    let budget = CompileBudget::default();
    let mut seen = BTreeSet::new();
    let mut unique = true;
    for (i, (version, fields)) in list.iter().zip(&versions).enumerate() {
        let field_path = versions_path.index(i);
        let name = version["name"].as_str().unwrap_or("");
        unique &= seen.insert(name);
        push_invalid(
            forms::dns1035_label_errors(name),
            &field_path.child("name"),
            name,
            &mut errors,
        );
        let status = if per_version_status { fields.has_status() } else { top.has_status() };
        let (status, cost_limit) =
            (StatusSubresource { enabled: status }, cost_limit_for(version, old));
        let options = ValidationOptions { status, cost_limit, budget: &budget };
        validate_version(version, fields, options, &field_path, &mut errors);
    }
    validate_version_list(list, unique, &versions_path, &mut errors);
    validate_required_names(spec, &path, &mut errors);

    let any_status = top.has_status() || versions.iter().any(VersionFields::has_status);
    if let Some(schema) = top.schema() {
        let field_path = path.child("validation");
        let field_path = field_path.child("openAPIV3Schema");
        // The shared schema is treated as belonging to the first version.
        let cost_limit =
            list.first().map_or(CostLimit::Enforce, |version| cost_limit_for(version, old));
        let options = ValidationOptions {
            status: StatusSubresource { enabled: any_status },
            cost_limit,
            budget: &budget,
        };
        errors.extend(validate_schema(schema, options, &field_path));
    }
    validate_subresources(top.subresources, &path.child("subresources"), &mut errors);
    validate_columns(top.columns, &path, &mut errors);
    if !top.selectable.is_empty() {
        match top.schema() {
            None => errors.push(FieldError::invalid(
                path.child("selectableFields"),
                "",
                "may only be set when validations.schema is included",
            )),
            Some(schema) => validate_selectable_fields(top.selectable, schema, &path, &mut errors),
        }
    }
    errors
}

/// Rejects changes to immutable fields. The group and plural are always immutable. The scope and
/// kind become immutable once the CRD is established.
pub fn validate_immutable(crd: &Object, old: &Object, errors: &mut Vec<FieldError>) {
    let established = crate::crd::conditions::is_condition_true(old, "Established");
    let always: [&[&str]; 2] = [&["spec", "group"], &["spec", "names", "plural"]];
    let once_established: [&[&str]; 2] = [&["spec", "scope"], &["spec", "names", "kind"]];
    let fields = once_established.into_iter().filter(|_| established).chain(always);
    for field in fields {
        let new = crd.text(field).unwrap_or("");
        if new != old.text(field).unwrap_or("") {
            errors.push(FieldError::invalid(field.join("."), new, object_meta::IMMUTABLE));
        }
    }
}

/// Validates the format of each name that is set in `spec.names` or `status.acceptedNames`.
pub fn validate_names(names: &Object, path: &Path<'_>) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let text = |key: &str| names.text(&[key]).unwrap_or("");
    for key in ["plural", "singular"] {
        if !text(key).is_empty() {
            push_invalid(
                forms::dns1035_label_errors(text(key)),
                &path.child(key),
                text(key),
                &mut errors,
            );
        }
    }
    for key in ["kind", "listKind"] {
        let detail = forms::dns1035_label_errors(&text(key).to_lowercase());
        if !text(key).is_empty() && !detail.is_empty() {
            let detail =
                format!("may have mixed case, but should otherwise match: {}", detail.join(","));
            errors.push(FieldError::invalid(path.child(key), text(key), detail));
        }
    }
    let list = |key: &str, errors: &mut Vec<FieldError>| {
        let parent = path.child(key);
        let items = names.get(key).and_then(Value::as_array).into_iter().flatten();
        for (i, item) in items.enumerate() {
            let item = item.as_str().unwrap_or("");
            push_invalid(forms::dns1035_label_errors(item), &parent.index(i), item, errors);
        }
    };
    list("shortNames", &mut errors);
    if !text("kind").is_empty() && text("kind") == text("listKind") {
        let detail = "kind and listKind may not be the same";
        errors.push(FieldError::invalid(path.child("listKind"), text("listKind"), detail));
    }
    list("categories", &mut errors);
    errors
}

fn push_invalid(messages: Vec<String>, path: &Path<'_>, value: &str, errors: &mut Vec<FieldError>) {
    if !messages.is_empty() {
        errors.push(FieldError::invalid(path, value, messages.join(",")));
    }
}

fn validate_group_and_scope(spec: &Object, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    let group = spec.text(&["group"]).unwrap_or("");
    if !KUBERNETES_GROUPS.contains(&group) {
        let detail = forms::dns1123_subdomain_errors(group);
        if !detail.is_empty() {
            errors.push(FieldError::invalid(path.child("group"), group, detail.join(",")));
        } else if !group.contains('.') {
            let detail = "should be a domain with at least one dot";
            errors.push(FieldError::invalid(path.child("group"), group, detail));
        }
    }
    match spec.text(&["scope"]).unwrap_or("") {
        "" => errors.push(FieldError::required(path.child("scope"), "")),
        "Cluster" | "Namespaced" => {}
        other => {
            let supported = ["Cluster", "Namespaced"];
            errors.push(FieldError::not_supported(path.child("scope"), other, &supported));
        }
    }
}

fn validate_version_list(
    list: &[Value],
    unique: bool,
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    // Print only the relevant fields, using the names from Go's internal type.
    let bad_value = || match list {
        [] => Value::Null,
        list => list
            .iter()
            .map(|v| json!({"Name": v["name"], "Served": v["served"], "Storage": v["storage"]}))
            .collect(),
    };
    if !unique {
        errors.push(FieldError::invalid(path, bad_value(), "must contain unique version names"));
    }
    if list.iter().filter(|v| v["storage"] == true).count() != 1 {
        let detail = "must have exactly one version marked as storage version";
        errors.push(FieldError::invalid(path, bad_value(), detail));
    }
}

fn validate_required_names(spec: &Object, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    let path = path.child("names");
    for key in ["plural", "singular", "kind", "listKind"] {
        if spec.text(&["names", key]).unwrap_or("").is_empty() {
            errors.push(FieldError::required(path.child(key), ""));
        }
    }
    if let Some(names) = spec.get("names").and_then(Value::as_object) {
        errors.extend(validate_names(names, &path));
    }
}

/// Skips the cost limit if the old CRD has a version with the same name and schema.
fn cost_limit_for(version: &Value, old: Option<&Object>) -> CostLimit {
    let same = |other: &&Value| other["name"] == version["name"];
    let before = old.and_then(|old| crate::crd::fields::versions(old).iter().find(same));
    match before {
        Some(before) if before.get("schema") == version.get("schema") => CostLimit::Skip,
        _ => CostLimit::Enforce,
    }
}

fn validate_version(
    version: &Value,
    fields: &VersionFields<'_>,
    options: ValidationOptions<'_>,
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    let warning = version.get("deprecationWarning").and_then(Value::as_str);
    for detail in validate_deprecation_warning(version["deprecated"] == true, warning) {
        let bad_value = warning.unwrap_or("");
        errors.push(FieldError::invalid(path.child("deprecationWarning"), bad_value, detail));
    }
    if let Some(schema) = fields.schema() {
        let field_path = path.child("schema");
        errors.extend(validate_schema(schema, options, &field_path.child("openAPIV3Schema")));
    }
    validate_subresources(fields.subresources, &path.child("subresources"), errors);
    validate_columns(fields.columns, path, errors);
    if !fields.selectable.is_empty() {
        match fields.schema() {
            None => errors.push(FieldError::invalid(
                path.child("selectableFields"),
                "",
                "may only be set when `version.schema.openAPIV3Schema` is not included",
            )),
            Some(schema) => validate_selectable_fields(fields.selectable, schema, path, errors),
        }
    }
}

fn validate_deprecation_warning(deprecated: bool, warning: Option<&str>) -> Vec<String> {
    let Some(warning) = warning else { return Vec::new() };
    if !deprecated {
        return vec!["can only be set for deprecated versions".into()];
    }
    let mut out = Vec::new();
    if warning.len() > 256 {
        out.push("must be <= 256 characters long".into());
    }
    if warning.is_empty() {
        out.push("must not be an empty string".into());
    }
    if let Some((at, _)) = warning.char_indices().find(|(_, c)| !fp_go::is_print(*c)) {
        out.push(format!(
            "must only contain printable UTF-8 characters; non-printable character found at index {at}"
        ));
    }
    out
}

fn validate_subresources(value: Option<&Value>, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    let Some(scale) = value.and_then(|s| s.get("scale")).and_then(Value::as_object) else { return };
    let text = |key: &str| scale.text(&[key]).unwrap_or("");
    for (key, prefix) in [("specReplicasPath", ".spec"), ("statusReplicasPath", ".status")] {
        let name = format!("scale.{key}");
        let field_path = path.child(&name);
        if text(key).is_empty() {
            errors.push(FieldError::required(field_path, ""));
        } else if !text(key).starts_with('.') {
            errors.push(FieldError::invalid(
                field_path,
                text(key),
                "must be a simple json path starting with .",
            ));
        } else if !text(key).starts_with(&format!("{prefix}.")) {
            errors.push(FieldError::invalid(
                field_path,
                text(key),
                format!("should be a json path under {prefix}"),
            ));
        }
    }
    let selector = text("labelSelectorPath");
    let field_path = path.child("scale.labelSelectorPath");
    if selector.is_empty() {
    } else if !selector.starts_with('.') {
        errors.push(FieldError::invalid(
            field_path,
            selector,
            "must be a simple json path starting with .",
        ));
    } else if !selector.starts_with(".spec.") && !selector.starts_with(".status.") {
        errors.push(FieldError::invalid(
            field_path,
            selector,
            "should be a json path under either .spec or .status",
        ));
    }
}

/// The maximum number of printer columns. Every column is evaluated for every object in a table.
const COLUMNS_MAX: usize = 200;

fn validate_columns(list: &[Value], path: &Path<'_>, errors: &mut Vec<FieldError>) {
    let parent = path.child("additionalPrinterColumns");
    if list.len() > COLUMNS_MAX {
        errors.push(FieldError::too_many(parent, list.len(), COLUMNS_MAX));
        return;
    }
    for (i, column) in list.iter().enumerate() {
        let field_path = parent.index(i);
        let text = |key: &str| column[key].as_str().unwrap_or("");
        if text("name").is_empty() {
            errors.push(FieldError::required(field_path.child("name"), ""));
        }
        let types = || format!("must be one of {}", COLUMN_TYPES.join(","));
        if text("type").is_empty() {
            errors.push(FieldError::required(field_path.child("type"), types()));
        } else if !COLUMN_TYPES.contains(&text("type")) {
            errors.push(FieldError::invalid(field_path.child("type"), text("type"), types()));
        }
        if !text("format").is_empty() && !COLUMN_FORMATS.contains(&text("format")) {
            let detail = format!("must be one of {}", COLUMN_FORMATS.join(","));
            errors.push(FieldError::invalid(field_path.child("format"), text("format"), detail));
        }
        if text("jsonPath").is_empty() {
            errors.push(FieldError::required(field_path.child("JSONPath"), ""));
        } else if !text("jsonPath").starts_with('.') {
            let detail = "must be a simple json path starting with .";
            errors.push(FieldError::invalid(
                field_path.child("JSONPath"),
                text("jsonPath"),
                detail,
            ));
        }
    }
}

fn validate_selectable_fields(
    list: &[Value],
    schema: &Value,
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    let parent = path.child("selectableFields");
    let mut seen = BTreeSet::new();
    for (i, field) in list.iter().enumerate() {
        let field_path = parent.index(i);
        let field_path = field_path.child("jsonPath");
        let text = field["jsonPath"].as_str().unwrap_or("");
        if text.is_empty() {
            errors.push(FieldError::required(field_path, ""));
            continue;
        }
        let resolved = match resolve_field_path(text, schema, field_path::ArrayNotation::Forbidden)
        {
            Ok(resolved) => resolved,
            Err(detail) => {
                errors.push(FieldError::invalid(
                    field_path,
                    text,
                    format!("is an invalid path: {detail}"),
                ));
                continue;
            }
        };
        if resolved.path.first().is_some_and(|first| first == "metadata") {
            errors.push(FieldError::invalid(
                field_path,
                text,
                "must not point to fields in metadata",
            ));
        }
        if !matches!(resolved.schema["type"].as_str(), Some("string" | "boolean" | "integer")) {
            let detail = "must point to a field of type string, boolean or integer. Enum string fields and \
                       strings with formats are allowed.";
            errors.push(FieldError::invalid(field_path, text, detail));
        }
        if !seen.insert(resolved.path) {
            errors.push(FieldError::duplicate(field_path, text));
        }
    }
    if seen.len() > SELECTABLE_MAX {
        errors.push(FieldError::too_many(parent, seen.len(), SELECTABLE_MAX));
    }
}

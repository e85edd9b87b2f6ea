//! Matches entries against a request's label and field selectors.
//!
//! Labels, `metadata.name` and `metadata.namespace` are read directly from the entry. Only other
//! fields require parsing the JSON.
//!
//! Sources: apimachinery's `runtime/conversion.go` (field labels), apiextensions'
//! `registry/customresource/strategy.go`.

use std::borrow::Cow;
use std::sync::Arc;

use fp_informer::Entry;
use fp_object::meta::Meta;
use fp_object::selector::{FieldSelector, LabelSelector};
use fp_object::status::Status;
use fp_object::{Object, Value};
use fp_schema::{Converter, ResourceInfo, VersionInfo};

use crate::resolved_request::ResolvedRequest;
use crate::view;

/// The parsed selectors of a list, watch or deletecollection.
pub struct Selection {
    labels: LabelSelector,
    fields: FieldSelector,
    info: Arc<ResourceInfo>,
    /// The request's API version. Field paths can differ between versions.
    version: Arc<str>,
    /// Whether the field selector refers to anything other than the name and namespace.
    needs_body: bool,
}

impl Selection {
    pub fn parse(
        info: &Arc<ResourceInfo>,
        version: &VersionInfo,
        labels: &str,
        fields: &str,
    ) -> Result<Self, Status> {
        let labels =
            LabelSelector::parse(labels).map_err(|e| Status::bad_request(e.to_string()))?;
        let fields =
            FieldSelector::parse(fields).map_err(|e| Status::bad_request(e.to_string()))?;
        let mut needs_body = false;
        for term in fields.terms() {
            needs_body |= !is_key_field(&term.field);
            check_field(info, version, &term.field)?;
        }
        let version = version.name.clone();
        Ok(Self { labels, fields, info: info.clone(), version, needs_body })
    }

    /// Returns whether there are no selectors, so that everything matches.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.fields.is_empty()
    }

    /// Restricts the request to one namespace if the field selector requires that namespace.
    pub fn narrow<'a>(&'a self, resolved: ResolvedRequest<'a>) -> ResolvedRequest<'a> {
        match self.fields.requires_exact("metadata.namespace") {
            Some(namespace)
                if resolved.namespace.is_empty()
                    && resolved.info.namespaced()
                    && !namespace.is_empty() =>
            {
                ResolvedRequest { namespace, ..resolved }
            }
            _ => resolved,
        }
    }

    /// Returns whether the entry may match. If its fields are only known after webhook conversion,
    /// this returns true and the caller must also check [`Selection::matches_converted`].
    pub fn matches(&self, entry: &Entry) -> bool {
        if !self.labels.matches(&entry.labels) {
            return false;
        }
        if self.fields.is_empty() {
            return true;
        }
        if !self.needs_body {
            return self.matches_fields(entry, None);
        }
        let version = self.info.version(&self.version);
        match version.map(|version| view::read_without_webhook(&self.info, version, entry)) {
            Some(None) => true,
            Some(object) => self.matches_fields(entry, object.as_ref()),
            // In a mixed read, this definition may not have the requested version.
            None => self.matches_fields(entry, Some(&entry.object())),
        }
    }

    /// Returns whether entries that pass `matches` must be checked again after webhook conversion.
    pub fn needs_webhook(&self) -> bool {
        self.needs_body && matches!(self.info.convert, Some(Converter::Webhook(_)))
    }

    /// Checks the field selector against an object that has been converted to the request's
    /// version.
    pub fn matches_converted(&self, entry: &Entry, object: &Object) -> bool {
        self.matches_fields(entry, Some(object))
    }

    fn matches_fields(&self, entry: &Entry, object: Option<&Object>) -> bool {
        self.fields.matches(|label| match label {
            "metadata.name" => Cow::Borrowed(&*entry.key.name),
            "metadata.namespace" => Cow::Borrowed(&*entry.key.namespace),
            other => {
                Cow::Owned(object.map(|o| field_value(&self.info, o, other)).unwrap_or_default())
            }
        })
    }
}

fn is_key_field(label: &str) -> bool {
    matches!(label, "metadata.name" | "metadata.namespace")
}

/// Returns a 400 if the resource does not support a field label.
fn check_field(info: &ResourceInfo, version: &VersionInfo, label: &str) -> Result<(), Status> {
    let is_supported = match info.strategy {
        Some(strategy) => is_key_field(label) || strategy.field_labels.contains(&label),
        None => {
            label == "metadata.name"
                || (label == "metadata.namespace" && info.namespaced())
                || version.selectable.iter().any(|path| path.trim_start_matches('.') == label)
        }
    };
    match info.strategy {
        _ if is_supported => Ok(()),
        Some(strategy) if strategy.field_labels.is_empty() => Err(Status::bad_request(format!(
            "{label:?} is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
        ))),
        _ => Err(Status::bad_request(format!("field label not supported: {label}"))),
    }
}

fn field_value(info: &ResourceInfo, object: &Object, label: &str) -> String {
    if let Some(strategy) = info.strategy {
        return (strategy.field_value)(object, label);
    }
    // A selectable field of a CRD is a plain path to a scalar (apiextensions' validation).
    let path: Vec<&str> = label.split('.').collect();
    match object.at(&path) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(s)) => s.clone(),
        Some(other) => other.to_string(),
    }
}

//! The patch verb: JSON patch, merge patch and strategic merge patch. Server-side apply is in
//! [`apply`].
//!
//! Strategic merge patch works on built-ins and on custom resources in Kubernetes' own groups, such
//! as Deployments. For these custom resources, kcp replaces lists of type `map` and so loses the
//! items that the patch omits. We merge such lists by key, as clients that computed the patch from
//! the built-in type expect.
//!
//! Sources: apiserver's `endpoints/handlers/patch.go`, kcp's
//! `apiextensions-apiserver/pkg/apiserver/customresource_handler.go`.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use fp_object::field::FieldError;
use fp_object::patch::{self, PatchedObject};
use fp_object::status::{Details, Reason, Status};
use fp_object::{Object, Value, json};
use fp_schema::{ResourceInfo, VersionInfo};

use super::apply;
use super::fields::Author;
use super::steps::WriteContext;
use super::update::{self, Updater};
use crate::request::body::{self, ExpectedType};
use crate::request::options::{FieldValidation, WriteKind, WriteOptions};
use crate::request::{Media, Request};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;

#[derive(Clone, Copy)]
pub enum PatchType {
    Json,
    Merge,
    Strategic,
}

impl PatchType {
    /// Determines the patch type from the body's media type. Call this before parsing the options,
    /// whose rules depend on it.
    pub fn from_media(resolved: ResolvedRequest<'_>, media: Option<Media>) -> Result<Self, Status> {
        let strategic =
            resolved.info.proto.is_some() || is_kubernetes_group(&resolved.info.gr.group);
        match media {
            Some(Media::JsonPatch) => Ok(Self::Json),
            Some(Media::MergePatch) => Ok(Self::Merge),
            Some(Media::StrategicMergePatch) if strategic => Ok(Self::Strategic),
            _ => Err(unsupported(strategic)),
        }
    }
}

/// A patch, which is reapplied to the current object on every attempt.
pub struct Patch {
    patch_type: PatchType,
    body: Bytes,
    fields: FieldValidation,
    info: Arc<ResourceInfo>,
    version: Arc<str>,
}

pub async fn patch(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    if request.media == Some(Media::ApplyPatch) {
        return apply::apply(resolved, request, warnings).await;
    }
    let patch_type = PatchType::from_media(resolved, request.media)?;
    let options = WriteOptions::parse(&request.query, WriteKind::Patch)?;
    let mut patch = Patch::new(resolved, patch_type, request, options.fields);
    let mut write = WriteContext::new(resolved, options.dry_run, warnings)
        .with_author(Author::from_request(request));
    let outcome = update::run(&mut write, &mut patch).await?;
    update::build_response(&write, outcome).await
}

impl Patch {
    pub fn new(
        resolved: ResolvedRequest<'_>,
        patch_type: PatchType,
        request: &Request,
        fields: FieldValidation,
    ) -> Self {
        let version = resolved.version.name.clone();
        Self {
            patch_type,
            body: request.body.clone(),
            fields,
            info: resolved.info.clone(),
            version,
        }
    }

    fn version(&self) -> &VersionInfo {
        self.info.version(&self.version).expect("the version was resolved from this resource")
    }

    /// Applies the patch to an object without a schema, such as a Scale.
    pub fn apply_plain(
        &self,
        current: &Object,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let PatchedObject { object, strict_errors } = self.apply_patch(current)?;
        self.report_strict_errors(&object, strict_errors, warnings)?;
        Ok(object)
    }

    fn apply_patch(&self, current: &Object) -> Result<PatchedObject, Status> {
        let result = match self.patch_type {
            PatchType::Json => patch::json_patch(current.clone(), &self.body),
            PatchType::Merge => patch::merge_patch(current.clone(), &self.body),
            PatchType::Strategic => self.apply_strategic(current.clone()),
        };
        result.map_err(|error| match error {
            patch::Error::Malformed(reason) => Status::bad_request(reason),
            patch::Error::TooManyOperations(_) => Status::too_large(error),
            patch::Error::Rejected(reason) => {
                tracing::debug!(%reason, "cannot apply patch");
                Status::new(422, Reason::Invalid, patch::REJECTED_MESSAGE)
                    .with_details(Details::default())
            }
            // Like Kubernetes, show the patch: the patched object may contain secrets.
            patch::Error::NotObject { detail, .. }
                if matches!(self.patch_type, PatchType::Strategic) =>
            {
                invalid_patch(&String::from_utf8_lossy(&self.body), &detail)
            }
            patch::Error::NotObject { patched, detail } => invalid_patch(&patched, &detail),
        })
    }

    fn apply_strategic(&self, current: Object) -> Result<PatchedObject, patch::Error> {
        if let Some(message) = self.info.proto {
            return patch::strategic_merge_patch(current, &self.body, message);
        }
        let shape = self.version().schema.as_ref().map(|s| s.patch_schema()).unwrap_or_default();
        let meta = &fp_builtin::tables::meta::OBJECT_META;
        patch::strategic_merge_custom(current, &self.body, meta, &shape)
    }

    fn report_strict_errors(
        &self,
        object: &Object,
        strict: Vec<String>,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        match self.fields {
            FieldValidation::Strict if !strict.is_empty() => {
                Err(invalid_patch(&json::to_go_string(object), &json::strict_message(&strict)))
            }
            FieldValidation::Warn => {
                warnings.extend(strict);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Builds the 422 for a patch whose result is invalid.
fn invalid_patch(patched: &str, reason: &str) -> Status {
    Status::invalid("", "", "", &[FieldError::invalid("patch", Value::from(patched), reason)])
}

#[async_trait]
impl Updater for Patch {
    async fn apply(
        &mut self,
        current: Option<&Object>,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let current = current.expect("a patch never creates an object");
        let PatchedObject { mut object, mut strict_errors } = self.apply_patch(current)?;
        let expected = ExpectedType { info: &self.info, version: self.version() };
        body::check_api_version(expected, &object)?;
        match body::normalize(expected, &mut object, self.fields != FieldValidation::Ignore) {
            Ok(unknown) => strict_errors.extend(unknown),
            Err(reason) => return Err(invalid_patch(&json::to_go_string(&object), &reason)),
        }
        self.report_strict_errors(&object, strict_errors, warnings)?;
        Ok(object)
    }
}

/// Returns whether client-go has types for this group. Clients patch such resources as if they were
/// built in.
fn is_kubernetes_group(group: &str) -> bool {
    const WITHOUT_SUFFIX: [&str; 6] = ["", "apps", "autoscaling", "batch", "extensions", "policy"];
    const WITH_SUFFIX: [&str; 16] = [
        "admissionregistration",
        "authentication",
        "authorization",
        "certificates",
        "coordination",
        "discovery",
        "events",
        "flowcontrol.apiserver",
        "internal.apiserver",
        "networking",
        "node",
        "rbac.authorization",
        "resource",
        "scheduling",
        "storage",
        "storagemigration",
    ];
    let short = group.strip_suffix(".k8s.io");
    short.map_or(WITHOUT_SUFFIX.contains(&group), |short| WITH_SUFFIX.contains(&short))
}

fn unsupported(strategic: bool) -> Status {
    let mut accepted = vec!["application/json-patch+json", "application/merge-patch+json"];
    if strategic {
        accepted.push("application/strategic-merge-patch+json");
    }
    accepted.push("application/apply-patch+yaml");
    let accepted = accepted.join(", ");
    Status::unsupported_media_type(format!(
        "the body of the request was in an unknown format - accepted media types include: {accepted}"
    ))
}

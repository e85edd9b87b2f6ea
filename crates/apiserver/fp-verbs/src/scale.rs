//! The scale subresource of custom resources, which maps three field paths to an `autoscaling/v1`
//! Scale.
//!
//! Source: apiextensions' `registry/customresource/{etcd,validator}.go`.

mod fields;

use async_trait::async_trait;
use fp_object::meta::Meta;
use fp_object::status::{Reason, Status};
use fp_object::{Object, Value};
use fp_schema::Scale;
use serde_json::json;

use crate::request::options::{self, WriteKind, WriteOptions};
use crate::request::{Media, Query, Request};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::status::from_registry;
use crate::view::ObjectBody;
use crate::write::apply::ApplyConfig;
use crate::write::fields::{Author, manager};
use crate::write::patch::{self, Patch};
use crate::write::replicas::split_path;
use crate::write::steps::WriteContext;
use crate::write::update::{self, Updater};

const API_VERSION: &str = "autoscaling/v1";

/// Builds an object's Scale. Also returns whether the object's spec has a replica count.
fn build_scale(scale: &Scale, object: &Object) -> Result<(Object, bool), Status> {
    let count = |path: &str| match object.at(&split_path(path)) {
        None => Ok(None),
        Some(v) => v
            .as_i64()
            .map(Some)
            .ok_or_else(|| Status::internal(format_args!("{path} is not an integer"))),
    };
    let replicas = count(&scale.spec_replicas)?;
    let mut status = json!({ "replicas": count(&scale.status_replicas)?.unwrap_or(0) });
    if let Some(selector) =
        scale.label_selector.as_ref().and_then(|path| object.text(&split_path(path)))
    {
        status["selector"] = Value::from(selector);
    }
    let mut metadata = Object::new();
    for field in ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"] {
        if let Some(value) = object.at(&["metadata", field]) {
            metadata.insert(field.into(), value.clone());
        }
    }
    let mut spec = Object::new();
    if let Some(replicas) = replicas.filter(|n| *n != 0) {
        spec.insert("replicas".into(), replicas.into());
    }
    let mut out = Object::new();
    out.insert("apiVersion".into(), API_VERSION.into());
    out.insert("kind".into(), "Scale".into());
    out.insert("metadata".into(), metadata.into());
    out.insert("spec".into(), spec.into());
    out.insert("status".into(), status);
    Ok((out, replicas.is_some()))
}

fn scale_paths<'a>(resolved: &ResolvedRequest<'a>) -> &'a Scale {
    resolved.version.scale.as_ref().expect("`serve` has checked that the scale subresource exists")
}

fn scale_response(object: Object) -> Response {
    Response::Plain { code: 200, object, proto: None }
}

pub async fn get(resolved: ResolvedRequest<'_>, query: &Query) -> Result<Response, Status> {
    let freshness = options::get_freshness(query)?;
    let found = resolved.surface.backend.get(resolved.info, &resolved.key(), freshness).await;
    let entry = found
        .map_err(|e| from_registry(&e, resolved.subject()))?
        .ok_or_else(|| Status::not_found(resolved.subject()))?;
    let paths = scale_paths(&resolved);
    let (scale, has_replicas) = build_scale(paths, &resolved.object(&entry).await?)?;
    if !has_replicas {
        let path = &paths.spec_replicas;
        return Err(Status::internal(format_args!(
            "the spec replicas field {path:?} does not exist"
        )));
    }
    Ok(scale_response(scale))
}

/// The requested change to the Scale, which is then copied to the object.
enum ScaleInput {
    Replace(Object),
    Patch(Patch),
    Apply(ApplyConfig),
}

struct ScaleUpdater<'a> {
    resolved: ResolvedRequest<'a>,
    input: ScaleInput,
    /// The field manager. An apply uses the manager in its configuration instead.
    manager: String,
}

#[async_trait]
impl Updater for ScaleUpdater<'_> {
    async fn apply(
        &mut self,
        current: Option<&Object>,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let current = current.expect("scaling never creates an object");
        let paths = scale_paths(&self.resolved);
        let (mut old, replicas_found) = build_scale(paths, current)?;
        fields::copy_to_scale(&self.resolved, current, &mut old);
        let mut scale = match &self.input {
            ScaleInput::Replace(scale) => scale.clone(),
            ScaleInput::Patch(patch) => patch.apply_plain(&old, warnings)?,
            ScaleInput::Apply(config) => {
                let scale = fields::apply(&old, &config.object, &config.manager, config.force)?;
                config.report_duplicates(warnings)?;
                scale
            }
        };
        if !matches!(self.input, ScaleInput::Apply(_)) {
            fields::record_update(&old, &mut scale, &self.manager);
        }
        check_kind(&scale)?;
        update::check_name(&scale, self.resolved.name)?;
        let path = &paths.spec_replicas;
        let replicas = match scale.at(&["spec", "replicas"]) {
            None if !replicas_found && matches!(self.input, ScaleInput::Patch(_)) => {
                return Err(Status::bad_request(format!(
                    "the spec replicas field {path:?} cannot be empty"
                )));
            }
            None => 0,
            Some(value) => value.as_i64().filter(|n| i32::try_from(*n).is_ok()).ok_or_else(|| {
                Status::bad_request(format!(
                    "Scale in version \"v1\" cannot be handled as a Scale: json: cannot unmarshal {value} into Go \
                     struct field ScaleSpec.spec.replicas of type int32"
                ))
            })?,
        };
        let mut object = current.clone();
        fields::copy_to_parent(&self.resolved, &scale, &mut object);
        let keys = split_path(path);
        let (last, parent) = keys.split_last().expect("a path has a segment");
        object.map_mut(parent).insert((*last).into(), replicas.into());
        let revision = scale.resource_version();
        if !revision.is_empty() {
            object.set_meta("resourceVersion", revision);
        }
        let uid = scale.uid();
        if !uid.is_empty() {
            object.set_meta("uid", uid);
        }
        Ok(object)
    }
}

fn check_kind(scale: &Object) -> Result<(), Status> {
    let (kind, api_version) = (scale.kind(), scale.api_version());
    if !matches!(kind, "" | "Scale") || !matches!(api_version, "" | API_VERSION) {
        return Err(Status::bad_request(format!(
            "{kind} in version {api_version:?} cannot be handled as a Scale: no kind {kind:?} is registered"
        )));
    }
    Ok(())
}

pub async fn update(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = WriteOptions::parse(&request.query, WriteKind::Update)?;
    let body = crate::request::body::read_plain(request.media, &request.body, "Scale")?;
    run(resolved, options, ScaleInput::Replace(body), request, warnings).await
}

pub async fn patch(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    if request.media == Some(Media::ApplyPatch) {
        let options = WriteOptions::parse(&request.query, WriteKind::Apply)?;
        let config = ApplyConfig::parse(request, options)?;
        return run(resolved, options, ScaleInput::Apply(config), request, warnings).await;
    }
    let kind = patch::PatchType::from_media(resolved, request.media)?;
    let options = WriteOptions::parse(&request.query, WriteKind::Patch)?;
    let patch = Patch::new(resolved, kind, request, options.fields);
    run(resolved, options, ScaleInput::Patch(patch), request, warnings).await
}

async fn run(
    resolved: ResolvedRequest<'_>,
    options: WriteOptions,
    input: ScaleInput,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let manager = manager(request);
    let mut write =
        WriteContext::new(resolved, options.dry_run, warnings).with_author(Author::Applied);
    let mut change = ScaleUpdater { resolved, input, manager };
    let outcome = update::run(&mut write, &mut change).await?;
    let object = match write.view(outcome.object).await?.body {
        ObjectBody::Entry(entry) => entry.object(),
        ObjectBody::Object(object) => std::sync::Arc::unwrap_or_clone(object),
    };
    let (scale, _) = build_scale(scale_paths(&resolved), &object)
        .map_err(|s| Status::new(400, Reason::BadRequest, s.message))?;
    Ok(scale_response(scale))
}

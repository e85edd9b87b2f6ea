//! The delete and deletecollection verbs.
//!
//! Sources: apiserver's `registry/generic/registry/store.go` (Delete), Kubernetes'
//! `registry/core/namespace/storage`.

use std::sync::Arc;

use fp_admission::Operation;
use fp_go::time;
use fp_informer::{Entry, ObjectKey};
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::{Reason, Status};
use fp_object::{Object, Value, json as text};
use fp_registry::{Error, Freshness};
use fp_schema::ResourceInfo;
use futures_util::future::join_all;
use serde_json::json;

use super::namespace::{has_spec_finalizers, is_namespace};
use super::retry::{Attempt, RetryLoop};
use super::steps::{ResultObject, WriteContext};
use super::{crd, metadata};
use crate::limits::memory::OBJECT_FACTOR;
use crate::read::list::{self, ItemSource, List};
use crate::read::projection::Projection;
use crate::read::select::Selection;
use crate::request::options::{DeleteOptions, ListOptions, Propagation};
use crate::request::{Media, Request, body};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::status::{IGNORE_READ_ERRORS, from_registry};
use crate::view::{ObjectBody, ObjectView};

/// The maximum number of concurrent deletes in a deletecollection. Concurrent deletes share store
/// commits.
const CONCURRENT_DELETES_MAX: usize = 64;
/// The maximum combined JSON size of the objects that are deleted concurrently.
const CONCURRENT_BYTES_MAX: usize = 4 << 20;
/// The garbage collector's finalizers. A delete with a propagation policy leaves at most one of
/// them.
const COLLECTOR_FINALIZERS: [&str; 2] = ["orphan", "foregroundDeletion"];

/// The resources for which a delete returns the object instead of a Status (`ReturnDeletedObject`).
const RETURNS_OBJECT: [&str; 3] = ["namespaces", "resourcequotas", "serviceaccounts"];

/// The result of a successful delete.
pub enum DeleteOutcome {
    /// The object was removed. Holds its last state.
    Removed(Arc<Entry>),
    /// The object still exists and is waiting for its finalizers.
    Terminating(ResultObject),
}

impl DeleteOutcome {
    /// Returns the object if it still exists.
    pub fn into_remaining(self) -> Option<Object> {
        match self {
            Self::Removed(_) => None,
            Self::Terminating(ResultObject::Entry(entry)) => Some(entry.object()),
            Self::Terminating(ResultObject::Object(object)) => Some(object),
        }
    }
}

pub async fn delete(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = parse_options(request)?;
    if options.ignore_read_errors {
        return delete_unreadable(resolved).await;
    }
    let mut write = WriteContext::new(resolved, options.dry_run, warnings);
    match run(&mut write, &options).await? {
        DeleteOutcome::Terminating(ResultObject::Entry(entry)) => {
            match write.view(ResultObject::Entry(entry.clone())).await {
                Ok(view) => Ok(Response::Object { code: 200, view }),
                // The delete has succeeded, even if the webhook cannot convert the object for the
                // response.
                Err(_) => Ok(deleted_response(resolved.info, &entry)),
            }
        }
        DeleteOutcome::Terminating(stored) => {
            let view = write.view(stored).await?;
            Ok(Response::Object { code: 200, view })
        }
        DeleteOutcome::Removed(entry) if returns_object(resolved.info) => {
            let view = resolved.view(entry).await?;
            Ok(Response::Object { code: 200, view })
        }
        DeleteOutcome::Removed(entry) => Ok(deleted_response(resolved.info, &entry)),
    }
}

/// Deletes an object that cannot be decoded. This bypasses finalizers, owners and admission, so it
/// requires a separate permission (apiserver's `corrupt_obj_deleter.go`).
async fn delete_unreadable(resolved: ResolvedRequest<'_>) -> Result<Response, Status> {
    let (subject, backend) = (resolved.subject(), &resolved.surface.backend);
    check_unsafe_delete(resolved).await?;
    match backend.get(resolved.info, &resolved.key(), Freshness::Newest).await {
        Ok(None) => return Err(Status::not_found(subject)),
        Err(Error::Unreadable { .. }) => {}
        Err(error) => return Err(from_registry(&error, subject)),
        Ok(Some(_)) => {
            let reason = "is exclusively used to delete corrupt object(s), try again by removing this option";
            let errors = [FieldError::invalid(IGNORE_READ_ERRORS, true, reason)];
            let gr = &resolved.info.gr;
            return Err(Status::invalid(&gr.group, &gr.resource, resolved.name, &errors));
        }
    }
    let removed = backend.delete_unreadable(resolved.info, &resolved.key()).await;
    removed.map_err(|e| from_registry(&e, subject))?;
    tracing::warn!(resource = %resolved.info.gr, cluster = %resolved.cluster(), name = resolved.name, user = %resolved.user.name, "deleted an object that could not be read");
    Ok(success_response(resolved.info, resolved.name, ""))
}

fn returns_object(info: &ResourceInfo) -> bool {
    info.gr.group.is_empty() && RETURNS_OBJECT.contains(&&*info.gr.resource)
}

fn deleted_response(info: &ResourceInfo, entry: &Entry) -> Response {
    let uid = text::scan_meta(&entry.json).map(|m| m.uid).unwrap_or_default();
    success_response(info, &entry.key.name, &uid)
}

fn success_response(info: &ResourceInfo, name: &str, uid: &str) -> Response {
    let mut details = json!({ "name": name, "kind": &*info.gr.resource });
    if !uid.is_empty() {
        details["uid"] = uid.into();
    }
    if !info.gr.group.is_empty() {
        details["group"] = Value::from(&*info.gr.group);
    }
    let members = [
        ("kind", json!("Status")),
        ("apiVersion", json!("v1")),
        ("metadata", json!({})),
        ("status", json!("Success")),
        ("details", details),
    ];
    let status = Object::from_iter(members.map(|(name, value)| (name.to_owned(), value)));
    Response::Success { code: 200, status }
}

/// Parses the delete options from the body, or from the query if the body is empty.
fn parse_options(request: &Request) -> Result<DeleteOptions, Status> {
    if request.body.is_empty() {
        return DeleteOptions::from_query(&request.query);
    }
    let object = match request.media {
        None | Some(Media::Json) => {
            text::decode(&request.body).map_err(|e| Status::bad_request(e.to_string()))?.object
        }
        Some(Media::Yaml) => {
            fp_object::yaml::decode(&request.body)
                .map_err(|e| Status::bad_request(e.to_string()))?
                .object
        }
        Some(Media::Protobuf) => body::delete_options(&request.body)?,
        Some(_) => {
            return Err(Status::unsupported_media_type(
                "the body of the request was in an unknown format - accepted media types include: application/json, \
                 application/yaml, application/vnd.kubernetes.protobuf",
            ));
        }
    };
    DeleteOptions::from_object(&object)
}

/// Deletes the object or marks it for deletion.
pub async fn run(
    write: &mut WriteContext<'_>,
    options: &DeleteOptions,
) -> Result<DeleteOutcome, Status> {
    let resolved = write.resolved;
    // Namespaces and CRDs are deleted in stages. Pin the first uid that we see, so that a retry
    // cannot delete a recreated object.
    let pins_uid = is_namespace(resolved.info) || crd::is_crd(resolved.info);
    let mut uid = options.uid.clone();
    let mut retry = RetryLoop::begin(resolved).await?;
    if pins_uid {
        retry.refresh().await?;
    }
    loop {
        let outcome = match retry.entry.clone() {
            None => Err(Status::not_found(resolved.subject())),
            Some(entry) => attempt(write, options, pins_uid, &mut uid, entry).await,
        };
        if let Some(result) = retry.handle_outcome(outcome).await {
            return result;
        }
    }
}

fn check_preconditions(
    write: &WriteContext<'_>,
    uid: Option<&str>,
    revision: Option<&str>,
    old: &Object,
) -> Result<(), Status> {
    // Kubernetes names the kind here, not the resource.
    let info = write.resolved.info;
    let subject = fp_object::status::StatusSubject {
        group: &info.gr.group,
        resource: &info.kind,
        name: write.resolved.name,
    };
    if let Some(requested) = uid.filter(|requested| *requested != old.uid()) {
        let actual = old.uid();
        let reason = format!(
            "the UID in the precondition ({requested}) does not match the UID in record ({actual}). The object might have \
             been deleted and then recreated"
        );
        return Err(Status::conflict(subject, reason));
    }
    if let Some(requested) = revision.filter(|requested| *requested != old.resource_version()) {
        let actual = old.resource_version();
        let reason = format!(
            "the ResourceVersion in the precondition ({requested}) does not match the ResourceVersion in record ({actual}). \
             The object might have been modified"
        );
        return Err(Status::conflict(subject, reason));
    }
    Ok(())
}

async fn attempt(
    write: &mut WriteContext<'_>,
    options: &DeleteOptions,
    pins_uid: bool,
    uid: &mut Option<String>,
    entry: Arc<Entry>,
) -> Result<Attempt<DeleteOutcome>, Status> {
    let resolved = write.resolved;
    let old = &metadata::read(resolved, &entry).await?;
    check_preconditions(write, uid.as_deref(), options.resource_version.as_deref(), old)?;
    if pins_uid {
        uid.get_or_insert_with(|| old.uid().to_owned());
    }
    let surface = resolved.surface;
    let attributes = write.attributes(Operation::Delete, resolved.name, Some(old));
    surface.admission.validate(&attributes, None).await?;
    if is_namespace(resolved.info) && old.is_deleting() && has_spec_finalizers(old) {
        return Ok(Attempt::NotWritten(DeleteOutcome::Terminating(ResultObject::Entry(entry))));
    }
    let (key, revision) = (resolved.key(), entry.revision);
    let written = match mark_for_deletion(resolved.info, options, old) {
        None if write.dry_run => return Ok(Attempt::NotWritten(DeleteOutcome::Removed(entry))),
        None => surface
            .backend
            .delete(resolved.info, &key, revision, write.guards)
            .await
            .map(DeleteOutcome::Removed),
        Some(marked) if marked == *old => {
            return Ok(Attempt::NotWritten(DeleteOutcome::Terminating(ResultObject::Entry(entry))));
        }
        Some(marked) if write.dry_run => {
            return Ok(Attempt::NotWritten(DeleteOutcome::Terminating(ResultObject::Object(
                marked,
            ))));
        }
        Some(marked) => {
            let marked = metadata::to_storage(write, marked).await?;
            let updated =
                surface.backend.update(resolved.info, &key, revision, &marked, write.guards).await;
            updated.map(|entry| DeleteOutcome::Terminating(ResultObject::Entry(entry)))
        }
    };
    match written {
        Ok(outcome) => Ok(Attempt::Written(outcome)),
        Err(Error::Conflict(current)) => Ok(Attempt::Conflict(current)),
        Err(error) => Err(from_registry(&error, resolved.subject())),
    }
}

/// Returns false for events, which cannot have dependents
/// (`eventStrategy.DefaultGarbageCollectionPolicy`).
fn supports_garbage_collection(info: &ResourceInfo) -> bool {
    !(matches!(&*info.gr.group, "" | "events.k8s.io") && &*info.gr.resource == "events")
}

/// Returns the object marked for deletion, or `None` if it can be removed immediately.
fn mark_for_deletion(info: &ResourceInfo, options: &DeleteOptions, old: &Object) -> Option<Object> {
    let mut object = old.clone();
    if let Some(propagation) = options.propagation.filter(|_| supports_garbage_collection(info)) {
        let finalizer = match propagation {
            Propagation::Background => None,
            Propagation::Foreground => Some("foregroundDeletion"),
            Propagation::Orphan => Some("orphan"),
        };
        let finalizers =
            object.finalizers().into_iter().filter(|f| !COLLECTOR_FINALIZERS.contains(f));
        let finalizers: Vec<Value> = finalizers.chain(finalizer).map(Value::from).collect();
        if finalizers.is_empty() {
            object.remove_at(&["metadata", "finalizers"]);
        } else {
            object.set_meta("finalizers", finalizers);
        }
    }
    if !old.is_deleting() && is_namespace(info) {
        object.set_meta("deletionTimestamp", time::now());
        object.map_mut(&["status"]).insert("phase".into(), "Terminating".into());
        return Some(object);
    }
    if !old.is_deleting() && crd::is_crd(info) {
        crd::mark_deleted(&mut object);
        return Some(object);
    }
    if object.finalizers().is_empty() {
        return None;
    }
    if !old.is_deleting() {
        object.set_meta("deletionTimestamp", time::now());
        if old.generation() > 0 {
            object.set_meta("generation", old.generation() + 1);
        }
    }
    object.set_meta("deletionGracePeriodSeconds", 0);
    Some(object)
}

fn key_of(resolved: ResolvedRequest<'_>, view: &ObjectView) -> ObjectKey {
    match &view.body {
        ObjectBody::Entry(entry) => entry.key.clone(),
        ObjectBody::Object(object) => {
            fp_registry::key(resolved.cluster(), object.namespace(), object.name())
        }
    }
}

/// Deletes the selected objects and returns them as a list. On an error, finishes the current batch
/// of deletes and stops.
pub async fn collection(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let list_options = ListOptions::parse(&request.query, false)?;
    let selection = Selection::parse(
        resolved.info,
        resolved.version,
        list_options.labels,
        list_options.fields,
    )?;
    let options = parse_options(request)?;
    if options.ignore_read_errors {
        let reason = "is not allowed with DELETECOLLECTION, try again after removing the option";
        return Err(Status::bad_request(format!("{IGNORE_READ_ERRORS} {reason}")));
    }
    let (page, meta) = list::read_page(resolved, &list_options, &selection).await?;
    let projection = Projection::new(resolved, selection);
    let sizes = page.entries.iter().map(|entry| entry.bytes());
    let (largest, total) = (sizes.clone().max().unwrap_or(1), sizes.sum::<usize>());
    let concurrency = (CONCURRENT_BYTES_MAX / largest).clamp(1, CONCURRENT_DELETES_MAX);
    // Concurrent deletes share the request's memory reservation, so reserve enough for all of them.
    let in_memory =
        if projection.selection.needs_webhook() { total } else { total.min(largest * concurrency) };
    resolved.reserve(OBJECT_FACTOR * in_memory).await?;
    let (source, keys): (_, Vec<ObjectKey>) = if projection.selection.needs_webhook() {
        let views = projection.select_views(page.entries).await?;
        let keys = views.iter().map(|view| key_of(resolved, view)).collect();
        (ItemSource::Ready(Arc::new(views)), keys)
    } else {
        let keys = page.entries.iter().map(|entry| entry.key.clone()).collect();
        (ItemSource::Stored(Arc::new(projection), Arc::new(page.entries)), keys)
    };
    for batch in keys.chunks(concurrency) {
        let deletes = batch.iter().map(|key| delete_item(resolved, &options, key));
        for outcome in join_all(deletes).await {
            warnings.extend(outcome?);
        }
    }
    Ok(Response::List(List::new(resolved, page.revision, meta, source)))
}

/// Deletes one object of a collection if it still exists. Returns the warnings.
async fn delete_item(
    resolved: ResolvedRequest<'_>,
    options: &DeleteOptions,
    key: &ObjectKey,
) -> Result<Vec<String>, Status> {
    let mut warnings = Vec::new();
    let item = ResolvedRequest { namespace: &key.namespace, name: &key.name, ..resolved };
    match run(&mut WriteContext::new(item, options.dry_run, &mut warnings), options).await {
        Err(status) if status.reason != Reason::NotFound => Err(status),
        _ => Ok(warnings),
    }
}

/// Checks that the caller may delete an unreadable object (apiserver's
/// `plugin/policy/unsafedelete`).
async fn check_unsafe_delete(resolved: ResolvedRequest<'_>) -> Result<(), Status> {
    const VERB: &str = "unsafe-delete-ignore-read-errors";
    let gr = &resolved.info.gr;
    let attributes = fp_auth::Attributes {
        namespace: resolved.namespace,
        name: resolved.name,
        ..fp_auth::Attributes::for_resource(
            resolved.user,
            Some(resolved.scope),
            VERB,
            [&gr.group, &resolved.version.name, &gr.resource],
        )
    };
    let verdict = resolved.surface.authorizer.authorize(&attributes).await;
    if verdict.allowed() {
        return Ok(());
    }
    let reason = format!("not permitted to do {VERB:?}, reason: {}", verdict.reason);
    Err(Status::forbidden(resolved.subject(), reason))
}

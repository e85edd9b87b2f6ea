//! The create verb.

use fp_admission::Operation;
use fp_base::Revision;
use fp_go::time;
use fp_informer::ObjectKey;
use fp_object::meta::Meta;
use fp_object::status::{Reason, Status};
use fp_object::{Object, Value, names, uid};
use fp_registry::{Error, Freshness};

use super::crd;
use super::fields::{self, Author};
use super::steps::{ResultObject, WriteContext, dedup_owners, wipe_server_fields};
use crate::request::Request;
use crate::request::body::{self, ExpectedType};
use crate::request::options::{WriteKind, WriteOptions};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::status::{from_registry, unreadable_message};

/// The maximum number of attempts to generate an unused name (`maxNameGenerationCreateAttempts`).
const GENERATE_TRIES_MAX: usize = 8;
const UNDO_TRIES_MAX: usize = 8;

pub async fn create(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = WriteOptions::parse(&request.query, WriteKind::Create)?;
    let mut write = WriteContext::new(resolved, options.dry_run, warnings)
        .with_author(Author::from_request(request));
    let expected = ExpectedType { info: resolved.info, version: resolved.version };
    let object =
        body::decode(expected, request.media, &request.body, options.fields, write.warnings)?;
    let stored = run(&mut write, object).await?;
    Ok(Response::Object { code: 201, view: write.view(stored).await? })
}

/// Creates an object, which must be in the request's API version.
pub async fn run(write: &mut WriteContext<'_>, object: Object) -> Result<ResultObject, Status> {
    let object = mutate(write, object).await?;
    let needs_generated_name = object.name().is_empty()
        && object.text(&["metadata", "generateName"]).is_some_and(|base| !base.is_empty());
    if !needs_generated_name {
        return store(write, object).await;
    }
    for _ in 1..GENERATE_TRIES_MAX {
        match store(write, with_generated_name(object.clone())).await {
            Err(status) if status.reason == Reason::AlreadyExists => {}
            result => return result,
        }
    }
    store(write, with_generated_name(object)).await.map_err(|mut status| {
        if status.reason == Reason::AlreadyExists {
            status
                .message
                .push_str(", the server was not able to generate a unique name for the object");
        }
        status
    })
}

/// Runs the steps before name generation: clears server-managed fields and runs mutating admission.
async fn mutate(write: &mut WriteContext<'_>, mut object: Object) -> Result<Object, Status> {
    let info = write.resolved.info;
    if let Some(feature) = info.strategy.and_then(|s| s.unimplemented_feature) {
        return Err(Status::not_implemented(feature));
    }
    if !object.get("metadata").is_some_and(Value::is_object) {
        object.insert("metadata".into(), Object::new().into());
    }
    wipe_server_fields(&mut object);
    write.ensure_namespace(&mut object)?;
    if info.terminating {
        let reason = "create not allowed while custom resource definition is terminating";
        return Err(Status::forbidden(write.subject(object.name()), reason));
    }
    dedup_owners(&mut object, write.warnings);
    fields::record_update(write.resolved, &write.author, None, &mut object).await;
    let name = object.name().to_owned();
    let attributes = write.attributes(Operation::Create, &name, None);
    write.resolved.surface.admission.mutate(&attributes, &mut object).await?;
    dedup_owners(&mut object, write.warnings);
    Ok(object)
}

/// Sets the object's name based on its `generateName`.
fn with_generated_name(mut object: Object) -> Object {
    let name = names::generate(object.text(&["metadata", "generateName"]).unwrap_or(""));
    object.set_meta("name", name);
    object
}

/// Runs the steps after name generation: sets the uid and timestamp, validates the object, and runs
/// validating admission.
async fn prepare_and_validate(
    write: &mut WriteContext<'_>,
    mut object: Object,
) -> Result<Object, Status> {
    object.set_meta("creationTimestamp", time::now());
    object.set_meta("uid", uid::new());
    write.prepare_create(&mut object);
    let validation = crd::validate_on_pool(write.resolved, &mut object, None).await?;
    let errors = write.validate_create(&object, validation.errors);
    write.check_errors(&object, object.name(), &errors)?;
    write.add_warnings(&object, None, validation.warnings);
    if !matches!(object.resource_version(), "" | "0") {
        return Err(Status::bad_request(
            "resourceVersion should not be set on objects to be created",
        ));
    }
    object.remove_at(&["metadata", "resourceVersion"]);
    let attributes = write.attributes(Operation::Create, object.name(), None);
    write.resolved.surface.admission.validate(&attributes, Some(&object)).await?;
    Ok(object)
}

async fn store(write: &mut WriteContext<'_>, object: Object) -> Result<ResultObject, Status> {
    let object = prepare_and_validate(write, object).await?;
    let backend = &write.resolved.surface.backend;
    let name = object.name().to_owned();
    let (info, key) = (write.resolved.info, write.key(&name));
    if write.dry_run {
        let existing = backend.get(info, &key, Freshness::Newest).await;
        return match existing.map_err(|e| from_registry(&e, write.subject(&name)))? {
            Some(existing) => Err(already_exists_error(write, &name, existing.deleting)),
            None => Ok(ResultObject::Object(object)),
        };
    }
    let mut object = write.to_storage(object).await?;
    let cluster = write.resolved.cluster();
    let accepts = || write.resolved.surface.directory.allows_create(cluster, &info.gr);
    let workspace_deleting_error = || {
        let reason = format!("the workspace {cluster} is being deleted");
        Err(Status::forbidden(write.subject(&name), reason))
    };
    if !accepts() {
        return workspace_deleting_error();
    }
    let mut stored = backend.create(info, &key, &object, write.guards).await;
    if matches!(stored, Err(Error::TooLarge { .. })) && write.drop_managed_fields(&mut object) {
        stored = backend.create(info, &key, &object, write.guards).await;
    }
    match stored {
        // Another server has started deleting the workspace. This second check is reliable, because
        // the informer has now caught up with our write.
        Ok(entry) if !accepts() => {
            let undone = undo(write, &key, entry.revision).await;
            undone.map_err(|error| from_registry(&error, write.subject(&name)))?;
            workspace_deleting_error()
        }
        Ok(entry) => Ok(ResultObject::Entry(entry)),
        Err(Error::Exists) => {
            let existing = backend.get(info, &key, Freshness::Any).await;
            let deleting = matches!(&existing, Ok(Some(entry)) if entry.deleting);
            let mut status = already_exists_error(write, &name, deleting);
            if let Err(error @ Error::Unreadable { .. }) = existing {
                status.message = format!("{}: {}", status.message, unreadable_message(&error));
            }
            Err(status)
        }
        Err(error) => Err(from_registry(&error, write.subject(&name))),
    }
}

/// Removes an object that should not have been created. A controller may have changed it already.
async fn undo(write: &WriteContext<'_>, key: &ObjectKey, created: Revision) -> Result<(), Error> {
    let (backend, mut revision) = (&write.resolved.surface.backend, created);
    for _ in 0..UNDO_TRIES_MAX {
        match backend.delete(write.resolved.info, key, revision, write.guards).await {
            Err(Error::Conflict(Some(newer))) => revision = newer.revision,
            Ok(_) | Err(Error::Conflict(None) | Error::NotFound) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
    Err(Error::Conflict(None))
}

fn already_exists_error(write: &WriteContext<'_>, name: &str, deleting: bool) -> Status {
    let mut status = Status::already_exists(write.subject(name));
    if deleting {
        status.message = format!("object is being deleted: {}", status.message);
    }
    status
}

//! The update verb, and the pipeline that it shares with patch.
//!
//! Sources: apiserver's `registry/generic/registry/store.go` (Update), `registry/rest/update.go`,
//! `endpoints/handlers/{update,patch}.go`.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::Operation;
use fp_auth::Attributes as AuthzAttributes;
use fp_base::well_known::CLUSTER;
use fp_informer::Entry;
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};
use fp_object::{Object, Value};
use fp_registry::{Error, Freshness};
use fp_schema::Subresource;

use super::fields::{self, Author};
use super::namespace::{has_spec_finalizers, is_namespace};
use super::retry::{Attempt, RetryLoop};
use super::steps::{ResultObject, WriteContext, dedup_owners};
use super::{crd, create};
use crate::request::Request;
use crate::request::body::{self, ExpectedType};
use crate::request::options::{WriteKind, WriteOptions};
use crate::resolved_request::ResolvedRequest;
use crate::response::Response;
use crate::status::{OPTIMISTIC_LOCK, from_registry};
use crate::{authorize, view};

/// Computes the new object from the current one.
#[async_trait]
pub trait Updater: Send + Sync {
    /// Returns the resourceVersion that the current object must have, if the request specified one.
    fn expected_revision(&self) -> Option<&str> {
        None
    }
    /// Returns the new object. `current` is `None` if the object does not exist. Called once per
    /// attempt.
    async fn apply(
        &mut self,
        current: Option<&Object>,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status>;
    /// Returns whether this update can create a missing object, provided that the resource allows
    /// it.
    fn may_create(&self) -> bool {
        false
    }
}

/// Replaces the object with the body of a PUT.
pub struct Replace {
    object: Object,
    expected_revision: Option<String>,
}

impl Replace {
    pub fn new(object: Object) -> Self {
        let expected_revision = match object.resource_version() {
            "" | "0" => None,
            revision => Some(revision.to_owned()),
        };
        Self { object, expected_revision }
    }
}

#[async_trait]
impl Updater for Replace {
    fn expected_revision(&self) -> Option<&str> {
        self.expected_revision.as_deref()
    }

    async fn apply(&mut self, _: Option<&Object>, _: &mut Vec<String>) -> Result<Object, Status> {
        // With an expected revision, a retry cannot succeed, so the body does not need to be
        // cloned. If the object was deleted in between, the retry gets an empty object and fails
        // validation.
        Ok(match self.expected_revision {
            Some(_) => std::mem::take(&mut self.object),
            None => self.object.clone(),
        })
    }

    fn may_create(&self) -> bool {
        true
    }
}

/// The result of a successful update.
pub struct UpdateOutcome {
    pub object: ResultObject,
    pub created: bool,
}

pub async fn update(
    resolved: ResolvedRequest<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = WriteOptions::parse(&request.query, WriteKind::Update)?;
    let mut write = WriteContext::new(resolved, options.dry_run, warnings)
        .with_author(Author::from_request(request));
    let expected = ExpectedType { info: resolved.info, version: resolved.version };
    let mut object =
        body::decode(expected, request.media, &request.body, options.fields, write.warnings)?;
    write.ensure_namespace(&mut object)?;
    check_name(&object, resolved.name)?;
    dedup_owners(&mut object, write.warnings);
    let outcome = run(&mut write, &mut Replace::new(object)).await?;
    build_response(&write, outcome).await
}

pub async fn build_response(
    write: &WriteContext<'_>,
    outcome: UpdateOutcome,
) -> Result<Response, Status> {
    let code = if outcome.created { 201 } else { 200 };
    Ok(Response::Object { code, view: write.view(outcome.object).await? })
}

pub fn check_name(object: &Object, name: &str) -> Result<(), Status> {
    let got = object.name();
    if got == name {
        return Ok(());
    }
    if got.is_empty() {
        return Err(Status::bad_request(format!(
            "the name of the object ({name} based on URL) was undeterminable: name must be provided"
        )));
    }
    Err(Status::bad_request(format!(
        "the name of the object ({got}) does not match the name on the URL ({name})"
    )))
}

/// Updates the object, retrying on conflicts.
pub async fn run(
    write: &mut WriteContext<'_>,
    updater: &mut dyn Updater,
) -> Result<UpdateOutcome, Status> {
    let n_warnings = write.warnings.len();
    let mut retry = RetryLoop::begin(write.resolved).await?;
    loop {
        write.warnings.truncate(n_warnings);
        let outcome = match retry.entry.clone() {
            Some(entry) => update_existing(write, updater, entry).await,
            None => create_on_update(write, updater).await,
        };
        if let Some(result) = retry.handle_outcome(outcome).await {
            return result;
        }
    }
}

async fn create_on_update(
    write: &mut WriteContext<'_>,
    updater: &mut dyn Updater,
) -> Result<Attempt<UpdateOutcome>, Status> {
    let resolved = write.resolved;
    let is_apply = matches!(write.author, Author::Applied) && resolved.sub == Subresource::Main;
    if !updater.may_create() || !(is_apply || write.allows_create_on_update()) {
        return Err(Status::not_found(resolved.subject()));
    }
    let mut object = updater.apply(None, write.warnings).await?;
    if !object.uid().is_empty() {
        let reason = format!(
            "Precondition failed: UID in precondition: {}, UID in object meta: ",
            object.uid()
        );
        return Err(Status::conflict(resolved.subject(), reason));
    }
    let attributes = AuthzAttributes {
        user: resolved.authorized_user,
        cluster: Some(resolved.scope),
        verb: "create",
        group: &resolved.info.gr.group,
        version: &resolved.version.name,
        resource: &resolved.info.gr.resource,
        subresource: "",
        namespace: resolved.namespace,
        name: resolved.name,
        path: None,
        deep: false,
    };
    let verdict = resolved.surface.authorize(&attributes).await;
    if !verdict.allowed() {
        return Err(authorize::forbidden(&attributes, &verdict));
    }
    object.remove_at(&["metadata", "resourceVersion"]);
    match create::run(write, object).await {
        Ok(stored) => Ok(Attempt::Written(UpdateOutcome { object: stored, created: true })),
        Err(status) if status.reason == fp_object::status::Reason::AlreadyExists => {
            let found = resolved
                .surface
                .backend
                .get(resolved.info, &resolved.key(), Freshness::Newest)
                .await;
            match found.map_err(|e| from_registry(&e, resolved.subject()))? {
                // A virtual workspace hides the object, so a retry would fail in the same way.
                None if resolved.surface.resolver.is_virtual() => Err(status),
                found => Ok(Attempt::Conflict(found)),
            }
        }
        Err(status) => Err(status),
    }
}

async fn update_existing(
    write: &mut WriteContext<'_>,
    updater: &mut dyn Updater,
    entry: Arc<Entry>,
) -> Result<Attempt<UpdateOutcome>, Status> {
    let resolved = write.resolved;
    let revision = entry.revision.to_string();
    if updater.expected_revision().is_some_and(|expected| expected != revision) {
        return Err(revision_error(resolved, updater.expected_revision().unwrap_or("")));
    }
    let old = resolved.object(&entry).await?;
    let mut object = updater.apply(Some(&old), write.warnings).await?;
    write.ensure_namespace(&mut object)?;
    check_name(&object, resolved.name)?;
    check_uid(resolved.subject(), &object, &old)?;
    keep_server_fields(&mut object, &old);
    fields::record_update(resolved, &write.author, Some(&old), &mut object).await;

    let surface = resolved.surface;
    {
        let attributes = write.attributes(Operation::Update, resolved.name, Some(&old));
        surface.admission.mutate(&attributes, &mut object).await?;
    }
    dedup_owners(&mut object, write.warnings);
    check_revision(write, &object, &revision)?;
    object.set_meta("resourceVersion", revision);

    before_update(write, &mut object, &old);
    fields::preserve_timestamps(&mut object, &old);
    let validation = crd::validate_on_pool(resolved, &mut object, Some(&old)).await?;
    let errors = write.validate_update(&object, &old, validation.errors);
    write.check_errors(&object, resolved.name, &errors)?;
    write.add_warnings(&object, Some(&old), validation.warnings);
    {
        let attributes = write.attributes(Operation::Update, resolved.name, Some(&old));
        surface.admission.validate(&attributes, Some(&object)).await?;
    }

    if should_delete_during_update(resolved, &object, &old) {
        return remove(write, object, &entry).await;
    }
    if object == old && is_storage_current(write, &entry, &old) {
        return Ok(Attempt::NotWritten(UpdateOutcome {
            object: ResultObject::Entry(entry),
            created: false,
        }));
    }
    if write.dry_run {
        return Ok(Attempt::NotWritten(UpdateOutcome {
            object: ResultObject::Object(object),
            created: false,
        }));
    }
    let mut object = write.to_storage(object).await?;
    let key = resolved.key();
    let store = async |object: &Object| {
        surface.backend.update(resolved.info, &key, entry.revision, object, write.guards).await
    };
    let mut stored = store(&object).await;
    if matches!(stored, Err(Error::TooLarge { .. })) && write.drop_managed_fields(&mut object) {
        stored = store(&object).await;
    }
    match stored {
        Ok(entry) => Ok(Attempt::Written(UpdateOutcome {
            object: ResultObject::Entry(entry),
            created: false,
        })),
        // If the body specifies a resourceVersion, the next attempt rejects it.
        Err(Error::Conflict(current)) => Ok(Attempt::Conflict(current)),
        Err(Error::NotFound) => Ok(Attempt::Conflict(None)),
        Err(error) => Err(from_registry(&error, resolved.subject())),
    }
}

/// Returns false if rewriting the unchanged object would change the stored bytes, because they
/// predate the current schema or storage version.
fn is_storage_current(write: &WriteContext<'_>, entry: &Entry, old: &Object) -> bool {
    let info = write.resolved.info;
    let storage_version = info.storage_version();
    if info.strategy.is_some() || entry.is_clean(info.content_hash) {
        return true;
    }
    let has_storage_schema =
        storage_version.schema.is_some() && write.resolved.version.name == storage_version.name;
    view::is_in_storage_version(info, entry) && (!has_storage_schema || entry.object() == *old)
}

fn check_uid(subject: StatusSubject<'_>, object: &Object, old: &Object) -> Result<(), Status> {
    let (requested, actual) = (object.uid(), old.uid());
    if requested.is_empty() || requested == actual {
        return Ok(());
    }
    let reason = format!(
        "Precondition failed: UID in precondition: {requested}, UID in object meta: {actual}"
    );
    Err(Status::conflict(subject, reason))
}

/// Removes `selfLink` and restores the cluster annotation, which clients cannot change.
fn keep_server_fields(object: &mut Object, old: &Object) {
    object.remove_at(&["metadata", "selfLink"]);
    match old.annotation(CLUSTER) {
        Some(cluster) => object.set_annotation(CLUSTER, cluster),
        None => drop(object.remove_at(&["metadata", "annotations", CLUSTER])),
    }
}

/// Checks the new object's resourceVersion against the current one.
fn check_revision(write: &WriteContext<'_>, object: &Object, current: &str) -> Result<(), Status> {
    let resolved = write.resolved;
    match object.resource_version() {
        "" | "0" if write.allows_unconditional_update() => Ok(()),
        "" | "0" => {
            let detail = "must be specified for an update";
            let error = FieldError::invalid("metadata.resourceVersion", 0, detail);
            let gr = &resolved.info.gr;
            Err(Status::invalid(&gr.group, &gr.resource, resolved.name, &[error]))
        }
        requested if requested == current => Ok(()),
        requested => Err(revision_error(resolved, requested)),
    }
}

/// Returns a 409 for a stale resourceVersion, or a 422 for a malformed one.
fn revision_error(resolved: ResolvedRequest<'_>, requested: &str) -> Status {
    if requested.parse::<u64>().is_ok() {
        return Status::conflict(resolved.subject(), OPTIMISTIC_LOCK);
    }
    let reason = format!("strconv.ParseUint: parsing {}: invalid syntax", fp_go::quote(requested));
    let error = FieldError::invalid("metadata.resourceVersion", requested, reason);
    Status::invalid(&resolved.info.gr.group, &resolved.info.kind, resolved.name, &[error])
}

/// Runs the part of `rest.BeforeUpdate` that precedes validation.
fn before_update(write: &WriteContext<'_>, object: &mut Object, old: &Object) {
    match old.at(&["metadata", "generation"]) {
        Some(generation) => object.set_meta("generation", generation.clone()),
        None => drop(object.remove_at(&["metadata", "generation"])),
    }
    // `prepare_update` may copy the metadata from the old object, so preserve the new managed
    // fields.
    let managed = object.remove_at(&["metadata", "managedFields"]);
    write.prepare_update(object, old);
    match managed {
        Some(managed) => object.set_meta("managedFields", managed),
        None => drop(object.remove_at(&["metadata", "managedFields"])),
    }
    if object.uid().is_empty() {
        object.set_meta("uid", old.uid());
    }
    // An update cannot change the creation or deletion timestamp.
    for field in ["creationTimestamp", "deletionTimestamp"] {
        match old.at(&["metadata", field]) {
            Some(time) => object.set_meta(field, time.clone()),
            None if field == "deletionTimestamp" => drop(object.remove_at(&["metadata", field])),
            None => {}
        }
    }
    let grace = ["metadata", "deletionGracePeriodSeconds"];
    match old.at(&grace) {
        Some(secs) if object.at(&grace).is_none() => object.set_meta(grace[1], secs.clone()),
        None => drop(object.remove_at(&grace)),
        Some(_) => {}
    }
}

/// Returns whether the update removes the last finalizer from a terminating object
/// (`ShouldDeleteDuringUpdate`). For a namespace, `spec.finalizers` must be empty too.
pub fn should_delete_during_update(
    resolved: ResolvedRequest<'_>,
    object: &Object,
    old: &Object,
) -> bool {
    let grace =
        old.at(&["metadata", "deletionGracePeriodSeconds"]).and_then(Value::as_i64).unwrap_or(0);
    let is_blocked = is_namespace(resolved.info) && has_spec_finalizers(object);
    old.is_deleting() && grace == 0 && object.finalizers().is_empty() && !is_blocked
}

async fn remove(
    write: &WriteContext<'_>,
    object: Object,
    entry: &Entry,
) -> Result<Attempt<UpdateOutcome>, Status> {
    let resolved = write.resolved;
    let outcome = UpdateOutcome { object: ResultObject::Object(object), created: false };
    if write.dry_run {
        return Ok(Attempt::NotWritten(outcome));
    }
    let key = resolved.key();
    match resolved.surface.backend.delete(resolved.info, &key, entry.revision, write.guards).await {
        Ok(_) | Err(Error::NotFound | Error::Conflict(None)) => Ok(Attempt::Written(outcome)),
        Err(Error::Conflict(current)) => Ok(Attempt::Conflict(current)),
        Err(error) => Err(from_registry(&error, resolved.subject())),
    }
}

/// Parses a subresource name. `known` lists the resource's additional subresources.
pub fn parse_subresource(name: &str, known: &'static [&'static str]) -> Option<Subresource> {
    match name {
        "" => Some(Subresource::Main),
        "status" => Some(Subresource::Status),
        "scale" => Some(Subresource::Scale),
        other => known.iter().find(|k| **k == other).map(|k| Subresource::Other(k)),
    }
}

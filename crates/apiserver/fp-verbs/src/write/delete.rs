//! delete and deletecollection.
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
use super::rounds::{Round, Rounds};
use super::steps::{Stored, Write};
use super::{crd, metadata};
use crate::limits::memory::OBJECT_FACTOR;
use crate::read::lens::Lens;
use crate::read::list::{self, List, Source};
use crate::read::select::Selection;
use crate::request::options::{DeleteOptions, ListOptions, Propagation};
use crate::request::{Media, Request, body};
use crate::response::Response;
use crate::status::{IGNORE_READ_ERRORS, from_registry};
use crate::target::Target;
use crate::view::{Content, View};

/// How many deletes of a collection run at the same time: they share commits of the store.
const DELETES_AT_ONCE: usize = 64;
/// How much JSON the objects of these deletes may have.
const BYTES_AT_ONCE: usize = 4 << 20;
/// Finalizers of the garbage collector, of which a delete that says what it wants leaves one at
/// most.
const COLLECTOR_FINALIZERS: [&str; 2] = ["orphan", "foregroundDeletion"];

/// Resources whose delete answers with the object (`ReturnDeletedObject`).
const RETURNS_OBJECT: [&str; 3] = ["namespaces", "resourcequotas", "serviceaccounts"];

/// What is left of a deleted object.
pub enum Gone {
    /// Removed; its last state.
    Removed(Arc<Entry>),
    /// Still there, waiting for its finalizers.
    Waits(Stored),
}

impl Gone {
    /// The object that is still there.
    pub fn left(self) -> Option<Object> {
        match self {
            Self::Removed(_) => None,
            Self::Waits(Stored::Entry(entry)) => Some(entry.object()),
            Self::Waits(Stored::Object(object)) => Some(object),
        }
    }
}

pub async fn delete(
    target: Target<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let options = options(request)?;
    if options.ignore_read_errors {
        return delete_unreadable(target).await;
    }
    let mut write = Write::new(target, options.dry_run, warnings);
    match run(&mut write, &options).await? {
        Gone::Waits(Stored::Entry(entry)) => {
            match write.view(Stored::Entry(entry.clone())).await {
                Ok(view) => Ok(Response::Object { code: 200, view }),
                // The delete counts, even if a webhook does not convert the object for the answer.
                Err(_) => Ok(deleted(target.info, &entry)),
            }
        }
        Gone::Waits(stored) => {
            let view = write.view(stored).await?;
            Ok(Response::Object { code: 200, view })
        }
        Gone::Removed(entry) if returns_object(target.info) => {
            let view = target.view(entry).await?;
            Ok(Response::Object { code: 200, view })
        }
        Gone::Removed(entry) => Ok(deleted(target.info, &entry)),
    }
}

/// Removes an object that cannot be read. Finalizers, owners and admission are in what cannot be
/// read, so this takes a permission of its own (apiserver's `corrupt_obj_deleter.go`).
async fn delete_unreadable(target: Target<'_>) -> Result<Response, Status> {
    let (about, backend) = (target.about(), &target.surface.backend);
    check_unsafe_delete(target).await?;
    match backend.get(target.info, &target.key(), Freshness::Newest).await {
        Ok(None) => return Err(Status::not_found(about)),
        Err(Error::Unreadable { .. }) => {}
        Err(error) => return Err(from_registry(&error, about)),
        Ok(Some(_)) => {
            let why = "is exclusively used to delete corrupt object(s), try again by removing this option";
            let errors = [FieldError::invalid(IGNORE_READ_ERRORS, true, why)];
            let gr = &target.info.gr;
            return Err(Status::invalid(&gr.group, &gr.resource, target.name, &errors));
        }
    }
    let removed = backend.delete_unreadable(target.info, &target.key()).await;
    removed.map_err(|e| from_registry(&e, about))?;
    tracing::warn!(resource = %target.info.gr, cluster = %target.cluster(), name = target.name, user = %target.user.name, "deleted an object that could not be read");
    Ok(success(target.info, target.name, ""))
}

fn returns_object(info: &ResourceInfo) -> bool {
    info.gr.group.is_empty() && RETURNS_OBJECT.contains(&&*info.gr.resource)
}

fn deleted(info: &ResourceInfo, entry: &Entry) -> Response {
    let uid = text::scan_meta(&entry.json).map(|m| m.uid).unwrap_or_default();
    success(info, &entry.key.name, &uid)
}

fn success(info: &ResourceInfo, name: &str, uid: &str) -> Response {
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

/// A delete's options stand in its body, or in the query when there is none.
fn options(request: &Request) -> Result<DeleteOptions, Status> {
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

/// Deletes the target's object, or marks it.
pub async fn run(write: &mut Write<'_>, options: &DeleteOptions) -> Result<Gone, Status> {
    let target = write.target;
    // Namespaces and CRDs take a while to go: the one that was meant is the first one seen.
    let lasting = is_namespace(target.info) || crd::is_crd(target.info);
    let mut uid = options.uid.clone();
    let mut rounds = Rounds::begin(target).await?;
    if lasting {
        rounds.look_again().await?;
    }
    loop {
        let outcome = match rounds.entry.clone() {
            None => Err(Status::not_found(target.about())),
            Some(entry) => round(write, options, lasting, &mut uid, entry).await,
        };
        if let Some(result) = rounds.after(outcome).await {
            return result;
        }
    }
}

fn check_preconditions(
    write: &Write<'_>,
    uid: Option<&str>,
    revision: Option<&str>,
    old: &Object,
) -> Result<(), Status> {
    // Kubernetes names the kind here, not the resource.
    let info = write.target.info;
    let about = fp_object::status::About {
        group: &info.gr.group,
        resource: &info.kind,
        name: write.target.name,
    };
    if let Some(asked) = uid.filter(|asked| *asked != old.uid()) {
        let is = old.uid();
        let why = format!(
            "the UID in the precondition ({asked}) does not match the UID in record ({is}). The object might have \
             been deleted and then recreated"
        );
        return Err(Status::conflict(about, why));
    }
    if let Some(asked) = revision.filter(|asked| *asked != old.resource_version()) {
        let is = old.resource_version();
        let why = format!(
            "the ResourceVersion in the precondition ({asked}) does not match the ResourceVersion in record ({is}). \
             The object might have been modified"
        );
        return Err(Status::conflict(about, why));
    }
    Ok(())
}

async fn round(
    write: &mut Write<'_>,
    options: &DeleteOptions,
    lasting: bool,
    uid: &mut Option<String>,
    entry: Arc<Entry>,
) -> Result<Round<Gone>, Status> {
    let target = write.target;
    let old = &metadata::read(target, &entry).await?;
    check_preconditions(write, uid.as_deref(), options.resource_version.as_deref(), old)?;
    if lasting {
        uid.get_or_insert_with(|| old.uid().to_owned());
    }
    let surface = target.surface;
    let attributes = write.attributes(Operation::Delete, target.name, Some(old));
    surface.admission.validate(&attributes, None).await?;
    if is_namespace(target.info) && old.is_deleting() && has_spec_finalizers(old) {
        return Ok(Round::Kept(Gone::Waits(Stored::Entry(entry))));
    }
    let (key, at) = (target.key(), entry.revision);
    let written = match mark(target.info, options, old) {
        None if write.dry_run => return Ok(Round::Kept(Gone::Removed(entry))),
        None => {
            surface.backend.delete(target.info, &key, at, write.guards).await.map(Gone::Removed)
        }
        Some(marked) if marked == *old => {
            return Ok(Round::Kept(Gone::Waits(Stored::Entry(entry))));
        }
        Some(marked) if write.dry_run => {
            return Ok(Round::Kept(Gone::Waits(Stored::Object(marked))));
        }
        Some(marked) => {
            let marked = metadata::to_storage(write, marked).await?;
            let updated =
                surface.backend.update(target.info, &key, at, &marked, write.guards).await;
            updated.map(|entry| Gone::Waits(Stored::Entry(entry)))
        }
    };
    match written {
        Ok(gone) => Ok(Round::Written(gone)),
        Err(Error::Conflict(now)) => Ok(Round::Again(now)),
        Err(error) => Err(from_registry(&error, target.about())),
    }
}

/// Events own nothing (`eventStrategy.DefaultGarbageCollectionPolicy`).
fn collects(info: &ResourceInfo) -> bool {
    !(matches!(&*info.gr.group, "" | "events.k8s.io") && &*info.gr.resource == "events")
}

/// The object as a delete leaves it while something must be done first; `None`: it goes at once.
fn mark(info: &ResourceInfo, options: &DeleteOptions, old: &Object) -> Option<Object> {
    let mut object = old.clone();
    if let Some(propagation) = options.propagation.filter(|_| collects(info)) {
        let finalizer = match propagation {
            Propagation::Background => None,
            Propagation::Foreground => Some("foregroundDeletion"),
            Propagation::Orphan => Some("orphan"),
        };
        let kept = object.finalizers().into_iter().filter(|f| !COLLECTOR_FINALIZERS.contains(f));
        let kept: Vec<Value> = kept.chain(finalizer).map(Value::from).collect();
        if kept.is_empty() {
            object.remove_at(&["metadata", "finalizers"]);
        } else {
            object.set_meta("finalizers", kept);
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

/// The key of an object of the target's resource.
fn key_of(target: Target<'_>, view: &View) -> ObjectKey {
    match &view.content {
        Content::Entry(entry) => entry.key.clone(),
        Content::Object(object) => {
            fp_registry::key(target.cluster(), object.namespace(), object.name())
        }
    }
}

/// Deletes what a list selects; the answer is the list. The first refusal ends it, after the
/// deletes that run at the same time.
pub async fn collection(
    target: Target<'_>,
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Response, Status> {
    let asked = ListOptions::parse(&request.query, false)?;
    let selection = Selection::parse(target.info, target.version, asked.labels, asked.fields)?;
    let options = options(request)?;
    if options.ignore_read_errors {
        let why = "is not allowed with DELETECOLLECTION, try again after removing the option";
        return Err(Status::bad_request(format!("{IGNORE_READ_ERRORS} {why}")));
    }
    let (page, meta) = list::page(target, &asked, &selection).await?;
    let lens = Lens::new(target, selection);
    let sizes = page.entries.iter().map(|entry| entry.bytes());
    let (largest, total) = (sizes.clone().max().unwrap_or(1), sizes.sum::<usize>());
    let at_once = (BYTES_AT_ONCE / largest).clamp(1, DELETES_AT_ONCE);
    // Deletes that run at the same time share what the request holds.
    let in_memory = if lens.selection.needs_calls() { total } else { total.min(largest * at_once) };
    target.cover(OBJECT_FACTOR * in_memory).await?;
    let (source, keys): (_, Vec<ObjectKey>) = if lens.selection.needs_calls() {
        let views = lens.selected(page.entries).await?;
        let keys = views.iter().map(|view| key_of(target, view)).collect();
        (Source::Ready(Arc::new(views)), keys)
    } else {
        let keys = page.entries.iter().map(|entry| entry.key.clone()).collect();
        (Source::Stored(Arc::new(lens), Arc::new(page.entries)), keys)
    };
    for some in keys.chunks(at_once) {
        let deletes = some.iter().map(|key| delete_item(target, &options, key));
        for outcome in join_all(deletes).await {
            warnings.extend(outcome?);
        }
    }
    Ok(Response::List(List::new(target, page.revision, meta, source)))
}

/// Deletes one object of a collection, if it is still there. Returns the warnings.
async fn delete_item(
    target: Target<'_>,
    options: &DeleteOptions,
    key: &ObjectKey,
) -> Result<Vec<String>, Status> {
    let mut warnings = Vec::new();
    let one = Target { namespace: &key.namespace, name: &key.name, ..target };
    match run(&mut Write::new(one, options.dry_run, &mut warnings), options).await {
        Err(status) if status.reason != Reason::NotFound => Err(status),
        _ => Ok(warnings),
    }
}

/// Whether the caller may remove the target without looking at it: what it holds cannot be read
/// (apiserver's `plugin/policy/unsafedelete`).
async fn check_unsafe_delete(target: Target<'_>) -> Result<(), Status> {
    const VERB: &str = "unsafe-delete-ignore-read-errors";
    let gr = &target.info.gr;
    let attributes = fp_auth::Attributes {
        namespace: target.namespace,
        name: target.name,
        ..fp_auth::Attributes::for_resource(
            target.user,
            Some(target.scope),
            VERB,
            [&gr.group, &target.version.name, &gr.resource],
        )
    };
    let verdict = target.surface.authorizer.authorize(&attributes).await;
    if verdict.allowed() {
        return Ok(());
    }
    let why = format!("not permitted to do {VERB:?}, reason: {}", verdict.reason);
    Err(Status::forbidden(target.about(), why))
}

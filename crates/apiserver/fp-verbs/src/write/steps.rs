//! The state and the steps shared by create, update and patch.
//!
//! Sources: apiserver's `registry/rest/{create,update,meta}.go`,
//! `registry/generic/registry/store.go`, apiextensions' `registry/customresource/strategy.go`.

use std::collections::HashSet;
use std::sync::Arc;

use fp_admission::{Attributes, Operation};
use fp_base::well_known::CLUSTER;
use fp_informer::{Entry, ObjectKey};
use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};
use fp_object::{Object, Value, names, object_meta};
use fp_registry::Guard;
use fp_schema::{Subresource, VersionInfo};

use super::fields::Author;
use super::replicas;
use crate::resolved_request::ResolvedRequest;
use crate::status;
use crate::view::{self, ObjectView};

/// The maximum number of owner references per object. Kubernetes has no limit, but every reference
/// adds work for the garbage collector. Existing objects may keep a larger number.
const OWNERS_MAX: usize = 1000;

const METADATA: Path<'_> = Path::Child(&Path::Root, "metadata");

/// The object that results from a write.
pub enum ResultObject {
    Entry(Arc<Entry>),
    /// An object that was not stored, for example in a dry run. It is in the request's version.
    Object(Object),
}

/// The state of a write in progress.
pub struct WriteContext<'a> {
    pub resolved: ResolvedRequest<'a>,
    pub dry_run: bool,
    pub guards: &'a [Guard],
    pub author: Author,
    /// The warnings of the whole request.
    pub warnings: &'a mut Vec<String>,
}

impl<'a> WriteContext<'a> {
    pub fn new(
        resolved: ResolvedRequest<'a>,
        dry_run: bool,
        warnings: &'a mut Vec<String>,
    ) -> Self {
        Self { resolved, dry_run, guards: &[], author: Author::default(), warnings }
    }

    pub fn with_author(mut self, author: Author) -> Self {
        self.author = author;
        self
    }

    pub fn subject<'b>(&self, name: &'b str) -> StatusSubject<'b>
    where
        'a: 'b,
    {
        status::subject(self.resolved.info, name)
    }

    pub fn key(&self, name: &str) -> ObjectKey {
        fp_registry::key(self.resolved.cluster(), self.resolved.namespace, name)
    }

    pub fn attributes<'b>(
        &'b self,
        operation: Operation,
        name: &'b str,
        old: Option<&'b Object>,
    ) -> Attributes<'b> {
        let resolved = &self.resolved;
        Attributes {
            user: resolved.user,
            cluster: resolved.cluster(),
            info: resolved.info,
            version: &resolved.version.name,
            sub: resolved.sub,
            operation,
            namespace: resolved.namespace,
            name,
            dry_run: self.dry_run,
            old,
        }
    }

    /// Returns a 422 if there are errors. For a custom resource, the message uses the kind from the
    /// object.
    pub fn check_errors(
        &self,
        object: &Object,
        name: &str,
        errors: &[FieldError],
    ) -> Result<(), Status> {
        if errors.is_empty() {
            return Ok(());
        }
        let info = self.resolved.info;
        let kind = if info.strategy.is_some() { &*info.kind } else { object.kind() };
        Err(Status::invalid(&info.gr.group, kind, name, errors))
    }

    /// Sets the object's namespace to the request's namespace. Fails if the body specifies a
    /// different one.
    pub fn ensure_namespace(&self, object: &mut Object) -> Result<(), Status> {
        let (requested, given) = (self.resolved.namespace, object.namespace());
        if requested.is_empty() {
            object.remove_at(&["metadata", "namespace"]);
        } else if given.is_empty() {
            object.set_meta("namespace", requested);
        } else if given != requested {
            return Err(Status::bad_request(
                "the namespace of the provided object does not match the namespace sent on the request",
            ));
        }
        Ok(())
    }

    /// Removes the managed fields from an object that is too large to store, as Kubernetes does
    /// before it gives up (`endpoints/handlers/{create,update,patch}.go`). An apply depends on
    /// them, so it keeps them. Returns whether anything was removed.
    pub fn drop_managed_fields(&self, object: &mut Object) -> bool {
        !matches!(self.author, Author::Applied)
            && object.remove_at(&["metadata", "managedFields"]).is_some()
    }

    /// Converts the object to its stored form.
    pub async fn to_storage(&self, object: Object) -> Result<Object, Status> {
        let ResolvedRequest { surface, info, version, .. } = self.resolved;
        view::to_storage(&surface.webhook_client, info, version, object).await
    }

    /// Returns whether the written object needs no pruning or defaulting when it is read back. That
    /// is not guaranteed after a conversion, or if a create may have removed a `status` that has a
    /// default.
    fn wrote_clean(&self) -> bool {
        let (info, version) = (self.resolved.info, self.resolved.version);
        let no_status_default = !version.status
            || version.schema.as_ref().is_none_or(|schema| !schema.has_default_for("status"));
        version.name == info.storage_version().name && no_status_default
    }

    pub async fn view(&self, stored: ResultObject) -> Result<ObjectView, Status> {
        match stored {
            ResultObject::Entry(entry) => {
                if self.wrote_clean() {
                    entry.mark_clean(self.resolved.info.content_hash);
                }
                self.resolved.view(entry).await
            }
            ResultObject::Object(object) => {
                let ResolvedRequest { surface, info, version, .. } = self.resolved;
                let object =
                    view::simulate_round_trip(&surface.webhook_client, info, version, object)
                        .await?;
                Ok(view::from_object(info, version, object))
            }
        }
    }
}

/// Removes the server-managed metadata fields (`WipeObjectMetaSystemFields`) and the cluster
/// annotation.
pub fn wipe_server_fields(object: &mut Object) {
    let Some(Value::Object(metadata)) = object.get_mut("metadata") else { return };
    for field in
        ["creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "selfLink", "uid"]
    {
        metadata.remove(field);
    }
    if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
        annotations.remove(CLUSTER);
        if annotations.is_empty() {
            metadata.remove("annotations");
        }
    }
}

/// Removes duplicate owner references and adds Kubernetes' warning about them.
pub fn dedup_owners(object: &mut Object, warnings: &mut Vec<String>) {
    let Some(Value::Object(metadata)) = object.get_mut("metadata") else { return };
    let Some(Value::Array(owners)) = metadata.get_mut("ownerReferences") else { return };
    let mut seen = HashSet::with_capacity(owners.len());
    let mut duplicates = Vec::new();
    owners.retain(|owner| {
        let is_new = seen.insert(owner.clone());
        if !is_new {
            duplicates.push(owner.get("uid").and_then(Value::as_str).unwrap_or("").to_owned());
        }
        is_new
    });
    if !duplicates.is_empty() {
        warnings.push(format!(
            ".metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, \
             and may reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {}",
            duplicates.join(", ")
        ));
    }
}

/// Preparation and validation. Built-in resources use their strategy, and custom resources use
/// their schema.
impl WriteContext<'_> {
    pub fn prepare_create(&self, object: &mut Object) {
        let resolved = &self.resolved;
        if let Some(strategy) = resolved.info.strategy {
            (strategy.prepare_create)(object);
            return;
        }
        if resolved.version.status && resolved.sub != Subresource::MainAndStatus {
            object.remove("status");
        }
        object.set_meta("generation", 1);
    }

    /// Validates a new object. For a CRD, `crd_errors` holds the result of
    /// [`super::crd::validate_on_pool`].
    pub fn validate_create(
        &self,
        object: &Object,
        crd_errors: Option<Vec<FieldError>>,
    ) -> Vec<FieldError> {
        let resolved = self.resolved;
        if let Some(error) = too_many_owners(object, None) {
            return vec![error];
        }
        if let Some(strategy) = resolved.info.strategy {
            let mut errors = crd_errors.unwrap_or_else(|| (strategy.validate)(object));
            if errors.is_empty() {
                errors = object_meta::validate(
                    object,
                    resolved.info.namespaced(),
                    names::validate_path_segment_name,
                    METADATA,
                );
            }
            return errors;
        }
        let errors = self.type_errors(object);
        if !errors.is_empty() {
            return errors;
        }
        let name_fn = if resolved.info.path_segment_names {
            names::validate_path_segment_name
        } else {
            names::validate_subdomain_name
        };
        let mut errors =
            object_meta::validate(object, resolved.info.namespaced(), name_fn, METADATA);
        if let Some(schema) = &resolved.version.schema {
            errors.extend(schema.validate(object, None, &mut Vec::new()));
        }
        errors.extend(replicas::validate(resolved.version, object, true));
        errors
    }

    pub fn prepare_update(&self, object: &mut Object, old: &Object) {
        let resolved = &self.resolved;
        if let Some(strategy) = resolved.info.strategy {
            (strategy.prepare_update)(object, old, resolved.sub);
            return;
        }
        if resolved.sub == Subresource::Status {
            let status = object.remove("status");
            let revision = object.resource_version().to_owned();
            *object = old.clone();
            if !revision.is_empty() {
                object.set_meta("resourceVersion", revision);
            }
            set_or_remove(object, "status", status);
            return;
        }
        if resolved.version.status && resolved.sub != Subresource::MainAndStatus {
            set_or_remove(object, "status", old.get("status").cloned());
        }
        let affects_generation =
            |key: &str| key != "metadata" && !(resolved.version.status && key == "status");
        let same = |a: &Object, b: &Object| {
            a.iter().all(|(key, value)| !affects_generation(key) || b.get(key) == Some(value))
        };
        if !same(object, old) || !same(old, object) {
            object.set_meta("generation", old.generation() + 1);
        }
    }

    pub fn validate_update(
        &mut self,
        object: &Object,
        old: &Object,
        crd_errors: Option<Vec<FieldError>>,
    ) -> Vec<FieldError> {
        let resolved = self.resolved;
        if let Some(error) = too_many_owners(object, Some(old)) {
            return vec![error];
        }
        let namespaced = resolved.info.namespaced();
        let mut errors =
            object_meta::validate(object, namespaced, names::validate_path_segment_name, METADATA);
        errors.extend(object_meta::validate_update(object, old, METADATA));
        if let Some(strategy) = resolved.info.strategy {
            let strategy_errors =
                crd_errors.unwrap_or_else(|| (strategy.validate_update)(object, old, resolved.sub));
            errors.extend(strategy_errors);
            return errors;
        }
        let types = self.type_errors(object);
        if !types.is_empty() {
            return types;
        }
        let status_only = resolved.sub == Subresource::Status;
        if let Some(schema) = &resolved.version.schema {
            let mut ratcheted = Vec::new();
            errors.extend(if status_only {
                schema.validate_status(object, Some(old), &mut ratcheted)
            } else {
                schema.validate(object, Some(old), &mut ratcheted)
            });
            for violation in ratcheted {
                let warning = violation.to_string();
                if !self.warnings.contains(&warning) {
                    self.warnings.push(warning);
                }
            }
        }
        errors.extend(replicas::validate(resolved.version, object, !status_only));
        errors
    }

    fn type_errors(&self, object: &Object) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let (kind, api_version) = (
            &*self.resolved.info.kind,
            self.resolved.info.api_version(&self.resolved.version.name),
        );
        if object.kind() != kind {
            errors.push(FieldError::invalid("kind", object.kind(), format!("must be {kind}")));
        }
        if object.api_version() != api_version {
            errors.push(FieldError::invalid(
                "apiVersion",
                object.api_version(),
                format!("must be {api_version}"),
            ));
        }
        errors
    }

    /// Adds warnings about an object that has passed validation. As in `rest.BeforeCreate` and
    /// `rest.BeforeUpdate`, invalid objects do not get these warnings.
    pub fn add_warnings(
        &mut self,
        object: &Object,
        old: Option<&Object>,
        crd_warnings: Vec<String>,
    ) {
        let info = self.resolved.info;
        for warning in crd_warnings {
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        if info.strategy.is_none() && self.resolved.sub != Subresource::Status {
            self.warn_about_finalizers(object, old);
        }
    }

    fn warn_about_finalizers(&mut self, object: &Object, old: Option<&Object>) {
        const STANDARD: [&str; 3] = ["orphan", "foregroundDeletion", "kubernetes"];
        let before = old.map(Meta::finalizers).unwrap_or_default();
        for finalizer in object.finalizers() {
            if before.contains(&finalizer)
                || finalizer.contains('/')
                || STANDARD.contains(&finalizer)
            {
                continue;
            }
            let including = if finalizer.contains('.') { " including a path (/)" } else { "" };
            self.warnings.push(format!(
                "metadata.finalizers: {finalizer:?}: prefer a domain-qualified finalizer name{including} to avoid \
                 accidental conflicts with other finalizer writers"
            ));
        }
    }

    pub fn allows_unconditional_update(&self) -> bool {
        self.resolved.info.strategy.is_some_and(|s| s.allow_unconditional_update)
    }

    pub fn allows_create_on_update(&self) -> bool {
        self.resolved.sub == Subresource::Main
            && self.resolved.info.strategy.is_some_and(|s| s.allow_create_on_update)
    }

    pub fn version(&self) -> &VersionInfo {
        self.resolved.version
    }
}

fn too_many_owners(object: &Object, old: Option<&Object>) -> Option<FieldError> {
    let n_owners = object_meta::owners(object).len();
    let allowed = OWNERS_MAX.max(old.map_or(0, |old| object_meta::owners(old).len()));
    let path = METADATA.child("ownerReferences");
    (n_owners > allowed).then(|| FieldError::too_many(path, n_owners, OWNERS_MAX))
}

fn set_or_remove(object: &mut Object, key: &str, value: Option<Value>) {
    match value {
        Some(value) => drop(object.insert(key.into(), value)),
        None => drop(object.remove(key)),
    }
}

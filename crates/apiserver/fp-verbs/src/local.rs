//! A client for in-process callers such as controllers and bootstrap.
//!
//! It uses the same pipeline as HTTP requests but skips authorization, because the caller is the
//! server itself. Admission still sees the user, and writes are traced and audited. Objects are
//! passed and returned in the version of the [`Gvr`].

use std::pin::{Pin, pin};
use std::sync::Arc;

use async_trait::async_trait;
use fp_audit::{Level, Stage};
use fp_auth::User;
use fp_base::url::ResourcePath;
use fp_base::{ClusterName, ClusterScope, Gr, Gvr, Revision};
use fp_informer::Entry;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};
use fp_registry::{Freshness, Guard, ListQuery};
use fp_schema::{ResourceInfo, Subresource, VersionInfo};
use tracing::Instrument;

use crate::context::{self, RequestContext};
use crate::limits::fairness::pacing::Pacer;
use crate::request::body::{self, ExpectedType};
use crate::request::options::{DeleteOptions, Propagation};
use crate::request::{Action, Verb};
use crate::resolved_request::ResolvedRequest;
use crate::status::{from_registry, subject};
use crate::surface::{Resolution, Surface};
use crate::view::{self, ObjectBody};
use crate::write::delete::{self, DeleteOutcome};
use crate::write::fields::Author;
use crate::write::steps::{ResultObject, WriteContext};
use crate::write::update::{self, Replace, Updater};
use crate::write::{create, metadata};

/// The field manager for the server's own writes. kcp's internal clients use the same name.
const MANAGER: &str = "kcp";

/// A client that calls the verbs directly, without HTTP.
#[derive(Clone)]
pub struct LocalClient {
    surface: Arc<Surface>,
    user: Arc<User>,
    guards: Arc<[Guard]>,
}

/// The preconditions of a delete.
#[derive(Clone, Debug, Default)]
pub struct Preconditions {
    pub uid: Option<String>,
    pub resource_version: Option<String>,
}

/// Identifies an object.
#[derive(Clone, Copy)]
pub struct ObjectRef<'a> {
    pub cluster: &'a ClusterName,
    pub gvr: &'a Gvr,
    /// Empty for cluster-scoped resources.
    pub namespace: &'a str,
    pub name: &'a str,
}

impl LocalClient {
    pub fn new(surface: Arc<Surface>, user: Arc<User>) -> Self {
        Self { surface, user, guards: Arc::new([]) }
    }

    /// Returns a client whose writes only succeed while `guards` hold. Controllers use this with
    /// the leader's epoch.
    pub fn guarded(&self, guards: Vec<Guard>) -> Self {
        Self { guards: guards.into(), ..self.clone() }
    }

    /// Returns a client whose writes only succeed while the given object still has this revision.
    pub fn while_unchanged(
        &self,
        object_ref: ObjectRef<'_>,
        revision: Revision,
    ) -> Result<Self, Status> {
        let key = fp_registry::key(object_ref.cluster, object_ref.namespace, object_ref.name);
        Ok(self.guarded(vec![Guard { info: self.resolve_ref(object_ref)?, key, revision }]))
    }

    pub fn surface(&self) -> &Surface {
        &self.surface
    }

    /// Resolves a resource in one cluster or across all clusters.
    pub fn resolve(&self, scope: &ClusterScope, gvr: &Gvr) -> Result<Arc<ResourceInfo>, Status> {
        match self.surface.resolver.resolve(scope, &gvr.group, &gvr.resource, None, false) {
            Resolution::Found(info) if info.version(&gvr.version).is_some() => Ok(info),
            Resolution::Found(_) | Resolution::Unknown => Err(Status::no_such_resource()),
            Resolution::Unavailable(reason) => Err(Status::unavailable(reason)),
        }
    }

    /// Resolves the resource of an object reference.
    fn resolve_ref(&self, object_ref: ObjectRef<'_>) -> Result<Arc<ResourceInfo>, Status> {
        self.resolve(&ClusterScope::One(object_ref.cluster.clone()), object_ref.gvr)
    }

    /// Compiles a resource's schemas if necessary.
    async fn compile(
        &self,
        object_ref: ObjectRef<'_>,
        info: &Arc<ResourceInfo>,
    ) -> Result<(), Status> {
        self.surface.pool.compile(&ClusterScope::One(object_ref.cluster.clone()), info).await
    }

    /// Returns the latest state of an object, in its stored version.
    pub async fn get(&self, object_ref: ObjectRef<'_>) -> Result<Arc<Entry>, Status> {
        self.get_with_freshness(object_ref, Freshness::Newest).await
    }

    /// Returns an object from the informer without waiting for it to catch up with the store.
    pub async fn get_cached(&self, object_ref: ObjectRef<'_>) -> Result<Arc<Entry>, Status> {
        self.get_with_freshness(object_ref, Freshness::Any).await
    }

    async fn get_with_freshness(
        &self,
        object_ref: ObjectRef<'_>,
        freshness: Freshness,
    ) -> Result<Arc<Entry>, Status> {
        let info = self.resolve_ref(object_ref)?;
        let key = fp_registry::key(object_ref.cluster, object_ref.namespace, object_ref.name);
        let found = self.surface.backend.get(&info, &key, freshness).await;
        found
            .map_err(|e| from_registry(&e, subject(&info, object_ref.name)))?
            .ok_or_else(|| Status::not_found(subject(&info, object_ref.name)))
    }

    /// Returns the latest state of an object, converted to the version of its [`Gvr`].
    pub async fn get_object(&self, object_ref: ObjectRef<'_>) -> Result<Object, Status> {
        let info = self.resolve_ref(object_ref)?;
        self.compile(object_ref, &info).await?;
        let entry = self.get(object_ref).await?;
        view::in_version(
            &self.surface.webhook_client,
            &info,
            version_info(&info, object_ref.gvr)?,
            &entry,
        )
        .await
    }

    /// Lists the latest state of a resource's objects, in their stored versions.
    pub async fn list(
        &self,
        scope: &ClusterScope,
        gvr: &Gvr,
        namespace: Option<&str>,
    ) -> Result<Vec<Arc<Entry>>, Status> {
        let info = self.resolve(scope, gvr)?;
        let collection =
            fp_registry::Collection { info: &info, scope, clusters: None, namespace, mixed: false };
        let query =
            ListQuery { freshness: Freshness::Newest, start_after: None, limit: 0, filter: None };
        let page = self.surface.backend.list(collection, query).await;
        Ok(page.map_err(|e| from_registry(&e, subject(&info, "")))?.entries)
    }

    /// Creates an object in the namespace given by its metadata. The status of a custom resource is
    /// stored too.
    pub async fn create(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        mut object: Object,
    ) -> Result<Object, Status> {
        let (namespace, name) = (object.namespace().to_owned(), object.name().to_owned());
        let object_ref = ObjectRef { cluster, gvr, namespace: &namespace, name: &name };
        let scope = ClusterScope::One(cluster.clone());
        let info = self.resolve(&scope, gvr)?;
        self.compile(object_ref, &info).await?;
        let mut ignored_warnings = Vec::new();
        let mut write = self.write_context(
            &scope,
            &info,
            object_ref,
            Subresource::MainAndStatus,
            &mut ignored_warnings,
        )?;
        normalize(&info, write.resolved.version, &mut object)?;
        let context = self.begin_request(Verb::Create, object_ref, Subresource::Main, || {
            Some(object.clone().into())
        });
        let work = pin!(async {
            let stored = create::run(&mut write, object).await?;
            response_object(&write, stored).await
        });
        run(context, work, |created| Some(created)).await
    }

    /// Replaces the object. Its resourceVersion is checked as for any other client.
    pub async fn update(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        object: Object,
    ) -> Result<Object, Status> {
        self.replace(cluster, gvr, object, Subresource::Main).await
    }

    /// Replaces the object's status.
    pub async fn update_status(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        object: Object,
    ) -> Result<Object, Status> {
        self.replace(cluster, gvr, object, Subresource::Status).await
    }

    /// Replaces both the object and its status. This takes one write for a custom resource, and two
    /// for a built-in, whose strategy does not support a combined update.
    pub async fn update_with_status(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        object: Object,
    ) -> Result<Object, Status> {
        let info = self.resolve(&ClusterScope::One(cluster.clone()), gvr)?;
        if info.strategy.is_none() {
            return self.replace(cluster, gvr, object, Subresource::MainAndStatus).await;
        }
        let status = object.get("status").cloned().unwrap_or_default();
        let mut written = self.update(cluster, gvr, object).await?;
        written.insert("status".into(), status);
        self.update_status(cluster, gvr, written).await
    }

    /// Updates the object through a subresource, such as a namespace's `finalize`.
    pub async fn replace(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        mut object: Object,
        sub: Subresource,
    ) -> Result<Object, Status> {
        let (namespace, name) = (object.namespace().to_owned(), object.name().to_owned());
        let object_ref = ObjectRef { cluster, gvr, namespace: &namespace, name: &name };
        let info = self.resolve_ref(object_ref)?;
        self.compile(object_ref, &info).await?;
        normalize(&info, version_info(&info, gvr)?, &mut object)?;
        let context =
            self.begin_request(Verb::Update, object_ref, sub, || Some(object.clone().into()));
        let change = &mut Replace::new(object);
        run(context, pin!(self.change(&info, object_ref, sub, change)), |updated| Some(updated))
            .await
    }

    /// Applies a JSON merge patch to the latest state of the object.
    pub async fn merge(
        &self,
        object_ref: ObjectRef<'_>,
        sub: Subresource,
        patch: &Value,
    ) -> Result<Object, Status> {
        let body = serde_json::to_vec(patch).expect("a JSON value always serializes");
        let (info, change) = (self.resolve_ref(object_ref)?, &mut MergePatch(body));
        let context = self.begin_request(Verb::Patch, object_ref, sub, || Some(patch.clone()));
        run(context, pin!(self.change(&info, object_ref, sub, change)), |patched| Some(patched))
            .await
    }

    async fn change(
        &self,
        info: &Arc<ResourceInfo>,
        object_ref: ObjectRef<'_>,
        sub: Subresource,
        change: &mut dyn Updater,
    ) -> Result<Object, Status> {
        self.compile(object_ref, info).await?;
        let scope = ClusterScope::One(object_ref.cluster.clone());
        let mut ignored_warnings = Vec::new();
        let mut write = self.write_context(&scope, info, object_ref, sub, &mut ignored_warnings)?;
        let outcome = update::run(&mut write, change).await?;
        response_object(&write, outcome.object).await
    }

    /// Deletes the object, or marks it as being deleted.
    pub async fn delete(
        &self,
        object_ref: ObjectRef<'_>,
        preconditions: Preconditions,
    ) -> Result<DeleteOutcome, Status> {
        self.delete_with(object_ref, preconditions, None).await
    }

    /// Like [`LocalClient::delete`], with a propagation policy for the object's dependents.
    pub async fn delete_with(
        &self,
        object_ref: ObjectRef<'_>,
        preconditions: Preconditions,
        propagation: Option<Propagation>,
    ) -> Result<DeleteOutcome, Status> {
        let (scope, info) =
            (ClusterScope::One(object_ref.cluster.clone()), self.resolve_ref(object_ref)?);
        let mut ignored_warnings = Vec::new();
        let mut write = self.write_context(
            &scope,
            &info,
            object_ref,
            Subresource::Main,
            &mut ignored_warnings,
        )?;
        let options = DeleteOptions {
            uid: preconditions.uid,
            resource_version: preconditions.resource_version,
            propagation,
            ..DeleteOptions::default()
        };
        let context = self.begin_request(Verb::Delete, object_ref, Subresource::Main, || None);
        run(context, pin!(delete::run(&mut write, &options)), |_| None).await
    }

    /// See [`fp_registry::Backend::purge`].
    pub async fn purge(&self, cluster: &ClusterName, except: &Gr) -> Result<usize, Status> {
        let purged = self.surface.backend.purge(cluster, except, &self.guards).await;
        purged.map_err(|error| Status::internal(error.to_string()))
    }

    /// Modifies an object's metadata without calling conversion webhooks. Does nothing if the
    /// object no longer exists or has a different uid.
    pub async fn change_metadata(
        &self,
        object_ref: ObjectRef<'_>,
        uid: &str,
        change: impl Fn(&mut Object) + Send + Sync,
    ) -> Result<(), Status> {
        self.rewrite_metadata(object_ref, uid, Revision::ZERO, change).await
    }

    /// Like [`LocalClient::change_metadata`], but writes an object that is older than
    /// `rewrite_before` even if nothing changes, so that watches report it again.
    pub async fn rewrite_metadata(
        &self,
        object_ref: ObjectRef<'_>,
        uid: &str,
        rewrite_before: Revision,
        change: impl Fn(&mut Object) + Send + Sync,
    ) -> Result<(), Status> {
        let (scope, info) =
            (ClusterScope::One(object_ref.cluster.clone()), self.resolve_ref(object_ref)?);
        let mut ignored_warnings = Vec::new();
        let mut write = self.write_context(
            &scope,
            &info,
            object_ref,
            Subresource::Main,
            &mut ignored_warnings,
        )?;
        let context = self.begin_request(Verb::Patch, object_ref, Subresource::Main, || None);
        run(context, pin!(metadata::change(&mut write, uid, rewrite_before, change)), |_| None)
            .await
    }

    /// Builds the context of a write. `object` is only called if the audit policy records request
    /// objects.
    fn begin_request(
        &self,
        verb: Verb,
        object_ref: ObjectRef<'_>,
        sub: Subresource,
        object: impl FnOnce() -> Option<Value>,
    ) -> Box<RequestContext> {
        let path = resource_path(object_ref, sub);
        let uri = format!("/clusters/{}{path}", object_ref.cluster);
        let action = Action::Resource { verb, path, selected_name: None };
        let mut context =
            Box::new(RequestContext::new(context::new_id(), self.surface.clone(), action));
        context.uri = uri;
        context.cluster = Some(ClusterScope::One(object_ref.cluster.clone()));
        context.set_caller(self.user.clone());
        context.is_internal = true;
        context.begin_audit();
        if let Some(record) = context.audit_at(Level::Request)
            && let Some(object) = object()
        {
            record.set_request_object(object);
        }
        context
    }

    fn write_context<'a>(
        &'a self,
        scope: &'a ClusterScope,
        info: &'a Arc<ResourceInfo>,
        object_ref: ObjectRef<'a>,
        sub: Subresource,
        warnings: &'a mut Vec<String>,
    ) -> Result<WriteContext<'a>, Status> {
        let version = version_info(info, object_ref.gvr)?;
        let resolved = ResolvedRequest {
            surface: &self.surface,
            user: &self.user,
            authorized_user: &self.user,
            reservation: None,
            scope,
            info,
            version,
            namespace: object_ref.namespace,
            name: object_ref.name,
            sub,
            mixed: false,
        };
        let mut write = WriteContext::new(resolved, false, warnings);
        write.guards = &self.guards;
        write.author = Author::Manager(MANAGER.into());
        Ok(write)
    }
}

/// Runs a write in its context. `returned` extracts the response object for the audit record.
async fn run<T>(
    mut context: Box<RequestContext>,
    work: Pin<&mut impl Future<Output = Result<T, Status>>>,
    returned: fn(&T) -> Option<&Object>,
) -> Result<T, Status> {
    let mut pacer = Pacer::unlimited(context.meter.clone());
    let result = pacer.measure(work).instrument(context.span.clone()).await;
    if let Some(record) = context.audit_at(Level::RequestResponse)
        && let Some(object) = result.as_ref().ok().and_then(returned)
    {
        record.set_response_object(object.clone().into());
    }
    let (code, error) = match &result {
        Ok(_) if context.action.verb() == Some(Verb::Create) => (201, None),
        Ok(_) => (200, None),
        Err(status) => (status.code, Some(status.clone())),
    };
    context.finish(Stage::ResponseComplete, code, error).await;
    result
}

fn resource_path(object_ref: ObjectRef<'_>, sub: Subresource) -> ResourcePath {
    let non_empty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    ResourcePath {
        group: object_ref.gvr.group.to_string(),
        version: object_ref.gvr.version.to_string(),
        resource: object_ref.gvr.resource.to_string(),
        identity: None,
        namespace: non_empty(object_ref.namespace),
        name: non_empty(object_ref.name),
        subresource: non_empty(match sub {
            Subresource::Main | Subresource::MainAndStatus => "",
            Subresource::Status => "status",
            Subresource::Scale => "scale",
            Subresource::Other(name) => name,
        }),
    }
}

fn version_info<'a>(info: &'a ResourceInfo, gvr: &Gvr) -> Result<&'a VersionInfo, Status> {
    info.version(&gvr.version).ok_or_else(Status::no_such_resource)
}

/// Normalizes a caller's object, filling in its kind and apiVersion if they are missing.
fn normalize(
    info: &ResourceInfo,
    version: &VersionInfo,
    object: &mut Object,
) -> Result<(), Status> {
    if object.kind().is_empty() {
        object.insert("kind".into(), Value::from(&*info.kind));
    }
    if object.api_version().is_empty() {
        object.insert("apiVersion".into(), info.api_version(&version.name).into());
    }
    let expected = ExpectedType { info, version };
    body::normalize(expected, object, false).map(drop).map_err(Status::bad_request)
}

struct MergePatch(Vec<u8>);

#[async_trait]
impl Updater for MergePatch {
    async fn apply(
        &mut self,
        current: Option<&Object>,
        _: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let object = current.expect("a merge patch never creates an object").clone();
        let patched = fp_object::patch::merge_patch(object, &self.0);
        patched.map(|p| p.object).map_err(|e| Status::bad_request(e.to_string()))
    }
}

async fn response_object(write: &WriteContext<'_>, stored: ResultObject) -> Result<Object, Status> {
    Ok(match write.view(stored).await?.body {
        ObjectBody::Entry(entry) => entry.object(),
        ObjectBody::Object(object) => Arc::unwrap_or_clone(object),
    })
}

//! Verbs for callers in the process: controllers, bootstrap.
//!
//! The same pipeline as HTTP's, without its authorization: such a caller is the server itself.
//! Admission still sees the user, and writes are traced and audited.
//! Objects are given and taken in the version of the [`Gvr`].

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
use fp_schema::{ResourceInfo, Sub, VersionInfo};
use tracing::Instrument;

use crate::context::{self, RequestContext};
use crate::limits::fairness::pacing::Pacer;
use crate::request::body::{self, Expected};
use crate::request::options::{DeleteOptions, Propagation};
use crate::request::{Action, Verb};
use crate::status::{about, from_registry};
use crate::surface::{Resolved, Surface};
use crate::target::Target;
use crate::view::{self, Content};
use crate::write::delete::{self, Gone};
use crate::write::fields::Author;
use crate::write::steps::{Stored, Write};
use crate::write::update::{self, Change, Replace};
use crate::write::{create, metadata};

/// Who manages the fields that the server itself writes: as what kcp's clients call themselves.
const MANAGER: &str = "kcp";

/// A caller in the process.
#[derive(Clone)]
pub struct LocalClient {
    surface: Arc<Surface>,
    user: Arc<User>,
    guards: Arc<[Guard]>,
}

/// What must hold for a delete.
#[derive(Clone, Debug, Default)]
pub struct Preconditions {
    pub uid: Option<String>,
    pub resource_version: Option<String>,
}

/// Where one object lives.
#[derive(Clone, Copy)]
pub struct At<'a> {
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

    /// The same client, whose every write also asks that these hold (a controller's epoch).
    pub fn guarded(&self, guards: Vec<Guard>) -> Self {
        Self { guards: guards.into(), ..self.clone() }
    }

    /// The same client, which writes only while the object at `at` has this revision.
    pub fn while_unchanged(&self, at: At<'_>, revision: Revision) -> Result<Self, Status> {
        let key = fp_registry::key(at.cluster, at.namespace, at.name);
        Ok(self.guarded(vec![Guard { info: self.found(at)?, key, revision }]))
    }

    pub fn surface(&self) -> &Surface {
        &self.surface
    }

    /// The resource as a cluster (or all) sees it.
    pub fn resolve(&self, scope: &ClusterScope, gvr: &Gvr) -> Result<Arc<ResourceInfo>, Status> {
        match self.surface.resolver.resolve(scope, &gvr.group, &gvr.resource, None, false) {
            Resolved::Found(info) if info.version(&gvr.version).is_some() => Ok(info),
            Resolved::Found(_) | Resolved::Unknown => Err(Status::no_such_resource()),
            Resolved::Unavailable(why) => Err(Status::unavailable(why)),
        }
    }

    /// The resource of an object's place.
    fn found(&self, at: At<'_>) -> Result<Arc<ResourceInfo>, Status> {
        self.resolve(&ClusterScope::One(at.cluster.clone()), at.gvr)
    }

    /// Makes the schemas of a resource ready for use.
    async fn compile(&self, at: At<'_>, info: &Arc<ResourceInfo>) -> Result<(), Status> {
        self.surface.pool.compile(&ClusterScope::One(at.cluster.clone()), info).await
    }

    /// The newest state of one object, in the stored version.
    pub async fn get(&self, at: At<'_>) -> Result<Arc<Entry>, Status> {
        self.get_at(at, Freshness::Newest).await
    }

    /// The same object from memory, without waiting for the store.
    pub async fn get_known(&self, at: At<'_>) -> Result<Arc<Entry>, Status> {
        self.get_at(at, Freshness::Any).await
    }

    async fn get_at(&self, at: At<'_>, freshness: Freshness) -> Result<Arc<Entry>, Status> {
        let info = self.found(at)?;
        let key = fp_registry::key(at.cluster, at.namespace, at.name);
        let found = self.surface.backend.get(&info, &key, freshness).await;
        found
            .map_err(|e| from_registry(&e, about(&info, at.name)))?
            .ok_or_else(|| Status::not_found(about(&info, at.name)))
    }

    /// The newest state of one object, in the version of its [`Gvr`].
    pub async fn get_object(&self, at: At<'_>) -> Result<Object, Status> {
        let info = self.found(at)?;
        self.compile(at, &info).await?;
        let entry = self.get(at).await?;
        view::in_version(&self.surface.outbound, &info, served(&info, at.gvr)?, &entry).await
    }

    /// Everything of a resource, at least as new as the call, in the stored version.
    pub async fn list(
        &self,
        scope: &ClusterScope,
        gvr: &Gvr,
        namespace: Option<&str>,
    ) -> Result<Vec<Arc<Entry>>, Status> {
        let info = self.resolve(scope, gvr)?;
        let place = fp_registry::Place { info: &info, scope, namespace, mixed: false };
        let query =
            ListQuery { freshness: Freshness::Newest, start_after: None, limit: 0, filter: None };
        let page = self.surface.backend.list(place, query).await;
        Ok(page.map_err(|e| from_registry(&e, about(&info, "")))?.entries)
    }

    /// Creates the object in the namespace that it names. A custom resource keeps the status that
    /// it comes with.
    pub async fn create(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        mut object: Object,
    ) -> Result<Object, Status> {
        let (namespace, name) = (object.namespace().to_owned(), object.name().to_owned());
        let at = At { cluster, gvr, namespace: &namespace, name: &name };
        let scope = ClusterScope::One(cluster.clone());
        let info = self.resolve(&scope, gvr)?;
        self.compile(at, &info).await?;
        let mut unheard = Vec::new();
        let mut write = self.write(&scope, &info, at, Sub::Whole, &mut unheard)?;
        settle(&info, write.target.version, &mut object)?;
        let context = self.begin(Verb::Create, at, Sub::Main, || Some(object.clone().into()));
        let work = pin!(async {
            let stored = create::run(&mut write, object).await?;
            content(&write, stored).await
        });
        run(context, work, |created| Some(created)).await
    }

    /// Replaces the object; its resourceVersion decides as for any client.
    pub async fn update(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        object: Object,
    ) -> Result<Object, Status> {
        self.replace(cluster, gvr, object, Sub::Main).await
    }

    /// Replaces the object's status.
    pub async fn update_status(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        object: Object,
    ) -> Result<Object, Status> {
        self.replace(cluster, gvr, object, Sub::Status).await
    }

    /// Replaces the main part and the status: in one write, but for a built-in, whose strategy
    /// knows no such.
    pub async fn update_whole(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        object: Object,
    ) -> Result<Object, Status> {
        let info = self.resolve(&ClusterScope::One(cluster.clone()), gvr)?;
        if info.strategy.is_none() {
            return self.replace(cluster, gvr, object, Sub::Whole).await;
        }
        let status = object.get("status").cloned().unwrap_or_default();
        let mut written = self.update(cluster, gvr, object).await?;
        written.insert("status".into(), status);
        self.update_status(cluster, gvr, written).await
    }

    /// Replaces a subresource's part of the object: `finalize` of a namespace, ...
    pub async fn replace(
        &self,
        cluster: &ClusterName,
        gvr: &Gvr,
        mut object: Object,
        sub: Sub,
    ) -> Result<Object, Status> {
        let (namespace, name) = (object.namespace().to_owned(), object.name().to_owned());
        let at = At { cluster, gvr, namespace: &namespace, name: &name };
        let info = self.found(at)?;
        self.compile(at, &info).await?;
        settle(&info, served(&info, gvr)?, &mut object)?;
        let context = self.begin(Verb::Update, at, sub, || Some(object.clone().into()));
        let change = &mut Replace::new(object);
        run(context, pin!(self.change(&info, at, sub, change)), |updated| Some(updated)).await
    }

    /// Applies a JSON merge patch to the newest object.
    pub async fn merge(&self, at: At<'_>, sub: Sub, patch: &Value) -> Result<Object, Status> {
        let body = serde_json::to_vec(patch).expect("a JSON value is JSON");
        let (info, change) = (self.found(at)?, &mut Merge(body));
        let context = self.begin(Verb::Patch, at, sub, || Some(patch.clone()));
        run(context, pin!(self.change(&info, at, sub, change)), |patched| Some(patched)).await
    }

    async fn change(
        &self,
        info: &Arc<ResourceInfo>,
        at: At<'_>,
        sub: Sub,
        change: &mut dyn Change,
    ) -> Result<Object, Status> {
        self.compile(at, info).await?;
        let scope = ClusterScope::One(at.cluster.clone());
        let mut unheard = Vec::new();
        let mut write = self.write(&scope, info, at, sub, &mut unheard)?;
        let done = update::run(&mut write, change).await?;
        content(&write, done.stored).await
    }

    /// Deletes the object, or marks it as being deleted.
    pub async fn delete(&self, at: At<'_>, preconditions: Preconditions) -> Result<Gone, Status> {
        self.delete_with(at, preconditions, None).await
    }

    /// The same, saying what is to become of what the object owns.
    pub async fn delete_with(
        &self,
        at: At<'_>,
        preconditions: Preconditions,
        propagation: Option<Propagation>,
    ) -> Result<Gone, Status> {
        let (scope, info) = (ClusterScope::One(at.cluster.clone()), self.found(at)?);
        let mut unheard = Vec::new();
        let mut write = self.write(&scope, &info, at, Sub::Main, &mut unheard)?;
        let options = DeleteOptions {
            uid: preconditions.uid,
            resource_version: preconditions.resource_version,
            propagation,
            ..DeleteOptions::default()
        };
        let context = self.begin(Verb::Delete, at, Sub::Main, || None);
        run(context, pin!(delete::run(&mut write, &options)), |_| None).await
    }

    /// See [`fp_registry::Backend::purge`].
    pub async fn purge(&self, cluster: &ClusterName, kept: &Gr) -> Result<usize, Status> {
        let purged = self.surface.backend.purge(cluster, kept, &self.guards).await;
        purged.map_err(|error| Status::internal(error.to_string()))
    }

    /// Changes the metadata of the object in its stored version, if it still has this uid. It is
    /// not an error if the object is gone.
    pub async fn change_metadata(
        &self,
        at: At<'_>,
        uid: &str,
        change: impl Fn(&mut Object) + Send + Sync,
    ) -> Result<(), Status> {
        let (scope, info) = (ClusterScope::One(at.cluster.clone()), self.found(at)?);
        let mut unheard = Vec::new();
        let mut write = self.write(&scope, &info, at, Sub::Main, &mut unheard)?;
        let context = self.begin(Verb::Patch, at, Sub::Main, || None);
        run(context, pin!(metadata::change(&mut write, uid, change)), |_| None).await
    }

    /// Builds the context of a write. `object` is only called if the audit policy asks for it.
    fn begin(
        &self,
        verb: Verb,
        at: At<'_>,
        sub: Sub,
        object: impl FnOnce() -> Option<Value>,
    ) -> Box<RequestContext> {
        let path = resource_path(at, sub);
        let uri = format!("/clusters/{}{path}", at.cluster);
        let action = Action::Resource { verb, path, selected_name: None };
        let mut context =
            Box::new(RequestContext::new(context::new_id(), self.surface.clone(), action));
        context.uri = uri;
        context.cluster = Some(ClusterScope::One(at.cluster.clone()));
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

    fn write<'a>(
        &'a self,
        scope: &'a ClusterScope,
        info: &'a Arc<ResourceInfo>,
        at: At<'a>,
        sub: Sub,
        warnings: &'a mut Vec<String>,
    ) -> Result<Write<'a>, Status> {
        let version = served(info, at.gvr)?;
        let target = Target {
            surface: &self.surface,
            user: &self.user,
            share: None,
            scope,
            info,
            version,
            namespace: at.namespace,
            name: at.name,
            sub,
            mixed: false,
        };
        let mut write = Write::new(target, false, warnings);
        write.guards = &self.guards;
        write.author = Author::Manager(MANAGER.into());
        Ok(write)
    }
}

/// Runs a write in its context. `returned` finds the response object for the audit record.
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

fn resource_path(at: At<'_>, sub: Sub) -> ResourcePath {
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    ResourcePath {
        group: at.gvr.group.to_string(),
        version: at.gvr.version.to_string(),
        resource: at.gvr.resource.to_string(),
        identity: None,
        namespace: given(at.namespace),
        name: given(at.name),
        subresource: given(match sub {
            Sub::Main | Sub::Whole => "",
            Sub::Status => "status",
            Sub::Scale => "scale",
            Sub::Other(name) => name,
        }),
    }
}

fn served<'a>(info: &'a ResourceInfo, gvr: &Gvr) -> Result<&'a VersionInfo, Status> {
    info.version(&gvr.version).ok_or_else(Status::no_such_resource)
}

/// Gives a caller's object its kind's form; kind and apiVersion may be left out.
fn settle(info: &ResourceInfo, version: &VersionInfo, object: &mut Object) -> Result<(), Status> {
    if object.kind().is_empty() {
        object.insert("kind".into(), Value::from(&*info.kind));
    }
    if object.api_version().is_empty() {
        object.insert("apiVersion".into(), info.api_version(&version.name).into());
    }
    let expected = Expected { info, version };
    body::settle(expected, object, false).map(drop).map_err(Status::bad_request)
}

struct Merge(Vec<u8>);

#[async_trait]
impl Change for Merge {
    async fn apply(
        &mut self,
        current: Option<&Object>,
        _: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let object = current.expect("a change makes no new object").clone();
        let patched = fp_object::patch::merge_patch(object, &self.0);
        patched.map(|p| p.object).map_err(|e| Status::bad_request(e.to_string()))
    }
}

async fn content(write: &Write<'_>, stored: Stored) -> Result<Object, Status> {
    Ok(match write.view(stored).await?.content {
        Content::Entry(entry) => entry.object(),
        Content::Object(object) => Arc::unwrap_or_clone(object),
    })
}

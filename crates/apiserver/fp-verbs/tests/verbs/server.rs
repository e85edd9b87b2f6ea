//! A server for tests: the real backend over the in-memory store, the real built-ins and one CRD.
//! A request is a line of text, an answer too.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use fp_admission::{Attributes as Write, Chain, Operation, Plugin};
use fp_auth::{Attributes, Authorizer, PolicyRule, Rules, User, Verdict};
use fp_base::url::{self, ClusterRef, Route};
use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr, Segment};
use fp_object::meta::Meta;
use fp_object::status::{About, Status};
use fp_object::{Object, Value};
use fp_registry::store::StoreBackend;
use fp_schema::{Origin, ResourceInfo, crd};
use fp_verbs::limits::memory::Memory;
use fp_verbs::outbound::Outbound;
use fp_verbs::read::list::List;
use fp_verbs::request::{Action, Media, Method, Request};
use fp_verbs::response::{Response, WatchAnswer};
use fp_verbs::view::{Content, View, WatchEvent};
use fp_verbs::{
    Directory, LocalClient, Located, RequestContext, Resolved, Resolver, Surface, serve,
};
use futures_util::FutureExt;

pub const LAMPS: &str = include_str!("lamps.json");

pub struct Server {
    pub surface: Surface,
    pub gone: tokio::sync::watch::Sender<bool>,
    pub store: Arc<dyn fp_store::Store>,
    pump: tokio::task::JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.pump.abort();
    }
}

struct Here {
    /// Memory has learnt that the cluster `deleted` is being deleted.
    knows_deletion: AtomicBool,
    gone: tokio::sync::watch::Receiver<bool>,
    lamps: Arc<ResourceInfo>,
}

pub struct Answer {
    pub result: Result<Response, Status>,
    pub warnings: Vec<String>,
}

impl Directory for Here {
    fn workspace_resource(&self) -> Gvr {
        Gvr::new("tenancy.kcp.io", "v1alpha1", "workspaces")
    }

    fn cluster_resource(&self) -> Gvr {
        Gvr::new("core.kcp.io", "v1alpha1", "logicalclusters")
    }

    fn locate(&self, path: &ClusterPath) -> Located {
        match path.as_name() {
            Some(name) => Located::Cluster { name, inactive: false },
            None => Located::Unknown,
        }
    }

    fn ends(&self, _: &ClusterScope, _: &Gr) -> Option<tokio::sync::watch::Receiver<bool>> {
        Some(self.gone.clone())
    }

    fn workspace_path(&self, _: &ClusterName) -> Option<String> {
        None
    }

    fn accepts(&self, cluster: &ClusterName, _: &Gr) -> bool {
        // It learns it after it has been asked for the first time.
        cluster.as_str() != "deleted" || !self.knows_deletion.swap(true, Ordering::Relaxed)
    }
}

impl Resolver for Here {
    fn resolve(
        &self,
        _: &ClusterScope,
        group: &str,
        resource: &str,
        _: Option<&str>,
        _: bool,
    ) -> Resolved {
        match (group, resource) {
            ("example.com", "lamps") => Resolved::Found(self.lamps.clone()),
            ("example.com", "away") => {
                Resolved::Unavailable("away.example.com is currently unavailable".into())
            }
            _ => fp_builtin::resource(group, resource)
                .cloned()
                .map_or(Resolved::Unknown, Resolved::Found),
        }
    }

    fn list(&self, _: &ClusterScope) -> Vec<Arc<ResourceInfo>> {
        fp_builtin::resources().to_vec()
    }

    fn fingerprint(&self, _: &ClusterScope) -> u64 {
        0
    }

    fn ends(
        &self,
        _: &ClusterScope,
        _: &ResourceInfo,
    ) -> Option<tokio::sync::watch::Receiver<bool>> {
        None
    }
}

/// Masters may all; others may read, and those of `deleters` delete.
struct Readers;

#[async_trait]
impl Authorizer for Readers {
    async fn authorize(&self, asked: &Attributes<'_>) -> Verdict {
        let deletes =
            asked.verb == "delete" && asked.user.groups.iter().any(|g| &**g == "deleters");
        if asked.user.is_master() || deletes || matches!(asked.verb, "get" | "list" | "watch") {
            return Verdict::allow("access granted");
        }
        Verdict::no_opinion("access denied")
    }

    async fn rules(&self, _: &User, _: &ClusterScope, _: &str) -> Rules {
        let all = |items: &[&str]| items.iter().map(|i| (*i).to_owned()).collect();
        let verbs: Vec<String> = all(&["get", "list", "watch"]);
        let resources = PolicyRule {
            verbs: verbs.clone(),
            api_groups: all(&["*"]),
            resources: all(&["*"]),
            ..PolicyRule::default()
        };
        let paths = PolicyRule { verbs, non_resource_urls: all(&["*"]), ..PolicyRule::default() };
        Rules { rules: vec![resources, paths], incomplete: None }
    }
}

/// Refuses what is annotated so, and marks what it lets pass.
struct Gate;

#[async_trait]
impl Plugin for Gate {
    fn name(&self) -> &'static str {
        "Gate"
    }

    async fn mutate(&self, write: &Write<'_>, object: &mut Object) -> Result<(), Status> {
        if write.operation == Operation::Create && object.annotation("gate").is_some() {
            object.set_annotation("gate", "passed");
        }
        Ok(())
    }

    async fn validate(&self, write: &Write<'_>, object: Option<&Object>) -> Result<(), Status> {
        let held = object.or(write.old).and_then(|o| o.annotation("held"));
        match held {
            Some(_) => {
                let gr = &write.info.gr;
                let about = About { group: &gr.group, resource: &gr.resource, name: write.name };
                Err(Status::forbidden(about, "it is held"))
            }
            None => Ok(()),
        }
    }
}

impl Server {
    pub async fn start() -> Self {
        Self::start_on(fp_store::memory::MemoryStore::new()).await
    }

    /// A server that has read what the store holds, as after a restart.
    pub async fn start_on(store: Arc<dyn fp_store::Store>) -> Self {
        let nobody: Outbound =
            Arc::new(|_, _| Box::pin(async { Err("nobody is called".to_owned()) }));
        Self::start_with(store, LAMPS, nobody).await
    }

    /// A server of this CRD, which has the group and names of [`LAMPS`], and of its webhook.
    pub async fn start_with(
        store: Arc<dyn fp_store::Store>,
        crd: &str,
        outbound: Outbound,
    ) -> Self {
        let crd = fp_object::json::decode(crd.as_bytes()).expect("the CRD is JSON").object;
        let origin = Origin::Crd { name: "lamps.example.com".into(), uid: "u".into() };
        let lamps =
            crd::from_crd(&crd, Segment::CustomResources, origin).expect("the CRD is right");
        let layout =
            fp_keyspace::Layout::new(fp_keyspace::PREFIX, fp_builtin::resources().iter().cloned());
        let informer = Arc::new(fp_informer::Informer::new());
        let backend = StoreBackend::new(store.clone(), informer, layout);
        let pump = backend.load().await.expect("an empty store loads");
        let (gone, receiver) = tokio::sync::watch::channel(false);
        let here = Arc::new(Here {
            knows_deletion: AtomicBool::default(),
            gone: receiver,
            lamps: Arc::new(lamps),
        });
        let surface = Surface {
            directory: here.clone(),
            resolver: here,
            authorizer: Arc::new(Readers),
            admission: Chain(vec![Arc::new(Gate)]),
            backend: Arc::new(backend),
            outbound,
            converted: Arc::default(),
            writers: Arc::default(),
            gate: None,
            auditor: None,
            usage: Arc::default(),
            pool: Arc::default(),
        };
        Self { surface, gone, store, pump: tokio::spawn(pump.run()) }
    }

    pub fn client(&self) -> LocalClient {
        LocalClient::new(
            Arc::new(self.surface.clone()),
            Arc::new(User::new("system:test", &["system:masters"])),
        )
    }

    /// `POST /clusters/root/api/v1/... type` with a body; the type is `yaml`, `json-patch`, ...
    pub async fn send(&self, line: &str, body: impl Into<Bytes>) -> Answer {
        self.send_as("system:masters", line, body).await
    }

    pub async fn send_as(&self, group: &str, line: &str, body: impl Into<Bytes>) -> Answer {
        let mut words = line.split_whitespace();
        let method = match words.next() {
            Some("GET") => Method::Get,
            Some("POST") => Method::Post,
            Some("PUT") => Method::Put,
            Some("PATCH") => Method::Patch,
            Some("DELETE") => Method::Delete,
            other => panic!("{other:?} is no method"),
        };
        let target = url::parse(words.next().expect("a target")).expect("a canonical target");
        let media = words.next().map(|m| match m {
            "yaml" => Media::Yaml,
            "proto" => Media::Protobuf,
            "json-patch" => Media::JsonPatch,
            "merge" => Media::MergePatch,
            "strategic" => Media::StrategicMergePatch,
            "apply" => Media::ApplyPatch,
            other => panic!("{other} is no media type of these tests"),
        });
        let scope = match &target.cluster {
            ClusterRef::None => ClusterScope::One(ClusterName::root()),
            ClusterRef::All => ClusterScope::All,
            ClusterRef::Path(path) => ClusterScope::One(path.as_name().expect("a cluster's name")),
        };
        let Route::Resource(path) = url::route(&target.path) else {
            panic!("{line} is no resource")
        };
        let user = Arc::new(User::new("alice", &[group]));
        let query = url::query_pairs(target.query.as_deref().unwrap_or(""));
        let share = Arc::<Memory>::default().share(&user);
        let action = Action::of_resource(method, path, &query);
        let mut context =
            RequestContext::new(String::new(), Arc::new(self.surface.clone()), action);
        context.cluster = Some(scope);
        context.request = Request {
            query,
            body: body.into(),
            media,
            user_agent: "test".into(),
            ..Request::default()
        };
        context.set_caller(user);
        let result = match context.authorize().await {
            Ok(authorized) => serve(&mut context, &share, authorized).await,
            Err(status) => Err(status),
        };
        Answer { result, warnings: context.warnings.clone() }
    }

    /// The answer as text: code, warnings, body without what is random.
    pub async fn ask(&self, line: &str, body: &str) -> String {
        show(self.send(line, body.to_owned()).await)
    }

    pub async fn watch(&self, line: &str) -> WatchAnswer {
        match self.send(line, "").await {
            Answer { result: Ok(Response::Watch(watch)), .. } => watch,
            other => panic!("no watch: {}", show(other)),
        }
    }
}

/// Pulls until `n` events have come.
pub async fn pull(watch: &mut WatchAnswer, n: usize) -> String {
    let mut lines = Vec::new();
    while lines.len() < n {
        match watch.events.next().await {
            Some(events) => lines.extend(events.into_iter().map(show_event)),
            None => {
                lines.push("end".into());
                break;
            }
        }
    }
    lines.join("\n")
}

fn show_event(event: WatchEvent) -> String {
    match event {
        WatchEvent::Added(view) => format!("ADDED {}", brief(&view)),
        WatchEvent::Modified(view) => format!("MODIFIED {}", brief(&view)),
        WatchEvent::Deleted(view) => format!("DELETED {}", brief(&view)),
        WatchEvent::Bookmark { revision, initial_events_end } => {
            format!(
                "BOOKMARK {revision}{}",
                if initial_events_end { " initial-events-end" } else { "" }
            )
        }
        WatchEvent::Error(status) => format!("ERROR {} {}", status.code, status.message),
    }
}

pub fn object(view: &View) -> Object {
    match &view.content {
        Content::Entry(entry) => entry.object(),
        Content::Object(object) => (**object).clone(),
    }
}

fn brief(view: &View) -> String {
    let object = object(view);
    format!("{}/{}@{}", object.namespace(), object.name(), object.resource_version())
}

pub fn show(answer: Answer) -> String {
    let warnings = answer.warnings;
    let response = match answer.result {
        Ok(response) => response,
        Err(status) => return refusal(&status, &warnings),
    };
    match response {
        Response::Object { code, view } => text(code, &warnings, &stable(object(&view))),
        Response::Plain { code, object, .. } => text(code, &warnings, &stable(object)),
        Response::Success { code, status } => text(code, &warnings, &stable(status)),
        Response::List(List { mut items, meta, .. }) => {
            let mut names = Vec::new();
            loop {
                // The webhooks of these tests answer at once.
                match items.next(usize::MAX).now_or_never().expect("nothing to wait for") {
                    Ok(Some((views, _))) => names.extend(views.iter().map(brief)),
                    Ok(None) => break,
                    Err(status) => return refusal(&status, &warnings),
                }
            }
            let more = if meta.continue_token.is_some() { " more" } else { "" };
            let remaining = meta.remaining.map(|n| format!(" remaining={n}")).unwrap_or_default();
            text(
                200,
                &warnings,
                &format!("[{}] rv={}{more}{remaining}", names.join(" "), meta.resource_version),
            )
        }
        Response::Watch(_) => "watch".into(),
    }
}

fn refusal(status: &Status, warnings: &[String]) -> String {
    // What a refused patch made of the object holds its uid and time: cut there.
    let message = status.message.split("\\\"creationTimestamp").next().unwrap_or("");
    text(status.code, warnings, &format!("{} {message}", status.reason.as_str()))
}

fn text(code: u16, warnings: &[String], body: &str) -> String {
    let mut out = code.to_string();
    for warning in warnings {
        out.push_str(&format!(" (warning: {warning})"));
    }
    format!("{out} {body}")
}

/// JSON without what differs from run to run, and without managed fields, which `applies` shows.
fn stable(mut object: Object) -> String {
    object.remove_at(&["metadata", "managedFields"]);
    for path in [&["metadata", "uid"][..], &["details", "uid"]] {
        if object.at(path).is_some() {
            let (last, up) = path.split_last().expect("a path");
            object.map_mut(up).insert((*last).into(), "U".into());
        }
    }
    for field in ["creationTimestamp", "deletionTimestamp"] {
        if object.at(&["metadata", field]).is_some() {
            object.set_meta(field, "T");
        }
    }
    let conditions = object.get_mut("status").and_then(|s| s.get_mut("conditions"));
    for condition in conditions.and_then(Value::as_array_mut).into_iter().flatten() {
        condition["lastTransitionTime"] = "T".into();
    }
    let base = object.text(&["metadata", "generateName"]).map(str::to_owned);
    if let Some(base) = base.filter(|b| object.name().starts_with(b.as_str())) {
        let random = object.name().len() - base.len();
        object.set_meta("name", format!("{base}<{random}>"));
    }
    Value::Object(object).to_string()
}

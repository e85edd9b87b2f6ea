//! A test server with the real backend on an in-memory store, the real built-in resources and one
//! CRD. Requests and responses are written as text.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use fp_admission::{Attributes as AdmissionAttributes, Chain, Operation, Plugin};
use fp_auth::{Attributes, Authorizer, PolicyRule, Rules, User, Verdict};
use fp_base::url::{self, ClusterRef, Route};
use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr, Segment};
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};
use fp_object::{Object, Value};
use fp_registry::store::StoreBackend;
use fp_schema::{Origin, ResourceInfo, crd};
use fp_verbs::limits::memory::MemoryLimiter;
use fp_verbs::read::list::List;
use fp_verbs::request::{Action, Media, Method, Request};
use fp_verbs::response::{Response, WatchResponse};
use fp_verbs::view::{ObjectBody, ObjectView, WatchEvent};
use fp_verbs::webhook_client::WebhookClient;
use fp_verbs::{
    ClusterLocation, Directory, LocalClient, RequestContext, Resolution, Resolver, Surface, serve,
};
use futures_util::FutureExt;

pub const LAMPS: &str = include_str!("lamps.json");

pub struct Server {
    pub surface: Surface,
    pub cluster_deleted: tokio::sync::watch::Sender<bool>,
    pub store: Arc<dyn fp_store::Store>,
    pump: tokio::task::JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.pump.abort();
    }
}

struct TestClusters {
    /// Whether the informer has seen that the cluster named `deleted` is being deleted.
    has_seen_deletion: AtomicBool,
    cluster_deleted: tokio::sync::watch::Receiver<bool>,
    lamps: Arc<ResourceInfo>,
}

pub struct TestResponse {
    pub result: Result<Response, Status>,
    pub warnings: Vec<String>,
}

impl Directory for TestClusters {
    fn workspace_resource(&self) -> Gvr {
        Gvr::new("tenancy.kcp.io", "v1alpha1", "workspaces")
    }

    fn cluster_resource(&self) -> Gvr {
        Gvr::new("core.kcp.io", "v1alpha1", "logicalclusters")
    }

    fn locate(&self, path: &ClusterPath) -> ClusterLocation {
        match path.as_name() {
            Some(name) => ClusterLocation::Cluster { name, inactive: false },
            None => ClusterLocation::Unknown,
        }
    }

    fn watch_stop_signal(
        &self,
        _: &ClusterScope,
        _: &Gr,
    ) -> Option<tokio::sync::watch::Receiver<bool>> {
        Some(self.cluster_deleted.clone())
    }

    fn workspace_path(&self, _: &ClusterName) -> Option<String> {
        None
    }

    fn allows_create(&self, cluster: &ClusterName, _: &Gr) -> bool {
        // Simulate a race in which the deletion only becomes visible after the first check.
        cluster.as_str() != "deleted" || !self.has_seen_deletion.swap(true, Ordering::Relaxed)
    }
}

impl Resolver for TestClusters {
    fn resolve(
        &self,
        _: &ClusterScope,
        group: &str,
        resource: &str,
        _: Option<&str>,
        _: bool,
    ) -> Resolution {
        match (group, resource) {
            ("example.com", "lamps") => Resolution::Found(self.lamps.clone()),
            ("example.com", "away") => {
                Resolution::Unavailable("away.example.com is currently unavailable".into())
            }
            _ => fp_builtin::resource(group, resource)
                .cloned()
                .map_or(Resolution::Unknown, Resolution::Found),
        }
    }

    fn list(&self, _: &ClusterScope) -> Vec<Arc<ResourceInfo>> {
        fp_builtin::resources().to_vec()
    }

    fn fingerprint(&self, _: &ClusterScope) -> u64 {
        0
    }

    fn watch_stop_signal(
        &self,
        _: &ClusterScope,
        _: &ResourceInfo,
    ) -> Option<tokio::sync::watch::Receiver<bool>> {
        None
    }
}

/// Allows everything for `system:masters`, reads for everyone, and deletes for the `deleters`
/// group.
struct TestAuthorizer;

#[async_trait]
impl Authorizer for TestAuthorizer {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Verdict {
        let deletes = attributes.verb == "delete"
            && attributes.user.groups.iter().any(|g| &**g == "deleters");
        if attributes.user.is_master()
            || deletes
            || matches!(attributes.verb, "get" | "list" | "watch")
        {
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

/// Rejects objects with a `held` annotation, and sets an existing `gate` annotation to `passed` on
/// create.
struct TestPlugin;

#[async_trait]
impl Plugin for TestPlugin {
    fn name(&self) -> &'static str {
        "Gate"
    }

    async fn mutate(
        &self,
        write: &AdmissionAttributes<'_>,
        object: &mut Object,
    ) -> Result<(), Status> {
        if write.operation == Operation::Create && object.annotation("gate").is_some() {
            object.set_annotation("gate", "passed");
        }
        Ok(())
    }

    async fn validate(
        &self,
        write: &AdmissionAttributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let held = object.or(write.old).and_then(|o| o.annotation("held"));
        match held {
            Some(_) => {
                let gr = &write.info.gr;
                let subject =
                    StatusSubject { group: &gr.group, resource: &gr.resource, name: write.name };
                Err(Status::forbidden(subject, "it is held"))
            }
            None => Ok(()),
        }
    }
}

impl Server {
    pub async fn start() -> Self {
        Self::start_on(fp_store::memory::MemoryStore::new()).await
    }

    /// Starts a server on an existing store, as after a restart.
    pub async fn start_on(store: Arc<dyn fp_store::Store>) -> Self {
        let no_webhook: WebhookClient =
            Arc::new(|_, _| Box::pin(async { Err("unexpected webhook call".to_owned()) }));
        Self::start_with(store, LAMPS, no_webhook).await
    }

    /// Starts a server with a custom CRD and webhook. The CRD must have the same group and names as
    /// [`LAMPS`].
    pub async fn start_with(
        store: Arc<dyn fp_store::Store>,
        crd: &str,
        webhook_client: WebhookClient,
    ) -> Self {
        let crd = fp_object::json::decode(crd.as_bytes()).expect("the CRD is JSON").object;
        let origin = Origin::Crd { name: "lamps.example.com".into(), uid: "u".into() };
        let lamps =
            crd::from_crd(&crd, Segment::CustomResources, origin).expect("the CRD is valid");
        let layout =
            fp_keyspace::Layout::new(fp_keyspace::PREFIX, fp_builtin::resources().iter().cloned());
        let informer = Arc::new(fp_informer::Informer::new());
        let backend = StoreBackend::new(store.clone(), informer, layout);
        let pump = backend.load().await.expect("an empty store loads");
        let (cluster_deleted, receiver) = tokio::sync::watch::channel(false);
        let clusters = Arc::new(TestClusters {
            has_seen_deletion: AtomicBool::default(),
            cluster_deleted: receiver,
            lamps: Arc::new(lamps),
        });
        let surface = Surface {
            directory: clusters.clone(),
            resolver: clusters,
            authorizer: Arc::new(TestAuthorizer),
            admission: Chain(vec![Arc::new(TestPlugin)]),
            backend: Arc::new(backend),
            webhook_client,
            conversion_cache: Arc::default(),
            write_locks: Arc::default(),
            gate: None,
            home: None,
            authenticators: Arc::new(fp_auth::login::Chain::new(Vec::new(), Vec::new())),
            token_issuer: Arc::default(),
            auditor: None,
            usage: Arc::default(),
            pool: Arc::default(),
        };
        Self { surface, cluster_deleted, store, pump: tokio::spawn(pump.run()) }
    }

    pub fn client(&self) -> LocalClient {
        LocalClient::new(
            Arc::new(self.surface.clone()),
            Arc::new(User::new("system:test", &["system:masters"])),
        )
    }

    /// Sends a request written as `METHOD target [type]`, where the type is `yaml`, `json-patch`
    /// and so on.
    pub async fn send(&self, line: &str, body: impl Into<Bytes>) -> TestResponse {
        self.send_as("system:masters", line, body).await
    }

    pub async fn send_as(&self, group: &str, line: &str, body: impl Into<Bytes>) -> TestResponse {
        let mut words = line.split_whitespace();
        let method = match words.next() {
            Some("GET") => Method::Get,
            Some("POST") => Method::Post,
            Some("PUT") => Method::Put,
            Some("PATCH") => Method::Patch,
            Some("DELETE") => Method::Delete,
            other => panic!("unknown method: {other:?}"),
        };
        let target = url::parse(words.next().expect("a target")).expect("a canonical target");
        let media = words.next().map(|m| match m {
            "yaml" => Media::Yaml,
            "proto" => Media::Protobuf,
            "json-patch" => Media::JsonPatch,
            "merge" => Media::MergePatch,
            "strategic" => Media::StrategicMergePatch,
            "apply" => Media::ApplyPatch,
            other => panic!("unknown media type: {other}"),
        });
        let scope = match &target.cluster {
            ClusterRef::None => ClusterScope::One(ClusterName::root()),
            ClusterRef::All => ClusterScope::All,
            ClusterRef::Path(path) => ClusterScope::One(path.as_name().expect("a cluster's name")),
        };
        let Route::Resource(path) = url::route(&target.path) else {
            panic!("not a resource request: {line}")
        };
        let user = Arc::new(User::new("alice", &[group]));
        let query = url::query_pairs(target.query.as_deref().unwrap_or(""));
        let reservation = Arc::<MemoryLimiter>::default().new_reservation(&user);
        let action = Action::for_resource(method, path, &query);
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
            Ok(authorized) => serve(&mut context, &reservation, authorized).await,
            Err(status) => Err(status),
        };
        TestResponse { result, warnings: context.warnings.clone() }
    }

    /// Sends a request and formats its status code, warnings and body, with random values masked.
    pub async fn request(&self, line: &str, body: &str) -> String {
        show(self.send(line, body.to_owned()).await)
    }

    pub async fn watch(&self, line: &str) -> WatchResponse {
        match self.send(line, "").await {
            TestResponse { result: Ok(Response::Watch(watch)), .. } => watch,
            other => panic!("expected a watch, got: {}", show(other)),
        }
    }
}

/// Reads from a watch until it has returned `n` events or ended.
pub async fn read_events(watch: &mut WatchResponse, n: usize) -> String {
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
        WatchEvent::Added(view) => format!("ADDED {}", summarize(&view)),
        WatchEvent::Modified(view) => format!("MODIFIED {}", summarize(&view)),
        WatchEvent::Deleted(view) => format!("DELETED {}", summarize(&view)),
        WatchEvent::Bookmark { revision, initial_events_end } => {
            format!(
                "BOOKMARK {revision}{}",
                if initial_events_end { " initial-events-end" } else { "" }
            )
        }
        WatchEvent::Error(status) => format!("ERROR {} {}", status.code, status.message),
    }
}

pub fn object(view: &ObjectView) -> Object {
    match &view.body {
        ObjectBody::Entry(entry) => entry.object(),
        ObjectBody::Object(object) => (**object).clone(),
    }
}

fn summarize(view: &ObjectView) -> String {
    let object = object(view);
    format!("{}/{}@{}", object.namespace(), object.name(), object.resource_version())
}

pub fn show(outcome: TestResponse) -> String {
    let warnings = outcome.warnings;
    let response = match outcome.result {
        Ok(response) => response,
        Err(status) => return format_error(&status, &warnings),
    };
    match response {
        Response::Object { code, view } => {
            format_response(code, &warnings, &to_stable_json(object(&view)))
        }
        Response::Plain { code, object, .. } => {
            format_response(code, &warnings, &to_stable_json(object))
        }
        Response::Success { code, status } => {
            format_response(code, &warnings, &to_stable_json(status))
        }
        Response::List(List { mut items, meta, .. }) => {
            let mut names = Vec::new();
            loop {
                // The fake webhooks respond immediately.
                match items.next(usize::MAX).now_or_never().expect("the future is ready") {
                    Ok(Some((views, _))) => names.extend(views.iter().map(summarize)),
                    Ok(None) => break,
                    Err(status) => return format_error(&status, &warnings),
                }
            }
            let more = if meta.continue_token.is_some() { " more" } else { "" };
            let remaining = meta.remaining.map(|n| format!(" remaining={n}")).unwrap_or_default();
            format_response(
                200,
                &warnings,
                &format!("[{}] rv={}{more}{remaining}", names.join(" "), meta.resource_version),
            )
        }
        Response::Watch(_) => "watch".into(),
    }
}

fn format_error(status: &Status, warnings: &[String]) -> String {
    // The error for a rejected patch quotes the object, so truncate it before the timestamp and
    // uid.
    let message = status.message.split("\\\"creationTimestamp").next().unwrap_or("");
    format_response(status.code, warnings, &format!("{} {message}", status.reason.as_str()))
}

fn format_response(code: u16, warnings: &[String], body: &str) -> String {
    let mut out = code.to_string();
    for warning in warnings {
        out.push_str(&format!(" (warning: {warning})"));
    }
    format!("{out} {body}")
}

/// Formats an object with nondeterministic values masked. Omits the managed fields, which `applies`
/// tests.
fn to_stable_json(mut object: Object) -> String {
    object.remove_at(&["metadata", "managedFields"]);
    for path in [&["metadata", "uid"][..], &["details", "uid"]] {
        if object.at(path).is_some() {
            let (last, parent) = path.split_last().expect("a path");
            object.map_mut(parent).insert((*last).into(), "U".into());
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

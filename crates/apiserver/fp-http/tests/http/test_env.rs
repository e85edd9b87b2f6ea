//! A test server with a fixed set of workspaces, users and permissions.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use expect_test::Expect;
use fp_auth::fixed::StaticTokens;
use fp_auth::login::{Authenticator, Chain, hash_token};
use fp_auth::union::{AllowGroups, AllowPaths, Union};
use fp_auth::{Attributes, Authorizer, Rules, User, Verdict};
use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr, Segment};
use fp_http::{Anonymous, Authentication, Config, Health, Mounts, OpenId, Server};
use fp_informer::Informer;
use fp_keyspace::Layout;
use fp_net::{ClientCert, Peer};
use fp_registry::StoreBackend;
use fp_schema::{Origin, ResourceInfo};
use fp_store::MemoryStore;
use fp_verbs::{ClusterLocation, Directory, Resolution, Resolver, Surface};
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};
use tokio::sync::watch;

/// Resolves `root`, `root:acme` (cluster `acme1`) and the inactive `root:asleep` (cluster
/// `asleep1`).
struct TestDirectory {
    cluster_deleted: watch::Receiver<bool>,
}

impl Directory for TestDirectory {
    fn workspace_resource(&self) -> Gvr {
        Gvr::new("tenancy.kcp.io", "v1alpha1", "workspaces")
    }

    fn cluster_resource(&self) -> Gvr {
        Gvr::new("core.kcp.io", "v1alpha1", "logicalclusters")
    }

    fn locate(&self, path: &ClusterPath) -> ClusterLocation {
        let cluster = |name: &str| ClusterLocation::Cluster {
            name: ClusterName::parse(name).unwrap(),
            inactive: name == "asleep1",
        };
        match path.as_str() {
            "root:acme" => cluster("acme1"),
            "root:asleep" => cluster("asleep1"),
            "root:away" => ClusterLocation::Unavailable,
            "root:mounted" => ClusterLocation::Mount("https://127.0.0.1:1".into()),
            name if path.as_name().is_some() => cluster(name),
            _ => ClusterLocation::Unknown,
        }
    }

    fn watch_stop_signal(&self, _: &ClusterScope, _: &Gr) -> Option<watch::Receiver<bool>> {
        Some(self.cluster_deleted.clone())
    }

    fn workspace_path(&self, _: &ClusterName) -> Option<String> {
        None
    }

    fn allows_create(&self, _: &ClusterName, _: &Gr) -> bool {
        true
    }
}

/// `alice` has full access to `acme1`, `bob` may get workspaces in `root`, `kim` may impersonate
/// anyone in `acme1`, and `carol` has no permissions.
struct TestAuthorizer;

#[async_trait]
impl Authorizer for TestAuthorizer {
    async fn authorize(&self, request: &Attributes<'_>) -> Verdict {
        let cluster = request.cluster.and_then(|c| c.one()).map_or("", |c| c.as_str());
        let allowed = match request.user.name.as_str() {
            "alice" => cluster == "acme1" || cluster == "asleep1",
            "bob" => cluster == "root" && request.verb == "get" && request.resource == "workspaces",
            "kim" => cluster == "acme1" && request.verb == "impersonate",
            "robot" => cluster == "acme1",
            _ => false,
        };
        if allowed {
            Verdict::allow("access granted")
        } else {
            Verdict::no_opinion("access denied")
        }
    }

    async fn rules(&self, _user: &User, _cluster: &ClusterScope, _namespace: &str) -> Rules {
        Rules::default()
    }
}

struct TestResolver(Vec<Arc<ResourceInfo>>);

impl Resolver for TestResolver {
    fn resolve(
        &self,
        _scope: &ClusterScope,
        group: &str,
        resource: &str,
        _identity: Option<&str>,
        _partial: bool,
    ) -> Resolution {
        let is_match =
            |i: &&Arc<ResourceInfo>| &*i.gr.group == group && &*i.gr.resource == resource;
        self.0.iter().find(is_match).map_or(Resolution::Unknown, |i| Resolution::Found(i.clone()))
    }

    fn list(&self, _scope: &ClusterScope) -> Vec<Arc<ResourceInfo>> {
        self.0.clone()
    }

    fn fingerprint(&self, _scope: &ClusterScope) -> u64 {
        1
    }

    fn watch_stop_signal(
        &self,
        _: &ClusterScope,
        _: &ResourceInfo,
    ) -> Option<watch::Receiver<bool>> {
        None
    }
}

pub fn lamps() -> Arc<ResourceInfo> {
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "lamps.home.example.dev", "uid": "u1"},
        "spec": {
            "group": "home.example.dev", "scope": "Cluster",
            "names": {"plural": "lamps", "singular": "lamp", "kind": "Lamp",
                "listKind": "LampList", "shortNames": ["lp"], "categories": ["all"]},
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "subresources": {"status": {},
                    "scale": {"specReplicasPath": ".spec.n", "statusReplicasPath": ".status.n"}},
                "additionalPrinterColumns":
                    [{"name": "Watts", "type": "integer", "jsonPath": ".spec.watts"}],
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {
                    "spec": {"type": "object",
                        "properties": {"watts": {"type": "integer"}, "n": {"type": "integer"}}},
                    "status": {"type": "object", "properties": {"n": {"type": "integer"}}}}}},
            }],
        },
    });
    let Value::Object(crd) = crd else { unreachable!("the literal above is an object") };
    let origin = Origin::Crd { name: "lamps.home.example.dev".into(), uid: "u1".into() };
    Arc::new(fp_schema::from_crd(&crd, Segment::CustomResources, origin).unwrap())
}

pub struct TestEnv {
    pub server: Arc<Server>,
    pub surface: Surface,
    pub cluster_deleted: watch::Sender<bool>,
}

pub async fn start_env() -> TestEnv {
    start_env_with(vec![lamps()]).await
}

pub async fn start_env_with(infos: Vec<Arc<ResourceInfo>>) -> TestEnv {
    // Compile the schemas now. Otherwise the pool would do it on first use, and a paused clock does
    // not wait for the pool.
    infos.iter().for_each(|info| info.ensure_compiled().expect("valid schemas"));
    let store = MemoryStore::new();
    let layout = Layout::new("/registry", infos.clone());
    let backend = StoreBackend::new(store, Arc::new(Informer::new()), layout);
    let pump = backend.load().await.unwrap();
    tokio::spawn(pump.run());
    let (cluster_deleted, deleted_rx) = watch::channel(false);
    let health = ["/healthz", "/livez", "/readyz"].map(str::to_owned).into();
    let authorizer = Union(vec![
        Arc::new(AllowGroups(vec!["system:masters".into()])),
        Arc::new(AllowPaths(health)),
        Arc::new(TestAuthorizer),
    ]);
    let user = |name: &str, groups: &[&str]| {
        (hash_token(&format!("{name}-token")), User::new(name, groups))
    };
    let tokens = StaticTokens::from_iter([
        user("admin", &["system:masters", "system:authenticated"]),
        user("alice", &["system:authenticated"]),
        user("bob", &["system:authenticated"]),
        user("carol", &["system:authenticated"]),
        user("kim", &["system:authenticated", "system:kcp:admin"]),
    ]);
    let surface = Surface {
        directory: Arc::new(TestDirectory { cluster_deleted: deleted_rx }),
        resolver: Arc::new(TestResolver(infos)),
        authorizer: Arc::new(authorizer),
        admission: fp_admission::Chain(vec![]),
        backend: Arc::new(backend),
        webhook_client: Arc::new(|_, _| {
            Box::pin(async { Err("unexpected webhook call".to_owned()) })
        }),
        conversion_cache: Arc::default(),
        write_locks: Arc::default(),
        gate: None,
        home: None,
        authenticators: Arc::new(Chain::new(Vec::new(), Vec::new())),
        token_issuer: Arc::default(),
        auditor: None,
        usage: Arc::default(),
        pool: Arc::default(),
    };
    let server = build_server(&surface, Arc::new(tokens), 0.0);
    TestEnv { server, surface, cluster_deleted }
}

pub fn build_server(
    surface: &Surface,
    authenticator: Arc<dyn Authenticator>,
    goaway_chance: f64,
) -> Arc<Server> {
    Server::new(Config {
        mounts: Mounts::new(Arc::new(surface.clone())),
        fairness: Some(Default::default()),
        join_trace: None,
        profiling: false,
        authentication: Authentication {
            tokens: Arc::new(Chain::new(vec![authenticator], vec!["server".into()])),
            proxy: None,
            anonymous: Anonymous::Everywhere,
        },
        health: Health::new(),
        version: json!({"major": "1", "minor": "36"}),
        openid: Some(OpenId {
            configuration: Box::new(|| json!({"issuer": "i"})),
            keys: Box::new(|| json!({"keys": []})),
        }),
        started: "2026-01-02T03:04:05Z".into(),
        external_address: "127.0.0.1:6443".into(),
        goaway_chance,
        ready_during_shutdown: false,
    })
}

pub fn peer(cert: ClientCert) -> Arc<Peer> {
    Arc::new(Peer::new(SocketAddr::from(([127, 0, 0, 1], 1)), cert))
}

/// Parses a request written as `METHOD target`, one line per header, an empty line and the body.
/// The pseudo-header `as: alice` expands to alice's bearer token.
pub fn parse(text: &str) -> Request<Full<Bytes>> {
    let (head, body) = text.split_once("\n\n").unwrap_or((text, ""));
    let mut lines = head.lines();
    let (method, target) = lines.next().unwrap().split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(target);
    for line in lines {
        let (name, value) = line.split_once(": ").unwrap();
        request = match name {
            "as" => request.header("authorization", format!("Bearer {value}-token")),
            name => request.header(name, value),
        };
    }
    request.body(Full::new(Bytes::copy_from_slice(body.as_bytes()))).unwrap()
}

pub struct TestResponse {
    pub code: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl TestResponse {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("{:?}", self.body))
    }

    /// Returns the status code, followed by the error, the object's kind or the raw body.
    pub fn summary(&self) -> String {
        match serde_json::from_slice::<Value>(&self.body) {
            Ok(v) if v["kind"] == "Status" && v["status"] == "Failure" => {
                assert_eq!(v["code"], self.code);
                let text = |key: &str| v[key].as_str().unwrap_or("").to_owned();
                format!("{} [{}] {}", self.code, text("reason"), text("message"))
            }
            Ok(v) if v["kind"].is_string() => {
                format!("{} {}", self.code, v["kind"].as_str().unwrap())
            }
            _ => format!("{} {}", self.code, String::from_utf8_lossy(&self.body)),
        }
    }
}

impl TestEnv {
    pub async fn send(&self, text: &str) -> TestResponse {
        self.send_as(text, peer(ClientCert::None)).await
    }

    pub async fn send_as(&self, text: &str, peer: Arc<Peer>) -> TestResponse {
        let response = self.server.clone().handle(parse(text), peer).await;
        let (head, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        TestResponse { code: head.status.as_u16(), headers: head.headers, body }
    }

    pub async fn check(&self, text: &str, want: Expect) {
        want.assert_eq(&self.send(text).await.summary());
    }

    pub async fn create(&self, name: &str, watts: u32) -> TestResponse {
        let body = json!({"apiVersion": "home.example.dev/v1", "kind": "Lamp",
            "metadata": {"name": name}, "spec": {"watts": watts}});
        let head = format!("POST {LAMPS}\nas: alice\ncontent-type: application/json");
        self.send(&format!("{head}\n\n{body}")).await
    }
}

pub const LAMPS: &str = "/clusters/root:acme/apis/home.example.dev/v1/lamps";

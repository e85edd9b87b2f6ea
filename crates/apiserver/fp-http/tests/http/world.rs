//! The server of these tests: its workspaces and who may do what in them.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use expect_test::Expect;
use fp_auth::authenticate::{Chain, HashedTokens, hash_token};
use fp_auth::union::{AllowGroups, AllowPaths, Union};
use fp_auth::{Attributes, Authenticator, Authorizer, Rules, User, Verdict};
use fp_base::{ClusterName, ClusterPath, ClusterScope, Gr, Gvr, Segment};
use fp_http::{Config, Health, Mounts, OpenId, Server};
use fp_informer::Informer;
use fp_keyspace::Layout;
use fp_net::{ClientCert, Peer};
use fp_registry::StoreBackend;
use fp_schema::{Origin, ResourceInfo};
use fp_store::MemoryStore;
use fp_verbs::{Directory, Located, Resolved, Resolver, Surface};
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};
use tokio::sync::watch;

/// `root`, `root:acme` (cluster `acme1`) and the inactive `root:asleep` (cluster `asleep1`).
struct Paths {
    gone: watch::Receiver<bool>,
}

impl Directory for Paths {
    fn workspace_resource(&self) -> Gvr {
        Gvr::new("tenancy.kcp.io", "v1alpha1", "workspaces")
    }

    fn cluster_resource(&self) -> Gvr {
        Gvr::new("core.kcp.io", "v1alpha1", "logicalclusters")
    }

    fn locate(&self, path: &ClusterPath) -> Located {
        let cluster = |name: &str| Located::Cluster {
            name: ClusterName::parse(name).unwrap(),
            inactive: name == "asleep1",
        };
        match path.as_str() {
            "root:acme" => cluster("acme1"),
            "root:asleep" => cluster("asleep1"),
            "root:away" => Located::Unavailable,
            "root:mounted" => Located::Mount("https://127.0.0.1:1".into()),
            name if path.as_name().is_some() => cluster(name),
            _ => Located::Unknown,
        }
    }

    fn ends(&self, _: &ClusterScope, _: &Gr) -> Option<watch::Receiver<bool>> {
        Some(self.gone.clone())
    }

    fn workspace_path(&self, _: &ClusterName) -> Option<String> {
        None
    }

    fn accepts(&self, _: &ClusterName, _: &Gr) -> bool {
        true
    }
}

/// `alice` may do all in `acme1`; `bob` may read workspaces in `root`; `kim` may impersonate
/// anyone in `acme1`; `carol` may nothing.
struct Grants;

#[async_trait]
impl Authorizer for Grants {
    async fn authorize(&self, asked: &Attributes<'_>) -> Verdict {
        let cluster = asked.cluster.and_then(|c| c.one()).map_or("", |c| c.as_str());
        let allowed = match asked.user.name.as_str() {
            "alice" => cluster == "acme1" || cluster == "asleep1",
            "bob" => cluster == "root" && asked.verb == "get" && asked.resource == "workspaces",
            "kim" => cluster == "acme1" && asked.verb == "impersonate",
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

struct Served(Vec<Arc<ResourceInfo>>);

impl Resolver for Served {
    fn resolve(
        &self,
        _scope: &ClusterScope,
        group: &str,
        resource: &str,
        _identity: Option<&str>,
        _partial: bool,
    ) -> Resolved {
        let fits = |i: &&Arc<ResourceInfo>| &*i.gr.group == group && &*i.gr.resource == resource;
        self.0.iter().find(fits).map_or(Resolved::Unknown, |i| Resolved::Found(i.clone()))
    }

    fn list(&self, _scope: &ClusterScope) -> Vec<Arc<ResourceInfo>> {
        self.0.clone()
    }

    fn fingerprint(&self, _scope: &ClusterScope) -> u64 {
        1
    }

    fn ends(&self, _: &ClusterScope, _: &ResourceInfo) -> Option<watch::Receiver<bool>> {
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
    let Value::Object(crd) = crd else { unreachable!("an object was written just above") };
    let origin = Origin::Crd { name: "lamps.home.example.dev".into(), uid: "u1".into() };
    Arc::new(fp_schema::from_crd(&crd, Segment::CustomResources, origin).unwrap())
}

pub struct World {
    pub server: Arc<Server>,
    pub surface: Surface,
    pub gone: watch::Sender<bool>,
}

pub async fn world() -> World {
    world_of(vec![lamps()]).await
}

pub async fn world_of(infos: Vec<Arc<ResourceInfo>>) -> World {
    // Otherwise the pool does it on first use, for which a paused clock does not wait.
    infos.iter().for_each(|info| info.ensure_compiled().expect("the schemas are right"));
    let store = MemoryStore::new();
    let layout = Layout::new("/registry", infos.clone());
    let backend = StoreBackend::new(store, Arc::new(Informer::new()), layout);
    let pump = backend.load().await.unwrap();
    tokio::spawn(pump.run());
    let (gone, goes) = watch::channel(false);
    let health = ["/healthz", "/livez", "/readyz"].map(str::to_owned).into();
    let authorizer = Union(vec![
        Arc::new(AllowGroups(vec!["system:masters".into()])),
        Arc::new(AllowPaths(health)),
        Arc::new(Grants),
    ]);
    let user = |name: &str, groups: &[&str]| {
        (hash_token(&format!("{name}-token")), User::new(name, groups))
    };
    let tokens = HashedTokens(vec![
        user("admin", &["system:masters", "system:authenticated"]),
        user("alice", &["system:authenticated"]),
        user("bob", &["system:authenticated"]),
        user("carol", &["system:authenticated"]),
        user("kim", &["system:authenticated", "system:kcp:admin"]),
    ]);
    let surface = Surface {
        directory: Arc::new(Paths { gone: goes }),
        resolver: Arc::new(Served(infos)),
        authorizer: Arc::new(authorizer),
        admission: fp_admission::Chain(vec![]),
        backend: Arc::new(backend),
        outbound: Arc::new(|_, _| Box::pin(async { Err("nobody is called".to_owned()) })),
        converted: Arc::default(),
        writers: Arc::default(),
        gate: None,
        auditor: None,
        usage: Arc::default(),
        pool: Arc::default(),
    };
    let authenticator = Arc::new(Chain { authenticators: vec![Arc::new(tokens)], anonymous: true });
    let server = serve(&surface, authenticator, 0.0);
    World { server, surface, gone }
}

pub fn serve(
    surface: &Surface,
    authenticator: Arc<dyn Authenticator>,
    goaway_chance: f64,
) -> Arc<Server> {
    Server::new(Config {
        mounts: Mounts::new(Arc::new(surface.clone())),
        fairness: Some(Default::default()),
        join_trace: None,
        profiling: false,
        authenticator,
        health: Health::new(),
        version: json!({"major": "1", "minor": "36"}),
        openid: Some(OpenId { configuration: json!({"issuer": "i"}), keys: json!({"keys": []}) }),
        started: "2026-01-02T03:04:05Z".into(),
        external_address: "127.0.0.1:6443".into(),
        goaway_chance,
        stays_ready: false,
    })
}

pub fn peer(cert: ClientCert) -> Arc<Peer> {
    Arc::new(Peer::new(SocketAddr::from(([127, 0, 0, 1], 1)), cert))
}

/// One request: `METHOD target`, then a line per header, then an empty line and the body.
/// `as: alice` stands for her token.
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

pub struct Got {
    pub code: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Got {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("{:?}", self.body))
    }

    /// The code, and of a Status the reason and message.
    pub fn brief(&self) -> String {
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

impl World {
    pub async fn send(&self, text: &str) -> Got {
        self.send_as(text, peer(ClientCert::None)).await
    }

    pub async fn send_as(&self, text: &str, peer: Arc<Peer>) -> Got {
        let response = self.server.clone().handle(parse(text), peer).await;
        let (head, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        Got { code: head.status.as_u16(), headers: head.headers, body }
    }

    pub async fn check(&self, text: &str, want: Expect) {
        want.assert_eq(&self.send(text).await.brief());
    }

    pub async fn create(&self, name: &str, watts: u32) -> Got {
        let body = json!({"apiVersion": "home.example.dev/v1", "kind": "Lamp",
            "metadata": {"name": name}, "spec": {"watts": watts}});
        let head = format!("POST {LAMPS}\nas: alice\ncontent-type: application/json");
        self.send(&format!("{head}\n\n{body}")).await
    }
}

pub const LAMPS: &str = "/clusters/root:acme/apis/home.example.dev/v1/lamps";

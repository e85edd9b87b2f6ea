//! A test harness with a backend, a real store and a pump.

use std::sync::Arc;

use bytes::Bytes;
use fp_base::{ClusterName, ClusterScope, Gr, Identity, Revision, Segment};
use fp_informer::{Entry, Informer, ObjectKey};
use fp_keyspace::{Layout, PREFIX};
use fp_object::{Object, json};
use fp_schema::{Origin, ResourceInfo, Scope};
use fp_store::{Lifetime, MemoryStore, Op, Outcome, Store, Txn};
use fp_store_sql::SqliteStore;
use tokio::task::JoinHandle;

use crate::pump::Pump;
use crate::store::StoreBackend;
use crate::{
    Backend, Change, Collection, Error, Freshness, ListQuery, Page, Watch, WatchFrom, WatchItem,
};

pub struct Harness {
    pub backend: Arc<StoreBackend>,
    pub store: Arc<dyn Store>,
    pub configmaps: Arc<ResourceInfo>,
    pub shirts: Arc<ResourceInfo>,
    /// The same resource, bound from two exports.
    pub bound_shirts: [Arc<ResourceInfo>; 2],
    pump: Option<Pump>,
    pump_task: Option<JoinHandle<()>>,
    _dir: Option<tempfile::TempDir>,
}

/// Creates one harness per store type and starts their pumps. `ring_bytes_max` configures the
/// informer.
pub async fn harnesses(ring_bytes_max: usize) -> [Harness; 2] {
    let dir = tempfile::tempdir().expect("create temporary directory");
    let tuning = fp_store_sql::Tuning {
        n_readers: 2,
        ring_bytes_max: 1 << 20,
        compact_interval: None,
        compact_keep_revisions: 0,
    };
    let sqlite = SqliteStore::open(&dir.path().join("db"), tuning).expect("a new database opens");
    let mut harnesses = [
        Harness::new(MemoryStore::new(), ring_bytes_max).await,
        Harness::new(sqlite, ring_bytes_max).await,
    ];
    harnesses[1]._dir = Some(dir);
    harnesses.iter_mut().for_each(Harness::start_pump);
    harnesses
}

impl Harness {
    /// Creates a harness and loads the store, but does not start the pump.
    pub async fn new(store: Arc<dyn Store>, ring_bytes_max: usize) -> Self {
        let configmaps = fp_builtin::resource("", "configmaps").expect("built in").clone();
        let layout = Layout::new(PREFIX, fp_builtin::resources().iter().cloned());
        let informer = Arc::new(Informer::with_ring(ring_bytes_max));
        let backend = Arc::new(StoreBackend::new(store.clone(), informer, layout));
        let pump = Some(backend.load().await.expect("the store can be read"));
        let shirts = Arc::new(shirts());
        let bound_shirts = ["a", "b"].map(|letter| Arc::new(bound_shirts(letter)));
        let (pump_task, _dir) = (None, None);
        Self { backend, store, configmaps, shirts, bound_shirts, pump, pump_task, _dir }
    }

    pub fn start_pump(&mut self) {
        let pump = self.pump.take().expect("the pump is only started once");
        self.pump_task = Some(tokio::spawn(pump.run()));
    }

    pub async fn create(&self, key: &str, text: &str) -> Arc<Entry> {
        let object = object(key, text);
        let created = self.backend.create(&self.configmaps, &object_key(key), &object, &[]).await;
        created.expect("the object is new")
    }

    pub async fn create_shirt(&self, info: &Arc<ResourceInfo>, key: &str) -> Arc<Entry> {
        let mut shirt = object(key, "1");
        shirt.insert("apiVersion".into(), "example.dev/v1".into());
        self.backend.create(info, &object_key(key), &shirt, &[]).await.expect("the object is new")
    }

    pub async fn update(&self, current: &Entry, text: &str) -> Arc<Entry> {
        let object = object(&show_key(&current.key), text);
        let (info, key) = (&self.configmaps, &current.key);
        self.backend
            .update(info, key, current.revision, &object, &[])
            .await
            .expect("no concurrent writes")
    }

    pub async fn delete(&self, current: &Entry) -> Arc<Entry> {
        let deleted =
            self.backend.delete(&self.configmaps, &current.key, current.revision, &[]).await;
        deleted.expect("no concurrent writes")
    }

    pub async fn get(&self, key: &str, freshness: Freshness) -> Result<Option<Arc<Entry>>, Error> {
        self.backend.get(&self.configmaps, &object_key(key), freshness).await
    }

    pub async fn list(
        &self,
        scope: &ClusterScope,
        freshness: Freshness,
        start_after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<Page, Error> {
        let collection = Collection {
            info: &self.configmaps,
            scope,
            clusters: None,
            namespace: None,
            mixed: false,
        };
        self.backend
            .list(collection, ListQuery { freshness, start_after, limit, filter: None })
            .await
    }

    /// Returns the collection of shirts across all definitions.
    pub fn mixed<'a>(&'a self, namespace: Option<&'a str>) -> Collection<'a> {
        Collection {
            info: &self.shirts,
            scope: &ClusterScope::All,
            clusters: None,
            namespace,
            mixed: true,
        }
    }

    pub async fn list_mixed(
        &self,
        freshness: Freshness,
        start_after: Option<&ObjectKey>,
        limit: usize,
    ) -> Page {
        let query = ListQuery { freshness, start_after, limit, filter: None };
        self.backend.list(self.mixed(None), query).await.expect("the list succeeds")
    }

    pub async fn watch(
        &self,
        scope: &ClusterScope,
        from: WatchFrom,
    ) -> Result<Box<dyn Watch>, Error> {
        let collection = Collection {
            info: &self.configmaps,
            scope,
            clusters: None,
            namespace: None,
            mixed: false,
        };
        self.backend.watch(collection, from).await
    }

    /// Writes a raw value into the store.
    pub async fn put_raw(&self, key: &str, value: &'static [u8]) -> Revision {
        let value = Bytes::from_static(value);
        let op = Op::Put { key: key.into(), value, lifetime: Lifetime::Forever };
        match self.store.commit(Txn { compares: Vec::new(), ops: vec![op] }).await {
            Ok(Outcome::Committed(revisions)) => revisions[0],
            other => panic!("{other:?}"),
        }
    }
}

impl Drop for Harness {
    fn drop(&mut self) {
        if let Some(pump_task) = &self.pump_task {
            pump_task.abort();
        }
    }
}

pub fn root() -> ClusterScope {
    ClusterScope::One(ClusterName::root())
}

/// Parses a key written as `cluster/namespace/name`.
pub fn object_key(text: &str) -> ObjectKey {
    let parts: Vec<&str> = text.split('/').collect();
    crate::key(&ClusterName::parse(parts[0]).expect("a cluster name"), parts[1], parts[2])
}

/// Builds a ConfigMap with a single data entry.
pub fn object(key: &str, text: &str) -> Object {
    let key = object_key(key);
    let body = format!(
        r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"{}","namespace":"{}"}},"data":{{"k":"{text}"}}}}"#,
        key.name, key.namespace
    );
    json::decode(body.as_bytes()).expect("the test's object is JSON").object
}

pub fn show_key(key: &ObjectKey) -> String {
    format!("{}/{}/{}", key.cluster, key.namespace, key.name)
}

/// Formats a ConfigMap as `name=value`. Also asserts that its JSON matches the entry's revision and
/// cluster.
pub fn show(entry: &Entry) -> String {
    use fp_object::meta::Meta;
    let object = entry.object();
    assert_eq!(object.resource_version(), entry.revision.to_string());
    assert_eq!(object.annotation("kcp.io/cluster"), Some(entry.key.cluster.as_str()));
    format!("{}={}", object.name(), object.text(&["data", "k"]).unwrap_or("-"))
}

pub fn show_all(entries: &[Arc<Entry>]) -> String {
    entries.iter().map(|entry| show(entry)).collect::<Vec<_>>().join(" ")
}

pub fn show_change(change: &Change) -> String {
    let old = |old: &Arc<Entry>| {
        old.object().get("data").and_then(|d| d["k"].as_str().map(str::to_owned))
    };
    let old = change.old.as_ref().map(|entry| old(entry).unwrap_or_default());
    let old = old.map(|old| format!("<{old}")).unwrap_or_default();
    format!("{:?}:{}{old}", change.kind, show(&change.entry))
}

/// Formats a watch's items until it has delivered revision `until`.
pub async fn collect(watch: &mut Box<dyn Watch>, until: Revision) -> String {
    let mut out = Vec::new();
    let mut last = Revision::ZERO;
    while watch.delivered() < until {
        for item in watch.next().await.expect("the watch does not fail") {
            out.push(match &item {
                WatchItem::Change(change) => show_change(change),
                WatchItem::Synced(_) => "synced".into(),
            });
            if let WatchItem::Change(change) = item
                && change.old.is_some()
            {
                assert!(change.revision() > last, "revisions must increase");
                last = change.revision();
            }
        }
    }
    out.join(" ")
}

fn shirts() -> ResourceInfo {
    let origin = Origin::System { name: "shirts.example.dev".into() };
    info(Gr::new("example.dev", "shirts"), Segment::CustomResources, origin)
}

fn bound_shirts(letter: &str) -> ResourceInfo {
    let identity = Identity::parse(&letter.repeat(64)).expect("hex digits");
    let origin = Origin::Bound { name: letter.into(), schema_name: "v1.shirts.example.dev".into() };
    info(Gr::new("example.dev", "shirts"), Segment::Identity(identity), origin)
}

/// Builds a namespaced resource without a schema.
fn info(gr: Gr, segment: Segment, origin: Origin) -> ResourceInfo {
    ResourceInfo { segment, origin, ..ResourceInfo::minimal(gr, "Shirt", Scope::Namespaced) }
}

//! Derives a storage manifest by inspecting a server and its store.

use std::collections::BTreeMap;
use std::path::Path;

use fp_roll::manifest::{FORMAT, Manifest, Program, StorageFormat, VERSION, hash};
use it::Server;
use serde_json::{Map, Value};

const CLUSTERS: [&str; 4] = ["root", "system:admin", "system:shard", "system:system-crds"];

/// The resources that bootstrap writes, as pairs of API path and name in the manifest.
const BOOTSTRAP_RESOURCES: [(&str, &str); 11] = [
    ("api/v1", "namespaces"),
    ("apis/rbac.authorization.k8s.io/v1", "clusterroles.rbac.authorization.k8s.io"),
    ("apis/rbac.authorization.k8s.io/v1", "clusterrolebindings.rbac.authorization.k8s.io"),
    ("apis/rbac.authorization.k8s.io/v1", "roles.rbac.authorization.k8s.io"),
    ("apis/rbac.authorization.k8s.io/v1", "rolebindings.rbac.authorization.k8s.io"),
    ("apis/apiextensions.k8s.io/v1", CRDS),
    ("apis/apis.kcp.io/v1alpha1", SCHEMAS),
    ("apis/apis.kcp.io/v1alpha2", EXPORTS),
    ("apis/apis.kcp.io/v1alpha2", "apibindings.apis.kcp.io"),
    ("apis/core.kcp.io/v1alpha1", "logicalclusters.core.kcp.io"),
    ("apis/tenancy.kcp.io/v1alpha1", "workspacetypes.tenancy.kcp.io"),
];
const CRDS: &str = "customresourcedefinitions.apiextensions.k8s.io";
const SCHEMAS: &str = "apiresourceschemas.apis.kcp.io";
const EXPORTS: &str = "apiexports.apis.kcp.io";

/// Objects of those resources that are created by controllers instead.
const NOT_BOOTSTRAP: [&str; 2] = [
    "root/clusterrolebindings.rbac.authorization.k8s.io/workspace-admin",
    "root/namespaces/kcp-system",
];

/// The bootstrap schemas and objects that a server serves.
#[derive(Default)]
pub struct BootstrapContent {
    pub schemas: BTreeMap<String, String>,
    pub objects: BTreeMap<String, String>,
    /// The CRDs and the exported APIResourceSchemas.
    definitions: Vec<Value>,
}

impl BootstrapContent {
    pub fn fetch(server: &Server) -> Self {
        let (mut out, mut schemas, mut exported) = (Self::default(), Vec::new(), Vec::new());
        for (cluster, (gv, gr)) in
            CLUSTERS.iter().flat_map(|c| BOOTSTRAP_RESOURCES.map(|kind| (c, kind)))
        {
            let plural = gr.split('.').next().unwrap_or_default();
            let response = server.shard_admin(
                "GET",
                &format!("/clusters/{cluster}/{gv}/{plural}"),
                &Value::Null,
            );
            // Not every cluster has workspace types.
            if response.code == 404 {
                continue;
            }
            assert_eq!(response.code, 200, "{cluster} {gr}: {}", response.text());
            let list = response.json();
            for object in items(&list) {
                let meta = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
                let (namespace, name) = (meta("namespace").to_owned(), meta("name").to_owned());
                if gr == CRDS || gr == SCHEMAS {
                    out.schemas.insert(name, hash(&object));
                    let destination = if gr == CRDS { &mut out.definitions } else { &mut schemas };
                    destination.push(Value::Object(object));
                    continue;
                }
                let slash = if namespace.is_empty() { "" } else { "/" };
                let id = format!("{cluster}/{gr}/{namespace}{slash}{name}");
                if gr == EXPORTS {
                    let resources = object["spec"]["resources"].as_array().cloned();
                    exported.extend(resources.unwrap_or_default());
                }
                if !NOT_BOOTSTRAP.contains(&&*id) {
                    out.objects.insert(id, hash(&object));
                }
            }
        }
        schemas.retain(|schema| exported.iter().any(|e| e["schema"] == schema["metadata"]["name"]));
        out.definitions.extend(schemas);
        out
    }

    /// Builds the manifest, reading each resource's encoding from the SQLite `file`. The server
    /// must be stopped.
    pub fn into_manifest(self, file: &Path, program: Program, table: u64) -> Manifest {
        let mut resources: BTreeMap<String, StorageFormat> = BTreeMap::new();
        for definition in &self.definitions {
            let spec = &definition["spec"];
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let versions = spec["versions"].as_array().cloned().unwrap_or_default();
            let storage = versions.iter().find(|version| version["storage"] == true);
            let version = text(&storage.expect("one version is stored")["name"]);
            let name = format!("{}.{}", text(&spec["names"]["plural"]), text(&spec["group"]));
            resources.insert(name, StorageFormat { version, codec: "json".into() });
        }
        for (key, value) in rows(file) {
            let Some((name, codec)) = resource_and_codec(&key, &value) else { continue };
            let known = resources.entry(name).or_insert_with(|| codec.clone());
            assert_eq!(*known, codec, "{key}");
        }
        let Self { schemas, objects, .. } = self;
        Manifest {
            format: FORMAT.into(),
            version: VERSION,
            program,
            table,
            resources,
            schemas,
            objects,
        }
    }
}

/// Returns the items of a list. Adds their kind and apiVersion, which lists of built-in resources
/// omit.
fn items(list: &Value) -> Vec<Map<String, Value>> {
    let kind = list["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).expect("a list");
    let all = list["items"].as_array().cloned().unwrap_or_default();
    let with_type_meta = |item: Value| {
        let mut object = item.as_object().cloned().expect("an object");
        object.entry("kind").or_insert_with(|| kind.into());
        object.entry("apiVersion").or_insert_with(|| list["apiVersion"].clone());
        object
    };
    all.into_iter().map(with_type_meta).collect()
}

/// Returns all live keys under `/registry/` with their values.
fn rows(file: &Path) -> Vec<(String, Vec<u8>)> {
    let conn = rusqlite::Connection::open(file).expect("open the store");
    let newest = "SELECT name, value FROM kine WHERE deleted = 0 AND name LIKE '/registry/%'
                  AND id IN (SELECT max(id) FROM kine GROUP BY name)";
    let mut query = conn.prepare(newest).expect("read the store");
    let rows = query.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).expect("read the store");
    rows.map(|row| row.expect("a row")).collect()
}

/// Returns a row's resource name and encoding, or `None` if the key doesn't belong to an object.
fn resource_and_codec(key: &str, value: &[u8]) -> Option<(String, StorageFormat)> {
    let mut parts = key.strip_prefix("/registry/")?.split('/');
    let (group, resource) = (parts.next()?, parts.next()?);
    let name = if group == "core" { resource.into() } else { format!("{resource}.{group}") };
    let (api_version, codec) = if value.starts_with(b"k8s\0") {
        let unknown = fp_object::proto::unwrap(value).expect("a value in protobuf");
        (unknown.api_version.to_owned(), "protobuf")
    } else {
        let object: Value = serde_json::from_slice(value).expect("a value in JSON");
        (object["apiVersion"].as_str().expect("a version").to_owned(), "json")
    };
    let version = api_version.rsplit('/').next().unwrap_or_default().to_owned();
    Some((name, StorageFormat { version, codec: codec.into() }))
}

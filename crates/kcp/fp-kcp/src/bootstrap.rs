//! Plans the objects that a new shard needs before it is ready. The plan is a list of levels, each
//! depending on the previous one. The writes of a level share a store commit.
//!
//! Follows kcp's `config/{system-crds,shard,root-phase0,root}` and `pkg/authorization/bootstrap`.
//! Existing objects are never rewritten, except to establish a system CRD or to update the URLs in
//! this shard's Shard object.

use std::collections::BTreeSet;

use fp_base::{ClusterName, Gr, Gv, Gvr};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

use crate::names::{self, group, system};
use crate::{api, assets};

/// Shard-specific settings.
pub struct Config {
    pub shard_name: String,
    pub base_url: String,
    pub external_url: String,
    pub virtual_workspace_url: String,
    /// The enabled batteries, such as `workspace-types` and `metrics-viewer`.
    pub batteries: BTreeSet<String>,
    /// The groups that may create home workspaces.
    pub home_creator_groups: Vec<String>,
    /// The current time in RFC 3339 format, in UTC and with second precision.
    pub now: String,
}

impl Config {
    fn is_root_shard(&self) -> bool {
        self.shard_name == "root"
    }
}

/// A single write, performed as `system:masters`.
#[derive(Debug, Clone, PartialEq)]
pub struct BootstrapWrite {
    pub cluster: ClusterName,
    pub gvr: Gvr,
    pub kind: WriteKind,
    pub object: Object,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteKind {
    /// Creates the object, unless it has been created in the meantime.
    Create,
    /// Replaces the main resource. The object includes its resourceVersion if it was read from the
    /// store.
    Update,
    /// Replaces `status`. No resourceVersion is needed, because there are no other writers this
    /// early.
    Status,
}

/// Writes that can run concurrently, once all earlier levels are done and the resources in `needs`
/// are served.
#[derive(Debug, PartialEq)]
pub struct Level {
    /// The name shown in logs and startup progress.
    pub name: &'static str,
    pub needs: Vec<(ClusterName, Gr)>,
    pub writes: Vec<BootstrapWrite>,
}

/// Looks up a stored object by cluster, resource, namespace and name.
pub type ObjectLookup<'a> = &'a dyn Fn(&ClusterName, &Gr, &str, &str) -> Option<Object>;

/// Returns the levels that still have writes. The result is empty once bootstrap is complete.
pub fn plan(config: &Config, lookup: ObjectLookup<'_>) -> Vec<Level> {
    let planner = Planner { config, lookup };
    let mut levels = vec![planner.definitions(), planner.policies(), planner.clusters()];
    if config.is_root_shard() {
        levels.push(planner.root_apis());
    }
    levels.push(planner.bindings());
    if config.is_root_shard() {
        levels.push(planner.root_content());
    }
    levels.retain(|level| !level.writes.is_empty());
    levels
}

struct Planner<'a> {
    config: &'a Config,
    lookup: ObjectLookup<'a>,
}

impl Planner<'_> {
    /// Plans the CRDs, namespaces and cluster-wide roles, which only depend on built-in resources.
    fn definitions(&self) -> Level {
        let admin = ClusterName::system(system::ADMIN);
        let crds = ClusterName::system(system::SYSTEM_CRDS);
        let mut writes = Vec::new();
        for text in assets::SYSTEM_CRDS {
            self.create(&mut writes, &crds, assets::parse_object(text));
        }
        for name in ["default", "kube-public", "kube-system"] {
            self.create(&mut writes, &admin, namespace(name, false));
        }
        self.create(&mut writes, &ClusterName::system(system::SHARD), namespace("default", true));
        for object in filter_by_scope(admin_policy(), true) {
            self.create(&mut writes, &admin, object);
        }
        if self.config.is_root_shard() {
            self.create(&mut writes, &ClusterName::root(), namespace("default", true));
            for object in filter_by_scope(self.root_policy(), true) {
                self.update_home_creators(&mut writes, &object);
                self.create(&mut writes, &ClusterName::root(), object);
            }
        }
        Level { name: "definitions and policies", needs: Vec::new(), writes }
    }

    /// Plans the namespaced objects and marks the system CRDs as established.
    fn policies(&self) -> Level {
        let admin = ClusterName::system(system::ADMIN);
        let crds = ClusterName::system(system::SYSTEM_CRDS);
        let mut writes = Vec::new();
        for text in assets::SYSTEM_CRDS {
            self.establish(&mut writes, &crds, assets::parse_object(text));
        }
        for object in filter_by_scope(admin_policy(), false) {
            self.create(&mut writes, &admin, object);
        }
        let since = self.config.now.get(..10).unwrap_or_default();
        let tracking = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "data": {"since": since},
            "metadata": {"name": "kube-apiserver-legacy-service-account-token-tracking", "namespace": "kube-system"},
        });
        self.create(&mut writes, &admin, object(tracking));
        if self.config.is_root_shard() {
            for object in filter_by_scope(self.root_policy(), false) {
                self.create(&mut writes, &ClusterName::root(), object);
            }
        }
        Level { name: "namespaced policies", needs: Vec::new(), writes }
    }

    fn clusters(&self) -> Level {
        let shard = ClusterName::system(system::SHARD);
        let mut writes = Vec::new();
        let logical_cluster = |annotations: Value| {
            object(json!({
                "apiVersion": "core.kcp.io/v1alpha1", "kind": "LogicalCluster", "spec": {},
                "metadata": {"name": names::LOGICAL_CLUSTER, "annotations": annotations},
            }))
        };
        self.create(&mut writes, &shard, logical_cluster(json!({names::CREATE_ONLY: "true"})));
        let mut needs = vec![(shard, Gr::new(group::CORE, "logicalclusters"))];
        if self.config.is_root_shard() {
            let owner = api::UserInfo {
                username: names::users::ROOT_OWNER.into(),
                ..api::UserInfo::default()
            };
            let annotations = json!({
                names::CREATE_ONLY: "true",
                names::LOGICAL_CLUSTER_TYPE: "root:root",
                names::OWNER: owner.to_json(),
            });
            self.create(&mut writes, &ClusterName::root(), logical_cluster(annotations));
            for text in assets::ROOT_SCHEMAS {
                self.create(&mut writes, &ClusterName::root(), assets::parse_object(text));
            }
            needs.push((ClusterName::root(), Gr::new(group::APIS, "apiresourceschemas")));
        }
        Level { name: "logical clusters and schemas", needs, writes }
    }

    fn root_apis(&self) -> Level {
        let root = ClusterName::root();
        let mut writes = Vec::new();
        for export in assets::parse_list(assets::ROOT_EXPORTS) {
            self.create(&mut writes, &root, export);
        }
        Level {
            name: "exports of root",
            needs: vec![(root, Gr::new(group::APIS, "apiexports"))],
            writes,
        }
    }

    fn bindings(&self) -> Level {
        let shard = ClusterName::system(system::SHARD);
        let mut writes = Vec::new();
        let binding = |export: &str| {
            object(json!({
                "apiVersion": "apis.kcp.io/v1alpha2", "kind": "APIBinding", "metadata": {"name": export},
                "spec": {"reference": {"export": {"name": export, "path": "root"}}},
            }))
        };
        for export in [
            "shards.core.kcp.io",
            "tenancy.kcp.io",
            "topology.kcp.io",
            "cache.kcp.io",
            "migration.kcp.io",
        ] {
            self.create(&mut writes, &shard, binding(export));
        }
        if self.config.is_root_shard() {
            for export in ["shards.core.kcp.io", "tenancy.kcp.io", "topology.kcp.io"] {
                self.create(&mut writes, &ClusterName::root(), binding(export));
            }
        }
        Level {
            name: "bindings",
            needs: vec![(shard, Gr::new(group::APIS, "apibindings"))],
            writes,
        }
    }

    /// Plans the objects in `root` whose resources are provided by bindings.
    fn root_content(&self) -> Level {
        let root = ClusterName::root();
        let mut writes = Vec::new();
        self.ensure_shard(&mut writes, &root);
        for mut kind in assets::parse_list(assets::ROOT_TYPES) {
            if kind.name() == "root" && !self.config.batteries.contains("workspace-types") {
                kind.remove_at(&["spec", "defaultChildWorkspaceType"]);
            }
            if self.is_included(&kind) {
                self.create(&mut writes, &root, kind);
            }
        }
        let needs = vec![
            (root.clone(), Gr::new(group::CORE, "shards")),
            (root.clone(), Gr::new(group::TENANCY, "workspacetypes")),
            // Clients often create a workspace as soon as the server is ready.
            (root, Gr::new(group::TENANCY, "workspaces")),
        ];
        Level { name: "shard and workspace types", needs, writes }
    }

    /// Creates this shard's Shard object, or updates its URLs to match the flags.
    fn ensure_shard(&self, writes: &mut Vec<BootstrapWrite>, root: &ClusterName) {
        let config = self.config;
        let urls = json!({
            "baseURL": config.base_url,
            "externalURL": config.external_url,
            "virtualWorkspaceURL": config.virtual_workspace_url,
        });
        let desired = object(json!({
            "apiVersion": "core.kcp.io/v1alpha1", "kind": "Shard", "spec": urls,
            "metadata": {"name": config.shard_name, "labels": {names::SHARD_NAME_LABEL: config.shard_name}},
        }));
        let gvr = Gvr::new(group::CORE, "v1alpha1", "shards");
        let Some(mut stored) = (self.lookup)(root, &gvr.gr(), "", &config.shard_name) else {
            self.create(writes, root, desired);
            return;
        };
        let spec = stored.map_mut(&["spec"]);
        let differs = urls
            .as_object()
            .expect("built from an object literal")
            .iter()
            .any(|(key, url)| spec.get(key) != Some(url));
        if differs {
            spec.extend(urls.as_object().expect("built from an object literal").clone());
            writes.push(BootstrapWrite {
                cluster: root.clone(),
                gvr,
                kind: WriteKind::Update,
                object: stored,
            });
        }
    }

    /// Makes an existing binding of the home creators follow the flag.
    fn update_home_creators(&self, writes: &mut Vec<BootstrapWrite>, desired: &Object) {
        if desired.name() != HOME_CREATORS {
            return;
        }
        let (cluster, gvr) = (ClusterName::root(), gvr(desired));
        let Some(mut object) = (self.lookup)(&cluster, &gvr.gr(), "", HOME_CREATORS) else {
            return;
        };
        let subjects = |binding: &Object| {
            binding.get("subjects").and_then(Value::as_array).cloned().unwrap_or_default()
        };
        if subjects(&object) != subjects(desired) {
            object.insert("subjects".into(), subjects(desired).into());
            writes.push(BootstrapWrite { cluster, gvr, kind: WriteKind::Update, object });
        }
    }

    fn root_policy(&self) -> Vec<Object> {
        let mut all = assets::parse_list(assets::ROOT_RBAC);
        all.extend(assets::parse_list(assets::ROOT_METRICS_VIEWER));
        all.retain(|o| self.is_included(o));
        for binding in &mut all {
            if binding.name() == HOME_CREATORS && binding.kind() == "ClusterRoleBinding" {
                let group =
                    |name: &String| json!({"apiGroup": group::RBAC, "kind": "Group", "name": name});
                binding.insert(
                    "subjects".into(),
                    self.config.home_creator_groups.iter().map(group).collect(),
                );
            }
        }
        all
    }

    fn is_included(&self, object: &Object) -> bool {
        object
            .annotation(names::BATTERY)
            .is_none_or(|battery| self.config.batteries.contains(battery))
    }

    fn create(&self, writes: &mut Vec<BootstrapWrite>, cluster: &ClusterName, object: Object) {
        let gvr = gvr(&object);
        if (self.lookup)(cluster, &gvr.gr(), object.namespace(), object.name()).is_none() {
            writes.push(BootstrapWrite {
                cluster: cluster.clone(),
                gvr,
                kind: WriteKind::Create,
                object,
            });
        }
    }

    /// Marks a system CRD as established. Its names cannot conflict, so it does not have to wait
    /// for the CRD controller.
    fn establish(&self, writes: &mut Vec<BootstrapWrite>, cluster: &ClusterName, mut crd: Object) {
        let gvr = gvr(&crd);
        let stored = (self.lookup)(cluster, &gvr.gr(), "", crd.name());
        if stored.is_some_and(|crd| crate::conditions::is_true(&crd, "Established")) {
            return;
        }
        crd.insert("status".into(), established_status(&crd, &self.config.now));
        writes.push(BootstrapWrite {
            cluster: cluster.clone(),
            gvr,
            kind: WriteKind::Status,
            object: crd,
        });
    }
}

/// The binding whose subjects are [`Config::home_creator_groups`].
const HOME_CREATORS: &str = "system:kcp:configured-group:home-clusterworkspace-create";

/// Builds the status of an established CRD whose names have been accepted.
pub fn established_status(crd: &Object, now: &str) -> Value {
    let versions = crd.at(&["spec", "versions"]).and_then(Value::as_array);
    let storage = versions.into_iter().flatten().find(|v| v["storage"] == true);
    json!({
        "acceptedNames": crd.at(&["spec", "names"]),
        "conditions": [
            {"lastTransitionTime": now, "message": "no conflicts found", "reason": "NoConflicts", "status": "True", "type": "NamesAccepted"},
            {"lastTransitionTime": now, "message": "the initial names have been accepted", "reason": "InitialNamesAccepted", "status": "True", "type": "Established"},
        ],
        "storedVersions": [storage.map(|v| &v["name"])],
    })
}

fn admin_policy() -> Vec<Object> {
    let mut all = assets::parse_list(assets::ADMIN_KUBE_RBAC);
    all.extend(assets::parse_list(assets::ADMIN_KCP_RBAC));
    all
}

/// Keeps either the cluster-scoped or the namespaced objects.
fn filter_by_scope(mut objects: Vec<Object>, cluster_scoped: bool) -> Vec<Object> {
    objects.retain(|o| o.namespace().is_empty() == cluster_scoped);
    objects
}

fn namespace(name: &str, create_only: bool) -> Object {
    let mut out =
        object(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
    if create_only {
        out.set_annotation(names::CREATE_ONLY, "true");
    }
    out
}

fn object(value: Value) -> Object {
    match value {
        Value::Object(object) => object,
        _ => unreachable!("callers pass objects"),
    }
}

/// Returns the resource of a bootstrap object. All of their kinds form the plural by adding "s".
fn gvr(object: &Object) -> Gvr {
    let gv = Gv::parse(object.api_version()).expect("assets have an apiVersion");
    Gvr::new(&gv.group, &gv.version, &format!("{}s", object.kind().to_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    type ObjectId = (String, String, String, String);

    fn config() -> Config {
        Config {
            shard_name: "root".into(),
            base_url: "https://127.0.0.1:6444".into(),
            external_url: "https://127.0.0.1:6444".into(),
            virtual_workspace_url: "https://127.0.0.1:6444".into(),
            batteries: ["workspace-types".to_owned()].into(),
            home_creator_groups: vec!["system:authenticated".into()],
            now: "2026-01-02T03:04:05Z".into(),
        }
    }

    fn key(write: &BootstrapWrite) -> ObjectId {
        let gr = write.gvr.gr().to_string();
        (write.cluster.to_string(), gr, write.object.namespace().into(), write.object.name().into())
    }

    /// Applies a plan to a store without controllers.
    fn run(config: &Config, store: &mut HashMap<ObjectId, Object>) -> Vec<Level> {
        let levels = plan(config, &|cluster, gr, namespace, name| {
            store
                .get(&(cluster.to_string(), gr.to_string(), namespace.into(), name.into()))
                .cloned()
        });
        for write in levels.iter().flat_map(|l| &l.writes) {
            let before = store.insert(key(write), write.object.clone());
            assert_eq!(before.is_none(), write.kind == WriteKind::Create, "{:?}", key(write));
        }
        levels
    }

    #[test]
    fn is_idempotent() {
        let mut store = HashMap::new();
        let levels = run(&config(), &mut store);
        let text: String =
            levels.iter().map(|l| format!("{}: {}\n", l.name, l.writes.len())).collect();
        expect_test::expect![[r#"
            definitions and policies: 158
            namespaced policies: 23
            logical clusters and schemas: 14
            exports of root: 5
            bindings: 8
            shard and workspace types: 6
        "#]]
        .assert_eq(&text);
        assert_eq!(run(&config(), &mut store), []);
    }

    /// Stores from Go kcp and from older versions have other descriptions, or none. Schemas are
    /// immutable, and taking over a store must not write to it.
    #[test]
    fn keeps_stored_descriptions() {
        let mut store = HashMap::new();
        run(&config(), &mut store);
        for stored in store.values_mut() {
            let versions = stored.get_mut("spec").and_then(|spec| spec.get_mut("versions"));
            for version in versions.and_then(Value::as_array_mut).into_iter().flatten() {
                version["schema"] = json!({"description": "Another text."});
            }
        }
        assert_eq!(run(&config(), &mut store), []);
    }

    #[test]
    fn respects_config() {
        let mut store = HashMap::new();
        let plain =
            Config { batteries: BTreeSet::new(), home_creator_groups: Vec::new(), ..config() };
        run(&plain, &mut store);
        let get = |gr: &str, name: &str| {
            store.get(&("root".into(), gr.into(), String::new(), name.into()))
        };
        assert!(get("workspacetypes.tenancy.kcp.io", "organization").is_none());
        let root_type = get("workspacetypes.tenancy.kcp.io", "root").unwrap();
        assert!(root_type.at(&["spec", "defaultChildWorkspaceType"]).is_none());
        assert_eq!(
            get("clusterrolebindings.rbac.authorization.k8s.io", HOME_CREATORS).unwrap()["subjects"],
            json!([])
        );
        assert!(get("clusterroles.rbac.authorization.k8s.io", "metrics-viewer").is_none());

        let moved = Config { base_url: "https://other".into(), ..plain };
        let levels = run(&moved, &mut store);
        assert_eq!(levels.len(), 1);
        assert_eq!(levels[0].writes.len(), 1);
        assert_eq!(levels[0].writes[0].object["spec"]["baseURL"], "https://other");
    }

    #[test]
    fn non_root_shard_does_not_write_to_root() {
        let other = Config { shard_name: "alpha".into(), ..config() };
        let levels = run(&other, &mut HashMap::new());
        assert!(levels.iter().flat_map(|l| &l.writes).all(|w| w.cluster != ClusterName::root()));
    }

    /// Returns whether every field of `planned` has the same value in `recorded`. Descriptions are
    /// skipped, because we write our own.
    fn is_subset(planned: &Value, recorded: &Value) -> bool {
        match (planned, recorded) {
            (Value::Object(a), Value::Object(b)) => a.iter().all(|(k, v)| {
                matches!(k.as_str(), names::CREATE_ONLY | "lastTransitionTime" | "since")
                    || (k == "description" && v.is_string())
                    || b.get(k).map_or(*v == json!({}), |w| is_subset(v, w))
            }),
            (Value::Array(a), Value::Array(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(v, w)| is_subset(v, w))
            }
            _ => planned == recorded,
        }
    }

    /// Compares the plan with the objects recorded from a freshly started Go kcp, if they are
    /// available. Every planned object must match, and the remaining ones must be those that
    /// controllers create.
    #[test]
    fn matches_go_kcp() {
        let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../../shared/golden");
        if !std::path::Path::new(golden).exists() {
            eprintln!("skipped: no recorded objects found next to the repository");
            return;
        }
        let mut store = HashMap::new();
        run(&config(), &mut store);
        let mut unplanned = BTreeSet::new();
        for cluster in ["root", "system:admin", "system:shard", "system:system-crds"] {
            let file = format!("{golden}/objects-{}.json", cluster.replace(':', "_"));
            for recorded in assets::parse_list(&std::fs::read_to_string(file).unwrap()) {
                let gr = gvr(&recorded).gr().to_string();
                let key = (
                    cluster.into(),
                    gr.clone(),
                    recorded.namespace().into(),
                    recorded.name().into(),
                );
                match store.remove(&key) {
                    Some(planned) => {
                        assert!(
                            is_subset(
                                &Value::Object(planned.clone()),
                                &Value::Object(recorded.clone())
                            ),
                            "{planned:?} {recorded:?}"
                        );
                    }
                    None => {
                        unplanned.insert(format!("{cluster} {gr} {}", recorded.namespace()));
                    }
                }
            }
        }
        // The recording does not include schemas.
        store.retain(|(_, gr, ..), _| gr != "apiresourceschemas.apis.kcp.io");
        assert_eq!(store.keys().collect::<Vec<_>>(), Vec::<&ObjectId>::new());
        let text: String = unplanned.iter().map(|l| format!("{}\n", l.trim_end())).collect();
        expect_test::expect![[r#"
            root clusterrolebindings.rbac.authorization.k8s.io
            root configmaps default
            root configmaps kcp-system
            root namespaces
            root secrets kcp-system
            root serviceaccounts default
            root serviceaccounts kcp-system
            root workspaces.tenancy.kcp.io
            system:admin configmaps default
            system:admin configmaps kube-public
            system:admin configmaps kube-system
            system:admin serviceaccounts default
            system:admin serviceaccounts kube-public
            system:admin serviceaccounts kube-system
            system:shard configmaps default
            system:shard serviceaccounts default
        "#]]
        .assert_eq(&text);
    }
}

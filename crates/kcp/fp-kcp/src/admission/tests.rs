//! Tests the full admission chain against a few workspaces, using the real authorizer.

use fp_admission::namespace::NamespaceState;
use fp_admission::{Attributes, Chain, Operation};
use fp_auth::union::{AllowGroups, Union};
use fp_auth::{AUTHENTICATED, User};
use fp_base::{Gr, Identity, Segment};
use fp_informer::{Change, ChangeKind, TableId};
use fp_object::meta::Meta;
use fp_schema::{Origin, ResourceInfo, Subresource};
use serde_json::{Value, json};

use super::counts::SizeLimits;
use super::*;
use crate::indexes::Indexes;
use crate::testing::{cluster, entry, key, object};

const IDENTITY: &str = "8b12fa27a3c48b89e06f37d21638ebe26171f1f0ec18dbdc04f4dbeac38c0322";

struct Fixture {
    chain: Chain,
    indexes: Indexes,
}

impl Fixture {
    fn new() -> Self {
        let indexes = Indexes::new(Vec::new(), SizeLimits::default());
        let union = Union(vec![
            Arc::new(AllowGroups(vec!["system:masters".into()])),
            Arc::new(indexes.authorizer()),
        ]);
        let context = PluginContext {
            pool: Arc::default(),
            clusters: indexes.clusters.clone(),
            objects: indexes.objects.clone(),
            paths: indexes.paths.clone(),
            types: indexes.type_lookup(),
            exports: indexes.exports.clone(),
            consumers: indexes.consumers.clone(),
            rbac: indexes.rbac.clone(),
            resolver: indexes.resolver.clone(),
            namespace: Arc::new(|_, name| {
                let found = match name.as_str() {
                    "default" => NamespaceState::Active,
                    "ending" => NamespaceState::Terminating,
                    _ => NamespaceState::Missing,
                };
                Box::pin(async move { Ok(found) })
            }),
            authorizer: Arc::new(union),
        };
        let fixture = Self { chain: Chain(plugins(&context)), indexes };
        fixture.populate();
        fixture
    }

    fn populate(&self) {
        for text in [crate::assets::ADMIN_KUBE_RBAC, crate::assets::ADMIN_KCP_RBAC] {
            crate::assets::parse_list(text)
                .into_iter()
                .for_each(|o| self.put("system:admin", "", Value::Object(o)));
        }
        for text in
            [crate::assets::ROOT_RBAC, crate::assets::ROOT_EXPORTS, crate::assets::ROOT_TYPES]
        {
            for mut object in crate::assets::parse_list(text) {
                object.set_annotation(names::PATH, "root");
                if object.name() == "tenancy.kcp.io" && object.kind() == "APIExport" {
                    object.map_mut(&["status"]).insert("identityHash".into(), IDENTITY.into());
                }
                self.put("root", "customresources", Value::Object(object));
            }
        }
        let admin = |user: &str| {
            json!({
                "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
                "metadata": {"name": "workspace-admin"},
                "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
                "subjects": [{"kind": "User", "name": user}],
            })
        };
        for (name, path, kind, groups) in [
            ("root", "", "root:root", ""),
            ("c-acme", "root:acme", "root:organization", ""),
            ("c-team", "root:acme:team", "root:universal", "devs"),
        ] {
            let parent = if name == "c-team" { "c-acme" } else { "root" };
            let owned = path.rsplit(':').next().unwrap_or("");
            let owner = json!({"cluster": parent, "name": owned, "uid": path});
            let object = json!({
                "apiVersion": "core.kcp.io/v1alpha1", "kind": "LogicalCluster",
                "metadata": {"name": "cluster", "annotations": {
                    names::PATH: path, names::LOGICAL_CLUSTER_TYPE: kind, names::REQUIRED_GROUPS: groups,
                }},
                "spec": {"owner": owner},
                "status": {"phase": "Ready"},
            });
            self.put(name, "customresources", object);
            self.put(name, "", admin("alice"));
        }
        for (parent, name, cluster) in [("root", "acme", "c-acme"), ("c-acme", "team", "c-team")] {
            let uid = if name == "acme" { "root:acme" } else { "root:acme:team" };
            let workspace = json!({
                "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace",
                "metadata": {"name": name, "uid": uid},
                "spec": {"cluster": cluster}, "status": {"phase": "Ready"},
            });
            self.put(parent, "", workspace);
        }
        self.put(
            "c-acme",
            "customresources",
            json!({
                "apiVersion": "apis.kcp.io/v1alpha2", "kind": "APIExport",
                "metadata": {"name": "gadgets", "annotations": {names::PATH: "root:acme"}}, "spec": {},
            }),
        );
    }

    fn put(&self, cluster_name: &str, segment: &str, object: Value) {
        let group = object["apiVersion"].as_str().unwrap().split_once('/').unwrap().0.to_owned();
        let resource = format!("{}s", object["kind"].as_str().unwrap().to_lowercase());
        let segment = match group.as_str() {
            group::RBAC => "",
            group::TENANCY => IDENTITY,
            _ => segment,
        };
        let text = |path: &str| object["metadata"][path].as_str().unwrap_or("").to_owned();
        let key = key(cluster_name, &text("namespace"), &text("name"));
        let table =
            TableId { gr: Gr::new(&group, &resource), segment: Segment::parse(segment).unwrap() };
        let entry = Arc::new(entry(&key, object));
        let change = Change { kind: ChangeKind::Added, entry, old: None };
        self.indexes.objects.apply(&table.gr, &change);
        self.indexes.apply(&table, &change);
    }

    /// Runs the chain. Returns the mutated object or the rejection message.
    async fn run(
        &self,
        user: &User,
        cluster_name: &str,
        gr: &str,
        operation: Operation,
        old: Option<&Value>,
        new: Option<Value>,
    ) -> Result<Value, String> {
        let info = info(gr);
        let cluster_name = cluster(cluster_name);
        let old = old.cloned().map(object);
        let mut new = new.map(object);
        let name = new.as_ref().or(old.as_ref()).map_or("", |o| o.name()).to_owned();
        let namespace = new.as_ref().or(old.as_ref()).map_or("", |o| o.namespace()).to_owned();
        let is_v1alpha1 = new.as_ref().is_some_and(|o| o.api_version() == "apis.kcp.io/v1alpha1");
        let attributes = Attributes {
            user,
            cluster: &cluster_name,
            info: &info,
            version: if is_v1alpha1 { "v1alpha1" } else { "v1alpha2" },
            sub: Subresource::Main,
            operation,
            namespace: &namespace,
            name: &name,
            dry_run: false,
            old: old.as_ref(),
        };
        if let Some(object) = &mut new {
            self.chain.mutate(&attributes, object).await.map_err(|s| s.message)?;
        }
        self.chain.validate(&attributes, new.as_ref()).await.map_err(|s| s.message)?;
        Ok(new.map_or(Value::Null, Value::Object))
    }

    async fn create(
        &self,
        user: &User,
        cluster_name: &str,
        gr: &str,
        new: Value,
    ) -> Result<Value, String> {
        self.run(user, cluster_name, gr, Operation::Create, None, Some(new)).await
    }

    async fn update(
        &self,
        user: &User,
        cluster_name: &str,
        gr: &str,
        old: &Value,
        new: Value,
    ) -> Result<Value, String> {
        self.run(user, cluster_name, gr, Operation::Update, Some(old), Some(new)).await
    }
}

fn info(gr: &str) -> ResourceInfo {
    let (resource, group) = gr.split_once('.').unwrap_or((gr, ""));
    let crd = json!({"metadata": {"name": gr}, "spec": {
        "group": group, "scope": "Cluster", "names": {"plural": resource, "singular": "x", "kind": "X", "listKind": "L"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}],
    }});
    let segment = Segment::Identity(Identity::parse(IDENTITY).unwrap());
    fp_schema::crd::from_crd(&object(crd), segment, Origin::Builtin).unwrap()
}

fn alice() -> User {
    User::new("alice", &[AUTHENTICATED, "devs"])
}

fn bob() -> User {
    User::new("bob", &[AUTHENTICATED])
}

fn master() -> User {
    User::new("m", &["system:masters"])
}

fn assert_rejected(got: Result<Value, String>, want: &str) {
    assert_eq!(got.map(|o| o.to_string()).unwrap_err(), want);
}

const WORKSPACES: &str = "workspaces.tenancy.kcp.io";

fn workspace(spec: Value) -> Value {
    json!({"metadata": {"name": "w"}, "spec": spec})
}

#[tokio::test]
async fn workspaces() {
    let fixture = Fixture::new();
    let created =
        fixture.create(&alice(), "c-acme", WORKSPACES, workspace(json!({}))).await.unwrap();
    assert_eq!(created["spec"]["type"], json!({"name": "universal", "path": "root"}));
    let owner = r#"{"username":"alice","groups":["system:authenticated","devs"]}"#;
    assert_eq!(created["metadata"]["annotations"], json!({names::OWNER: owner}));
    let created =
        fixture.create(&alice(), "c-team", WORKSPACES, workspace(json!({}))).await.unwrap();
    assert_eq!(created["metadata"]["annotations"][names::REQUIRED_GROUPS], "devs");

    let prefix = "workspaces.tenancy.kcp.io \"w\" is forbidden: ";
    for (user, cluster_name, spec, want) in [
        (
            alice(),
            "c-acme",
            json!({"cluster": "x"}),
            "spec.Cluster can only be set by system privileged users",
        ),
        (
            alice(),
            "c-acme",
            json!({"URL": "x"}),
            "spec.URL can only be set by system privileged users",
        ),
        (
            alice(),
            "c-acme",
            json!({"type": {"name": "nope"}}),
            "workspace type \"nope\" cannot be resolved",
        ),
        (
            alice(),
            "c-acme",
            json!({"type": {"name": "nope", "path": "root"}}),
            "Internal error occurred: workspacetypes.tenancy.kcp.io \"root:nope\" not found",
        ),
        (
            alice(),
            "c-team",
            json!({"type": {"name": "team"}}),
            "workspace type root:team only allows [root:organization root:team] parent workspaces, \
             but parent type root:universal only implements [root:universal]",
        ),
        (
            bob(),
            "c-acme",
            json!({"type": {"name": "home"}}),
            "unable to use workspace type root:home: missing verb='use' permission on workspacetype",
        ),
        (
            master(),
            "c-acme",
            json!({"type": {"name": "home"}}),
            "workspace type root:home cannot have any parent",
        ),
        (alice(), "c-gone", json!({}), "logicalclusters.core.kcp.io \"cluster\" not found"),
    ] {
        assert_rejected(
            fixture.create(&user, cluster_name, WORKSPACES, workspace(spec)).await,
            &format!("{prefix}{want}"),
        );
    }
    let old = workspace(json!({"type": {"name": "universal", "path": "root"}, "cluster": "c"}));
    for (user, spec, want) in [
        (
            alice(),
            json!({"type": {"name": "universal", "path": "root"}}),
            "spec.cluster cannot be unset",
        ),
        (
            alice(),
            json!({"type": {"name": "universal", "path": "root"}, "cluster": "d"}),
            "spec.cluster can only be changed by system privileged users",
        ),
    ] {
        assert_rejected(
            fixture.update(&user, "c-acme", WORKSPACES, &old, workspace(spec)).await,
            &format!("{prefix}{want}"),
        );
    }
}

#[tokio::test]
async fn workspace_types() {
    let fixture = Fixture::new();
    let types = "workspacetypes.tenancy.kcp.io";
    let kind = |name: &str, spec: Value| json!({"metadata": {"name": name}, "spec": spec});
    let created = fixture.create(&alice(), "c-acme", types, kind("t", json!({}))).await.unwrap();
    assert_eq!(created["metadata"]["annotations"][names::PATH], "root:acme");
    let prefix = |name: &str| format!("workspacetypes.tenancy.kcp.io {name:?} is forbidden: ");
    for (name, spec, want) in [
        ("root", json!({}), "root workspace type can only be created in root cluster"),
        ("any", json!({}), "metadata.name: Invalid value: \"any\": name is reserved"),
        (
            "t",
            json!({"limitAllowedParents": {"types": [{"name": "a", "path": "b"}, {"name": "c"}]}}),
            ".spec.limitAllowedParents.types[1].path must be set",
        ),
        (
            "t",
            json!({"initializer": true}),
            "a workspace type with an initializer or terminator needs a name of at least 2 characters",
        ),
        (
            "t",
            json!({"extend": {"with": vec![json!({"name": "x"}); 51]}}),
            ".spec.extend.with must have at most 50 items",
        ),
        (
            "t",
            json!({"defaultAPIBindings": [{"path": "root:acme", "export": "gadgets"}]}),
            "unable to create or update WorkspaceType: no permission to bind to export root:acme:gadgets",
        ),
    ] {
        let got = fixture.create(&bob(), "c-team", types, kind(name, spec)).await;
        assert_rejected(got, &format!("{}{want}", prefix(name)));
    }
    let bound = json!({"defaultAPIBindings": [{"path": "root", "export": "tenancy.kcp.io"}]});
    fixture.create(&bob(), "c-team", types, kind("t", bound)).await.unwrap();
}

#[tokio::test]
async fn bindings() {
    let fixture = Fixture::new();
    let gr = "apibindings.apis.kcp.io";
    let binding = |path: &str, name: &str| json!({"metadata": {"name": "b"}, "spec": {"reference": {"export": {"path": path, "name": name}}}});
    let created =
        fixture.create(&alice(), "c-team", gr, binding("root:acme", "gadgets")).await.unwrap();
    let acme = cluster("c-acme");
    assert_eq!(
        created["metadata"]["labels"][names::EXPORT_LABEL],
        crate::hash::export_label(&acme, "gadgets")
    );
    assert_eq!(
        created["metadata"]["labels"][format!(
            "{}{}",
            names::CLAIM_LABEL_PREFIX,
            crate::hash::export_label(&acme, "gadgets")
        )],
        crate::hash::reflexive_claim_value()
    );
    assert_eq!(created["metadata"]["finalizers"], json!([names::API_BINDING_FINALIZER]));
    assert_eq!(created["metadata"]["annotations"][names::PATH], "root:acme:team");

    let slices = "apiexportendpointslices.apis.kcp.io";
    for export in ["gadgets", "unknown"] {
        let slice = json!({
            "metadata": {"name": "s"}, "spec": {"export": {"path": "root:acme", "name": export}},
        });
        let created = fixture.create(&alice(), "c-team", slices, slice.clone()).await;
        assert_eq!(created.is_ok(), export == "gadgets");
        let message = format!(
            "{slices} \"s\" is forbidden: unable to create APIExportEndpointSlice: no permission to \
             bind to export root:acme:{export}"
        );
        assert_rejected(fixture.create(&bob(), "c-team", slices, slice).await, &message);
    }

    let prefix = "apibindings.apis.kcp.io \"b\" is forbidden: ";
    let no_permission = |export: &str| {
        format!("{prefix}unable to create APIBinding: no permission to bind to export {export}")
    };
    assert_rejected(
        fixture.create(&bob(), "c-team", gr, binding("root:acme", "gadgets")).await,
        &no_permission("root:acme:gadgets"),
    );
    assert_rejected(
        fixture.create(&bob(), "c-team", gr, binding("root:acme", "nope")).await,
        &no_permission("root:acme:nope"),
    );
    assert_rejected(
        fixture.create(&bob(), "c-team", gr, binding("", "own")).await,
        &no_permission("own"),
    );
    fixture.create(&bob(), "c-team", gr, binding("root", "tenancy.kcp.io")).await.unwrap();
    let mut bad = binding("root", "tenancy.kcp.io");
    bad["spec"]["permissionClaims"] = json!([{"resource": "secrets", "selector": {}}]);
    assert_rejected(
        fixture.create(&master(), "c-team", gr, bad).await,
        &format!(
            "{prefix}[spec.permissionClaims[0].selector: Required value: \
             either one of matchAll, matchLabels, or matchExpressions must be set]"
        ),
    );
    let mut deleting = created.clone();
    deleting["metadata"]["deletionTimestamp"] = "2026-01-02T03:04:05Z".into();
    let mut stripped = deleting.clone();
    stripped["metadata"]["finalizers"] = json!([]);
    let updated =
        fixture.update(&alice(), "c-team", gr, &deleting, stripped.clone()).await.unwrap();
    assert_eq!(updated["metadata"]["finalizers"], json!([names::API_BINDING_FINALIZER]));
    fixture.update(&master(), "c-team", gr, &deleting, stripped).await.unwrap();
}

#[tokio::test]
async fn logical_clusters() {
    let fixture = Fixture::new();
    let gr = "logicalclusters.core.kcp.io";
    let lc = |status: Value| json!({"metadata": {"name": "cluster", "finalizers": [names::LOGICAL_CLUSTER_DELETION_FINALIZER]}, "spec": {"initializers": ["a:b"]}, "status": status});
    let created = fixture
        .create(&master(), "c-new", gr, json!({"metadata": {"name": "cluster"}}))
        .await
        .unwrap();
    assert_eq!(
        created["metadata"]["finalizers"],
        json!([names::LOGICAL_CLUSTER_DELETION_FINALIZER])
    );
    let started = fixture
        .update(&master(), "c-team", gr, &lc(json!({})), lc(json!({"phase": "Initializing"})))
        .await
        .unwrap();
    assert_eq!(started["status"]["initializers"], json!(["a:b"]));
    let prefix = "logicalclusters.core.kcp.io \"cluster\" is forbidden: ";
    assert_rejected(
        fixture.create(&alice(), "c-new", gr, lc(json!({}))).await,
        &format!("{prefix}LogicalCluster cannot be created"),
    );
    let got =
        fixture.run(&alice(), "c-team", gr, Operation::Delete, Some(&lc(json!({}))), None).await;
    assert_rejected(got, &format!("{prefix}LogicalCluster cannot be deleted"));
    for (before, after, want) in [
        (
            json!({"phase": "Initializing", "initializers": []}),
            json!({"phase": "Initializing", "initializers": ["a:b"]}),
            "status.initializers must not grow",
        ),
        (
            json!({"phase": "Initializing", "initializers": ["a:b"]}),
            json!({"phase": "Ready", "initializers": ["a:b"]}),
            "status.initializers is not empty",
        ),
        (
            json!({"phase": "Ready"}),
            json!({"phase": "Scheduling"}),
            "cannot transition from \"Ready\" to \"Scheduling\"",
        ),
        (
            json!({"phase": "Ready"}),
            json!({"phase": "Ready", "initializers": ["a:b"]}),
            "status.initializers is immutable after initialization",
        ),
    ] {
        assert_rejected(
            fixture.update(&alice(), "c-team", gr, &lc(before), lc(after)).await,
            &format!("{prefix}{want}"),
        );
    }
}

#[tokio::test]
async fn crds_and_shards() {
    let fixture = Fixture::new();
    let gr = "customresourcedefinitions.apiextensions.k8s.io";
    let crd = |group: &str, annotation: &str| json!({"metadata": {"name": "x", "annotations": {annotation: ""}}, "spec": {"group": group}});
    let prefix = "customresourcedefinitions.apiextensions.k8s.io \"x\" is forbidden: ";
    let annotation = format!("{prefix}extra.apis.kcp.io/x is a reserved annotation");
    assert_rejected(
        fixture.create(&master(), "c-team", gr, crd("g.dev", "extra.apis.kcp.io/x")).await,
        &annotation,
    );
    let group = format!("{prefix}apis.kcp.io is a reserved group");
    assert_rejected(fixture.create(&master(), "c-team", gr, crd("apis.kcp.io", "a")).await, &group);
    fixture
        .create(&master(), "system:bound-crds", gr, crd("g.dev", names::BOUND_CRD))
        .await
        .unwrap();
    fixture.create(&master(), "system:system-crds", gr, crd("apis.kcp.io", "a")).await.unwrap();
    fixture.create(&alice(), "c-team", gr, crd("g.dev", "myapis.kcp.io/x")).await.unwrap();

    let shard = json!({"metadata": {"name": "s"}, "spec": {"baseURL": "https://b", "externalURL": "https://e"}});
    let created = fixture.create(&master(), "root", "shards.core.kcp.io", shard).await.unwrap();
    assert_eq!(
        created["spec"],
        json!({"baseURL": "https://b", "externalURL": "https://e", "virtualWorkspaceURL": "https://b"})
    );
}

#[tokio::test]
async fn namespaces() {
    let fixture = Fixture::new();
    let config = |namespace: &str| json!({"metadata": {"name": "x", "namespace": namespace}});
    fixture.create(&alice(), "c-team", "configmaps", config("default")).await.unwrap();
    assert_rejected(
        fixture.create(&alice(), "c-team", "configmaps", config("none")).await,
        "namespaces \"none\" not found",
    );
    assert_rejected(
        fixture.create(&alice(), "c-team", "configmaps", config("ending")).await,
        "configmaps \"x\" is forbidden: unable to create new content in namespace ending because it is being terminated",
    );
    let default = json!({"metadata": {"name": "default"}});
    let user = alice();
    let delete =
        || fixture.run(&user, "c-team", "namespaces", Operation::Delete, Some(&default), None);
    assert_rejected(
        delete().await,
        "namespaces \"default\" is forbidden: this namespace may not be deleted",
    );
    fixture.put(
        "c-team",
        "customresources",
        json!({
            "apiVersion": "core.kcp.io/v1alpha1", "kind": "LogicalCluster",
            "metadata": {"name": "cluster", "deletionTimestamp": "2026-01-02T03:04:05Z"},
        }),
    );
    delete().await.unwrap();
}

#[tokio::test]
async fn exports_and_schemas() {
    let fixture = Fixture::new();
    let gr = "apiexports.apis.kcp.io";
    let export = |spec: Value| json!({"metadata": {"name": "e"}, "spec": spec});
    let good = json!({
        "resources": [{"name": "pods", "group": "", "schema": "v1.pods.core", "storage": {"crd": {}}}],
        "permissionClaims": [{"resource": "secrets"}, {"group": "apis.kcp.io", "resource": "apibindings"}],
    });
    fixture.create(&alice(), "c-team", gr, export(good)).await.unwrap();
    let prefix = "apiexports.apis.kcp.io \"e\" is forbidden: ";
    for (spec, want) in [
        (
            json!({"permissionClaims": [{"group": "g.dev", "resource": "widgets"}]}),
            "spec.permissionClaims[0].identityHash: Invalid value: \"\": \
             identityHash is required for API types that are not built-in",
        ),
        (
            json!({"resources": [{"name": "a", "group": "g.dev", "schema": "v1.b.g.dev"}]}),
            "spec.resources[0].schema: Invalid value: \"v1.b.g.dev\": must end in .a.g.dev",
        ),
    ] {
        assert_rejected(
            fixture.create(&alice(), "c-team", gr, export(spec)).await,
            &format!("{prefix}{want}"),
        );
    }

    let gr = "apiresourceschemas.apis.kcp.io";
    for text in crate::assets::ROOT_SCHEMAS {
        fixture
            .create(&master(), "root", gr, Value::Object(crate::assets::parse_object(text)))
            .await
            .unwrap();
    }
    let schema = |name: &str, group: &str, properties: Value| {
        json!({"metadata": {"name": name}, "spec": {
            "group": group, "scope": "Cluster",
            "names": {"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"type": "object", "properties": properties}}],
        }})
    };
    let created = fixture
        .create(&alice(), "c-team", gr, schema("v1.widgets.g.dev", "g.dev", json!({})))
        .await
        .unwrap();
    fixture
        .create(&alice(), "c-team", gr, schema("v1.widgets.apps", "apps", json!({})))
        .await
        .unwrap();
    fixture.create(&alice(), "c-team", gr, schema("v1.widgets.core", "", json!({}))).await.unwrap();
    for (name, group, properties, want) in [
        (
            "v1.widget.g.dev",
            "g.dev",
            json!({}),
            "[metadata.name: Invalid value: \"v1.widget.g.dev\": must end in .widgets.g.dev]",
        ),
        (
            "1.widgets.g.dev",
            "g.dev",
            json!({}),
            "[metadata.name: Invalid value: \"1.widgets.g.dev\": \
             must match ^[a-z]([-a-z0-9]*[a-z0-9])?$ in front of .widgets.g.dev]",
        ),
        (
            "v1.widgets.g.dev",
            "g.dev",
            json!({"x": {}}),
            "[spec.versions[0].schema.openAPIV3Schema.properties[x].type: Required value: \
             must not be empty for specified object fields]",
        ),
    ] {
        let prefix = format!("apiresourceschemas.apis.kcp.io {name:?} is forbidden: ");
        assert_rejected(
            fixture.create(&alice(), "c-team", gr, schema(name, group, properties)).await,
            &format!("{prefix}{want}"),
        );
    }
    let changed = schema("v1.widgets.g.dev", "g.dev", json!({"x": {"type": "string"}}));
    assert_rejected(
        fixture.update(&alice(), "c-team", gr, &created, changed).await,
        "apiresourceschemas.apis.kcp.io \"v1.widgets.g.dev\" is forbidden: [spec: Invalid value: is immutable]",
    );
}

#[tokio::test]
async fn trusted_metadata() {
    let fixture = Fixture::new();
    let admin = User::new("kcp-admin", &[AUTHENTICATED, "system:kcp:admin"]);
    let old = json!({"metadata": {"name": "cluster", "annotations": {names::PATH: "root:acme"},
        "finalizers": [names::LOGICAL_CLUSTER_DELETION_FINALIZER, names::TERMINATORS_FINALIZER]}, "status": {"phase": "Ready"}});
    let annotated = |key: &str, value: &str| {
        let mut new = old.clone();
        new["metadata"]["annotations"][key] = value.into();
        new
    };
    for (key, value, by_alice, by_admin) in [
        ("internal.kcp.io/e2e-test", "true", true, true),
        (names::INACTIVE, "true", false, true),
        (names::MAX_TOTAL_OBJECTS, "10", false, true),
        (names::PATH, "root:other", false, false),
    ] {
        for (user, allowed) in [(alice(), by_alice), (admin.clone(), by_admin), (master(), true)] {
            let gr = "logicalclusters.core.kcp.io";
            let got = fixture.update(&user, "c-acme", gr, &old, annotated(key, value)).await;
            assert_eq!(got.is_ok(), allowed, "{} {key}: {got:?}", user.name);
        }
    }
    let unlimited = annotated(names::MAX_TOTAL_OBJECTS, "1k");
    let gr = "logicalclusters.core.kcp.io";
    let rejected = fixture.update(&master(), "c-acme", gr, &old, unlimited).await;
    assert!(rejected.expect_err("the limit is not a number").contains("must be a whole number"));
    // A PUT without finalizers does not remove the server's finalizers, even if the object is
    // terminating.
    let mut deleted = old.clone();
    deleted["metadata"]["deletionTimestamp"] = "2026-01-02T03:04:05Z".into();
    for old in [&old, &deleted] {
        let mut new = old.clone();
        new["metadata"]["finalizers"] = json!([]);
        let updated =
            fixture.update(&alice(), "c-acme", "logicalclusters.core.kcp.io", old, new).await;
        assert_eq!(updated.unwrap()["metadata"]["finalizers"].as_array().unwrap().len(), 2);
    }
    // A manifest exported from an existing object includes the server's metadata.
    let exported = json!({
        "metadata": {
            "name": "w", "finalizers": [names::WORKSPACE_FINALIZER],
            "annotations": {names::WORKSPACE_CLUSTER: "root", "a": "b"},
        },
        "spec": {},
    });
    let created = fixture.create(&alice(), "c-acme", WORKSPACES, exported).await.unwrap();
    let annotations = &created["metadata"]["annotations"];
    assert_eq!(
        (&annotations[names::WORKSPACE_CLUSTER], &annotations["a"]),
        (&Value::Null, &json!("b"))
    );
    assert_eq!(created["metadata"]["finalizers"], Value::Null);
    let mut changed = created.clone();
    changed["metadata"]["annotations"][names::WORKSPACE_CLUSTER] = "root".into();
    let updated = fixture.update(&alice(), "c-acme", WORKSPACES, &created, changed).await.unwrap();
    assert_eq!(updated["metadata"]["annotations"].get(names::WORKSPACE_CLUSTER), None);
}

/// Applies each merge patch to `old`, and checks that the update is rejected with the message.
async fn check_updates(gr: &str, old: Value, cases: Value) {
    let fixture = Fixture::new();
    for (want, patch) in cases.as_object().unwrap() {
        let new = fp_object::patch::merge_patch(object(old.clone()), patch.to_string().as_bytes())
            .unwrap()
            .object;
        let got = fixture.update(&bob(), "c-team", gr, &old, new.into()).await;
        assert!(got.as_ref().is_err_and(|message| message.contains(want)), "{want}: {got:?}");
    }
}

#[tokio::test]
async fn invalid_updates_of_bindings_and_exports() {
    use crate::conversion::{PERMISSION_CLAIMS, RESOURCE_SCHEMAS};

    let claims = |list: Value| json!({"spec": {"permissionClaims": list}});
    let with_all =
        |key: &str, value: Value| claims(json!([{"selector": {"matchAll": true, key: value}}]));
    let annotated = |key: &str, text: &str| json!({"apiVersion": "apis.kcp.io/v1alpha1", "metadata": {"annotations": {key: text}}});
    let old = json!({
        "metadata": {"name": "b"}, "status": {"phase": "Bound"},
        "spec": {"reference": {"export": {"name": "e"}}},
    });
    let cases = json!({
        "spec.reference.export: Required value": {"spec": {"reference": null}},
        "export.name: Required value": {"spec": {"reference": {"export": {"name": ""}}}},
        "unable to update APIBinding: no permission": {"metadata": {"labels": {names::EXPORT_LABEL: "x"}}},
        "cannot transition from \"Bound\"": {"status": null},
        "matchLabels cannot be used with matchAll": with_all("matchLabels", json!({"a": "b"})),
        "matchExpressions cannot be used with matchAll": with_all("matchExpressions", json!([{}])),
        "must not be larger than 32768 bytes": with_all("padding", "x".repeat(40_000).into()),
        "failed to decode overhanging permission claims": annotated(PERMISSION_CLAIMS, "{"),
        "do not match permission claims defined in spec": annotated(PERMISSION_CLAIMS, "[{}]"),
    });
    check_updates("apibindings.apis.kcp.io", old, cases).await;
    let cases = json!({
        "failed to decode overhanging resource schemas": annotated(RESOURCE_SCHEMAS, "{"),
        "duplicate resource schema": annotated(RESOURCE_SCHEMAS, r#"[{"schema":"a"},{"schema":"a"}]"#),
        "must not exceed 16384 bytes": annotated("extra.apis.kcp.io/x", &"x".repeat(20_000)),
        "must have at most 2000 items": {"spec": {"resources": vec![json!({}); 2001]}},
    });
    check_updates("apiexports.apis.kcp.io", json!({"metadata": {"name": "e"}}), cases).await;
}

#[tokio::test]
async fn invalid_updates_of_logical_clusters() {
    let old = json!({"metadata": {"name": "cluster"}, "status": {"phase": "Initializing"}});
    let cases = json!({
        "field is immutable": {"spec": {"createdBy": {"username": "bob"}}},
        "spec.initializers is immutable": {"spec": {"initializers": ["a:b"]}},
        "status.terminators must not grow": {"status": {"terminators": ["a:b"]}},
        "can only be marked inactive in phase": {"metadata": {"annotations": {names::INACTIVE: "true"}}},
    });
    check_updates("logicalclusters.core.kcp.io", old, cases).await;
}

#[tokio::test]
async fn accepted_claims_are_limited_per_workspace() {
    let fixture = Fixture::new();
    let claim = json!({"resource": "secrets", "state": "Accepted", "selector": {"matchAll": true}});
    let binding = |name: &str, n: usize| {
        json!({
            "apiVersion": "apis.kcp.io/v1alpha2", "kind": "APIBinding",
            "metadata": {"name": name, "labels": {names::EXPORT_LABEL: name}},
            "spec": {"reference": {"export": {"name": name}}, "permissionClaims": vec![&claim; n]},
        })
    };
    fixture.put("c-team", "customresources", binding("old", 999));
    let gr = "apibindings.apis.kcp.io";
    fixture.create(&alice(), "c-team", gr, binding("new", 1)).await.unwrap();
    let message = fixture.create(&alice(), "c-team", gr, binding("new", 2)).await.unwrap_err();
    assert!(message.ends_with("a workspace can accept at most 1000 claims"), "{message}");
}

//! Creates the workspaces, namespaces and CRD that the load uses.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, PostParams};
use kube::{Client, ResourceExt};
use serde_json::{Value, json};

use crate::client_factory::ClientFactory;
use crate::collections::{GROUP, ObjectKind};

/// How long a workspace may take to become ready. Go kcp needs several seconds on a busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub fn workspace_api(client: Client) -> Api<DynamicObject> {
    let gvk = GroupVersionKind::gvk("tenancy.kcp.io", "v1alpha1", "Workspace");
    Api::all_with(client, &ApiResource::from_gvk_with_plural(&gvk, "workspaces"))
}

pub fn workspace(name: &str) -> Result<DynamicObject> {
    Ok(serde_json::from_value(json!({
        "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": {"name": name},
        "spec": {"type": {"name": "universal", "path": "root"}},
    }))?)
}

pub fn is_ready(workspace: &DynamicObject) -> bool {
    workspace.data["status"]["phase"] == "Ready"
}

/// Creates and populates workspaces under root. Returns their paths.
pub async fn create_workspaces(
    factory: &ClientFactory,
    n_workspaces: u32,
    n_namespaces: u32,
) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    for n in 0..n_workspaces {
        let path = create_workspace(factory, &format!("rolls{n}")).await?;
        fill(factory, &path, n_namespaces).await.with_context(|| format!("fill {path}"))?;
        paths.push(path);
    }
    Ok(paths)
}

/// Creates a workspace under root, waits until it is ready and returns its path.
pub async fn create_workspace(factory: &ClientFactory, name: &str) -> Result<String> {
    let api = workspace_api(factory.workspace("root", None)?);
    let path = format!("root:{name}");
    create_if_missing(&api, &workspace(name)?).await.with_context(|| format!("create {path}"))?;
    wait_until(&path, || async { Ok(is_ready(&api.get(name).await?)) }).await?;
    Ok(path)
}

async fn fill(factory: &ClientFactory, path: &str, n_namespaces: u32) -> Result<()> {
    let client = factory.workspace(path, None)?;
    let resource = |group: &str, kind: &str, plural: &str| {
        ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, "v1", kind), plural)
    };
    let gvk = ("apiextensions.k8s.io", "CustomResourceDefinition", "customresourcedefinitions");
    let definitions: Api<DynamicObject> =
        Api::all_with(client.clone(), &resource(gvk.0, gvk.1, gvk.2));
    create_if_missing(&definitions, &serde_json::from_value(definition())?).await?;
    let namespaces: Api<DynamicObject> =
        Api::all_with(client.clone(), &resource("", "Namespace", "namespaces"));
    for n in 0..n_namespaces {
        let body =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": format!("n{n}")}});
        create_if_missing(&namespaces, &serde_json::from_value(body)?).await?;
    }
    let loads: Api<DynamicObject> =
        Api::namespaced_with(client, "n0", &ObjectKind::Load.resource());
    wait_until("the custom kind", || async { Ok(loads.list(&Default::default()).await.is_ok()) })
        .await
}

async fn create_if_missing(api: &Api<DynamicObject>, object: &DynamicObject) -> Result<()> {
    match api.create(&PostParams::default(), object).await {
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        result => result.map(drop).with_context(|| format!("create {}", object.name_any())),
    }
}

/// Returns the CRD. It preserves unknown fields, so that the load can use the same body as for
/// ConfigMaps.
fn definition() -> Value {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
    let names =
        json!({"plural": "loads", "singular": "load", "kind": "Load", "listKind": "LoadList"});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("loads.{GROUP}")},
        "spec": {"group": GROUP, "scope": "Namespaced", "names": names, "versions": [version]},
    })
}

async fn wait_until<F: Future<Output = Result<bool>>>(
    what: &str,
    test: impl Fn() -> F,
) -> Result<()> {
    let deadline = Instant::now() + READY_TIMEOUT;
    while !test().await? {
        if Instant::now() > deadline {
            bail!("{what} is not ready after {READY_TIMEOUT:?}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

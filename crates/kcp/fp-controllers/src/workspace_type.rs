//! The WorkspaceType controller. Publishes the URLs of a type's virtual workspaces.

use std::sync::Arc;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::time;
use fp_informer::ObjectKey;
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::{condition, group};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use fp_runtime::{Error, Next, Reconciler};
use serde_json::json;

use crate::action::{self, Plan};
use crate::context::{ControllerContext, cluster_scoped, gvr};
use crate::routes::{Controller, Keys, Route};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-workspacetype",
    routes: &[
        Route { group: group::TENANCY, resource: "workspacetypes", keys: Keys::Own },
        Route { group: group::CORE, resource: "shards", keys: Keys::Lookup(all_workspace_types) },
    ],
    watch: None,
    build: |context| Arc::new(WorkspaceTypes(context)),
};

fn all_workspace_types(context: &ControllerContext, _: &ObjectKey) -> Vec<ObjectKey> {
    let Some(table) = context.workspace_types() else { return Vec::new() };
    context.in_all_clusters(&table).iter().map(|e| e.key.clone()).collect()
}

struct WorkspaceTypes(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for WorkspaceTypes {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        let Some(entry) = context.workspace_types().and_then(|t| t.get(object_key)) else {
            return Ok(Next::Done);
        };
        let mut urls = context.virtual_workspace_urls();
        urls.retain(|url| !url.is_empty());
        urls.sort();
        Ok(action::run(context, plan(&entry.object(), &object_key.cluster, &urls, &time::now()))
            .await?)
    }
}

/// Lists the initializing and terminating virtual workspaces of every shard, even if the type has
/// no initializer.
fn plan(object: &Object, cluster: &ClusterName, shard_urls: &[String], now: &str) -> Plan {
    let mut new = object.clone();
    let entries_for = |kind: &'static str| {
        let to_entry = move |url: &String| {
            let url = format!(
                "{}/services/{kind}workspaces/{cluster}:{}",
                url.trim_end_matches('/'),
                object.name()
            );
            json!({"type": kind, "url": url})
        };
        shard_urls.iter().map(to_entry)
    };
    let urls: Vec<Value> = entries_for("initializing").chain(entries_for("terminating")).collect();
    if urls.is_empty() {
        new.remove_at(&["status", "virtualWorkspaces"]);
    } else {
        new.map_mut(&["status"]).insert("virtualWorkspaces".into(), urls.into());
    }
    conditions::set(&mut new, now, Condition::new_true(condition::VIRTUAL_WORKSPACE_URLS_READY));
    conditions::set_summary(&mut new, now, None);
    Plan::none().then(
        action::update(cluster_scoped(cluster, gvr::workspace_types()), object, new)
            .into_iter()
            .collect(),
    )
}

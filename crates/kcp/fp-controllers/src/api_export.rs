//! The APIExport controller. Creates an export's identity, identity hash and default endpoint
//! slice.

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_go::time;
use fp_informer::{Change, ObjectKey};
use fp_kcp::api::{self, ApiExportSpec};
use fp_kcp::names::group;
use fp_runtime::{Error, Next, Reconciler};

use crate::action;
use crate::context::{ControllerContext, key};
use crate::routes::{Controller, Keys, Route};
use plan::{ApiExportSnapshot, SECRET_NAMESPACE};

pub const CONTROLLER: Controller = Controller {
    name: "kcp-apiexport",
    routes: &[
        Route { group: group::APIS, resource: "apiexports", keys: Keys::Own },
        Route {
            group: group::APIS,
            resource: "apiexportendpointslices",
            keys: Keys::Change(keys_for_slice),
        },
        Route { group: "", resource: "secrets", keys: Keys::Lookup(keys_for_secret) },
    ],
    watch: None,
    build: |context| Arc::new(ApiExports(context)),
};

fn keys_for_slice(change: &Change) -> Vec<ObjectKey> {
    vec![change.entry.key.clone()]
}

/// Finds the exports that reference a secret.
fn keys_for_secret(context: &ControllerContext, object_key: &ObjectKey) -> Vec<ObjectKey> {
    let exports =
        context.in_cluster(&context.system_table(group::APIS, "apiexports"), &object_key.cluster);
    // Avoid parsing: exports can be large, and most secrets are not referenced by one.
    let references_secret = |e: &&Arc<fp_informer::Entry>| {
        if !e.json_contains(&object_key.name) {
            return false;
        }
        let spec: ApiExportSpec = api::parse_field(&e.object(), "spec");
        let secret = spec.identity.and_then(|i| i.secret_ref).unwrap_or_default();
        secret.namespace == *object_key.namespace && secret.name == *object_key.name
    };
    exports.iter().filter(references_secret).map(|e| e.key.clone()).collect()
}

struct ApiExports(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for ApiExports {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        if context.paths.is_being_emptied(&object_key.cluster) {
            return Ok(Next::Done);
        }
        let Some(entry) = context.system_table(group::APIS, "apiexports").get(object_key) else {
            return Ok(Next::Done);
        };
        let export = entry.object();
        let spec: ApiExportSpec = api::parse_field(&export, "spec");
        let secret_ref = spec.identity.and_then(|i| i.secret_ref);
        let (namespace, name) = match &secret_ref {
            Some(secret) => (secret.namespace.as_str(), secret.name.as_str()),
            None => (SECRET_NAMESPACE, &*object_key.name),
        };
        let secret = ObjectKey {
            cluster: object_key.cluster.clone(),
            namespace: namespace.into(),
            name: name.into(),
        };
        let slices = context.system_table(group::APIS, "apiexportendpointslices");
        let path = context.paths.path(&object_key.cluster);
        let plan = plan::plan(&ApiExportSnapshot {
            cluster: &object_key.cluster,
            path: path.as_deref().unwrap_or(object_key.cluster.as_str()),
            export: &export,
            has_secret_ref: secret_ref.is_some(),
            secret: context.builtin_table("", "secrets").get(&secret).map(|e| e.object()).as_ref(),
            has_namespace: context
                .builtin_table("", "namespaces")
                .get(&key(&object_key.cluster, SECRET_NAMESPACE))
                .is_some(),
            has_slice: slices.get(object_key).is_some(),
            fresh_key: fp_kcp::hash::random_identity_key(),
            now: &time::now(),
        });
        Ok(action::run(context, plan).await?)
    }
}

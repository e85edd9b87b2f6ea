//! Creates the `default` ServiceAccount and the root CA bundle in every namespace
//! (kube-controller-manager's service account and root CA publishing controllers).

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_informer::{Change, ObjectKey};
use fp_runtime::{Error, Next, Reconciler};

use crate::action;
use crate::context::{ControllerContext, key};
use crate::routes::{Controller, Keys, Route};
use plan::{NamespaceSnapshot, ROOT_CA, SERVICE_ACCOUNT};

pub const CONTROLLER: Controller = Controller {
    name: "kube-namespace-defaults-controller",
    routes: &[
        Route { group: "", resource: "namespaces", keys: Keys::Own },
        Route {
            group: "",
            resource: "serviceaccounts",
            keys: Keys::Change(keys_for_default_object),
        },
        Route { group: "", resource: "configmaps", keys: Keys::Change(keys_for_default_object) },
    ],
    watch: None,
    build: |context| Arc::new(NamespaceDefaults(context)),
};

fn keys_for_default_object(change: &Change) -> Vec<ObjectKey> {
    let object_key = &change.entry.key;
    if [SERVICE_ACCOUNT, ROOT_CA].contains(&&*object_key.name) {
        vec![key(&object_key.cluster, &object_key.namespace)]
    } else {
        Vec::new()
    }
}

struct NamespaceDefaults(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for NamespaceDefaults {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        4
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        let Some(namespace) = context.builtin_table("", "namespaces").get(object_key) else {
            return Ok(Next::Done);
        };
        let key_in_namespace = |name: &str| ObjectKey {
            cluster: object_key.cluster.clone(),
            namespace: object_key.name.clone(),
            name: name.into(),
        };
        let plan = plan::plan(&NamespaceSnapshot {
            cluster: &object_key.cluster,
            namespace: &object_key.name,
            deleting: namespace.deleting,
            has_service_account: context
                .builtin_table("", "serviceaccounts")
                .get(&key_in_namespace(SERVICE_ACCOUNT))
                .is_some(),
            root_ca: context
                .builtin_table("", "configmaps")
                .get(&key_in_namespace(ROOT_CA))
                .map(|e| e.object()),
            ca_pem: &context.config.root_ca_pem,
        });
        Ok(action::run(context, plan).await?)
    }
}

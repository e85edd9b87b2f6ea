//! Fills Secrets of the type `kubernetes.io/service-account-token` with a legacy token, and deletes
//! them together with their ServiceAccount (kube-controller-manager's tokens controller).

pub mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use fp_informer::{Change, ChangeKind, Entry, ObjectKey};
use fp_object::meta::Meta;
use fp_runtime::{Error, Next, Reconciler};
use fp_token::service_account::{Account, NAME_ANNOTATION, SECRET_TYPE};

use crate::action;
use crate::context::ControllerContext;
use crate::routes::{Controller, Keys, Route};
use plan::TokenSecretSnapshot;

pub const CONTROLLER: Controller = Controller {
    name: "kube-service-account-token-controller",
    routes: &[
        Route { group: "", resource: "secrets", keys: Keys::Change(key_if_token) },
        Route {
            group: "",
            resource: "serviceaccounts",
            keys: Keys::Indirect(namespace_if_deleted, token_secrets),
        },
    ],
    watch: None,
    build: |context| Arc::new(TokenSecrets(context)),
};

/// Removes deleted token Secrets from the `secrets` of their ServiceAccounts.
pub const REFERENCES: Controller = Controller {
    name: "kube-service-account-secrets-controller",
    routes: &[Route { group: "", resource: "secrets", keys: Keys::Change(key_if_deleted_token) }],
    watch: None,
    build: |context| Arc::new(SecretReferences(context)),
};

fn may_be_token(secret: &Entry) -> bool {
    secret.json_contains(SECRET_TYPE)
}

fn key_if_token(change: &Change) -> Vec<ObjectKey> {
    may_be_token(&change.entry).then(|| change.entry.key.clone()).into_iter().collect()
}

/// Returns `<account>/<secret>` as the name, because the Secret cannot be read later.
fn key_if_deleted_token(change: &Change) -> Vec<ObjectKey> {
    if change.kind != ChangeKind::Deleted || !may_be_token(&change.entry) {
        return Vec::new();
    }
    let (key, metadata) = (&change.entry.key, change.entry.metadata());
    let account = metadata.annotation(NAME_ANNOTATION).filter(|name| name.len() <= 253);
    let name = account.map(|account| format!("{account}/{}", key.name).into());
    name.map(|name| ObjectKey { name, ..key.clone() }).into_iter().collect()
}

/// Returns one key per namespace, so that deleting many accounts does not repeat the search.
fn namespace_if_deleted(change: &Change) -> Vec<ObjectKey> {
    let namespace = || ObjectKey { name: "".into(), ..change.entry.key.clone() };
    (change.kind == ChangeKind::Deleted).then(namespace).into_iter().collect()
}

fn token_secrets(context: &ControllerContext, namespace: &ObjectKey) -> Vec<ObjectKey> {
    let table = context.builtin_table("", "secrets");
    let secrets = context.in_namespace(&table, &namespace.cluster, &namespace.namespace);
    secrets.iter().filter(|secret| may_be_token(secret)).map(|secret| secret.key.clone()).collect()
}

struct TokenSecrets(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for TokenSecrets {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    fn workers(&self) -> usize {
        4
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.0;
        let Some(secret) =
            context.builtin_table("", "secrets").get(key).map(|entry| entry.object())
        else {
            return Ok(Next::Done);
        };
        let name = secret.annotation(NAME_ANNOTATION).unwrap_or_default().into();
        let account =
            context.builtin_table("", "serviceaccounts").get(&ObjectKey { name, ..key.clone() });
        let plan = plan::plan(&TokenSecretSnapshot {
            key,
            secret: &secret,
            account: account.map(|entry| Account {
                key: entry.key.clone(),
                uid: entry.metadata().uid().to_owned(),
            }),
            ca_pem: &context.config.root_ca_pem,
            sign: &|account| context.config.token_issuer.legacy_token(account, &key.name).ok(),
        });
        Ok(action::run(context, plan).await?)
    }
}

struct SecretReferences(Arc<ControllerContext>);

#[async_trait]
impl Reconciler for SecretReferences {
    fn name(&self) -> &'static str {
        REFERENCES.name
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, Error> {
        let (account, secret) = key.name.rsplit_once('/').unwrap_or_default();
        let get = |resource, name: &str| {
            self.0.builtin_table("", resource).get(&ObjectKey { name: name.into(), ..key.clone() })
        };
        let (Some(account), None) = (get("serviceaccounts", account), get("secrets", secret))
        else {
            return Ok(Next::Done);
        };
        Ok(action::run(&self.0, plan::remove_reference(&account.key, &account.object(), secret))
            .await?)
    }
}

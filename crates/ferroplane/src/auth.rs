//! Builds the authenticators and authorizers from the options, and reloads their files.

mod config;
mod key_files;
pub mod options;
mod reload;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use fp_auth::Authorizer;
use fp_auth::fixed::StaticTokens;
use fp_auth::login::{Authenticator, Chain};
use fp_auth::union::{AllowGroups, AllowPaths, Union};
use fp_auth::webhook::{AccessWebhook, TokenWebhook};
use fp_base::{Gr, Segment};
use fp_http::health::{Health, Scope};
use fp_http::{Authentication, OpenId};
use fp_informer::TableId;
use fp_kcp::indexes::Indexes;
use fp_kcp::issuers::WorkspaceAuthenticator;
use fp_kcp::names::groups;
use fp_net::dial::Network;
use fp_net::{CertAndKey, Dialer, Tls, TlsOptions};
use fp_registry::store::StoreBackend;
use fp_registry::{Backend, Freshness};
use fp_token::bootstrap::BootstrapTokens;
use fp_token::oidc::{Document, Fetch, Issuers, WorkspaceIssuers};
use fp_token::service_account::{Objects, ServiceAccounts, TokenIssuer};

use self::key_files::KeyFiles;
use self::options::{AuthOptions, AuthorizerName};
use self::reload::{ReloadStatus, WatchedFiles};
use crate::root_dir::RootDir;
use crate::webhook_config;

/// How often the server looks for changed files and for keys to refresh.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The limits for a discovery document or a key set.
const DOCUMENT_BYTES_MAX: usize = 256 << 10;
const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(4);

/// Everything that comes from the flags and their files. It is loaded before the server listens, so
/// that a wrong configuration stops it at once.
pub struct Auth {
    options: AuthOptions,
    pub token_issuer: Arc<TokenIssuer>,
    oidc: Arc<Issuers>,
    anonymous: fp_http::Anonymous,
    token_file: Option<Arc<dyn Authenticator>>,
    token_webhook: Option<Arc<dyn Authenticator>>,
    access_webhook: Option<Arc<dyn Authorizer>>,
    watched: Vec<WatchedFiles>,
    reload_status: ReloadStatus,
}

impl Auth {
    /// `networks` are the internal networks that the operator allows outbound calls to.
    pub fn load(
        options: &AuthOptions,
        root: Option<&RootDir>,
        networks: &[Network],
    ) -> Result<Self> {
        let token_issuer = Arc::new(TokenIssuer::new(options.service_accounts.clone()));
        let key_files = KeyFiles::select(options, root.map(RootDir::path))?;
        let mut watched = vec![key_files.watch(token_issuer.clone())?];
        // The operator's issuers may be anywhere except on link-local addresses.
        let fetch = fetcher([networks, &Network::LOOPBACK, &Network::PRIVATE].concat());
        let reserved_urls = options.service_accounts.issuers.clone();
        let oidc = Arc::new(Issuers::new(fetch, options.oidc_algorithms.clone(), reserved_urls));
        let (anonymous, config_file) = config::apply(options, &oidc)?;
        watched.extend(config_file);
        let token_webhook = options.token_webhook.as_ref().map(|webhook| {
            let post = webhook_config::client(&webhook.file).with_context(|| webhook.describe())?;
            anyhow::Ok(Arc::new(TokenWebhook::new(post, &webhook.version, webhook.ttl)) as _)
        });
        let access_webhook = options.access_webhook.as_ref().map(|webhook| {
            let post = webhook_config::client(&webhook.file).with_context(|| webhook.describe())?;
            anyhow::Ok(Arc::new(AccessWebhook::new(
                post,
                &webhook.version,
                webhook.ttl,
                options.denied_ttl,
            )) as _)
        });
        let token_file = options.token_file.as_deref().map(StaticTokens::load).transpose()?;
        Ok(Self {
            options: options.clone(),
            token_issuer,
            oidc,
            anonymous,
            token_file: token_file.map(|tokens| Arc::new(tokens) as _),
            token_webhook: token_webhook.transpose()?,
            access_webhook: access_webhook.transpose()?,
            watched,
            reload_status: ReloadStatus::default(),
        })
    }

    /// Returns the authenticators in kcp's order, except that the webhook comes last, so that it
    /// neither sees nor delays the tokens of workspaces. `networks` are those that tenants may call.
    pub fn authentication(
        &self,
        admin_tokens: Option<StaticTokens>,
        backend: &Arc<StoreBackend>,
        indexes: &Indexes,
        networks: Vec<Network>,
    ) -> Authentication {
        let objects = objects(backend, indexes);
        let bootstrap = BootstrapTokens { secrets: objects.secrets.clone() };
        let workspaces = WorkspaceAuthenticator {
            lookup: indexes.issuer_lookup(),
            issuers: WorkspaceIssuers::new(fetcher(networks)),
        };
        let authenticators: [Option<Arc<dyn Authenticator>>; 7] = [
            admin_tokens.map(|tokens| Arc::new(tokens) as _),
            self.token_file.clone(),
            Some(Arc::new(ServiceAccounts::new(self.token_issuer.clone(), objects))),
            self.options.bootstrap_tokens.then(|| Arc::new(bootstrap) as _),
            Some(self.oidc.clone()),
            self.options.workspace_issuers.then(|| Arc::new(workspaces) as _),
            self.token_webhook.clone(),
        ];
        let authenticators = authenticators.into_iter().flatten().collect();
        Authentication {
            tokens: Arc::new(Chain::new(authenticators, self.options.audiences.clone())),
            proxy: self.options.proxy_headers.clone(),
            anonymous: self.anonymous.clone(),
        }
    }

    /// Returns the authorizers in the order of `--authorization-order`.
    pub fn authorizer(&self, indexes: &Indexes) -> Arc<dyn Authorizer> {
        let build = |name: &AuthorizerName| -> Option<Arc<dyn Authorizer>> {
            Some(match name {
                AuthorizerName::AlwaysAllowGroups => {
                    Arc::new(AllowGroups(vec![groups::MASTERS.into()]))
                }
                AuthorizerName::AlwaysAllowPaths => {
                    Arc::new(AllowPaths(self.options.allow_paths.clone()))
                }
                AuthorizerName::Rbac => Arc::new(indexes.authorizer()),
                AuthorizerName::Webhook => self.access_webhook.clone()?,
            })
        };
        Arc::new(Union(self.options.order.iter().filter_map(build).collect()))
    }

    /// Returns the discovery documents of the service account issuer, or `None` if it has no keys.
    pub fn openid(&self, external_address: &str) -> Option<OpenId> {
        let own_url = || format!("https://{external_address}/openid/v1/jwks");
        let url = self.options.key_set_url.clone().unwrap_or_else(own_url);
        let (for_discovery, for_keys) = (self.token_issuer.clone(), self.token_issuer.clone());
        self.token_issuer.has_keys().then(|| OpenId {
            configuration: Box::new(move || for_discovery.discovery(&url)),
            keys: Box::new(move || for_keys.key_set()),
        })
    }

    /// Adds checks that never fail `/readyz`: taking the server out of service would not help.
    pub fn add_health_checks(&self, mut health: Health) -> Health {
        if self.options.config_file.is_some() || self.options.oidc.is_some() {
            let oidc = self.oidc.clone();
            health =
                health.with("oidc-issuers", Scope::Advisory, Arc::new(move || oidc.check_health()));
        }
        let status = self.reload_status.clone();
        health.with("authentication-files", Scope::Advisory, Arc::new(move || status.check()))
    }

    /// Applies changes to the serving certificate and its key to new connections, so that a renewal
    /// needs no restart. A certificate that does not match the key is not applied.
    pub fn watch_serving_cert(
        &mut self,
        (certificate, key): (PathBuf, PathBuf),
        tls: Arc<Tls>,
        mut options: TlsOptions,
    ) -> Result<()> {
        let apply = move |contents: &[Vec<u8>]| {
            options.default = CertAndKey { chain: contents[0].clone(), key: contents[1].clone() };
            anyhow::Ok(tls.replace(&options)?)
        };
        let paths = vec![certificate, key];
        self.watched.push(WatchedFiles::load("serving certificate", paths, Box::new(apply))?);
        Ok(())
    }

    /// Reloads changed files and refreshes the keys of the operator's issuers, forever.
    pub async fn keep_current(mut self) {
        loop {
            // A stalled file system must not block a request thread.
            let (status, mut watched) = (self.reload_status.clone(), self.watched);
            let reload = tokio::task::spawn_blocking(move || {
                status.reload(&mut watched);
                watched
            });
            let Ok(watched) = reload.await else { return };
            self.watched = watched;
            self.oidc.refresh();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn objects(backend: &Arc<StoreBackend>, indexes: &Indexes) -> Objects {
    let table = |resource| {
        backend.informer().table(&TableId { gr: Gr::new("", resource), segment: Segment::Builtin })
    };
    let (clusters, store) = (indexes.clusters.clone(), backend.clone());
    Objects {
        service_accounts: table("serviceaccounts"),
        secrets: table("secrets"),
        is_cluster_alive: Box::new(move |cluster| {
            cluster.is_system() || clusters.get(cluster).is_some_and(|info| !info.deleting)
        }),
        catch_up: Box::new(move || {
            let store = store.clone();
            // If the store is unavailable, the token is checked against what is in memory.
            Box::pin(async move { drop(store.revision(Freshness::Newest).await) })
        }),
    }
}

/// Returns a function that fetches documents from public addresses and the `allowed` networks.
fn fetcher(allowed: Vec<Network>) -> Fetch {
    let dialer = Arc::new(Dialer::new(allowed));
    Arc::new(move |url, ca_bundle| {
        let dialer = dialer.clone();
        Box::pin(async move {
            let response = dialer.get(&url, &ca_bundle, DOCUMENT_BYTES_MAX, DOCUMENT_TIMEOUT).await;
            match response.map_err(|error| error.to_string())? {
                response if response.code == 200 => {
                    Ok(Document { body: response.body, max_age: response.max_age })
                }
                response => Err(format!("{url} answered with {}", response.code)),
            }
        })
    })
}

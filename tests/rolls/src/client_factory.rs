//! Builds kube clients for workspaces, with kube's standard middleware and a fixed HTTP version.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client as Pool;
use hyper_util::rt::TokioExecutor;
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ConfigExt};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use tower::retry::RetryLayer;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder, ServiceExt};

use crate::watch_gaps::{TrackedBody, WatchGaps};

/// Creates clients that share a connection pool.
#[derive(Clone)]
pub struct ClientFactory {
    config: Config,
    /// The pooled HTTP client, which takes absolute URLs.
    send: BoxCloneSyncService<Request<Body>, Response<Incoming>, BoxError>,
}

impl ClientFactory {
    pub async fn new(kubeconfig: &Path, http1: bool) -> Result<Self> {
        let kubeconfig = Kubeconfig::read_from(kubeconfig).context("read the kubeconfig")?;
        let options = KubeConfigOptions::default();
        let config = Config::from_custom_kubeconfig(kubeconfig, &options).await;
        Self::from_config(config.context("use the kubeconfig")?, http1)
    }

    /// Returns a factory with the same credentials for another address. It doesn't verify
    /// certificates.
    pub fn for_address(&self, address: SocketAddr) -> Result<Self> {
        let mut config = self.config.clone();
        config.cluster_url = format!("https://{address}").parse()?;
        config.accept_invalid_certs = true;
        Self::from_config(config, false)
    }

    /// Requests `/readyz` once. Closes the connection afterwards unless `keep_alive` is set.
    pub async fn readyz(&self, address: SocketAddr, keep_alive: bool) -> Result<()> {
        let request = Request::get(format!("https://{address}/readyz"))
            .header(http::header::CONNECTION, if keep_alive { "keep-alive" } else { "close" });
        let sent = self.send.clone().oneshot(request.body(Body::empty())?).await;
        let response = sent.map_err(anyhow::Error::from_boxed)?;
        ensure!(response.status().is_success(), "{}", response.status());
        response.into_body().collect().await?;
        Ok(())
    }

    fn from_config(config: Config, http1: bool) -> Result<Self> {
        let connector = hyper_rustls::HttpsConnectorBuilder::new()
            .with_tls_config(config.rustls_client_config()?)
            .https_only();
        // Force the HTTP version instead of negotiating it, because each version is tested
        // separately.
        let mut pool = Pool::builder(TokioExecutor::new());
        let send = match http1 {
            true => pool.build(connector.enable_http1().build()),
            false => pool.http2_only(true).build(connector.enable_http2().build()),
        };
        Ok(Self { config, send: BoxCloneSyncService::new(send.map_err(BoxError::from)) })
    }

    /// Returns a client for `/clusters/<workspace>`. Its watches are reported to `gaps`.
    pub fn workspace(&self, workspace: &str, gaps: Option<Arc<WatchGaps>>) -> Result<Client> {
        let host = self.config.cluster_url.to_string();
        let host = host.split("/clusters/").next().unwrap_or_default().trim_end_matches('/');
        let mut config = self.config.clone();
        config.cluster_url = format!("{host}/clusters/{workspace}").parse()?;
        let send = self.send.clone();
        let tracked = tower::service_fn(move |request: Request<Body>| {
            let (send, gaps) = (send.clone(), gaps.clone());
            async move {
                let is_watch = request.uri().query().is_some_and(|q| q.contains("watch=true"));
                let gaps = gaps.filter(|_| is_watch);
                let response = send.oneshot(request).await;
                if let Some(gaps) = &gaps {
                    gaps.on_response(response.as_ref().map(Response::status)).await;
                }
                Ok::<_, BoxError>(response?.map(|body| TrackedBody::new(body, gaps)))
            }
        });
        let stack = ServiceBuilder::new()
            .layer(config.base_uri_layer())
            .layer(RetryLayer::new(RetryPolicy::server_retry()))
            .option_layer(config.auth_layer()?)
            .layer(config.extra_headers_layer()?)
            .service(tracked);
        Ok(Client::new(stack, "default"))
    }
}

//! Clients of kube for workspaces, over HTTP/1.1 or HTTP/2, with the layers of kube's own stack.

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

use crate::watch_gaps::{Noted, WatchGaps};

/// Makes clients that share connections.
#[derive(Clone)]
pub struct Connect {
    config: Config,
    /// Sends to whatever URL it is given.
    send: BoxCloneSyncService<Request<Body>, Response<Incoming>, BoxError>,
}

impl Connect {
    pub async fn new(kubeconfig: &Path, http1: bool) -> Result<Self> {
        let kubeconfig = Kubeconfig::read_from(kubeconfig).context("read the kubeconfig")?;
        let options = KubeConfigOptions::default();
        let config = Config::from_custom_kubeconfig(kubeconfig, &options).await;
        Self::with(config.context("use the kubeconfig")?, http1)
    }

    /// The same user at another address, whose certificate is not asked for.
    pub fn directly(&self, address: SocketAddr) -> Result<Self> {
        let mut config = self.config.clone();
        config.cluster_url = format!("https://{address}").parse()?;
        config.accept_invalid_certs = true;
        Self::with(config, false)
    }

    /// Asks for `/readyz` once, and closes the connection afterwards unless it `keeps` it.
    pub async fn readyz(&self, address: SocketAddr, keeps: bool) -> Result<()> {
        let request = Request::get(format!("https://{address}/readyz"))
            .header(http::header::CONNECTION, if keeps { "keep-alive" } else { "close" });
        let sent = self.send.clone().oneshot(request.body(Body::empty())?).await;
        let response = sent.map_err(anyhow::Error::from_boxed)?;
        ensure!(response.status().is_success(), "{}", response.status());
        response.into_body().collect().await?;
        Ok(())
    }

    fn with(config: Config, http1: bool) -> Result<Self> {
        let connector = hyper_rustls::HttpsConnectorBuilder::new()
            .with_tls_config(config.rustls_client_config()?)
            .https_only();
        // One of the two, not what is agreed on: which one it is matters here.
        let mut pool = Pool::builder(TokioExecutor::new());
        let send = match http1 {
            true => pool.build(connector.enable_http1().build()),
            false => pool.http2_only(true).build(connector.enable_http2().build()),
        };
        Ok(Self { config, send: BoxCloneSyncService::new(send.map_err(BoxError::from)) })
    }

    /// A client whose URLs are below `/clusters/<workspace>`. `gaps` is told of its watches.
    pub fn workspace(&self, workspace: &str, gaps: Option<Arc<WatchGaps>>) -> Result<Client> {
        let host = self.config.cluster_url.to_string();
        let host = host.split("/clusters/").next().unwrap_or_default().trim_end_matches('/');
        let mut config = self.config.clone();
        config.cluster_url = format!("{host}/clusters/{workspace}").parse()?;
        let send = self.send.clone();
        let noted = tower::service_fn(move |request: Request<Body>| {
            let (send, gaps) = (send.clone(), gaps.clone());
            async move {
                let is_watch = request.uri().query().is_some_and(|q| q.contains("watch=true"));
                let gaps = gaps.filter(|_| is_watch);
                let answer = send.oneshot(request).await;
                if let Some(gaps) = &gaps {
                    gaps.answered(answer.as_ref().map(Response::status)).await;
                }
                Ok::<_, BoxError>(answer?.map(|body| Noted::new(body, gaps)))
            }
        });
        let stack = ServiceBuilder::new()
            .layer(config.base_uri_layer())
            .layer(RetryLayer::new(RetryPolicy::server_retry()))
            .option_layer(config.auth_layer()?)
            .layer(config.extra_headers_layer()?)
            .service(noted);
        Ok(Client::new(stack, "default"))
    }
}

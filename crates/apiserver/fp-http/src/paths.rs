//! Handles non-resource requests, such as discovery, OpenAPI, health checks and metrics.

use std::sync::Arc;

use bytes::Bytes;
use fp_base::url::{self, Route};
use fp_object::status::Status;
use fp_object::{Value, json};
use fp_verbs::RequestContext;
use fp_verbs::limits::memory::MemoryReservation;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, Method, Response};
use prometheus::{Registry, TextEncoder};

use crate::body::Body;
use crate::health::Health;
use crate::negotiate::{self, JSON};
use crate::statusz::Statusz;
use crate::{discovery, not_found, openapi, pprof, response};

const EXPOSITION: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4");
const OPENID_CONFIGURATION: &str = "/.well-known/openid-configuration";
const OPENID_KEYS: &str = "/openid/v1/jwks";

/// Builds the documents of service account issuer discovery, which change when keys are rotated.
pub struct OpenId {
    pub configuration: Document,
    /// A JSON Web Key Set.
    pub keys: Document,
}

type Document = Box<dyn Fn() -> Value + Send + Sync>;

pub struct NonResourceHandler {
    pub health: Health,
    pub version: Bytes,
    pub statusz: Statusz,
    pub openid: Option<OpenId>,
    pub discovery: discovery::Cache,
    pub openapi: Arc<openapi::Cache>,
    /// Served together with the metrics in the process's default registry.
    pub server_metrics: Registry,
    pub profiling: bool,
}

impl NonResourceHandler {
    pub async fn respond(
        &self,
        context: &RequestContext,
        head: &Parts,
        reservation: &MemoryReservation,
    ) -> Result<Response<Body>, Status> {
        let path = context.attributes().path.unwrap_or_default();
        let result = match url::route(path) {
            Route::Discovery(route) => self.discovery.respond(context, &head.headers, route).await,
            Route::NonResource => self.get(context, head, path).await,
            Route::Resource(_) => Err(not_found::method_not_allowed()),
        };
        match result {
            Err(status) if not_found::is_no_such_resource(&status) => Err(status),
            _ if !matches!(head.method, Method::GET | Method::HEAD) => {
                Err(not_found::method_not_allowed())
            }
            result => response::finish_read(result?, head, reservation).await,
        }
    }

    async fn get(
        &self,
        context: &RequestContext,
        head: &Parts,
        path: &str,
    ) -> Result<Response<Body>, Status> {
        if Health::serves(path) {
            let report = self.health.report(path, head.uri.query());
            let report = report.ok_or_else(Status::no_such_resource)?;
            return Ok(response::text(report.code, report.text));
        }
        // Tenants can authorize any path in their own workspaces, even through a virtual workspace,
        // so server-wide paths must not be served there.
        if url::is_shard_path(path) && !context.workspace.is_empty() {
            return Err(Status::no_such_resource());
        }
        match path.strip_suffix('/').filter(|p| !p.is_empty()).unwrap_or(path) {
            "/" | "/index.html" => {
                Ok(response::json(&serde_json::json!({ "paths": self.index_paths(context) })))
            }
            "/version" => {
                negotiate::check_json(&head.headers)?;
                Ok(response::from_bytes(200, JSON, self.version.clone()))
            }
            "/metrics" => self.metrics().await,
            "/metrics/slis" => Ok(exposition(self.health.metrics())),
            "/statusz" => {
                self.statusz.respond(negotiate::statusz(&head.headers), &self.index_paths(context))
            }
            "/openapi/v2" => self.openapi.respond_v2(context, &head.headers).await,
            path if path == "/openapi/v3" || path.starts_with("/openapi/v3/") => {
                self.openapi.respond_v3(context, head, path).await
            }
            OPENID_CONFIGURATION => self.openid(JSON, |documents| &documents.configuration),
            OPENID_KEYS => self.openid("application/jwk-set+json", |documents| &documents.keys),
            path if path.starts_with(pprof::ROOT) => {
                pprof::respond(self.profiling, path, &context.request.query).await
            }
            _ => Err(Status::no_such_resource()),
        }
    }

    /// Renders the metrics on a blocking thread, because some collectors iterate over all
    /// workspaces.
    async fn metrics(&self) -> Result<Response<Body>, Status> {
        let mut families = self.server_metrics.gather();
        let render = tokio::task::spawn_blocking(move || {
            families.extend(prometheus::gather());
            TextEncoder::new().encode_to_string(&families)
        });
        render.await.map_err(Status::internal)?.map(exposition).map_err(Status::internal)
    }

    /// Returns the paths listed at `/`.
    fn index_paths(&self, context: &RequestContext) -> Vec<String> {
        let mut paths = discovery::paths(context);
        paths.extend(self.health.paths());
        let others = [
            "/metrics",
            "/metrics/slis",
            "/openapi/v2",
            "/openapi/v3",
            "/openapi/v3/",
            "/statusz",
            "/version",
        ];
        paths.extend(others.map(str::to_owned));
        if self.openid.is_some() {
            paths.extend([OPENID_CONFIGURATION, OPENID_KEYS].map(str::to_owned));
        }
        paths.sort_unstable();
        paths
    }

    /// Serves a service account issuer discovery document. Relying parties may cache it for an hour
    /// (`kubernetes/pkg/routes/openidmetadata.go`).
    fn openid(
        &self,
        media: &'static str,
        document: fn(&OpenId) -> &Document,
    ) -> Result<Response<Body>, Status> {
        let documents = self.openid.as_ref().ok_or_else(Status::no_such_resource)?;
        let mut response = response::from_bytes(200, media, json::to_vec(&document(documents)()));
        let cache_control = HeaderValue::from_static("public, max-age=3600");
        response.headers_mut().insert(CACHE_CONTROL, cache_control);
        Ok(response)
    }
}

fn exposition(text: String) -> Response<Body> {
    let mut response = response::text(200, text);
    response.headers_mut().insert(CONTENT_TYPE, EXPOSITION);
    response
}

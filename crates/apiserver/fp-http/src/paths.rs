//! Requests that are not for a resource: discovery, OpenAPI, health, metrics and the like.

use std::sync::Arc;

use bytes::Bytes;
use fp_base::url::{self, Route};
use fp_object::status::Status;
use fp_object::{Value, json};
use fp_verbs::RequestContext;
use fp_verbs::limits::memory::Share;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, Method, Response};
use prometheus::{Registry, TextEncoder};

use crate::body::Body;
use crate::health::Health;
use crate::negotiate::{self, JSON};
use crate::statusz::Statusz;
use crate::{answer, discovery, openapi, pprof, unknown};

const EXPOSITION: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4");
const OPENID_CONFIGURATION: &str = "/.well-known/openid-configuration";
const OPENID_KEYS: &str = "/openid/v1/jwks";

/// The documents of service account issuer discovery.
pub struct OpenId {
    pub configuration: fp_object::Value,
    /// A JSON Web Key Set.
    pub keys: fp_object::Value,
}

pub struct Paths {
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

impl Paths {
    pub async fn respond(
        &self,
        context: &RequestContext,
        head: &Parts,
        share: &Share,
    ) -> Result<Response<Body>, Status> {
        let path = context.attributes().path.unwrap_or_default();
        let found = match url::route(path) {
            Route::Discovery(found) => self.discovery.answer(context, &head.headers, found).await,
            Route::NonResource => self.get(context, head, path).await,
            Route::Resource(_) => Err(unknown::method_not_allowed()),
        };
        match found {
            Err(status) if unknown::is_no_such_resource(&status) => Err(status),
            _ if !matches!(head.method, Method::GET | Method::HEAD) => {
                Err(unknown::method_not_allowed())
            }
            found => answer::finish_read(found?, head, share).await,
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
            return Ok(answer::text(report.code, report.text));
        }
        // Tenants may read every path in their own workspaces, also through a virtual one.
        if url::is_shard_path(path) && !context.workspace.is_empty() {
            return Err(Status::no_such_resource());
        }
        match path.strip_suffix('/').filter(|p| !p.is_empty()).unwrap_or(path) {
            "/" | "/index.html" => {
                Ok(answer::json(&serde_json::json!({ "paths": self.all(context) })))
            }
            "/version" => {
                negotiate::check_json(&head.headers)?;
                Ok(answer::whole(200, JSON, self.version.clone()))
            }
            "/metrics" => self.metrics().await,
            "/metrics/slis" => Ok(exposition(self.health.metrics())),
            "/statusz" => {
                self.statusz.answer(negotiate::statusz(&head.headers), &self.all(context))
            }
            "/openapi/v2" => self.openapi.answer_v2(context, &head.headers).await,
            path if path == "/openapi/v3" || path.starts_with("/openapi/v3/") => {
                self.openapi.answer_v3(context, head, path).await
            }
            OPENID_CONFIGURATION => self.openid(JSON, |documents| &documents.configuration),
            OPENID_KEYS => self.openid("application/jwk-set+json", |documents| &documents.keys),
            path if path.starts_with(pprof::ROOT) => {
                pprof::answer(self.profiling, path, &context.request.query).await
            }
            _ => Err(Status::no_such_resource()),
        }
    }

    /// Some collectors count all workspaces, so this leaves the request threads.
    async fn metrics(&self) -> Result<Response<Body>, Status> {
        let mut families = self.server_metrics.gather();
        let render = tokio::task::spawn_blocking(move || {
            families.extend(prometheus::gather());
            TextEncoder::new().encode_to_string(&families)
        });
        render.await.map_err(Status::internal)?.map(exposition).map_err(Status::internal)
    }

    /// The paths that the index lists.
    fn all(&self, context: &RequestContext) -> Vec<String> {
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

    /// A document of service account issuer discovery, which relying parties may keep for an hour
    /// (`kubernetes/pkg/routes/openidmetadata.go`).
    fn openid(
        &self,
        media: &'static str,
        document: fn(&OpenId) -> &Value,
    ) -> Result<Response<Body>, Status> {
        let documents = self.openid.as_ref().ok_or_else(Status::no_such_resource)?;
        let mut response = answer::whole(200, media, json::to_vec(document(documents)));
        let kept = HeaderValue::from_static("public, max-age=3600");
        response.headers_mut().insert(CACHE_CONTROL, kept);
        Ok(response)
    }
}

fn exposition(text: String) -> Response<Body> {
    let mut response = answer::text(200, text);
    response.headers_mut().insert(CONTENT_TYPE, EXPOSITION);
    response
}

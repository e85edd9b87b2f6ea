//! Serves plain and aggregated discovery, which list a cluster's groups, versions and resources.
//!
//! Documents are cached per cluster and invalidated when the resolver's fingerprint changes.
//!
//! Sources: apiserver's `endpoints/discovery`, apiextensions' `customresource_discovery.go`.

mod documents;

use std::collections::HashMap;

use bytes::Bytes;
use fp_base::ClusterScope;
use fp_base::url::Discovery;
use fp_object::status::Status;
use fp_verbs::RequestContext;
use http::header::{ETAG, IF_NONE_MATCH, VARY};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

pub use self::documents::paths;
use self::documents::{ClusterApis, DocumentId, resource_list};
use crate::body::Body;
use crate::negotiate::{self, JSON};
use crate::not_found;
use crate::response;

/// The maximum number of cached documents across all clusters. Each takes tens of kilobytes.
const CACHED_DOCUMENTS_MAX: usize = 256;
/// Documents for clusters with more resources than this are rendered on the thread pool.
const INLINE_RESOURCES_MAX: usize = 300;
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// A document and its entity tag.
#[derive(Clone)]
struct Document {
    body: Bytes,
    etag: HeaderValue,
}

impl Document {
    fn new(body: Vec<u8>) -> Self {
        let etag: String = hex::encode_upper(Sha256::digest(&body));
        let etag = HeaderValue::try_from(format!("\"{etag}\""))
            .expect("hex digits are a valid header value");
        Self { body: body.into(), etag }
    }
}

/// Caches rendered documents together with the fingerprint for which they are valid.
pub struct Cache {
    /// The `host:port` that discovery advertises to clients.
    address: String,
    cached: Mutex<HashMap<(ClusterScope, DocumentId), (u64, Document)>>,
}

impl Cache {
    pub fn new(address: String) -> Self {
        Self { address, cached: Mutex::default() }
    }

    /// Responds to a discovery request.
    pub async fn respond(
        &self,
        context: &RequestContext,
        headers: &HeaderMap,
        route: Discovery,
    ) -> Result<Response<Body>, Status> {
        negotiate::check_discovery(headers)?;
        let aggregated =
            negotiate::wants_aggregated(headers) && !context.surface.resolver.is_virtual();
        let id = match route {
            Discovery::CoreVersions => DocumentId::Groups { core: true, aggregated },
            Discovery::Groups => DocumentId::Groups { core: false, aggregated },
            Discovery::Group(group) => DocumentId::Group(group),
            Discovery::Resources { group, version } => DocumentId::Resources(group, version),
        };
        let has_aggregated_form = matches!(id, DocumentId::Groups { .. });
        let document = self.document(context, id).await?;
        let unchanged = headers.get_all(IF_NONE_MATCH).iter().any(|tags| {
            tags.to_str().is_ok_and(|t| t.split(',').any(|t| t.trim() == document.etag))
        });
        let mut response = if has_aggregated_form && aggregated {
            response::from_bytes(200, AGGREGATED, document.body)
        } else if negotiate::wants_yaml(headers) {
            let value =
                serde_json::from_slice(&document.body).expect("rendered documents are valid JSON");
            response::from_bytes(200, negotiate::YAML, fp_object::yaml::to_string(&value))
        } else {
            response::from_bytes(200, JSON, document.body)
        };
        if unchanged {
            *response.body_mut() = Body::empty();
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        }
        if has_aggregated_form {
            response.headers_mut().insert(VARY, HeaderValue::from_static("Accept"));
        }
        response.headers_mut().insert(ETAG, document.etag);
        Ok(response)
    }

    async fn document(&self, context: &RequestContext, id: DocumentId) -> Result<Document, Status> {
        let scope = context.cluster.as_ref().ok_or_else(Status::no_such_resource)?;
        let fingerprint = context.surface.resolver.fingerprint(scope);
        let key = (scope.clone(), id);
        if let Some((cached_fingerprint, document)) = self.cached.lock().get(&key)
            && *cached_fingerprint == fingerprint
        {
            return Ok(document.clone());
        }
        let view = ClusterApis::new(context, scope);
        let rendered = if view.infos.len() <= INLINE_RESOURCES_MAX {
            view.render(&key.1, &self.address)
        } else {
            let (id, address) = (key.1.clone(), self.address.clone());
            context.surface.pool.run(scope, move || view.render(&id, &address)).await?
        };
        let document = match rendered {
            Ok(body) => Document::new(body),
            Err(status) => return empty_resource_list(&key.1).ok_or(status),
        };
        let mut cached = self.cached.lock();
        if cached.len() >= CACHED_DOCUMENTS_MAX {
            cached.clear();
        }
        cached.insert(key, (fingerprint, document.clone()));
        Ok(document)
    }
}

/// Returns an empty list for an unknown version of a group that is not built in, as Go does
/// (`customresource_discovery.go`). The list is not cached, because clients can request arbitrary
/// names.
fn empty_resource_list(id: &DocumentId) -> Option<Document> {
    let DocumentId::Resources(group, version) = id else { return None };
    let unknown = !group.is_empty() && !not_found::is_builtin_group(group);
    unknown.then(|| Document::new(resource_list(group, version, Vec::new())))
}

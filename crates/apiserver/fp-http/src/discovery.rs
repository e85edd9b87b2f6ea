//! Discovery: which groups, versions and resources a cluster serves, plain and aggregated.
//!
//! Documents are kept per cluster view and fingerprint.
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
use self::documents::{View, What, resource_list};
use crate::answer;
use crate::body::Body;
use crate::negotiate::{self, JSON};
use crate::unknown;

/// Documents kept at once, over all clusters. One is some tens of kilobytes.
const KEPT_MAX: usize = 256;
/// The resources of a cluster whose documents are made at once; for more it is done on the pool.
const AT_ONCE_MAX: usize = 300;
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
        let etag = HeaderValue::try_from(format!("\"{etag}\"")).expect("hex digits in quotes");
        Self { body: body.into(), etag }
    }
}

/// Documents by content: clusters with one fingerprint that differ in nothing else share them.
pub struct Cache {
    /// The `host:port` that discovery names to clients.
    address: String,
    kept: Mutex<HashMap<(ClusterScope, What), (u64, Document)>>,
}

impl Cache {
    pub fn new(address: String) -> Self {
        Self { address, kept: Mutex::default() }
    }

    /// Answers a discovery path.
    pub async fn answer(
        &self,
        context: &RequestContext,
        headers: &HeaderMap,
        found: Discovery,
    ) -> Result<Response<Body>, Status> {
        negotiate::check_listing(headers)?;
        let aggregated = negotiate::wants_aggregated(headers)
            && !context.surface.resolver.has_virtual_discovery();
        let what = match found {
            Discovery::CoreVersions => What::Groups { core: true, aggregated },
            Discovery::Groups => What::Groups { core: false, aggregated },
            Discovery::Group(group) => What::Group(group),
            Discovery::Resources { group, version } => What::Resources(group, version),
        };
        let both = matches!(what, What::Groups { .. });
        let document = self.document(context, what).await?;
        let unchanged = headers.get_all(IF_NONE_MATCH).iter().any(|tags| {
            tags.to_str().is_ok_and(|t| t.split(',').any(|t| t.trim() == document.etag))
        });
        let mut response = if both && aggregated {
            answer::whole(200, AGGREGATED, document.body)
        } else if negotiate::wants_yaml(headers) {
            let value =
                serde_json::from_slice(&document.body).expect("it was written from a value");
            answer::whole(200, negotiate::YAML, fp_object::yaml::to_string(&value))
        } else {
            answer::whole(200, JSON, document.body)
        };
        if unchanged {
            *response.body_mut() = Body::empty();
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        }
        if both {
            response.headers_mut().insert(VARY, HeaderValue::from_static("Accept"));
        }
        response.headers_mut().insert(ETAG, document.etag);
        Ok(response)
    }

    async fn document(&self, context: &RequestContext, what: What) -> Result<Document, Status> {
        let scope = context.cluster.as_ref().ok_or_else(Status::no_such_resource)?;
        let fingerprint = context.surface.resolver.fingerprint(scope);
        let key = (scope.clone(), what);
        if let Some((at, document)) = self.kept.lock().get(&key)
            && *at == fingerprint
        {
            return Ok(document.clone());
        }
        let view = View::of(context, scope);
        let rendered = if view.infos.len() <= AT_ONCE_MAX {
            view.write(&key.1, &self.address)
        } else {
            let (what, address) = (key.1.clone(), self.address.clone());
            context.surface.pool.run(scope, move || view.write(&what, &address)).await?
        };
        let document = match rendered {
            Ok(body) => Document::new(body),
            Err(status) => return without_resources(&key.1).ok_or(status),
        };
        let mut kept = self.kept.lock();
        if kept.len() >= KEPT_MAX {
            kept.clear();
        }
        kept.insert(key, (fingerprint, document.clone()));
        Ok(document)
    }
}

/// Go's list for a version that no custom resource has: an empty one, for any group that is not
/// compiled in (`customresource_discovery.go`). It is not kept: there are as many as clients think
/// of.
fn without_resources(what: &What) -> Option<Document> {
    let What::Resources(group, version) = what else { return None };
    let unknown = !group.is_empty() && !unknown::is_compiled_in(group);
    unknown.then(|| Document::new(resource_list(group, version, Vec::new())))
}

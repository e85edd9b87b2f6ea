//! Serves and caches OpenAPI documents.
//!
//! `/openapi/v3` is an index of documents. Each URL in it contains a content hash, so clients can
//! skip documents that have not changed. `/openapi/v2` is a single document for the whole cluster.
//!
//! Documents are cached by their inputs, so clusters that serve the same resources share them.
//! Rendering a large document takes seconds, so it happens on first use, on the thread pool, and
//! the result is cached compressed. The index is computed without rendering any documents and is
//! cached per cluster and fingerprint.

mod v2;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use fp_base::{ClusterScope, Gv};
use fp_builtin::openapi::component_with_docs;
use fp_object::json;
use fp_object::status::{Reason, Status};
use fp_schema::ResourceInfo;
use fp_schema::openapi::{self, Listing};
use fp_verbs::RequestContext;
use fp_verbs::limits::keyed_lock::KeyedLock;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response};
use parking_lot::Mutex;

use crate::body::Body;
use crate::cached_body::CachedBody;
use crate::negotiate::{self, JSON};
use crate::response;

/// The size limit of the cache. Documents that have not been used recently are evicted.
const CACHE_BYTES_MAX: usize = 32 << 20;
/// The maximum size of a document. For reference, 2,000 small CRDs take 48 MiB.
const DOCUMENT_BYTES_MAX: usize = 96 << 20;
/// A document never changes if its URL contains its hash. It is `private` because it may reveal a
/// workspace's APIs.
const IMMUTABLE: HeaderValue = HeaderValue::from_static("private, immutable, max-age=31536000");

#[derive(Clone)]
struct Document {
    body: CachedBody,
    hash: Arc<str>,
}

/// The inputs that determine a document's content.
#[derive(Clone, PartialEq, Eq, Hash)]
enum DocumentKey {
    /// A group version and the content hashes of its resources.
    Resources(Gv, Box<[u64]>),
    Listing(Listing),
    /// The OpenAPI v2 document for the resources with these content hashes.
    V2(v2::DocumentFormat, Box<[u64]>),
}

pub struct Cache {
    /// The server's version, which is part of every hash.
    version: Bytes,
    cached: Mutex<Generations>,
    /// Prevents a cluster from rendering the same document concurrently.
    render_locks: KeyedLock<(ClusterScope, DocumentKey)>,
}

/// A two-generation cache. When `new` reaches half of the size limit, it replaces `old`.
#[derive(Default)]
struct Generations {
    new: Generation,
    old: Generation,
}

#[derive(Default)]
struct Generation {
    /// Each cluster's index and the fingerprint for which it is valid.
    indexes: HashMap<ClusterScope, (u64, Bytes)>,
    documents: HashMap<DocumentKey, Document>,
    n_bytes: usize,
}

impl Cache {
    pub fn new(version: Bytes) -> Arc<Self> {
        Arc::new(Self { version, cached: Mutex::default(), render_locks: KeyedLock::default() })
    }

    /// Serves the `/openapi/v3` index or one of its documents.
    pub async fn respond_v3(
        self: &Arc<Self>,
        context: &RequestContext,
        head: &Parts,
        path: &str,
    ) -> Result<Response<Body>, Status> {
        let Some(scope) = context.cluster.as_ref() else { return Err(Status::no_such_resource()) };
        let headers = &head.headers;
        let subpath = path.strip_prefix("/openapi/v3").unwrap_or("").trim_matches('/');
        let fingerprint = context.surface.resolver.fingerprint(scope);
        if subpath.is_empty()
            && let Some(index) = self.cached.lock().index(scope, fingerprint)
        {
            return Ok(response::from_bytes(200, JSON, index));
        }
        let infos = context.surface.resolver.list(scope);
        let mut keys = keys(&infos);
        if context.surface.resolver.is_virtual() {
            // kcp's virtual workspaces document the discovery of every group.
            let groups = infos
                .iter()
                .filter(|info| !info.gr.group.is_empty())
                .map(|info| Listing::Group(info.gr.group.to_string()));
            keys.extend(groups.map(|listing| (listing.path(), DocumentKey::Listing(listing))));
        }
        if subpath.is_empty() {
            let hashes: Vec<_> =
                keys.iter().map(|(path, key)| (path, key.hash(&self.version))).collect();
            let index = openapi::index(hashes.iter().map(|(path, hash)| (path.as_str(), &**hash)));
            let index: Bytes = json::to_vec(&index).into();
            self.cached.lock().insert_index(scope, fingerprint, index.clone());
            return Ok(response::from_bytes(200, JSON, index));
        }
        let key = keys.remove(subpath).ok_or_else(Status::no_such_resource)?;
        if negotiate::check_json(headers).is_err() {
            return Ok(not_acceptable());
        }
        let document = self.document(context, scope, key, infos).await?;
        let mut response = respond_with_etag(headers, JSON, &document);
        let query = head.uri.query().unwrap_or("");
        if query.strip_prefix("hash=") == Some(&*document.hash) {
            response.headers_mut().insert(CACHE_CONTROL, IMMUTABLE);
        }
        Ok(response)
    }

    pub async fn respond_v2(
        self: &Arc<Self>,
        context: &RequestContext,
        headers: &HeaderMap,
    ) -> Result<Response<Body>, Status> {
        let mut response = match v2::DocumentFormat::negotiate(headers) {
            None => not_acceptable(),
            Some(format) => {
                let scope = context.cluster.as_ref().ok_or_else(Status::no_such_resource)?;
                let infos = context.surface.resolver.list(scope);
                let content = infos.iter().map(|info| info.content_hash).collect();
                let document =
                    self.document(context, scope, DocumentKey::V2(format, content), infos).await?;
                respond_with_etag(headers, format.media_type(), &document)
            }
        };
        response.headers_mut().append(VARY, HeaderValue::from_static("Accept"));
        Ok(response)
    }

    /// Returns a document, rendering it on a cache miss. `infos` are the cluster's resources.
    async fn document(
        self: &Arc<Self>,
        context: &RequestContext,
        scope: &ClusterScope,
        key: DocumentKey,
        infos: Vec<Arc<ResourceInfo>>,
    ) -> Result<Document, Status> {
        let cached = || self.cached.lock().document(&key);
        if let Some(document) = cached() {
            return Ok(document);
        }
        let _guard = self.render_locks.lock((scope.clone(), key.clone())).await;
        if let Some(document) = cached() {
            return Ok(document);
        }
        let (job_key, cache) = (key.clone(), self.clone());
        let render = move || {
            // Another cluster may have rendered it while this job was queued.
            if let Some(document) = cache.cached.lock().document(&job_key) {
                return Some(document.body);
            }
            let infos: Vec<&ResourceInfo> = infos.iter().map(|info| &**info).collect();
            job_key.render(&infos).map(CachedBody::new)
        };
        let body = context.surface.pool.run(scope, render).await?.ok_or_else(|| {
            let reason =
                "the OpenAPI document is too large: this workspace serves too many resources";
            Status::new(507, Reason::Unknown, reason)
        })?;
        let document = Document { body, hash: key.hash(&self.version) };
        self.cached.lock().insert(key, document.clone());
        Ok(document)
    }
}

/// Returns a 406 without a body, as Go does for these paths.
fn not_acceptable() -> Response<Body> {
    let mut response = response::from_body(406, JSON, Body::empty());
    response.headers_mut().remove(CONTENT_TYPE);
    response
}

/// Responds with the document, or with a 304 if the client already has it.
fn respond_with_etag(
    headers: &HeaderMap,
    media: &'static str,
    document: &Document,
) -> Response<Body> {
    let etag = format!("\"{}\"", document.hash);
    let matches = headers.get(IF_NONE_MATCH).is_some_and(|v| v.as_bytes() == etag.as_bytes());
    let mut response = if matches {
        response::from_body(304, media, Body::empty())
    } else {
        document.body.to_response(headers, media)
    };
    let etag = HeaderValue::try_from(etag).expect("hex digits are a valid header value");
    response.headers_mut().insert(ETAG, etag);
    response
}

/// Returns a cluster's document keys by path, such as `api/v1`, `apis/<group>/<version>` or `apis`.
fn keys(infos: &[Arc<ResourceInfo>]) -> BTreeMap<String, DocumentKey> {
    let mut content: HashMap<Gv, Vec<u64>> = HashMap::new();
    for info in infos {
        for version in info.versions.iter().filter(|v| v.served) {
            let gv = Gv::new(&info.gr.group, &version.name);
            content.entry(gv).or_default().push(info.content_hash);
        }
    }
    let listings = discovery_listings(infos.iter().map(|info| &**info))
        .into_iter()
        .map(|l| (l.path(), DocumentKey::Listing(l)));
    let resources = content
        .into_iter()
        .map(|(gv, content)| (openapi::path_of(&gv), DocumentKey::Resources(gv, content.into())));
    listings.chain(resources).collect()
}

/// Returns the discovery endpoints to document. Only built-in groups get their own entry.
fn discovery_listings<'a>(infos: impl Iterator<Item = &'a ResourceInfo>) -> Vec<Listing> {
    let builtin = infos.filter(|info| info.is_builtin() && !info.gr.group.is_empty());
    let served = builtin.filter(|info| info.versions.iter().any(|v| v.served));
    let mut out: Vec<Listing> =
        served.map(|info| Listing::Group(info.gr.group.to_string())).collect();
    out.dedup();
    out.extend([Listing::CoreVersions, Listing::Groups, Listing::Version]);
    out
}

impl DocumentKey {
    /// Returns a hash that identifies the document's content. It includes the server version,
    /// because other versions may render the document differently.
    fn hash(&self, version: &[u8]) -> Arc<str> {
        let mut content = version.to_vec();
        let hashes = match self {
            Self::Listing(listing) => {
                content.extend(listing.path().bytes());
                return openapi::hash(&content).into();
            }
            Self::Resources(gv, hashes) => {
                content.extend(gv.to_string().bytes());
                hashes
            }
            Self::V2(format, hashes) => {
                content.extend(format.media_type().bytes());
                hashes
            }
        };
        content.extend(hashes.iter().flat_map(|hash| hash.to_be_bytes()));
        openapi::hash(&content).into()
    }

    /// Renders the document. Returns `None` if it is too large.
    fn render(&self, infos: &[&ResourceInfo]) -> Option<Vec<u8>> {
        let document = match self {
            Self::Listing(listing) => json::to_vec(&listing.document(&component_with_docs)),
            Self::Resources(gv, _) => openapi::document(gv, infos, &component_with_docs),
            Self::V2(format, _) => {
                format.render(infos, &discovery_listings(infos.iter().copied()))?
            }
        };
        (document.len() <= DOCUMENT_BYTES_MAX).then_some(document)
    }
}

impl Generations {
    fn index(&mut self, scope: &ClusterScope, fingerprint: u64) -> Option<Bytes> {
        if let Some((cached_fingerprint, index)) = self.new.indexes.get(scope) {
            return (*cached_fingerprint == fingerprint).then(|| index.clone());
        }
        let (cached_fingerprint, index) = self.old.indexes.remove(scope)?;
        self.insert_index(scope, cached_fingerprint, index.clone());
        (cached_fingerprint == fingerprint).then_some(index)
    }

    fn document(&mut self, key: &DocumentKey) -> Option<Document> {
        if let Some(document) = self.new.documents.get(key) {
            return Some(document.clone());
        }
        let document = self.old.documents.remove(key)?;
        self.insert(key.clone(), document.clone());
        Some(document)
    }

    fn insert_index(&mut self, scope: &ClusterScope, fingerprint: u64, index: Bytes) {
        self.make_room(index.len());
        if let Some((_, replaced)) = self.new.indexes.insert(scope.clone(), (fingerprint, index)) {
            self.new.n_bytes -= replaced.len();
        }
    }

    fn insert(&mut self, key: DocumentKey, document: Document) {
        self.make_room(document.body.len());
        if let Some(replaced) = self.new.documents.insert(key, document) {
            self.new.n_bytes -= replaced.body.len();
        }
    }

    fn make_room(&mut self, n_bytes: usize) {
        if self.new.n_bytes + n_bytes > CACHE_BYTES_MAX / 2 {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.n_bytes += n_bytes;
    }
}

//! `/openapi/v3`: an index of documents, each with a hash of its content in its URL, so that
//! clients need not read again what has not changed.
//!
//! A document is kept by what it is made of, so that all clusters that serve the same resources
//! share it. Large ones take seconds: they are written when they are first asked for, on the pool,
//! and kept as gzip. The index needs no document, and is kept per cluster and fingerprint.
//! `/openapi/v2`, one document for everything, is kept beside them.

mod v2;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use fp_base::{ClusterScope, Gv};
use fp_builtin::openapi::described;
use fp_object::json;
use fp_object::status::{Reason, Status};
use fp_schema::ResourceInfo;
use fp_schema::openapi::{self, Listing};
use fp_verbs::RequestContext;
use fp_verbs::limits::turns::Turns;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response};
use parking_lot::Mutex;

use crate::answer;
use crate::body::Body;
use crate::negotiate::{self, JSON};
use crate::packed::Packed;

/// The memory of all kept documents. Those that nobody has asked for lately are dropped.
const KEPT_BYTES_MAX: usize = 32 << 20;
/// The largest document. One of 2,000 small CRDs has 48 MiB.
const DOCUMENT_BYTES_MAX: usize = 96 << 20;
/// A document whose URL carries its hash never changes (`private`: it may tell of a workspace).
const IMMUTABLE: HeaderValue = HeaderValue::from_static("private, immutable, max-age=31536000");

#[derive(Clone)]
struct Document {
    body: Packed,
    hash: Arc<str>,
}

/// What a document is made of.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Key {
    /// A group-version and the content of its resources.
    Resources(Gv, Box<[u64]>),
    Listing(Listing),
    /// All of a cluster in OpenAPI v2, by the content of its resources.
    V2(v2::Form, Box<[u64]>),
}

pub struct Cache {
    /// The server's version, which is part of every hash.
    version: Bytes,
    kept: Mutex<Kept>,
    /// Ensures that a cluster generates each document only once at a time.
    writing: Turns<(ClusterScope, Key)>,
}

/// When `new` has half of the memory, it becomes `old`, and what was `old` is dropped.
#[derive(Default)]
struct Kept {
    new: Generation,
    old: Generation,
}

#[derive(Default)]
struct Generation {
    /// By cluster, with the fingerprint for which it is the index.
    indexes: HashMap<ClusterScope, (u64, Bytes)>,
    documents: HashMap<Key, Document>,
    n_bytes: usize,
}

impl Cache {
    pub fn new(version: Bytes) -> Arc<Self> {
        Arc::new(Self { version, kept: Mutex::default(), writing: Turns::default() })
    }

    /// Answers `/openapi/v3` (the index) or a document below it.
    pub async fn answer_v3(
        self: &Arc<Self>,
        context: &RequestContext,
        head: &Parts,
        path: &str,
    ) -> Result<Response<Body>, Status> {
        let Some(scope) = context.cluster.as_ref() else { return Err(Status::no_such_resource()) };
        let headers = &head.headers;
        let below = path.strip_prefix("/openapi/v3").unwrap_or("").trim_matches('/');
        let fingerprint = context.surface.resolver.fingerprint(scope);
        if below.is_empty()
            && let Some(index) = self.kept.lock().index(scope, fingerprint)
        {
            return Ok(answer::whole(200, JSON, index));
        }
        let infos = context.surface.resolver.list(scope);
        let mut keys = keys(&infos);
        if below.is_empty() {
            let hashes: Vec<_> =
                keys.iter().map(|(path, key)| (path, key.hash(&self.version))).collect();
            let index = openapi::index(hashes.iter().map(|(path, hash)| (path.as_str(), &**hash)));
            let index: Bytes = json::to_vec(&index).into();
            self.kept.lock().keep_index(scope, fingerprint, index.clone());
            return Ok(answer::whole(200, JSON, index));
        }
        let key = keys.remove(below).ok_or_else(Status::no_such_resource)?;
        if negotiate::check_json(headers).is_err() {
            return Ok(not_acceptable());
        }
        let document = self.document(context, scope, key, infos).await?;
        let mut response = tagged(headers, JSON, &document);
        let query = head.uri.query().unwrap_or("");
        if query.strip_prefix("hash=") == Some(&*document.hash) {
            response.headers_mut().insert(CACHE_CONTROL, IMMUTABLE);
        }
        Ok(response)
    }

    pub async fn answer_v2(
        self: &Arc<Self>,
        context: &RequestContext,
        headers: &HeaderMap,
    ) -> Result<Response<Body>, Status> {
        let mut response = match v2::Form::accepted(headers) {
            None => not_acceptable(),
            Some(form) => {
                let scope = context.cluster.as_ref().ok_or_else(Status::no_such_resource)?;
                let infos = context.surface.resolver.list(scope);
                let content = infos.iter().map(|info| info.content_hash).collect();
                let document = self.document(context, scope, Key::V2(form, content), infos).await?;
                tagged(headers, form.media(), &document)
            }
        };
        response.headers_mut().append(VARY, HeaderValue::from_static("Accept"));
        Ok(response)
    }

    /// The document, written by the first who asks. `infos` are the cluster's resources.
    async fn document(
        self: &Arc<Self>,
        context: &RequestContext,
        scope: &ClusterScope,
        key: Key,
        infos: Vec<Arc<ResourceInfo>>,
    ) -> Result<Document, Status> {
        let kept = || self.kept.lock().document(&key);
        if let Some(document) = kept() {
            return Ok(document);
        }
        let _turn = self.writing.take((scope.clone(), key.clone())).await;
        if let Some(document) = kept() {
            return Ok(document);
        }
        let (of, cache) = (key.clone(), self.clone());
        let write = move || {
            // Another cluster may have asked for it meanwhile.
            if let Some(document) = cache.kept.lock().document(&of) {
                return Some(document.body);
            }
            let infos: Vec<&ResourceInfo> = infos.iter().map(|info| &**info).collect();
            of.write(&infos).map(Packed::new)
        };
        let body = context.surface.pool.run(scope, write).await?.ok_or_else(|| {
            let why = "the OpenAPI document is too large: this workspace serves too many resources";
            Status::new(507, Reason::Unknown, why)
        })?;
        let document = Document { body, hash: key.hash(&self.version) };
        self.kept.lock().keep(key, document.clone());
        Ok(document)
    }
}

/// Without a body, as Go answers here.
fn not_acceptable() -> Response<Body> {
    let mut response = answer::head(406, JSON, Body::empty());
    response.headers_mut().remove(CONTENT_TYPE);
    response
}

/// The document, or 304 for who has it already.
fn tagged(headers: &HeaderMap, media: &'static str, document: &Document) -> Response<Body> {
    let etag = format!("\"{}\"", document.hash);
    let matches = headers.get(IF_NONE_MATCH).is_some_and(|v| v.as_bytes() == etag.as_bytes());
    let mut response = if matches {
        answer::head(304, media, Body::empty())
    } else {
        document.body.answer(headers, media)
    };
    let etag = HeaderValue::try_from(etag).expect("hex digits in quotes");
    response.headers_mut().insert(ETAG, etag);
    response
}

/// The documents of a cluster, by their paths: `api/v1`, `apis/<group>/<version>`, `apis`.
fn keys(infos: &[Arc<ResourceInfo>]) -> BTreeMap<String, Key> {
    let mut content: HashMap<Gv, Vec<u64>> = HashMap::new();
    for info in infos {
        for version in info.versions.iter().filter(|v| v.served) {
            let gv = Gv::new(&info.gr.group, &version.name);
            content.entry(gv).or_default().push(info.content_hash);
        }
    }
    let listings =
        listings(infos.iter().map(|info| &**info)).into_iter().map(|l| (l.path(), Key::Listing(l)));
    let resources = content
        .into_iter()
        .map(|(gv, content)| (openapi::path_of(&gv), Key::Resources(gv, content.into())));
    listings.chain(resources).collect()
}

/// Discovery is documented where its groups are compiled in.
fn listings<'a>(infos: impl Iterator<Item = &'a ResourceInfo>) -> Vec<Listing> {
    let builtin = infos.filter(|info| info.is_builtin() && !info.gr.group.is_empty());
    let served = builtin.filter(|info| info.versions.iter().any(|v| v.served));
    let mut out: Vec<Listing> =
        served.map(|info| Listing::Group(info.gr.group.to_string())).collect();
    out.dedup();
    out.extend([Listing::CoreVersions, Listing::Groups, Listing::Version]);
    out
}

impl Key {
    /// Differs for documents that differ. Another version of the server may write others.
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
            Self::V2(form, hashes) => {
                content.extend(form.media().bytes());
                hashes
            }
        };
        content.extend(hashes.iter().flat_map(|hash| hash.to_be_bytes()));
        openapi::hash(&content).into()
    }

    /// `None`: the document is too large.
    fn write(&self, infos: &[&ResourceInfo]) -> Option<Vec<u8>> {
        let document = match self {
            Self::Listing(listing) => json::to_vec(&listing.document(&described)),
            Self::Resources(gv, _) => openapi::document(gv, infos, &described),
            Self::V2(form, _) => form.write(infos, &listings(infos.iter().copied()))?,
        };
        (document.len() <= DOCUMENT_BYTES_MAX).then_some(document)
    }
}

impl Kept {
    fn index(&mut self, scope: &ClusterScope, fingerprint: u64) -> Option<Bytes> {
        if let Some((at, index)) = self.new.indexes.get(scope) {
            return (*at == fingerprint).then(|| index.clone());
        }
        let (at, index) = self.old.indexes.remove(scope)?;
        self.keep_index(scope, at, index.clone());
        (at == fingerprint).then_some(index)
    }

    fn document(&mut self, key: &Key) -> Option<Document> {
        if let Some(document) = self.new.documents.get(key) {
            return Some(document.clone());
        }
        let document = self.old.documents.remove(key)?;
        self.keep(key.clone(), document.clone());
        Some(document)
    }

    fn keep_index(&mut self, scope: &ClusterScope, fingerprint: u64, index: Bytes) {
        self.make_room(index.len());
        if let Some((_, before)) = self.new.indexes.insert(scope.clone(), (fingerprint, index)) {
            self.new.n_bytes -= before.len();
        }
    }

    fn keep(&mut self, key: Key, document: Document) {
        self.make_room(document.body.len());
        if let Some(before) = self.new.documents.insert(key, document) {
            self.new.n_bytes -= before.body.len();
        }
    }

    fn make_room(&mut self, n_bytes: usize) {
        if self.new.n_bytes + n_bytes > KEPT_BYTES_MAX / 2 {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.n_bytes += n_bytes;
    }
}

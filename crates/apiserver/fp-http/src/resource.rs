//! Resource requests: what HTTP says becomes a [`fp_verbs::Request`], what the verbs answer
//! becomes bytes.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use fp_auth::User;
use fp_base::ClusterScope;
use fp_base::url::{self, ResourcePath};
use fp_object::status::{About, Status};
use fp_schema::ResourceInfo;
use fp_verbs::authorize::{self, Authorized};
use fp_verbs::memory::Share;
use fp_verbs::request::{self as verbs, Media, Method, Query, Verb};
use fp_verbs::{Resolved, response};
use http::header::{ACCEPT, USER_AGENT};
use http::{HeaderMap, Response};

use crate::body::{self, Body};
use crate::negotiate::{self, Accepted, Format, Offer, Shape};
use crate::server::{Server, finish};
use crate::{answer, encode, list, metrics, table, unknown, watch};

/// kcp's header of a SubjectAccessReview that skips what only concerns its own cluster; honoured
/// for `system:masters`.
const DEEP_SAR: &str = "x-kcp-internal-deep-subjectaccessreview";

/// A resource request whose caller and cluster are known.
pub struct Call<'a> {
    pub server: &'a Arc<Server>,
    pub user: Arc<User>,
    /// The memory reserved for the request.
    pub share: Share,
    pub scope: ClusterScope,
    pub path: ResourcePath,
    pub query: Query,
    /// The query as it was sent.
    pub raw_query: Option<&'a str>,
    pub method: Method,
    pub verb: Verb,
    pub headers: &'a HeaderMap,
    /// The cluster is marked inactive, and this path is not one of those still served.
    pub inactive: bool,
    /// See [`fp_net::BlocksConnection`].
    pub blocks_connection: bool,
}

/// The method of a resource request; others are no verb of Kubernetes.
pub fn method(method: &http::Method) -> Option<Method> {
    Some(match *method {
        http::Method::GET | http::Method::HEAD => Method::Get,
        http::Method::POST => Method::Post,
        http::Method::PUT => Method::Put,
        http::Method::PATCH => Method::Patch,
        http::Method::DELETE => Method::Delete,
        _ => return None,
    })
}

pub fn metric(verb: Verb) -> metrics::Verb {
    match verb {
        Verb::Get => metrics::Verb::Get,
        Verb::List => metrics::Verb::List,
        Verb::Watch => metrics::Verb::Watch,
        Verb::Create => metrics::Verb::Post,
        Verb::Update => metrics::Verb::Put,
        Verb::Patch => metrics::Verb::Patch,
        Verb::Delete => metrics::Verb::Delete,
        Verb::DeleteCollection => metrics::Verb::DeleteCollection,
    }
}

impl Call<'_> {
    /// Whether the caller may do this here; the 403 says why not.
    pub async fn authorized(&self) -> Result<Authorized, Status> {
        let authorizer = &*self.server.surface.authorizer;
        let scope = Some(&self.scope);
        authorize::check(authorizer, &self.user, scope, self.verb, &self.path, &self.query).await
    }

    /// Answers the request. `body` is read only where the verb takes one, and only for a caller who
    /// may make the request.
    pub async fn answer<B>(self, body: &mut B) -> Result<Response<Body>, Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
    {
        // Tenants can make it long: they write the rules.
        let authorized = self.share.work(pin!(self.authorized())).await?;
        let (accepted, body, media) = match self.read(body).await {
            Ok(read) => read,
            Err(status) if self.is_served() => return Err(status),
            Err(_) => return Err(Status::no_such_resource()),
        };
        let Self {
            server, user, share, scope, path, query, raw_query, method, verb, headers, ..
        } = self;
        let include = table::include(&query);
        let text = |name| headers.get(name).and_then(|v| v.to_str().ok());
        let request = verbs::Request {
            share,
            deep_sar: user.is_master() && headers.get(DEEP_SAR).is_some_and(|v| v == "true"),
            user_agent: text(USER_AGENT).unwrap_or("").to_owned(),
            partial: accepted.shape == Shape::Partial,
            user,
            scope,
            method,
            path,
            query,
            body,
            media,
        };
        let (share, blocks_connection) = (request.share.clone(), self.blocks_connection);
        let work = pin!(async {
            let served = fp_verbs::serve(&server.surface, &request, authorized).await;
            let response::Answer { result, warnings } = served;
            let encoded = match result {
                Ok(response) => {
                    let share = &request.share;
                    encode_response(server, response, accepted, include?, share, blocks_connection)
                        .await
                }
                Err(status) if unknown::is_told_by(&status) => return Err(status),
                Err(status) => Err(status),
            };
            let mut response = encoded.unwrap_or_else(|status| {
                answer::refuse(&status, negotiate::refusal(headers.get(ACCEPT)))
            });
            answer::warn(response.headers_mut(), &warnings);
            if matches!(verb, Verb::Get | Verb::List) {
                return finish(response, headers, raw_query, request.share).await;
            }
            answer::prettify(&mut response, headers, raw_query);
            // The memory reserved for the request also covers its response.
            Ok(response.map(|body| body.until_sent(request.share)))
        });
        share.work(work).await
    }

    /// What HTTP alone makes of the request: the form of its answer, its body and the body's type.
    async fn read<B>(&self, body: &mut B) -> Result<(Accepted, Bytes, Option<Media>), Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
    {
        if self.inactive {
            let name = self.scope.one().map_or("", |c| c.as_str());
            let about = About { group: "core.kcp.io", resource: "logicalclusters", name };
            return Err(Status::forbidden(about, "logical cluster is marked inactive"));
        }
        let accepted = self.accepted()?;
        // The type of a delete's body matters only when there is one.
        if self.method == Method::Get || (self.method == Method::Delete && body.is_end_stream()) {
            return Ok((accepted, Bytes::new(), None));
        }
        let media = match negotiate::content_type(self.headers, self.method) {
            Err(_) if self.method == Method::Patch && self.is_builtin() => {
                return Err(negotiate::no_patch_type());
            }
            media => media?,
        };
        Ok((accepted, body::read(body, &self.share).await?, media))
    }

    /// The form of the answer. Whether the resource has a protobuf form or a table is asked only
    /// when the client prefers it.
    fn accepted(&self) -> Result<Accepted, Status> {
        let offer = Offer { protobuf: true, tables: true, watch: self.verb == Verb::Watch };
        let accepted = match negotiate::accept(self.headers, offer) {
            Ok(accepted) => accepted,
            Err(_) if self.is_builtin() => {
                let lists = matches!(self.verb, Verb::List | Verb::Watch);
                negotiate::check_route(self.headers, lists)?;
                negotiate::accept(self.headers, offer)?
            }
            Err(status) => return Err(status),
        };
        let special = match accepted.shape {
            Shape::Full => accepted.format == Format::Protobuf,
            Shape::Table => true,
            Shape::Partial => false,
        };
        if !special {
            return Ok(accepted);
        }
        match self.resolve() {
            Resolved::Found(info) => {
                let (protobuf, tables) = (info.proto.is_some(), has_table(&info));
                let fits = Offer { protobuf, tables, ..offer };
                if fits == offer { Ok(accepted) } else { negotiate::accept(self.headers, fits) }
            }
            // The verbs will refuse it; in what form is told by the error's own negotiation.
            Resolved::Unknown | Resolved::Unavailable(_) => Ok(Accepted::JSON),
        }
    }

    fn resolve(&self) -> Resolved {
        let path = &self.path;
        let resolver = &self.server.surface.resolver;
        let identity = path.identity.as_deref();
        resolver.resolve(&self.scope, &path.group, &path.resource, identity, false)
    }

    fn is_builtin(&self) -> bool {
        matches!(self.resolve(), Resolved::Found(info) if info.is_builtin())
    }

    fn is_served(&self) -> bool {
        match self.resolve() {
            Resolved::Found(info) => info.version(&self.path.version).is_some_and(|v| v.served),
            Resolved::Unavailable(_) => true,
            Resolved::Unknown => false,
        }
    }
}

/// What is only asked and never stored, as a review, is in no table
/// (`endpoints/handlers/rest.go`: `TableConvertor`).
fn has_table(info: &ResourceInfo) -> bool {
    info.verbs != ["create"]
}

async fn encode_response(
    server: &Arc<Server>,
    response: response::Response,
    accepted: Accepted,
    include: table::Include,
    share: &Share,
    blocks_connection: bool,
) -> Result<Response<Body>, Status> {
    let content_type = accepted.format.content_type();
    Ok(match response {
        response::Response::Watch(watch) => {
            let guard = server.metrics.enter_watch();
            watch::stream(watch, accepted, include, server.drain.of_watch(blocks_connection), guard)
        }
        response::Response::Object { code, view } => {
            let body = match accepted.shape {
                Shape::Table => one_row(&view, accepted, include),
                _ => encode::object(&view, accepted)?,
            };
            answer::whole(code, content_type, body)
        }
        response::Response::List(list) => list::answer(list, accepted, include, share).await?,
        response::Response::Plain { code, object, proto } => {
            let encoded = encode::plain(&object, proto, accepted.format)?;
            answer::whole(code, encoded.format.content_type(), encoded.bytes)
        }
        response::Response::Success { code, status } => {
            let proto = Some(&fp_builtin::tables::meta::STATUS);
            let encoded = encode::plain(&status, proto, accepted.format)?;
            answer::whole(code, encoded.format.content_type(), encoded.bytes)
        }
    })
}

fn one_row(view: &fp_verbs::view::View, accepted: Accepted, include: table::Include) -> Bytes {
    let options = table::Options { include, columns: true, api_version: accepted.meta_version() };
    write(&table::of_one(view, options), accepted)
}

fn write(table: &fp_object::Value, accepted: Accepted) -> Bytes {
    match accepted.format {
        Format::Yaml => encode::yaml(table),
        Format::Json | Format::Protobuf => fp_object::json::to_vec(table).into(),
    }
}

/// The query of a request, decoded.
pub fn query(encoded: Option<&str>) -> Query {
    match encoded {
        None | Some("") => Query::new(),
        Some(text) => url::query_pairs(text),
    }
}

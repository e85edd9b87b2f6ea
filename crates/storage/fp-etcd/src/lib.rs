//! Serves the etcd v3 gRPC API on top of any store, for etcd and kine clients such as a Kubernetes
//! API server. `docs/guide/store.md` lists the supported calls.
//!
//! Invariants:
//! - A call either behaves as in etcd or fails with an error that names the unsupported feature. It
//!   never reports success for work that was not done.
//! - Every response header carries the revision of that response.
//!
//! Out of scope: SQL, the meaning of keys, and sockets (the caller serves [`Endpoint::handle`]).

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_net::Peer;
use fp_store::Store;
use http::{Method, Request, Response, StatusCode, header as http_header};
use hyper::body::Incoming;
use prost::Message;
use tokio::sync::watch as channel;

use crate::grpc::Messages;
use crate::member::{Stopped, header};
use crate::metrics::Metrics;
use crate::proto::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, HealthCheckRequest, HealthCheckResponse,
    OpResponse, PutRequest, RangeRequest, Request as Op, RequestOp, ResponseHeader, TxnRequest,
    TxnResponse,
};
use crate::view::TxnView;

pub use grpc::{Body, frame, take_message};
pub use member::CLUSTER_ID;
pub use status::{Code, GrpcStatus};

mod bounds;
mod compact_key;
mod grpc;
mod lease;
mod maintenance;
mod member;
mod metrics;
pub mod proto;
mod range;
mod status;
mod txn;
mod view;
mod watch;
/// How long to wait for the request message before rejecting an unsupported method.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of attempts to read the newest state when compaction removes the revision
/// being read.
const READ_TRIES_MAX: usize = 3;

pub struct Config {
    pub store: Arc<dyn Store>,
    /// The version of etcd that `Status` reports.
    pub version: String,
    /// The maximum size of a write request. Independently of this, all messages are limited to 2
    /// MiB.
    pub request_bytes_max: usize,
    /// The interval between progress notifications on idle watches that requested them.
    pub progress_interval: Duration,
    /// How clients reach the server: `http`, `https` or `unix`.
    pub scheme: &'static str,
    /// Whether clients must present a certificate signed by the client CA.
    pub needs_client_cert: bool,
}

pub struct Endpoint {
    config: Config,
    metrics: Metrics,
    stop: channel::Sender<Stopped>,
}

impl Endpoint {
    pub fn new(config: Config) -> Arc<Self> {
        Arc::new(Self { config, metrics: Metrics::default(), stop: channel::Sender::new(false) })
    }

    /// Closes all streams so that connections can drain.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Handles a gRPC call or an HTTP request for `/health`, `/version` or `/metrics`.
    pub async fn handle(
        self: Arc<Self>,
        request: Request<Incoming>,
        peer: Arc<Peer>,
    ) -> Response<Body> {
        let content_type = request.headers().get(http_header::CONTENT_TYPE);
        let is_grpc = request.method() == Method::POST
            && content_type.is_some_and(|content_type| {
                content_type.as_bytes().starts_with(b"application/grpc")
            });
        let trusted = !self.config.needs_client_cert || matches!(peer.cert.trusted(), Ok(Some(_)));
        match (is_grpc, trusted) {
            (true, true) => self.handle_grpc(request).await,
            (true, false) => {
                let message = "a client certificate signed by the trusted CA is required".into();
                grpc::unary_response(Err(GrpcStatus { code: Code::Unauthenticated, message }))
            }
            (false, true) => self.handle_http(request.uri().path()).await,
            (false, false) => grpc::plain(
                StatusCode::UNAUTHORIZED,
                "text/plain",
                "a client certificate signed by the trusted CA is required\n",
            ),
        }
    }

    /// Serves the plain HTTP endpoints.
    pub async fn handle_http(&self, path: &str) -> Response<Body> {
        let store = &*self.config.store;
        match path {
            "/health" => match store.head().await {
                Ok(_) => {
                    let healthy = r#"{"health":"true","reason":""}"#;
                    grpc::plain(StatusCode::OK, "application/json", healthy)
                }
                Err(error) => {
                    tracing::warn!(%error, "health check failed");
                    let unhealthy = r#"{"health":"false","reason":"STORE"}"#;
                    grpc::plain(StatusCode::SERVICE_UNAVAILABLE, "application/json", unhealthy)
                }
            },
            "/version" => {
                let version = &self.config.version;
                let cluster = version.rsplit_once('.').map_or(&**version, |(minor, _)| minor);
                let text = format!(r#"{{"etcdserver":"{version}","etcdcluster":"{cluster}.0"}}"#);
                grpc::plain(StatusCode::OK, "application/json", text)
            }
            "/metrics" => match self.metrics.render(store).await {
                Ok(text) => grpc::plain(StatusCode::OK, "text/plain; version=0.0.4", text),
                Err(error) => {
                    let text = format!("{error}\n");
                    grpc::plain(StatusCode::SERVICE_UNAVAILABLE, "text/plain", text)
                }
            },
            _ => grpc::plain(StatusCode::NOT_FOUND, "text/plain", "404 page not found\n"),
        }
    }

    async fn handle_grpc(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let path = parts.uri.path();
        let mut messages = Messages::new(body);
        let Some(method) = METHODS.iter().find(|method| **method == path) else {
            self.metrics.count("unknown", Code::Unimplemented as u16);
            let name = path.trim_start_matches('/').replace('/', ".");
            // Wait for the request first. A client that is still sending would only see the stream
            // close, and miss the status.
            let _ = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, messages.next::<()>()).await;
            return grpc::unary_response(Err(GrpcStatus::unimplemented(&name)));
        };
        if *method == "/etcdserverpb.Watch/Watch" {
            self.metrics.count(method, 0);
            return self.watch(messages);
        }
        if *method == "/etcdserverpb.Lease/LeaseKeepAlive" {
            self.metrics.count(method, 0);
            let (sink, response) = grpc::stream();
            let (store, stopped) = (self.config.store.clone(), self.stop.subscribe());
            // The task exits when the client disconnects or `stop` is called.
            tokio::spawn(lease::keep_alive(store, messages, sink, stopped));
            return response;
        }
        let authority = parts.uri.authority().map(|authority| authority.as_str());
        let result = self.handle_unary(method, messages, authority).await;
        self.metrics.count(method, result.as_ref().err().map_or(0, |status| status.code as u16));
        grpc::unary_response(result)
    }

    fn watch(&self, messages: Messages) -> Response<Body> {
        let (sink, response) = grpc::stream();
        let stream = watch::Stream {
            store: self.config.store.clone(),
            messages,
            sink,
            stopped: self.stop.subscribe(),
            progress_interval: self.config.progress_interval,
        };
        // The response body owns the task: it exits when the client disconnects or `stop` is
        // called.
        tokio::spawn(stream.run());
        response
    }

    /// Dispatches a unary call.
    async fn handle_unary(
        &self,
        method: &str,
        messages: Messages,
        authority: Option<&str>,
    ) -> Result<Bytes, GrpcStatus> {
        let store = &self.config.store;
        match method {
            "/etcdserverpb.KV/Range" => unary(messages, |q| self.range(q)).await,
            "/etcdserverpb.KV/Put" => unary(messages, |q| self.put(q)).await,
            "/etcdserverpb.KV/DeleteRange" => unary(messages, |q| self.delete(q)).await,
            "/etcdserverpb.KV/Txn" => unary(messages, |q| self.txn(q)).await,
            "/etcdserverpb.KV/Compact" => {
                let compact =
                    async |q: CompactionRequest| maintenance::compact(store, q.revision).await;
                unary(messages, compact).await
            }
            "/etcdserverpb.Lease/LeaseGrant" => {
                unary(messages, |q| lease::grant(&**store, q)).await
            }
            "/etcdserverpb.Lease/LeaseRevoke" => {
                unary(messages, |q| lease::revoke(&**store, q)).await
            }
            "/etcdserverpb.Lease/LeaseTimeToLive" => {
                unary(messages, |q| lease::time_to_live(&**store, q)).await
            }
            "/etcdserverpb.Lease/LeaseLeases" => {
                unary(messages, |_: proto::Empty| lease::list(&**store)).await
            }
            "/etcdserverpb.Maintenance/Status" => {
                let version = &self.config.version;
                unary(messages, |_: proto::Empty| maintenance::status(&**store, version)).await
            }
            "/etcdserverpb.Maintenance/Hash" => {
                let hash = async |_: proto::Empty| {
                    maintenance::hash_kv(&**store, &HashKvRequest::default()).await.map(
                        |mut hash| {
                            (hash.compact_revision, hash.hash_revision) = (0, 0);
                            hash
                        },
                    )
                };
                unary(messages, hash).await
            }
            "/etcdserverpb.Maintenance/HashKV" => {
                let hash = async |q: HashKvRequest| maintenance::hash_kv(&**store, &q).await;
                unary(messages, hash).await
            }
            "/etcdserverpb.Maintenance/Alarm" => {
                unary(messages, |q| maintenance::alarm(&**store, q)).await
            }
            "/etcdserverpb.Cluster/MemberList" => {
                let url =
                    format!("{}://{}", self.config.scheme, authority.unwrap_or("localhost:2379"));
                unary(messages, |_: proto::Empty| maintenance::members(&**store, url.clone())).await
            }
            "/grpc.health.v1.Health/Check" => unary(messages, |q| self.health(q)).await,
            other => Err(GrpcStatus::unimplemented(other)),
        }
    }

    async fn range(&self, request: RangeRequest) -> Result<proto::RangeResponse, GrpcStatus> {
        range::check(&request)?;
        let store = &*self.config.store;
        let mut n_tries = 0;
        loop {
            let revision = store.head().await?;
            n_tries += 1;
            match range::range(&mut TxnView::new(store, revision), &request).await {
                Ok(mut response) => {
                    response.header = Some(header(revision));
                    return Ok(response);
                }
                Err(fp_store::Error::Compacted { requested, .. })
                    if requested == revision && n_tries < READ_TRIES_MAX => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn put(&self, request: PutRequest) -> Result<proto::PutResponse, GrpcStatus> {
        match self.run_single_op(Op::Put(request)).await? {
            (OpResponse::Put(response), header) => Ok(proto::PutResponse { header, ..response }),
            _ => unreachable!("a put has a put response"),
        }
    }

    async fn delete(
        &self,
        request: DeleteRangeRequest,
    ) -> Result<proto::DeleteRangeResponse, GrpcStatus> {
        match self.run_single_op(Op::DeleteRange(request)).await? {
            (OpResponse::DeleteRange(response), header) => {
                Ok(proto::DeleteRangeResponse { header, ..response })
            }
            _ => unreachable!("a delete has a delete response"),
        }
    }

    /// Runs `op` as a single-operation transaction.
    async fn run_single_op(
        &self,
        op: Op,
    ) -> Result<(OpResponse, Option<ResponseHeader>), GrpcStatus> {
        let success = vec![RequestOp { request: Some(op) }];
        let request = TxnRequest { success, ..TxnRequest::default() };
        let mut outcome = self.write(&request).await?;
        let response = outcome.responses.pop().expect("every operation has a response");
        Ok((response, Some(header(outcome.revision))))
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, GrpcStatus> {
        let mut outcome = self.write(&request).await?;
        let (at, succeeded) = (Some(header(outcome.revision)), outcome.succeeded);
        for response in &mut outcome.responses {
            match response {
                OpResponse::Range(range) => range.header = at,
                OpResponse::Put(put) => put.header = at,
                OpResponse::DeleteRange(delete) => delete.header = at,
            }
        }
        Ok(TxnResponse { header: at, succeeded, responses: outcome.into_response_ops() })
    }

    async fn write(&self, request: &TxnRequest) -> Result<txn::TxnOutcome, GrpcStatus> {
        if request.encoded_len() > self.config.request_bytes_max {
            return Err(status::TOO_LARGE);
        }
        txn::run(&*self.config.store, request).await
    }

    async fn health(&self, _: HealthCheckRequest) -> Result<HealthCheckResponse, GrpcStatus> {
        const SERVING: i32 = 1;
        const NOT_SERVING: i32 = 2;
        let status = self.config.store.head().await.map_or(NOT_SERVING, |_| SERVING);
        Ok(HealthCheckResponse { status })
    }
}

/// The supported gRPC methods.
const METHODS: &[&str] = &[
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/DeleteRange",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Lease/LeaseLeases",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/Hash",
    "/etcdserverpb.Maintenance/HashKV",
    "/etcdserverpb.Maintenance/Alarm",
    "/grpc.health.v1.Health/Check",
];

async fn unary<Q, A, F>(messages: Messages, call: impl FnOnce(Q) -> F) -> Result<Bytes, GrpcStatus>
where
    Q: Message + Default,
    A: Message,
    F: Future<Output = Result<A, GrpcStatus>>,
{
    let request = messages.read_single().await?;
    call(request).await.map(|response| frame(&response))
}

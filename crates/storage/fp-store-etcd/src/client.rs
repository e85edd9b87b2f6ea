//! A gRPC client that keeps one connection to one of the etcd servers.
//!
//! Invariants:
//! - All calls and watches share the connection. When it fails, one caller dials the next server on
//!   behalf of all waiting callers.
//! - The error of a call shows whether the request was sent.
//! - An unread stream can only fill its own flow-control window, never the connection's.

mod responses;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use fp_base::error_chain;
use fp_etcd::frame;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue, TE};
use http::{Request, Response};
use http_body::Frame;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;

use self::responses::{Responses, connection_lost};
use crate::call_error::{CallError, code};
use crate::servers::{Endpoint, Servers};
use crate::tls::{self, H2};

pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";

/// The timeout for connecting to one server.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a response. It is longer than etcd's own 7 s timeout, so that we get etcd's
/// error.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// How often to ping a silent server. etcd treats more than one ping in 5 s as an attack.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum amount of unread data per stream.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The HTTP/2 maximum, so that stalled streams cannot block the others.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The maximum number of queued requests per stream.
const REQUESTS_MAX: usize = 4;

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
/// Makes a partitioned member close its watches instead of leaving them silent.
const REQUIRE_LEADER: HeaderName = HeaderName::from_static("hasleader");

pub(crate) struct Client {
    servers: Servers,
    tls: Option<TlsConnector>,
    current: Mutex<ConnectionState>,
    /// Held while dialling.
    dialling: Semaphore,
}

#[derive(Default)]
struct ConnectionState {
    channel: Option<Channel>,
    /// The index of the server to dial next.
    next: usize,
    /// The time and error of the last failed attempt to dial.
    last_failure: Option<(Instant, CallError)>,
    n_dialled: u64,
    closed: bool,
}

/// An HTTP/2 connection to a server.
#[derive(Clone)]
struct Channel {
    number: u64,
    sender: SendRequest<Body>,
    base: Arc<str>,
    _task: Arc<AbortOnDrop>,
}

struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A request body: the first message and, for streaming calls, a channel of further messages.
struct Body {
    first: Option<Bytes>,
    rest: Option<mpsc::Receiver<Bytes>>,
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let body = self.get_mut();
        if let Some(first) = body.first.take() {
            return Poll::Ready(Some(Ok(Frame::data(first))));
        }
        match &mut body.rest {
            Some(rest) => rest.poll_recv(cx).map(|next| next.map(|data| Ok(Frame::data(data)))),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.rest.is_none()
    }
}

/// A streaming call. Dropping it cancels the call.
pub(crate) struct Stream {
    requests: mpsc::Sender<Bytes>,
    responses: Responses,
    _channel: Channel,
}

impl Client {
    pub(crate) fn new(servers: Servers) -> Result<Self, String> {
        let is_tls = servers.endpoints.iter().any(Endpoint::is_tls);
        let tls = is_tls.then(|| tls::connector(&servers.tls)).transpose()?;
        Ok(Self { servers, tls, current: Mutex::default(), dialling: Semaphore::new(1) })
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Closes the connection. Calls in flight fail.
    pub(crate) fn close(&self) {
        let mut current = self.current.lock();
        current.closed = true;
        current.channel = None;
    }

    /// Makes a read-only call. Retries once if there was no response or the cluster had no leader.
    pub(crate) async fn read<A: Message + Default>(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<A, CallError> {
        match self.call(path, request).await {
            Err(CallError::NoResponse(_) | CallError::Rejected { code: code::UNAVAILABLE, .. }) => {
                self.call(path, request).await
            }
            other => other,
        }
    }

    /// Makes a unary call. `path` is `/package.Service/Method`.
    pub(crate) async fn call<A: Message + Default>(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<A, CallError> {
        let channel = self.channel().await?;
        let body = Body { first: Some(frame(request)), rest: None };
        let exchange = async {
            let response = send(&channel, path, body).await?;
            let mut responses = Responses::new(response)?;
            let message = responses.next::<A>().await?;
            let message = message
                .ok_or_else(|| CallError::NoResponse("the response contains no message".into()))?;
            // The call has only succeeded if the trailers confirm it.
            responses.finish().await?;
            Ok(message)
        };
        let result = match timeout(CALL_TIMEOUT, exchange).await {
            Ok(result) => result,
            Err(_) => Err(timeout_error()),
        };
        if let Err(error) = &result
            && error.is_transient()
        {
            self.discard(&channel);
        }
        result
    }

    /// Starts a streaming call with `request` as its first message.
    pub(crate) async fn stream(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<Stream, CallError> {
        let channel = self.channel().await?;
        let (requests, rest) = mpsc::channel(REQUESTS_MAX);
        let body = Body { first: Some(frame(request)), rest: Some(rest) };
        let started = match timeout(CALL_TIMEOUT, send(&channel, path, body)).await {
            Ok(response) => response.and_then(Responses::new),
            Err(_) => Err(timeout_error()),
        };
        match started {
            Ok(responses) => Ok(Stream { requests, responses, _channel: channel }),
            Err(error) => {
                if error.is_transient() {
                    self.discard(&channel);
                }
                Err(error)
            }
        }
    }

    /// Returns the current connection, dialling if there is none.
    async fn channel(&self) -> Result<Channel, CallError> {
        let requested_at = Instant::now();
        if let Some(ready) = self.ready(None)? {
            return Ok(ready);
        }
        let _permit = self.dialling.acquire().await.expect("the semaphore is never closed");
        // Another caller may have dialled in the meantime. Use its result, even if it failed.
        if let Some(ready) = self.ready(Some(requested_at))? {
            return Ok(ready);
        }
        let first = self.current.lock().next;
        let mut errors = Vec::new();
        for n in 0..self.servers.endpoints.len() {
            let index = (first + n) % self.servers.endpoints.len();
            let endpoint = &self.servers.endpoints[index];
            let dialled = match timeout(DIAL_TIMEOUT, self.dial(endpoint)).await {
                Ok(dialled) => dialled,
                Err(_) => Err((format!("no response within {} s", DIAL_TIMEOUT.as_secs()), false)),
            };
            let mut current = self.current.lock();
            match dialled {
                Ok((sender, task)) => {
                    current.n_dialled += 1;
                    let channel = Channel {
                        number: current.n_dialled,
                        sender,
                        base: endpoint.base().into(),
                        _task: Arc::new(task),
                    };
                    current.next = index;
                    if current.closed {
                        return Err(closed_error());
                    }
                    current.channel = Some(channel.clone());
                    return Ok(channel);
                }
                Err((reason, permanent)) => {
                    errors.push((format!("{endpoint}: {reason}"), permanent))
                }
            }
        }
        let permanent = errors.iter().all(|(_, permanent)| *permanent);
        let message = errors.into_iter().map(|(message, _)| message).collect::<Vec<_>>().join("; ");
        let error = CallError::Unreachable { message, permanent };
        self.current.lock().last_failure = Some((Instant::now(), error.clone()));
        Err(error)
    }

    fn ready(&self, failed_since: Option<Instant>) -> Result<Option<Channel>, CallError> {
        let mut current = self.current.lock();
        if current.closed {
            return Err(closed_error());
        }
        if current.channel.as_ref().is_some_and(|channel| channel.sender.is_closed()) {
            current.channel = None;
        }
        if let (Some(since), Some((at, error))) = (failed_since, &current.last_failure)
            && current.channel.is_none()
            && *at >= since
        {
            return Err(error.clone());
        }
        Ok(current.channel.clone())
    }

    /// Discards `channel` so that the next call connects to the next server.
    fn discard(&self, channel: &Channel) {
        let mut current = self.current.lock();
        if current.channel.as_ref().is_some_and(|known| known.number == channel.number) {
            current.channel = None;
            current.next = (current.next + 1) % self.servers.endpoints.len();
        }
    }

    /// Connects to `endpoint`. On failure, returns a message and whether the failure is permanent.
    async fn dial(
        &self,
        endpoint: &Endpoint,
    ) -> Result<(SendRequest<Body>, AbortOnDrop), (String, bool)> {
        let transient = |e: std::io::Error| (e.to_string(), false);
        let io: Box<dyn Io> = match endpoint {
            Endpoint::Unix(path) => Box::new(UnixStream::connect(path).await.map_err(transient)?),
            Endpoint::Tcp { host, port, tls } => {
                let stream = TcpStream::connect((&**host, *port)).await.map_err(transient)?;
                // Callers wait for each response, so Nagle's algorithm would only add latency.
                stream.set_nodelay(true).map_err(transient)?;
                match self.tls.as_ref().filter(|_| *tls) {
                    None => Box::new(stream),
                    Some(connector) => Box::new(tls_handshake(connector, host, stream).await?),
                }
            }
        };
        let handshake = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .handshake(TokioIo::new(io));
        let (sender, connection) = handshake.await.map_err(|e| (error_chain(&e), false))?;
        let task = tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(error = error_chain(&error), "connection to etcd failed");
            }
        });
        Ok((sender, AbortOnDrop(task)))
    }
}

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

async fn tls_handshake(
    connector: &TlsConnector,
    host: &str,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, (String, bool)> {
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| (format!("{host:?} is not a valid TLS server name"), true))?;
    let stream = connector.connect(name, stream).await.map_err(|e| {
        let tls_error = e.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>());
        // TLS errors, such as an untrusted certificate, would recur on every attempt.
        (format!("TLS: {e}"), tls_error.is_some())
    })?;
    match stream.get_ref().1.alpn_protocol() {
        Some(H2) => Ok(stream),
        _ => Err(("the server does not speak gRPC (no HTTP/2)".to_owned(), true)),
    }
}

fn timeout_error() -> CallError {
    CallError::NoResponse(format!("no response within {} s", CALL_TIMEOUT.as_secs()))
}

fn closed_error() -> CallError {
    CallError::Unreachable { message: "the client is closed".into(), permanent: true }
}

async fn send(
    channel: &Channel,
    path: &'static str,
    body: Body,
) -> Result<Response<Incoming>, CallError> {
    let request = Request::post(format!("{}{path}", channel.base))
        .header(CONTENT_TYPE, GRPC)
        .header(TE, "trailers")
        .header(REQUIRE_LEADER, "true")
        .body(body)
        .expect("the base URL and the path are valid");
    let mut sender = channel.sender.clone();
    // Wait until the connection is ready. If that fails, the request has definitely not been sent.
    if let Err(e) = sender.ready().await {
        return Err(CallError::Unreachable { message: connection_lost(&e), permanent: false });
    }
    sender.try_send_request(request).await.map_err(|mut failure| {
        let unsent = failure.take_message().is_some();
        let message = connection_lost(failure.error());
        if unsent {
            CallError::Unreachable { message, permanent: false }
        } else {
            CallError::NoResponse(message)
        }
    })
}

impl Stream {
    /// Queues a request. It is dropped if the queue is full, since callers only repeat the same
    /// request.
    pub(crate) fn try_send(&self, request: &impl Message) {
        let _ = self.requests.try_send(frame(request));
    }

    /// Waits up to [`CALL_TIMEOUT`] for the next response. Returns `None` if the call finished
    /// successfully.
    pub(crate) async fn next_with_timeout<A: Message + Default>(
        &mut self,
    ) -> Result<Option<A>, CallError> {
        match timeout(CALL_TIMEOUT, self.next()).await {
            Ok(message) => message,
            Err(_) => Err(timeout_error()),
        }
    }

    /// See [`Responses::next`].
    pub(crate) async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, CallError> {
        self.responses.next().await
    }
}

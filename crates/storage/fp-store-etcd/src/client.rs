//! One connection to one of the servers, and calls over it.
//!
//! Invariants: at any time one connection serves all calls and watches; when it fails the next
//! server is dialled, by one caller for all who wait; a call says whether its request was sent.
//! A stream that nobody reads stops at its own window: the connection's is out of its reach.

mod answers;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use fp_base::error_chain;
use fp_etcd::frame;
use fp_store::Watcher;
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

use self::answers::{Answers, unspoken};
use crate::fault::{Fault, code};
use crate::servers::{Endpoint, Servers};
use crate::tls::{self, H2};

pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";

/// How long one server is dialled.
const DIAL_PATIENCE: Duration = Duration::from_secs(3);
/// How long an answer is waited for: etcd itself gives up after 7 s, and says so.
const CALL_PATIENCE: Duration = Duration::from_secs(8);
/// A peer that is silent is asked for a sign of life; etcd takes more than one in 5 s for an
/// attack.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_PATIENCE: Duration = Duration::from_secs(5);
/// What a stream may have under way that is not read yet.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// HTTP/2's most: streams that stand still must not stop the others.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// Requests of a stream that wait to be sent.
const REQUESTS_MAX: usize = 4;

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
/// A watch on a member that is cut off from the others is ended by it, rather than silent.
const REQUIRE_LEADER: HeaderName = HeaderName::from_static("hasleader");

pub(crate) struct Client {
    servers: Servers,
    tls: Option<TlsConnector>,
    current: Mutex<Current>,
    /// Held by whoever dials.
    dialling: Semaphore,
}

#[derive(Default)]
struct Current {
    channel: Option<Channel>,
    /// The server that is dialled next.
    next: usize,
    /// How dialling ended when it last failed.
    failed: Option<(Instant, Fault)>,
    n_dialled: u64,
    closed: bool,
}

/// A connection.
#[derive(Clone)]
struct Channel {
    number: u64,
    sender: SendRequest<Body>,
    base: Arc<str>,
    _task: Arc<Task>,
}

struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A request: its first message, and those that come later.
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

/// Answers that come over time. Dropping it ends the call.
pub(crate) struct Stream {
    requests: mpsc::Sender<Bytes>,
    answers: Answers,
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

    /// Ends the connection; what is under way on it fails.
    pub(crate) fn close(&self) {
        let mut current = self.current.lock();
        current.closed = true;
        current.channel = None;
    }

    /// A call that reads. It is made again when the answer did not come, or a leader was missing.
    pub(crate) async fn read<A: Message + Default>(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<A, Fault> {
        match self.call(path, request).await {
            Err(Fault::Lost(_) | Fault::Refused { code: code::UNAVAILABLE, .. }) => {
                self.call(path, request).await
            }
            other => other,
        }
    }

    /// A call with one answer. `path` is `/package.Service/Method`.
    pub(crate) async fn call<A: Message + Default>(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<A, Fault> {
        let channel = self.channel().await?;
        let body = Body { first: Some(frame(request)), rest: None };
        let answered = async {
            let response = send(&channel, path, body).await?;
            let mut answers = Answers::of(response)?;
            let answer = answers.next::<A>().await?;
            let answer = answer.ok_or_else(|| Fault::Lost("the answer holds no message".into()))?;
            // The trailers say whether it was one.
            answers.end().await?;
            Ok(answer)
        };
        let result = match timeout(CALL_PATIENCE, answered).await {
            Ok(result) => result,
            Err(_) => Err(silent()),
        };
        if let Err(fault) = &result
            && fault.passes()
        {
            self.forget(&channel);
        }
        result
    }

    /// A call whose answers come over time, begun with one request.
    pub(crate) async fn stream(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<Stream, Fault> {
        let channel = self.channel().await?;
        let (requests, rest) = mpsc::channel(REQUESTS_MAX);
        let body = Body { first: Some(frame(request)), rest: Some(rest) };
        let begun = match timeout(CALL_PATIENCE, send(&channel, path, body)).await {
            Ok(response) => response.and_then(Answers::of),
            Err(_) => Err(silent()),
        };
        match begun {
            Ok(answers) => Ok(Stream { requests, answers, _channel: channel }),
            Err(fault) => {
                if fault.passes() {
                    self.forget(&channel);
                }
                Err(fault)
            }
        }
    }

    /// The connection, made when there is none.
    async fn channel(&self) -> Result<Channel, Fault> {
        let asked = Instant::now();
        if let Some(ready) = self.ready(None)? {
            return Ok(ready);
        }
        let _turn = self.dialling.acquire().await.expect("it is never closed");
        // Another caller may have dialled meanwhile, and its failure is ours too.
        if let Some(ready) = self.ready(Some(asked))? {
            return Ok(ready);
        }
        let first = self.current.lock().next;
        let mut faults = Vec::new();
        for n in 0..self.servers.endpoints.len() {
            let at = (first + n) % self.servers.endpoints.len();
            let endpoint = &self.servers.endpoints[at];
            let dialled = match timeout(DIAL_PATIENCE, self.dial(endpoint)).await {
                Ok(dialled) => dialled,
                Err(_) => Err((format!("no answer in {} s", DIAL_PATIENCE.as_secs()), false)),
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
                    current.next = at;
                    if current.closed {
                        return Err(closed());
                    }
                    current.channel = Some(channel.clone());
                    return Ok(channel);
                }
                Err((why, for_good)) => faults.push((format!("{endpoint}: {why}"), for_good)),
            }
        }
        let for_good = faults.iter().all(|(_, for_good)| *for_good);
        let what = faults.into_iter().map(|(what, _)| what).collect::<Vec<_>>().join("; ");
        let fault = Fault::Unreachable { what, for_good };
        self.current.lock().failed = Some((Instant::now(), fault.clone()));
        Err(fault)
    }

    fn ready(&self, failed_since: Option<Instant>) -> Result<Option<Channel>, Fault> {
        let mut current = self.current.lock();
        if current.closed {
            return Err(closed());
        }
        if current.channel.as_ref().is_some_and(|channel| channel.sender.is_closed()) {
            current.channel = None;
        }
        if let (Some(since), Some((at, fault))) = (failed_since, &current.failed)
            && current.channel.is_none()
            && *at >= since
        {
            return Err(fault.clone());
        }
        Ok(current.channel.clone())
    }

    /// The next call uses another connection, to the next server.
    fn forget(&self, channel: &Channel) {
        let mut current = self.current.lock();
        if current.channel.as_ref().is_some_and(|known| known.number == channel.number) {
            current.channel = None;
            current.next = (current.next + 1) % self.servers.endpoints.len();
        }
    }

    /// The error says whether it is for good.
    async fn dial(&self, endpoint: &Endpoint) -> Result<(SendRequest<Body>, Task), (String, bool)> {
        let passing = |e: std::io::Error| (e.to_string(), false);
        let io: Box<dyn Io> = match endpoint {
            Endpoint::Unix(path) => Box::new(UnixStream::connect(path).await.map_err(passing)?),
            Endpoint::Tcp { host, port, tls } => {
                let stream = TcpStream::connect((&**host, *port)).await.map_err(passing)?;
                // A write waits for its answer: nothing is gained by waiting for more of it.
                stream.set_nodelay(true).map_err(passing)?;
                match self.tls.as_ref().filter(|_| *tls) {
                    None => Box::new(stream),
                    Some(connector) => Box::new(encrypt(connector, host, stream).await?),
                }
            }
        };
        let handshake = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_PATIENCE)
            .handshake(TokioIo::new(io));
        let (sender, connection) = handshake.await.map_err(|e| (error_chain(&e), false))?;
        let task = tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(error = error_chain(&error), "connection to etcd");
            }
        });
        Ok((sender, Task(task)))
    }
}

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

async fn encrypt(
    connector: &TlsConnector,
    host: &str,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, (String, bool)> {
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| (format!("{host:?} is no name of a certificate"), true))?;
    let stream = connector.connect(name, stream).await.map_err(|e| {
        let of_tls = e.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>());
        // What the two say to each other about certificates will be the same next time.
        (format!("TLS: {e}"), of_tls.is_some())
    })?;
    match stream.get_ref().1.alpn_protocol() {
        Some(H2) => Ok(stream),
        _ => Err(("it does not speak gRPC (no HTTP/2)".to_owned(), true)),
    }
}

fn silent() -> Fault {
    Fault::Lost(format!("no answer in {} s", CALL_PATIENCE.as_secs()))
}

fn closed() -> Fault {
    Fault::Unreachable { what: "it is closed".into(), for_good: true }
}

async fn send(
    channel: &Channel,
    path: &'static str,
    body: Body,
) -> Result<Response<Incoming>, Fault> {
    let request = Request::post(format!("{}{path}", channel.base))
        .header(CONTENT_TYPE, GRPC)
        .header(TE, "trailers")
        .header(REQUIRE_LEADER, "true")
        .body(body)
        .expect("the base was parsed, and the path is ours");
    let mut sender = channel.sender.clone();
    // Not before the server said hello: what is queued until then is not sent either.
    if let Err(e) = sender.ready().await {
        return Err(Fault::Unreachable { what: unspoken(&e), for_good: false });
    }
    sender.try_send_request(request).await.map_err(|mut refused| {
        let unsent = refused.take_message().is_some();
        let what = unspoken(refused.error());
        if unsent { Fault::Unreachable { what, for_good: false } } else { Fault::Lost(what) }
    })
}

impl Stream {
    /// Sends a request, unless so many wait that it is one more of the same.
    pub(crate) fn ask(&self, request: &impl Message) {
        let _ = self.requests.try_send(frame(request));
    }

    /// The next answer, which is due; `None`: the call has ended well.
    pub(crate) async fn next_in_time<A: Message + Default>(&mut self) -> Result<Option<A>, Fault> {
        match timeout(CALL_PATIENCE, self.next()).await {
            Ok(answer) => answer,
            Err(_) => Err(silent()),
        }
    }

    /// See [`Answers::next`].
    pub(crate) async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, Fault> {
        self.answers.next().await
    }
}

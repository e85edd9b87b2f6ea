//! Accepts connections, serves HTTP/1.1 or HTTP/2 on them, and drains them at shutdown.
//!
//! One task owns the listener and joins all connection tasks.

use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use hyper::body::Incoming;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::connection;
use crate::eviction::{self, ConnectionOwner, Connections};
use crate::goaway::ShutdownHandle;
use crate::limits;
use crate::listener::{Io, Listener};
use crate::plaintext;
use crate::stream::Stream;
use crate::tls::{ClientCert, Peer, Tls};

/// A handle to a running server. Dropping it closes all connections immediately. Use
/// [`ServerHandle::drain`] to shut down gracefully.
pub struct ServerHandle {
    shutdown_tx: watch::Sender<Option<Instant>>,
    /// Closed once every connection has sent its GOAWAY.
    goaway_pending: mpsc::Receiver<Infallible>,
    task: JoinHandle<JoinSet<()>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainOutcome {
    /// The number of connections that were aborted because they were still busy at the deadline.
    pub n_aborted: usize,
}

/// Starts serving TLS connections from `listener` with `handler`. `streams_max` limits the number
/// of HTTP/2 streams per connection, and 0 selects [`limits::STREAMS_MAX`].
pub fn serve<H, F, B>(
    listener: Listener,
    tls: Arc<Tls>,
    streams_max: u32,
    handler: H,
) -> ServerHandle
where
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    start(listener, Some(tls), streams_max, handler)
}

/// Like [`serve`], but without TLS. HTTP/2 is detected by its preface.
pub fn serve_plaintext<H, F, B>(listener: Listener, streams_max: u32, handler: H) -> ServerHandle
where
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    start(listener, None, streams_max, handler)
}

fn start<H, F, B>(
    listener: Listener,
    tls: Option<Arc<Tls>>,
    streams_max: u32,
    handler: H,
) -> ServerHandle
where
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let (shutdown_tx, shutdown_rx) = watch::channel(None);
    let (goaway_pending, goaways_sent) = mpsc::channel(1);
    let shutdown = ShutdownHandle { signal: shutdown_rx, goaway_pending };
    let streams_max = if streams_max == 0 { limits::STREAMS_MAX } else { streams_max };
    let task = tokio::spawn(accept_loop(listener, tls, streams_max, handler, shutdown));
    ServerHandle { shutdown_tx, goaway_pending: goaways_sent, task }
}

impl ServerHandle {
    /// Waits until the server has stopped. If that happens before [`ServerHandle::start_shutdown`],
    /// the accept loop has failed.
    pub async fn stopped(&self) {
        // The receivers are held by the accept loop and by the connection tasks that it owns.
        self.shutdown_tx.closed().await;
    }

    /// Stops accepting connections and asks all clients to disconnect. Returns when every GOAWAY
    /// has been sent.
    ///
    /// HTTP/2 clients get a GOAWAY before their next response, or after a short delay if there is
    /// none. HTTP/1 clients get `Connection: close` with their next response.
    ///
    /// An HTTP/1 connection that stays idle is closed after `idle`. If that is less than
    /// [`limits::IDLE_TIMEOUT`], a request can race with the close and fail.
    pub async fn start_shutdown(&mut self, idle: Duration) {
        self.shutdown_tx.send_replace(Some(Instant::now() + idle));
        // The timeout keeps a stalled handshake from blocking shutdown.
        let _ = timeout(limits::GOAWAY_TIMEOUT, self.goaway_pending.recv()).await;
    }

    /// Waits up to `deadline` for all connections to close, then aborts the rest.
    ///
    /// If shutdown has not started yet, this starts it and closes idle connections immediately. The
    /// handler is responsible for ending long-running responses such as watches.
    pub async fn drain(self, deadline: Duration) -> DrainOutcome {
        self.shutdown_tx.send_if_modified(|until| {
            let first = until.is_none();
            until.get_or_insert_with(Instant::now);
            first
        });
        let Ok(mut connections) = self.task.await else { return DrainOutcome { n_aborted: 0 } };
        let all = async { while connections.join_next().await.is_some() {} };
        let _ = timeout(deadline, all).await;
        let n_aborted = connections.len();
        // A CPU-bound handler cannot be aborted until it yields.
        let _ = timeout(limits::CLOSE_TIMEOUT, connections.shutdown()).await;
        DrainOutcome { n_aborted }
    }
}

async fn accept_loop<H, F, B>(
    listener: Listener,
    tls: Option<Arc<Tls>>,
    streams_max: u32,
    handler: H,
    mut shutdown: ShutdownHandle,
) -> JoinSet<()>
where
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let limit = eviction::raise_limit().min(listener.connections_max.unwrap_or(usize::MAX));
    let mut connections = Connections::new(limit);
    loop {
        let full = connections.is_full();
        tokio::select! {
            biased;
            // Stop accepting when shutdown starts or the handle is dropped.
            _ = shutdown.signal.changed() => return connections.into_tasks(),
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if !full => match accepted {
                Ok((stream, addr)) => {
                    let (tls, handler, shutdown) = (tls.clone(), handler.clone(), shutdown.clone());
                    let owner = ConnectionOwner::default();
                    connections.spawn(owner.clone(), async move {
                        let peer = |cert| Arc::new(Peer { owner, ..Peer::new(addr, cert) });
                        match tls {
                            Some(tls) => {
                                let Some((stream, cert)) = handshake(stream, addr, &tls).await
                                else {
                                    return;
                                };
                                let h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
                                let stream = Stream::new(stream);
                                let peer = peer(cert);
                                connection::serve(stream, h2, peer, streams_max, handler, shutdown).await;
                            }
                            None => {
                                let Some((h2, stream)) = detect_protocol(stream, addr).await else { return };
                                let peer = peer(ClientCert::None);
                                connection::serve(stream, h2, peer, streams_max, handler, shutdown).await;
                            }
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(limits::ACCEPT_RETRY_DELAY).await;
                }
            },
        }
    }
}

/// Detects the HTTP version of a plaintext connection. TLS connections use ALPN instead.
async fn detect_protocol(
    stream: Box<dyn Io>,
    addr: std::net::SocketAddr,
) -> Option<(bool, Stream<Box<dyn Io>>)> {
    match timeout(limits::HEADER_TIMEOUT, plaintext::sniff(stream)).await {
        Ok(Ok(sniffed)) => Some(sniffed),
        Ok(Err(error)) => {
            tracing::debug!(%addr, %error, "cannot detect the HTTP version");
            None
        }
        Err(_) => None,
    }
}

async fn handshake(
    stream: Box<dyn Io>,
    addr: std::net::SocketAddr,
    tls: &Tls,
) -> Option<(TlsStream<Box<dyn Io>>, ClientCert)> {
    let config = tls.current();
    let accept = TlsAcceptor::from(config.server.clone()).accept(stream);
    match timeout(limits::HANDSHAKE_TIMEOUT, accept).await {
        Ok(Ok(stream)) => {
            let cert = config.verify_client(stream.get_ref().1.peer_certificates());
            Some((stream, cert))
        }
        Ok(Err(error)) => {
            tracing::debug!(%addr, %error, "TLS handshake failed");
            None
        }
        Err(_) => {
            tracing::debug!(%addr, "TLS handshake timed out");
            None
        }
    }
}

#[cfg(test)]
mod tests;

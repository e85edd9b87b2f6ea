//! Accepts connections, serves HTTP/1.1 or HTTP/2 on each, and drains.
//!
//! One task owns the listener and joins every connection's task.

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

use crate::clear;
use crate::connection;
use crate::eviction::{self, Connections, Owner};
use crate::farewell::Leaving;
use crate::limits;
use crate::listener::{Io, Listener};
use crate::stream::Stream;
use crate::tls::{ClientCert, Peer, Tls};

/// A server that runs. Dropping it ends every connection at once; [`Serving::drain`] is gentle.
pub struct Serving {
    left: watch::Sender<Option<Instant>>,
    /// Closed when every client has been told.
    untold: mpsc::Receiver<Infallible>,
    task: JoinHandle<JoinSet<()>>,
}

/// How a drain ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drained {
    /// Connections that were still busy at the deadline and were cut.
    pub n_cut: usize,
}

/// Serves `handler` on every connection of `listener` from now on. `streams_max` limits the
/// HTTP/2 streams of one connection; 0 takes [`limits::STREAMS_MAX`].
pub fn serve<H, F, B>(listener: Listener, tls: Arc<Tls>, streams_max: u32, handler: H) -> Serving
where
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    start(listener, Some(tls), streams_max, handler)
}

/// The same without TLS; HTTP/2 is known by its preface.
pub fn serve_clear<H, F, B>(listener: Listener, streams_max: u32, handler: H) -> Serving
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
) -> Serving
where
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let (left, seen) = watch::channel(None);
    let (untold, all_told) = mpsc::channel(1);
    let leaving = Leaving { left: seen, untold };
    let streams_max = if streams_max == 0 { limits::STREAMS_MAX } else { streams_max };
    let task = tokio::spawn(accept_loop(listener, tls, streams_max, handler, leaving));
    Serving { left, untold: all_told, task }
}

impl Serving {
    /// Waits until nothing is accepted any more. Before [`Serving::leave`] that is a fault.
    pub async fn ended(&self) {
        // Whoever accepts holds a receiver, and so do its connections, which end with it.
        self.left.closed().await;
    }

    /// Stops accepting connections and asks every client to leave. HTTP/2 clients get a GOAWAY
    /// before their next response, or soon if there is none; HTTP/1 clients get `Connection: close`
    /// with their next response. Returns when every GOAWAY has been sent. An HTTP/1 connection that
    /// stays idle is closed after `idle`; below [`limits::IDLE_TIMEOUT`] a client may send on it
    /// just then, and fail.
    pub async fn leave(&mut self, idle: Duration) {
        self.left.send_replace(Some(Instant::now() + idle));
        // A handshake that stalls is not waited for.
        let _ = timeout(limits::GOAWAY_TIMEOUT, self.untold.recv()).await;
    }

    /// Leaves, if it has not yet and then without idle connections, and waits until every
    /// connection has ended, `deadline` at most. Long answers (watches) must be ended by the
    /// handler.
    pub async fn drain(self, deadline: Duration) -> Drained {
        self.left.send_if_modified(|until| {
            let first = until.is_none();
            until.get_or_insert_with(Instant::now);
            first
        });
        let Ok(mut connections) = self.task.await else { return Drained { n_cut: 0 } };
        let all = async { while connections.join_next().await.is_some() {} };
        let _ = timeout(deadline, all).await;
        let n_cut = connections.len();
        // A handler that is computing cannot be aborted.
        let _ = timeout(limits::CLOSE_TIMEOUT, connections.shutdown()).await;
        Drained { n_cut }
    }
}

async fn accept_loop<H, F, B>(
    listener: Listener,
    tls: Option<Arc<Tls>>,
    streams_max: u32,
    handler: H,
    mut leaving: Leaving,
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
            // The sender is gone or said leave: either way nobody more is let in.
            _ = leaving.left.changed() => return connections.into_tasks(),
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if !full => match accepted {
                Ok((stream, addr)) => {
                    let (tls, handler, leaving) = (tls.clone(), handler.clone(), leaving.clone());
                    let owner = Owner::default();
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
                                connection::serve(stream, h2, peer, streams_max, handler, leaving).await;
                            }
                            None => {
                                let Some((h2, stream)) = sniffed(stream, addr).await else { return };
                                let peer = peer(ClientCert::None);
                                connection::serve(stream, h2, peer, streams_max, handler, leaving).await;
                            }
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "accept a connection");
                    tokio::time::sleep(limits::ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

/// What takes the place of the handshake without TLS.
async fn sniffed(
    stream: Box<dyn Io>,
    addr: std::net::SocketAddr,
) -> Option<(bool, Stream<Box<dyn Io>>)> {
    match timeout(limits::HEADER_TIMEOUT, clear::sniff(stream)).await {
        Ok(Ok(sniffed)) => Some(sniffed),
        Ok(Err(error)) => {
            tracing::debug!(%addr, %error, "first bytes");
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
            let cert = config.check(stream.get_ref().1.peer_certificates());
            Some((stream, cert))
        }
        Ok(Err(error)) => {
            tracing::debug!(%addr, %error, "TLS handshake");
            None
        }
        Err(_) => {
            tracing::debug!(%addr, "TLS handshake took too long");
            None
        }
    }
}

#[cfg(test)]
mod tests;

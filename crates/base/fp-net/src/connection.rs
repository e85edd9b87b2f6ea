//! Serves a single HTTP/1 or HTTP/2 connection.
//!
//! In both versions, a handler can set `Connection: close` to make the client reconnect for its
//! next request. On HTTP/2, the header is removed and a GOAWAY is sent instead, as in Go's
//! `net/http`.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout};

use crate::cutoff::{BlocksConnection, Cutoff, CutoffMode, Streams};
use crate::goaway::{GoawayScheduler, ShutdownHandle, ShutdownSignal, wait_for_shutdown};
use crate::limits;
use crate::phase::{ConnectionPhase, InFlightGuard, PhaseTimer, PhaseTracker};
use crate::stream::Stream;
use crate::tls::Peer;
use crate::unsent::UnsentTracker;

/// Serves requests until either side closes the connection.
pub(crate) async fn serve<S, H, F, B>(
    stream: Stream<S>,
    h2: bool,
    peer: Arc<Peer>,
    streams_max: u32,
    handler: H,
    shutdown: ShutdownHandle,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let addr = peer.addr;
    let result = if h2 {
        serve_h2(stream, peer, streams_max, handler, shutdown).await
    } else {
        serve_h1(stream, peer, handler, shutdown.signal).await
    };
    if let Err(error) = result {
        tracing::debug!(%addr, %error, "connection ended");
    }
}

async fn serve_h2<S, H, F, B>(
    stream: Stream<S>,
    peer: Arc<Peer>,
    streams_max: u32,
    handler: H,
    shutdown: ShutdownHandle,
) -> hyper::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let ShutdownHandle { signal, goaway_pending } = shutdown;
    let (goaway_queued_tx, goaway_queued_rx) = watch::channel(false);
    let goaway = Arc::new(GoawayScheduler::new(signal.clone(), goaway_queued_rx));
    let unsent = Arc::<UnsentTracker>::default();
    let streams = Arc::new(Mutex::new(Streams::new()));
    let service = service_fn(|mut request: Request<Incoming>| {
        let (goaway, unsent) = (goaway.clone(), unsent.clone());
        goaway.on_request();
        if streams.lock().needs_cutoff() {
            request.extensions_mut().insert(BlocksConnection);
        }
        // The handler's future is large. Boxing it lets us free it before the response body is
        // sent.
        let handler_future = Box::pin(handler(request, peer.clone()));
        async move {
            let mut response = handler_future.await;
            let should_close = has_connection_close(response.headers());
            if should_close {
                response.headers_mut().remove(CONNECTION);
            }
            goaway.before_response(should_close).await;
            Ok::<_, Infallible>(response.map(|body| unsent.track(body)))
        }
    });
    let mut io = Cutoff::new(stream.http2(), streams.clone());
    let builder = http2_builder(streams_max);
    let mut serving = Box::pin(builder.serve_connection(TokioIo::new(&mut io), service));
    let until_done = async {
        tokio::select! {
            result = serving.as_mut() => return Some(result),
            () = goaway.wait_until_needed() => {}
        }
        if streams.lock().needs_cutoff() {
            goaway_queued_tx.send_replace(true);
            return cut_off(serving.as_mut(), &streams, ShutdownHandle { signal, goaway_pending })
                .await;
        }
        let pauses = if streams.lock().is_node() {
            limits::LONG_GOAWAY_PAUSES
        } else {
            limits::GOAWAY_PAUSES
        };
        tokio::select! {
            result = serving.as_mut() => return Some(result),
            () = goaway.wait_for_pause(pauses) => {}
        }
        // hyper sends a GOAWAY with the maximum stream id and a PING. Once the PING is
        // acknowledged, it sends a second GOAWAY with the real last stream id.
        serving.as_mut().graceful_shutdown();
        goaway_queued_tx.send_replace(true);
        drop(goaway_pending);
        // A client that has not sent a request yet may be about to, but we cannot wait forever.
        match timeout(limits::FIRST_REQUEST_GRACE, serving.as_mut()).await {
            Err(_) if goaway.has_seen_request() => Some(serving.as_mut().await),
            result => Some(result.unwrap_or(Ok(()))),
        }
    };
    tokio::select! {
        result = until_done => if let Some(result) = result {
            return result;
        },
        () = unsent.wait_for_stall() => {
            tracing::debug!("closing a connection whose client is not reading");
            serving.as_mut().graceful_shutdown();
            return timeout(limits::CLOSE_TIMEOUT, serving).await.unwrap_or(Ok(()));
        }
    }
    drop(serving);
    // This only fails if the client has disconnected.
    let _ = timeout(limits::CLOSE_TIMEOUT, io.finish()).await;
    Ok(())
}

/// Serves a connection that is being cut off. Returns `None` when its GOAWAY is due.
async fn cut_off<F: Future>(
    mut serving: Pin<&mut F>,
    streams: &Mutex<Streams>,
    ShutdownHandle { signal: mut left, goaway_pending: untold }: ShutdownHandle,
) -> Option<F::Output> {
    let mut advance = pin!(async {
        streams.lock().mode = CutoffMode::WhenIdle;
        let idle_until = wait_for_shutdown(&mut left).await;
        streams.lock().mode = CutoffMode::Now;
        drop(untold);
        sleep_until(idle_until).await;
        streams.lock().mode = CutoffMode::Closing;
        std::future::pending::<()>().await;
    });
    poll_fn(|cx| {
        let _ = advance.as_mut().poll(cx);
        match serving.as_mut().poll(cx) {
            Poll::Pending if streams.lock().is_finished() => Poll::Ready(None),
            polled => polled.map(Some),
        }
    })
    .await
}

async fn serve_h1<S, H, F, B>(
    stream: Stream<S>,
    peer: Arc<Peer>,
    handler: H,
    mut signal: ShutdownSignal,
) -> hyper::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let addr = peer.addr;
    let phase = Arc::new(PhaseTracker::new());
    let service_phase = phase.clone();
    let service = service_fn(move |request| {
        let in_flight = service_phase.start_request();
        // Box the handler's large future so that idle connections do not reserve space for it.
        let handler_future = Box::pin(handler(request, peer.clone()));
        let phase = service_phase.clone();
        async move {
            let mut response = handler_future.await;
            if phase.is_shutting_down() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            if has_connection_close(response.headers()) {
                phase.announce_close();
            }
            Ok::<_, Infallible>(response.map(|body| Http1Body { body, in_flight }))
        }
    });
    let io = TokioIo::new(stream.http1(phase.clone()));
    let mut serving = pin!(http1_builder().serve_connection(io, service));
    let mut timer = PhaseTimer::new(phase.clone());
    let expired = loop {
        // Poll the connection first, because it updates the phase that the timer checks.
        let event = poll_fn(|cx| match serving.as_mut().poll(cx) {
            Poll::Ready(result) => Poll::Ready(Some(result)),
            Poll::Pending => timer.poll(cx).map(|()| None),
        });
        tokio::select! {
            biased;
            idle_until = wait_for_shutdown(&mut signal), if !phase.is_shutting_down() => phase.start_shutdown(idle_until),
            event = event => match event {
                Some(result) => return result,
                None => break phase.current(),
            },
        }
    };
    tracing::debug!(%addr, phase = ?expired, "connection timed out");
    if matches!(expired, ConnectionPhase::Idle | ConnectionPhase::New) {
        serving.as_mut().graceful_shutdown();
        return timeout(limits::CLOSE_TIMEOUT, serving).await.unwrap_or(Ok(()));
    }
    Ok(())
}

fn has_connection_close(headers: &HeaderMap) -> bool {
    headers.get(CONNECTION).is_some_and(|value| value == "close")
}

pin_project_lite::pin_project! {
    /// A response body that applies backpressure and keeps the connection busy until hyper drops
    /// it.
    struct Http1Body<B> {
        #[pin]
        body: B,
        in_flight: InFlightGuard,
    }
}

impl<B: Body<Data = Bytes>> Body for Http1Body<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        let phase = &this.in_flight.0;
        ready!(phase.poll_capacity(cx));
        let frame = ready!(this.body.poll_frame(cx));
        if let Some(Ok(frame)) = &frame {
            phase.add_unsent(frame.data_ref().map_or(0, Bytes::len));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Configures HTTP/1. hyper's timeout is disabled because [`PhaseTimer`] enforces the timeouts.
fn http1_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .header_read_timeout(None)
        .max_header_size(limits::HEADER_BYTES_MAX)
        .max_buf_size(limits::HEADER_BYTES_MAX + (64 << 10));
    builder
}

fn http2_builder(streams_max: u32) -> http2::Builder<TokioExecutor> {
    let windows = limits::STREAM_WINDOW_BYTES.saturating_mul(streams_max.saturating_add(1));
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(streams_max)
        .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(windows.min(limits::CONNECTION_WINDOW_BYTES_MAX))
        .max_send_buf_size(limits::SEND_BUFFER_BYTES)
        .max_header_list_size(limits::HEADER_BYTES_MAX as u32)
        .max_pending_accept_reset_streams(limits::PENDING_RESETS_MAX)
        .max_local_error_reset_streams(limits::ERROR_RESETS_MAX)
        .keep_alive_interval(limits::PING_INTERVAL)
        .keep_alive_timeout(limits::PING_TIMEOUT);
    builder
}

#[cfg(test)]
mod tests;

//! One connection, from its first byte to its end.
//!
//! A handler that sets `Connection: close` wants the client to go elsewhere with its next request,
//! in either version of HTTP: on HTTP/2 the header is taken off and GOAWAY sent (as Go's
//! `net/http` does).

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

use crate::cutoff::{BlocksConnection, Cut, Cutoff, Streams};
use crate::farewell::{Farewell, Leaving, Left, leaves};
use crate::limits;
use crate::phase::{Answering, At, Clock, Phase};
use crate::stream::Stream;
use crate::tls::Peer;
use crate::unsent::Unsent;

/// Serves requests until the client or the server has left.
pub(crate) async fn serve<S, H, F, B>(
    stream: Stream<S>,
    h2: bool,
    peer: Arc<Peer>,
    streams_max: u32,
    handler: H,
    leaving: Leaving,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let addr = peer.addr;
    let ended = if h2 {
        serve_h2(stream, peer, streams_max, handler, leaving).await
    } else {
        serve_h1(stream, peer, handler, leaving.left).await
    };
    if let Err(error) = ended {
        tracing::debug!(%addr, %error, "connection ended");
    }
}

async fn serve_h2<S, H, F, B>(
    stream: Stream<S>,
    peer: Arc<Peer>,
    streams_max: u32,
    handler: H,
    leaving: Leaving,
) -> hyper::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let Leaving { left, untold } = leaving;
    let (say, said) = watch::channel(false);
    let farewell = Arc::new(Farewell::new(left.clone(), said));
    let unsent = Arc::<Unsent>::default();
    let streams = Arc::new(Mutex::new(Streams::new()));
    let service = service_fn(|mut request: Request<Incoming>| {
        let (farewell, unsent) = (farewell.clone(), unsent.clone());
        farewell.request();
        if streams.lock().needs_cutoff() {
            request.extensions_mut().insert(BlocksConnection);
        }
        // The handler's future is large. Boxed, it is freed before the response has been sent.
        let answer = Box::pin(handler(request, peer.clone()));
        async move {
            let mut response = answer.await;
            let closes = closes(response.headers());
            if closes {
                response.headers_mut().remove(CONNECTION);
            }
            farewell.before(closes).await;
            Ok::<_, Infallible>(response.map(|body| unsent.follow(body)))
        }
    });
    let mut io = Cutoff::new(stream.http2(), streams.clone());
    let builder = http2_builder(streams_max);
    let mut serving = Box::pin(builder.serve_connection(TokioIo::new(&mut io), service));
    let until_done = async {
        tokio::select! {
            ended = serving.as_mut() => return Some(ended),
            () = farewell.wanted() => {}
        }
        if streams.lock().needs_cutoff() {
            say.send_replace(true);
            return cut_off(serving.as_mut(), &streams, Leaving { left, untold }).await;
        }
        let pauses = if streams.lock().is_node() { limits::LONG_PAUSES } else { limits::PAUSES };
        tokio::select! {
            ended = serving.as_mut() => return Some(ended),
            () = farewell.pause(pauses) => {}
        }
        // GOAWAY for all streams to come, a ping, and after its answer a GOAWAY that names the last.
        serving.as_mut().graceful_shutdown();
        say.send_replace(true);
        drop(untold);
        // A client without a request may be about to send one, or may never do so.
        match timeout(limits::NEW_GRACE, serving.as_mut()).await {
            Err(_) if farewell.begun() => Some(serving.as_mut().await),
            ended => Some(ended.unwrap_or(Ok(()))),
        }
    };
    tokio::select! {
        ended = until_done => if let Some(ended) = ended {
            return ended;
        },
        () = unsent.too_long() => {
            tracing::debug!("the client of a connection does not read");
            serving.as_mut().graceful_shutdown();
            return timeout(limits::CLOSE_TIMEOUT, serving).await.unwrap_or(Ok(()));
        }
    }
    drop(serving);
    // This only fails if the client has gone.
    let _ = timeout(limits::CLOSE_TIMEOUT, io.finish()).await;
    Ok(())
}

/// Serves a connection that is being cut off. Returns `None` when its GOAWAY is due.
async fn cut_off<F: Future>(
    mut serving: Pin<&mut F>,
    streams: &Mutex<Streams>,
    Leaving { mut left, untold }: Leaving,
) -> Option<F::Output> {
    let mut advance = pin!(async {
        streams.lock().cut = Cut::WhenIdle;
        let idle_until = leaves(&mut left).await;
        streams.lock().cut = Cut::Now;
        drop(untold);
        sleep_until(idle_until).await;
        streams.lock().cut = Cut::Closing;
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
    mut left: Left,
) -> hyper::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    H: Fn(Request<Incoming>, Arc<Peer>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let addr = peer.addr;
    let phase = Arc::new(Phase::new());
    let answers = phase.clone();
    let service = service_fn(move |request| {
        let answering = answers.answering();
        // Boxed, so that idle connections do not have room for the handler's large future.
        let answer = Box::pin(handler(request, peer.clone()));
        let phase = answers.clone();
        async move {
            let mut response = answer.await;
            if phase.leaves() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            if closes(response.headers()) {
                phase.tell();
            }
            Ok::<_, Infallible>(response.map(|body| Answer { body, answering }))
        }
    });
    let io = TokioIo::new(stream.http1(phase.clone()));
    let mut serving = pin!(http1_builder().serve_connection(io, service));
    let mut clock = Clock::new(phase.clone());
    let expired = loop {
        // The connection first: what it does makes the phase that the clock looks at.
        let event = poll_fn(|cx| match serving.as_mut().poll(cx) {
            Poll::Ready(ended) => Poll::Ready(Some(ended)),
            Poll::Pending => clock.poll(cx).map(|()| None),
        });
        tokio::select! {
            biased;
            idle_until = leaves(&mut left), if !phase.leaves() => phase.leave(idle_until),
            event = event => match event {
                Some(ended) => return ended,
                None => break phase.at(),
            },
        }
    };
    tracing::debug!(%addr, phase = ?expired, "connection timed out");
    if matches!(expired, At::Idle | At::New) {
        serving.as_mut().graceful_shutdown();
        return timeout(limits::CLOSE_TIMEOUT, serving).await.unwrap_or(Ok(()));
    }
    Ok(())
}

fn closes(headers: &HeaderMap) -> bool {
    headers.get(CONNECTION).is_some_and(|value| value == "close")
}

pin_project_lite::pin_project! {
    /// The body of an answer, which is over when hyper has all of it.
    struct Answer<B> {
        #[pin]
        body: B,
        answering: Answering,
    }
}

impl<B: Body<Data = Bytes>> Body for Answer<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        let phase = &this.answering.0;
        ready!(phase.poll_room(cx));
        let frame = ready!(this.body.poll_frame(cx));
        if let Some(Ok(frame)) = &frame {
            phase.made(frame.data_ref().map_or(0, Bytes::len));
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

/// Times are the [`Clock`]'s.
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

//! Closes HTTP/2 connections whose clients cannot handle frames after a GOAWAY.
//!
//! Python's `h2`, which httpx uses, treats every frame after a GOAWAY as an error, so the usual
//! two-step shutdown loses in-flight responses. For this client we cut the connection off instead.
//! We hide new streams from hyper, let it finish the open ones, and send a single GOAWAY as the
//! last frame. The GOAWAY names the last stream that was served, and httpx retries the rest on a
//! new connection.
//!
//! hyper and Node do not retry, so all other clients get the usual shutdown ([`crate::goaway`]).

mod streams;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, timeout};

pub(crate) use self::streams::{CutoffMode, Streams};
use crate::limits;

/// Marks a request whose connection is cut off at shutdown. The client's other requests then wait
/// for this one, so a watch should end as soon as it can.
#[derive(Clone, Copy, Debug)]
pub struct BlocksConnection;

/// A connection that can be cut off. Traffic from clients other than Python's `h2` passes through
/// unparsed.
pub(crate) struct Cutoff<S> {
    inner: S,
    /// `None` once the client is known not to be Python's `h2`.
    streams: Option<Arc<Mutex<Streams>>>,
    /// Bytes that have passed the filter but that hyper has not read yet.
    admitted: BytesMut,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Cutoff<S> {
    pub fn new(inner: S, streams: Arc<Mutex<Streams>>) -> Self {
        Self { inner, streams: Some(streams), admitted: BytesMut::new() }
    }

    /// Sends the GOAWAY and closes, after hyper has finished the open streams.
    ///
    /// httpx only retries requests that it has sent completely, so this waits for their bodies and
    /// then for a pause.
    pub async fn finish(mut self) -> io::Result<()> {
        let Some(streams) = self.streams.take() else { return Ok(()) };
        for &(pause, max_wait) in limits::LONG_GOAWAY_PAUSES {
            if self.discard_until_pause(&streams, pause, Instant::now() + max_wait).await? {
                break;
            }
        }
        let goaway = streams.lock().goaway();
        self.inner.write_all(&goaway).await?;
        self.inner.shutdown().await
    }

    /// Discards input until the client pauses. Returns false if it does not pause before the
    /// deadline.
    async fn discard_until_pause(
        &mut self,
        streams: &Mutex<Streams>,
        pause: Duration,
        deadline: Instant,
    ) -> io::Result<bool> {
        let mut scratch = vec![0; limits::READ_BYTES_MAX];
        let mut last_read = Instant::now();
        while Instant::now() < deadline || streams.lock().is_uploading() {
            let updates = streams.lock().window_updates();
            self.inner.write_all(&updates).await?;
            self.inner.flush().await?;
            match timeout(limits::WINDOW_UPDATE_INTERVAL, self.inner.read(&mut scratch)).await {
                Ok(Ok(0)) => return Ok(true),
                Ok(read) => {
                    streams.lock().filter_incoming(&scratch[..read?], &mut BytesMut::new())?;
                    last_read = Instant::now();
                }
                Err(_) if last_read.elapsed() < pause || streams.lock().is_uploading() => {}
                Err(_) => return Ok(true),
            }
        }
        Ok(false)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Cutoff<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        while this.admitted.is_empty() {
            ready!(Pin::new(&mut this.inner).poll_read(cx, buf))?;
            let read = &buf.filled()[before..];
            let Some(streams) = this.streams.as_ref().filter(|_| !read.is_empty()) else {
                return Poll::Ready(Ok(()));
            };
            streams.lock().filter_incoming(read, &mut this.admitted)?;
            this.streams.take_if(|streams| streams.lock().is_other_client());
            buf.set_filled(before);
        }
        let n = buf.remaining().min(this.admitted.len());
        buf.put_slice(&this.admitted[..n]);
        this.admitted.advance(n);
        if this.admitted.is_empty() {
            // Free the buffer so that idle connections stay small.
            this.admitted = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Cutoff<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let n = ready!(Pin::new(&mut self.inner).poll_write_vectored(cx, bufs))?;
        if let Some(streams) = &self.streams {
            let mut left = n;
            for buf in bufs {
                let written = &buf[..left.min(buf.len())];
                streams.lock().on_write(written);
                left -= written.len();
            }
        }
        Poll::Ready(Ok(n))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

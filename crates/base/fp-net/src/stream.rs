//! Wraps a connection's byte stream to enforce [`limits`] for both HTTP versions.
//!
//! The wrapper also replays the bytes that were read during protocol detection, and implements a
//! lingering close: after we ask a client to disconnect, we read and discard any data that it had
//! already sent. Closing a socket with unread data causes a TCP reset, which can make the client
//! lose the last response.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Sleep, sleep};

use crate::frame_limits::FrameLimits;
use crate::framing::FramingValidator;
use crate::limits;
use crate::phase::PhaseTracker;

/// Limits the number of long request heads being read across all connections.
static LONG_HEADS: Semaphore = Semaphore::const_new(limits::LONG_HEADS_MAX);

pub(crate) struct Stream<S> {
    inner: S,
    prefix: Vec<u8>,
    prefix_pos: usize,
    protocol: Protocol,
    /// Held while a long request head is being read.
    long_head_permit: Option<SemaphorePermit<'static>>,
    bytes_since_yield: usize,
    lingering: Option<Lingering>,
}

/// The protocol-specific state for inspecting the client's input.
enum Protocol {
    Unknown,
    Http1 { validator: FramingValidator, phase: Arc<PhaseTracker>, head_bytes: usize },
    Http2(FrameLimits),
}

impl Protocol {
    /// Inspects received bytes. Returns the length of the incomplete request head, or 0 if there is
    /// none.
    fn on_read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Unknown => Ok(0),
            Self::Http1 { validator, phase, head_bytes } => {
                validator.inspect(bytes);
                phase.on_read(validator.mid_head());
                *head_bytes = if validator.mid_head() { *head_bytes + bytes.len() } else { 0 };
                Ok(*head_bytes)
            }
            Self::Http2(frames) => {
                frames.on_read(bytes).map_err(io::Error::other)?;
                Ok(frames.head_bytes())
            }
        }
    }

    fn on_write(&mut self, bytes: usize) {
        match self {
            Self::Unknown | Self::Http1 { .. } => {}
            Self::Http2(frames) => frames.on_write(bytes),
        }
    }

    fn phase(&self) -> Option<&PhaseTracker> {
        match self {
            Self::Http1 { phase, .. } => Some(phase),
            Self::Unknown | Self::Http2(_) => None,
        }
    }
}

/// The remaining time and byte budget of a lingering close.
struct Lingering {
    deadline: Pin<Box<Sleep>>,
    bytes_left: usize,
}

impl<S> Stream<S> {
    pub(crate) fn new(inner: S) -> Self {
        Self::with_prefix(Vec::new(), inner)
    }

    /// Creates a stream that yields `prefix` before reading from `inner`.
    pub(crate) fn with_prefix(prefix: Vec<u8>, inner: S) -> Self {
        let protocol = Protocol::Unknown;
        Self {
            inner,
            prefix,
            prefix_pos: 0,
            protocol,
            long_head_permit: None,
            bytes_since_yield: 0,
            lingering: None,
        }
    }

    /// Enables HTTP/1 framing validation and phase tracking.
    pub(crate) fn http1(self, phase: Arc<PhaseTracker>) -> Self {
        Self {
            protocol: Protocol::Http1 { validator: FramingValidator::new(), phase, head_bytes: 0 },
            ..self
        }
    }

    pub(crate) fn http2(self) -> Self {
        Self { protocol: Protocol::Http2(FrameLimits::new()), ..self }
    }

    /// Yields to other tasks after [`limits::YIELD_AFTER_BYTES`]. Otherwise, a fast client could
    /// occupy the thread for megabytes at a time.
    fn poll_yield(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.bytes_since_yield < limits::YIELD_AFTER_BYTES {
            return Poll::Ready(());
        }
        self.bytes_since_yield = 0;
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Acquires a permit once a request head becomes long, and releases it when the head is
    /// complete.
    fn update_long_head_permit(&mut self, head_bytes: usize) -> io::Result<()> {
        if head_bytes <= limits::LONG_HEAD_BYTES {
            self.long_head_permit = None;
        } else if self.long_head_permit.is_none() {
            let permit = LONG_HEADS.try_acquire();
            self.long_head_permit = Some(permit.map_err(|_| {
                io::Error::other("too many concurrent requests with large headers")
            })?);
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> Stream<S> {
    /// Discards input until the client closes the connection or exceeds the time or byte limit.
    fn poll_linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(lingering) = &mut self.lingering else { return Poll::Ready(()) };
        let mut scratch = [0; 4096];
        loop {
            let mut buf = ReadBuf::new(&mut scratch);
            match Pin::new(&mut self.inner).poll_read(cx, &mut buf) {
                Poll::Ready(Ok(())) if !buf.filled().is_empty() => {
                    match lingering.bytes_left.checked_sub(buf.filled().len()) {
                        Some(left) => lingering.bytes_left = left,
                        None => return Poll::Ready(()),
                    }
                }
                Poll::Ready(_) => return Poll::Ready(()),
                Poll::Pending => return lingering.deadline.as_mut().poll(cx),
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_yield(cx));
        let before = buf.filled().len();
        let prefix = &this.prefix[this.prefix_pos..];
        if prefix.is_empty() && buf.remaining() > limits::READ_BYTES_MAX {
            // hyper doubles its buffer whenever a read fills it.
            let mut part = ReadBuf::new(buf.initialize_unfilled_to(limits::READ_BYTES_MAX));
            ready!(Pin::new(&mut this.inner).poll_read(cx, &mut part))?;
            let n = part.filled().len();
            buf.advance(n);
        } else if prefix.is_empty() {
            ready!(Pin::new(&mut this.inner).poll_read(cx, buf))?;
        } else {
            let n = buf.remaining().min(prefix.len());
            buf.put_slice(&prefix[..n]);
            this.prefix_pos += n;
        }
        let read = &mut buf.filled_mut()[before..];
        this.bytes_since_yield += read.len();
        if !read.is_empty() {
            let head_bytes = this.protocol.on_read(read)?;
            this.update_long_head_permit(head_bytes)?;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_yield(cx));
        let n = ready!(Pin::new(&mut this.inner).poll_write(cx, buf))?;
        this.bytes_since_yield += n;
        this.protocol.on_write(n);
        Poll::Ready(Ok(n))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_yield(cx));
        let n = ready!(Pin::new(&mut this.inner).poll_write_vectored(cx, bufs))?;
        this.bytes_since_yield += n;
        this.protocol.on_write(n);
        Poll::Ready(Ok(n))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(Pin::new(&mut this.inner).poll_flush(cx))?;
        this.protocol.phase().into_iter().for_each(PhaseTracker::on_flush);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.lingering.is_none() {
            ready!(Pin::new(&mut this.inner).poll_shutdown(cx))?;
            if this.protocol.phase().is_some_and(|phase| !phase.close_announced()) {
                return Poll::Ready(Ok(()));
            }
            let deadline = Box::pin(sleep(limits::LINGER));
            this.lingering = Some(Lingering { deadline, bytes_left: limits::LINGER_BYTES_MAX });
        }
        this.poll_linger(cx).map(Ok)
    }
}

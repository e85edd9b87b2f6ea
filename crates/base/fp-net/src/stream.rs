//! A connection's bytes: those read ahead come first, and what they say in either version of HTTP
//! is followed, so that no client takes more memory or time than [`limits`] allows.
//!
//! The end of a connection that the client was told to leave is lingering: what the client had
//! under way by then is read and dropped. A socket that is closed with bytes unread is reset, and a
//! reset can overtake the last answer on its way to the client.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Sleep, sleep};

use crate::frame_limits::FrameLimits;
use crate::framing::Gate;
use crate::limits;
use crate::phase::Phase;

/// Seats of long heads, for all connections.
static LONG_HEADS: Semaphore = Semaphore::const_new(limits::LONG_HEADS_MAX);

pub(crate) struct Stream<S> {
    inner: S,
    ahead: Vec<u8>,
    n_given: usize,
    protocol: Protocol,
    /// A long head is being read.
    seat: Option<SemaphorePermit<'static>>,
    /// Bytes read and written since other connections had their turn.
    n_moved: usize,
    lingering: Option<Lingering>,
}

/// Follows what the client sends.
enum Protocol {
    Unknown,
    Http1 { gate: Gate, phase: Arc<Phase>, head_bytes: usize },
    Http2(FrameLimits),
}

impl Protocol {
    /// Looks at bytes that were read. Returns the length of a head that is not complete.
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Unknown => Ok(0),
            Self::Http1 { gate, phase, head_bytes } => {
                gate.pass(bytes);
                phase.read(gate.mid_head());
                *head_bytes = if gate.mid_head() { *head_bytes + bytes.len() } else { 0 };
                Ok(*head_bytes)
            }
            Self::Http2(frames) => {
                frames.read(bytes).map_err(io::Error::other)?;
                Ok(frames.head_bytes())
            }
        }
    }

    fn wrote(&mut self, bytes: usize) {
        match self {
            Self::Unknown | Self::Http1 { .. } => {}
            Self::Http2(frames) => frames.wrote(bytes),
        }
    }

    fn phase(&self) -> Option<&Phase> {
        match self {
            Self::Http1 { phase, .. } => Some(phase),
            Self::Unknown | Self::Http2(_) => None,
        }
    }
}

/// Our side is closed.
struct Lingering {
    left: Pin<Box<Sleep>>,
    bytes_left: usize,
}

impl<S> Stream<S> {
    pub(crate) fn new(inner: S) -> Self {
        Self::after(Vec::new(), inner)
    }

    /// A stream some of whose bytes have been read.
    pub(crate) fn after(ahead: Vec<u8>, inner: S) -> Self {
        let protocol = Protocol::Unknown;
        Self { inner, ahead, n_given: 0, protocol, seat: None, n_moved: 0, lingering: None }
    }

    /// The same, of HTTP/1: what is read goes through a gate, and what passes makes the phase.
    pub(crate) fn http1(self, phase: Arc<Phase>) -> Self {
        Self { protocol: Protocol::Http1 { gate: Gate::new(), phase, head_bytes: 0 }, ..self }
    }

    pub(crate) fn http2(self) -> Self {
        Self { protocol: Protocol::Http2(FrameLimits::new()), ..self }
    }

    /// Lets other connections have their turn after [`limits::TURN_BYTES`]. A fast client would
    /// otherwise keep its thread for megabytes.
    fn poll_turn(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.n_moved < limits::TURN_BYTES {
            return Poll::Ready(());
        }
        self.n_moved = 0;
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Takes a seat for a long head, and gives it back when the head is complete.
    fn seat(&mut self, head_bytes: usize) -> io::Result<()> {
        if head_bytes <= limits::LONG_HEAD_BYTES {
            self.seat = None;
        } else if self.seat.is_none() {
            let seat = LONG_HEADS.try_acquire();
            self.seat = Some(seat.map_err(|_| io::Error::other("too many long heads"))?);
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> Stream<S> {
    /// Reads until the client closes, or sends or waits for too long.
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
                Poll::Pending => return lingering.left.as_mut().poll(cx),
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
        ready!(this.poll_turn(cx));
        let before = buf.filled().len();
        let ahead = &this.ahead[this.n_given..];
        if ahead.is_empty() && buf.remaining() > limits::READ_BYTES_MAX {
            // hyper doubles its buffer whenever a read fills it.
            let mut part = ReadBuf::new(buf.initialize_unfilled_to(limits::READ_BYTES_MAX));
            ready!(Pin::new(&mut this.inner).poll_read(cx, &mut part))?;
            let n = part.filled().len();
            buf.advance(n);
        } else if ahead.is_empty() {
            ready!(Pin::new(&mut this.inner).poll_read(cx, buf))?;
        } else {
            let n = buf.remaining().min(ahead.len());
            buf.put_slice(&ahead[..n]);
            this.n_given += n;
        }
        let read = &mut buf.filled_mut()[before..];
        this.n_moved += read.len();
        if !read.is_empty() {
            let head_bytes = this.protocol.read(read)?;
            this.seat(head_bytes)?;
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
        ready!(this.poll_turn(cx));
        let n = ready!(Pin::new(&mut this.inner).poll_write(cx, buf))?;
        this.n_moved += n;
        this.protocol.wrote(n);
        Poll::Ready(Ok(n))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_turn(cx));
        let n = ready!(Pin::new(&mut this.inner).poll_write_vectored(cx, bufs))?;
        this.n_moved += n;
        this.protocol.wrote(n);
        Poll::Ready(Ok(n))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(Pin::new(&mut this.inner).poll_flush(cx))?;
        this.protocol.phase().into_iter().for_each(Phase::flushed);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.lingering.is_none() {
            ready!(Pin::new(&mut this.inner).poll_shutdown(cx))?;
            if this.protocol.phase().is_some_and(|phase| !phase.told()) {
                return Poll::Ready(Ok(()));
            }
            let left = Box::pin(sleep(limits::LINGER));
            this.lingering = Some(Lingering { left, bytes_left: limits::LINGER_BYTES_MAX });
        }
        this.poll_linger(cx).map(Ok)
    }
}

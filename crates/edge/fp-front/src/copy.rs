//! Copies bytes between two sockets in both directions, until both are closed or one fails.
//!
//! An idle connection holds no buffer. Data is read into a thread-local buffer and written out
//! immediately, and only the part that could not be written is moved to the heap. Bulk transfers go
//! through a kernel pipe instead (see [`crate::pipes`]).

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use rustix::io::ioctl_fionread;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::limits;
use crate::pause::Activity;
use crate::pipes::{Pipe, PipePool};

thread_local! {
    /// The read buffer. It is only used within a single poll, so all connections on the thread can
    /// share it.
    static READ_BUFFER: RefCell<Box<[u8]>> = RefCell::new(vec![0; limits::READ_BYTES].into());
}

/// How copying finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyOutcome {
    /// Each side's EOF was forwarded to the other side, if it was still connected.
    Closed,
    /// One side failed, so the other must be reset.
    Failed,
}

/// Copies until EOF or, once `close` resolves, until the next pause between requests. The caller is
/// responsible for closing or resetting the sockets.
pub async fn copy_bidirectional(
    client: &mut TcpStream,
    server: &mut TcpStream,
    pipes: &Arc<PipePool>,
    close: impl Future,
) -> CopyOutcome {
    let (up, down) = (Transfer::new(), Transfer::new());
    let mut connection = Connection { client, server, pipes, up, down, server_sent_last: false };
    tokio::select! {
        biased;
        _ = close => {}
        end = connection.copy() => return end,
    }
    // Boxed, because few connections ever get here.
    Box::pin(connection.close()).await
}

struct Connection<'a> {
    client: &'a mut TcpStream,
    server: &'a mut TcpStream,
    pipes: &'a Arc<PipePool>,
    up: Transfer,
    down: Transfer,
    server_sent_last: bool,
}

impl Connection<'_> {
    async fn copy(&mut self) -> CopyOutcome {
        let Self { client, server, pipes, up, down, server_sent_last } = self;
        let mut linger = None;
        poll_fn(|cx| {
            let upstream = up.poll(cx, client, server, pipes, || *server_sent_last = false);
            let downstream = down.poll(cx, server, client, pipes, || *server_sent_last = true);
            match (upstream, downstream) {
                (Poll::Ready(CopyOutcome::Failed), _) | (_, Poll::Ready(CopyOutcome::Failed)) => {
                    Poll::Ready(CopyOutcome::Failed)
                }
                (Poll::Ready(CopyOutcome::Closed), Poll::Ready(CopyOutcome::Closed)) => {
                    Poll::Ready(CopyOutcome::Closed)
                }
                // Time out a client that never closes its side.
                (Poll::Pending, Poll::Ready(CopyOutcome::Closed)) => {
                    let linger = linger.get_or_insert_with(|| Box::pin(sleep(limits::LINGER)));
                    linger.as_mut().poll(cx).map(|()| CopyOutcome::Closed)
                }
                (_, Poll::Pending) => Poll::Pending,
            }
        })
        .await
    }

    /// Closes the connection between requests: see [`crate::pause`].
    async fn close(&mut self) -> CopyOutcome {
        let start = Instant::now();
        while !self.hold_until_pause(start).await {
            if let Ok(end) = timeout(limits::RELEASE_TIMEOUT, self.copy()).await {
                return end;
            }
        }
        let Self { client, server, pipes, down, .. } = self;
        // After this, reads return the held-back bytes followed by EOF. It fails if the server has
        // already disconnected.
        let _ = rustix::net::shutdown(&**server, rustix::net::Shutdown::Read);
        let end = poll_fn(|cx| down.poll(cx, server, client, pipes, || {})).await;
        // Closing with unread bytes sends a reset, which could overtake the responses.
        let _ =
            timeout(limits::RELEASE_TIMEOUT, tokio::io::copy(client, &mut tokio::io::sink())).await;
        end
    }

    /// Forwards the client's bytes but leaves the server's bytes in the kernel buffer. Returns
    /// false if the server's bytes must be released before a pause is found.
    async fn hold_until_pause(&mut self, start: Instant) -> bool {
        let Self { client, server, pipes, up, server_sent_last: server_spoke_last, .. } = self;
        let (now, server_sent_last) = (start.elapsed(), *server_spoke_last);
        let mut activity = Activity { client_sent_at: now, server_sent_at: now, server_sent_last };
        let mut n_held = 0;
        while !activity.is_pause(start.elapsed()) {
            let mut on_read =
                || (activity.client_sent_at, activity.server_sent_last) = (start.elapsed(), false);
            let requests = poll_fn(|cx| up.poll(cx, client, server, pipes, &mut on_read));
            let has_ended = timeout(limits::PAUSE_TICK, requests).await.is_ok();
            let before =
                std::mem::replace(&mut n_held, ioctl_fionread(&**server).unwrap_or(u64::MAX));
            if has_ended || n_held > limits::HELD_BYTES_MAX {
                return false;
            }
            if n_held > before {
                (activity.server_sent_at, activity.server_sent_last) = (start.elapsed(), true);
            }
        }
        true
    }
}

/// The state of one direction of a connection.
struct Transfer {
    buffered: Buffer,
    /// The last read was large, so the next one uses a pipe.
    bulk: bool,
    stage: Stage,
}

/// Data that has been read but not yet written.
enum Buffer {
    Empty,
    Bytes { bytes: Box<[u8]>, written: usize },
    Piped(Pipe),
}

#[derive(Clone, Copy)]
enum Stage {
    Copying,
    /// The source has reached EOF. The sink is shut down once the buffered data is written.
    ShuttingDown,
    Finished,
}

impl Transfer {
    fn new() -> Self {
        Self { buffered: Buffer::Empty, bulk: false, stage: Stage::Copying }
    }

    /// Copies data, and returns `Ready` when this direction is finished.
    ///
    /// A read error fails the whole connection. A write error only finishes this direction: the
    /// sink may have sent data before it closed, and the opposite direction must still forward that
    /// data. It then sees the EOF or error itself.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut TcpStream,
        sink: &mut TcpStream,
        pipes: &Arc<PipePool>,
        mut on_read: impl FnMut(),
    ) -> Poll<CopyOutcome> {
        loop {
            if matches!(self.stage, Stage::Finished) {
                return Poll::Ready(CopyOutcome::Closed);
            }
            if ready!(self.poll_flush(cx, sink)).is_err() {
                self.finish();
                continue;
            }
            if matches!(self.stage, Stage::ShuttingDown) {
                // This fails if the peer has already disconnected, which is fine.
                let _ = ready!(Pin::new(&mut *sink).poll_shutdown(cx));
                self.finish();
                continue;
            }
            match ready!(self.poll_fetch(cx, source, sink, pipes)) {
                Ok(0) => self.stage = Stage::ShuttingDown,
                Ok(_) => on_read(),
                Err(_) => return Poll::Ready(CopyOutcome::Failed),
            }
        }
    }

    fn finish(&mut self) {
        self.stage = Stage::Finished;
        self.buffered = Buffer::Empty;
    }

    /// Writes all buffered data.
    fn poll_flush(&mut self, cx: &mut Context<'_>, sink: &mut TcpStream) -> Poll<io::Result<()>> {
        loop {
            match &mut self.buffered {
                Buffer::Empty => return Poll::Ready(Ok(())),
                Buffer::Bytes { bytes, written } => {
                    *written += ready!(Pin::new(&mut *sink).poll_write(cx, &bytes[*written..]))?;
                    if *written == bytes.len() {
                        self.buffered = Buffer::Empty;
                    }
                }
                Buffer::Piped(pipe) if pipe.is_empty() => return Poll::Ready(Ok(())),
                Buffer::Piped(pipe) => {
                    ready!(sink.poll_write_ready(cx))?;
                    match pipe.drain(sink) {
                        Err(e) if is_retryable(&e) => {}
                        drained => drained?,
                    }
                }
            }
        }
    }

    /// Reads once and returns the number of bytes, or 0 at EOF. Releases the pipe before returning
    /// `Pending`.
    fn poll_fetch(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut TcpStream,
        sink: &mut TcpStream,
        pipes: &Arc<PipePool>,
    ) -> Poll<io::Result<usize>> {
        while self.bulk {
            let ready = source.poll_read_ready(cx);
            if ready.is_pending() {
                self.buffered = Buffer::Empty;
            }
            ready!(ready)?;
            if matches!(self.buffered, Buffer::Empty) {
                let Some(pipe) = pipes.take() else { break };
                self.buffered = Buffer::Piped(pipe);
            }
            let Buffer::Piped(pipe) = &mut self.buffered else { break };
            match pipe.fill(source) {
                Err(e) if is_retryable(&e) => {}
                filled => {
                    self.bulk = matches!(filled, Ok(n) if n >= limits::BULK_BYTES);
                    return Poll::Ready(filled);
                }
            }
        }
        self.buffered = Buffer::Empty;
        let n =
            ready!(READ_BUFFER.with_borrow_mut(|buffer| self.poll_copy(cx, source, sink, buffer)))?;
        self.bulk = n >= limits::BULK_BYTES;
        Poll::Ready(Ok(n))
    }

    /// Reads once, writes once and buffers the remainder.
    fn poll_copy(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut TcpStream,
        sink: &mut TcpStream,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut read = ReadBuf::new(buffer);
        ready!(Pin::new(source).poll_read(cx, &mut read))?;
        let bytes = read.filled();
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let written = match Pin::new(sink).poll_write(cx, bytes) {
            Poll::Ready(Ok(written)) => written,
            // `poll_flush` retries the write and handles both cases.
            Poll::Ready(Err(_)) | Poll::Pending => 0,
        };
        if written < bytes.len() {
            self.buffered = Buffer::Bytes { bytes: bytes[written..].into(), written: 0 };
        }
        Poll::Ready(Ok(bytes.len()))
    }
}

fn is_retryable(e: &io::Error) -> bool {
    matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

#[cfg(test)]
mod tests;

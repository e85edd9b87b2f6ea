//! Bytes between two sockets, both ways, until both have ended or one has died.
//!
//! A connection holds no buffer while nothing flows: a read goes to a buffer of the thread and on
//! from there, and what the other side does not take at once is kept in a block of just that size.
//! A flow that fills its reads goes through a kernel pipe instead (see [`crate::pipes`]).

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
use crate::pipes::{Pipe, Pipes};

thread_local! {
    /// What one read takes. It is used within one poll only, so every connection that the thread
    /// serves can share it.
    static READ: RefCell<Box<[u8]>> = RefCell::new(vec![0; limits::READ_BYTES].into());
}

/// How a pair of sockets came to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Each side's end was passed on to the other, where that still listened.
    Closed,
    /// One side died, so the other must be reset.
    Died,
}

/// Copies until the end, or until the first pause between requests after `close`. Both sockets are
/// still open then; closing or resetting is the caller's.
pub async fn both_ways(
    client: &mut TcpStream,
    server: &mut TcpStream,
    pipes: &Arc<Pipes>,
    close: impl Future,
) -> End {
    let (up, down) = (Flow::new(), Flow::new());
    let mut pair = Pair { client, server, pipes, up, down, server_spoke_last: false };
    tokio::select! {
        biased;
        _ = close => {}
        end = pair.copy() => return end,
    }
    // Boxed, because few connections ever get here.
    Box::pin(pair.close()).await
}

struct Pair<'a> {
    client: &'a mut TcpStream,
    server: &'a mut TcpStream,
    pipes: &'a Arc<Pipes>,
    up: Flow,
    down: Flow,
    server_spoke_last: bool,
}

impl Pair<'_> {
    async fn copy(&mut self) -> End {
        let Self { client, server, pipes, up, down, server_spoke_last } = self;
        let mut linger = None;
        poll_fn(|cx| {
            let there = up.poll(cx, client, server, pipes, || *server_spoke_last = false);
            let back = down.poll(cx, server, client, pipes, || *server_spoke_last = true);
            match (there, back) {
                (Poll::Ready(End::Died), _) | (_, Poll::Ready(End::Died)) => Poll::Ready(End::Died),
                (Poll::Ready(End::Closed), Poll::Ready(End::Closed)) => Poll::Ready(End::Closed),
                // A client that never closes its side must not keep the connection.
                (Poll::Pending, Poll::Ready(End::Closed)) => {
                    let linger = linger.get_or_insert_with(|| Box::pin(sleep(limits::LINGER)));
                    linger.as_mut().poll(cx).map(|()| End::Closed)
                }
                (_, Poll::Pending) => Poll::Pending,
            }
        })
        .await
    }

    /// Closes the connection between requests: see [`crate::pause`].
    async fn close(&mut self) -> End {
        let began = Instant::now();
        while !self.hold_until_pause(began).await {
            if let Ok(end) = timeout(limits::RELEASE, self.copy()).await {
                return end;
            }
        }
        let Self { client, server, pipes, down, .. } = self;
        // Reads now return what was held back, and then the end. This fails if the server has gone.
        let _ = rustix::net::shutdown(&**server, rustix::net::Shutdown::Read);
        let end = poll_fn(|cx| down.poll(cx, server, client, pipes, || {})).await;
        // Closing with unread bytes sends a reset, which could overtake the responses.
        let _ = timeout(limits::RELEASE, tokio::io::copy(client, &mut tokio::io::sink())).await;
        end
    }

    /// Copies only the client's bytes, and leaves the server's with the kernel. Returns false if they
    /// have to be released before there is a pause.
    async fn hold_until_pause(&mut self, began: Instant) -> bool {
        let Self { client, server, pipes, up, server_spoke_last, .. } = self;
        let (now, server_spoke_last) = (began.elapsed(), *server_spoke_last);
        let mut activity = Activity { client_spoke: now, server_spoke: now, server_spoke_last };
        let mut n_held = 0;
        while !activity.is_pause(began.elapsed()) {
            let mut on_read =
                || (activity.client_spoke, activity.server_spoke_last) = (began.elapsed(), false);
            let requests = poll_fn(|cx| up.poll(cx, client, server, pipes, &mut on_read));
            let has_ended = timeout(limits::PAUSE_TICK, requests).await.is_ok();
            let before =
                std::mem::replace(&mut n_held, ioctl_fionread(&**server).unwrap_or(u64::MAX));
            if has_ended || n_held > limits::HELD_BYTES_MAX {
                return false;
            }
            if n_held > before {
                (activity.server_spoke, activity.server_spoke_last) = (began.elapsed(), true);
            }
        }
        true
    }
}

/// One direction.
struct Flow {
    held: Held,
    /// The last read took much: the next goes through a pipe.
    bulk: bool,
    stage: Stage,
}

/// What was read and not yet written.
enum Held {
    Nothing,
    Bytes { bytes: Box<[u8]>, written: usize },
    Piped(Pipe),
}

#[derive(Clone, Copy)]
enum Stage {
    Flowing,
    /// The source has ended; the other side is told when it has all that was held.
    Ending,
    Ended,
}

impl Flow {
    fn new() -> Self {
        Self { held: Held::Nothing, bulk: false, stage: Stage::Flowing }
    }

    /// Ready when nothing more can flow this way.
    ///
    /// A source that fails is dead. A sink that fails has closed: what it sent before is still to
    /// be read by the other direction, which finds its end or its error at once.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut TcpStream,
        sink: &mut TcpStream,
        pipes: &Arc<Pipes>,
        mut on_read: impl FnMut(),
    ) -> Poll<End> {
        loop {
            if matches!(self.stage, Stage::Ended) {
                return Poll::Ready(End::Closed);
            }
            if ready!(self.poll_flush(cx, sink)).is_err() {
                self.end();
                continue;
            }
            if matches!(self.stage, Stage::Ending) {
                // A socket whose peer has gone cannot be shut down, and need not be.
                let _ = ready!(Pin::new(&mut *sink).poll_shutdown(cx));
                self.end();
                continue;
            }
            match ready!(self.poll_fetch(cx, source, sink, pipes)) {
                Ok(0) => self.stage = Stage::Ending,
                Ok(_) => on_read(),
                Err(_) => return Poll::Ready(End::Died),
            }
        }
    }

    fn end(&mut self) {
        self.stage = Stage::Ended;
        self.held = Held::Nothing;
    }

    /// Writes what is held, all of it.
    fn poll_flush(&mut self, cx: &mut Context<'_>, sink: &mut TcpStream) -> Poll<io::Result<()>> {
        loop {
            match &mut self.held {
                Held::Nothing => return Poll::Ready(Ok(())),
                Held::Bytes { bytes, written } => {
                    *written += ready!(Pin::new(&mut *sink).poll_write(cx, &bytes[*written..]))?;
                    if *written == bytes.len() {
                        self.held = Held::Nothing;
                    }
                }
                Held::Piped(pipe) if pipe.is_empty() => return Poll::Ready(Ok(())),
                Held::Piped(pipe) => {
                    ready!(sink.poll_write_ready(cx))?;
                    match pipe.drain(sink) {
                        Err(e) if retries(&e) => {}
                        drained => drained?,
                    }
                }
            }
        }
    }

    /// Reads once; returns the number of bytes, 0 at the end. A pipe is given back before the
    /// flow waits.
    fn poll_fetch(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut TcpStream,
        sink: &mut TcpStream,
        pipes: &Arc<Pipes>,
    ) -> Poll<io::Result<usize>> {
        while self.bulk {
            let ready = source.poll_read_ready(cx);
            if ready.is_pending() {
                self.held = Held::Nothing;
            }
            ready!(ready)?;
            if matches!(self.held, Held::Nothing) {
                let Some(pipe) = pipes.take() else { break };
                self.held = Held::Piped(pipe);
            }
            let Held::Piped(pipe) = &mut self.held else { break };
            match pipe.fill(source) {
                Err(e) if retries(&e) => {}
                filled => {
                    self.bulk = matches!(filled, Ok(n) if n >= limits::BULK_BYTES);
                    return Poll::Ready(filled);
                }
            }
        }
        self.held = Held::Nothing;
        let n = ready!(READ.with_borrow_mut(|buffer| self.poll_copy(cx, source, sink, buffer)))?;
        self.bulk = n >= limits::BULK_BYTES;
        Poll::Ready(Ok(n))
    }

    /// Reads once and writes once; holds what is left.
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
            // Whether it waits or has failed, the flush finds out.
            Poll::Ready(Err(_)) | Poll::Pending => 0,
        };
        if written < bytes.len() {
            self.held = Held::Bytes { bytes: bytes[written..].into(), written: 0 };
        }
        Poll::Ready(Ok(bytes.len()))
    }
}

fn retries(e: &io::Error) -> bool {
    matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

#[cfg(test)]
mod tests;

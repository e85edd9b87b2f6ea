//! The server side of the control socket. Parses requests, forwards them to the slot owner task and
//! writes the responses.

use std::sync::Arc;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;

use super::{ControlError, ErrorCode, FrontStatus, Request, Response, parse_request};
use crate::limits;
use crate::slots::SlotName;
use crate::takeover::{self, Sockets};

/// A command for the slot owner task, which handles one command at a time.
pub enum Command {
    Apply {
        request: Request,
        reply: oneshot::Sender<Result<FrontStatus, ControlError>>,
    },
    Take {
        reply: oneshot::Sender<SocketOffer>,
    },
    /// The live slot refused a connection. This comes from the relay, not from a control client.
    SlotDown {
        slot: SlotName,
    },
}

/// The sockets offered to a new front. The slot owner waits for `taken` and carries on serving if
/// it is dropped.
pub struct SocketOffer {
    pub sockets: Sockets,
    pub status: FrontStatus,
    /// Signals that the new front is serving.
    pub taken: oneshot::Sender<()>,
    /// Resolves when this front has stopped accepting connections.
    pub stopped: oneshot::Receiver<()>,
}

/// Accepts control clients until `stop` is set. Clients beyond the concurrency limit wait in the
/// socket's accept queue.
pub async fn serve(
    listener: UnixListener,
    commands: mpsc::Sender<Command>,
    mut stop: watch::Receiver<bool>,
) {
    let permits = Arc::new(Semaphore::new(limits::CONTROL_CLIENTS_MAX));
    loop {
        let next = async {
            let permit = permits.clone().acquire_owned().await.ok()?;
            let (stream, _) = listener.accept().await.ok()?;
            Some((stream, permit))
        };
        let next = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            next = next => next,
        };
        let Some((stream, permit)) = next else {
            tokio::time::sleep(limits::ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let commands = commands.clone();
        // The task can be detached: it exits when the client disconnects or goes idle, and it holds
        // nothing that shutdown waits for.
        tokio::spawn(async move {
            handle_connection(stream, &commands).await;
            drop(permit);
        });
    }
}

async fn handle_connection(stream: UnixStream, commands: &mpsc::Sender<Command>) {
    let mut stream = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        let max = limits::REQUEST_BYTES_MAX as u64;
        let mut limited = (&mut stream).take(max);
        let read = timeout(limits::CONTROL_IDLE_TIMEOUT, limited.read_until(b'\n', &mut line));
        let Ok(Ok(1..)) = read.await else { return };
        let outcome = if line.ends_with(b"\n") {
            parse_request(&line)
        } else if line.len() as u64 == max {
            Err(ControlError::new(
                ErrorCode::Malformed,
                format!("a request must be at most {max} bytes"),
            ))
        } else {
            Err(ControlError::new(ErrorCode::Malformed, "a request must end with a newline"))
        };
        // After an incomplete line we cannot tell where the next request starts, so we respond and
        // then close.
        let is_complete = line.ends_with(b"\n");
        let outcome = match outcome {
            Ok(Request::Take {}) => return offer_sockets(stream.into_inner(), commands).await,
            Ok(request) => dispatch(commands, request).await,
            Err(rejection) => Err(rejection),
        };
        let response = Response::from_result(outcome).to_line();
        let written = timeout(limits::CONTROL_IDLE_TIMEOUT, stream.write_all(&response)).await;
        if !is_complete || !matches!(written, Ok(Ok(()))) {
            return;
        }
    }
}

async fn dispatch(
    commands: &mpsc::Sender<Command>,
    request: Request,
) -> Result<FrontStatus, ControlError> {
    let (reply, response) = oneshot::channel();
    let shutting_down = || ControlError::new(ErrorCode::Ending, "the front is shutting down");
    commands.send(Command::Apply { request, reply }).await.map_err(|_| shutting_down())?;
    response.await.unwrap_or_else(|_| Err(shutting_down()))
}

/// Hands the sockets over to a new front. This front keeps serving unless the new one confirms that
/// it is serving.
async fn offer_sockets(mut stream: UnixStream, commands: &mpsc::Sender<Command>) {
    let (reply, offered) = oneshot::channel();
    let sent = commands.send(Command::Take { reply }).await.is_ok();
    let Some(SocketOffer { sockets, status, taken, stopped }) = offered.await.ok().filter(|_| sent)
    else {
        let rejection = ControlError::new(ErrorCode::Ending, "the front is shutting down");
        let _ = stream.write_all(&Response::from_result(Err(rejection)).to_line()).await;
        return;
    };
    let response = Response::from_result(Ok(status)).to_line();
    let exchange = async {
        takeover::send(&mut stream, &response, &sockets).await?;
        takeover::read_serving(&mut stream).await
    };
    match timeout(limits::TAKEOVER_TIMEOUT, exchange).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return tracing::warn!(%error, "handover to a new front failed"),
        Err(_) => {
            tracing::warn!("a new front took the sockets but did not start serving in time");
            // The new front may only be slow. If we closed the stream silently, it would assume
            // that this front had died.
            let _ = stream.write_all(takeover::RESUMED).await;
            return;
        }
    }
    drop(sockets);
    // The slot owner is waiting for `taken` to be either sent or dropped.
    if taken.send(()).is_ok() && stopped.await.is_ok() {
        let _ = stream.write_all(takeover::STOPPED).await;
    }
}

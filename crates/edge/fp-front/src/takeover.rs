//! Hands the sockets from one front to the next, so that at least one of them is always accepting.
//!
//! 1. The new front sends `take` on the control socket. The response carries three descriptors: the
//!    public socket, the control socket and the state directory's lock.
//! 2. The new front starts accepting and sends `serving`.
//! 3. The old front stops accepting and sends `stopped`.
//! 4. The new front starts serving control clients.
//!
//! If `serving` never arrives, the old front carries on. Open connections stay with the process
//! that accepted them.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::control::{ControlError, Response};
use crate::{limits, state_dir};

/// Sent by the new front once it is accepting.
const SERVING: &[u8] = b"serving\n";
/// Sent by the old front once it has stopped accepting.
pub const STOPPED: &[u8] = b"stopped\n";
/// Sent by the old front if the handover timed out and it keeps serving.
pub const RESUMED: &[u8] = b"resumed\n";
/// The number of descriptors that are handed over.
const N_SOCKETS: usize = 3;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot take over from the running front")]
    Io(#[from] io::Error),
    #[error("the running front rejected the takeover")]
    Rejected(#[source] ControlError),
    #[error("the running front did not send its sockets")]
    NoSockets,
    #[error("the running front cancelled the takeover because this front was not ready in time")]
    Resumed,
}

/// The descriptors that a front needs to serve a state directory.
pub struct Sockets {
    pub public: OwnedFd,
    pub control: OwnedFd,
    pub lock: OwnedFd,
}

impl Sockets {
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            public: self.public.try_clone()?,
            control: self.control.try_clone()?,
            lock: self.lock.try_clone()?,
        })
    }
}

/// Sends a line with the sockets attached as ancillary data.
pub async fn send(stream: &mut UnixStream, line: &[u8], sockets: &Sockets) -> io::Result<()> {
    let fds = [sockets.public.as_fd(), sockets.control.as_fd(), sockets.lock.as_fd()];
    let sent = stream.async_io(Interest::WRITABLE, || {
        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(N_SOCKETS))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        if !ancillary.push(SendAncillaryMessage::ScmRights(&fds)) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(sendmsg(&*stream, &[IoSlice::new(line)], &mut ancillary, SendFlags::NOSIGNAL)?)
    });
    let n_sent = sent.await?;
    stream.write_all(&line[n_sent..]).await
}

/// Waits for the new front to send `serving`.
pub async fn read_serving(stream: &mut UnixStream) -> io::Result<()> {
    let mut message = [0; SERVING.len()];
    stream.read_exact(&mut message).await?;
    match message == *SERVING {
        true => Ok(()),
        false => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// A connection to the old front, which keeps accepting until this front confirms. Dropping it
/// without confirming cancels the takeover.
pub struct Predecessor {
    stream: UnixStream,
}

/// Requests the sockets from the front that is running in `dir`.
pub async fn take(dir: &Path) -> Result<(Sockets, Predecessor), Error> {
    match timeout(limits::TAKEOVER_TIMEOUT, request_sockets(dir)).await {
        Ok(taken) => taken,
        Err(_) => Err(Error::NoSockets),
    }
}

async fn request_sockets(dir: &Path) -> Result<(Sockets, Predecessor), Error> {
    let mut stream = UnixStream::connect(state_dir::socket_path(dir)).await?;
    stream.write_all(b"{\"version\":1,\"op\":\"take\"}\n").await?;
    let mut line = Vec::new();
    let mut fds = Vec::new();
    while !line.ends_with(b"\n") {
        let n = stream.async_io(Interest::READABLE, || receive(&stream, &mut line, &mut fds));
        if n.await? == 0 || line.len() > limits::RESPONSE_BYTES_MAX {
            return Err(Error::NoSockets);
        }
    }
    let response: Response = serde_json::from_slice(&line).map_err(io::Error::from)?;
    if let Some(error) = response.error {
        return Err(Error::Rejected(error));
    }
    let Ok([public, control, lock]) = <[OwnedFd; N_SOCKETS]>::try_from(fds) else {
        return Err(Error::NoSockets);
    };
    Ok((Sockets { public, control, lock }, Predecessor { stream }))
}

fn receive(stream: &UnixStream, line: &mut Vec<u8>, fds: &mut Vec<OwnedFd>) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(N_SOCKETS))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let mut bytes = [0; 4096];
    let mut parts = [IoSliceMut::new(&mut bytes)];
    let got = recvmsg(stream, &mut parts, &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            fds.extend(received);
        }
    }
    line.extend_from_slice(&bytes[..got.bytes]);
    Ok(got.bytes)
}

impl Predecessor {
    /// Confirms that this front is serving, and waits for the old front to stop accepting.
    ///
    /// The takeover only fails if the old front explicitly cancels it. No response is fine: the old
    /// front has either died, or is suspended and will read the confirmation when it resumes.
    pub async fn confirm_serving(mut self) -> Result<(), Error> {
        let exchange = async {
            // This fails if the old front has exited, or has sent `resumed` and closed the stream.
            let _ = self.stream.write_all(SERVING).await;
            let mut message = [0; STOPPED.len()];
            self.stream.read_exact(&mut message).await.map(|_| message)
        };
        match timeout(limits::TAKEOVER_TIMEOUT, exchange).await {
            Ok(Ok(message)) if message != *STOPPED => Err(Error::Resumed),
            _ => Ok(()),
        }
    }
}

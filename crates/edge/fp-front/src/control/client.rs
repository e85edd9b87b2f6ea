//! The client side of the control protocol, used by `ferroplane roll`.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::{ControlError, ErrorCode, FrontStatus, Request, Response, SlotSpec, encode_request};
use crate::limits;
use crate::slots::SlotName;
use crate::state_dir;

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("no front is listening at {path}: start one with `ferroplane front`", path = path.display())]
    Unreachable { path: PathBuf, source: io::Error },
    #[error("cannot open {path}: run this command as the front's user", path = path.display())]
    PermissionDenied { path: PathBuf, source: io::Error },
    #[error("the front at {path} did not respond", path = path.display())]
    NoResponse { path: PathBuf },
    #[error("cannot parse the front's response")]
    InvalidResponse { source: serde_json::Error },
    /// The front rejected the request.
    #[error(transparent)]
    Rejected(ControlError),
}

/// A client for the front in a state directory. Each request uses a new connection, so the client
/// keeps working after the front is replaced.
#[derive(Clone, Debug)]
pub struct Client {
    path: PathBuf,
}

impl Client {
    pub fn new(dir: &Path) -> Self {
        Self { path: state_dir::socket_path(dir) }
    }

    pub async fn status(&self) -> Result<FrontStatus, ClientError> {
        self.send(&Request::Status {}).await
    }

    pub async fn set(&self, spec: SlotSpec) -> Result<FrontStatus, ClientError> {
        self.send(&Request::Set(spec)).await
    }

    pub async fn flip(&self, slot: &SlotName) -> Result<FrontStatus, ClientError> {
        self.send(&Request::Flip { slot: slot.clone() }).await
    }

    /// Sets the slot that takes over if the live slot dies.
    pub async fn standby(&self, slot: &SlotName) -> Result<FrontStatus, ClientError> {
        self.send(&Request::Standby { slot: slot.clone() }).await
    }

    /// Drains a slot. Connections that are still open after `deadline` (rounded up to whole
    /// seconds) are reset.
    pub async fn drain(
        &self,
        slot: &SlotName,
        deadline: Option<Duration>,
    ) -> Result<FrontStatus, ClientError> {
        let secs = |deadline: Duration| {
            deadline.as_secs().saturating_add(u64::from(deadline.subsec_nanos() > 0))
        };
        let deadline_secs = deadline.map(|d| u32::try_from(secs(d)).unwrap_or(u32::MAX));
        self.send(&Request::Drain { slot: slot.clone(), deadline_secs }).await
    }

    /// Closes a slot's connections between requests, so that their clients reconnect.
    pub async fn close(&self, slot: &SlotName) -> Result<FrontStatus, ClientError> {
        self.send(&Request::Close { slot: slot.clone() }).await
    }

    /// Sends a request. A front that is shutting down rejects requests without applying them, so
    /// this retries until it reaches the replacement.
    async fn send(&self, request: &Request) -> Result<FrontStatus, ClientError> {
        for _ in 1..limits::CONTROL_TRIES {
            match self.send_once(request).await {
                Err(ClientError::Rejected(error)) if error.code == ErrorCode::Ending => {
                    tokio::time::sleep(limits::CONTROL_RETRY_DELAY).await;
                }
                result => return result,
            }
        }
        self.send_once(request).await
    }

    async fn send_once(&self, request: &Request) -> Result<FrontStatus, ClientError> {
        let result = tokio::time::timeout(limits::CONTROL_RESPONSE_TIMEOUT, self.exchange(request));
        let no_response = || ClientError::NoResponse { path: self.path.clone() };
        let text = result.await.map_err(|_| no_response())?;
        let text = text.map_err(|source| match source.kind() {
            io::ErrorKind::PermissionDenied => {
                ClientError::PermissionDenied { path: self.path.clone(), source }
            }
            _ => ClientError::Unreachable { path: self.path.clone(), source },
        })?;
        if text.is_empty() {
            return Err(no_response());
        }
        let response: Response = serde_json::from_slice(&text)
            .map_err(|source| ClientError::InvalidResponse { source })?;
        match (response.status, response.error) {
            (_, Some(error)) => Err(ClientError::Rejected(error)),
            (Some(status), None) => Ok(status),
            (None, None) => Err(no_response()),
        }
    }

    async fn exchange(&self, request: &Request) -> io::Result<Vec<u8>> {
        let mut stream = loop {
            match UnixStream::connect(&self.path).await {
                // The socket's accept queue is full. The caller's timeout bounds this loop.
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    tokio::time::sleep(limits::CONTROL_RETRY_DELAY).await;
                }
                connected => break connected?,
            }
        };
        stream.write_all(&encode_request(request)).await?;
        let mut text = Vec::new();
        let mut reader = BufReader::new(stream.take(limits::RESPONSE_BYTES_MAX as u64));
        reader.read_until(b'\n', &mut text).await?;
        Ok(text)
    }
}

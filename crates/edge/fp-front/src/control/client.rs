//! A controller of a front: what `ferroplane roll` uses.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::{Answer, Code, Fault, Request, SlotFacts, Status, line};
use crate::folder;
use crate::limits;
use crate::slots::SlotName;

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("no front answers at {path}: start one with `ferroplane front`", path = path.display())]
    Reach { path: PathBuf, source: io::Error },
    #[error("cannot open {path}: run this command as the front's user", path = path.display())]
    Denied { path: PathBuf, source: io::Error },
    #[error("the front at {path} does not answer", path = path.display())]
    Silent { path: PathBuf },
    #[error("the front's answer is not understood")]
    Answer { source: serde_json::Error },
    /// The front has not done it, and says why.
    #[error(transparent)]
    Refused(Fault),
}

/// Asks the front of a state folder. Every request has a connection of its own, so a client
/// outlives the front it spoke to.
#[derive(Clone, Debug)]
pub struct Client {
    path: PathBuf,
}

impl Client {
    pub fn new(folder: &Path) -> Self {
        Self { path: folder::socket_path(folder) }
    }

    pub async fn status(&self) -> Result<Status, ClientError> {
        self.ask(&Request::Status {}).await
    }

    pub async fn set(&self, facts: SlotFacts) -> Result<Status, ClientError> {
        self.ask(&Request::Set(facts)).await
    }

    pub async fn flip(&self, slot: &SlotName) -> Result<Status, ClientError> {
        self.ask(&Request::Flip { slot: slot.clone() }).await
    }

    /// Names the slot that is there when the live one dies.
    pub async fn standby(&self, slot: &SlotName) -> Result<Status, ClientError> {
        self.ask(&Request::Standby { slot: slot.clone() }).await
    }

    /// Drains a slot; after `deadline`, rounded up to seconds, what is still open is reset.
    pub async fn drain(
        &self,
        slot: &SlotName,
        deadline: Option<Duration>,
    ) -> Result<Status, ClientError> {
        let secs = |deadline: Duration| {
            deadline.as_secs().saturating_add(u64::from(deadline.subsec_nanos() > 0))
        };
        let deadline_secs = deadline.map(|d| u32::try_from(secs(d)).unwrap_or(u32::MAX));
        self.ask(&Request::Drain { slot: slot.clone(), deadline_secs }).await
    }

    /// Closes a slot's connections between requests, so that their clients reconnect.
    pub async fn close(&self, slot: &SlotName) -> Result<Status, ClientError> {
        self.ask(&Request::Close { slot: slot.clone() }).await
    }

    /// A front that ends has not done what it was asked; the one that replaces it will.
    async fn ask(&self, request: &Request) -> Result<Status, ClientError> {
        for _ in 1..limits::CONTROL_TRIES {
            match self.ask_once(request).await {
                Err(ClientError::Refused(fault)) if fault.code == Code::Ending => {
                    tokio::time::sleep(limits::CONTROL_PAUSE).await;
                }
                answered => return answered,
            }
        }
        self.ask_once(request).await
    }

    async fn ask_once(&self, request: &Request) -> Result<Status, ClientError> {
        let answered = tokio::time::timeout(limits::CONTROL_ANSWER_TIMEOUT, self.exchange(request));
        let silent = || ClientError::Silent { path: self.path.clone() };
        let text = answered.await.map_err(|_| silent())?;
        let text = text.map_err(|source| match source.kind() {
            io::ErrorKind::PermissionDenied => {
                ClientError::Denied { path: self.path.clone(), source }
            }
            _ => ClientError::Reach { path: self.path.clone(), source },
        })?;
        if text.is_empty() {
            return Err(silent());
        }
        let answer: Answer =
            serde_json::from_slice(&text).map_err(|source| ClientError::Answer { source })?;
        match (answer.status, answer.error) {
            (_, Some(fault)) => Err(ClientError::Refused(fault)),
            (Some(status), None) => Ok(status),
            (None, None) => Err(silent()),
        }
    }

    async fn exchange(&self, request: &Request) -> io::Result<Vec<u8>> {
        let mut stream = loop {
            match UnixStream::connect(&self.path).await {
                // The queue of the socket is full; the time of the whole exchange is limited.
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    tokio::time::sleep(limits::CONTROL_PAUSE).await;
                }
                connected => break connected?,
            }
        };
        stream.write_all(&line(request)).await?;
        let mut text = Vec::new();
        let mut answers = BufReader::new(stream.take(limits::ANSWER_BYTES_MAX as u64));
        answers.read_until(b'\n', &mut text).await?;
        Ok(text)
    }
}

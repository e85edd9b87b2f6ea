//! The optimistic retry loop for writes to existing objects (`GuaranteedUpdate` in apiserver's
//! `etcd3/store.go`).
//!
//! The first attempt uses the informer's copy of the object. If the store accepts the write, that
//! copy was current. If it reports a conflict, the next attempt uses the current object.
//!
//! An attempt that fails or changes nothing never reaches the store, so it may be based on stale
//! data. Its result is only returned after a consistent read has confirmed the object.

use std::sync::Arc;

use fp_informer::Entry;
use fp_object::status::Status;
use fp_registry::Freshness;
use tokio::sync::OwnedSemaphorePermit;

use crate::resolved_request::ResolvedRequest;
use crate::status::{OPTIMISTIC_LOCK, from_registry};

/// The maximum number of conflicts for one write. Each conflict means that another write has
/// succeeded.
const CONFLICTS_MAX: usize = 1000;

/// The outcome of one attempt.
pub enum Attempt<T> {
    Written(T),
    /// The attempt succeeded without needing a write.
    NotWritten(T),
    /// Another write got there first. Holds the current object.
    Conflict(Option<Arc<Entry>>),
}

pub struct RetryLoop<'a> {
    resolved: ResolvedRequest<'a>,
    /// The object for the next attempt.
    pub entry: Option<Arc<Entry>>,
    /// Whether `entry` is known to be the latest state.
    is_latest: bool,
    conflicts: usize,
    /// Serializes an object's writers after a conflict. Otherwise, each successful write would
    /// force all the others to retry.
    write_lock: Option<OwnedSemaphorePermit>,
}

impl<'a> RetryLoop<'a> {
    pub async fn begin(resolved: ResolvedRequest<'a>) -> Result<Self, Status> {
        let cached =
            resolved.surface.backend.get(resolved.info, &resolved.key(), Freshness::Any).await;
        let cached = cached.map_err(|e| from_registry(&e, resolved.subject()))?;
        let mut retry =
            Self { resolved, is_latest: false, entry: cached, conflicts: 0, write_lock: None };
        if retry.entry.is_none() {
            retry.refresh().await?;
        }
        Ok(retry)
    }

    /// Returns the final result, or `None` if the caller should make another attempt.
    pub async fn handle_outcome<T>(
        &mut self,
        outcome: Result<Attempt<T>, Status>,
    ) -> Option<Result<T, Status>> {
        let result = match outcome {
            Ok(Attempt::Written(value)) => return Some(Ok(value)),
            Ok(Attempt::Conflict(current)) => {
                self.conflicts += 1;
                if self.conflicts > CONFLICTS_MAX {
                    return Some(Err(Status::conflict(self.resolved.subject(), OPTIMISTIC_LOCK)));
                }
                if self.write_lock.is_some() {
                    (self.entry, self.is_latest) = (current, true);
                    return None;
                }
                let object = (self.resolved.info.gr.clone(), self.resolved.key());
                self.write_lock = Some(self.resolved.surface.write_locks.lock(object).await);
                // Others may have changed the object during the wait.
                return self.refresh().await.err().map(Err);
            }
            Ok(Attempt::NotWritten(value)) => Ok(value),
            // The write may have been committed, so it must not be retried.
            Err(status) if status.code >= 500 => return Some(Err(status)),
            Err(status) => Err(status),
        };
        if self.is_latest {
            return Some(result);
        }
        let before = self.entry.as_ref().map(|e| e.revision);
        if let Err(status) = self.refresh().await {
            return Some(Err(status));
        }
        (self.entry.as_ref().map(|e| e.revision) == before).then_some(result)
    }

    /// Reloads the object with a consistent read.
    pub async fn refresh(&mut self) -> Result<(), Status> {
        let resolved = self.resolved;
        let found =
            resolved.surface.backend.get(resolved.info, &resolved.key(), Freshness::Newest).await;
        self.entry = found.map_err(|e| from_registry(&e, resolved.subject()))?;
        self.is_latest = true;
        Ok(())
    }
}

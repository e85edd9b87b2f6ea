//! Reads the head revision, sharing one linearizable read among concurrent callers.
//!
//! Invariant: each caller gets the result of a read that started after its call.

use std::sync::atomic::{AtomicU64, Ordering};

use fp_base::Revision;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::call_error::CallError;

pub(crate) struct HeadReader {
    /// A logical clock that orders calls and the starts of reads.
    clock: AtomicU64,
    /// Held during a read.
    lock: Semaphore,
    /// The start time and result of the last read.
    last: Mutex<Option<(u64, Result<Revision, CallError>)>>,
}

impl HeadReader {
    pub(crate) fn new() -> Self {
        Self { clock: AtomicU64::new(0), lock: Semaphore::new(1), last: Mutex::new(None) }
    }

    /// Returns the head, running `read` unless a recent enough result is available. `read` must not
    /// start before it is polled.
    pub(crate) async fn newest(
        &self,
        read: impl Future<Output = Result<Revision, CallError>>,
    ) -> Result<Revision, CallError> {
        let called_at = self.clock.fetch_add(1, Ordering::Relaxed);
        let _permit = self.lock.acquire().await.expect("the semaphore is never closed");
        if let Some((started_at, result)) = &*self.last.lock()
            && *started_at > called_at
        {
            return result.clone();
        }
        let started_at = self.clock.fetch_add(1, Ordering::Relaxed);
        let result = read.await;
        *self.last.lock() = Some((started_at, result.clone()));
        result
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Notify;

    use super::*;

    /// Callers that arrive during a read share the next read. They never get an older result.
    #[tokio::test]
    async fn concurrent_callers_share_next_read() {
        const CALLERS: usize = 20;
        let heads = Arc::new(HeadReader::new());
        let n_reads = Arc::new(AtomicU64::new(0));
        let proceed = Arc::new(Notify::new());
        let spawn_caller = |waits: bool| {
            let (heads, n_reads, proceed) = (heads.clone(), n_reads.clone(), proceed.clone());
            tokio::spawn(async move {
                let read = async {
                    let n = n_reads.fetch_add(1, Ordering::Relaxed) + 1;
                    if waits {
                        proceed.notified().await;
                    }
                    Ok(Revision(n as i64))
                };
                heads.newest(read).await.expect("a revision").0
            })
        };
        let first = spawn_caller(true);
        while n_reads.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        let others: Vec<_> = (0..CALLERS).map(|_| spawn_caller(false)).collect();
        while heads.clock.load(Ordering::Relaxed) < 2 + CALLERS as u64 {
            tokio::task::yield_now().await;
        }
        proceed.notify_one();
        assert_eq!(first.await.expect("join the task"), 1);
        for other in others {
            assert_eq!(other.await.expect("join the task"), 2);
        }
        assert_eq!(spawn_caller(false).await.expect("join the task"), 3);
    }
}

//! A small pool of SQLite read connections. Each serves one blocking call at a time.

use std::sync::Arc;

use fp_store::Error;
use parking_lot::Mutex;
use rusqlite::Connection;
use tokio::sync::Semaphore;

pub(crate) struct Readers {
    idle: Arc<Mutex<IdleConnections>>,
    permits: Arc<Semaphore>,
}

/// Frees the page cache of a connection. It is refilled from the operating system's cache.
pub(crate) fn free_memory(conn: &Connection) {
    if let Err(e) = conn.execute_batch("PRAGMA shrink_memory") {
        tracing::warn!(error = %e, "cannot free SQLite's page cache");
    }
}

struct IdleConnections {
    connections: Vec<Connection>,
    closed: bool,
}

impl Readers {
    pub(crate) fn new(connections: Vec<Connection>) -> Self {
        let permits = Arc::new(Semaphore::new(connections.len()));
        Self { idle: Arc::new(Mutex::new(IdleConnections { connections, closed: false })), permits }
    }

    /// Runs `f` with a pooled connection on a blocking thread.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        f: impl FnOnce(&Connection) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = self.permits.clone().acquire_owned().await;
        let permit = permit.expect("the semaphore is never closed");
        let idle = self.idle.clone();
        let job = tokio::task::spawn_blocking(move || {
            let Some(conn) = idle.lock().connections.pop() else { return Err(Error::closed()) };
            let result = f(&conn);
            let mut idle = idle.lock();
            if !idle.closed {
                idle.connections.push(conn);
            }
            drop(permit);
            result
        });
        // Joining only fails on runtime shutdown or after a panic, which also drops the connection.
        job.await.unwrap_or_else(|e| {
            let reason = "a read did not finish".into();
            Err(Error::Unavailable { reason, source: Some(Box::new(e)) })
        })
    }

    /// Frees the page caches of the idle connections.
    pub(crate) fn free_memory(&self) {
        let mut freed = Vec::new();
        while let Ok(permit) = self.permits.try_acquire() {
            let Some(conn) = self.idle.lock().connections.pop() else { break };
            free_memory(&conn);
            freed.push((conn, permit));
        }
        for (conn, _permit) in freed {
            let mut idle = self.idle.lock();
            if !idle.closed {
                idle.connections.push(conn);
            }
        }
    }

    /// Closes idle connections now, and the others when their reads finish.
    pub(crate) fn close(&self) {
        let mut idle = self.idle.lock();
        idle.closed = true;
        idle.connections.clear();
    }
}

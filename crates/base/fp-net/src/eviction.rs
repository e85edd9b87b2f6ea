//! Tracks the tasks of all open connections and enforces the connection limit.
//!
//! At the limit, we close some connections of the user who has the most, so that no user can lock
//! others out by holding connections open.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::task::{AbortHandle, Id, JoinSet};

use crate::limits;

/// The first user who authenticated on a connection. All unauthenticated connections count as a
/// single user.
pub type ConnectionOwner = Arc<OnceLock<String>>;

/// Each eviction closes up to `limit / EVICTION_BATCH_DIVISOR` connections, because choosing them
/// requires a full scan.
const EVICTION_BATCH_DIVISOR: usize = 100;

pub(crate) struct Connections {
    tasks: JoinSet<()>,
    open: HashMap<Id, OpenConnection>,
    n_accepted: u64,
    limit: usize,
}

struct OpenConnection {
    number: u64,
    owner: ConnectionOwner,
    task: AbortHandle,
}

/// Raises the open file limit to its maximum, as Go programs do, and returns the resulting
/// connection limit. A quarter of the file descriptors is reserved for the store and for outbound
/// calls.
pub(crate) fn raise_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If this fails, the old limit applies.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(files / 4 * 3).unwrap_or(usize::MAX).min(limits::CONNECTIONS_MAX)
}

impl Connections {
    pub fn new(limit: usize) -> Self {
        Self { tasks: JoinSet::new(), open: HashMap::new(), n_accepted: 0, limit }
    }

    /// True while evicted connections are still closing.
    pub fn is_full(&self) -> bool {
        self.tasks.len() > self.limit
    }

    pub fn spawn(
        &mut self,
        owner: ConnectionOwner,
        serve: impl Future<Output = ()> + Send + 'static,
    ) {
        if self.open.len() >= self.limit {
            self.evict();
        }
        self.n_accepted += 1;
        let task = self.tasks.spawn(serve);
        self.open.insert(task.id(), OpenConnection { number: self.n_accepted, owner, task });
    }

    /// Waits for a connection to close. Returns `None` if there are no connections.
    pub async fn join_next(&mut self) -> Option<()> {
        let ended = self.tasks.join_next_with_id().await?;
        self.open.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
        Some(())
    }

    pub fn into_tasks(self) -> JoinSet<()> {
        self.tasks
    }

    /// Closes the oldest connections of the user who has the most. New connections have no owner
    /// yet, so closing the newest ones would affect all users.
    fn evict(&mut self) {
        let mut by_owner: HashMap<Option<&String>, Vec<(u64, Id)>> = HashMap::new();
        for (id, open) in &self.open {
            by_owner.entry(open.owner.get()).or_default().push((open.number, *id));
        }
        let most = by_owner.into_iter().max_by_key(|(_, held)| held.len());
        let Some((owner, mut held)) = most else { return };
        tracing::warn!(
            user = owner.map_or("not authenticated", String::as_str),
            held = held.len(),
            limit = self.limit,
            "too many connections: closing the busiest user's oldest ones"
        );
        held.sort_unstable_by_key(|(number, _)| *number);
        for (_, id) in held.iter().take(self.limit.div_ceil(EVICTION_BATCH_DIVISOR)) {
            if let Some(open) = self.open.remove(id) {
                open.task.abort();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn evicts_oldest_connection_of_heaviest_user() {
        let mut connections = Connections::new(4);
        for user in ["bob", "eve", "eve", "eve", "", "", "", "carol"] {
            let owner = if user.is_empty() { OnceLock::new() } else { user.to_owned().into() };
            connections.spawn(Arc::new(owner), std::future::pending());
            while connections.is_full() {
                connections.join_next().await;
            }
        }
        let mut left: Vec<u64> = connections.open.values().map(|open| open.number).collect();
        left.sort_unstable();
        assert_eq!(left, [1, 4, 7, 8]);
    }
}

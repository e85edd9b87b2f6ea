//! The tasks of all open connections. When there are too many, the user with the most loses some,
//! so that nobody can lock others out by holding connections.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::task::{AbortHandle, Id, JoinSet};

use crate::limits;

/// The first user who authenticated on a connection. Connections without one count as one user's.
pub type Owner = Arc<OnceLock<String>>;

/// One connection in this many is closed at a time, because choosing them looks at all.
const EVICTED_ONE_IN: usize = 100;

pub(crate) struct Connections {
    tasks: JoinSet<()>,
    open: HashMap<Id, Open>,
    n_accepted: u64,
    limit: usize,
}

struct Open {
    number: u64,
    owner: Owner,
    task: AbortHandle,
}

/// Raises the limit of open files as far as allowed, as Go programs do, and returns how many
/// connections fit. A quarter of the files is left for the store and for outbound calls.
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

    pub fn spawn(&mut self, owner: Owner, serve: impl Future<Output = ()> + Send + 'static) {
        if self.open.len() >= self.limit {
            self.evict();
        }
        self.n_accepted += 1;
        let task = self.tasks.spawn(serve);
        self.open.insert(task.id(), Open { number: self.n_accepted, owner, task });
    }

    /// Waits until a connection has ended. Returns `None` if there is none.
    pub async fn join_next(&mut self) -> Option<()> {
        let ended = self.tasks.join_next_with_id().await?;
        self.open.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
        Some(())
    }

    pub fn into_tasks(self) -> JoinSet<()> {
        self.tasks
    }

    /// Closes the oldest connections of the user who has the most. New connections have no owner
    /// yet, so closing the newest would hit everybody.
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
            "too many connections: closing the oldest of the user who has the most"
        );
        held.sort_unstable_by_key(|(number, _)| *number);
        for (_, id) in held.iter().take(self.limit.div_ceil(EVICTED_ONE_IN)) {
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
    async fn the_user_with_the_most_connections_loses_the_oldest() {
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

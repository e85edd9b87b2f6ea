//! Delivers commits to watchers through a size-limited ring buffer.
//!
//! Invariant: the ring contains every event after its `floor` revision, in order and as whole
//! commits. A watcher below the floor reads from the table until it has caught up.

use std::collections::VecDeque;
use std::sync::Arc;

use fp_base::Revision;
use fp_store::{Batch, Error, Event};
use parking_lot::RwLock;
use tokio::sync::watch;

/// A soft limit on the events in a batch from the ring. A commit is never split.
const BATCH_EVENTS_MAX: usize = 2_000;
/// The estimated size of an event, excluding its key and values.
const EVENT_BYTES: usize = 160;

pub(crate) struct Hub {
    ring: RwLock<Ring>,
    pub(crate) head: watch::Sender<Head>,
    /// Mirrors `head.closed`. This separate channel keeps tasks that only wait for shutdown from
    /// waking on every commit.
    is_closed: watch::Sender<bool>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Head {
    revision: Revision,
    pub(crate) closed: bool,
}

struct Ring {
    commits: VecDeque<Arc<Commit>>,
    /// The ring contains every event after this revision.
    floor: Revision,
    n_bytes: usize,
    bytes_max: usize,
}

struct Commit {
    events: Vec<Event>,
    last: Revision,
    n_bytes: usize,
}

pub(crate) enum RingLookup {
    Batch(Batch),
    UpToDate,
    /// The next events have been evicted from the ring.
    Behind,
}

impl Hub {
    pub(crate) fn new(head: Revision, bytes_max: usize) -> Self {
        let ring = Ring { commits: VecDeque::new(), floor: head, n_bytes: 0, bytes_max };
        let (head, _) = watch::channel(Head { revision: head, closed: false });
        Self { ring: RwLock::new(ring), head, is_closed: watch::Sender::new(false) }
    }

    pub(crate) fn head(&self) -> Result<Revision, Error> {
        let head = *self.head.borrow();
        if head.closed { Err(Error::closed()) } else { Ok(head.revision) }
    }

    /// Publishes the events committed up to `last`.
    pub(crate) fn publish(&self, events: Vec<Event>, last: Revision) {
        let n_bytes = events.iter().map(size_bytes).sum();
        let commit = Arc::new(Commit { events, last, n_bytes });
        let dropped = self.ring.write().push(commit);
        self.head.send_modify(|head| head.revision = last);
        drop(dropped);
    }

    /// Advances to `last` without publishing the events, for example because there are too many.
    /// Watchers read them from the table.
    pub(crate) fn skip_to(&self, last: Revision) {
        let dropped = self.ring.write().clear(last);
        self.head.send_modify(|head| head.revision = last);
        drop(dropped);
    }

    /// Empties the ring to free memory. Watchers that still need its events read the table.
    pub(crate) fn clear(&self) {
        let last = self.head.borrow().revision;
        drop(self.ring.write().clear(last));
    }

    /// Waits until `revision` has been published.
    pub(crate) async fn wait_for(&self, revision: Revision) -> Result<(), Error> {
        let mut head = self.head.subscribe();
        let reached = head.wait_for(|head| head.closed || head.revision >= revision).await;
        let closed_now = reached.map_or(true, |head| head.closed);
        if closed_now { Err(Error::closed()) } else { Ok(()) }
    }

    /// Waits until the hub is closed.
    pub(crate) async fn closed(&self) {
        // The sender lives as long as `self`.
        let _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }

    pub(crate) fn close(&self) {
        self.head.send_modify(|head| head.closed = true);
        self.is_closed.send_replace(true);
    }

    pub(crate) fn find(&self, prefix: &str, cursor: Revision) -> RingLookup {
        let commits = {
            let ring = self.ring.read();
            if cursor < ring.floor {
                return RingLookup::Behind;
            }
            ring.after(cursor)
        };
        let Some(last) = commits.last() else { return RingLookup::UpToDate };
        let is_match =
            |event: &&Event| event.row.revision > cursor && event.row.key.starts_with(prefix);
        let events = commits.iter().flat_map(|commit| &commit.events).filter(is_match);
        RingLookup::Batch(Batch { events: events.cloned().collect(), progress: last.last })
    }
}

impl Ring {
    /// Appends a commit. Returns the evicted commits so that they can be freed outside the lock.
    fn push(&mut self, commit: Arc<Commit>) -> Vec<Arc<Commit>> {
        self.n_bytes += commit.n_bytes;
        self.commits.push_back(commit);
        let mut dropped = Vec::new();
        while self.n_bytes > self.bytes_max {
            let Some(oldest) = self.commits.pop_front() else { break };
            self.n_bytes -= oldest.n_bytes;
            self.floor = oldest.last;
            dropped.push(oldest);
        }
        dropped
    }

    fn clear(&mut self, floor: Revision) -> VecDeque<Arc<Commit>> {
        (self.floor, self.n_bytes) = (floor, 0);
        std::mem::take(&mut self.commits)
    }

    fn after(&self, cursor: Revision) -> Vec<Arc<Commit>> {
        let start = self.commits.partition_point(|commit| commit.last <= cursor);
        let mut n_events = 0;
        let within_limit = |commit: &&Arc<Commit>| {
            let take = n_events < BATCH_EVENTS_MAX;
            n_events += commit.events.len();
            take
        };
        self.commits.range(start..).take_while(within_limit).cloned().collect()
    }
}

fn size_bytes(event: &Event) -> usize {
    let previous = event.previous.as_ref().map_or(0, |value| value.len());
    EVENT_BYTES + event.row.key.len() + event.row.value.len() + previous
}

//! The pump: the process's one watch of the store. It fills the informer, in revision order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Gr;
use fp_informer::{Entry, Event, Table, TableId};
use fp_keyspace::Parts;
use fp_store::{EventKind, Placed, Row};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use crate::convert::store_error;
use crate::shared::Shared;
use crate::{Error, monitor};

/// Parts of pages that the load decodes at once while it reads the next.
const LOAD_PARTS_DECODED: usize = 4;
/// Such a part ends after so many bytes.
const DECODED_BYTES: usize = 1 << 20;
/// How long the pump waits before it opens its watch again, at first and at most.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// How often the informer may free memory.
const TRIM_EVERY: Duration = Duration::from_secs(20);

/// Entries and their places in the order of the keys.
type Decoded = Vec<(usize, (Arc<Table>, Arc<Entry>))>;

/// Feeds the informer from the store.
#[derive(Clone)]
pub struct Pump {
    shared: Arc<Shared>,
}

impl Pump {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Reads everything at one revision. When that is compacted on the way, begins again.
    pub(crate) async fn load(&self) -> Result<(), Error> {
        loop {
            match self.load_at_once().await {
                Err(Error::Compacted { .. }) => continue,
                other => return other,
            }
        }
    }

    async fn load_at_once(&self) -> Result<(), Error> {
        let prefix = self.shared.layout.root();
        self.shared.unreadable.clear();
        let (to, pages) = mpsc::channel(1);
        let (read, mut entries) =
            tokio::join!(self.shared.store.read_all(&prefix, to), self.decode_pages(pages));
        let at = read.map_err(store_error)?;
        entries.sort_unstable_by_key(|(place, _)| *place);
        self.shared.informer.load(entries.into_iter().map(|(_, entry)| entry).collect(), at);
        Ok(())
    }

    /// Decodes rows while others are read, on several threads.
    async fn decode_pages(&self, mut pages: mpsc::Receiver<Vec<Placed>>) -> Decoded {
        let mut entries = Vec::new();
        let mut decoding = VecDeque::new();
        while let Some(page) = pages.recv().await {
            for rows in in_parts(page) {
                if decoding.len() == LOAD_PARTS_DECODED {
                    entries.extend(decoded(decoding.pop_front().expect("some are there")).await);
                }
                let pump = self.clone();
                decoding.push_back(tokio::task::spawn_blocking(move || pump.decode_all(&rows)));
            }
        }
        for part in decoding {
            entries.extend(decoded(part).await);
        }
        entries
    }

    /// Keeps the informer and its observers in step, and an eye on the store, until it is dropped.
    pub async fn run(self) {
        let shared = self.shared.clone();
        let (informer, in_step) = (&shared.informer, self.keep_in_step());
        tokio::join!(in_step, informer.tell_again(), monitor::watch(&shared));
    }

    /// A store that is away is tried again and again; what was missed meanwhile is read from its
    /// log, or all of it when that is gone.
    async fn keep_in_step(self) {
        let mut wait = RETRY_MIN;
        let mut tables = Tables::default();
        loop {
            let before = self.shared.informer.revision();
            let error = self.follow(&mut tables).await;
            if self.shared.informer.revision() > before {
                wait = RETRY_MIN;
            }
            let compacted = matches!(error, Error::Compacted { .. });
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "watch of the store has ended"
            );
            if compacted && let Err(error) = self.load().await {
                tracing::warn!(error = &error as &dyn std::error::Error, "read the store again");
            }
            tokio::time::sleep(wait).await;
            wait = (wait * 2).min(RETRY_MAX);
        }
    }

    /// Applies changes until the watch ends; why it did.
    async fn follow(&self, tables: &mut Tables) -> Error {
        let from = self.shared.informer.revision().next();
        let prefix = self.shared.layout.root();
        let mut watcher = match self.shared.store.watch(&prefix, from).await {
            Ok(watcher) => watcher,
            Err(error) => return store_error(error),
        };
        let mut trim = tokio::time::interval(TRIM_EVERY);
        trim.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let mut next = watcher.next();
            let batch = loop {
                tokio::select! {
                    batch = &mut next => break batch,
                    _ = trim.tick() => self.shared.informer.trim(),
                }
            };
            match batch {
                Ok(batch) => {
                    let events =
                        batch.events.into_iter().filter_map(|event| self.event(tables, event));
                    self.shared.informer.apply(events.collect(), batch.progress);
                }
                Err(error) => return store_error(error),
            }
        }
    }

    fn event(&self, tables: &mut Tables, event: fp_store::Event) -> Option<Event> {
        let row = &event.row;
        self.shared.unreadable.forget(&row.key);
        if event.kind == EventKind::Deleted {
            return self.deleted(tables, row, &row.value);
        }
        match self.shared.prepared.take(&row.key, &row.value, row.revision) {
            Some(entry) => {
                let parts = self.shared.layout.split(&row.key)?;
                Some(Event { table: tables.of(&self.shared, &parts), entry, deleted: false })
            }
            None => match self.decode(tables, row) {
                Some((table, entry)) => Some(Event { table, entry, deleted: false }),
                // If the new value cannot be decoded, drop the object instead of serving a stale
                // one.
                None => self.deleted(tables, row, event.previous.as_ref()?),
            },
        }
    }

    /// The delete of the object whose last value that can be read is `last`. One that could never
    /// be read is not in memory.
    fn deleted(&self, tables: &mut Tables, row: &Row, last: &Bytes) -> Option<Event> {
        let parts = self.shared.layout.split(&row.key)?;
        let entry = self.shared.decode(&parts, last, row.revision).ok()?;
        Some(Event { table: tables.of(&self.shared, &parts), entry, deleted: true })
    }

    fn decode_all(&self, rows: &[Placed]) -> Decoded {
        let mut tables = Tables::default();
        let decode =
            |Placed { place, row }: &Placed| Some((*place, self.decode(&mut tables, row)?));
        rows.iter().filter_map(decode).collect()
    }

    fn decode(&self, tables: &mut Tables, row: &Row) -> Option<(Arc<Table>, Arc<Entry>)> {
        let Some(parts) = self.shared.layout.split(&row.key) else {
            self.shared.counts.foreign.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(key = &*row.key, "key is of another layout");
            return None;
        };
        match self.shared.decode(&parts, &row.value, row.revision) {
            Ok(entry) => Some((tables.of(&self.shared, &parts), entry)),
            Err(error) => {
                self.shared.counts.undecodable.fetch_add(1, Ordering::Relaxed);
                tracing::error!(key = &*row.key, revision = row.revision.0, %error, "skip stored object");
                let why = match error {
                    Error::Codec(why) => why,
                    other => other.to_string(),
                };
                self.shared.unreadable.note(&row.key, why);
                None
            }
        }
    }
}

async fn decoded(part: JoinHandle<Decoded>) -> Decoded {
    part.await.unwrap_or_else(|e| std::panic::resume_unwind(e.into_panic()))
}

/// Splits a page where its rows are large, so that several threads decode it.
fn in_parts(rows: Vec<Placed>) -> Vec<Vec<Placed>> {
    let (mut parts, mut n_bytes) = (vec![Vec::new()], 0);
    for placed in rows {
        if n_bytes > DECODED_BYTES {
            parts.push(Vec::new());
            n_bytes = 0;
        }
        n_bytes += placed.row.value.len();
        parts.last_mut().expect("there is one").push(placed);
    }
    parts
}

/// Recently used tables: keys that come one after another mostly share them.
#[derive(Default)]
struct Tables(Vec<Arc<Table>>);

const TABLES_MAX: usize = 32;

impl Tables {
    fn of(&mut self, shared: &Shared, parts: &Parts<'_>) -> Arc<Table> {
        let same = |id: &TableId| {
            *id.gr.group == *parts.group
                && *id.gr.resource == *parts.resource
                && id.segment == parts.segment
        };
        if let Some(known) = self.0.iter().find(|table| same(table.id())) {
            return known.clone();
        }
        let id =
            TableId { gr: Gr::new(parts.group, parts.resource), segment: parts.segment.clone() };
        let table = shared.informer.table(&id);
        if self.0.len() == TABLES_MAX {
            self.0.clear();
        }
        self.0.push(table.clone());
        table
    }
}

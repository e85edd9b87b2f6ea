//! The pump watches the whole store and applies its changes to the informer in revision order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fp_base::Gr;
use fp_informer::{Entry, Event, Table, TableId};
use fp_keyspace::KeyParts;
use fp_store::{EventKind, IndexedRow, Row};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use crate::convert::store_error;
use crate::shared::Shared;
use crate::{Error, monitor};

/// The number of chunks that a load decodes concurrently while it reads the next page.
const DECODE_CONCURRENCY: usize = 4;
/// The target size of a chunk.
const DECODE_CHUNK_BYTES: usize = 1 << 20;
/// The initial delay before the pump reopens its watch. It doubles up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// How often the informer may free memory.
const TRIM_INTERVAL: Duration = Duration::from_secs(20);

/// Decoded entries, each with its position in key order.
type DecodedRows = Vec<(usize, (Arc<Table>, Arc<Entry>))>;

/// Feeds the informer from the store.
#[derive(Clone)]
pub struct Pump {
    shared: Arc<Shared>,
}

impl Pump {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Loads the whole store at a single revision. Starts over if that revision is compacted during
    /// the load.
    pub(crate) async fn load(&self) -> Result<(), Error> {
        loop {
            match self.try_load().await {
                Err(Error::Compacted { .. }) => continue,
                other => return other,
            }
        }
    }

    async fn try_load(&self) -> Result<(), Error> {
        let prefix = self.shared.layout.root();
        self.shared.unreadable.clear();
        let (page_tx, pages) = mpsc::channel(1);
        let (read, mut entries) =
            tokio::join!(self.shared.store.read_all(&prefix, page_tx), self.decode_pages(pages));
        let revision = read.map_err(store_error)?;
        entries.sort_unstable_by_key(|(position, _)| *position);
        self.shared.informer.load(entries.into_iter().map(|(_, entry)| entry).collect(), revision);
        Ok(())
    }

    /// Decodes pages on several threads as they arrive.
    async fn decode_pages(&self, mut pages: mpsc::Receiver<Vec<IndexedRow>>) -> DecodedRows {
        let mut entries = Vec::new();
        let mut decoding = VecDeque::new();
        while let Some(page) = pages.recv().await {
            for rows in split_into_chunks(page) {
                if decoding.len() == DECODE_CONCURRENCY {
                    entries.extend(
                        join_chunk(decoding.pop_front().expect("the queue is not empty")).await,
                    );
                }
                let pump = self.clone();
                decoding.push_back(tokio::task::spawn_blocking(move || pump.decode_all(&rows)));
            }
        }
        for chunk in decoding {
            entries.extend(join_chunk(chunk).await);
        }
        entries
    }

    /// Keeps the informer and its observers up to date and monitors the store's health. Never
    /// returns.
    pub async fn run(self) {
        let shared = self.shared.clone();
        let (informer, sync) = (&shared.informer, self.sync_loop());
        tokio::join!(sync, informer.retry_notifications(), monitor::probe_loop(&shared));
    }

    /// Watches the store, reconnecting with backoff. Missed changes are read from the store's log.
    /// If the log has been compacted, the whole store is reloaded.
    async fn sync_loop(self) {
        let mut delay = RETRY_MIN;
        let mut tables = TableCache::default();
        loop {
            let before = self.shared.informer.revision();
            let error = self.apply_changes(&mut tables).await;
            if self.shared.informer.revision() > before {
                delay = RETRY_MIN;
            }
            let compacted = matches!(error, Error::Compacted { .. });
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "watch of the store has ended"
            );
            if compacted && let Err(error) = self.load().await {
                tracing::warn!(error = &error as &dyn std::error::Error, "cannot reload the store");
            }
            tokio::time::sleep(delay).await;
            delay = (delay * 2).min(RETRY_MAX);
        }
    }

    /// Applies changes until the watch fails, and returns the error.
    async fn apply_changes(&self, tables: &mut TableCache) -> Error {
        let from = self.shared.informer.revision().next();
        let prefix = self.shared.layout.root();
        let mut watcher = match self.shared.store.watch(&prefix, from).await {
            Ok(watcher) => watcher,
            Err(error) => return store_error(error),
        };
        let mut trim = tokio::time::interval(TRIM_INTERVAL);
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
                    let events = batch
                        .events
                        .into_iter()
                        .filter_map(|event| self.convert_event(tables, event));
                    self.shared.informer.apply(events.collect(), batch.progress);
                }
                Err(error) => return store_error(error),
            }
        }
    }

    fn convert_event(&self, tables: &mut TableCache, event: fp_store::Event) -> Option<Event> {
        let row = &event.row;
        self.shared.unreadable.remove(&row.key);
        if event.kind == EventKind::Deleted {
            return self.delete_event(tables, row, &row.value);
        }
        match self.shared.prepared.take(&row.key, &row.value, row.revision) {
            Some(entry) => {
                let parts = self.shared.layout.split(&row.key)?;
                Some(Event { table: tables.get(&self.shared, &parts), entry, deleted: false })
            }
            None => match self.decode(tables, row) {
                Some((table, entry)) => Some(Event { table, entry, deleted: false }),
                // If the new value cannot be decoded, drop the object instead of serving a stale
                // one.
                None => self.delete_event(tables, row, event.previous.as_ref()?),
            },
        }
    }

    /// Builds a delete event from the object's previous value. Returns `None` if that value cannot
    /// be decoded, because the informer then does not have the object.
    fn delete_event(
        &self,
        tables: &mut TableCache,
        row: &Row,
        previous_value: &Bytes,
    ) -> Option<Event> {
        let parts = self.shared.layout.split(&row.key)?;
        let entry = self.shared.decode(&parts, previous_value, row.revision).ok()?;
        Some(Event { table: tables.get(&self.shared, &parts), entry, deleted: true })
    }

    fn decode_all(&self, rows: &[IndexedRow]) -> DecodedRows {
        let mut tables = TableCache::default();
        let decode =
            |IndexedRow { index, row }: &IndexedRow| Some((*index, self.decode(&mut tables, row)?));
        rows.iter().filter_map(decode).collect()
    }

    fn decode(&self, tables: &mut TableCache, row: &Row) -> Option<(Arc<Table>, Arc<Entry>)> {
        let Some(parts) = self.shared.layout.split(&row.key) else {
            self.shared.skipped_rows.foreign.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(key = &*row.key, "skipping a key with an unknown layout");
            return None;
        };
        match self.shared.decode(&parts, &row.value, row.revision) {
            Ok(entry) => Some((tables.get(&self.shared, &parts), entry)),
            Err(error) => {
                self.shared.skipped_rows.undecodable.fetch_add(1, Ordering::Relaxed);
                tracing::error!(key = &*row.key, revision = row.revision.0, %error, "skipping an unreadable stored object");
                let reason = match error {
                    Error::Codec(reason) => reason,
                    other => other.to_string(),
                };
                self.shared.unreadable.insert(&row.key, reason);
                None
            }
        }
    }
}

async fn join_chunk(chunk: JoinHandle<DecodedRows>) -> DecodedRows {
    chunk.await.unwrap_or_else(|e| std::panic::resume_unwind(e.into_panic()))
}

/// Splits a page with large rows into chunks that can be decoded in parallel.
fn split_into_chunks(rows: Vec<IndexedRow>) -> Vec<Vec<IndexedRow>> {
    let (mut chunks, mut n_bytes) = (vec![Vec::new()], 0);
    for indexed_row in rows {
        if n_bytes > DECODE_CHUNK_BYTES {
            chunks.push(Vec::new());
            n_bytes = 0;
        }
        n_bytes += indexed_row.row.value.len();
        chunks.last_mut().expect("there is at least one chunk").push(indexed_row);
    }
    chunks
}

/// Caches recently used tables, because consecutive keys usually belong to the same table.
#[derive(Default)]
struct TableCache(Vec<Arc<Table>>);

const TABLES_MAX: usize = 32;

impl TableCache {
    fn get(&mut self, shared: &Shared, parts: &KeyParts<'_>) -> Arc<Table> {
        let same = |id: &TableId| {
            *id.gr.group == *parts.group
                && *id.gr.resource == *parts.resource
                && id.segment == parts.segment
        };
        if let Some(cached) = self.0.iter().find(|table| same(table.id())) {
            return cached.clone();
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

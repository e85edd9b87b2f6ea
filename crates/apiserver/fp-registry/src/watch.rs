//! Implements watches. A watch reads from the informer's ring, and falls back to the store's log
//! while it is too far behind.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use fp_base::{ClusterScope, Revision};
use fp_informer::{Change, ChangeKind, Cursor, Entry, ObjectKey, Table, WATCH_BATCH_BYTES};
use fp_schema::ResourceInfo;

use crate::log::LogReader;
use crate::shared::Shared;
use crate::{Collection, Error, Freshness, Watch, WatchFrom, WatchItem, mixed};

pub(crate) struct StoreWatch {
    shared: Arc<Shared>,
    table: Arc<Table>,
    info: Arc<ResourceInfo>,
    scope: ClusterScope,
    namespace: Option<Box<str>>,
    mixed: bool,
    /// The initial objects that have not been returned yet. `None` once all have been returned.
    initial: Option<std::vec::IntoIter<InitialObject>>,
    source: ChangeSource,
    label_terms: Vec<Arc<str>>,
}

/// An object that existed when the watch started. The reference is weak, so that a slow client does
/// not pin it in memory. If the entry has been dropped, it is read from the store's history.
struct InitialObject {
    key: ObjectKey,
    entry: Weak<Entry>,
    /// A strong reference for mixed watches. Their objects come from several tables and cannot be
    /// looked up by key.
    pinned: Option<Arc<Entry>>,
}

enum ChangeSource {
    Ring(Cursor),
    Log(LogReader),
}

/// Starts a watch. Fails with `Compacted` if the start revision is no longer in the store's log.
pub(crate) async fn start(
    shared: &Arc<Shared>,
    collection: Collection<'_>,
    from: WatchFrom,
) -> Result<StoreWatch, Error> {
    let table = shared.table(collection.info);
    let (initial, source) = match from {
        // Mixed watches always use the log, because new definitions can add tables later.
        _ if collection.mixed => {
            let (initial, after) = match from {
                WatchFrom::After(revision) => (None, revision),
                WatchFrom::Start { fresh } => {
                    let (entries, at) = mixed::snapshot(shared, &collection, fresh).await?;
                    (Some(entries), at)
                }
            };
            (initial, ChangeSource::Log(LogReader::open(shared, &collection, after).await?))
        }
        WatchFrom::After(revision) => {
            match table.watch(collection.scope, collection.namespace, revision) {
                Ok(cursor) => (None, ChangeSource::Ring(cursor)),
                Err(_) => {
                    (None, ChangeSource::Log(LogReader::open(shared, &collection, revision).await?))
                }
            }
        }
        WatchFrom::Start { fresh } => {
            if fresh {
                shared.wait_until_fresh(Freshness::Newest).await?;
            }
            let (entries, cursor) =
                table.snapshot(collection.scope, collection.clusters, collection.namespace);
            (Some(entries), ChangeSource::Ring(cursor))
        }
    };
    let initial = initial.map(|entries| {
        let initial = entries.into_iter().map(|entry| InitialObject {
            key: entry.key.clone(),
            entry: Arc::downgrade(&entry),
            pinned: collection.mixed.then_some(entry),
        });
        initial.collect::<Vec<_>>()
    });
    Ok(StoreWatch {
        shared: shared.clone(),
        table,
        info: collection.info.clone(),
        scope: collection.scope.clone(),
        namespace: collection.namespace.map(Into::into),
        mixed: collection.mixed,
        initial: initial.map(Vec::into_iter),
        source,
        label_terms: Vec::new(),
    })
}

#[async_trait]
impl Watch for StoreWatch {
    async fn next(&mut self) -> Result<Vec<WatchItem>, Error> {
        if self.initial.is_some() {
            return self.next_initial_items().await;
        }
        loop {
            let changes = match &mut self.source {
                ChangeSource::Ring(cursor) => {
                    cursor.wake_only_for(&self.label_terms);
                    cursor.pending().await;
                    match cursor.take() {
                        Ok(changes) => changes,
                        Err(_) => {
                            let after = cursor.delivered();
                            self.source = ChangeSource::Log(
                                LogReader::open(&self.shared, &self.collection(), after).await?,
                            );
                            // Give the caller a chance to reserve memory before we read from the
                            // log.
                            return Ok(Vec::new());
                        }
                    }
                }
                ChangeSource::Log(log) => {
                    let namespace = self.namespace.as_deref();
                    if !self.mixed
                        && let Ok(cursor) = self.table.watch(&self.scope, namespace, log.delivered)
                    {
                        self.source = ChangeSource::Ring(cursor);
                        continue;
                    }
                    log.next(&self.shared).await?
                }
            };
            if !changes.is_empty() {
                return Ok(changes.into_iter().map(WatchItem::Change).collect());
            }
        }
    }

    fn wake_only_for(&mut self, label_terms: Vec<Arc<str>>) {
        self.label_terms = label_terms;
    }

    fn is_behind(&self) -> bool {
        !self.mixed && self.initial.is_none() && matches!(self.source, ChangeSource::Log(_))
    }

    fn delivered(&self) -> Revision {
        match &self.source {
            _ if self.initial.is_some() => Revision::ZERO,
            ChangeSource::Ring(cursor) => cursor.delivered(),
            ChangeSource::Log(log) => log.delivered,
        }
    }

    fn progress(&mut self) -> Revision {
        match &mut self.source {
            ChangeSource::Ring(cursor) if self.initial.is_none() => cursor.progress(),
            _ => self.delivered(),
        }
    }
}

impl StoreWatch {
    async fn next_initial_items(&mut self) -> Result<Vec<WatchItem>, Error> {
        let revision = match &self.source {
            ChangeSource::Ring(cursor) => cursor.delivered(),
            ChangeSource::Log(log) => log.delivered,
        };
        let initial = self.initial.as_ref().map(std::vec::IntoIter::as_slice).unwrap_or_default();
        let (mut items, mut n_read, mut bytes) = (Vec::new(), 0, 0);
        for object in initial {
            if bytes >= WATCH_BATCH_BYTES {
                break;
            }
            n_read += 1;
            let entry = match object.pinned.clone().or_else(|| object.entry.upgrade()) {
                Some(entry) => Some(entry),
                None => self.shared.get_at(&self.info, &object.key, revision).await?,
            };
            let Some(entry) = entry else { continue };
            bytes += entry.bytes();
            items.push(WatchItem::Change(Change { kind: ChangeKind::Added, entry, old: None }));
        }
        // Consume the objects only after the last await, so that cancellation does not lose them.
        let is_complete = n_read == initial.len();
        self.initial = self.initial.take().filter(|_| !is_complete);
        match &mut self.initial {
            Some(remaining) => drop(remaining.nth(n_read - 1)),
            None => items.push(WatchItem::Synced(self.delivered())),
        }
        Ok(items)
    }

    fn collection(&self) -> Collection<'_> {
        Collection {
            info: &self.info,
            scope: &self.scope,
            clusters: None,
            namespace: self.namespace.as_deref(),
            mixed: self.mixed,
        }
    }
}

//! A running watch: from the informer's ring, or from the store's log until the ring covers it.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use fp_base::{ClusterScope, Revision};
use fp_informer::{Change, ChangeKind, Cursor, Entry, ObjectKey, STEP_BYTES, Table};
use fp_schema::ResourceInfo;

use crate::log::Log;
use crate::shared::Shared;
use crate::{Error, Freshness, Place, Step, Watch, WatchFrom, mixed};

pub(crate) struct StoreWatch {
    shared: Arc<Shared>,
    table: Arc<Table>,
    info: Arc<ResourceInfo>,
    scope: ClusterScope,
    namespace: Option<Box<str>>,
    mixed: bool,
    /// What exists at the start and has not been returned; `None` when all has.
    initial: Option<std::vec::IntoIter<Initial>>,
    source: Source,
}

/// An object that exists at the start. The watch does not keep it in memory, because its client may
/// read slowly. If it changes meanwhile, its old state is read from the store's history.
struct Initial {
    key: ObjectKey,
    entry: Weak<Entry>,
    /// The objects of a mixed watch come from several tables, so a key does not identify them.
    kept: Option<Arc<Entry>>,
}

enum Source {
    Ring(Cursor),
    Log(Log),
}

/// Starts a watch. `Compacted`: the revision to start after is gone from the store's log.
pub(crate) async fn start(
    shared: &Arc<Shared>,
    place: Place<'_>,
    from: WatchFrom,
) -> Result<StoreWatch, Error> {
    let table = shared.table(place.info);
    let (initial, source) = match from {
        // The log alone tells of objects whose definition, and so whose table, comes later.
        _ if place.mixed => {
            let (initial, after) = match from {
                WatchFrom::After(revision) => (None, revision),
                WatchFrom::Start { fresh } => {
                    let (entries, at) = mixed::snapshot(shared, &place, fresh).await?;
                    (Some(entries), at)
                }
            };
            (initial, Source::Log(Log::open(shared, &place, after).await?))
        }
        WatchFrom::After(revision) => match table.watch(place.scope, place.namespace, revision) {
            Ok(cursor) => (None, Source::Ring(cursor)),
            Err(_) => (None, Source::Log(Log::open(shared, &place, revision).await?)),
        },
        WatchFrom::Start { fresh } => {
            if fresh {
                shared.fresh(Freshness::Newest).await?;
            }
            let (entries, cursor) = table.snapshot(place.scope, place.namespace);
            (Some(entries), Source::Ring(cursor))
        }
    };
    let initial = initial.map(|entries| {
        let initial = entries.into_iter().map(|entry| Initial {
            key: entry.key.clone(),
            entry: Arc::downgrade(&entry),
            kept: place.mixed.then_some(entry),
        });
        initial.collect::<Vec<_>>()
    });
    Ok(StoreWatch {
        shared: shared.clone(),
        table,
        info: place.info.clone(),
        scope: place.scope.clone(),
        namespace: place.namespace.map(Into::into),
        mixed: place.mixed,
        initial: initial.map(Vec::into_iter),
        source,
    })
}

#[async_trait]
impl Watch for StoreWatch {
    async fn next(&mut self) -> Result<Vec<Step>, Error> {
        if self.initial.is_some() {
            return self.initial_steps().await;
        }
        loop {
            let changes = match &mut self.source {
                Source::Ring(cursor) => {
                    cursor.pending().await;
                    match cursor.take() {
                        Ok(changes) => changes,
                        Err(_) => {
                            let after = cursor.delivered();
                            self.source =
                                Source::Log(Log::open(&self.shared, &self.place(), after).await?);
                            // The caller may want to reserve memory first.
                            return Ok(Vec::new());
                        }
                    }
                }
                Source::Log(log) => {
                    let namespace = self.namespace.as_deref();
                    if !self.mixed
                        && let Ok(cursor) = self.table.watch(&self.scope, namespace, log.delivered)
                    {
                        self.source = Source::Ring(cursor);
                        continue;
                    }
                    log.next(&self.shared).await?
                }
            };
            if !changes.is_empty() {
                return Ok(changes.into_iter().map(Step::Change).collect());
            }
        }
    }

    fn is_behind(&self) -> bool {
        !self.mixed && self.initial.is_none() && matches!(self.source, Source::Log(_))
    }

    fn delivered(&self) -> Revision {
        match &self.source {
            _ if self.initial.is_some() => Revision::ZERO,
            Source::Ring(cursor) => cursor.delivered(),
            Source::Log(log) => log.delivered,
        }
    }

    fn progress(&mut self) -> Revision {
        match &mut self.source {
            Source::Ring(cursor) if self.initial.is_none() => cursor.progress(),
            _ => self.delivered(),
        }
    }
}

impl StoreWatch {
    async fn initial_steps(&mut self) -> Result<Vec<Step>, Error> {
        let at = match &self.source {
            Source::Ring(cursor) => cursor.delivered(),
            Source::Log(log) => log.delivered,
        };
        let initial = self.initial.as_ref().map(std::vec::IntoIter::as_slice).unwrap_or_default();
        let (mut steps, mut n_read, mut bytes) = (Vec::new(), 0, 0);
        for object in initial {
            if bytes >= STEP_BYTES {
                break;
            }
            n_read += 1;
            let entry = match object.kept.clone().or_else(|| object.entry.upgrade()) {
                Some(entry) => Some(entry),
                None => self.shared.get_at(&self.info, &object.key, at).await?,
            };
            let Some(entry) = entry else { continue };
            bytes += entry.bytes();
            steps.push(Step::Change(Change { kind: ChangeKind::Added, entry, old: None }));
        }
        // Remove them only now: if the caller had stopped waiting, they would be lost.
        let is_complete = n_read == initial.len();
        self.initial = self.initial.take().filter(|_| !is_complete);
        match &mut self.initial {
            Some(left) => drop(left.nth(n_read - 1)),
            None => steps.push(Step::Synced(self.delivered())),
        }
        Ok(steps)
    }

    fn place(&self) -> Place<'_> {
        Place {
            info: &self.info,
            scope: &self.scope,
            namespace: self.namespace.as_deref(),
            mixed: self.mixed,
        }
    }
}

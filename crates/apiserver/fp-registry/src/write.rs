//! Guarded writes: one transaction each, whose compares carry back what stands in the way.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::{ClusterName, ClusterScope, Gr, Revision};
use fp_informer::{Entry, ObjectKey, Query, TableId};
use fp_keyspace::{Draft, Encoded, Parts};
use fp_object::Object;
use fp_schema::ResourceInfo;
use fp_store::{Compare, Key, Life, Op, Outcome, Row, Txn};
use futures_util::{TryStreamExt, stream};

use crate::convert::{codec_error, entry, store_error, tombstone};
use crate::shared::Shared;
use crate::{Error, Guard, ttl_secs};

/// Commits of one object that are under way at the same time.
const COMMITS_AT_ONCE: usize = 32;
/// How long a write that is done waits for memory.
const SETTLE: Duration = Duration::from_secs(3);
/// How many objects one call of [`purge`] removes. Shutdown waits for running calls.
const PURGED_MAX: usize = 2048;

/// Creates (`expected` is `None`) or updates an object.
pub(crate) async fn put(
    shared: &Shared,
    info: &ResourceInfo,
    key: &ObjectKey,
    expected: Option<Revision>,
    object: &Object,
    guards: &[Guard],
) -> Result<Arc<Entry>, Error> {
    let write = Write::new(shared, info, key, object)?;
    let compare = match expected {
        None => Compare::Absent(write.at.clone()),
        Some(revision) => Compare::At(write.at.clone(), revision),
    };
    let txn = Txn { compares: compares(shared, compare, guards)?, ops: vec![write.op()] };
    write.announce(shared);
    match shared.commit(txn).await {
        Ok(Outcome::Committed(revisions)) => {
            settle(shared, revisions[0]).await;
            Ok(write.done(shared, revisions[0]))
        }
        Ok(Outcome::Failed(rows)) => {
            shared.prepared.forget(&write.at, &write.value);
            Err(refused(shared, rows, expected, guards))
        }
        Err(error) => {
            // An unknown outcome may still come back as an event, whose value is then decoded.
            shared.prepared.forget(&write.at, &write.value);
            Err(store_error(error))
        }
    }
}

/// Removes an object.
pub(crate) async fn delete(
    shared: &Shared,
    info: &ResourceInfo,
    key: &ObjectKey,
    expected: Revision,
    guards: &[Guard],
) -> Result<Arc<Entry>, Error> {
    let at = shared.key(info, key)?;
    let last = match shared.table(info).get(key) {
        Some(entry) if entry.revision == expected => Some(entry),
        // Memory is behind or ahead; only the store knows the state that is deleted.
        _ => match shared.store.get(&at, Revision::ZERO).await.map_err(store_error)? {
            Some(row) if row.revision == expected => Some(shared.decode_row(&row)?),
            Some(row) => return Err(Error::Conflict(Some(shared.decode_row(&row)?))),
            None => return Err(Error::Conflict(None)),
        },
    };
    let compare = Compare::At(at.clone(), expected);
    let txn =
        Txn { compares: compares(shared, compare, guards)?, ops: vec![Op::Delete { key: at }] };
    match shared.commit(txn).await.map_err(store_error)? {
        Outcome::Committed(revisions) => {
            settle(shared, revisions[0]).await;
            tombstone(&last.expect("set above"), revisions[0])
        }
        Outcome::Failed(rows) => Err(refused(shared, rows, Some(expected), guards)),
    }
}

/// Removes an object that cannot be read.
pub(crate) async fn delete_unreadable(
    shared: &Shared,
    info: &ResourceInfo,
    key: &ObjectKey,
) -> Result<(), Error> {
    let at = shared.key(info, key)?;
    let row = shared.store.get(&at, Revision::ZERO).await.map_err(store_error)?;
    let row = row.ok_or(Error::NotFound)?;
    if let Ok(entry) = shared.decode_row(&row) {
        return Err(Error::Conflict(Some(entry)));
    }
    let compares = vec![Compare::At(at.clone(), row.revision)];
    let txn = Txn { compares, ops: vec![Op::Delete { key: at }] };
    match shared.commit(txn).await.map_err(store_error)? {
        Outcome::Committed(revisions) => {
            settle(shared, revisions[0]).await;
            Ok(())
        }
        Outcome::Failed(_) => Err(Error::Conflict(None)),
    }
}

/// See [`crate::Backend::purge`].
pub(crate) async fn purge(
    shared: &Shared,
    cluster: &ClusterName,
    kept: &Gr,
    guards: &[Guard],
) -> Result<usize, Error> {
    let mut left = shared.unreadable.all();
    left.retain(|key| {
        shared.layout.split(key).is_some_and(|parts| {
            let is_kept = *parts.group == *kept.group && *parts.resource == *kept.resource;
            parts.cluster == *cluster && !is_kept
        })
    });
    let scope = ClusterScope::One(cluster.clone());
    for table in shared.informer.tables() {
        let TableId { gr, segment } = table.id();
        if gr == kept {
            continue;
        }
        let all =
            Query { scope: &scope, namespace: None, start_after: None, limit: 0, filter: None };
        left.extend(table.list(all).entries.iter().map(|entry| {
            shared.layout.join(&Parts {
                group: &gr.group,
                resource: &gr.resource,
                segment: segment.clone(),
                cluster: cluster.clone(),
                namespace: &entry.key.namespace,
                name: &entry.key.name,
            })
        }));
    }
    let n_left = left.len();
    left.truncate(PURGED_MAX);
    let purge = |key| purge_one(shared, key, guards);
    stream::iter(left.into_iter().map(Ok)).try_for_each_concurrent(COMMITS_AT_ONCE, purge).await?;
    Ok(n_left)
}

/// Removes a key, unless somebody else has changed it meanwhile.
async fn purge_one(shared: &Shared, key: Key, guards: &[Guard]) -> Result<(), Error> {
    let row = shared.store.get(&key, Revision::ZERO).await.map_err(store_error)?;
    let Some(row) = row else { return Ok(()) };
    let compares = compares(shared, Compare::At(key.clone(), row.revision), guards)?;
    match shared.commit(Txn { compares, ops: vec![Op::Delete { key }] }).await {
        Ok(Outcome::Committed(revisions)) => {
            settle(shared, revisions[0]).await;
            Ok(())
        }
        Ok(Outcome::Failed(rows)) => match refused(shared, rows, Some(row.revision), guards) {
            Error::Guard => Err(Error::Guard),
            _ => Ok(()),
        },
        Err(error) => Err(store_error(error)),
    }
}

/// Waits until memory shows a write that is durable: whoever is told of a write finds it in every
/// index that follows the informer (paths, definitions, RBAC). A pump that is away delays the
/// answer, but does not take it back.
async fn settle(shared: &Shared, revision: Revision) {
    let _ = shared.informer.wait_for(revision, SETTLE).await;
}

/// An object on its way to the store.
struct Write {
    at: Key,
    key: ObjectKey,
    value: Bytes,
    draft: Arc<Draft>,
    table: Arc<fp_informer::Table>,
    life: Life,
}

impl Write {
    fn new(
        shared: &Shared,
        info: &ResourceInfo,
        key: &ObjectKey,
        object: &Object,
    ) -> Result<Self, Error> {
        let at = shared.key(info, key)?;
        let Encoded { value, draft } = shared.layout.encode(info, object).map_err(codec_error)?;
        let key = shared.strings.key(key.cluster.clone(), &key.namespace, &key.name);
        Ok(Self {
            at,
            key,
            value,
            draft: Arc::new(draft),
            table: shared.table(info),
            life: Life::secs(ttl_secs(info)),
        })
    }

    fn op(&self) -> Op {
        Op::Put { key: self.at.clone(), value: self.value.clone(), life: self.life }
    }

    fn announce(&self, shared: &Shared) {
        shared.prepared.put(
            self.at.clone(),
            self.key.clone(),
            self.value.clone(),
            self.draft.clone(),
        );
    }

    /// The entry at the revision of the commit: the pump's, if it was faster, else ours, which the
    /// pump will take.
    fn done(&self, shared: &Shared, revision: Revision) -> Arc<Entry> {
        if let Some(seen) = self.table.get(&self.key).filter(|seen| seen.revision == revision) {
            return seen;
        }
        let entry = entry(self.key.clone(), self.draft.at(&self.key.cluster, revision), revision);
        shared.prepared.made(&self.at, &entry, &self.value);
        entry
    }
}

/// The write's own compare first, then the guards'.
fn compares(shared: &Shared, own: Compare, guards: &[Guard]) -> Result<Vec<Compare>, Error> {
    let mut compares = vec![own];
    for guard in guards {
        compares.push(Compare::At(shared.key(&guard.info, &guard.key)?, guard.revision));
    }
    Ok(compares)
}

/// Why a transaction was refused, from the rows of its compares. A writer whose guard does not
/// hold may not learn more.
fn refused(
    shared: &Shared,
    rows: Vec<Option<Row>>,
    expected: Option<Revision>,
    guards: &[Guard],
) -> Error {
    let mut rows = rows.into_iter();
    let own = rows.next().flatten();
    if guards
        .iter()
        .zip(rows)
        .any(|(guard, row)| row.map(|row| row.revision) != Some(guard.revision))
    {
        return Error::Guard;
    }
    match (expected, own) {
        (None, _) => Error::Exists,
        (Some(_), None) => Error::Conflict(None),
        (Some(_), Some(row)) => match shared.decode_row(&row) {
            Ok(entry) => Error::Conflict(Some(entry)),
            Err(error) => error,
        },
    }
}

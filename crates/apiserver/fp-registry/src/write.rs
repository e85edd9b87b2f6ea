//! Guarded writes. Each write is a single transaction, which returns the conflicting rows if a
//! precondition fails.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fp_base::{ClusterName, ClusterScope, Gr, Revision};
use fp_informer::{Entry, ObjectKey, Query, TableId};
use fp_keyspace::{DraftBody, EncodedObject, KeyParts};
use fp_object::Object;
use fp_schema::ResourceInfo;
use fp_store::{Compare, Key, Lifetime, Op, Outcome, Row, Txn};
use futures_util::{TryStreamExt, stream};

use crate::convert::{codec_error, new_entry, store_error, tombstone};
use crate::shared::Shared;
use crate::{Error, Guard, ttl_secs};

/// The number of deletes that [`purge`] runs concurrently.
const PURGE_CONCURRENCY: usize = 32;
/// How long a committed write waits for the informer to catch up.
const INFORMER_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of objects deleted per call to [`purge`]. It is limited because shutdown
/// waits for running calls.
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
    let write = PendingPut::new(shared, info, key, object)?;
    let compare = match expected {
        None => Compare::Absent(write.store_key.clone()),
        Some(revision) => Compare::At(write.store_key.clone(), revision),
    };
    let txn = Txn { compares: build_compares(shared, compare, guards)?, ops: vec![write.op()] };
    write.register(shared);
    match shared.commit(txn).await {
        Ok(Outcome::Committed(revisions)) => {
            wait_for_informer(shared, revisions[0]).await;
            Ok(write.committed_entry(shared, revisions[0]))
        }
        Ok(Outcome::Failed(rows)) => {
            shared.prepared.remove(&write.store_key, &write.value);
            Err(precondition_error(shared, rows, expected, guards))
        }
        Err(error) => {
            // If the write succeeded after all, the pump will decode the value itself.
            shared.prepared.remove(&write.store_key, &write.value);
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
    let store_key = shared.key(info, key)?;
    let last = match shared.table(info).get(key) {
        Some(entry) if entry.revision == expected => Some(entry),
        // The informer has a different revision, so read the object from the store.
        _ => match shared.store.get(&store_key, Revision::ZERO).await.map_err(store_error)? {
            Some(row) if row.revision == expected => Some(shared.decode_row(&row)?),
            Some(row) => return Err(Error::Conflict(Some(shared.decode_row(&row)?))),
            None => return Err(Error::Conflict(None)),
        },
    };
    let compare = Compare::At(store_key.clone(), expected);
    let txn = Txn {
        compares: build_compares(shared, compare, guards)?,
        ops: vec![Op::Delete { key: store_key }],
    };
    match shared.commit(txn).await.map_err(store_error)? {
        Outcome::Committed(revisions) => {
            wait_for_informer(shared, revisions[0]).await;
            tombstone(&last.expect("set above"), revisions[0])
        }
        Outcome::Failed(rows) => Err(precondition_error(shared, rows, Some(expected), guards)),
    }
}

/// Removes an object that cannot be read.
pub(crate) async fn delete_unreadable(
    shared: &Shared,
    info: &ResourceInfo,
    key: &ObjectKey,
) -> Result<(), Error> {
    let store_key = shared.key(info, key)?;
    let row = shared.store.get(&store_key, Revision::ZERO).await.map_err(store_error)?;
    let row = row.ok_or(Error::NotFound)?;
    if let Ok(entry) = shared.decode_row(&row) {
        return Err(Error::Conflict(Some(entry)));
    }
    let compares = vec![Compare::At(store_key.clone(), row.revision)];
    let txn = Txn { compares, ops: vec![Op::Delete { key: store_key }] };
    match shared.commit(txn).await.map_err(store_error)? {
        Outcome::Committed(revisions) => {
            wait_for_informer(shared, revisions[0]).await;
            Ok(())
        }
        Outcome::Failed(_) => Err(Error::Conflict(None)),
    }
}

/// See [`crate::Backend::purge`].
pub(crate) async fn purge(
    shared: &Shared,
    cluster: &ClusterName,
    except: &Gr,
    guards: &[Guard],
) -> Result<usize, Error> {
    let mut remaining = shared.unreadable.all();
    remaining.retain(|key| {
        shared.layout.split(key).is_some_and(|parts| {
            let is_excepted = *parts.group == *except.group && *parts.resource == *except.resource;
            parts.cluster == *cluster && !is_excepted
        })
    });
    let scope = ClusterScope::One(cluster.clone());
    for table in shared.informer.tables() {
        let TableId { gr, segment } = table.id();
        if gr == except {
            continue;
        }
        let all = Query::new(&scope, None);
        remaining.extend(table.list(all).entries.iter().map(|entry| {
            shared.layout.join(&KeyParts {
                group: &gr.group,
                resource: &gr.resource,
                segment: segment.clone(),
                cluster: cluster.clone(),
                namespace: &entry.key.namespace,
                name: &entry.key.name,
            })
        }));
    }
    let n_found = remaining.len();
    remaining.truncate(PURGED_MAX);
    let purge = |key| purge_one(shared, key, guards);
    stream::iter(remaining.into_iter().map(Ok))
        .try_for_each_concurrent(PURGE_CONCURRENCY, purge)
        .await?;
    Ok(n_found)
}

/// Deletes a key unless it is modified concurrently.
async fn purge_one(shared: &Shared, key: Key, guards: &[Guard]) -> Result<(), Error> {
    let row = shared.store.get(&key, Revision::ZERO).await.map_err(store_error)?;
    let Some(row) = row else { return Ok(()) };
    let compares = build_compares(shared, Compare::At(key.clone(), row.revision), guards)?;
    match shared.commit(Txn { compares, ops: vec![Op::Delete { key }] }).await {
        Ok(Outcome::Committed(revisions)) => {
            wait_for_informer(shared, revisions[0]).await;
            Ok(())
        }
        Ok(Outcome::Failed(rows)) => {
            match precondition_error(shared, rows, Some(row.revision), guards) {
                Error::Guard => Err(Error::Guard),
                _ => Ok(()),
            }
        }
        Err(error) => Err(store_error(error)),
    }
}

/// Waits until the informer has applied a committed write, so that the client finds it in all
/// derived indexes (paths, definitions, RBAC). A stalled pump delays the response but does not fail
/// the write.
async fn wait_for_informer(shared: &Shared, revision: Revision) {
    let _ = shared.informer.wait_for(revision, INFORMER_TIMEOUT).await;
}

/// An encoded object that is ready to be committed.
struct PendingPut {
    store_key: Key,
    key: ObjectKey,
    value: Bytes,
    draft: Arc<DraftBody>,
    table: Arc<fp_informer::Table>,
    life: Lifetime,
}

impl PendingPut {
    fn new(
        shared: &Shared,
        info: &ResourceInfo,
        key: &ObjectKey,
        object: &Object,
    ) -> Result<Self, Error> {
        let store_key = shared.key(info, key)?;
        let EncodedObject { value, draft } =
            shared.layout.encode(info, object).map_err(codec_error)?;
        let key = shared.interner.key(key.cluster.clone(), &key.namespace, &key.name);
        Ok(Self {
            store_key,
            key,
            value,
            draft: Arc::new(draft),
            table: shared.table(info),
            life: Lifetime::secs(ttl_secs(info)),
        })
    }

    fn op(&self) -> Op {
        Op::Put { key: self.store_key.clone(), value: self.value.clone(), lifetime: self.life }
    }

    fn register(&self, shared: &Shared) {
        shared.prepared.put(
            self.store_key.clone(),
            self.key.clone(),
            self.value.clone(),
            self.draft.clone(),
        );
    }

    /// Returns the entry at the committed revision. Reuses the pump's entry if it exists, and
    /// otherwise builds one for the pump to reuse.
    fn committed_entry(&self, shared: &Shared, revision: Revision) -> Arc<Entry> {
        if let Some(cached) = self.table.get(&self.key).filter(|cached| cached.revision == revision)
        {
            return cached;
        }
        let entry = new_entry(
            self.key.clone(),
            self.draft.to_served(&self.key.cluster, revision),
            revision,
        );
        shared.prepared.set_entry(&self.store_key, &entry, &self.value);
        entry
    }
}

/// Returns the write's own comparison, followed by one for each guard.
fn build_compares(shared: &Shared, own: Compare, guards: &[Guard]) -> Result<Vec<Compare>, Error> {
    let mut compares = vec![own];
    for guard in guards {
        compares.push(Compare::At(shared.key(&guard.info, &guard.key)?, guard.revision));
    }
    Ok(compares)
}

/// Determines from the compared rows why a transaction failed. A failed guard takes precedence over
/// a conflict.
fn precondition_error(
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

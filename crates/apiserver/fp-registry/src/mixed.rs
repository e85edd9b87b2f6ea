//! Mixed reads, which cover all definitions of a resource.
//!
//! CRDs and each export identity have separate tables, and a metadata read across all clusters
//! merges them (`getForWildcardPartialMetadata` in kcp's `pkg/server/apiextensions.go`).

use std::sync::Arc;

use fp_base::Revision;
use fp_informer::{Entry, ObjectKey};

use crate::list::{list_history, new_page};
use crate::shared::Shared;
use crate::{Collection, Error, Freshness, ListQuery, Page};

/// Returns a page in key order. Entries with equal keys stay on the same page, because a continue
/// token can only identify a key.
pub(crate) async fn list(
    shared: &Shared,
    collection: &Collection<'_>,
    query: &ListQuery<'_>,
) -> Result<Page, Error> {
    let (mut entries, revision) = match query.freshness {
        Freshness::Exact(at) => (list_from_history(shared, collection, query, at).await?, at),
        freshness => {
            shared.wait_until_fresh(freshness).await?;
            list_from_informer(shared, collection, query.start_after)
        }
    };
    if let Some(filter) = query.filter {
        entries.retain(|entry| filter(entry));
    }
    let n_remaining = truncate_page(&mut entries, query.limit);
    let remaining = query.filter.is_none().then_some(n_remaining);
    Ok(new_page(entries, revision, n_remaining > 0, remaining))
}

/// Returns all entries in the collection and the revision of the snapshot.
pub(crate) async fn snapshot(
    shared: &Shared,
    collection: &Collection<'_>,
    fresh: bool,
) -> Result<(Vec<Arc<Entry>>, Revision), Error> {
    if fresh {
        shared.wait_until_fresh(Freshness::Newest).await?;
    }
    Ok(list_from_informer(shared, collection, None))
}

fn list_from_informer(
    shared: &Shared,
    collection: &Collection<'_>,
    start_after: Option<&ObjectKey>,
) -> (Vec<Arc<Entry>>, Revision) {
    let gr = fp_keyspace::stored_gr(collection.info);
    shared.informer.list_all(gr, collection.namespace, start_after)
}

/// Lists at a past revision. The store sorts by definition first, so every page has to read and
/// sort the whole collection.
async fn list_from_history(
    shared: &Shared,
    collection: &Collection<'_>,
    query: &ListQuery<'_>,
    at: Revision,
) -> Result<Vec<Arc<Entry>>, Error> {
    shared.wait_for_revision(at).await?;
    let all = ListQuery { freshness: query.freshness, start_after: None, limit: 0, filter: None };
    let mut entries = list_history(shared, collection, &all, at).await?.entries;
    entries.retain(|entry| query.start_after.is_none_or(|after| entry.key > *after));
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(entries)
}

/// Truncates to `limit` entries (0 means unlimited), plus any that share the last entry's key.
/// Returns the number of entries removed.
fn truncate_page(entries: &mut Vec<Arc<Entry>>, limit: usize) -> u64 {
    if limit == 0 || entries.len() <= limit {
        return 0;
    }
    let last = entries[limit - 1].key.clone();
    let keep = limit + entries[limit..].iter().take_while(|e| e.key == last).count();
    let n_removed = entries.len() - keep;
    entries.truncate(keep);
    n_removed as u64
}

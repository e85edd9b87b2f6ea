//! Reads one page of a list from the informer or, for an old revision, from the store.

use std::sync::Arc;

use fp_base::{ClusterScope, Revision};
use fp_informer::{Entry, Query, Table};
use fp_store::Row;

use crate::convert::store_error;
use crate::metrics::observe;
use crate::shared::Shared;
use crate::{Collection, Error, ListQuery, Page};

/// The number of rows read from history per query. A row can be as large as 1.5 MiB.
const HISTORY_PAGE_ROWS: usize = 50;
/// In a paginated list from history, a page ends once it holds this much JSON of superseded
/// objects.
const HISTORY_PAGE_BYTES: usize = 16 << 20;
/// The maximum JSON size of superseded objects in an unpaginated list. An object is superseded if
/// it has changed since the list's revision.
const SUPERSEDED_BYTES_MAX: usize = 64 << 20;

pub(crate) fn informer_query<'a>(collection: &Collection<'a>, query: &ListQuery<'a>) -> Query<'a> {
    Query {
        scope: collection.scope,
        clusters: collection.clusters,
        namespace: collection.namespace,
        start_after: query.start_after,
        limit: query.limit,
        filter: query.filter,
    }
}

pub(crate) fn new_page(
    entries: Vec<Arc<Entry>>,
    revision: Revision,
    more: bool,
    remaining: Option<u64>,
) -> Page {
    Page { entries, revision, more, remaining, unreadable: Vec::new() }
}

/// Serves a list at a past revision from the informer. Returns `None` if the table has changed
/// since then.
pub(crate) fn list_unchanged(
    table: &Table,
    collection: &Collection<'_>,
    query: &ListQuery<'_>,
    at: Revision,
) -> Option<Page> {
    let listed = table.list(informer_query(collection, query));
    (listed.last_changed <= at).then(|| new_page(listed.entries, at, listed.more, listed.remaining))
}

/// Lists a collection at a past revision from the store's history.
pub(crate) async fn list_history(
    shared: &Shared,
    collection: &Collection<'_>,
    query: &ListQuery<'_>,
    at: Revision,
) -> Result<Page, Error> {
    let mut scopes = informer_query(collection, query).scopes().into_iter().peekable();
    let mut start_after = match query.start_after {
        Some(key) => Some(shared.key(collection.info, key)?),
        None => None,
    };
    // Across all clusters, the prefix does not restrict the namespace.
    let namespace = collection.namespace.filter(|_| *collection.scope == ClusterScope::All);
    let is_match = |entry: &Entry| {
        namespace.is_none_or(|ns| *entry.key.namespace == *ns)
            && query.filter.is_none_or(|f| f(entry))
    };
    // Reuse the informer's entries for objects that have not changed.
    let tables = match collection.mixed {
        true => shared.informer.tables_of(fp_keyspace::stored_gr(collection.info)),
        false => vec![shared.table(collection.info)],
    };
    let unchanged = |row: &Row| {
        let key = shared.object_key(&shared.layout.split(&row.key)?);
        tables.iter().filter_map(|table| table.get(&key)).find(|e| e.revision == row.revision)
    };
    let (mut entries, mut n_bytes) = (Vec::new(), 0);
    while let Some(scope) = scopes.peek() {
        let prefix = shared.prefix(&Collection { scope, ..collection.clone() })?;
        let page_query = fp_store::ListQuery {
            prefix: &prefix,
            start_after: start_after.as_deref().filter(|key| key[..] >= prefix[..]),
            limit: HISTORY_PAGE_ROWS,
            at,
        };
        let rows = observe("list", shared.store.list(page_query)).await.map_err(store_error)?;
        for row in &rows.rows {
            let cached = unchanged(row);
            let is_superseded = cached.is_none();
            let entry = match cached.map_or_else(|| shared.decode_row(row), Ok) {
                Ok(entry) => entry,
                // Skip the object, as lists from the informer do.
                Err(Error::Unreadable { .. }) => continue,
                Err(error) => return Err(error),
            };
            if !is_match(&entry) {
                continue;
            }
            let is_full = entries.len() == query.limit || n_bytes >= HISTORY_PAGE_BYTES;
            if query.limit != 0 && is_full {
                return Ok(new_page(entries, at, true, None));
            }
            if is_superseded {
                n_bytes += entry.json.len();
            }
            if n_bytes > SUPERSEDED_BYTES_MAX {
                // A 410 makes clients relist at the latest revision.
                return Err(Error::Compacted { requested: at, oldest: shared.informer.revision() });
            }
            entries.push(entry);
        }
        match rows.rows.last() {
            Some(last) if rows.more => start_after = Some(last.key.clone()),
            _ => drop(scopes.next()),
        }
    }
    Ok(new_page(entries, at, false, Some(0)))
}

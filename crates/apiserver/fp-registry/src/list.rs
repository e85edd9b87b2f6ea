//! Reads one page of a list from the informer or, for an old revision, from the store.

use std::sync::Arc;

use fp_base::{ClusterScope, Revision};
use fp_informer::{Entry, Query, Table};
use fp_store::{Row, Store};

use crate::convert::store_error;
use crate::metrics::observe;
use crate::shared::Shared;
use crate::{Error, ListQuery, Page, Place};

/// Rows that are read from history at a time. Each may have 1.5 MiB.
const HISTORY_PAGE_ROWS: usize = 50;
/// A page from history ends when it has so much superseded JSON, if the caller set a limit.
const HISTORY_PAGE_BYTES: usize = 16 << 20;
/// How much JSON a list without a limit may hold of objects that have changed since its revision.
const SUPERSEDED_BYTES_MAX: usize = 64 << 20;

pub(crate) fn memory_query<'a>(place: &Place<'a>, query: &ListQuery<'a>) -> Query<'a> {
    Query {
        scope: place.scope,
        namespace: place.namespace,
        start_after: query.start_after,
        limit: query.limit,
        filter: query.filter,
    }
}

pub(crate) fn page(
    entries: Vec<Arc<Entry>>,
    revision: Revision,
    more: bool,
    remaining: Option<u64>,
) -> Page {
    Page { entries, revision, more, remaining, unreadable: Vec::new() }
}

/// A list at a past revision since which the table has not changed: memory has it.
pub(crate) fn list_unchanged(
    table: &Table,
    place: &Place<'_>,
    query: &ListQuery<'_>,
    at: Revision,
) -> Option<Page> {
    let listed = table.list(memory_query(place, query));
    (listed.changed <= at).then(|| page(listed.entries, at, listed.more, listed.remaining))
}

/// A list at a past revision, from the store's history.
pub(crate) async fn list_history(
    shared: &Shared,
    place: &Place<'_>,
    query: &ListQuery<'_>,
    at: Revision,
) -> Result<Page, Error> {
    let prefix = shared.prefix(place)?;
    let mut start_after = match query.start_after {
        Some(key) => Some(shared.key(place.info, key)?),
        None => None,
    };
    // A namespace over all clusters is no prefix.
    let namespace = place.namespace.filter(|_| *place.scope == ClusterScope::All);
    let wanted = |entry: &Entry| {
        namespace.is_none_or(|ns| *entry.key.namespace == *ns)
            && query.filter.is_none_or(|f| f(entry))
    };
    // Objects that have not changed are shared with memory.
    let tables = match place.mixed {
        true => shared.informer.tables_of(fp_keyspace::stored_gr(place.info)),
        false => vec![shared.table(place.info)],
    };
    let unchanged = |row: &Row| {
        let key = shared.object_key(&shared.layout.split(&row.key)?);
        tables.iter().filter_map(|table| table.get(&key)).find(|e| e.revision == row.revision)
    };
    let (mut entries, mut n_bytes) = (Vec::new(), 0);
    loop {
        let page_query = fp_store::ListQuery {
            prefix: &prefix,
            start_after: start_after.as_deref(),
            limit: HISTORY_PAGE_ROWS,
            at,
        };
        let rows = observe("list", shared.store.list(page_query)).await.map_err(store_error)?;
        for row in &rows.rows {
            let known = unchanged(row);
            let is_superseded = known.is_none();
            let entry = match known.map_or_else(|| shared.decode_row(row), Ok) {
                Ok(entry) => entry,
                // As in memory: the rest of the page is served.
                Err(Error::Unreadable { .. }) => continue,
                Err(error) => return Err(error),
            };
            if !wanted(&entry) {
                continue;
            }
            let is_full = entries.len() == query.limit || n_bytes >= HISTORY_PAGE_BYTES;
            if query.limit != 0 && is_full {
                return Ok(page(entries, at, true, None));
            }
            if is_superseded {
                n_bytes += entry.json.len();
            }
            if n_bytes > SUPERSEDED_BYTES_MAX {
                // After a 410, clients list the newest state.
                return Err(Error::Compacted { asked: at, oldest: shared.informer.revision() });
            }
            entries.push(entry);
        }
        match rows.rows.last() {
            Some(last) if rows.more => start_after = Some(last.key.clone()),
            _ => return Ok(page(entries, at, false, Some(0))),
        }
    }
}

//! A transaction's view of the store: a snapshot at one revision, overlaid with the transaction's
//! own writes.
//!
//! Invariant: every read is recorded in the read set. A commit guarded by the read set therefore
//! makes the whole transaction atomic.

use std::collections::BTreeMap;

use fp_base::Revision;
use fp_store::{Compare, Error, Key, LeaseId, ListQuery, Row, Store};

use crate::bounds::Bounds;

/// The page size when scanning for the end of a range.
const PAGE_ROWS: usize = 500;

pub struct TxnView<'a> {
    store: &'a dyn Store,
    pub at: Revision,
    /// The transaction's writes so far. `None` is a delete.
    written: BTreeMap<Key, Option<Row>>,
    keys: BTreeMap<Key, Option<Revision>>,
    ranges: Vec<(String, Option<String>)>,
}

/// Rows in key order, and the total number of keys in the range.
pub struct RangeRows {
    pub rows: Vec<Row>,
    pub n_keys: u64,
}

impl<'a> TxnView<'a> {
    pub fn new(store: &'a dyn Store, at: Revision) -> Self {
        let (written, keys) = (BTreeMap::new(), BTreeMap::new());
        Self { store, at, written, keys, ranges: Vec::new() }
    }

    /// Returns a view of the same store at another revision, without the pending writes.
    pub fn at_revision(&self, at: Revision) -> TxnView<'a> {
        TxnView::new(self.store, at)
    }

    /// Fails if the revision is compacted. Reads of empty ranges need this check too, because
    /// clients use them to find the compact revision.
    pub async fn check_not_compacted(&self) -> Result<(), Error> {
        let oldest = self.store.compacted().await?;
        match self.at < oldest {
            true => Err(Error::Compacted { requested: self.at, oldest }),
            false => Ok(()),
        }
    }

    /// Returns whether the view precedes the first write. Such reads must not reach the store,
    /// which treats zero as the newest revision.
    fn is_before_first_write(&self) -> bool {
        self.at == Revision::ZERO
    }

    pub fn write(&mut self, key: Key, row: Option<Row>) {
        self.written.insert(key, row);
    }

    pub async fn get(&mut self, key: &Key) -> Result<Option<Row>, Error> {
        if let Some(written) = self.written.get(key) {
            return Ok(written.clone());
        }
        let row =
            if self.is_before_first_write() { None } else { self.store.get(key, self.at).await? };
        self.keys.insert(key.clone(), row.as_ref().map(|row| row.revision));
        Ok(row)
    }

    pub async fn has_lease(&self, id: LeaseId) -> Result<bool, Error> {
        Ok(self.store.lease(id).await?.is_some())
    }

    /// Returns the first `limit` rows within `bounds`, or all of them if `limit` is 0.
    pub async fn find(&mut self, bounds: &Bounds, limit: usize) -> Result<RangeRows, Error> {
        let (from, end) = match bounds {
            Bounds::Key(None) => return Ok(RangeRows { rows: Vec::new(), n_keys: 0 }),
            Bounds::Key(Some(key)) => {
                let rows: Vec<_> = self.get(key).await?.into_iter().collect();
                return Ok(RangeRows { n_keys: rows.len() as u64, rows });
            }
            Bounds::Range(from, end) => (from, end.as_deref()),
        };
        if bounds.is_empty() {
            return Ok(RangeRows { rows: Vec::new(), n_keys: 0 });
        }
        self.ranges.push((from.clone(), end.map(str::to_owned)));
        let touched = self.written.keys().any(|key| bounds.contains(key));
        let limit = if touched { 0 } else { limit };
        let mut rows = self.list(bounds, from, limit).await?;
        if touched {
            let written = self.written.iter().filter(|(key, _)| bounds.contains(key));
            let mut merged: BTreeMap<Key, Row> =
                rows.into_iter().map(|row| (row.key.clone(), row)).collect();
            for (key, row) in written {
                match row {
                    Some(row) => drop(merged.insert(key.clone(), row.clone())),
                    None => drop(merged.remove(key)),
                }
            }
            rows = merged.into_values().collect();
        }
        let n_keys = match limit {
            _ if limit == 0 || rows.len() < limit => rows.len() as u64,
            _ if self.is_before_first_write() => 0,
            _ => self.store.count_range(from, end, self.at).await?,
        };
        Ok(RangeRows { rows, n_keys })
    }

    /// Counts the keys within `bounds`.
    pub async fn count(&mut self, bounds: &Bounds) -> Result<u64, Error> {
        match bounds {
            Bounds::Range(from, end)
                if self.written.is_empty() && !self.is_before_first_write() =>
            {
                self.ranges.push((from.clone(), end.clone()));
                self.store.count_range(from, end.as_deref(), self.at).await
            }
            _ => self.find(bounds, 0).await.map(|found| found.n_keys),
        }
    }

    async fn list(&self, bounds: &Bounds, from: &str, limit: usize) -> Result<Vec<Row>, Error> {
        let prefix = bounds.prefix();
        let mut rows = Vec::new();
        if self.is_before_first_write() {
            return Ok(rows);
        }
        let mut after: Option<Key> = match from.strip_suffix('\0') {
            Some(key) => Some(key.into()),
            None if from == prefix => None,
            None => {
                // `start_after` is exclusive and `from` has no immediate predecessor, so fetch
                // `from` separately.
                rows.extend(self.store.get(from, self.at).await?);
                Some(from.into())
            }
        };
        // If the range ends exactly where the prefix ends, a single list is enough.
        let exact = *bounds == Bounds::Range(from.to_owned(), fp_store::prefix_end(prefix));
        let page_rows = if exact { 0 } else { PAGE_ROWS };
        while limit == 0 || rows.len() < limit {
            let left = limit.saturating_sub(rows.len());
            let n = if page_rows == 0 || (left > 0 && left < page_rows) { left } else { page_rows };
            let query = ListQuery { prefix, start_after: after.as_deref(), limit: n, at: self.at };
            let page = self.store.list(query).await?;
            let n_page = page.rows.len();
            after = page.rows.last().map(|row| row.key.clone());
            let before = rows.len();
            rows.extend(page.rows.into_iter().take_while(|row| bounds.contains(&row.key)));
            if !page.more || rows.len() - before < n_page {
                break;
            }
        }
        Ok(rows)
    }

    /// Converts the read set into guards for the commit.
    pub fn into_guards(self) -> Vec<Compare> {
        let since = self.at;
        let keys = self.keys.into_iter().map(|(key, at)| match at {
            Some(at) => Compare::At(key, at),
            None => Compare::Absent(key),
        });
        let ranges = self.ranges.into_iter().map(|(from, end)| Compare::Unchanged {
            from: from.into(),
            end: end.map(Into::into),
            since,
        });
        keys.chain(ranges).collect()
    }
}

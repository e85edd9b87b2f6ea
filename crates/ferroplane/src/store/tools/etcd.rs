//! A consistent view of etcd at one revision, while other clients keep writing.

use std::sync::Arc;

use anyhow::{Context, Result};
use fp_base::Revision;
use fp_store::{ListQuery, Row, Store};
use fp_store_etcd::{COMPACTION_KEYS, EtcdStore, Servers};
use fp_store_sql::{Tally, Usage};

/// The number of rows per page.
const PAGE_ROWS: usize = 500;

/// A view at a fixed revision. It holds no locks, so reads fail if that revision is compacted.
pub struct EtcdSnapshot {
    store: Arc<EtcdStore>,
    pub head: Revision,
    pub compacted: Revision,
}

impl EtcdSnapshot {
    pub async fn open(servers: Servers) -> Result<Self> {
        let store = EtcdStore::open(servers, None).await?;
        let head = store.head().await?;
        let compacted = store.compacted().await?;
        Ok(Self { store, head, compacted })
    }

    pub async fn current_head(&self) -> Result<Revision> {
        Ok(self.store.head().await?)
    }

    pub async fn count(&self, prefix: &str) -> Result<u64> {
        let mut n = self.store.count(prefix, self.head).await?;
        for key in COMPACTION_KEYS.iter().filter(|key| key.starts_with(prefix)) {
            n -= u64::from(self.store.get(key, self.head).await?.is_some());
        }
        Ok(n)
    }

    pub async fn page(&self, prefix: &str, after: &str) -> Result<Vec<Row>> {
        let mut after = after.to_owned();
        loop {
            let start_after = (!after.is_empty()).then_some(&*after);
            let query = ListQuery { prefix, start_after, limit: PAGE_ROWS, at: self.head };
            let page = self.store.list(query).await.context("cannot read from etcd")?;
            let Some(last) = page.rows.last() else { return Ok(Vec::new()) };
            after = last.key.to_string();
            let is_data = |row: &Row| !COMPACTION_KEYS.contains(&&*row.key);
            let rows: Vec<_> = page.rows.into_iter().filter(is_data).collect();
            if !rows.is_empty() {
                return Ok(rows);
            }
        }
    }

    /// Computes usage statistics. etcd does not report how many versions it keeps, so each key
    /// counts as one row.
    pub async fn usage(&self, prefix_depth: usize) -> Result<Usage> {
        let mut tally = Tally::new(prefix_depth);
        let (mut after, mut n_rows) = (String::new(), 0);
        loop {
            let page = self.page("", &after).await?;
            let Some(last) = page.last() else { break };
            after = last.key.to_string();
            n_rows += page.len() as u64;
            page.iter().for_each(|row| tally.add(&row.key, row.value.len() as u64));
        }
        let database = self.store.size_bytes().await?;
        Ok(tally.into_usage(n_rows, database.map(|n| ("database", n)).into_iter().collect()))
    }
}

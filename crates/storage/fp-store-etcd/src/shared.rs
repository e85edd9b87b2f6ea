//! The state and the reads that an etcd store shares with its watchers and its compactor.

use fp_base::Revision;
use fp_etcd::proto::{RangeRequest, RangeResponse, ResponseHeader};
use fp_store::{Error, ListQuery, Page, Row, Store, check_key, check_prefix, prefix_end};
use parking_lot::Mutex;
use tokio::sync::watch as channel;

use crate::client::{Client, RANGE};
use crate::fault::Fault;
use crate::heads::Heads;
use crate::lease::Leases;
use crate::rows;

/// Rows that are asked for at a time: an answer is one message.
const PAGE_ROWS: usize = 1000;

/// What watches and compaction share with the store.
pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) cluster_id: u64,
    /// See [`Limits`].
    pub(crate) txn_takes_one_revision: bool,
    pub(crate) leases: Leases,
    pub(crate) heads: Heads,
    /// The newest revision that this process has learnt of.
    pub(crate) newest: channel::Sender<Revision>,
    pub(crate) closing: channel::Sender<bool>,
    /// The compact revision is this or later.
    pub(crate) compacted: Mutex<Revision>,
}

impl Shared {
    pub(crate) fn open(&self) -> Result<(), Error> {
        if *self.closing.borrow() { Err(Error::closed()) } else { Ok(()) }
    }

    pub(crate) fn newest(&self) -> Revision {
        *self.newest.borrow()
    }

    pub(crate) fn note(&self, revision: Revision) {
        self.newest.send_if_modified(|newest| {
            let is_newer = revision > *newest;
            *newest = revision.max(*newest);
            is_newer
        });
    }

    /// Looks at the header of an answer: its revision, if it is our cluster's.
    pub(crate) fn seen(&self, header: Option<ResponseHeader>) -> Result<Revision, Fault> {
        let header = header.unwrap_or_default();
        if header.cluster_id != self.cluster_id {
            let (found, known) = (header.cluster_id, self.cluster_id);
            let what = format!("another cluster answers ({found:x} instead of {known:x})");
            return Err(Fault::Lost(what));
        }
        let revision = Revision(header.revision);
        self.note(revision);
        Ok(revision)
    }

    /// The revisions of `n` writes of one transaction, of which the last has `last`.
    pub(crate) fn revisions(&self, n: usize, last: Revision) -> Vec<Revision> {
        match self.txn_takes_one_revision {
            true => vec![last; n],
            false => (0..n as i64).rev().map(|before| Revision(last.0 - before)).collect(),
        }
    }

    pub(crate) async fn head(&self) -> Result<Revision, Error> {
        self.open()?;
        let read = async {
            let known = self.newest();
            let request = rows::nothing(Revision::ZERO);
            let answer: RangeResponse = self.client.read(RANGE, &request).await?;
            let head = self.seen(answer.header)?;
            if head < known {
                let what = format!(
                    "its newest revision is {head} and was {known}: it was restored from an older state"
                );
                return Err(Fault::Lost(what));
            }
            Ok(head)
        };
        self.heads.newest(read).await.map_err(Fault::of_read)
    }

    /// The error of a read at `at`.
    async fn unread(&self, at: Revision, fault: Fault) -> Error {
        let told = match &fault {
            fault if fault.is_compacted() => {
                let oldest = self.compacted().await;
                oldest.map(|oldest| Error::Compacted { asked: at, oldest })
            }
            fault if fault.is_future() => {
                let newest = self.head().await;
                newest.map(|newest| Error::Future { asked: at, newest })
            }
            _ => return fault.of_read(),
        };
        told.unwrap_or_else(|error| error)
    }

    pub(crate) async fn read(
        &self,
        request: RangeRequest,
    ) -> Result<(Revision, RangeResponse), Error> {
        self.open()?;
        let at = Revision(request.revision);
        let answer = self.client.read::<RangeResponse>(RANGE, &request).await;
        match answer.and_then(|answer| self.seen(answer.header).map(|head| (head, answer))) {
            Ok(answer) => Ok(answer),
            Err(fault) => Err(self.unread(at, fault).await),
        }
    }

    pub(crate) async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        check_key(key)?;
        let (_, mut answer) = self.read(rows::one(key, at)).await?;
        Ok(answer.kvs.pop().and_then(rows::row))
    }

    pub(crate) async fn count(
        &self,
        from: &str,
        end: Option<&str>,
        at: Revision,
    ) -> Result<u64, Error> {
        // To etcd a range that ends before it begins is none, and an empty end means one key.
        if end.is_some_and(|end| end <= from) {
            return self.read(rows::nothing(at)).await.map(|_| 0);
        }
        let request = RangeRequest { count_only: true, ..rows::range(from, end, at) };
        let (_, answer) = self.read(request).await?;
        Ok(answer.count.unsigned_abs())
    }

    /// All pages are at the revision of the first.
    pub(crate) async fn list(&self, query: ListQuery<'_>) -> Result<Page, Error> {
        check_prefix(query.prefix)?;
        let end = prefix_end(query.prefix);
        let (mut key, range_end) = match query.start_after {
            Some(after) if after >= query.prefix => {
                rows::bounds(&format!("{after}\0"), end.as_deref())
            }
            _ => rows::bounds(query.prefix, end.as_deref()),
        };
        let mut page = Page { rows: Vec::new(), revision: query.at, more: false };
        loop {
            let limit = match query.limit {
                0 => PAGE_ROWS,
                limit => PAGE_ROWS.min(limit - page.rows.len()),
            };
            let request = RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                revision: page.revision.0,
                limit: limit as i64,
                ..Default::default()
            };
            let (head, answer) = self.read(request).await?;
            if page.revision == Revision::ZERO {
                page.revision = head;
            }
            page.more = answer.more;
            if let Some(last) = answer.kvs.last() {
                key = [&last.key, rows::NUL].concat().into();
            }
            page.rows.extend(answer.kvs.into_iter().filter_map(rows::row));
            if !page.more || page.rows.len() == query.limit {
                return Ok(page);
            }
        }
    }
}

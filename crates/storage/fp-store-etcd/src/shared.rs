//! The state and the reads that an etcd store shares with its watchers and its compactor.

use fp_base::Revision;
use fp_etcd::proto::{RangeRequest, RangeResponse, ResponseHeader};
use fp_store::{Error, ListQuery, Page, Row, check_key, check_prefix, prefix_end};
use parking_lot::Mutex;
use tokio::sync::watch as channel;

use crate::call_error::CallError;
use crate::client::{Client, RANGE};
use crate::heads::HeadReader;
use crate::lease::TtlLeases;
use crate::rows;

/// The number of rows per range request. Each response must fit in one message.
const PAGE_ROWS: usize = 1000;

/// State shared by the store, its watchers and the compaction task.
pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) cluster_id: u64,
    /// See [`Limits`].
    pub(crate) txn_takes_one_revision: bool,
    pub(crate) leases: TtlLeases,
    pub(crate) head_reader: HeadReader,
    /// The newest revision that this process has seen.
    pub(crate) newest: channel::Sender<Revision>,
    pub(crate) closing: channel::Sender<bool>,
    /// A lower bound on the compact revision.
    pub(crate) compacted: Mutex<Revision>,
}

impl Shared {
    pub(crate) fn check_open(&self) -> Result<(), Error> {
        if *self.closing.borrow() { Err(Error::closed()) } else { Ok(()) }
    }

    pub(crate) fn newest(&self) -> Revision {
        *self.newest.borrow()
    }

    pub(crate) fn record_revision(&self, revision: Revision) {
        self.newest.send_if_modified(|newest| {
            let is_newer = revision > *newest;
            *newest = revision.max(*newest);
            is_newer
        });
    }

    /// Checks that a response came from our cluster, then records and returns its revision.
    pub(crate) fn accept_header(
        &self,
        header: Option<ResponseHeader>,
    ) -> Result<Revision, CallError> {
        let header = header.unwrap_or_default();
        if header.cluster_id != self.cluster_id {
            let (found, known) = (header.cluster_id, self.cluster_id);
            let what =
                format!("the response came from another cluster ({found:x} instead of {known:x})");
            return Err(CallError::NoResponse(what));
        }
        let revision = Revision(header.revision);
        self.record_revision(revision);
        Ok(revision)
    }

    /// Returns the revisions of the `n` writes of a transaction, given the revision of the last
    /// one.
    pub(crate) fn revisions(&self, n: usize, last: Revision) -> Vec<Revision> {
        match self.txn_takes_one_revision {
            true => vec![last; n],
            false => (0..n as i64).rev().map(|before| Revision(last.0 - before)).collect(),
        }
    }

    pub(crate) async fn head(&self) -> Result<Revision, Error> {
        self.check_open()?;
        let read = async {
            let previous = self.newest();
            let request = rows::empty_read(Revision::ZERO);
            let response: RangeResponse = self.client.read(RANGE, &request).await?;
            let head = self.accept_header(response.header)?;
            if head < previous {
                let what = format!(
                    "the newest revision went back from {previous} to {head}: etcd was restored \
                     from an older state"
                );
                return Err(CallError::NoResponse(what));
            }
            Ok(head)
        };
        self.head_reader.newest(read).await.map_err(CallError::into_read_error)
    }

    /// Converts the failure of a read at revision `at` into a store error.
    async fn read_error(&self, at: Revision, failure: CallError) -> Error {
        let converted = match &failure {
            failure if failure.is_compacted() => {
                let oldest = self.compacted().await;
                oldest.map(|oldest| Error::Compacted { requested: at, oldest })
            }
            failure if failure.is_future() => {
                let newest = self.head().await;
                newest.map(|newest| Error::Future { requested: at, newest })
            }
            _ => return failure.into_read_error(),
        };
        converted.unwrap_or_else(|error| error)
    }

    pub(crate) async fn read(
        &self,
        request: RangeRequest,
    ) -> Result<(Revision, RangeResponse), Error> {
        self.check_open()?;
        let revision = Revision(request.revision);
        let response = self.client.read::<RangeResponse>(RANGE, &request).await;
        match response
            .and_then(|response| self.accept_header(response.header).map(|head| (head, response)))
        {
            Ok(response) => Ok(response),
            Err(error) => Err(self.read_error(revision, error).await),
        }
    }

    pub(crate) async fn get(&self, key: &str, at: Revision) -> Result<Option<Row>, Error> {
        check_key(key)?;
        let (_, mut response) = self.read(rows::single_key(key, at)).await?;
        Ok(response.kvs.pop().and_then(rows::row))
    }

    pub(crate) async fn count(
        &self,
        from: &str,
        end: Option<&str>,
        at: Revision,
    ) -> Result<u64, Error> {
        // Handle empty ranges here, because etcd would treat an empty `end` as a request for a
        // single key.
        if end.is_some_and(|end| end <= from) {
            return self.read(rows::empty_read(at)).await.map(|_| 0);
        }
        let request = RangeRequest { count_only: true, ..rows::range(from, end, at) };
        let (_, response) = self.read(request).await?;
        Ok(response.count.unsigned_abs())
    }

    /// Lists in pages, all at the revision of the first page.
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
            let (head, response) = self.read(request).await?;
            if page.revision == Revision::ZERO {
                page.revision = head;
            }
            page.more = response.more;
            if let Some(last) = response.kvs.last() {
                key = [&last.key, rows::NUL].concat().into();
            }
            page.rows.extend(response.kvs.into_iter().filter_map(rows::row));
            if !page.more || page.rows.len() == query.limit {
                return Ok(page);
            }
        }
    }
}

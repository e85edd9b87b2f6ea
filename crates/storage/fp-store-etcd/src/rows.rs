//! Converts ranges and rows between the store's types and etcd's.

use bytes::Bytes;
use fp_base::Revision;
use fp_etcd::proto::{KeyValue, RangeRequest};
use fp_store::{Key, Row};

use crate::lease;

/// In etcd, NUL is the smallest key. As a range end, it means unbounded.
pub(crate) const NUL: &[u8] = b"\0";

/// Converts `[from, end)` to etcd's `key` and `range_end`.
pub(crate) fn bounds(from: &str, end: Option<&str>) -> (Bytes, Bytes) {
    let from = if from.is_empty() { NUL } else { from.as_bytes() };
    let end = end.map_or(NUL, str::as_bytes);
    (Bytes::copy_from_slice(from), Bytes::copy_from_slice(end))
}

pub(crate) fn range(from: &str, end: Option<&str>, at: Revision) -> RangeRequest {
    let (key, range_end) = bounds(from, end);
    RangeRequest { key, range_end, revision: at.0, ..Default::default() }
}

pub(crate) fn single_key(key: &str, at: Revision) -> RangeRequest {
    let key = Bytes::copy_from_slice(key.as_bytes());
    RangeRequest { key, revision: at.0, ..Default::default() }
}

/// Builds a read that matches no store key, for probing a revision.
pub(crate) fn empty_read(at: Revision) -> RangeRequest {
    let key = Bytes::from_static(NUL);
    RangeRequest { key, revision: at.0, count_only: true, ..Default::default() }
}

/// Converts an etcd key. Returns `None` if it is not UTF-8, since the store ignores such keys.
pub(crate) fn key(bytes: &[u8]) -> Option<Key> {
    std::str::from_utf8(bytes).ok().map(Into::into)
}

/// Converts a `KeyValue`. Returns `None` if [`key`] does.
pub(crate) fn row(kv: KeyValue) -> Option<Row> {
    Some(Row {
        key: key(&kv.key)?,
        value: kv.value,
        revision: Revision(kv.mod_revision),
        created: Revision(kv.create_revision),
        lifetime: lease::lifetime(kv.lease),
    })
}

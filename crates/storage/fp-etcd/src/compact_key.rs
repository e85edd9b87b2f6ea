//! Special handling of `compact_rev_key`, which Kubernetes API servers write but kine reserves for
//! its own use.
//!
//! Like kine (`pkg/server/compact.go`), we store the API servers' key as
//! `compact_rev_key_apiserver` and prefix its value with its version. API servers compare that
//! version, and the kine table does not track versions.

use bytes::Bytes;
use fp_store::{Key, LeaseId, Lifetime, Row};

use crate::proto::KeyValue;

const CLIENT_KEY: &str = "compact_rev_key";
const STORED_KEY: &str = "compact_rev_key_apiserver";

/// Converts a client's key to the stored key.
pub fn to_stored(key: Key) -> Key {
    if &*key == CLIENT_KEY { STORED_KEY.into() } else { key }
}

/// Converts a stored key to the key that clients see.
pub fn to_client(stored: &str) -> Bytes {
    Bytes::copy_from_slice(if is_compact_key(stored) { CLIENT_KEY } else { stored }.as_bytes())
}

pub fn is_compact_key(key: &str) -> bool {
    key == STORED_KEY
}

/// Encodes `value` for storage, with the version that follows `previous`.
pub fn encode(previous: Option<&Row>, value: &[u8]) -> Bytes {
    let version = previous.map_or(0, |row| decode(&row.value).0);
    [format!("{}|", version + 1).as_bytes(), value].concat().into()
}

/// Decodes a stored value into version and value. Older kine releases stored only the version.
pub fn decode(stored: &Bytes) -> (i64, Bytes) {
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse().ok();
    match stored.iter().position(|b| *b == b'|') {
        Some(bar) => (number(&stored[..bar]).unwrap_or(0), stored.slice(bar + 1..)),
        None => (number(stored).unwrap_or(0), Bytes::from_static(b"0")),
    }
}

/// Returns the number of writes to a key since its creation. Ordinary keys have no counter, so for
/// them 2 means two or more.
pub fn version(row: &Row) -> i64 {
    match is_compact_key(&row.key) {
        true => decode(&row.value).0,
        false if row.revision == row.created => 1,
        false => 2,
    }
}

/// Returns the lease id to report for a key. As in kine, a key with a TTL reports that TTL as its
/// lease id.
pub fn lease_id(lifetime: Lifetime) -> LeaseId {
    match lifetime {
        Lifetime::Lease(id) => id,
        Lifetime::Forever | Lifetime::Secs(_) => lifetime.ttl_secs().into(),
    }
}

/// Converts a row to an etcd `KeyValue`.
pub fn key_value(row: Row) -> KeyValue {
    let version = version(&row);
    let key = to_client(&row.key);
    let value = match is_compact_key(&row.key) {
        true => decode(&row.value).1,
        false => row.value,
    };
    KeyValue {
        key,
        create_revision: row.created.0,
        mod_revision: row.revision.0,
        version,
        value,
        lease: lease_id(row.lifetime),
    }
}

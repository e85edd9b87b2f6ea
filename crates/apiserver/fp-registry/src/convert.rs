//! Converts stored values to informer entries, and storage errors to registry errors.

use std::sync::Arc;

use fp_base::Revision;
use fp_informer::{Entry, ObjectKey};
use fp_keyspace::ServedBody;

use crate::Error;

pub(crate) fn new_entry(key: ObjectKey, served: ServedBody, revision: Revision) -> Arc<Entry> {
    Arc::new(Entry::new(key, revision, served.json.into(), served.labels, served.deleting))
}

/// Returns the last state of an object, with its revision set to that of the delete.
pub(crate) fn tombstone(last: &Entry, revision: Revision) -> Result<Arc<Entry>, Error> {
    let json =
        fp_keyspace::with_revision(&last.json, &last.key.cluster, revision).map_err(codec_error)?;
    let (key, labels) = (last.key.clone(), last.labels.clone());
    Ok(Arc::new(Entry::new(key, revision, json.into(), labels, last.deleting)))
}

pub(crate) fn codec_error(error: fp_keyspace::Error) -> Error {
    Error::Codec(fp_base::error_chain(&error))
}

pub(crate) fn store_error(error: fp_store::Error) -> Error {
    match error {
        fp_store::Error::Compacted { requested, oldest } => Error::Compacted { requested, oldest },
        fp_store::Error::Future { requested, newest } => Error::TooNew { requested, newest },
        fp_store::Error::TooLarge { bytes, .. } => Error::TooLarge { bytes },
        fp_store::Error::Unknown(_) => Error::Unknown(error),
        _ => Error::Store(error),
    }
}

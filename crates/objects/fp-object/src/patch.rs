//! The three patch types other than server-side apply: JSON patch, merge patch and strategic merge
//! patch (`apiserver/pkg/endpoints/handlers/patch.go`).

mod json_patch;
mod merge;
mod strategic;

pub use json_patch::json_patch;
pub use merge::merge_patch;
pub use strategic::{PatchSchema, strategic_merge_custom, strategic_merge_patch};

use crate::{Object, json};

/// The maximum number of operations in a JSON patch.
pub const OPERATIONS_MAX: usize = 10_000;
/// The maximum number of bytes that the `copy` operations of a JSON patch may add.
pub const COPIED_BYTES_MAX: usize = 3 * 1024 * 1024;

/// The generic message that Kubernetes returns when a patch cannot be applied.
pub const REJECTED_MESSAGE: &str = "the server rejected our request due to an error in our request";

/// An error from parsing or applying a patch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The patch is malformed. Reported as 400 with this message, although Go returns 500 in some
    /// cases.
    #[error("{0}")]
    Malformed(String),
    /// The patch has more than [`OPERATIONS_MAX`] operations. Reported as 413.
    #[error("The allowed maximum operations in a JSON patch is {OPERATIONS_MAX}, got {0}")]
    TooManyOperations(usize),
    /// The patch cannot be applied. Reported as 422 Invalid with [`REJECTED_MESSAGE`] and empty
    /// details. The string is only for logging.
    #[error("{0}")]
    Rejected(String),
    /// The result is not an object. Reported as 422 Invalid without a kind or name: `patch: Invalid
    /// value: "<patched>": <detail>`.
    #[error("{detail}")]
    NotObject { patched: String, detail: String },
}

/// A patched object, and the problems in the patch itself to report under `fieldValidation`.
#[derive(Clone, Debug, PartialEq)]
pub struct PatchedObject {
    pub object: Object,
    pub strict_errors: Vec<String>,
}

/// Decodes a patch body that must be an object.
fn decode_object(body: &[u8]) -> Result<json::DecodedObject, Error> {
    json::decode(body).map_err(|e| match e {
        // Go decodes `null` as an empty map and only rejects it later, with this message.
        json::Error::NotObject("null") => Error::Malformed("Invalid JSON Patch".into()),
        e => Error::Malformed(format!("error decoding patch: {e}")),
    })
}

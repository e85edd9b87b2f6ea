//! The errors of the YAML decoder.

use crate::json;

/// A YAML decoding error. All variants are client errors (400).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("yaml: line {line}: {message}")]
    Syntax { line: usize, message: String },
    #[error("yaml: {0}")]
    Value(String),
    #[error("yaml: document contains excessive aliasing")]
    ExcessiveAliasing,
    #[error("yaml: more than one document")]
    MultipleDocuments,
    #[error("json: unsupported value: {0}")]
    NotFinite(&'static str),
    #[error(transparent)]
    Json(#[from] json::Error),
}

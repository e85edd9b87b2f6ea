//! The errors of the YAML decoder.

use crate::json;

/// Why a body is no YAML object. All of them are the client's fault: 400.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("yaml: line {line}: {message}")]
    Syntax { line: usize, message: String },
    #[error("yaml: {0}")]
    Value(String),
    #[error("yaml: document contains excessive aliasing")]
    Aliases,
    #[error("yaml: more than one document")]
    Documents,
    #[error("json: unsupported value: {0}")]
    NotFinite(&'static str),
    #[error(transparent)]
    Json(#[from] json::Error),
}

//! Label and field selectors, with Kubernetes' grammar and messages.

mod fields;
mod labels;
mod parse;
mod requirement;

pub use self::fields::{FieldSelector, FieldTerm};
pub use self::labels::{LabelSelector, validate_label_selector};
pub use self::requirement::{Operator, Requirement};

/// A selector that cannot be read; its message is the client's (400).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

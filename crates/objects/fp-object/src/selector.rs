//! Label and field selectors, with Kubernetes' grammar and messages.

mod fields;
mod labels;
mod parse;
mod requirement;

pub use self::fields::{FieldSelector, FieldTerm};
pub use self::labels::{LabelSelector, validate_label_selector};
pub use self::requirement::{Operator, Requirement};

/// A selector parse error. The message is returned to the client with status 400.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

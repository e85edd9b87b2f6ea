//! Schema validation errors, formatted as in structured-merge-diff.

use std::fmt;

use crate::element::{Element, Path};

/// The maximum number of errors recorded for one object.
const ERRORS_MAX: usize = 100;

/// A list of validation errors with their paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValidationErrors {
    errors: Vec<ValidationError>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ValidationError {
    /// The path in reverse order, innermost element first.
    path: Vec<Element>,
    message: String,
}

impl ValidationErrors {
    pub fn len(&self) -> usize {
        self.errors.len()
    }

    pub fn push(&mut self, message: impl Into<String>) {
        if self.errors.len() < ERRORS_MAX {
            self.errors.push(ValidationError { path: Vec::new(), message: message.into() });
        }
    }

    /// Prepends `element` to the path of every error from index `from` onwards.
    pub fn prefix_paths(&mut self, from: usize, element: &Element) {
        for error in &mut self.errors[from..] {
            error.path.push(element.clone());
        }
    }

    pub fn into_result(self) -> Result<(), Self> {
        if self.errors.is_empty() { Ok(()) } else { Err(self) }
    }
}

impl fmt::Display for ValidationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            return f.write_str(&self.message);
        }
        let path: Vec<Element> = self.path.iter().rev().cloned().collect();
        write!(f, "{}: {}", Path(&path), self.message)
    }
}

impl fmt::Display for ValidationErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [one] = self.errors.as_slice() {
            return one.fmt(f);
        }
        f.write_str("errors:")?;
        self.errors.iter().try_for_each(|error| write!(f, "\n  {error}"))
    }
}

impl std::error::Error for ValidationErrors {}

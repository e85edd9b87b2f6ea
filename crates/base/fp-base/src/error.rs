//! Formats errors for logs and messages.

use std::error::Error;

/// Formats an error and its sources on one line. Skips sources that the text already contains.
pub fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for source in std::iter::successors(error.source(), |&error| error.source()) {
        let message = source.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
    }
    text.lines().collect::<Vec<_>>().join(" ")
}

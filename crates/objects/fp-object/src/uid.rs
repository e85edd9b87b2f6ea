//! Generates object UIDs, which are random (version 4) UUIDs.

/// Returns a new value for `metadata.uid`.
pub fn new() -> String {
    uuid::Uuid::new_v4().to_string()
}

//! The ways in which a PostgreSQL transaction can fail.

use fp_base::error_chain;
use tokio_postgres::error::SqlState;

/// Why a transaction did not end well.
pub(super) enum Fault {
    /// Rolled back: nothing is written. With what the server said, if it did.
    Unwritten(String, Option<SqlState>),
    /// It may be written or not.
    Unknown(String),
}

impl From<tokio_postgres::Error> for Fault {
    /// For what comes before COMMIT.
    fn from(e: tokio_postgres::Error) -> Self {
        Self::Unwritten(error_chain(&e), e.code().cloned())
    }
}

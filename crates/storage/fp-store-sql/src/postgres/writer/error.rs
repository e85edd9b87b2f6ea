//! The ways in which the PostgreSQL writer can fail.

use fp_base::error_chain;
use tokio_postgres::error::SqlState;

/// Why the writer has no session to use.
pub(super) enum SessionError {
    NotConnected,
    /// The database has lost acknowledged writes, so the store must stop.
    LostWrites,
}

/// A failed transaction.
pub(super) enum CommitError {
    /// Nothing was written. Includes the server's error code, if there is one.
    RolledBack(String, Option<SqlState>),
    /// The transaction may or may not have committed.
    Unknown(String),
}

impl From<tokio_postgres::Error> for CommitError {
    /// Only valid for errors that occur before COMMIT is sent.
    fn from(e: tokio_postgres::Error) -> Self {
        Self::RolledBack(error_chain(&e), e.code().cloned())
    }
}

//! The ways in which a SQLite transaction can fail.

use fp_store::Error;
use rusqlite::ErrorCode;

/// An error that stops the store.
pub(super) type FatalError = Box<dyn std::error::Error + Send + Sync>;

/// A failed transaction.
pub(super) enum CommitError {
    /// The write lock was unavailable, or the database file has moved.
    NotStarted(String),
    /// Nothing was written.
    RolledBack(rusqlite::Error),
    /// The transaction may or may not have committed.
    Unknown(FatalError),
}

impl From<rusqlite::Error> for CommitError {
    fn from(e: rusqlite::Error) -> Self {
        Self::RolledBack(e)
    }
}

impl CommitError {
    /// Builds the error for a waiting caller. The source is converted to a string, because many
    /// callers need it and SQLite errors cannot be cloned.
    pub(super) fn to_store_error(&self) -> Error {
        let (reason, source) = match self {
            Self::NotStarted(reason) => (reason.clone(), None),
            Self::RolledBack(e) if is_full(e) => {
                ("no space is left on its disk".to_owned(), Some(e.to_string().into()))
            }
            Self::RolledBack(e) => {
                (format!("the commit was rolled back ({e})"), Some(e.to_string().into()))
            }
            Self::Unknown(e) => return Error::Unknown(Some(e.to_string().into())),
        };
        Error::Unavailable { reason, source }
    }
}

pub(super) fn is_full(e: &rusqlite::Error) -> bool {
    e.sqlite_error_code() == Some(ErrorCode::DiskFull)
}

pub(super) fn is_busy(e: &rusqlite::Error) -> bool {
    matches!(e.sqlite_error_code(), Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked))
}

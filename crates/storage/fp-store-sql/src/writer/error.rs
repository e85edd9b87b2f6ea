//! The ways in which a SQLite transaction can fail.

use fp_store::Error;
use rusqlite::ErrorCode;

/// The end of the store.
pub(super) type Fatal = Box<dyn std::error::Error + Send + Sync>;

/// Why a transaction did not end well.
pub(super) enum Fault {
    /// Not begun: it was never our turn, or the file is not where it was.
    NotBegun(String),
    /// Rolled back: nothing is written.
    Unwritten(rusqlite::Error),
    /// It may be written or not.
    Unknown(Fatal),
}

impl From<rusqlite::Error> for Fault {
    fn from(e: rusqlite::Error) -> Self {
        Self::Unwritten(e)
    }
}

impl Fault {
    /// What those are answered who waited for it. One error answers many, and SQLite's cannot be
    /// cloned.
    pub(super) fn unwritten(&self) -> Error {
        let (what, source) = match self {
            Self::NotBegun(what) => (what.clone(), None),
            Self::Unwritten(e) if is_full(e) => {
                ("no space is left on its disk".to_owned(), Some(e.to_string().into()))
            }
            Self::Unwritten(e) => {
                (format!("the commit was rolled back ({e})"), Some(e.to_string().into()))
            }
            Self::Unknown(e) => return Error::Unknown(Some(e.to_string().into())),
        };
        Error::Unavailable { what, source }
    }
}

pub(super) fn is_full(e: &rusqlite::Error) -> bool {
    e.sqlite_error_code() == Some(ErrorCode::DiskFull)
}

pub(super) fn is_busy(e: &rusqlite::Error) -> bool {
    matches!(e.sqlite_error_code(), Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked))
}

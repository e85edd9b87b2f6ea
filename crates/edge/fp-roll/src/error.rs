//! The error of the steps of a roll, and of the supervisor's repairs.

use crate::{begin, config, files, lock, material, probe, process};

/// Why a step is not done.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error(transparent)]
    Process(#[from] process::Error),
    #[error(transparent)]
    Material(#[from] material::Error),
    #[error(transparent)]
    Probe(#[from] probe::Error),
    #[error(transparent)]
    Front(#[from] fp_front::control::ClientError),
    #[error(transparent)]
    Unusable(#[from] config::Unusable),
    #[error(transparent)]
    Lock(#[from] lock::Error),
    #[error(transparent)]
    Refused(#[from] begin::Refused),
    #[error("{0}")]
    Failed(String),
}

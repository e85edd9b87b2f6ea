//! The error type for roll steps and supervisor repairs.

use crate::{begin, config, files, key_material, lock, probe, process};

/// The reason a step failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error(transparent)]
    Process(#[from] process::Error),
    #[error(transparent)]
    Material(#[from] key_material::Error),
    #[error(transparent)]
    Probe(#[from] probe::Error),
    #[error(transparent)]
    Front(#[from] fp_front::control::ClientError),
    #[error(transparent)]
    InvalidConfig(#[from] config::InvalidConfig),
    #[error(transparent)]
    Lock(#[from] lock::Error),
    #[error(transparent)]
    Preflight(#[from] begin::PreflightError),
    #[error("{0}")]
    Failed(String),
}

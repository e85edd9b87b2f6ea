//! Reads the YAML or JSON configuration files that are passed in flags.

use std::path::Path;

use anyhow::{Context, Error, Result};

pub fn read<T: serde::de::DeserializeOwned>(file: &Path) -> Result<T> {
    fp_object::yaml::decode_config(&std::fs::read(file)?).map_err(Error::msg)
}

/// Reads a file that a configuration refers to.
pub fn read_referenced(file: &Path) -> Result<Vec<u8>> {
    std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))
}

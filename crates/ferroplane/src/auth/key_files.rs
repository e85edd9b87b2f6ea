//! Chooses and loads the files with the service account keys.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use fp_token::key::pem::KeyFile;
use fp_token::service_account::{Keys, TokenIssuer};

use super::options::AuthOptions;
use super::reload::WatchedFiles;
use crate::keys;

/// The first private key in the signing file signs. All keys in all files verify.
pub struct KeyFiles {
    signing: Option<PathBuf>,
    others: Vec<PathBuf>,
}

impl KeyFiles {
    /// Applies kcp's defaults. `sa.key` is created even if it is not used, because a roll expects it.
    pub fn select(options: &AuthOptions, root: Option<&Path>) -> Result<Self> {
        let generated = root.map(keys::ensure_service_account_key).transpose()?;
        let default = options.private_key_file.clone().or(generated);
        let mut others = options.key_files.clone();
        if others.is_empty() {
            others.extend(default.clone());
        }
        Ok(Self { signing: options.signing_key_file.clone().or(default), others })
    }

    pub fn watch(self, issuer: Arc<TokenIssuer>) -> Result<WatchedFiles> {
        let paths: Vec<PathBuf> = self.signing.iter().chain(&self.others).cloned().collect();
        let names = paths.clone();
        let apply = move |contents: &[Vec<u8>]| {
            let mut keys = Keys::default();
            for (path, pem) in names.iter().zip(contents) {
                let file = KeyFile::parse(pem).with_context(|| path.display().to_string())?;
                if self.signing.as_ref() == Some(path) {
                    ensure!(
                        file.signing.is_some(),
                        "{}: it contains no private key",
                        path.display()
                    );
                    keys.signing = file.signing;
                }
                for key in file.public {
                    if !keys.verifying.contains(&key) {
                        keys.verifying.push(key);
                    }
                }
            }
            issuer.replace_keys(keys);
            Ok(())
        };
        WatchedFiles::load("service account keys", paths, Box::new(apply))
    }
}

//! The admin accounts: their tokens, the token hashes that persist across restarts, and the
//! kubeconfig.
//!
//! kcp only preserves the shard admin's token across restarts (`.admin-token-store`). We also
//! preserve the tokens of `kcp-admin` and `user`, in a second file that kcp ignores.

mod kubeconfig;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fp_auth::User;
use fp_auth::fixed::StaticTokens;
use fp_auth::login::{TokenHash, hash_token};
use fp_object::yaml;
use serde_json::{Value, json};
use subtle::ConstantTimeEq;
use uuid::Uuid;

use self::kubeconfig::{KCP_ADMIN, SHARD_ADMIN, USER};
use crate::root_dir::{self, read_if_exists, write_atomically};

/// The file next to the admin token store that maps each account to its token hash (hex) and UID.
const ACCOUNTS_FILE: &str = ".account-token-store";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {path}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{path} is not a kubeconfig: {reason}; move it away and start again")]
    Kubeconfig { path: PathBuf, reason: String },
    #[error("the admin token in {kubeconfig} is no longer valid; remove {store} and start again")]
    StaleToken { kubeconfig: PathBuf, store: PathBuf },
    #[error(
        "{store} exists, but {kubeconfig} has no token for shard-admin; remove {store} and \
         start again"
    )]
    MissingToken { kubeconfig: PathBuf, store: PathBuf },
    #[error("{path} is not an admin token store: {reason}; remove it and start again")]
    Store { path: PathBuf, reason: &'static str },
    #[error(transparent)]
    Write(#[from] root_dir::Error),
}

/// An account with its plaintext token, which only exists in memory and in the kubeconfig.
#[derive(Clone)]
struct Account {
    name: &'static str,
    token: String,
    uid: String,
    groups: &'static [&'static str],
}

/// The accounts of this server.
pub struct Accounts {
    accounts: Vec<Account>,
    files: Files,
    /// The kubeconfig that existed at startup, or null.
    old_kubeconfig: Value,
}

/// The paths of the account files.
#[derive(Clone)]
pub struct Files {
    pub kubeconfig: PathBuf,
    pub token_store: PathBuf,
}

impl Accounts {
    /// Loads the accounts from a previous run, or creates new ones. Call [`Accounts::write`] to
    /// persist them.
    pub fn load(files: Files, with_user: bool) -> Result<Self, Error> {
        let old_kubeconfig = read_kubeconfig(&files.kubeconfig)?;
        let tokens = kubeconfig::tokens(&old_kubeconfig);
        let accounts_file = files.token_store.with_file_name(ACCOUNTS_FILE);
        let stored = stored_accounts(&accounts_file)?;
        let shard_admin = shard_admin_token(&files, &tokens)?;
        let mut accounts = Vec::new();
        for (name, groups) in [
            (SHARD_ADMIN, &["system:masters"][..]),
            (KCP_ADMIN, &["system:kcp:admin"][..]),
            (USER, &[][..]),
        ] {
            if name == USER && !with_user {
                continue;
            }
            let record = stored.get(name);
            let uid = record.map(|r| r.uid.clone()).unwrap_or_else(|| Uuid::new_v4().to_string());
            let token = match (name, record, tokens.get(name)) {
                (SHARD_ADMIN, ..) => shard_admin.clone(),
                (_, Some(r), Some(token)) if r.hash == hex::encode(hash_token(token)) => {
                    token.clone()
                }
                _ => Uuid::new_v4().to_string(),
            };
            accounts.push(Account { name, token, uid, groups });
        }
        Ok(Self { accounts, files, old_kubeconfig })
    }

    /// Writes the kubeconfig and then the hashes. If the process stops in between, the next start
    /// generates new tokens. In the opposite order, it would find hashes without tokens and refuse
    /// to start.
    pub fn write(&self, base_url: &str, ca_pem: &[u8]) -> Result<(), Error> {
        self.write_kubeconfig(base_url, ca_pem)?;
        let path = self.files.token_store.with_file_name(ACCOUNTS_FILE);
        let shard_admin = &self.accounts[0];
        write_atomically(&self.files.token_store, &hash_token(&shard_admin.token), 0o600)?;
        let all: BTreeMap<&str, Value> = self
            .accounts
            .iter()
            .map(|a| (a.name, json!({"sha256": hex::encode(hash_token(&a.token)), "uid": a.uid})))
            .collect();
        let text = serde_json::to_string_pretty(&all).expect("a map of strings is JSON");
        Ok(write_atomically(&path, text.as_bytes(), 0o600)?)
    }

    /// Returns an authenticator for these accounts.
    pub fn authenticator(&self) -> StaticTokens {
        let entry = |a: &Account| {
            let mut user = User::new(a.name, a.groups);
            user.uid.clone_from(&a.uid);
            (hash_token(&a.token), user)
        };
        self.accounts.iter().map(entry).collect()
    }

    fn write_kubeconfig(&self, base_url: &str, ca_pem: &[u8]) -> Result<(), Error> {
        let tokens: Vec<_> = self.accounts.iter().map(|a| (a.name, a.token.as_str())).collect();
        let config = kubeconfig::build(base_url, ca_pem, &tokens, &self.old_kubeconfig);
        let text = yaml::to_string(&config);
        Ok(write_atomically(&self.files.kubeconfig, text.as_bytes(), 0o600)?)
    }
}

/// Reads a kubeconfig. Returns null if there is none.
fn read_kubeconfig(path: &Path) -> Result<Value, Error> {
    let read =
        read_if_exists(path).map_err(|source| Error::Read { path: path.to_owned(), source })?;
    let Some(content) = read else { return Ok(Value::Null) };
    let fail = |reason: String| Error::Kubeconfig { path: path.to_owned(), reason };
    Ok(yaml::decode_value(&content).map_err(|e| fail(e.to_string()))?.0)
}

struct Record {
    hash: String,
    uid: String,
}

fn stored_accounts(path: &Path) -> Result<BTreeMap<String, Record>, Error> {
    let read =
        read_if_exists(path).map_err(|source| Error::Read { path: path.to_owned(), source })?;
    let Some(content) = read else { return Ok(BTreeMap::new()) };
    let fail = Error::Store { path: path.to_owned(), reason: "it is not JSON" };
    let Ok(Value::Object(all)) = serde_json::from_slice(&content) else { return Err(fail) };
    let record = |(name, v): (String, Value)| {
        let text = |key: &str| v.get(key).and_then(Value::as_str).map(str::to_owned);
        Some((name, Record { hash: text("sha256")?, uid: text("uid")? }))
    };
    Ok(all.into_iter().filter_map(record).collect())
}

/// Returns the shard admin's token from the kubeconfig if it matches the stored hash, or a new
/// token if no hash is stored. As in kcp, anything else is an error.
fn shard_admin_token(files: &Files, tokens: &BTreeMap<String, String>) -> Result<String, Error> {
    let path = &files.token_store;
    let stored =
        read_if_exists(path).map_err(|source| Error::Read { path: path.clone(), source })?;
    let Some(stored) = stored else { return Ok(Uuid::new_v4().to_string()) };
    let stored: TokenHash = stored
        .try_into()
        .map_err(|_| Error::Store { path: path.clone(), reason: "it is not 32 bytes" })?;
    let (kubeconfig, store) = (files.kubeconfig.clone(), path.clone());
    match tokens.get(SHARD_ADMIN) {
        None => Err(Error::MissingToken { kubeconfig, store }),
        Some(token) if bool::from(hash_token(token).ct_eq(&stored)) => Ok(token.clone()),
        Some(_) => Err(Error::StaleToken { kubeconfig, store }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn files(dir: &Path) -> Files {
        Files {
            kubeconfig: dir.join("admin.kubeconfig"),
            token_store: dir.join(".admin-token-store"),
        }
    }

    #[test]
    fn tokens_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let first = Accounts::load(files(dir.path()), true).unwrap();
        first.write("https://127.0.0.1:6443", b"PEM").unwrap();
        let again = Accounts::load(files(dir.path()), true).unwrap();
        for (a, b) in first.accounts.iter().zip(&again.accounts) {
            assert_eq!((a.name, &a.token, &a.uid), (b.name, &b.token, &b.uid));
        }
        for file in ["admin.kubeconfig", ".admin-token-store", ACCOUNTS_FILE] {
            let mode = std::fs::metadata(dir.path().join(file)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{file}");
        }
        assert_eq!(std::fs::read(dir.path().join(".admin-token-store")).unwrap().len(), 32);
    }

    #[test]
    fn rejects_missing_or_invalid_kubeconfig() {
        let dir = tempfile::tempdir().unwrap();
        let first = Accounts::load(files(dir.path()), false).unwrap();
        let load = || {
            Accounts::load(files(dir.path()), false)
                .err()
                .map(|e| e.to_string())
                .unwrap_or_default()
        };
        // Loading writes no files, so a failed start leaves nothing behind.
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        assert_eq!(load(), "");
        first.write("https://x", b"PEM").unwrap();
        assert_eq!(load(), "");
        let path = dir.path().join("admin.kubeconfig");
        std::fs::rename(&path, dir.path().join("moved")).unwrap();
        assert!(load().contains("has no token for shard-admin"));
        std::fs::rename(dir.path().join("moved"), &path).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace(&first.accounts[0].token, "other")).unwrap();
        assert!(load().contains("is no longer valid"));
        std::fs::write(&path, "{").unwrap();
        assert!(load().contains("is not a kubeconfig"));
    }
}

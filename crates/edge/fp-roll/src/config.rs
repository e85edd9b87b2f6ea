//! The settings that persist between rolls in `roll.json`.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use fp_base::url;
use fp_front::control::FrontStatus;
use fp_front::{ServerKind, SlotName};

use crate::files::{self, Error};
use crate::limits;

const FORMAT: &str = "kcp-roll";
const VERSION: u64 = 1;

/// The settings that later rolls inherit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Config {
    /// The store that all slots share, as an `--etcd-servers` value. It must be outside the slot
    /// directories.
    pub store: String,
    /// A file with the password of a PostgreSQL store. It is read whenever a process starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// The front's URL as it appears to clients and in stored objects, without a trailing slash.
    pub public_url: String,
    /// The server that the most recent roll deployed.
    pub program: Program,
    /// Whether to keep a standby slot running.
    #[serde(default)]
    pub standby: bool,
    /// The slot that was started as the standby.
    #[serde(default)]
    #[serde(rename = "warm")]
    pub standby_slot: Option<SlotName>,
}

/// The binary and flags to run in a slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Program {
    pub kind: ServerKind,
    pub binary: PathBuf,
    /// Flags for `start`, in addition to the ones that the roll sets.
    pub flags: Vec<String>,
}

/// An invalid setting.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConfig {
    #[error("no store is configured: pass --store=sqlite://<file> or postgres://...")]
    NoStore,
    #[error("--store={store}: the file must be outside {dir}, so that all slots can share it")]
    StoreInside { store: String, dir: String },
    #[error("--store={store}: the file path must be absolute")]
    StoreRelative { store: String },
    #[error(
        "--store={store}: slots cannot share this kind of store; use sqlite://<file>, \
         postgres://... or https://<etcd>"
    )]
    StoreKind { store: String },
    #[error("--store-password-file only applies to a postgres:// store")]
    PasswordFile,
    #[error("--public-url={url}: must have the form https://<host>[:<port>]")]
    Url { url: String },
    #[error("the front listens on {listen}: set --public-url to the URL that clients use")]
    NoUrl { listen: String },
    #[error("{flag}: this flag is managed by the roll and cannot be overridden")]
    ReservedFlag { flag: String },
    #[error("{flag}: write each server flag as a single argument, like --flag=value")]
    SeparateValue { flag: String },
    #[error("at most {max} server flags are allowed")]
    TooManyFlags { max: usize },
}

impl Config {
    /// Returns the standby slot. A failover or a manual flip swaps it with the live slot.
    pub fn standby_slot(&self, front: &FrontStatus) -> Option<SlotName> {
        if self.standby_slot == front.live {
            front.standby.clone()
        } else {
            self.standby_slot.clone()
        }
    }

    /// Returns the store URL without its password, which is safe for a command line, and the
    /// password.
    pub fn store_and_password(&self) -> Result<(String, Option<String>), Error> {
        let (store, password) = split_password(&self.store);
        let Some(path) = &self.password_file else { return Ok((store, password)) };
        let text = std::fs::read_to_string(path);
        let text = text.map_err(|source| Error::Read { path: path.clone(), source })?;
        Ok((store, Some(text.trim_end_matches(['\r', '\n']).to_owned())))
    }

    pub fn read(path: &Path) -> Result<Option<Self>, Error> {
        files::read_document(path, FORMAT, VERSION)
    }

    pub fn write(&self, path: &Path) -> Result<(), Error> {
        files::write_document(path, FORMAT, VERSION, self)
    }
}

/// Checks that two slots can share the store. `slots` is the directory that contains the slots.
pub fn check_store(store: &str, slots: &Path) -> Result<(), InvalidConfig> {
    let redacted = || redact_store(store);
    let (scheme, rest) =
        store.split_once("://").ok_or_else(|| InvalidConfig::StoreKind { store: redacted() })?;
    match scheme {
        "sqlite" => {
            let file = Path::new(rest.split('?').next().unwrap_or_default());
            if !file.is_absolute() {
                return Err(InvalidConfig::StoreRelative { store: redacted() });
            }
            if is_inside(file, slots) {
                let dir = slots.display().to_string();
                return Err(InvalidConfig::StoreInside { store: redacted(), dir });
            }
            Ok(())
        }
        "postgres" | "postgresql" | "http" | "https" => Ok(()),
        _ => Err(InvalidConfig::StoreKind { store: redacted() }),
    }
}

/// Returns whether `file` is inside `dir`. Symlinks are resolved in the part of each path that
/// exists.
fn is_inside(file: &Path, dir: &Path) -> bool {
    let real = |path: &Path| {
        let existing = path.ancestors().find_map(|a| Some((a, a.canonicalize().ok()?)));
        existing.and_then(|(a, real)| Some(real.join(path.strip_prefix(a).ok()?)))
    };
    let file = real(file).unwrap_or_else(|| file.to_owned());
    file.starts_with(real(dir).unwrap_or_else(|| dir.to_owned()))
}

/// Returns the store URL without its password.
pub fn redact_store(store: &str) -> String {
    split_password(store).0
}

/// Splits the password off a PostgreSQL store. Every user of the host can read the arguments of a
/// process, so the password is passed in the environment.
pub fn split_password(store: &str) -> (String, Option<String>) {
    let is_postgres = store.starts_with("postgres");
    let split = is_postgres.then(|| url::split_password(store)).flatten();
    split.unwrap_or_else(|| (store.to_owned(), None))
}

/// Returns the database file if the store is SQLite.
pub fn sqlite_file(store: &str) -> Option<&Path> {
    let rest = store.strip_prefix("sqlite://")?;
    Some(Path::new(rest.split('?').next().unwrap_or_default()))
}

/// Validates a public URL and returns its host.
pub fn host_of(url: &str) -> Result<&str, InvalidConfig> {
    let invalid = || InvalidConfig::Url { url: url.to_owned() };
    let authority = url.strip_prefix("https://").ok_or_else(invalid)?;
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => {
            let (host, port) = rest.split_once(']').ok_or_else(invalid)?;
            (host, port.strip_prefix(':').or(port.is_empty().then_some("443")).ok_or_else(invalid)?)
        }
        None => authority.split_once(':').unwrap_or((authority, "443")),
    };
    let is_host_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | ':');
    match !host.is_empty()
        && host.chars().all(is_host_char)
        && port.parse::<u16>().is_ok_and(|p| p > 0)
    {
        true => Ok(host),
        false => Err(invalid()),
    }
}

/// Rejects flags that would conflict with the blue/green setup.
pub fn check_flags(flags: &[String]) -> Result<(), InvalidConfig> {
    const RESERVED: [&str; 19] = [
        "root-directory",
        "bind-address",
        "secure-port",
        "experimental-bind-free-port",
        "etcd-servers",
        "enable-leader-election",
        "leader-election-namespace",
        "leader-election-name",
        "run-controllers",
        "shard-base-url",
        "shard-external-url",
        "shard-virtual-workspace-url",
        "external-hostname",
        "kubeconfig-path",
        "authentication-admin-token-path",
        "tls-cert-file",
        "tls-private-key-file",
        "cert-dir",
        "profiler-address",
    ];
    if flags.len() > limits::START_FLAGS_MAX {
        return Err(InvalidConfig::TooManyFlags { max: limits::START_FLAGS_MAX });
    }
    for flag in flags {
        // We cannot tell which flag a separate value belongs to.
        if !flag.starts_with('-') {
            return Err(InvalidConfig::SeparateValue { flag: flag.clone() });
        }
        let name = flag.trim_start_matches('-').split('=').next().unwrap_or_default();
        if RESERVED.contains(&name) {
            return Err(InvalidConfig::ReservedFlag { flag: flag.clone() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn store_must_be_shareable() {
        let mut out = String::new();
        for store in [
            "sqlite:///var/lib/kcp/state.db?_journal=WAL",
            "sqlite:///var/lib/kcp/slots/a/root/state.db",
            "sqlite://state.db",
            "postgres://user:secret@host/kcp",
            "https://host:2379",
            "embedded",
            "mysql://user@host",
        ] {
            out += &match check_store(store, Path::new("/var/lib/kcp/slots")) {
                Ok(()) => format!("{}: yes\n", redact_store(store)),
                Err(error) => format!("{error}\n"),
            };
        }
        expect![[r#"
            sqlite:///var/lib/kcp/state.db?_journal=WAL: yes
            --store=sqlite:///var/lib/kcp/slots/a/root/state.db: the file must be outside /var/lib/kcp/slots, so that all slots can share it
            --store=sqlite://state.db: the file path must be absolute
            postgres://user@host/kcp: yes
            https://host:2379: yes
            --store=embedded: slots cannot share this kind of store; use sqlite://<file>, postgres://... or https://<etcd>
            --store=mysql://user@host: slots cannot share this kind of store; use sqlite://<file>, postgres://... or https://<etcd>
        "#]]
        .assert_eq(&out);
    }

    #[test]
    fn passwords_are_split_off() {
        let mut out = String::new();
        for store in [
            "postgres://u:s%40c:r@t@h/kcp?sslmode=disable",
            "postgres://u@h/kcp?sslmode=disable&password=a%26b",
            "postgres://h/kcp",
            "sqlite:///a:b@c",
        ] {
            out += &format!("{:?}\n", split_password(store));
        }
        expect![[r#"
            ("postgres://u@h/kcp?sslmode=disable", Some("s@c:r@t"))
            ("postgres://u@h/kcp?sslmode=disable", Some("a&b"))
            ("postgres://h/kcp", None)
            ("sqlite:///a:b@c", None)
        "#]]
        .assert_eq(&out);
    }

    #[test]
    fn detects_store_inside_slots_through_symlink() {
        let dir = tempfile::tempdir().expect("a directory");
        let slots = dir.path().join("slots");
        std::fs::create_dir_all(slots.join("a/root")).expect("create a directory");
        std::os::unix::fs::symlink(slots.join("a/root"), dir.path().join("x")).expect("link");
        let store = format!("sqlite://{}/x/state.db", dir.path().display());
        assert!(matches!(check_store(&store, &slots), Err(InvalidConfig::StoreInside { .. })));
    }

    #[test]
    fn parses_host_from_public_url() {
        let mut out = String::new();
        for url in [
            "https://127.0.0.1:6443",
            "https://kcp.example.com",
            "https://[::1]:6443",
            "https://[::1]",
            "https://[::1",
            "https://[::1]x",
            "http://kcp.example.com",
            "https://kcp.example.com/",
            "https://kcp.example.com:0",
            "https://kcp.example.com:99999",
            "https://",
            "https://a@b",
        ] {
            out += &format!("{url} {:?}\n", host_of(url).ok());
        }
        expect![[r#"
            https://127.0.0.1:6443 Some("127.0.0.1")
            https://kcp.example.com Some("kcp.example.com")
            https://[::1]:6443 Some("::1")
            https://[::1] Some("::1")
            https://[::1 None
            https://[::1]x None
            http://kcp.example.com None
            https://kcp.example.com/ None
            https://kcp.example.com:0 None
            https://kcp.example.com:99999 None
            https:// None
            https://a@b None
        "#]]
        .assert_eq(&out);
    }

    #[test]
    fn rejects_reserved_flags() {
        let check = |flags: &[&str]| {
            check_flags(&flags.iter().map(|f| (*f).to_owned()).collect::<Vec<_>>())
        };
        assert_eq!(check(&["-v=4", "--shutdown-delay-duration=1s"]), Ok(()));
        assert!(matches!(check(&["--secure-port=1"]), Err(InvalidConfig::ReservedFlag { .. })));
        assert!(matches!(
            check(&["-v=4", "--etcd-servers"]),
            Err(InvalidConfig::ReservedFlag { .. })
        ));
        assert!(matches!(
            check(&["--etcd-prefix", "/x"]),
            Err(InvalidConfig::SeparateValue { .. })
        ));
        assert!(matches!(check(&["-v=4"; 65]), Err(InvalidConfig::TooManyFlags { .. })));
    }
}

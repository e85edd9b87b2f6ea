//! What a roll is told once and keeps: `roll.json`.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use fp_base::url;
use fp_front::control::Status;
use fp_front::{Kind, SlotName};

use crate::files::{self, Error};
use crate::limits;

const FORMAT: &str = "kcp-roll";
const VERSION: u64 = 1;

/// The answers that later rolls need not be given again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Config {
    /// The store of all slots, as `--etcd-servers` says it; outside every slot's root.
    pub store: String,
    /// A file with the password of a PostgreSQL store. It is read whenever a process starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// What clients and stored objects call the front, without a slash at its end.
    pub public_url: String,
    /// What runs in the slots from the last roll on.
    pub program: Program,
    /// A second slot is kept ready.
    #[serde(default)]
    pub standby: bool,
    /// The slot that was started as the standby.
    #[serde(default)]
    pub warm: Option<SlotName>,
}

/// What is started in a slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Program {
    pub kind: Kind,
    pub binary: PathBuf,
    /// Flags of `start` besides those that every slot gets.
    pub flags: Vec<String>,
}

/// Why an answer cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("the store is not known: give it with --store=sqlite://<file> or postgres://...")]
    NoStore,
    #[error("--store={store}: it lies inside of {folder}, where only one slot would have it")]
    StoreInside { store: String, folder: String },
    #[error("--store={store}: the file's name must begin with a slash")]
    StoreRelative { store: String },
    #[error(
        "--store={store}: is not a store outside the slot directories; use sqlite://<file>, postgres://... or https://<etcd>"
    )]
    StoreKind { store: String },
    #[error("--store-password-file only applies to a postgres:// store")]
    PasswordFile,
    #[error("--public-url={url}: is not of the form https://<host>[:<port>]")]
    Url { url: String },
    #[error("the front listens on {listen}: say with --public-url what clients call it")]
    NoUrl { listen: String },
    #[error("{flag}: every slot gets it from the roll")]
    Flag { flag: String },
    #[error("{flag}: write a flag of start and its value in one, as --flag=value")]
    Apart { flag: String },
    #[error("there are more than {max} flags for start")]
    ManyFlags { max: usize },
}

impl Config {
    /// The standby's slot. A failover or a flip by hand swaps it with the live one.
    pub fn standby_slot(&self, front: &Status) -> Option<SlotName> {
        if self.warm == front.live { front.standby.clone() } else { self.warm.clone() }
    }

    /// The store as a command line may show it, and its password.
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

/// Checks that a store is one that two slots can share. `slots` is the folder of the slots.
pub fn check_store(store: &str, slots: &Path) -> Result<(), Unusable> {
    let shown = || shown_store(store);
    let (scheme, rest) =
        store.split_once("://").ok_or_else(|| Unusable::StoreKind { store: shown() })?;
    match scheme {
        "sqlite" => {
            let file = Path::new(rest.split('?').next().unwrap_or_default());
            if !file.is_absolute() {
                return Err(Unusable::StoreRelative { store: shown() });
            }
            if lies_inside(file, slots) {
                let folder = slots.display().to_string();
                return Err(Unusable::StoreInside { store: shown(), folder });
            }
            Ok(())
        }
        "postgres" | "postgresql" | "http" | "https" => Ok(()),
        _ => Err(Unusable::StoreKind { store: shown() }),
    }
}

/// Links are followed as far as there is something to follow.
fn lies_inside(file: &Path, folder: &Path) -> bool {
    let real = |path: &Path| {
        let there = path.ancestors().find_map(|a| Some((a, a.canonicalize().ok()?)));
        there.and_then(|(a, real)| Some(real.join(path.strip_prefix(a).ok()?)))
    };
    let file = real(file).unwrap_or_else(|| file.to_owned());
    file.starts_with(real(folder).unwrap_or_else(|| folder.to_owned()))
}

/// A store without its password.
pub fn shown_store(store: &str) -> String {
    split_password(store).0
}

/// Splits the password off a PostgreSQL store. Every user of the host can read the arguments of a
/// process, so the password is passed in the environment.
pub fn split_password(store: &str) -> (String, Option<String>) {
    let is_postgres = store.starts_with("postgres");
    let split = is_postgres.then(|| url::split_password(store)).flatten();
    split.unwrap_or_else(|| (store.to_owned(), None))
}

/// The file of an SQLite store.
pub fn sqlite_file(store: &str) -> Option<&Path> {
    let rest = store.strip_prefix("sqlite://")?;
    Some(Path::new(rest.split('?').next().unwrap_or_default()))
}

/// Host and port of a public URL; the port is 443 where none is named.
pub fn host_of(url: &str) -> Result<&str, Unusable> {
    let wrong = || Unusable::Url { url: url.to_owned() };
    let authority = url.strip_prefix("https://").ok_or_else(wrong)?;
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => {
            let (host, port) = rest.split_once(']').ok_or_else(wrong)?;
            (host, port.strip_prefix(':').or(port.is_empty().then_some("443")).ok_or_else(wrong)?)
        }
        None => authority.split_once(':').unwrap_or((authority, "443")),
    };
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | ':');
    match !host.is_empty() && host.chars().all(fits) && port.parse::<u16>().is_ok_and(|p| p > 0) {
        true => Ok(host),
        false => Err(wrong()),
    }
}

/// Refuses flags that would take a slot out of the pair.
pub fn check_flags(flags: &[String]) -> Result<(), Unusable> {
    const OWN: [&str; 19] = [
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
        return Err(Unusable::ManyFlags { max: limits::START_FLAGS_MAX });
    }
    for flag in flags {
        // A value that stands alone could be taken for anything.
        if !flag.starts_with('-') {
            return Err(Unusable::Apart { flag: flag.clone() });
        }
        let name = flag.trim_start_matches('-').split('=').next().unwrap_or_default();
        if OWN.contains(&name) {
            return Err(Unusable::Flag { flag: flag.clone() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn stores_lie_outside_of_the_slots() {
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
                Ok(()) => format!("{}: yes\n", shown_store(store)),
                Err(error) => format!("{error}\n"),
            };
        }
        expect![[r#"
            sqlite:///var/lib/kcp/state.db?_journal=WAL: yes
            --store=sqlite:///var/lib/kcp/slots/a/root/state.db: it lies inside of /var/lib/kcp/slots, where only one slot would have it
            --store=sqlite://state.db: the file's name must begin with a slash
            postgres://user@host/kcp: yes
            https://host:2379: yes
            --store=embedded: is not a store outside the slot directories; use sqlite://<file>, postgres://... or https://<etcd>
            --store=mysql://user@host: is not a store outside the slot directories; use sqlite://<file>, postgres://... or https://<etcd>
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
    fn a_link_does_not_hide_where_a_store_lies() {
        let folder = tempfile::tempdir().expect("a folder");
        let slots = folder.path().join("slots");
        std::fs::create_dir_all(slots.join("a/root")).expect("make a folder");
        std::os::unix::fs::symlink(slots.join("a/root"), folder.path().join("x")).expect("link");
        let store = format!("sqlite://{}/x/state.db", folder.path().display());
        assert!(matches!(check_store(&store, &slots), Err(Unusable::StoreInside { .. })));
    }

    #[test]
    fn public_urls_have_a_host() {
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
    fn flags_of_the_roll_are_refused() {
        let check = |flags: &[&str]| {
            check_flags(&flags.iter().map(|f| (*f).to_owned()).collect::<Vec<_>>())
        };
        assert_eq!(check(&["-v=4", "--shutdown-delay-duration=1s"]), Ok(()));
        assert!(matches!(check(&["--secure-port=1"]), Err(Unusable::Flag { .. })));
        assert!(matches!(check(&["-v=4", "--etcd-servers"]), Err(Unusable::Flag { .. })));
        assert!(matches!(check(&["--etcd-prefix", "/x"]), Err(Unusable::Apart { .. })));
        assert!(matches!(check(&["-v=4"; 65]), Err(Unusable::ManyFlags { .. })));
    }
}

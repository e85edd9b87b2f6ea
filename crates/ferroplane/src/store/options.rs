//! The validated options of `store`.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use fp_store_etcd::Servers;
use fp_store_sql::{Dsn, redact_dsn};

use super::flags::Args;
use crate::flags::Error;

/// kine's default database file.
const DEFAULT_FILE: &str = "./db/state.db";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listen {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Backend {
    /// A non-persistent store.
    Memory,
    Sqlite(PathBuf),
    Postgres(Box<Dsn>),
    /// Only used by the operator commands. It is never served, because clients can connect to etcd
    /// directly.
    Etcd(Box<Servers>),
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Memory => f.write_str("memory://"),
            Self::Sqlite(path) => write!(f, "sqlite://{}", path.display()),
            Self::Postgres(dsn) => dsn.fmt(f),
            Self::Etcd(servers) => servers.fmt(f),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricsListen {
    Off,
    /// `is_explicit` is true if the address was configured rather than defaulted.
    On {
        addr: SocketAddr,
        is_explicit: bool,
    },
}

#[derive(Clone, Debug)]
pub struct TlsFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
    pub trusted_ca: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct Options {
    pub listen: Listen,
    pub backend: Backend,
    pub tls: Option<TlsFiles>,
    pub metrics: MetricsListen,
    pub metrics_ignore_tls: bool,
    pub progress_interval: Duration,
    pub version: String,
    pub compact_interval: Option<Duration>,
    pub compact_min_retain: u32,
    pub cache_bytes: usize,
    pub json_logs: bool,
    pub debug: bool,
}

impl Options {
    /// Validates the flags. Returns the options and warnings about ignored flags.
    pub fn from_flags(flags: &Args<'_>) -> Result<(Self, Vec<String>), Error> {
        let backend = backend(flags, &flags.text("endpoint"))?;
        if let Backend::Etcd(servers) = &backend {
            let message = "is an etcd endpoint; clients can connect to it directly";
            return Err(Error::value("endpoint", servers.to_string(), message));
        }
        let warnings = flags.check_supported()?;
        let (listen, requires_tls) = listen(&flags.text("listen-address"))?;
        let tls = tls(flags)?;
        if requires_tls && tls.is_none() {
            let message = "needs --server-cert-file and --server-key-file";
            return Err(Error::value("listen-address", flags.text("listen-address"), message));
        }
        let interval = flags.duration("compact-interval")?;
        let progress_interval = flags.duration("watch-progress-notify-interval")?;
        if progress_interval.is_zero() {
            let (flag, message) = ("watch-progress-notify-interval", "must be positive");
            return Err(Error::value(flag, flags.text(flag), message));
        }
        let retain = flags.text("compact-min-retain");
        let cache = flags.text("cache-mib");
        let cache_mib: u32 = cache
            .parse()
            .map_err(|e| Error::value("cache-mib", cache, format!("is not a valid number: {e}")))?;
        let options = Self {
            listen,
            backend,
            tls,
            metrics: metrics(flags)?,
            metrics_ignore_tls: flags.bool("metrics-ignore-tls-config")?,
            progress_interval,
            version: version(flags.text("emulated-etcd-version"))?,
            compact_interval: (!interval.is_zero()).then_some(interval),
            compact_min_retain: retain.parse().map_err(|e| {
                Error::value("compact-min-retain", retain, format!("is not a valid number: {e}"))
            })?,
            cache_bytes: cache_mib as usize * (1 << 20),
            json_logs: match flags.text("log-format").as_str() {
                "plain" => false,
                "json" => true,
                other => return Err(Error::value("log-format", other, "must be plain or json")),
            },
            debug: flags.bool("debug")?,
        };
        Ok((options, warnings))
    }
}

/// Parses a listen address. Also returns whether its scheme requires TLS.
fn listen(text: &str) -> Result<(Listen, bool), Error> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("tcp", text));
    match scheme {
        "unix" if rest.is_empty() => {
            Err(Error::value("listen-address", text, "has no path; use unix://<path>"))
        }
        "unix" => Ok((Listen::Unix(rest.into()), false)),
        "tcp" | "http" | "https" => {
            let addr = address("listen-address", rest.trim_end_matches('/'))?;
            Ok((Listen::Tcp(addr), scheme == "https"))
        }
        _ => Err(Error::value(
            "listen-address",
            text,
            "must be host:port or an http, https, tcp or unix URL",
        )),
    }
}

fn address(flag: &'static str, text: &str) -> Result<SocketAddr, Error> {
    if let Some(port) = text.strip_prefix(':').and_then(|port| port.parse().ok()) {
        return Ok(SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port));
    }
    let found = text.to_socket_addrs().ok().and_then(|mut all| all.next());
    found.ok_or_else(|| Error::value(flag, text, "must be an address of the form host:port"))
}

/// The flags that configure TLS to the database, as in kine.
const DATABASE_FLAGS: [&str; 3] = ["ca-file", "cert-file", "key-file"];

fn etcd(flags: &Args<'_>, text: &str) -> Result<Backend, Error> {
    let [ca, certificate, key] =
        DATABASE_FLAGS.map(|flag| flags.non_empty(flag).map(PathBuf::from));
    let urls: Vec<_> = text.split(',').collect();
    let tls = fp_store_etcd::TlsFiles { ca, certificate, key };
    match Servers::parse(&urls, tls) {
        Ok(servers) => Ok(Backend::Etcd(servers.into())),
        Err(e) => Err(Error::value("endpoint", redact_endpoint(text), e.to_string())),
    }
}

fn postgres(flags: &Args<'_>, text: &str) -> Result<Backend, Error> {
    let [ca, certificate, key] =
        DATABASE_FLAGS.map(|flag| flags.non_empty(flag).map(PathBuf::from));
    let tls = fp_store_sql::TlsFiles { ca, certificate, key };
    let password = std::env::var("PGPASSWORD").ok();
    match Dsn::parse(text, tls, password.as_deref()) {
        Ok(dsn) => Ok(Backend::Postgres(dsn.into())),
        Err(e) => Err(Error::value("endpoint", redact_dsn(text), e.reason())),
    }
}

pub fn backend(flags: &Args<'_>, text: &str) -> Result<Backend, Error> {
    let (scheme, rest) = text.split_once("://").unwrap_or((text, ""));
    if matches!(scheme, "postgres" | "postgresql") {
        return postgres(flags, text);
    }
    if matches!(scheme, "http" | "https" | "unix") {
        return etcd(flags, text);
    }
    if let Some((flag, file)) = DATABASE_FLAGS.iter().find_map(|f| Some((*f, flags.non_empty(f)?)))
    {
        return Err(Error::value(flag, file, "only applies to a postgres:// or https:// store"));
    }
    let invalid = |message: &str| Err(Error::value("endpoint", redact_endpoint(text), message));
    match scheme {
        "sqlite" => {
            let path = rest.split('?').next().unwrap_or_default();
            let path = if path.is_empty() { DEFAULT_FILE } else { path };
            if path == ":memory:" {
                return invalid("use memory:// for a non-persistent store");
            }
            Ok(Backend::Sqlite(path.into()))
        }
        "memory" => Ok(Backend::Memory),
        "mysql" | "nats" | "jetstream" | "t4" => {
            invalid("this kind of store is not supported; use sqlite://<file> or postgres://...")
        }
        _ => invalid("is not a valid store; use sqlite://<file>, postgres://... or memory://"),
    }
}

fn tls(flags: &Args<'_>) -> Result<Option<TlsFiles>, Error> {
    let path = |name| flags.non_empty(name).map(PathBuf::from);
    let trusted_ca = path("trusted-ca-file");
    match (path("server-cert-file"), path("server-key-file")) {
        (Some(cert), Some(key)) => Ok(Some(TlsFiles { cert, key, trusted_ca })),
        (None, None) => match trusted_ca {
            None => Ok(None),
            Some(ca) => {
                let message = "needs --server-cert-file and --server-key-file";
                Err(Error::value("trusted-ca-file", ca.display().to_string(), message))
            }
        },
        (Some(cert), None) => {
            let cert = cert.display().to_string();
            Err(Error::value("server-cert-file", cert, "needs --server-key-file"))
        }
        (None, Some(key)) => {
            let key = key.display().to_string();
            Err(Error::value("server-key-file", key, "needs --server-cert-file"))
        }
    }
}

fn metrics(flags: &Args<'_>) -> Result<MetricsListen, Error> {
    let flag = "metrics-bind-address";
    match flags.text(flag).as_str() {
        "0" => Ok(MetricsListen::Off),
        text => Ok(MetricsListen::On {
            addr: address(flag, text)?,
            is_explicit: flags.non_empty(flag).is_some(),
        }),
    }
}

/// Validates the emulated version. Kubernetes parses it, and only requests progress notifications
/// if it is recent enough.
fn version(text: String) -> Result<String, Error> {
    let is_number = |part: &str| part.parse::<u32>().is_ok();
    match text.split('.').collect::<Vec<_>>()[..] {
        [major, minor, patch] if [major, minor, patch].iter().all(|p| is_number(p)) => Ok(text),
        _ => Err(Error::value("emulated-etcd-version", text, "must be of the form 3.6.11")),
    }
}

fn redact_endpoint(text: &str) -> String {
    if text.contains("://") { redact_dsn(text) } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::super::{command::command, flags::FLAGS};
    use super::*;

    fn check(args: &[&str], variables: &[(&str, &str)], want: Expect) {
        let args = std::iter::once(&"store").chain(args);
        let matches = command().try_get_matches_from(args).expect("valid flags");
        let env_var = |name: &str| {
            variables.iter().find(|(v, _)| *v == name).map(|(_, value)| (*value).to_owned())
        };
        let flags = Args { matches: &matches, env_var: &env_var };
        let actual = match Options::from_flags(&flags) {
            Err(error) => error.to_string(),
            Ok((o, warnings)) => {
                let tls = o.tls.map(|tls| tls.cert.display().to_string());
                let (listen, metrics) = (o.listen, o.metrics);
                let interval = o.compact_interval;
                format!("{listen:?} {} {tls:?} {metrics:?} {interval:?} {warnings:?}", o.backend)
            }
        };
        want.assert_eq(&actual);
    }

    #[test]
    fn errors_omit_the_password() {
        check(
            &["--endpoint=mysql://user:secret@host/db"],
            &[],
            expect![
                "--endpoint=mysql://user@host/db: this kind of store is not supported; use sqlite://<file> or postgres://..."
            ],
        );
    }

    #[test]
    fn parses_flags_and_env_vars() {
        check(
            &[],
            &[],
            expect![
                "Tcp(0.0.0.0:2379) sqlite://./db/state.db None On { addr: 0.0.0.0:8080, is_explicit: false } None []"
            ],
        );
        check(
            &["--listen-address=unix:///run/kine.sock", "--metrics-bind-address=0"],
            &[],
            expect![[r#"Unix("/run/kine.sock") sqlite://./db/state.db None Off None []"#]],
        );
        check(
            &["--listen-address", "http://127.0.0.1:1", "--endpoint=sqlite:///a/b.db?_journal=WAL"],
            &[("KINE_LISTEN_ADDRESS", "127.0.0.1:2"), ("KINE_METRICS_BIND_ADDRESS", "127.0.0.1:3")],
            expect![
                "Tcp(127.0.0.1:1) sqlite:///a/b.db None On { addr: 127.0.0.1:3, is_explicit: true } None []"
            ],
        );
        check(
            &["--server-cert-file=c", "--server-key-file=k", "--compact-interval=5m"],
            &[("KINE_ENDPOINT", "memory://"), ("KINE_POLL_BATCH_SIZE", "7")],
            expect![[
                r#"Tcp(0.0.0.0:2379) memory:// Some("c") On { addr: 0.0.0.0:8080, is_explicit: false } Some(300s) ["--poll-batch-size has no effect here: commits are pushed to watchers without polling"]"#
            ]],
        );
    }

    #[test]
    fn rejects_invalid_flags() {
        let assert_rejected = |args: &[&str], want| check(args, &[], want);
        assert_rejected(
            &["--endpoint=postgres://u:secret@h/d?sslmode=what"],
            expect![
                "--endpoint=postgres://u@h/d?sslmode=what: sslmode=what is not disable, allow, prefer, require, verify-ca or verify-full"
            ],
        );
        assert_rejected(
            &["--ca-file=c"],
            expect!["--ca-file=c: only applies to a postgres:// or https:// store"],
        );
        assert_rejected(
            &["--endpoint=nats://h"],
            expect![
                "--endpoint=nats://h: this kind of store is not supported; use sqlite://<file> or postgres://..."
            ],
        );
        assert_rejected(
            &["--endpoint=http://h:1"],
            expect![
                "--endpoint=http://h:1: is an etcd endpoint; clients can connect to it directly"
            ],
        );
        assert_rejected(
            &["--endpoint=what"],
            expect![
                "--endpoint=what: is not a valid store; use sqlite://<file>, postgres://... or \
                 memory://"
            ],
        );
        assert_rejected(&["--s3-bucket=b"], expect!["--s3-bucket=b: requires kine's t4 driver"]);
        assert_rejected(
            &["--listen-address=https://127.0.0.1:1"],
            expect![
                "--listen-address=https://127.0.0.1:1: needs --server-cert-file and --server-key-file"
            ],
        );
        assert_rejected(
            &["--listen-address=127.0.0.1"],
            expect!["--listen-address=127.0.0.1: must be an address of the form host:port"],
        );
        assert_rejected(
            &["--server-cert-file=c"],
            expect!["--server-cert-file=c: needs --server-key-file"],
        );
        assert_rejected(
            &["--trusted-ca-file=c"],
            expect!["--trusted-ca-file=c: needs --server-cert-file and --server-key-file"],
        );
        assert_rejected(
            &["--emulated-etcd-version=3.6"],
            expect!["--emulated-etcd-version=3.6: must be of the form 3.6.11"],
        );
        assert_rejected(&["--log-format=xml"], expect!["--log-format=xml: must be plain or json"]);
        assert_rejected(
            &["--watch-progress-notify-interval=0"],
            expect!["--watch-progress-notify-interval=0: must be positive"],
        );
        check(
            &[],
            &[("KINE_METRICS_ENABLE_PROFILING", "true")],
            expect!["--metrics-enable-profiling=true: there is no Go profiler in this program"],
        );
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<_> = FLAGS.iter().map(|flag| flag.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), FLAGS.len());
    }
}

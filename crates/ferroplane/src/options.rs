//! The validated options of `start`. Later steps read these instead of the flags.

pub mod shutdown;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fp_kcp::admission::counts::SizeLimits;
use fp_net::dial::{Network, ParseNetworkError};
use fp_store_etcd::Servers;
use fp_store_sql::{Dsn, TlsFiles, redact_dsn};
use fp_verbs::limits::fairness::{self, Limits};

use self::shutdown::ShutdownOptions;
use crate::audit::AuditOptions;
use crate::auth::options::AuthOptions;
use crate::flags::{Args, Error};
use crate::{feature_gates, machine, unenforced};

const BATTERIES: &[&str] = &["admin", "metrics-viewer", "user", "workspace-types"];
const BATTERIES_DEFAULT: &[&str] = &["admin", "workspace-types"];

/// The storage backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreChoice {
    /// A SQLite file in the root directory.
    Embedded,
    Sqlite(PathBuf),
    Postgres(Box<Dsn>),
    Etcd(Box<Servers>),
}

#[derive(Clone, Debug)]
pub struct Tls {
    /// The certificate and key files from the flags. If `None`, the files in `cert_dir` are used.
    pub cert_and_key: Option<(PathBuf, PathBuf)>,
    pub cert_dir: Option<PathBuf>,
    /// Additional certificates, each with its key and host names. If no names are listed, those in
    /// the certificate are used.
    pub sni: Vec<(PathBuf, PathBuf, Vec<String>)>,
    pub tls13_only: bool,
    /// Cipher suites, using Go's names. Empty means the default set.
    pub cipher_suites: Vec<String>,
    pub client_ca: Option<PathBuf>,
    pub proxy_ca: Option<PathBuf>,
    pub http2: bool,
    pub h2_streams_max: u32,
}

/// Leader election settings.
#[derive(Clone, Debug)]
pub struct ElectionOptions {
    pub namespace: String,
    pub name: String,
    pub lease_duration: Duration,
    pub renew_deadline: Duration,
    pub retry_period: Duration,
}

#[derive(Clone, Debug)]
pub struct Options {
    /// The root directory. If `None`, no files are written.
    pub root: Option<PathBuf>,
    pub bind: IpAddr,
    /// 0 only with `--experimental-bind-free-port`.
    pub port: u16,
    pub external_hostname: Option<String>,
    /// The port in `--external-hostname`, if it has one.
    pub external_port: Option<u16>,
    pub shard_base_url: Option<String>,
    pub shard_external_url: Option<String>,
    pub shard_virtual_workspace_url: Option<String>,
    pub tls: Tls,
    pub auth: AuthOptions,
    pub root_ca: Option<PathBuf>,
    /// The internal networks in which users' webhooks and OIDC issuers may be called.
    pub outbound_networks: Vec<Network>,
    pub sizes: SizeLimits,
    pub kubeconfig: Option<PathBuf>,
    pub admin_token_store: Option<PathBuf>,
    pub batteries: Vec<String>,
    pub home_workspaces: bool,
    pub home_creator_groups: Vec<String>,
    pub store: StoreChoice,
    /// The prefix of all store keys, without a trailing slash.
    pub prefix: String,
    pub compact_interval: Option<Duration>,
    /// The features that the operator accepts as unenforced.
    pub accept_unenforced: Vec<unenforced::Feature>,
    pub run_controllers: bool,
    /// `None` if leader election is disabled.
    pub election: Option<ElectionOptions>,
    pub shutdown: ShutdownOptions,
    /// The fraction of HTTP/2 requests that trigger a GOAWAY.
    pub goaway_chance: f64,
    /// `None` if fairness is disabled.
    pub fairness: Option<Limits>,
    pub audit: Option<AuditOptions>,
    pub run_virtual_workspaces: bool,
    pub mapping_file: Option<PathBuf>,
    pub tracing_file: Option<PathBuf>,
    pub profiling: bool,
    pub json_logs: bool,
    pub verbosity: u8,
    /// Whether `-v` was passed, which enables full logging on a terminal.
    pub verbose: bool,
}

impl Options {
    /// Validates the flags. Returns the options and any warnings.
    pub fn from_flags(flags: &Args<'_>) -> Result<(Self, Vec<String>), Error> {
        let mut warnings = flags.check_supported()?;
        warnings.extend(feature_gates::check(&flags.list("feature-gates").unwrap_or_default())?);
        let root = match flags.text("root-directory") {
            Some("") => None,
            Some(dir) => Some(PathBuf::from(dir)),
            None => Some(PathBuf::from(".kcp")),
        };
        if let Some(name) = flags.non_empty("shard-name")
            && name != "root"
        {
            return Err(Error::value(
                "shard-name",
                name,
                "only the root shard is served by this version",
            ));
        }
        let store = store_choice(flags, root.is_some())?;
        let in_root = |file: &str| root.as_ref().map(|r| r.join(file));
        let (external_hostname, external_port) = external_address(flags)?;
        let options = Self {
            bind: address(flags)?,
            port: port(flags)?,
            external_hostname,
            external_port,
            shard_base_url: flags.https_url("shard-base-url")?,
            shard_external_url: flags.https_url("shard-external-url")?,
            shard_virtual_workspace_url: flags.https_url("shard-virtual-workspace-url")?,
            tls: tls(flags, root.as_deref())?,
            auth: AuthOptions::from_flags(flags)?,
            root_ca: flags.non_empty("root-ca-file").map(PathBuf::from),
            outbound_networks: outbound_networks(flags)?,
            sizes: sizes(flags)?,
            kubeconfig: in_root(flags.non_empty("kubeconfig-path").unwrap_or("admin.kubeconfig")),
            admin_token_store: in_root(
                flags.non_empty("authentication-admin-token-path").unwrap_or(".admin-token-store"),
            ),
            batteries: batteries(flags.list("batteries-included").as_deref())?,
            home_workspaces: flags.bool("enable-home-workspaces", true)?,
            home_creator_groups: flags
                .list("home-workspaces-home-creator-groups")
                .unwrap_or_else(|| vec!["system:authenticated".into()]),
            store,
            prefix: prefix(flags)?,
            compact_interval: Some(
                flags.duration("etcd-compaction-interval", Duration::from_secs(300))?,
            )
            .filter(|d| !d.is_zero()),
            accept_unenforced: unenforced::accepted(flags)?,
            run_controllers: flags.bool("run-controllers", true)?,
            election: election(flags)?,
            shutdown: ShutdownOptions::from_flags(flags)?,
            goaway_chance: goaway_chance(flags)?,
            fairness: fairness(flags)?,
            audit: AuditOptions::from_flags(flags, &mut warnings)?,
            run_virtual_workspaces: flags.bool("run-virtual-workspaces", true)?,
            mapping_file: flags.non_empty("miniproxy-mapping-file").map(PathBuf::from),
            tracing_file: flags.non_empty("tracing-config-file").map(PathBuf::from),
            profiling: flags.bool("profiling", false)?,
            json_logs: json_logs(flags)?,
            verbosity: flags.number("v", 2)?,
            verbose: flags.text("v").is_some(),
            root,
        };
        Ok((options, warnings))
    }

    pub fn has_battery(&self, name: &str) -> bool {
        self.batteries.iter().any(|b| b == name)
    }
}

fn address(flags: &Args<'_>) -> Result<IpAddr, Error> {
    let text = flags.non_empty("bind-address").unwrap_or("0.0.0.0");
    text.parse().map_err(|_| Error::value("bind-address", text, "must be an IP address"))
}

fn port(flags: &Args<'_>) -> Result<u16, Error> {
    let port = flags.number("secure-port", 6443)?;
    match (port, flags.bool("experimental-bind-free-port", false)?) {
        (0, false) => Err(Error::value("secure-port", "0", "needs --experimental-bind-free-port")),
        (1.., true) => {
            Err(Error::value("experimental-bind-free-port", "true", "needs --secure-port=0"))
        }
        _ => Ok(port),
    }
}

fn tls(flags: &Args<'_>, root: Option<&Path>) -> Result<Tls, Error> {
    let cert_and_key =
        match (flags.non_empty("tls-cert-file"), flags.non_empty("tls-private-key-file")) {
            (Some(cert), Some(key)) => Some((cert.into(), key.into())),
            (None, None) => None,
            (Some(cert), None) => {
                return Err(Error::value(
                    "tls-cert-file",
                    cert,
                    "needs --tls-private-key-file too",
                ));
            }
            (None, Some(key)) => {
                return Err(Error::value("tls-private-key-file", key, "needs --tls-cert-file too"));
            }
        };
    let tls13_only = match flags.non_empty("tls-min-version") {
        None | Some("VersionTLS12") => false,
        Some("VersionTLS13") => true,
        Some(other) => {
            return Err(Error::value(
                "tls-min-version",
                other,
                "must be VersionTLS12 or VersionTLS13",
            ));
        }
    };
    Ok(Tls {
        cert_and_key,
        cert_dir: flags
            .non_empty("cert-dir")
            .map(PathBuf::from)
            .or_else(|| root.map(Path::to_owned)),
        sni: sni_certificates(flags)?,
        tls13_only,
        cipher_suites: flags.list("tls-cipher-suites").unwrap_or_default(),
        client_ca: flags.non_empty("client-ca-file").map(PathBuf::from),
        proxy_ca: flags.non_empty("requestheader-client-ca-file").map(PathBuf::from),
        http2: !flags.bool("disable-http2-serving", false)?,
        h2_streams_max: flags.number("http2-max-streams-per-connection", 250)?,
    })
}

/// Parses `cert,key` or `cert,key:name,name`. The flag is repeated for each certificate
/// (apiserver's `NamedCertKey`).
fn sni_certificates(flags: &Args<'_>) -> Result<Vec<(PathBuf, PathBuf, Vec<String>)>, Error> {
    flags
        .all("tls-sni-cert-key")
        .map(|text| {
            let (cert_and_key, names) = text.split_once(':').unwrap_or((text, ""));
            let (cert, key) = cert_and_key.split_once(',').ok_or_else(|| {
                Error::value("tls-sni-cert-key", text, "must be cert,key or cert,key:names")
            })?;
            let names = names.split(',').filter(|n| !n.is_empty()).map(str::to_owned).collect();
            Ok((cert.into(), key.into(), names))
        })
        .collect()
}

/// Parses the election flags. Applies client-go's checks, and requires a duration that a Lease can
/// store. kcp hardcodes 60 s, 5 s and 2 s. Our 8 s default lets another server take over within ten
/// seconds of a crash.
fn election(flags: &Args<'_>) -> Result<Option<ElectionOptions>, Error> {
    const LEASE: &str = "leader-election-lease-duration";
    const DEADLINE: &str = "leader-election-renew-deadline";
    const RETRY: &str = "leader-election-retry-period";
    let enabled = flags.bool("enable-leader-election", false)?;
    let lease_duration = flags.duration(LEASE, Duration::from_secs(8))?;
    let renew_deadline = flags.duration(DEADLINE, Duration::from_secs(5))?;
    let retry_period = flags.duration(RETRY, Duration::from_secs(2))?;
    let invalid =
        |flag, value: Duration, message: &str| Error::value(flag, format!("{value:?}"), message);
    if lease_duration.subsec_nanos() != 0 || lease_duration.is_zero() {
        return Err(invalid(LEASE, lease_duration, "must be a positive whole number of seconds"));
    }
    if renew_deadline >= lease_duration {
        let message = "must be shorter than --leader-election-lease-duration";
        return Err(invalid(DEADLINE, renew_deadline, message));
    }
    // client-go's JitterFactor.
    if retry_period.is_zero() || retry_period.mul_f64(1.2) >= renew_deadline {
        let message =
            "must be positive and less than --leader-election-renew-deadline divided by 1.2";
        return Err(invalid(RETRY, retry_period, message));
    }
    let text =
        |flag: &'static str, default: &str| flags.non_empty(flag).unwrap_or(default).to_owned();
    Ok(enabled.then(|| ElectionOptions {
        namespace: text("leader-election-namespace", "kube-system"),
        name: text("leader-election-name", "kcp-controllers"),
        lease_duration,
        renew_deadline,
        retry_period,
    }))
}

fn sizes(flags: &Args<'_>) -> Result<SizeLimits, Error> {
    // An object uses slightly more memory than its JSON size.
    let default_total_mib = (machine::memory_bytes() / 2) >> 20;
    Ok(SizeLimits {
        workspace_bytes: flags.number::<u64>("max-workspace-mib", 1024)?.saturating_mul(1 << 20),
        total_bytes: flags.number("max-total-mib", default_total_mib)?.saturating_mul(1 << 20),
    })
}

fn fairness(flags: &Args<'_>) -> Result<Option<Limits>, Error> {
    const MAX: usize = 1_000_000;
    let within = |flag, default, range: std::ops::RangeInclusive<usize>| match flags
        .number(flag, default)?
    {
        n if range.contains(&n) => Ok(n),
        n => Err(Error::value(
            flag,
            n.to_string(),
            format!("must be between {} and {}", range.start(), range.end()),
        )),
    };
    let limits = Limits {
        seats: within("max-requests-inflight", fairness::SEATS, 1..=MAX)?,
        admin_seats: within("fairness-admin-seats", fairness::ADMIN_SEATS, 0..=MAX)?,
        flow_seats: within("fairness-flow-seats", fairness::FLOW_SEATS, 1..=MAX)?,
        flow_queue: within("fairness-flow-queue", fairness::FLOW_QUEUE, 0..=MAX)?,
        queue_wait: flags.duration("fairness-queue-wait", fairness::QUEUE_WAIT)?,
        flow_cpu_percent: within("fairness-flow-cpu-percent", fairness::FLOW_CPU_PERCENT, 1..=100)?,
    };
    Ok(flags.bool("enable-priority-and-fairness", true)?.then_some(limits))
}

fn outbound_networks(flags: &Args<'_>) -> Result<Vec<Network>, Error> {
    const FLAG: &str = "outbound-allowed-networks";
    let networks = flags.list(FLAG).unwrap_or_default();
    let parse = |text: &String| {
        text.parse().map_err(|e: ParseNetworkError| Error::value(FLAG, text.clone(), e.to_string()))
    };
    networks.iter().map(parse).collect()
}

/// Splits `--external-hostname` into a host and an optional port.
fn external_address(flags: &Args<'_>) -> Result<(Option<String>, Option<u16>), Error> {
    const FLAG: &str = "external-hostname";
    let text = flags.non_empty(FLAG);
    let Some(text) = text.filter(|text| text.parse::<IpAddr>().is_err()) else {
        return Ok((text.map(str::to_owned), None));
    };
    let invalid =
        || Error::value(FLAG, text, "must be a host name or an address, with an optional port");
    let authority: http::uri::Authority = text.parse().map_err(|_| invalid())?;
    let (host, port) = (authority.host(), authority.port_u16());
    let bare_host = host.trim_matches(['[', ']']);
    let is_name =
        !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    let is_valid = (is_name || bare_host.parse::<IpAddr>().is_ok()) && port != Some(0);
    if !is_valid || text != port.map_or(host.to_owned(), |port| format!("{host}:{port}")) {
        return Err(invalid());
    }
    Ok((Some(bare_host.to_owned()), port))
}

fn goaway_chance(flags: &Args<'_>) -> Result<f64, Error> {
    const FLAG: &str = "goaway-chance";
    let chance = flags.number(FLAG, 0.0)?;
    if !(0.0..=0.02).contains(&chance) {
        let text = flags.non_empty(FLAG).unwrap_or_default();
        return Err(Error::value(FLAG, text, "can not be less than 0 or greater than 0.02"));
    }
    Ok(chance)
}

fn json_logs(flags: &Args<'_>) -> Result<bool, Error> {
    match flags.non_empty("logging-format") {
        None | Some("text") => Ok(false),
        Some("json") => Ok(true),
        Some(other) => Err(Error::value("logging-format", other, "must be text or json")),
    }
}

fn store_choice(flags: &Args<'_>, has_root: bool) -> Result<StoreChoice, Error> {
    let flag = "etcd-servers";
    let servers = flags.list(flag);
    let text = match servers.as_deref() {
        None | Some([]) => "embedded",
        Some([one]) => one.as_str(),
        // Rejoin a multi-host URL, which was split at its commas.
        Some([first, ..]) if is_postgres(first) => {
            &servers.as_deref().unwrap_or_default().join(",")
        }
        Some(urls) if urls.iter().all(|url| is_etcd(url)) => return etcd(flags, urls),
        Some(more) => {
            let message = "multiple URLs must all be etcd endpoints; specify a single store";
            return Err(Error::value(flag, redact_dsn(&more.join(",")), message));
        }
    };
    if is_etcd(text) {
        return etcd(flags, &[text.to_owned()]);
    }
    if is_postgres(text) {
        return postgres(flags, text);
    }
    for flag in TLS_FLAGS {
        if let Some(file) = flags.non_empty(flag) {
            return Err(Error::value(
                flag,
                file,
                "only applies to a postgres:// or https:// store",
            ));
        }
    }
    let scheme = text.split_once("://").map(|(s, _)| s);
    match (text, scheme) {
        ("embedded", _) if has_root => Ok(StoreChoice::Embedded),
        ("embedded", _) => Err(Error::value(
            flag,
            text,
            "requires a non-empty --root-directory; use sqlite://<file> or postgres://...",
        )),
        (_, Some("sqlite")) => {
            let path = text["sqlite://".len()..].split('?').next().unwrap_or_default();
            if path.is_empty() {
                return Err(Error::value(flag, text, "has no file name; use sqlite://<file>"));
            }
            Ok(StoreChoice::Sqlite(path.into()))
        }
        (_, Some(s @ ("mysql" | "nats" | "t4"))) => Err(Error::value(
            flag,
            redact_dsn(text),
            format!(
                "{s} is not supported; use embedded, sqlite://<file>, postgres://... or https://<etcd>"
            ),
        )),
        _ => Err(Error::value(
            flag,
            text,
            "is not a valid store; use embedded, sqlite://<file>, postgres://... or https://<etcd>",
        )),
    }
}

/// A key is limited to 2,048 bytes, most of which are needed for names.
const PREFIX_BYTES_MAX: usize = 256;
/// The flags that configure TLS to the database, as in kine.
const TLS_FLAGS: [&str; 3] = ["etcd-cafile", "etcd-certfile", "etcd-keyfile"];

fn is_etcd(text: &str) -> bool {
    ["https://", "http://", "unix://"].iter().any(|scheme| text.starts_with(scheme))
}

fn etcd(flags: &Args<'_>, urls: &[String]) -> Result<StoreChoice, Error> {
    let [ca, certificate, key] = TLS_FLAGS.map(|flag| flags.non_empty(flag).map(PathBuf::from));
    let tls = fp_store_etcd::TlsFiles { ca, certificate, key };
    match Servers::parse(urls, tls) {
        Ok(servers) => Ok(StoreChoice::Etcd(servers.into())),
        Err(e) => Err(Error::value("etcd-servers", urls.join(","), e.to_string())),
    }
}

/// Parses the key prefix. As in Kubernetes, a trailing slash is dropped and a leading one is added.
fn prefix(flags: &Args<'_>) -> Result<String, Error> {
    let flag = "etcd-prefix";
    let text = flags.non_empty(flag).unwrap_or(fp_keyspace::PREFIX);
    let prefix = format!("/{}", text.trim_matches('/'));
    let invalid = |message: &str| Err(Error::value(flag, text, message));
    if prefix.split('/').skip(1).any(|part| matches!(part, "" | "." | "..")) {
        return invalid("must be a path such as /registry");
    }
    if prefix.len() > PREFIX_BYTES_MAX || prefix.chars().any(char::is_control) {
        return invalid("is too long or contains control characters");
    }
    Ok(prefix)
}

fn is_postgres(text: &str) -> bool {
    text.starts_with("postgres://") || text.starts_with("postgresql://")
}

fn postgres(flags: &Args<'_>, text: &str) -> Result<StoreChoice, Error> {
    let [ca, certificate, key] = TLS_FLAGS.map(|flag| flags.non_empty(flag).map(PathBuf::from));
    let tls = TlsFiles { ca, certificate, key };
    let password = std::env::var("PGPASSWORD").ok();
    match Dsn::parse(text, tls, password.as_deref()) {
        Ok(dsn) => Ok(StoreChoice::Postgres(dsn.into())),
        Err(e) => Err(Error::value("etcd-servers", redact_dsn(text), e.reason())),
    }
}

/// Parses the batteries. Either all entries are plain names, or all are `+name` or `-name` and
/// modify the default set.
fn batteries(entries: Option<&[String]>) -> Result<Vec<String>, Error> {
    let flag = "batteries-included";
    let default = || BATTERIES_DEFAULT.iter().map(|b| (*b).to_owned());
    let Some(entries) = entries else { return Ok(default().collect()) };
    let signed = entries.iter().filter(|b| b.starts_with(['+', '-'])).count();
    if signed != 0 && signed != entries.len() {
        return Err(Error::value(
            flag,
            entries.join(","),
            "either all entries begin with + or -, or none does",
        ));
    }
    let mut set: Vec<String> = if signed > 0 { default().collect() } else { Vec::new() };
    for entry in entries {
        let name = entry.trim_start_matches(['+', '-']);
        if !BATTERIES.contains(&name) {
            let message =
                format!("unknown battery {name}; valid batteries are {}", BATTERIES.join(", "));
            return Err(Error::value(flag, entry.clone(), message));
        }
        set.retain(|b| b != name);
        if !entry.starts_with('-') {
            set.push(name.to_owned());
        }
    }
    if set.iter().any(|b| b == "user") && !set.iter().any(|b| b == "admin") {
        return Err(Error::value(flag, entries.join(","), "battery user needs battery admin"));
    }
    set.sort();
    Ok(set)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(args: &[&str], want: &str) {
        let m = crate::flags::command()
            .try_get_matches_from(std::iter::once(&"start").chain(args))
            .unwrap();
        let got = match Options::from_flags(&Args(&m)) {
            Ok((o, w)) => format!("{:?} {} {:?} {}", o.store, o.port, o.batteries, w.join("; ")),
            Err(error) => error.to_string(),
        };
        assert_eq!(got.trim(), want, "{args:?}");
    }

    #[test]
    fn options() {
        check(&[], r#"Embedded 6443 ["admin", "workspace-types"]"#);
        check(
            &["--etcd-servers=sqlite:///a/b.db?_journal=WAL", "--root-directory="],
            r#"Sqlite("/a/b.db") 6443 ["admin", "workspace-types"]"#,
        );
        check(
            &["--root-directory="],
            "--etcd-servers=embedded: requires a non-empty --root-directory; use \
             sqlite://<file> or postgres://...",
        );
        check(
            &["--etcd-servers=mysql://x"],
            "--etcd-servers=mysql://x: mysql is not supported; use embedded, sqlite://<file>, postgres://... or https://<etcd>",
        );
        check(
            &["--etcd-servers=https://127.0.0.1:2379"],
            "--etcd-servers=https://127.0.0.1:2379: https:// requires a CA file",
        );
        check(
            &["--etcd-servers=http://a:1,http://b:2", "--root-directory="],
            r#"Etcd("http://a:1,http://b:2") 6443 ["admin", "workspace-types"]"#,
        );
        check(
            &["--etcd-servers=http://a:1,sqlite:///b"],
            "--etcd-servers=http://a:1,sqlite:///b: multiple URLs must all be etcd endpoints; \
             specify a single store",
        );
        check(
            &["--etcd-servers=what"],
            "--etcd-servers=what: is not a valid store; use embedded, sqlite://<file>, \
             postgres://... or https://<etcd>",
        );
        check(&["--etcd-prefix=/a//b"], "--etcd-prefix=/a//b: must be a path such as /registry");
        check(
            &["--etcd-servers=postgres://u:secret@a,b/kine?sslmode=disable", "--root-directory="],
            r#"Postgres("postgres://u@a,b/kine?sslmode=disable") 6443 ["admin", "workspace-types"]"#,
        );
        check(
            &["--etcd-servers=postgresql://u:secret@a/kine?sslmode=verify-full"],
            "--etcd-servers=postgresql://u@a/kine?sslmode=verify-full: sslmode=verify-full needs sslrootcert=<file> or --etcd-cafile",
        );
        check(
            &["--etcd-servers=postgres://u:secret@a/kine", "--etcd-certfile=/c"],
            "--etcd-servers=postgres://u@a/kine: sslmode=verify-full needs sslrootcert=<file> or --etcd-cafile",
        );
        check(
            &["--etcd-cafile=/c"],
            "--etcd-cafile=/c: only applies to a postgres:// or https:// store",
        );
        check(
            &["--leader-election-lease-duration=1500ms"],
            "--leader-election-lease-duration=1.5s: must be a positive whole number of seconds",
        );
        check(
            &["--leader-election-lease-duration=4s"],
            "--leader-election-renew-deadline=5s: must be shorter than --leader-election-lease-duration",
        );
        check(
            &["--leader-election-renew-deadline=2s"],
            "--leader-election-retry-period=2s: must be positive and less than \
             --leader-election-renew-deadline divided by 1.2",
        );
        check(&["--secure-port=0"], "--secure-port=0: needs --experimental-bind-free-port");
        check(
            &["--batteries-included=+user,-workspace-types"],
            r#"Embedded 6443 ["admin", "user"]"#,
        );
        check(
            &["--batteries-included=user"],
            "--batteries-included=user: battery user needs battery admin",
        );
        check(
            &["--batteries-included=+user,admin"],
            "--batteries-included=+user,admin: either all entries begin with + or -, or none does",
        );
        check(
            &[
                "--feature-gates=CacheAPIs=true,WatchList=true",
                "--feature-gates=WorkspaceMounts=false",
            ],
            r#"Embedded 6443 ["admin", "workspace-types"] feature gate CacheAPIs is not implemented yet and stays off"#,
        );
        check(
            &["--feature-gates=Nope=true"],
            "--feature-gates=Nope=true: unrecognized feature gate: Nope",
        );
        check(
            &["--accept-unenforced=quota,what"],
            "--accept-unenforced=what: must be admission or quota",
        );
        check(
            &["--audit-policy-file=/p"],
            r#"Embedded 6443 ["admin", "workspace-types"] no audit events are recorded without --audit-log-path or --audit-webhook-config-file"#,
        );
        check(
            &["--shard-name=other"],
            "--shard-name=other: only the root shard is served by this version",
        );
        check(
            &["--shutdown-idle-connections=25h"],
            "--shutdown-idle-connections=25h: is longer than a day",
        );
        check(
            &["--goaway-chance=0.021"],
            "--goaway-chance=0.021: can not be less than 0 or greater than 0.02",
        );
        check(
            &["--goaway-chance=NaN"],
            "--goaway-chance=NaN: can not be less than 0 or greater than 0.02",
        );
        check(
            &[
                "--goaway-chance=0.02",
                "--shutdown-send-retry-after",
                "--shutdown-watch-termination-grace-period=25s",
                "--shutdown-idle-connections=95s",
            ],
            r#"Embedded 6443 ["admin", "workspace-types"]"#,
        );
        check(
            &["--outbound-allowed-networks=10.0.0.0/8,10.1.2.3"],
            "--outbound-allowed-networks=10.1.2.3: must be a network such as 10.0.0.0/8 or fd00::/8",
        );
        check(&["--tls-cert-file=x"], "--tls-cert-file=x: needs --tls-private-key-file too");
    }
}

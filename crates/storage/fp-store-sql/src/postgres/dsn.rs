//! Parses data source names (`postgres://` URLs) the way libpq and kine do.
//!
//! Invariant: the password is never displayed.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fp_base::error_chain;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};

use super::tls::{Connector, Identity, VerifyMode};

/// The default database name, as in kine.
const DATABASE: &str = "kubernetes";
/// How long the server may be unresponsive before the connection counts as dead.
const PEER_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The PEM files from kine's TLS flags, used if the URL does not specify them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    pub ca: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

/// The address, credentials and TLS settings of a database.
#[derive(Clone, PartialEq, Eq)]
pub struct Dsn {
    pub(crate) config: tokio_postgres::Config,
    check: VerifyMode,
    files: TlsFiles,
    redacted: String,
}

#[derive(Debug, thiserror::Error)]
#[error("{redacted}: {reason}")]
pub struct DsnError {
    redacted: String,
    reason: String,
}

impl DsnError {
    /// Returns the error message without the URL.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

impl fmt::Display for Dsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.redacted)
    }
}

impl fmt::Debug for Dsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.redacted)
    }
}

impl Dsn {
    /// Parses a URL. `password` is used if the URL has none, like libpq's `PGPASSWORD`.
    pub fn parse(text: &str, tls: TlsFiles, password: Option<&str>) -> Result<Self, DsnError> {
        let redacted = redact_dsn(text);
        Self::read(text, tls, password, &redacted).map_err(|reason| DsnError { redacted, reason })
    }

    fn read(
        text: &str,
        flags: TlsFiles,
        password: Option<&str>,
        redacted: &str,
    ) -> Result<Self, String> {
        let (base, query) = text.split_once('?').unwrap_or((text, ""));
        let mut files = TlsFiles::default();
        let (mut mode, mut rest) = (None, Vec::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = || {
                let decoded = fp_base::url::percent_decode(value);
                decoded.ok_or_else(|| format!("{pair} has an invalid % escape"))
            };
            match name {
                "sslmode" => mode = Some(value()?),
                "sslrootcert" => files.ca = Some(value()?.into()),
                "sslcert" => files.certificate = Some(value()?.into()),
                "sslkey" => files.key = Some(value()?.into()),
                _ => rest.push(pair),
            }
        }
        // As in kine, flags supply the files that the URL omits, and using one makes `verify-full`
        // the default.
        let from_flags = (files.ca.is_none() && flags.ca.is_some())
            || (files.certificate.is_none() && flags.certificate.is_some())
            || (files.key.is_none() && flags.key.is_some());
        if mode.is_none() && from_flags {
            mode = Some("verify-full".into());
        }
        files.ca = files.ca.or(flags.ca);
        files.certificate = files.certificate.or(flags.certificate);
        files.key = files.key.or(flags.key);

        let url = if rest.is_empty() { base.into() } else { format!("{base}?{}", rest.join("&")) };
        let mut config: tokio_postgres::Config = url.parse().map_err(|e| error_chain(&e))?;
        let (ssl, check) = ssl_mode(mode.as_deref(), files.ca.is_some())?;
        config.ssl_mode(ssl);
        if check != VerifyMode::Nothing && files.ca.is_none() {
            let mode = mode.unwrap_or_default();
            return Err(format!("sslmode={mode} needs sslrootcert=<file> or --etcd-cafile"));
        }
        if files.certificate.is_some() != files.key.is_some() {
            return Err("a client certificate needs both sslcert and sslkey".into());
        }
        apply_defaults(&mut config, password);
        Ok(Self { config, check, files, redacted: redacted.to_owned() })
    }

    pub(crate) fn connector(&self) -> Result<Connector, DsnError> {
        self.try_connector().map_err(|reason| DsnError { redacted: self.redacted.clone(), reason })
    }

    fn try_connector(&self) -> Result<Connector, String> {
        let mut roots = RootCertStore::empty();
        if let Some(path) = self.files.ca.as_ref().filter(|_| self.check != VerifyMode::Nothing) {
            for certificate in certificates(path)? {
                let added = roots.add(certificate);
                added.map_err(|e| format!("{}: {e}", path.display()))?;
            }
        }
        let identity = match (&self.files.certificate, &self.files.key) {
            (Some(certificate), Some(path)) => {
                let key = PrivateKeyDer::from_pem_file(path);
                let key = key.map_err(|e| format!("{}: {e}", path.display()))?;
                Some(Identity { chain: certificates(certificate)?, key })
            }
            _ => None,
        };
        Connector::new(self.check, roots, identity).map_err(|e| e.to_string())
    }
}

/// Returns the URL without its password.
pub fn redact_dsn(text: &str) -> String {
    fp_base::url::split_password(text)
        .map_or("the data source name".into(), |(redacted, _)| redacted)
}

/// Interprets libpq's `sslmode`. If a CA is given, `require` behaves like `verify-ca`.
fn ssl_mode(mode: Option<&str>, has_ca: bool) -> Result<(SslMode, VerifyMode), String> {
    Ok(match mode {
        Some("disable") => (SslMode::Disable, VerifyMode::Nothing),
        None | Some("prefer" | "allow") => (SslMode::Prefer, VerifyMode::Nothing),
        Some("require") if has_ca => (SslMode::Require, VerifyMode::Authority),
        Some("require") => (SslMode::Require, VerifyMode::Nothing),
        Some("verify-ca") => (SslMode::Require, VerifyMode::Authority),
        Some("verify-full") => (SslMode::Require, VerifyMode::Host),
        Some(other) => {
            return Err(format!(
                "sslmode={other} is not disable, allow, prefer, require, verify-ca or verify-full"
            ));
        }
    })
}

fn apply_defaults(config: &mut tokio_postgres::Config, password: Option<&str>) {
    // kine lowercases the name, as PostgreSQL does for unquoted identifiers.
    let database = config.get_dbname().unwrap_or(DATABASE).to_lowercase();
    config.dbname(database);
    let has_host = config.get_hosts().iter().any(|host| match host {
        Host::Tcp(name) => !name.is_empty(),
        Host::Unix(_) => true,
    });
    if !has_host && config.get_hostaddrs().is_empty() {
        config.host("localhost");
    }
    if config.get_password().is_none()
        && let Some(password) = password
    {
        config.password(password);
    }
    if config.get_application_name().is_none() {
        config.application_name("ferroplane");
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_TIMEOUT);
    }
    config.keepalives_idle(PEER_TIMEOUT).tcp_user_timeout(PEER_TIMEOUT);
    // If there are several hosts, connect to the primary.
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match read {
        Ok(chain) if chain.is_empty() => Err(format!("{} contains no certificate", path.display())),
        Ok(chain) => Ok(chain),
        Err(e) => Err(format!("{}: {e}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, flags: &TlsFiles, expected: &str) {
        let got = match Dsn::parse(text, flags.clone(), Some("from-env")) {
            Ok(dsn) => {
                let c = &dsn.config;
                let password = c.get_password().map(String::from_utf8_lossy);
                let (database, check) = (c.get_dbname().unwrap_or_default(), dsn.check);
                let ports = c.get_ports();
                format!(
                    "{dsn} | {password:?} {database} {ports:?} {:?} {check:?}",
                    c.get_ssl_mode()
                )
            }
            Err(e) => e.to_string(),
        };
        assert_eq!(got, expected, "{text}");
    }

    #[test]
    fn urls() {
        let none = TlsFiles::default();
        check(
            "postgres://kine:s%40cr:et@db:5433/Kine?sslmode=disable",
            &none,
            "postgres://kine@db:5433/Kine?sslmode=disable | Some(\"s@cr:et\") kine [5433] Disable Nothing",
        );
        check(
            "postgresql://u@/",
            &none,
            "postgresql://u@/ | Some(\"from-env\") kubernetes [] Prefer Nothing",
        );
        check(
            "postgres://u:p@db/x?sslmode=require&sslrootcert=/ca%2Bb.pem",
            &none,
            "postgres://u@db/x?sslmode=require&sslrootcert=/ca%2Bb.pem | Some(\"p\") x [5432] Require Authority",
        );
        let flags = TlsFiles { ca: Some("/ca".into()), ..TlsFiles::default() };
        check(
            "postgres://u:p@db/x",
            &flags,
            "postgres://u@db/x | Some(\"p\") x [5432] Require Host",
        );
        check(
            "postgres://u:p@db/x?sslmode=verify-full",
            &none,
            "postgres://u@db/x?sslmode=verify-full: sslmode=verify-full needs sslrootcert=<file> or --etcd-cafile",
        );
        check(
            "postgres://u:secret@db/x?sslcert=/c",
            &none,
            "postgres://u@db/x?sslcert=/c: a client certificate needs both sslcert and sslkey",
        );
        check(
            "postgres://u:secret@db:port/x",
            &none,
            "postgres://u@db:port/x: invalid connection string: invalid value for option `port`",
        );
        check(
            "postgres://u@db/x?password=secret&colour=blue",
            &none,
            "postgres://u@db/x?colour=blue: invalid connection string: unknown option `colour`",
        );
        check(
            "postgres://u:p@db/x?sslmode=maybe",
            &none,
            "postgres://u@db/x?sslmode=maybe: sslmode=maybe is not disable, allow, prefer, require, verify-ca or verify-full",
        );
    }
}

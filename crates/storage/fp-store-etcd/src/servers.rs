//! Parses and validates `--etcd-servers` and its TLS options before connecting.

use std::fmt;
use std::path::PathBuf;

use http::Uri;

/// etcd's default client port.
const PORT_DEFAULT: u16 = 2379;

/// The paths of the servers' CA certificate and of the client certificate and key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    pub ca: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

/// The endpoints and TLS settings of an etcd cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct Servers {
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) tls: TlsFiles,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Tcp { host: String, port: u16, tls: bool },
    Unix(PathBuf),
}

/// An invalid server list or TLS configuration.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ServersError(String);

impl Servers {
    /// Parses URLs of the form `https://host:port`, `http://host:port` or `unix://<path>`.
    pub fn parse<S: AsRef<str>>(urls: &[S], tls: TlsFiles) -> Result<Self, ServersError> {
        let endpoints: Vec<_> =
            urls.iter().map(|url| parse_endpoint(url.as_ref())).collect::<Result<_, _>>()?;
        let reject = |reason: &str| Err(ServersError(reason.to_owned()));
        if endpoints.is_empty() {
            return reject("no server is specified");
        }
        if endpoints.iter().any(Endpoint::is_tls) {
            if tls.ca.is_none() {
                return reject("https:// requires a CA file");
            }
            if tls.certificate.is_some() != tls.key.is_some() {
                return reject("the client certificate and key must be specified together");
            }
        } else if tls != TlsFiles::default() {
            return reject("TLS files require an https:// server");
        }
        Ok(Self { endpoints, tls })
    }
}

impl Endpoint {
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::Tcp { tls: true, .. })
    }

    /// Returns the base URL for requests.
    pub(crate) fn base(&self) -> String {
        match self {
            Self::Tcp { .. } => self.to_string(),
            Self::Unix(_) => "http://localhost".to_owned(),
        }
    }
}

fn parse_endpoint(url: &str) -> Result<Endpoint, ServersError> {
    let invalid = |reason: &str| ServersError(format!("{url} {reason}"));
    if let Some(path) = url.strip_prefix("unix://") {
        return match path {
            "" => Err(invalid("has no path; use unix://<path>")),
            path => Ok(Endpoint::Unix(path.into())),
        };
    }
    let uri: Uri = url.parse().map_err(|_| invalid("is not a URL"))?;
    let tls = match uri.scheme_str() {
        Some("https") => true,
        Some("http") => false,
        _ => return Err(invalid("is not an http, https or unix URL")),
    };
    let plain = matches!(uri.path(), "" | "/") && uri.query().is_none();
    let authority = uri.authority().filter(|a| plain && !a.as_str().contains('@'));
    let authority =
        authority.ok_or_else(|| invalid("must not contain credentials, a path or a query"))?;
    let host = authority.host().trim_start_matches('[').trim_end_matches(']').to_owned();
    if host.is_empty() {
        return Err(invalid("has no host"));
    }
    Ok(Endpoint::Tcp { host, port: authority.port_u16().unwrap_or(PORT_DEFAULT), tls })
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp { host, port, tls } => {
                let scheme = if *tls { "https" } else { "http" };
                match host.contains(':') {
                    true => write!(f, "{scheme}://[{host}]:{port}"),
                    false => write!(f, "{scheme}://{host}:{port}"),
                }
            }
        }
    }
}

impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, endpoint) in self.endpoints.iter().enumerate() {
            let comma = if n == 0 { "" } else { "," };
            write!(f, "{comma}{endpoint}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn check(urls: &str, files: [&str; 3], want: Expect) {
        let [ca, certificate, key] = files.map(|f| (!f.is_empty()).then(|| PathBuf::from(f)));
        let urls: Vec<_> = urls.split(',').collect();
        let actual = match Servers::parse(&urls, TlsFiles { ca, certificate, key }) {
            Ok(servers) => servers.to_string(),
            Err(e) => e.to_string(),
        };
        want.assert_eq(&actual);
    }

    #[test]
    fn parses_valid_urls() {
        let none = ["", "", ""];
        check("http://127.0.0.1:1", none, expect!["http://127.0.0.1:1"]);
        check("http://a,http://[::1]:3/", none, expect!["http://a:2379,http://[::1]:3"]);
        check("https://a:1", ["ca", "", ""], expect!["https://a:1"]);
        check("unix:///run/etcd.sock", none, expect!["unix:///run/etcd.sock"]);
    }

    #[test]
    fn rejects_invalid_settings() {
        let none = ["", "", ""];
        check("ftp://a", none, expect!["ftp://a is not an http, https or unix URL"]);
        check(
            "http://u:p@a:1",
            none,
            expect!["http://u:p@a:1 must not contain credentials, a path or a query"],
        );
        check(
            "http://a/x",
            none,
            expect!["http://a/x must not contain credentials, a path or a query"],
        );
        check("http:// a", none, expect!["http:// a is not a URL"]);
        check("unix://", none, expect!["unix:// has no path; use unix://<path>"]);
        check("https://a", none, expect!["https:// requires a CA file"]);
        check(
            "https://a",
            ["ca", "cert", ""],
            expect!["the client certificate and key must be specified together"],
        );
        check("http://a", ["ca", "", ""], expect!["TLS files require an https:// server"]);
    }
}

//! Resolves the server address, TLS settings and credentials from the kubeconfig and flags.
//!
//! Unsupported settings (auth-provider plugins and proxies) are never ignored. They cause an error
//! before any request is sent. The rules follow client-go's `tools/clientcmd`
//! (`client_config.go`, `validation.go`).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::credential::ClientPem;
use crate::exec::Plugin;
use crate::flags::Flags;
use crate::kubeconfig::{ConfigEntry, Kubeconfig, Section};

/// Everything needed to talk to a server.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The server URL from the kubeconfig, including the scheme.
    pub server: String,
    pub trust: Trust,
    /// The name to expect in the server's certificate, if it differs from the host of `server`.
    pub tls_server_name: Option<String>,
    pub client_certificate: Option<ClientPem>,
    /// The `Authorization` and `Impersonate-*` headers.
    pub headers: Vec<(String, String)>,
    /// The exec credential plugin, unless the user has other credentials.
    pub plugin: Option<Plugin>,
}

/// How the server's certificate is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Verify it against the system's CAs.
    System,
    /// Verify it against these PEM-encoded CAs.
    Authority(Vec<u8>),
    /// Skip verification.
    Insecure,
}

/// An invalid or unsupported connection setting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{kind} {name:?} does not exist")]
    NoEntry { kind: &'static str, name: String },
    #[error("invalid configuration: {}", format_errors(.0))]
    Invalid(Vec<String>),
    #[error("{what} is not available in this version")]
    Unavailable { what: String },
    #[error("open {}: {}", .path.display(), go_error_text(.source))]
    Open { path: PathBuf, source: io::Error },
    #[error("illegal base64 data in {field}")]
    Base64 { field: String },
    #[error("specifying a root certificates file with the insecure flag is not allowed")]
    InsecureWithAuthority,
}

fn format_errors(errors: &[String]) -> String {
    match errors {
        [one] => one.clone(),
        many => format!("[{}]", many.join(", ")),
    }
}

/// Formats common I/O errors the way Go does, because scripts may match on the text.
fn go_error_text(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "no such file or directory".to_owned(),
        io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
        _ => error.to_string(),
    }
}

const NO_CONFIG_MESSAGE: &str =
    "no configuration has been provided, set KUBECONFIG or pass --kubeconfig";

/// Combines the kubeconfig and flags into connection settings.
pub fn resolve(config: &Kubeconfig, flags: &Flags) -> Result<Connection, Error> {
    let context_name =
        flags.text("context").map_or_else(|| config.current_context(), str::to_owned);
    let context = config.entry(Section::Contexts, &context_name);
    if context.is_none() && flags.text("context").is_some() {
        return Err(Error::NoEntry { kind: "context", name: context_name });
    }
    let user_name = match flags.text("user") {
        Some(name) => name.to_owned(),
        None => context.as_ref().map(|c| c.text("user")).unwrap_or_default(),
    };
    let user = config.entry(Section::Users, &user_name);
    if user.is_none() && flags.text("user").is_some() {
        return Err(Error::NoEntry { kind: "auth info", name: user_name });
    }
    let cluster_name = context.as_ref().map(|c| c.text("cluster")).unwrap_or_default();
    let cluster = config.entry(Section::Clusters, &cluster_name);
    let user = user.unwrap_or_else(empty_entry);
    let cluster = cluster.unwrap_or_else(empty_entry);

    let server = flags.text("server").map_or_else(|| cluster.text("server"), str::to_owned);
    let mut problems = Vec::new();
    if !context_name.is_empty() && context.is_none() {
        problems.push(format!("context was not found for specified context: {context_name}"));
    }
    check_user(&user_name, &user, flags, &mut problems);
    let plugin = user.section("exec").and_then(|exec| {
        Plugin::from_config(&user_name, &exec).map_err(|found| problems.extend(found)).ok()
    });
    if server.is_empty() {
        let is_only_problem = problems.is_empty();
        problems.push(match cluster.fields.is_empty() {
            true if is_only_problem => NO_CONFIG_MESSAGE.to_owned(),
            true => "cluster has no server defined".to_owned(),
            false => format!("no server found for cluster {cluster_name:?}"),
        });
    }
    if !problems.is_empty() {
        return Err(Error::Invalid(problems));
    }
    if let Some(url) =
        flags.text("proxy-url").map(str::to_owned).or_else(|| non_empty_text(&cluster, "proxy-url"))
    {
        return Err(Error::Unavailable { what: format!("proxy-url ({url})") });
    }
    let trust = trust(&cluster_name, &cluster, flags)?;
    let tls_server_name = match (flags.text("tls-server-name"), flags.text("server")) {
        (Some(name), _) => Some(name.to_owned()),
        (None, Some(_)) => None,
        (None, None) => non_empty_text(&cluster, "tls-server-name"),
    };
    let client_certificate = client_certificate(&user_name, &user)?;
    let server = with_scheme(&server, trust != Trust::System || client_certificate.is_some());
    // Like client-go, only send credentials over TLS.
    let is_tls = server.starts_with("https://");
    let headers = if is_tls { identity_headers(&user_name, &user, flags)? } else { vec![] };
    let has_credentials =
        client_certificate.is_some() || headers.iter().any(|(name, _)| name == "Authorization");
    let plugin = plugin.filter(|_| is_tls && !has_credentials).map(|plugin| {
        plugin.with_cluster(cluster_info(&cluster, &server, &trust, tls_server_name.as_deref()))
    });
    Ok(Connection { server, trust, tls_server_name, client_certificate, headers, plugin })
}

/// Describes the cluster to an exec credential plugin (client-go: `rest/exec.go`).
fn cluster_info(
    cluster: &ConfigEntry,
    server: &str,
    trust: &Trust,
    tls_server_name: Option<&str>,
) -> Value {
    let mut extensions =
        cluster.fields.get("extensions").and_then(Value::as_array).into_iter().flatten();
    let config = extensions.find(|item| item["name"] == "client.authentication.k8s.io/exec");
    let mut info = json!({ "server": server, "config": config.map(|item| &item["extension"]) });
    if let Some(name) = tls_server_name {
        info["tls-server-name"] = name.into();
    }
    match trust {
        Trust::System => {}
        Trust::Authority(pem) => info["certificate-authority-data"] = STANDARD.encode(pem).into(),
        Trust::Insecure => info["insecure-skip-tls-verify"] = true.into(),
    }
    if cluster.is_enabled("disable-compression") {
        info["disable-compression"] = true.into();
    }
    info
}

fn empty_entry() -> ConfigEntry {
    ConfigEntry { fields: Map::new(), origin: PathBuf::new() }
}

fn non_empty_text(entry: &ConfigEntry, field: &str) -> Option<String> {
    Some(entry.text(field)).filter(|t| !t.is_empty())
}

/// Adds a scheme if `server` has none: https if any TLS option is set, otherwise http.
fn with_scheme(server: &str, tls: bool) -> String {
    match server.contains("://") {
        true => server.to_owned(),
        false if tls => format!("https://{server}"),
        false => format!("http://{server}"),
    }
}

fn check_user(name: &str, user: &ConfigEntry, flags: &Flags, problems: &mut Vec<String>) {
    let token = flags.text("token").is_some() || non_empty_text(user, "token").is_some();
    let basic = ["username", "password"]
        .iter()
        .any(|f| flags.text(f).is_some() || non_empty_text(user, f).is_some());
    if token && basic {
        problems.push(format!(
            "more than one authentication method found for {name}; found [token basicAuth], only one is allowed"
        ));
    }
    let has = |field: &str| non_empty_text(user, field).is_some();
    let extra = ["as-groups", "as-user-extra"]
        .iter()
        .any(|f| user.fields.get(*f).is_some_and(|v| !v.is_null()));
    if !has("as") && (extra || has("as-uid") || flags.text("as-uid").is_some()) {
        problems.push(format!(
            "requesting uid, groups or user-extra for {name} without impersonating a user"
        ));
    }
    if (has("client-certificate") || has("client-certificate-data"))
        && !has("client-key")
        && !has("client-key-data")
    {
        problems.push(format!(
            "client-key-data or client-key must be specified for {name} to use the clientCert authentication method."
        ));
    }
}

fn trust(cluster_name: &str, cluster: &ConfigEntry, flags: &Flags) -> Result<Trust, Error> {
    if flags.is_enabled("insecure-skip-tls-verify") || flags.text("certificate-authority").is_some()
    {
        return match (
            flags.is_enabled("insecure-skip-tls-verify"),
            flags.text("certificate-authority"),
        ) {
            (true, Some(_)) => Err(Error::InsecureWithAuthority),
            (false, Some(file)) => Ok(Trust::Authority(read_credential_file(
                "certificate-authority",
                cluster_name,
                Path::new(file),
            )?)),
            (_, None) => Ok(Trust::Insecure),
        };
    }
    let authority = data_or_file(cluster_name, cluster, "certificate-authority")?;
    match (cluster.is_enabled("insecure-skip-tls-verify"), authority) {
        (true, Some(_)) => Err(Error::InsecureWithAuthority),
        (true, None) => Ok(Trust::Insecure),
        (false, Some(pem)) => Ok(Trust::Authority(pem)),
        (false, None) => Ok(Trust::System),
    }
}

fn client_certificate(user_name: &str, user: &ConfigEntry) -> Result<Option<ClientPem>, Error> {
    let chain = data_or_file(user_name, user, "client-certificate")?;
    let key = data_or_file(user_name, user, "client-key")?;
    Ok(chain.zip(key).map(|(chain, key)| ClientPem { chain, key }))
}

/// Returns the base64-decoded `<field>-data` if it is set. Otherwise reads the file that `<field>`
/// points to.
fn data_or_file(name: &str, entry: &ConfigEntry, field: &str) -> Result<Option<Vec<u8>>, Error> {
    let data_field = format!("{field}-data");
    if let Some(data) = non_empty_text(entry, &data_field) {
        let packed: String = data.split_ascii_whitespace().collect();
        return STANDARD.decode(packed).map(Some).map_err(|_| Error::Base64 { field: data_field });
    }
    let what = if field == "client-certificate" { "client-cert" } else { field };
    entry.path(field).map(|path| read_credential_file(what, name, &path)).transpose()
}

fn read_credential_file(what: &str, name: &str, path: &Path) -> Result<Vec<u8>, Error> {
    let invalid =
        |error| vec![format!("unable to read {what} {} for {name} due to {error}", path.display())];
    read_file(path).map_err(|error| Error::Invalid(invalid(error)))
}

fn read_file(path: &Path) -> Result<Vec<u8>, Error> {
    fs::read(path).map_err(|source| Error::Open { path: path.to_owned(), source })
}

fn identity_headers(
    name: &str,
    user: &ConfigEntry,
    flags: &Flags,
) -> Result<Vec<(String, String)>, Error> {
    if let Some(provider) = user.fields.get("auth-provider").filter(|p| !p.is_null()) {
        let provider = provider.get("name").and_then(Value::as_str).unwrap_or_default();
        return Err(Error::Unavailable {
            what: format!("auth provider {provider:?} of user {name:?}"),
        });
    }
    let mut headers = Vec::new();
    let flag_or_field =
        |field: &str| flags.text(field).map(str::to_owned).or_else(|| non_empty_text(user, field));
    let token = match (flag_or_field("token"), user.path("tokenFile")) {
        (Some(token), None) => Some(token),
        // The token file may be refreshed, so it takes precedence over the token in the entry.
        // `--token` overrides both.
        (Some(token), Some(_)) if flags.text("token").is_some() => Some(token),
        (_, Some(file)) => Some(String::from_utf8_lossy(&read_file(&file)?).trim().to_owned()),
        (None, None) => None,
    };
    if let Some(token) = token {
        headers.push(("Authorization".to_owned(), format!("Bearer {token}")));
    } else if flag_or_field("username").is_some() || flag_or_field("password").is_some() {
        let pair = format!(
            "{}:{}",
            flag_or_field("username").unwrap_or_default(),
            flag_or_field("password").unwrap_or_default()
        );
        headers.push(("Authorization".to_owned(), format!("Basic {}", STANDARD.encode(pair))));
    }
    if let Some(impersonated) = non_empty_text(user, "as") {
        headers.push(("Impersonate-User".to_owned(), impersonated));
        let uid =
            flag_or_field("as-uid").into_iter().map(|uid| ("Impersonate-Uid".to_owned(), uid));
        let groups =
            list(user.fields.get("as-groups")).map(|g| ("Impersonate-Group".to_owned(), g));
        headers.extend(uid.chain(groups));
        for (key, values) in
            user.fields.get("as-user-extra").and_then(Value::as_object).into_iter().flatten()
        {
            headers.extend(list(Some(values)).map(|v| (format!("Impersonate-Extra-{key}"), v)));
        }
    }
    Ok(headers)
}

fn list(value: Option<&Value>) -> impl Iterator<Item = String> {
    value
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(|v| v.as_str().map(str::to_owned))
}

#[cfg(test)]
mod tests;

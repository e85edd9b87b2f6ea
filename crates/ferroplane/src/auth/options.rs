//! The validated flags for authentication and authorization.

use std::path::PathBuf;
use std::time::Duration;

use fp_http::ProxyHeaders;
use fp_token::key::Algorithm;
use fp_token::oidc::config::{ClaimOrExpression, ClaimRule, JwtAuthenticator};
use fp_token::service_account;
use http::HeaderName;

use crate::feature_gates;
use crate::flags::{Args, Error};

#[derive(Clone, Debug)]
pub struct AuthOptions {
    pub token_file: Option<PathBuf>,
    /// `None` if `--anonymous-auth` was not passed.
    pub anonymous: Option<bool>,
    pub audiences: Vec<String>,
    pub service_accounts: service_account::Config,
    pub key_set_url: Option<String>,
    pub key_files: Vec<PathBuf>,
    pub private_key_file: Option<PathBuf>,
    pub signing_key_file: Option<PathBuf>,
    pub config_file: Option<PathBuf>,
    pub oidc: Option<OidcOptions>,
    pub oidc_algorithms: Vec<Algorithm>,
    pub workspace_issuers: bool,
    pub bootstrap_tokens: bool,
    pub proxy_headers: Option<ProxyHeaders>,
    pub token_webhook: Option<WebhookOptions>,
    pub order: Vec<AuthorizerName>,
    pub allow_paths: Vec<String>,
    pub access_webhook: Option<WebhookOptions>,
    /// How long an answer of the authorization webhook is cached if it does not allow the request.
    pub denied_ttl: Duration,
}

#[derive(Clone, Debug)]
pub struct OidcOptions {
    pub config: JwtAuthenticator,
    pub ca_file: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct WebhookOptions {
    flag: String,
    pub file: PathBuf,
    pub version: String,
    pub ttl: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorizerName {
    AlwaysAllowGroups,
    AlwaysAllowPaths,
    Rbac,
    Webhook,
}

impl AuthOptions {
    pub fn from_flags(flags: &Args<'_>) -> Result<Self, Error> {
        let path = |flag| flags.non_empty(flag).map(PathBuf::from);
        let service_accounts = service_accounts(flags)?;
        let audiences = flags.list("api-audiences").filter(|audiences| !audiences.is_empty());
        let (config_file, oidc) = (path("authentication-config"), oidc(flags)?);
        let access_webhook = webhook(flags, "authorization-webhook", "cache-authorized-ttl")?;
        Ok(Self {
            token_file: path("token-auth-file"),
            anonymous: flags
                .text("anonymous-auth")
                .map(|_| flags.bool("anonymous-auth", true))
                .transpose()?,
            audiences: audiences.unwrap_or_else(|| service_accounts.issuers.clone()),
            service_accounts,
            key_set_url: flags.https_url("service-account-jwks-uri")?,
            key_files: flags
                .list_or_default("service-account-key-file")
                .iter()
                .map(PathBuf::from)
                .collect(),
            private_key_file: path("service-account-private-key-file"),
            signing_key_file: path("service-account-signing-key-file"),
            oidc_algorithms: if oidc.is_some() {
                oidc_algorithms(flags)?
            } else {
                Algorithm::ALL.into()
            },
            config_file,
            oidc,
            workspace_issuers: !feature_gates::is_turned_off(
                flags,
                feature_gates::WORKSPACE_AUTHENTICATION,
            ),
            bootstrap_tokens: flags.bool("enable-bootstrap-token-auth", false)?,
            proxy_headers: proxy_headers(flags)?,
            token_webhook: webhook(flags, "authentication-token-webhook", "cache-ttl")?,
            order: order(flags, access_webhook.is_some())?,
            allow_paths: flags.list_or_default("authorization-always-allow-paths"),
            access_webhook,
            denied_ttl: flags
                .duration_or_default("authorization-webhook-cache-unauthorized-ttl")?,
        })
    }
}

impl WebhookOptions {
    pub fn describe(&self) -> String {
        format!("--{}={}", self.flag, self.file.display())
    }
}

fn service_accounts(flags: &Args<'_>) -> Result<service_account::Config, Error> {
    const ISSUER: &str = "service-account-issuer";
    const MAX: &str = "service-account-max-token-expiration";
    let issuers = flags.list_or_default(ISSUER);
    if issuers.is_empty() {
        return Err(Error::value(ISSUER, "", "must not be empty"));
    }
    let expiration_max = Some(flags.duration_or_default(MAX)?).filter(|max| !max.is_zero());
    if expiration_max.is_some_and(|max| !(3600..=1 << 32).contains(&max.as_secs())) {
        return Err(Error::value(
            MAX,
            flags.or_default(MAX),
            "must be between 1 hour and 2^32 seconds",
        ));
    }
    Ok(service_account::Config { issuers, expiration_max })
}

fn oidc(flags: &Args<'_>) -> Result<Option<OidcOptions>, Error> {
    let Some((flag, value)) = flags.first_with_prefix("oidc-") else { return Ok(None) };
    if flags.non_empty("authentication-config").is_some() {
        return Err(Error::value(flag, value, "cannot be combined with --authentication-config"));
    }
    let (Some(url), Some(client_id)) =
        (flags.non_empty("oidc-issuer-url"), flags.non_empty("oidc-client-id"))
    else {
        return Err(Error::value(
            flag,
            value,
            "OIDC needs both --oidc-issuer-url and --oidc-client-id",
        ));
    };
    let claim = flags.or_default("oidc-username-claim");
    // As in Kubernetes, names other than email addresses are qualified with the issuer by default.
    let prefix = match flags.or_default("oidc-username-prefix") {
        "" if claim != "email" => &format!("{url}#"),
        "-" => "",
        prefix => prefix,
    };
    let mapping = |claim: &str, prefix: &str| ClaimOrExpression {
        claim: claim.into(),
        prefix: Some(prefix.into()),
        ..Default::default()
    };
    let mut config = JwtAuthenticator::default();
    (config.issuer.url, config.issuer.audiences) = (url.into(), vec![client_id.into()]);
    config.claim_mappings.username = mapping(claim, prefix);
    config.claim_mappings.groups =
        mapping(flags.or_default("oidc-groups-claim"), flags.or_default("oidc-groups-prefix"));
    // A value may contain commas, so each occurrence of the flag is one claim.
    for pair in flags.all("oidc-required-claim").filter(|pair| !pair.is_empty()) {
        let (claim, value) = pair
            .split_once('=')
            .ok_or_else(|| Error::value("oidc-required-claim", pair, "must be claim=value"))?;
        let (claim, required_value) = (claim.trim().into(), value.trim().into());
        config.claim_validation_rules.push(ClaimRule {
            claim,
            required_value,
            ..Default::default()
        });
    }
    Ok(Some(OidcOptions { config, ca_file: flags.non_empty("oidc-ca-file").map(PathBuf::from) }))
}

fn oidc_algorithms(flags: &Args<'_>) -> Result<Vec<Algorithm>, Error> {
    const FLAG: &str = "oidc-signing-algs";
    let parse = |name: &str| {
        Algorithm::parse(name)
            .ok_or_else(|| Error::value(FLAG, name, format!("must be one of {:?}", Algorithm::ALL)))
    };
    flags.list_or_default(FLAG).iter().map(|name| parse(name)).collect()
}

fn proxy_headers(flags: &Args<'_>) -> Result<Option<ProxyHeaders>, Error> {
    let Some((flag, value)) = flags.first_with_prefix("requestheader-") else { return Ok(None) };
    let headers = |flag: &str| {
        let parse = |name: &String| {
            HeaderName::try_from(name)
                .map_err(|_| Error::value(flag, name, "must be a header name"))
        };
        flags.list_or_default(flag).iter().map(parse).collect::<Result<Vec<_>, _>>()
    };
    let username = headers("requestheader-username-headers")?;
    if username.is_empty() || flags.non_empty("requestheader-client-ca-file").is_none() {
        let reason = "a proxy needs both --requestheader-client-ca-file and --requestheader-username-headers";
        return Err(Error::value(flag, value, reason));
    }
    Ok(Some(ProxyHeaders {
        allowed_names: flags.list_or_default("requestheader-allowed-names"),
        username,
        uid: headers("requestheader-uid-headers")?,
        groups: headers("requestheader-group-headers")?,
        extra_prefixes: headers("requestheader-extra-headers-prefix")?,
    }))
}

/// Reads `--<prefix>-config-file`, `--<prefix>-version` and `--<prefix>-<ttl>`.
fn webhook(flags: &Args<'_>, prefix: &str, ttl: &str) -> Result<Option<WebhookOptions>, Error> {
    let (flag, version_flag) = (format!("{prefix}-config-file"), format!("{prefix}-version"));
    let version = flags.or_default(&version_flag).to_owned();
    if !["v1", "v1beta1"].contains(&&*version) {
        return Err(Error::value(&version_flag, version, "must be v1 or v1beta1"));
    }
    let ttl = flags.duration_or_default(&format!("{prefix}-{ttl}"))?;
    let file = flags.non_empty(&flag).map(PathBuf::from);
    Ok(file.map(|file| WebhookOptions { flag, file, version, ttl }))
}

fn order(flags: &Args<'_>, has_webhook: bool) -> Result<Vec<AuthorizerName>, Error> {
    const FLAG: &str = "authorization-order";
    let invalid = |reason| Error::value(FLAG, flags.or_default(FLAG), reason);
    let parse = |name: &String| match &**name {
        "AlwaysAllowGroups" => Ok(AuthorizerName::AlwaysAllowGroups),
        "AlwaysAllowPaths" => Ok(AuthorizerName::AlwaysAllowPaths),
        "RBAC" => Ok(AuthorizerName::Rbac),
        "Webhook" => Ok(AuthorizerName::Webhook),
        _ => Err(invalid("may only list AlwaysAllowGroups, AlwaysAllowPaths, RBAC and Webhook")),
    };
    let order: Vec<_> = flags.list_or_default(FLAG).iter().map(parse).collect::<Result<_, _>>()?;
    if has_webhook && !order.contains(&AuthorizerName::Webhook) {
        return Err(invalid(
            "must include Webhook, because --authorization-webhook-config-file is set",
        ));
    }
    // The webhook authorizer allows `system:masters` by itself.
    if !has_webhook && !order.contains(&AuthorizerName::AlwaysAllowGroups) {
        return Err(invalid(
            "must include AlwaysAllowGroups, because the server's controllers rely on it",
        ));
    }
    Ok(order)
}

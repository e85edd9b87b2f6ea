//! Configures the operator's OIDC issuers, from `--authentication-config` or the `--oidc-*` flags.

use std::sync::Arc;

use anyhow::{Context, Error, Result, ensure};
use fp_http::Anonymous;
use fp_token::oidc::Issuers;
use fp_token::oidc::config::JwtAuthenticator;
use serde::Deserialize;

use super::options::AuthOptions;
use super::reload::WatchedFiles;
use crate::config_file;

const KIND: &str = "AuthenticationConfiguration";
const API_VERSIONS: [&str; 3] = [
    "apiserver.config.k8s.io/v1",
    "apiserver.config.k8s.io/v1beta1",
    "apiserver.config.k8s.io/v1alpha1",
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Configuration {
    api_version: String,
    kind: String,
    #[serde(default)]
    jwt: Vec<JwtAuthenticator>,
    anonymous: Option<AnonymousConfig>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AnonymousConfig {
    enabled: bool,
    conditions: Vec<Condition>,
}

#[derive(PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    path: String,
}

/// Configures `issuers`. Returns the rule for anonymous access, and the file to reload.
pub fn apply(
    options: &AuthOptions,
    issuers: &Arc<Issuers>,
) -> Result<(Anonymous, Option<WatchedFiles>)> {
    if let Some(oidc) = &options.oidc {
        let mut config = oidc.config.clone();
        if let Some(file) = &oidc.ca_file {
            let bundle = config_file::read_referenced(file)?;
            config.issuer.certificate_authority = String::from_utf8_lossy(&bundle).into_owned();
            ensure!(!bundle.is_empty(), "--oidc-ca-file={} is empty", file.display());
        }
        issuers.configure(vec![config]).map_err(Error::msg).context("invalid --oidc-* flags")?;
    }
    let by_flag = match options.anonymous {
        Some(false) => Anonymous::Only(Vec::new()),
        Some(true) | None => Anonymous::Everywhere,
    };
    let Some(path) = &options.config_file else { return Ok((by_flag, None)) };
    let context = || format!("--authentication-config={}", path.display());
    let initial =
        parse(&std::fs::read(path).with_context(context)?).with_context(context)?.anonymous;
    let anonymous = match &initial {
        None => by_flag,
        Some(config) => {
            let message = "--anonymous-auth cannot be set if the file has the field anonymous";
            ensure!(options.anonymous.is_none(), "{}: {message}", context());
            config.rule().with_context(context)?
        }
    };
    let issuers = issuers.clone();
    let apply = move |contents: &[Vec<u8>]| {
        let config = parse(&contents[0])?;
        ensure!(config.anonymous == initial, "changing the field anonymous requires a restart");
        issuers.configure(config.jwt).map_err(Error::msg)
    };
    let watched =
        WatchedFiles::load("authentication configuration", vec![path.clone()], Box::new(apply));
    Ok((anonymous, Some(watched.with_context(context)?)))
}

fn parse(text: &[u8]) -> Result<Configuration> {
    let config: Configuration = fp_object::yaml::decode_config(text).map_err(Error::msg)?;
    ensure!(
        config.kind == KIND && API_VERSIONS.contains(&&*config.api_version),
        "the file must have the kind {KIND} and the apiVersion {}",
        API_VERSIONS[0]
    );
    Ok(config)
}

impl AnonymousConfig {
    fn rule(&self) -> Result<Anonymous> {
        let paths: Vec<String> =
            self.conditions.iter().map(|condition| condition.path.clone()).collect();
        ensure!(
            self.enabled || paths.is_empty(),
            "anonymous.enabled must be true if there are conditions"
        );
        Ok(if self.enabled && paths.is_empty() {
            Anonymous::Everywhere
        } else {
            Anonymous::Only(paths)
        })
    }
}

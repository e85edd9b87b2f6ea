//! Builds the client for one of the operator's webhooks from a file in kubeconfig format.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_auth::webhook::Post;
use fp_net::{CertAndKey, Upstream};
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http_body_util::{BodyExt, Limited};
use serde_json::Value;

use crate::config_file;

const RESPONSE_BYTES_MAX: usize = 64 << 10;
const UNSUPPORTED: [&str; 7] = [
    "insecure-skip-tls-verify",
    "tls-server-name",
    "proxy-url",
    "tokenFile",
    "exec",
    "auth-provider",
    "as",
];

pub fn client(file: &Path) -> Result<Post> {
    let config: Value = config_file::read(file)?;
    let context = find_by_name(&config, "context", &config["current-context"]);
    let (cluster, user) = (
        find_by_name(&config, "cluster", &context["cluster"]),
        find_by_name(&config, "user", &context["user"]),
    );
    let server = cluster["server"].as_str().context("the current context has no server")?;
    for key in UNSUPPORTED {
        let is_unset = |section: &Value| matches!(section[key], Value::Null | Value::Bool(false));
        ensure!(is_unset(cluster) && is_unset(user), "{key} is not supported");
    }
    let identity = match (pem(file, user, "client-certificate")?, pem(file, user, "client-key")?) {
        (Some(chain), Some(key)) => Some(CertAndKey { chain, key }),
        (None, None) => None,
        _ => bail!("client-certificate and client-key must be set together"),
    };
    let ca_bundle = pem(file, cluster, "certificate-authority")?.unwrap_or_default();
    let upstream = Arc::new(Upstream::new(server, &ca_bundle, identity.as_ref())?);
    let mut request = Request::post(server).header(CONTENT_TYPE, "application/json");
    if let Some(credentials) = authorization(user) {
        request = request.header(AUTHORIZATION, credentials);
    }
    let request = request.body(())?;
    Ok(Arc::new(move |body| {
        let (upstream, request) = (upstream.clone(), request.clone().map(|()| body));
        Box::pin(async move {
            let (head, body) =
                upstream.send(request).await.map_err(|e| e.to_string())?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
            Ok((head.status.as_u16(), body.ok().map(|body| body.to_bytes())))
        })
    }))
}

/// Finds a context, cluster or user by name.
fn find_by_name<'a>(config: &'a Value, kind: &str, name: &Value) -> &'a Value {
    let mut entries = config[format!("{kind}s")].as_array().into_iter().flatten();
    entries.find(|entry| entry["name"] == *name).map_or(&Value::Null, |entry| &entry[kind])
}

/// Reads `<key>-data`, or else the file named by `key`, relative to the kubeconfig.
fn pem(kubeconfig: &Path, section: &Value, key: &str) -> Result<Option<Vec<u8>>> {
    if let Some(data) = section[format!("{key}-data")].as_str() {
        return STANDARD.decode(data).map(Some).with_context(|| format!("{key}-data"));
    }
    section[key]
        .as_str()
        .map(|file| config_file::read_referenced(&kubeconfig.with_file_name(file)))
        .transpose()
}

fn authorization(user: &Value) -> Option<String> {
    if let Some(token) = user["token"].as_str() {
        return Some(format!("Bearer {token}"));
    }
    let pair = format!("{}:{}", user["username"].as_str()?, user["password"].as_str()?);
    Some(format!("Basic {}", STANDARD.encode(pair)))
}

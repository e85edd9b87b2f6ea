//! Kubeconfigs for the clients.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use kube::config::Kubeconfig;
use serde_json::Value;

/// Copies the kubeconfig that a roll wrote, and points the copy at `address`.
///
/// Go kcp generates a new `kcp-admin` token on every start, so only the `shard-admin` token works
/// with all slots. If `with_kcp` is set, the copy uses that token and impersonates `kcp-admin`,
/// because workspaces need an owner.
pub fn copy(path: &Path, address: SocketAddr, with_kcp: bool) -> Result<PathBuf> {
    let mut kubeconfig = Kubeconfig::read_from(path).context("read the kubeconfig")?;
    for cluster in &mut kubeconfig.clusters {
        if let Some(server) = cluster.cluster.as_mut().and_then(|cluster| cluster.server.as_mut()) {
            let suffix = server.find("/clusters/").map_or("", |at| &server[at..]);
            *server = format!("https://{address}{suffix}");
        }
    }
    let shard_admin = kubeconfig.auth_infos.iter_mut().find(|user| user.name == "shard-admin");
    if let Some(user) = shard_admin.and_then(|user| user.auth_info.as_mut()).filter(|_| with_kcp) {
        user.impersonate = Some("kcp-admin".into());
        user.impersonate_groups = Some(vec!["system:kcp:admin".into()]);
        kubeconfig.current_context = Some("shard-base".into());
    }
    let copy = path.with_file_name(format!("clients-{}.kubeconfig", address.port()));
    std::fs::write(&copy, serde_json::to_vec(&kubeconfig)?)?;
    Ok(copy)
}

/// Reads the token of `shard-admin` from a file written by [`copy`].
pub fn shard_admin_token(copy: &Path) -> Result<String> {
    let config: Value = serde_json::from_slice(&std::fs::read(copy)?)?;
    let mut users = config["users"].as_array().into_iter().flatten();
    let token = users.find(|user| user["name"] == "shard-admin").map(|user| &user["user"]["token"]);
    Ok(token
        .and_then(Value::as_str)
        .context("the kubeconfig has no token for shard-admin")?
        .to_owned())
}

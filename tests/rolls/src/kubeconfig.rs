//! Kubeconfigs for the clients.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use kube::config::Kubeconfig;
use serde_json::Value;

/// Copies the kubeconfig of a roll, with another address.
///
/// A Go kcp makes a new token for `kcp-admin` at every start, and only that of `shard-admin` is valid
/// in all slots. A workspace needs an owner, so `with_kcp` the latter impersonates the former.
pub fn copy(path: &Path, address: SocketAddr, with_kcp: bool) -> Result<PathBuf> {
    let mut kubeconfig = Kubeconfig::read_from(path).context("read the kubeconfig")?;
    for cluster in &mut kubeconfig.clusters {
        if let Some(server) = cluster.cluster.as_mut().and_then(|cluster| cluster.server.as_mut()) {
            let below = server.find("/clusters/").map_or("", |at| &server[at..]);
            *server = format!("https://{address}{below}");
        }
    }
    let master = kubeconfig.auth_infos.iter_mut().find(|user| user.name == "shard-admin");
    if let Some(user) = master.and_then(|user| user.auth_info.as_mut()).filter(|_| with_kcp) {
        user.impersonate = Some("kcp-admin".into());
        user.impersonate_groups = Some(vec!["system:kcp:admin".into()]);
        kubeconfig.current_context = Some("shard-base".into());
    }
    let copy = path.with_file_name(format!("clients-{}.kubeconfig", address.port()));
    std::fs::write(&copy, serde_json::to_vec(&kubeconfig)?)?;
    Ok(copy)
}

/// Reads a file that [`copy`] has written.
pub fn shard_admin_token(copy: &Path) -> Result<String> {
    let config: Value = serde_json::from_slice(&std::fs::read(copy)?)?;
    let mut users = config["users"].as_array().into_iter().flatten();
    let token = users.find(|user| user["name"] == "shard-admin").map(|user| &user["user"]["token"]);
    Ok(token.and_then(Value::as_str).context("no token of shard-admin")?.to_owned())
}

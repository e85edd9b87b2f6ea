//! Checks at startup that the server is a supported etcd, and reports a one-line error if it is
//! not.

use std::time::Duration;

use bytes::Bytes;
use fp_etcd::proto::{
    Compare, CompareOperand, CompareResult, Empty, StatusResponse, TxnRequest, TxnResponse,
};
use tokio::time::{Instant, sleep};

use crate::call_error::{CallError, code};
use crate::client::{Client, TXN};
use crate::servers::{Servers, ServersError};

pub(crate) const STATUS: &str = "/etcdserverpb.Maintenance/Status";
/// How long to wait for the servers to come up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Older versions may respond to a progress request before sending the events (etcd issue 15220),
/// or not at all if the watch has fallen behind.
const VERSION_MIN: [u32; 3] = [3, 5, 13];

/// An error opening the store, with advice on fixing it. Nothing has been written.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    #[error(transparent)]
    Servers(#[from] ServersError),
    #[error("cannot set up TLS for {servers}: {reason}")]
    Tls { servers: String, reason: String },
    #[error("{servers} cannot be used: {reason}")]
    Connect { servers: String, reason: String },
    #[error(
        "{servers} is a kine server, which does not support multi-key transactions: specify \
         its database instead, as sqlite://<file> or postgres://user@host/database"
    )]
    Kine { servers: String },
    #[error(
        "{servers} is a `ferroplane store`: specify its database instead, as sqlite://<file> \
         or postgres://user@host/database"
    )]
    FerroplaneStore { servers: String },
    #[error(
        "{servers} is etcd {found}: 3.5.13 or later is required for correct watch progress \
         notifications"
    )]
    Version { servers: String, found: String },
}

/// The kind of server that the caller expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerKind {
    Etcd,
    FerroplaneStore,
}

/// Checks the kind and version of the server. Returns its cluster id.
pub(crate) async fn check_server(client: &Client, expected: ServerKind) -> Result<u64, EtcdError> {
    let servers = client.servers().to_string();
    let found = wait_for_server(client).await?;
    // Two compares that always fail, and no operations. etcd treats this as an empty read, but kine
    // rejects it.
    let compare = vec![failing_compare("ferroplane/a"), failing_compare("ferroplane/b")];
    let probe = TxnRequest { compare, ..Default::default() };
    match client.read::<TxnResponse>(TXN, &probe).await {
        Ok(_) => {}
        Err(failure) if is_kine_error(&failure) => return Err(EtcdError::Kine { servers }),
        Err(failure) => return Err(connect_error(client.servers(), &failure)),
    }
    let cluster_id = found.header.map_or(0, |header| header.cluster_id);
    match (cluster_id, expected) {
        // etcd always sets a cluster id, and kine never does.
        (0, _) => return Err(EtcdError::Kine { servers }),
        (fp_etcd::CLUSTER_ID, ServerKind::Etcd) => {
            return Err(EtcdError::FerroplaneStore { servers });
        }
        (fp_etcd::CLUSTER_ID, ServerKind::FerroplaneStore) | (_, ServerKind::Etcd) => {}
        (_, ServerKind::FerroplaneStore) => {
            let reason = "the server is not a `ferroplane store`".to_owned();
            return Err(EtcdError::Connect { servers, reason });
        }
    }
    if !is_new_enough(&found.version) {
        return Err(EtcdError::Version { servers, found: found.version });
    }
    Ok(cluster_id)
}

/// Fetches the server's status. Retries for a while if the server is not up yet, but not if it
/// rejects us.
async fn wait_for_server(client: &Client) -> Result<StatusResponse, EtcdError> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let mut logged = false;
    loop {
        let failure = match client.read::<StatusResponse>(STATUS, &Empty {}).await {
            Ok(found) => return Ok(found),
            Err(failure) => failure,
        };
        // A TLS alert means that our certificate was rejected, so a retry would not help.
        let is_final = !failure.is_transient() || failure.to_string().contains("fatal alert");
        if is_final || Instant::now() > deadline {
            return Err(connect_error(client.servers(), &failure));
        }
        if !std::mem::replace(&mut logged, true) {
            tracing::warn!(error = failure.to_string(), "waiting for etcd");
        }
        sleep(CONNECT_RETRY_DELAY).await;
    }
}

fn connect_error(servers: &Servers, failure: &CallError) -> EtcdError {
    let reason = match failure {
        CallError::Rejected { code: code::UNAUTHENTICATED | code::PERMISSION_DENIED, message } => {
            format!("{message}: the user in the client certificate needs read and write access")
        }
        failure if failure.has_status(code::INVALID_ARGUMENT, "user name is empty") => {
            "etcd requires authentication: provide a client certificate whose common name is \
             an etcd user"
                .into()
        }
        failure => failure.to_string(),
    };
    EtcdError::Connect { servers: servers.to_string(), reason }
}

/// Returns whether this is kine's error for unsupported requests (`server/types.go`).
fn is_kine_error(failure: &CallError) -> bool {
    failure.has_status(code::INVALID_ARGUMENT, "unsupported operations")
        || failure.has_status(code::UNIMPLEMENTED, "")
}

fn failing_compare(key: &'static str) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: 2,
        key: Bytes::from_static(key.as_bytes()),
        operand: Some(CompareOperand::Mod(-1)),
        range_end: Bytes::new(),
    }
}

fn is_new_enough(version: &str) -> bool {
    let core = version.split(['-', '+']).next().unwrap_or_default();
    let parts: Vec<u32> = core.split('.').map_while(|part| part.parse().ok()).collect();
    parts.len() == VERSION_MIN.len() && *parts >= VERSION_MIN[..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions() {
        for good in ["3.5.13", "3.5.21", "3.6.0", "3.6.13", "3.7.0-alpha.0", "4.0.0"] {
            assert!(is_new_enough(good), "{good}");
        }
        for bad in ["3.4.37", "3.5.12", "3.5.0", "", "3.6", "what", "2.3.8"] {
            assert!(!is_new_enough(bad), "{bad}");
        }
    }
}

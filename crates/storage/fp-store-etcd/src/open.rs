//! Opening: who answers, whether it is an etcd that can be a store, and one line when it is not.

use std::time::Duration;

use bytes::Bytes;
use fp_etcd::proto::{
    Against, Compare, CompareResult, Empty, StatusResponse, TxnRequest, TxnResponse,
};
use tokio::time::{Instant, sleep};

use crate::client::{Client, TXN};
use crate::fault::{Fault, code};
use crate::servers::{Servers, ServersError};

pub(crate) const STATUS: &str = "/etcdserverpb.Maintenance/Status";
/// How long servers that do not answer yet are waited for.
const CONNECT_PATIENCE: Duration = Duration::from_secs(10);
const CONNECT_PAUSE: Duration = Duration::from_millis(200);
/// Before it etcd answers a request for progress ahead of the events (etcd's issue 15220), or not
/// at all on a watch that had fallen behind.
const VERSION_MIN: [u32; 3] = [3, 5, 13];

/// Why the store did not open, and what to do about it. Nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    #[error(transparent)]
    Servers(#[from] ServersError),
    #[error("TLS to {servers}: {why}")]
    Tls { servers: String, why: String },
    #[error("{servers} cannot be used: {why}")]
    Connect { servers: String, why: String },
    #[error(
        "{servers} is a kine, which has no transactions over two keys: name its database instead, sqlite://<file> or postgres://user@host/database"
    )]
    Kine { servers: String },
    #[error(
        "{servers} is a `ferroplane store`: name its database instead, sqlite://<file> or postgres://user@host/database"
    )]
    Ours { servers: String },
    #[error(
        "{servers} is etcd {found}: 3.5.13 or later is needed, for watches that tell their progress truly"
    )]
    Version { servers: String, found: String },
}

/// Whose store is to be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Etcd,
    FerroplaneStore,
}

/// Looks at who answers. Returns the id of the cluster.
pub(crate) async fn look(client: &Client, wanted: Wanted) -> Result<u64, EtcdError> {
    let servers = client.servers().to_string();
    let found = reach(client).await?;
    // Compares that cannot hold, and nothing to do then: a read of nothing in etcd.
    let compare = vec![never("ferroplane/a"), never("ferroplane/b")];
    let probe = TxnRequest { compare, ..Default::default() };
    match client.read::<TxnResponse>(TXN, &probe).await {
        Ok(_) => {}
        Err(fault) if is_kines(&fault) => return Err(EtcdError::Kine { servers }),
        Err(fault) => return Err(refused(client.servers(), &fault)),
    }
    let cluster_id = found.header.map_or(0, |header| header.cluster_id);
    match (cluster_id, wanted) {
        // Every etcd has an id, and kine's answers have none.
        (0, _) => return Err(EtcdError::Kine { servers }),
        (fp_etcd::CLUSTER_ID, Wanted::Etcd) => return Err(EtcdError::Ours { servers }),
        (fp_etcd::CLUSTER_ID, Wanted::FerroplaneStore) | (_, Wanted::Etcd) => {}
        (_, Wanted::FerroplaneStore) => {
            let why = "it is no `ferroplane store`".to_owned();
            return Err(EtcdError::Connect { servers, why });
        }
    }
    if !is_new_enough(&found.version) {
        return Err(EtcdError::Version { servers, found: found.version });
    }
    Ok(cluster_id)
}

/// Waits a little for a server that is not up yet, but not for one that says no.
async fn reach(client: &Client) -> Result<StatusResponse, EtcdError> {
    let give_up = Instant::now() + CONNECT_PATIENCE;
    let mut told = false;
    loop {
        let fault = match client.read::<StatusResponse>(STATUS, &Empty {}).await {
            Ok(found) => return Ok(found),
            Err(fault) => fault,
        };
        // An alert of TLS is about our certificate, and will be the same next time.
        let is_final = !fault.passes() || fault.to_string().contains("fatal alert");
        if is_final || Instant::now() > give_up {
            return Err(refused(client.servers(), &fault));
        }
        if !std::mem::replace(&mut told, true) {
            tracing::warn!(error = fault.to_string(), "waiting for etcd");
        }
        sleep(CONNECT_PAUSE).await;
    }
}

fn refused(servers: &Servers, fault: &Fault) -> EtcdError {
    let why = match fault {
        Fault::Refused { code: code::UNAUTHENTICATED | code::PERMISSION_DENIED, message } => {
            format!("{message}: the client certificate names no user who may read and write")
        }
        fault if fault.is(code::INVALID_ARGUMENT, "user name is empty") => {
            "it wants to know the user: give a client certificate whose common name is one".into()
        }
        fault => fault.to_string(),
    };
    EtcdError::Connect { servers: servers.to_string(), why }
}

/// Its answer to what it does not know (`server/types.go`).
fn is_kines(fault: &Fault) -> bool {
    fault.is(code::INVALID_ARGUMENT, "unsupported operations") || fault.is(code::UNIMPLEMENTED, "")
}

fn never(key: &'static str) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: 2,
        key: Bytes::from_static(key.as_bytes()),
        against: Some(Against::Mod(-1)),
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

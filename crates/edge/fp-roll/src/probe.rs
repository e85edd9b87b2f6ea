//! Probes a slot: checks its readiness, reads the leader's Lease, and creates and deletes a test
//! workspace.

mod caches;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use fp_object::yaml;
use serde_json::{Value, json};

use crate::files;
use crate::http::{self, Client};
use crate::key_material;
use crate::layout::SlotDir;
use crate::limits;

const KCP_ADMIN: &str = "kcp-admin";
const SHARD_ADMIN: &str = "shard-admin";
const WORKSPACES: &str = "/clusters/root/apis/tenancy.kcp.io/v1alpha1/workspaces";
const LEASE: &str = "/clusters/system:admin/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kcp-controllers";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] files::Error),
    #[error(transparent)]
    Http(#[from] http::Error),
    #[error("{kubeconfig} has no token for {user}")]
    NoToken { kubeconfig: String, user: &'static str },
    #[error(
        "workspace {name} is not Ready after {secs} s (phase {phase:?}): there is no leader, \
         or the controllers are not working"
    )]
    NotReady { name: String, secs: u64, phase: String },
    #[error("workspace {name} still exists {secs} s after it was deleted")]
    NotDeleted { name: String, secs: u64 },
    /// The caller cancelled the probe.
    #[error("the probe was cancelled")]
    Cancelled,
}

/// Sends requests to a slot, directly or through the front, using the slot's certificates and
/// tokens.
pub struct Prober {
    client: Client,
    quick_client: Client,
    slot: SlotDir,
}

/// The controllers' leader election Lease.
pub struct Lease {
    pub holder: String,
    resource_version: String,
}

impl Prober {
    pub fn new(slot: &SlotDir, address: SocketAddr, public_url: &str) -> Result<Self, Error> {
        let ca_certs = key_material::ca_certs(slot)?;
        let client = |timeout| Client::new(address, public_url, &ca_certs, timeout);
        Ok(Self {
            client: client(limits::REQUEST_TIMEOUT)?,
            quick_client: client(limits::READYZ_TIMEOUT)?,
            slot: slot.clone(),
        })
    }

    pub fn readyz(&self) -> Result<(), Error> {
        self.quick_client.get("/readyz", None)?;
        Ok(())
    }

    /// Whether the slot is shutting down.
    pub fn is_shutting_down(&self) -> Result<bool, Error> {
        let token = self.token(SHARD_ADMIN)?;
        let response = self.quick_client.get("/readyz/shutdown", Some(&token));
        // A connection error also counts, because the slot stops accepting soon after the signal.
        Ok(response.is_err_and(|error| matches!(error.code(), None | Some(500))))
    }

    fn token(&self, user: &'static str) -> Result<String, Error> {
        let path = self.slot.kubeconfig();
        let content = files::read(&path)?.unwrap_or_default();
        let config = yaml::decode_value(&content).map(|(value, _)| value).unwrap_or_default();
        let users = config["users"].as_array().map(Vec::as_slice).unwrap_or_default();
        let token =
            users.iter().find(|u| u["name"] == user).and_then(|u| u["user"]["token"].as_str());
        token
            .map(str::to_owned)
            .ok_or_else(|| Error::NoToken { kubeconfig: path.display().to_string(), user })
    }

    /// Returns the controllers' Lease, or `None` if it does not exist.
    pub fn lease(&self) -> Result<Option<Lease>, Error> {
        let response = match self.quick_client.get(LEASE, Some(&self.token(SHARD_ADMIN)?)) {
            Err(e) if e.code() == Some(404) => return Ok(None),
            response => response?,
        };
        let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
        Ok(Some(Lease {
            holder: text(&response["spec"]["holderIdentity"]),
            resource_version: text(&response["metadata"]["resourceVersion"]),
        }))
    }

    /// Deletes a Lease whose holder exited without releasing it. Does nothing if the Lease has
    /// changed since it was read.
    pub fn delete_lease(&self, lease: &Lease) -> Result<(), Error> {
        let options = json!({
            "kind": "DeleteOptions", "apiVersion": "v1",
            "preconditions": {"resourceVersion": lease.resource_version},
        });
        match self.client.delete(LEASE, &self.token(SHARD_ADMIN)?, &options) {
            Err(e) if matches!(e.code(), Some(404 | 409)) => Ok(()),
            result => Ok(result.map(drop)?),
        }
    }

    /// Creates a workspace, waits until it is Ready, deletes it and waits until it is gone. Reuses
    /// a workspace left by an earlier attempt. Stops once `should_continue` returns false.
    pub fn probe_workspace(
        &self,
        name: &str,
        timeout: Duration,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let token = self.token(KCP_ADMIN)?;
        let workspace = json!({
            "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace",
            "metadata": {"name": name},
            "spec": {"type": {"name": "universal", "path": "root"}},
        });
        match retry(should_continue, || self.client.post(WORKSPACES, &token, &workspace))? {
            Err(e) if e.code() == Some(409) => {}
            created => drop(created?),
        }
        let (path, start) = (format!("{WORKSPACES}/{name}"), Instant::now());
        loop {
            // Check the deadline before the request, so that the slot gets one more attempt if the
            // host stalls.
            let is_last_attempt = start.elapsed() > timeout;
            let response = match retry(should_continue, || self.client.get(&path, Some(&token)))? {
                // An earlier attempt saw it become Ready, and deleted it.
                Err(e) if e.code() == Some(404) => return Ok(()),
                response => response?,
            };
            let phase = response["status"]["phase"].as_str().unwrap_or_default();
            if phase == "Ready" {
                break;
            }
            if is_last_attempt {
                let (name, phase) = (name.to_owned(), phase.to_owned());
                return Err(Error::NotReady { name, secs: timeout.as_secs(), phase });
            }
            std::thread::sleep(limits::POLL_INTERVAL);
        }
        self.delete_workspace(name, timeout, should_continue)
    }

    /// Deletes a probe workspace if it exists, and waits until it is gone.
    pub fn delete_workspace(
        &self,
        name: &str,
        timeout: Duration,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let (token, path) = (self.token(KCP_ADMIN)?, format!("{WORKSPACES}/{name}"));
        let is_not_found = |e: &http::Error| e.code() == Some(404);
        match retry(should_continue, || self.client.delete(&path, &token, &json!({})))? {
            Err(e) if is_not_found(&e) => return Ok(()),
            result => drop(result?),
        }
        let start = Instant::now();
        loop {
            let is_last_attempt = start.elapsed() > timeout;
            match retry(should_continue, || self.client.get(&path, Some(&token)))? {
                Err(e) if is_not_found(&e) => return Ok(()),
                response => drop(response?),
            }
            if is_last_attempt {
                return Err(Error::NotDeleted { name: name.to_owned(), secs: timeout.as_secs() });
            }
            std::thread::sleep(limits::POLL_INTERVAL);
        }
    }
}

/// Sends a request, and retries it after a temporary error, for example while the database
/// restarts.
///
/// # Errors
/// Returns [`Error::Cancelled`] once `should_continue` returns false.
fn retry(
    should_continue: &dyn Fn() -> bool,
    send: impl Fn() -> Result<Value, http::Error>,
) -> Result<Result<Value, http::Error>, Error> {
    let start = Instant::now();
    loop {
        let response = send();
        if !should_continue() {
            return Err(Error::Cancelled);
        }
        match response {
            Err(error) if error.is_temporary() && start.elapsed() < limits::RETRY_TIMEOUT => {
                std::thread::sleep(limits::RETRY_DELAY);
            }
            response => return Ok(response),
        }
    }
}

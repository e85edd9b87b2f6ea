//! What is asked of a slot: readiness, who leads, and whether it serves a workspace from its
//! creation to its end.

mod caches;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use fp_object::yaml;
use serde_json::{Value, json};

use crate::files;
use crate::http::{self, Client};
use crate::layout::SlotFolder;
use crate::limits;
use crate::material;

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
    #[error("{kubeconfig} has no token of {user}")]
    NoToken { kubeconfig: String, user: &'static str },
    #[error(
        "workspace {name} is not Ready after {secs} s (phase {phase:?}): nobody leads, or the controllers do not work"
    )]
    NotReady { name: String, secs: u64, phase: String },
    #[error("workspace {name} is not gone {secs} s after its deletion")]
    NotGone { name: String, secs: u64 },
    /// The caller stopped it.
    #[error("the probe was cut short")]
    CutShort,
}

/// Asks one slot, or the front, with a slot's certificates and tokens.
pub struct Prober {
    client: Client,
    quick: Client,
    slot: SlotFolder,
}

/// Who leads.
pub struct Lease {
    pub holder: String,
    resource_version: String,
}

impl Prober {
    pub fn new(slot: &SlotFolder, address: SocketAddr, public_url: &str) -> Result<Self, Error> {
        let authorities = material::authorities(slot)?;
        let client = |timeout| Client::new(address, public_url, &authorities, timeout);
        Ok(Self {
            client: client(limits::REQUEST_TIMEOUT)?,
            quick: client(limits::READYZ_TIMEOUT)?,
            slot: slot.clone(),
        })
    }

    pub fn readyz(&self) -> Result<(), Error> {
        self.quick.get("/readyz", None)?;
        Ok(())
    }

    /// Whether the slot is shutting down.
    pub fn is_leaving(&self) -> Result<bool, Error> {
        let token = self.token(SHARD_ADMIN)?;
        let answer = self.quick.get("/readyz/shutdown", Some(&token));
        // Soon after the signal it accepts no more connections.
        Ok(answer.is_err_and(|error| matches!(error.code(), None | Some(500))))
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

    /// The Lease of the controllers; `None` where there is none.
    pub fn lease(&self) -> Result<Option<Lease>, Error> {
        let found = match self.quick.get(LEASE, Some(&self.token(SHARD_ADMIN)?)) {
            Err(e) if e.code() == Some(404) => return Ok(None),
            found => found?,
        };
        let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
        Ok(Some(Lease {
            holder: text(&found["spec"]["holderIdentity"]),
            resource_version: text(&found["metadata"]["resourceVersion"]),
        }))
    }

    /// Deletes the Lease of one who has ended without giving it back, unless somebody has written
    /// it since.
    pub fn delete_lease(&self, lease: &Lease) -> Result<(), Error> {
        let options = json!({
            "kind": "DeleteOptions", "apiVersion": "v1",
            "preconditions": {"resourceVersion": lease.resource_version},
        });
        match self.client.delete(LEASE, &self.token(SHARD_ADMIN)?, &options) {
            Err(e) if matches!(e.code(), Some(404 | 409)) => Ok(()),
            done => Ok(done.map(drop)?),
        }
    }

    /// Makes a workspace, waits until it is Ready, deletes it, waits until it is gone. One that is
    /// there already is an earlier attempt's. Stops once `goes_on` returns false.
    pub fn workspace(
        &self,
        name: &str,
        patience: Duration,
        goes_on: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let token = self.token(KCP_ADMIN)?;
        let workspace = json!({
            "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace",
            "metadata": {"name": name},
            "spec": {"type": {"name": "universal", "path": "root"}},
        });
        match retry(goes_on, || self.client.post(WORKSPACES, &token, &workspace))? {
            Err(e) if e.code() == Some(409) => {}
            made => drop(made?),
        }
        let (path, began) = (format!("{WORKSPACES}/{name}"), Instant::now());
        loop {
            // Time that the host lost during a look is not the slot's: there is one look more.
            let is_last = began.elapsed() > patience;
            let found = match retry(goes_on, || self.client.get(&path, Some(&token)))? {
                // An earlier attempt saw it become Ready, and deleted it.
                Err(e) if e.code() == Some(404) => return Ok(()),
                found => found?,
            };
            let phase = found["status"]["phase"].as_str().unwrap_or_default();
            if phase == "Ready" {
                break;
            }
            if is_last {
                let (name, phase) = (name.to_owned(), phase.to_owned());
                return Err(Error::NotReady { name, secs: patience.as_secs(), phase });
            }
            std::thread::sleep(limits::POLL);
        }
        self.remove(name, patience, goes_on)
    }

    /// Deletes a probe's workspace, if it is there, and waits until it is gone.
    pub fn remove(
        &self,
        name: &str,
        patience: Duration,
        goes_on: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let (token, path) = (self.token(KCP_ADMIN)?, format!("{WORKSPACES}/{name}"));
        let gone = |e: &http::Error| e.code() == Some(404);
        match retry(goes_on, || self.client.delete(&path, &token, &json!({})))? {
            Err(e) if gone(&e) => return Ok(()),
            asked => drop(asked?),
        }
        let began = Instant::now();
        loop {
            let is_last = began.elapsed() > patience;
            match retry(goes_on, || self.client.get(&path, Some(&token)))? {
                Err(e) if gone(&e) => return Ok(()),
                found => drop(found?),
            }
            if is_last {
                return Err(Error::NotGone { name: name.to_owned(), secs: patience.as_secs() });
            }
            std::thread::sleep(limits::POLL);
        }
    }
}

/// Sends a request, and retries it after a temporary error, for example while the database
/// restarts.
///
/// # Errors
/// [`Error::CutShort`] once `goes_on` returns false.
fn retry(
    goes_on: &dyn Fn() -> bool,
    send: impl Fn() -> Result<Value, http::Error>,
) -> Result<Result<Value, http::Error>, Error> {
    let began = Instant::now();
    loop {
        let answer = send();
        if !goes_on() {
            return Err(Error::CutShort);
        }
        match answer {
            Err(error) if error.is_temporary() && began.elapsed() < limits::TROUBLE_MAX => {
                std::thread::sleep(limits::PAUSE);
            }
            answer => return Ok(answer),
        }
    }
}

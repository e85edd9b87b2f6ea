//! The fields of APIBindings and APIExports that the plugins use, and the requests that several
//! commands make for them.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};
use fp_base::ClusterPath;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::{Client, Resource};
use crate::session::{Metadata, PhaseStatus, Reference};
use crate::wait::Deadline;

pub const API_BINDINGS: Resource = Resource("apis.kcp.io", "v1alpha2", "apibindings");
pub const API_EXPORTS: Resource = Resource("apis.kcp.io", "v1alpha2", "apiexports");

/// Limits the retries of an update that conflicts with the controllers' status writes.
const UPDATE_ATTEMPTS_MAX: usize = 10;

#[derive(Deserialize)]
pub struct Export {
    pub metadata: Metadata,
    #[serde(default)]
    pub spec: ExportSpec,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ExportSpec {
    pub permission_claims: Vec<Claim>,
}

#[derive(Deserialize)]
pub struct Binding {
    pub metadata: Metadata,
    #[serde(default)]
    pub spec: BindingSpec,
    #[serde(default)]
    pub status: BindingStatus,
}

impl Binding {
    pub fn is_bound(&self) -> bool {
        self.status.progress.phase == "Bound"
    }

    /// Fails with the failing conditions if a wait has ended before the binding was bound.
    pub fn check_bound(&self, waited: Deadline) -> anyhow::Result<()> {
        let (name, status) = (&self.metadata.name, self.status.progress.describe());
        ensure!(self.is_bound(), "could not bind {name}: timed out after {waited} {status}");
        Ok(())
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BindingSpec {
    pub reference: ExportReference,
    pub permission_claims: Vec<Claim>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ExportReference {
    pub export: Reference,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BindingStatus {
    #[serde(flatten)]
    progress: PhaseStatus,
    pub export_permission_claims: Vec<Claim>,
    pub bound_resources: Vec<GroupResource>,
}

#[derive(Clone, Default, Deserialize, Serialize, PartialEq, Eq)]
#[serde(default)]
pub struct GroupResource {
    group: String,
    resource: String,
}

impl GroupResource {
    /// Parses `resource.group`. The core group can be omitted or written as `core`.
    pub fn parse(text: &str) -> Self {
        let (resource, group) = text.split_once('.').unwrap_or((text, ""));
        let group = if group == "core" { "" } else { group };
        Self { group: group.to_owned(), resource: resource.to_owned() }
    }

    pub fn name(&self) -> String {
        let Self { group, resource } = self;
        if group.is_empty() { resource.clone() } else { format!("{resource}.{group}") }
    }
}

/// A permission claim. In a binding's spec, it also has a state and a selector.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Claim {
    #[serde(flatten)]
    pub resource: GroupResource,
    pub identity_hash: String,
    pub verbs: Vec<String>,
    pub state: String,
    /// The selectors and any unknown fields, which an update must preserve.
    #[serde(flatten)]
    pub other: fp_object::Object,
}

impl Claim {
    pub fn same_resource(&self, other: &Claim) -> bool {
        self.resource == other.resource && self.identity_hash == other.identity_hash
    }

    pub fn verb_set(&self) -> BTreeSet<&str> {
        self.verbs.iter().map(String::as_str).collect()
    }

    pub fn display_name(&self) -> String {
        if self.resource.group.is_empty() || self.identity_hash.is_empty() {
            self.resource.name()
        } else {
            format!("{}:{}", self.resource.name(), self.identity_hash)
        }
    }
}

/// Builds an APIBinding for the export `export` in the workspace `path`.
pub fn object(name: &str, path: &ClusterPath, export: &str, claims: &[Claim]) -> Value {
    let mut spec = json!({ "reference": { "export": { "path": path.as_str(), "name": export } } });
    if !claims.is_empty() {
        spec["permissionClaims"] = json!(claims);
    }
    json!({
        "apiVersion": "apis.kcp.io/v1alpha2",
        "kind": "APIBinding",
        "metadata": { "name": name },
        "spec": spec,
    })
}

/// Replaces the claims of a binding. `plan` receives the claims of the export and of the binding.
pub fn update_claims(
    client: &Client,
    workspace: &ClusterPath,
    name: &str,
    plan: impl Fn(&[Claim], Vec<Claim>) -> anyhow::Result<Vec<Claim>>,
) -> anyhow::Result<Binding> {
    for _ in 0..UPDATE_ATTEMPTS_MAX {
        let mut object: Value = client.get(workspace, API_BINDINGS, name)?;
        let Binding { spec, status, .. } = Binding::deserialize(&object)?;
        let claims = plan(&status.export_permission_claims, spec.permission_claims)?;
        object["spec"]["permissionClaims"] = json!(claims);
        match client.update(workspace, API_BINDINGS, name, &object) {
            Err(error) if error.is_conflict() => {}
            result => return Ok(result?),
        }
    }
    bail!("the APIBinding keeps changing, try again")
}

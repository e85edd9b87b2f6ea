//! The state that all commands share (kubeconfig, server URL and client), and the Workspace fields
//! that the plugins read.

use std::collections::BTreeMap;
use std::env;
use std::path::Path;

use fp_base::ClusterPath;
use serde::Deserialize;

use crate::client::{Client, Resource};
use crate::connect;
use crate::flags::Flags;
use crate::kubeconfig::{Kubeconfig, Section};
use crate::path::{self, WorkspaceUrl};
use crate::wait::Deadline;

pub const WORKSPACES: Resource = Resource("tenancy.kcp.io", "v1alpha1", "workspaces");
pub const LOGICAL_CLUSTERS: Resource = Resource("core.kcp.io", "v1alpha1", "logicalclusters");

/// The state of one plugin invocation.
pub struct Session<'a> {
    pub flags: &'a Flags,
    pub config: Kubeconfig,
    pub client: Client,
    /// The server URL from the kubeconfig and flags, with `--workspace` applied.
    pub server: String,
}

impl Session<'_> {
    /// Returns the current workspace. Fails if the server URL does not point to one.
    pub fn current(&self) -> anyhow::Result<WorkspaceUrl> {
        WorkspaceUrl::parse(&self.server).ok_or_else(|| {
            anyhow::anyhow!("current URL {:?} does not point to a workspace", self.server)
        })
    }

    /// Returns the namespace from the flags or the context.
    pub fn namespace(&self) -> String {
        let name =
            self.flags.text("context").map_or_else(|| self.config.current_context(), Into::into);
        let of_context = self.config.entry(Section::Contexts, &name).map(|c| c.text("namespace"));
        let chosen = self.flags.text("namespace").map(Into::into).or(of_context);
        chosen.filter(|name| !name.is_empty()).unwrap_or_else(|| "default".into())
    }
}

/// Loads the kubeconfig selected by the flags and the environment.
pub fn load(flags: &Flags) -> anyhow::Result<Kubeconfig> {
    let home = home_dir();
    let home = home.as_deref().map(Path::new);
    Ok(Kubeconfig::load(flags.text("kubeconfig"), env::var_os("KUBECONFIG").as_deref(), home)?)
}

/// Loads the kubeconfig and creates a client. Does not contact the server.
pub fn open(flags: &Flags) -> anyhow::Result<Session<'_>> {
    let config = load(flags)?;
    let connection = connect::resolve(&config, flags)?;
    let server = match flags.raw("workspace") {
        // An unset shell variable must not select the current workspace.
        Some("") => anyhow::bail!("--workspace must not be empty"),
        None => connection.server.clone(),
        Some(workspace) => override_workspace(&connection.server, workspace)?,
    };
    Ok(Session { flags, config, client: Client::new(&connection)?, server })
}

pub fn home_dir() -> Option<String> {
    env::var("HOME").ok().filter(|h| !h.is_empty())
}

/// Rewrites a server URL to point to the workspace given by `--workspace`.
fn override_workspace(server: &str, workspace: &str) -> anyhow::Result<String> {
    let url = WorkspaceUrl::parse(server)
        .ok_or_else(|| anyhow::anyhow!("current URL {server:?} does not point to a workspace"))?;
    // `kubectl ws` and `kubectl kcp bind` also take `root:acme` as an absolute path.
    let colon = if workspace.starts_with("root:") { ":" } else { "" };
    match path::resolve(&format!("{colon}{workspace}"), url.path()) {
        Ok(resolved) => Ok(url.with_path(resolved.path).to_string()),
        Err(path::Error::AboveRoot) => anyhow::bail!("cannot go above the root workspace"),
        Err(error) => Err(error.into()),
    }
}

/// The fields of a Workspace that the plugins need.
#[derive(Debug, Deserialize)]
pub struct Workspace {
    pub metadata: Metadata,
    #[serde(default)]
    pub spec: WorkspaceSpec,
    #[serde(default)]
    pub status: PhaseStatus,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    pub name: String,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    pub deletion_timestamp: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct WorkspaceSpec {
    #[serde(rename = "type")]
    pub kind: Option<Reference>,
    #[serde(rename = "URL")]
    pub url: String,
    pub cluster: String,
    pub mount: Option<serde::de::IgnoredAny>,
}

/// A reference to a WorkspaceType or an APIExport.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub struct Reference {
    pub path: String,
    pub name: String,
}

impl Reference {
    /// Returns `path:name`, or just the name if there is no path.
    pub fn qualified_name(&self) -> String {
        if self.path.is_empty() {
            self.name.clone()
        } else {
            format!("{}:{}", self.path, self.name)
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct PhaseStatus {
    pub phase: String,
    conditions: Vec<Condition>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    reason: String,
    message: String,
}

impl PhaseStatus {
    /// Formats the phase, followed by a line for each condition that is not true.
    pub fn describe(&self) -> String {
        let failing = self.conditions.iter().filter(|c| c.status != "True");
        let lines = failing.map(|c| format!("\n  {}: {}: {}", c.kind, c.reason, c.message));
        format!("(phase {:?}){}", self.phase, lines.collect::<String>())
    }
}

impl Workspace {
    pub fn is_ready(&self) -> bool {
        self.status.phase == "Ready"
    }

    /// Fails with the failing conditions if a wait has ended before the workspace was ready.
    pub fn check_ready(&self, waited: Deadline) -> anyhow::Result<()> {
        let (name, status) = (&self.metadata.name, self.status.describe());
        anyhow::ensure!(self.is_ready(), "workspace {name:?} is not ready after {waited} {status}");
        Ok(())
    }

    pub fn type_name(&self) -> String {
        self.spec.kind.as_ref().map(Reference::qualified_name).unwrap_or_default()
    }
}

/// The items of a list response.
#[derive(Debug, Deserialize)]
pub struct List<T> {
    #[serde(default = "Vec::new")]
    pub items: Vec<T>,
}

/// Gets the Workspace `name` in `parent`.
pub fn get_workspace(
    client: &Client,
    parent: &ClusterPath,
    name: &str,
) -> Result<Workspace, crate::client::Error> {
    client.get(parent, WORKSPACES, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workspace_flag() {
        for (server, workspace, expected) in [
            ("https://h/clusters/root:other", ":root:my-ws", "https://h/clusters/root:my-ws"),
            ("https://h/clusters/root", "my-ws", "https://h/clusters/root:my-ws"),
            ("https://h/clusters/root:a:b", "..", "https://h/clusters/root:a"),
            ("https://h/p/clusters/root:a", ":root:b", "https://h/p/clusters/root:b"),
            ("https://h/x", "a", "current URL \"https://h/x\" does not point to a workspace"),
            ("https://h/clusters/root", "..:..", "cannot go above the root workspace"),
            ("https://h/clusters/root", ":root:..", "invalid workspace path: :root:.."),
        ] {
            let output = override_workspace(server, workspace).unwrap_or_else(|e| e.to_string());
            assert_eq!(output, expected, "-w {workspace} at {server}");
        }
    }
}

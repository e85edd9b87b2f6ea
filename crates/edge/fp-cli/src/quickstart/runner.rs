//! Runs the numbered steps of a quickstart scenario and creates their objects.

use std::io::Write;

use anyhow::{anyhow, bail, ensure};
use fp_base::ClusterPath;
use serde_json::{Value, json};

use super::options::Options;
use crate::client::{Client, Resource};
use crate::create;
use crate::session::{Reference, WORKSPACES, Workspace};
use crate::wait::Deadline;

const LABEL: &str = "kcp.io/quickstart";
const PREFIX_LABEL: &str = "kcp.io/quickstart-prefix";

/// The state of one quickstart run.
pub struct Runner<'a> {
    pub client: &'a Client,
    pub prefix: &'a str,
    /// The workspace that contains the organization workspace.
    pub parent: &'a ClusterPath,
    pub deadline: Deadline,
    pub out: &'a mut dyn Write,
    step: usize,
    step_count: usize,
}

impl<'a> Runner<'a> {
    pub fn new(
        client: &'a Client,
        options: &Options<'a>,
        parent: &'a ClusterPath,
        out: &'a mut dyn Write,
    ) -> Self {
        let deadline = Deadline::after(options.timeout);
        Self { client, prefix: options.prefix, parent, deadline, out, step: 0, step_count: 0 }
    }

    /// Announces a scenario and runs its first step, which creates the organization workspace.
    pub fn start(&mut self, scenario: &str, step_count: usize) -> anyhow::Result<ClusterPath> {
        self.step_count = step_count;
        writeln!(self.out, "Setting up {scenario:?} scenario with prefix {:?}...\n", self.prefix)?;
        self.workspace_step("organization", self.parent, "org")
    }

    pub fn step<T>(
        &mut self,
        title: &str,
        action: impl FnOnce(&mut Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        self.step += 1;
        let number = format!("{}/{}", self.step, self.step_count);
        writeln!(self.out, "Step {number}: {title}...")?;
        action(self).map_err(|e| anyhow!("step {number} failed: {e}"))
    }

    /// Runs a step that creates the workspace `<prefix>-<suffix>`, and returns its path.
    pub fn workspace_step(
        &mut self,
        role: &str,
        parent: &ClusterPath,
        suffix: &str,
    ) -> anyhow::Result<ClusterPath> {
        let name = format!("{}-{suffix}", self.prefix);
        let path = parent.join(&name)?;
        self.step(&format!("Creating {role} workspace {name:?}"), |runner| {
            let created = runner.create_workspace(parent, &name)?;
            let outcome = if created { "created and ready" } else { "already exists" };
            writeln!(runner.out, "  Workspace {name:?} {outcome} at {path}")?;
            Ok(path)
        })
    }

    /// Creates a workspace and waits until it is ready. Returns false if it already existed.
    pub fn create_workspace(&self, parent: &ClusterPath, name: &str) -> anyhow::Result<bool> {
        let kind = Reference { path: "root".to_owned(), name: child_type(parent).to_owned() };
        let mut object = create::workspace_object(name, Some(&kind), None);
        object["metadata"]["labels"] = json!({ LABEL: "true", PREFIX_LABEL: self.prefix });
        let created = self.create(parent, WORKSPACES, &object)?;
        let fetch = || crate::session::get_workspace(self.client, parent, name);
        let workspace = self.deadline.poll(fetch, Workspace::is_ready)?;
        workspace.check_ready(self.deadline)?;
        check_label(&workspace)?;
        Ok(created)
    }

    /// Creates an object. Returns false if it already existed.
    pub fn create(
        &self,
        workspace: &ClusterPath,
        resource: Resource,
        object: &Value,
    ) -> anyhow::Result<bool> {
        ensure!(!self.deadline.has_passed(), "timed out after {}", self.deadline);
        match self.client.create::<Value>(workspace, resource, object) {
            Ok(_) => Ok(true),
            Err(error) if error.is_already_exists() => Ok(false),
            Err(error) => bail!("creating {}: {error}", describe(object)),
        }
    }

    /// Prints the summary. `body` continues the hierarchy below the organization workspace.
    pub fn finish(&mut self, body: &str, cleanup_flags: &str) -> anyhow::Result<()> {
        let (prefix, parent, kind) = (self.prefix, self.parent, child_type(self.parent));
        let target =
            if parent.as_str() == "root" { String::new() } else { format!(" -w :{parent}") };
        Ok(writeln!(
            self.out,
            "
Quickstart complete! Here's what was created:

  Workspace hierarchy:
    {parent}
    +-- {prefix}-org ({kind}){body}

  Cleanup:
    kubectl kcp quickstart {cleanup_flags} --name-prefix {prefix}{target}"
        )?)
    }
}

/// Formats the kind and the quoted name of an object.
pub fn describe(object: &Value) -> String {
    format!("{} {}", object["kind"].as_str().unwrap_or_default(), object["metadata"]["name"])
}

/// Fails unless quickstart created the workspace, to protect other workspaces with the same name.
pub fn check_label(workspace: &Workspace) -> anyhow::Result<()> {
    ensure!(
        workspace.metadata.labels.get(LABEL).is_some_and(|value| value == "true"),
        "workspace {:?} was not created by quickstart: it lacks the label {LABEL}=true",
        workspace.metadata.name
    );
    Ok(())
}

/// Returns the type for a new workspace. Only `root` can contain organizations.
fn child_type(parent: &ClusterPath) -> &'static str {
    if parent.as_str() == "root" { "organization" } else { "universal" }
}

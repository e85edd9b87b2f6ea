//! Reads objects for one explanation, within a budget.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use fp_base::ClusterPath;
use serde_json::Value;

use super::report::{Finding, quote};
use crate::client::{Client, Error};
use crate::discovery::{self, ResourceType};
use crate::path::WorkspaceUrl;
use crate::session::Session;
use crate::wait::Deadline;

/// The maximum number of objects that one explanation describes.
const OBJECTS_MAX: usize = 30;
/// The maximum number of objects of one resource to search for causes.
const LIST_LIMIT: usize = 500;
/// After this time, an explanation describes no further objects.
const TIME_MAX: Duration = Duration::from_secs(20);

pub struct Inquiry<'a> {
    pub client: &'a Client,
    pub current: WorkspaceUrl,
    /// Whether a plain kubectl command would run in `current` too.
    is_default: bool,
    /// The flags that select the kubeconfig, for suggested commands.
    config_flags: Vec<String>,
    types: RefCell<HashMap<String, Rc<[ResourceType]>>>,
    n_objects: Cell<usize>,
    deadline: Deadline,
}

impl<'a> Inquiry<'a> {
    pub fn new(session: &'a Session<'_>) -> anyhow::Result<Self> {
        let flag = |name: &str| Some(format!("--{name}={}", session.flags.text(name)?));
        Ok(Self {
            client: &session.client,
            current: session.current()?,
            is_default: flag("workspace").or(flag("server")).is_none(),
            config_flags: ["kubeconfig", "context"].into_iter().filter_map(flag).collect(),
            types: RefCell::default(),
            n_objects: Cell::new(0),
            deadline: Deadline::after(TIME_MAX),
        })
    }

    pub fn types(&self, workspace: &ClusterPath) -> Result<Rc<[ResourceType]>, Error> {
        if let Some(types) = self.types.borrow().get(workspace.as_str()) {
            return Ok(types.clone());
        }
        let types: Rc<[_]> = discovery::types(self.client, workspace)?.into();
        self.types.borrow_mut().insert(workspace.to_string(), types.clone());
        Ok(types)
    }

    pub fn get(&self, workspace: &ClusterPath, path: &str) -> Result<Value, Error> {
        self.client.send_json(workspace, path, None)
    }

    /// Lists the first objects of a resource. Returns none if the caller may not list them.
    pub fn list(
        &self,
        workspace: &ClusterPath,
        kind: &ResourceType,
        namespace: &str,
    ) -> Vec<Value> {
        let path = format!("{}?limit={LIST_LIMIT}", kind.path(namespace, ""));
        self.get(workspace, &path).map(|list| items(&list["items"]).to_vec()).unwrap_or_default()
    }

    /// Returns the namespace and name of the first objects that are being deleted, optionally only
    /// of those with the given owner.
    pub fn list_deleting(
        &self,
        workspace: &ClusterPath,
        kind: &ResourceType,
        namespace: &str,
        owner: Option<&Value>,
    ) -> anyhow::Result<Vec<[String; 2]>> {
        anyhow::ensure!(!self.deadline.has_passed(), "the search took too long");
        let path = format!("{}?limit={LIST_LIMIT}", kind.path(namespace, ""));
        let list: Value = self.client.metadata_only().send_json(workspace, &path, None)?;
        let is_wanted = |metadata: &&Value| {
            let is_owned = |uid: &Value| {
                *uid != metadata["uid"]
                    && items(&metadata["ownerReferences"]).iter().any(|o| o["uid"] == *uid)
            };
            metadata["deletionTimestamp"].is_string() && owner.is_none_or(is_owned)
        };
        let wanted = items(&list["items"]).iter().map(|item| &item["metadata"]).filter(is_wanted);
        Ok(wanted
            .map(|metadata| ["namespace", "name"].map(|f| text(&metadata[f]).to_owned()))
            .collect())
    }

    /// Counts an object that is about to be described. Returns `false` if the budget is used up.
    pub fn take_budget(&self) -> bool {
        self.n_objects.replace(self.n_objects.get() + 1) < OBJECTS_MAX
            && !self.deadline.has_passed()
    }

    /// Formats a kubectl command that runs in `workspace`.
    pub fn kubectl(&self, workspace: &ClusterPath, args: &[&str]) -> String {
        let server = format!("--server={}", self.current.with_path(workspace.clone()));
        let is_here = self.is_default && workspace == self.current.path();
        let server = (!is_here).then_some(server.as_str());
        let words = args.iter().copied().filter(|arg| !arg.is_empty()).chain(server);
        let words = words.chain(self.config_flags.iter().map(String::as_str));
        words.fold("kubectl".to_owned(), |command, word| format!("{command} {}", quote(word)))
    }
}

/// An object and where it was found.
#[derive(Clone, Copy)]
pub struct Located<'a> {
    pub workspace: &'a ClusterPath,
    pub kind: &'a ResourceType,
    pub object: &'a Value,
}

impl Located<'_> {
    pub fn name(&self) -> &str {
        text(&self.object["metadata"]["name"])
    }

    pub fn namespace(&self) -> &str {
        text(&self.object["metadata"]["namespace"])
    }

    pub fn phase(&self) -> &str {
        text(&self.object["status"]["phase"])
    }

    pub fn is_deleting(&self) -> bool {
        self.object["metadata"]["deletionTimestamp"].is_string()
    }

    pub fn title(&self) -> String {
        title(self.workspace, self.kind, self.namespace(), self.name())
    }

    /// Formats a kubectl command for this object.
    pub fn kubectl(&self, inquiry: &Inquiry<'_>, verb: &str, flags: &[&str]) -> String {
        // A name on its own could be mistaken for a flag.
        let object = format!("{}/{}", self.kind.name(), self.name());
        let namespace = namespace_flag(self.namespace());
        let args = [&[verb, &object, &namespace], flags].concat();
        inquiry.kubectl(self.workspace, &args)
    }

    /// Describes the conditions that report a problem, once per message.
    pub fn failed_conditions(&self, ignored_reasons: &[&str]) -> Vec<Finding> {
        const BAD_IF_TRUE: [&str; 6] =
            ["Failed", "Failure", "Degraded", "Stalled", "Error", "Terminating"];
        let mut conditions = items(&self.object["status"]["conditions"]).to_vec();
        // `Ready` only summarizes the others.
        conditions.sort_by_key(|condition| condition["type"] == "Ready");
        let mut seen = Vec::new();
        let mut findings = Vec::new();
        for condition in &conditions {
            let [kind, status, reason, message] =
                ["type", "status", "reason", "message"].map(|field| text(&condition[field]));
            let is_bad_if_true = BAD_IF_TRUE.iter().any(|suffix| kind.ends_with(suffix));
            let detail = if message.is_empty() { reason } else { message };
            if (status == "True") == is_bad_if_true
                && !ignored_reasons.contains(&reason)
                && !seen.contains(&detail)
            {
                let colon = if detail.is_empty() { "" } else { ": " };
                findings.push(Finding::problem(format!("{kind} is {status}{colon}{detail}")));
                seen.extend(Some(detail).filter(|detail| !detail.is_empty()));
            }
        }
        findings
    }
}

pub fn title(workspace: &ClusterPath, kind: &ResourceType, namespace: &str, name: &str) -> String {
    let slash = if namespace.is_empty() { "" } else { "/" };
    format!("{} {namespace}{slash}{name} in {workspace}", kind.kind)
}

/// Returns `--namespace=...`, or an empty string for a cluster-scoped object.
pub fn namespace_flag(namespace: &str) -> String {
    if namespace.is_empty() { String::new() } else { format!("--namespace={namespace}") }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

pub fn texts(value: &Value) -> Vec<&str> {
    items(value).iter().map(text).collect()
}

/// Returns the APIBinding that provides a resource in a workspace.
pub fn binding_of(inquiry: &Inquiry<'_>, at: &ClusterPath, kind: &ResourceType) -> Option<Value> {
    let is_kind = |bound: &Value| kind.is(text(&bound["group"]), text(&bound["resource"]));
    let bindings = inquiry.list(at, &ResourceType::api_bindings(), "");
    bindings.into_iter().find(|b| items(&b["status"]["boundResources"]).iter().any(is_kind))
}

/// Returns the workspace and name of the export that a binding in `at` refers to.
pub fn export_of<'a>(binding: &'a Value, at: &ClusterPath) -> (ClusterPath, &'a str) {
    let export = &binding["spec"]["reference"]["export"];
    let path = ClusterPath::parse(text(&export["path"])).unwrap_or_else(|_| at.clone());
    (path, text(&export["name"]))
}

pub fn has_lost_export(binding: &Value) -> bool {
    items(&binding["status"]["conditions"]).iter().any(|c| c["reason"] == "APIExportNotFound")
}

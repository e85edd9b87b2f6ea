//! `kubectl kcp why <resource> <name>`: explains why an object is waiting, or a request is denied.
//!
//! The plugin only uses the caller's own permissions. If it may not read the next object in a
//! chain, it says so and names who can.
//!
//! `objects` follows one object to the next, and `access` examines permissions. Both return a
//! [`Finding`], which `report` prints.

mod access;
mod inquiry;
mod objects;
mod report;
mod workspaces;

use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, bail};
use fp_base::ClusterPath;
use serde::de::DeserializeOwned;

use self::inquiry::Inquiry;
use self::report::Finding;
use crate::client::Resource;
use crate::discovery::{self, ResourceType};
use crate::session::Session;
use crate::streams::Streams;
use crate::wait::Deadline;

/// The verbs that roles can grant although discovery does not list them.
const OTHER_VERBS: [&str; 9] =
    ["bind", "use", "initialize", "terminate", "escalate", "impersonate", "approve", "sign", "*"];
/// How often a command that waits for an object looks for the reason.
const EXPLAIN_INTERVAL: Duration = Duration::from_millis(2500);

/// Explains the object or request that `args` names.
pub fn run(
    session: &Session<'_>,
    args: &[String],
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let (resource, name) = match args {
        [one] => one.split_once('/').unwrap_or((one, "")),
        [resource, name] => (resource.as_str(), name.as_str()),
        _ => bail!("usage: kubectl kcp why <resource> <name>, for example: why workspace acme"),
    };
    anyhow::ensure!(
        !session.server.contains("/services/"),
        "this URL is a virtual workspace, where permission claims decide access; ask the consumer to run \
         \"kubectl kcp why apibinding <name>\""
    );
    let inquiry = Inquiry::new(session)?;
    let finding = explain(session, &inquiry, resource, name)?;
    Ok(streams.out.write_all(finding.render().as_bytes())?)
}

fn explain(
    session: &Session<'_>,
    inquiry: &Inquiry<'_>,
    resource: &str,
    name: &str,
) -> anyhow::Result<Finding> {
    let (flags, here) = (session.flags, inquiry.current.path());
    let types = match inquiry.types(here) {
        Err(error) if error.is_forbidden() => return access::explain_locked_out(inquiry, here),
        types => types?,
    };
    let Some(kind) = discovery::find(&types, resource) else {
        return Ok(objects::unknown_type(inquiry, here, resource));
    };
    let namespace = if kind.namespaced { session.namespace() } else { String::new() };
    let (elsewhere, name) = split_path(kind, name)?;
    let workspace = elsewhere.as_ref().unwrap_or(here);
    let verb = flags.text("verb");
    if let Some(verb) = verb.filter(|verb| !kind.verbs.iter().any(|known| known == verb)) {
        let known = kind.verbs.join(", ");
        anyhow::ensure!(
            OTHER_VERBS.contains(&verb),
            "unknown verb {verb:?}; {} has {known}",
            kind.name()
        );
    }
    let request = access::Request {
        workspace,
        verb: verb.unwrap_or(if name.is_empty() { "list" } else { "get" }),
        kind,
        subresource: flags.text("subresource").unwrap_or_default(),
        namespace: &namespace,
        name,
    };
    let is_bind = elsewhere.is_some()
        && kind.is("apis.kcp.io", "apiexports")
        && verb.is_none_or(|verb| verb == "bind");
    if let Some(user) = flags.text("as") {
        let groups: Vec<&str> = flags.list("as-group").collect();
        let request =
            access::Request { verb: if is_bind { "bind" } else { request.verb }, ..request };
        return access::explain(inquiry, Some((user, &groups)), &request);
    }
    anyhow::ensure!(flags.text("as-group").is_none(), "--as-group requires --as");
    if is_bind {
        return Ok(access::explain_bind(inquiry, workspace, name));
    }
    if verb.is_some() || name.is_empty() {
        return access::explain(inquiry, None, &request);
    }
    match inquiry.get(workspace, &kind.path(&namespace, name)) {
        Err(error) if error.is_forbidden() => access::explain(inquiry, None, &request),
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => Ok(objects::by_name(inquiry, workspace, kind, &namespace, name)),
    }
}

/// Splits a name such as `root:acme:shop`, for the kinds that users refer to by their path.
fn split_path<'a>(
    kind: &ResourceType,
    name: &'a str,
) -> anyhow::Result<(Option<ClusterPath>, &'a str)> {
    let has_path = kind.is("apis.kcp.io", "apiexports") || kind.group == "tenancy.kcp.io";
    let split = name.trim_start_matches(':').rsplit_once(':').filter(|_| has_path);
    let Some((path, last)) = split else { return Ok((None, name)) };
    let path =
        ClusterPath::parse(path).ok().with_context(|| format!("invalid path in {name:?}"))?;
    Ok((Some(path), last))
}

/// Polls an object in the current workspace until `is_done` accepts it or `deadline` passes, and
/// returns its last state. In between, prints why it is waiting whenever the reason changes.
pub fn poll_and_explain<T: DeserializeOwned>(
    session: &Session<'_>,
    (resource, name): (Resource, &str),
    deadline: Deadline,
    is_done: fn(&T) -> bool,
    err: &mut dyn Write,
) -> anyhow::Result<T> {
    let (url, Resource(group, _, plural)) = (session.current()?, resource);
    let fetch = || session.client.get(url.path(), resource, name);
    let mut printed = String::new();
    loop {
        let object = deadline.at_most(EXPLAIN_INTERVAL).poll(fetch, is_done)?;
        if is_done(&object) || deadline.has_passed() {
            return Ok(object);
        }
        let inquiry = Inquiry::new(session)?;
        let finding = explain(session, &inquiry, &format!("{plural}.{group}"), name);
        // The next poll reports an error that persists.
        let Some(finding) = finding.ok().filter(|finding| finding.is_problem) else { continue };
        let text = finding.render();
        if text != printed {
            writeln!(err, "\n{text}")?;
            printed = text;
        }
    }
}

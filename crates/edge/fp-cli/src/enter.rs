//! `kubectl ws [use] <path>`: checks that the user can access a workspace and points the kubeconfig
//! at it.
//!
//! The contexts `workspace.kcp.io/current` and `workspace.kcp.io/previous` record the current and
//! previous workspace. The pure functions [`plan_switch`] and [`plan_swap`] compute their new
//! contents.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, bail};
use fp_base::ClusterPath;

use crate::binding::{API_BINDINGS, Binding, Claim};
use crate::client::{Client, Error};
use crate::kubeconfig::{ConfigEntry, Edit, Kubeconfig, Section};
use crate::path::{self, Destination, ResolvedPath, WorkspaceUrl};
use crate::session::{self, List, Reference, Session};
use crate::streams::Streams;
use crate::wait::Deadline;

const HOME_WAIT_MAX: Duration = Duration::from_secs(30);

const CURRENT: &str = "workspace.kcp.io/current";
const PREVIOUS: &str = "workspace.kcp.io/previous";

const LEGACY_NOTE: &str = "Note: Using 'root:' to define an absolute path is no longer supported. Instead, use \
    ':root' to specify an absolute path.";
const HOME_NOTE: &str = "Note: This is your home workspace. 'kubectl ws -' goes back, 'kubectl ws :root' goes to root, \
    and 'kubectl ws .' prints the current workspace.";

/// Enters the workspace at the path `input`, or the home workspace if `input` is empty.
pub fn run(
    session: &Session<'_>,
    input: &str,
    short: bool,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let parsed = path::interpret(input, session::home_dir().as_deref());
    if parsed.legacy_absolute && !short {
        writeln!(streams.err, "{LEGACY_NOTE}")?;
    }
    let context = current_context(&session.config)?;
    let name = match parsed.destination {
        Destination::Current => return print_current(streams.out, &session.server, short, None),
        Destination::Previous => {
            let (edit, server) = plan_swap(&session.config, &context)?;
            session.config.commit(&edit)?;
            report_claims(&session.client, &server, streams)?;
            return print_current(streams.out, &server, short, None);
        }
        Destination::Root => {
            let url = session.current()?;
            let root = url.with_path(path::root_of(url.path()));
            return switch(session, &context, &root, None, short, streams);
        }
        Destination::Home(below) => format!(":{}{below}", home_path(&session.client)?),
        Destination::Path(name) => name,
    };
    let url = session.current()?;
    let resolved = path::resolve(&name, url.path())?;
    let kind = check_access(&session.client, &resolved)?;
    switch(session, &context, &url.with_path(resolved.path), kind.as_ref(), short, streams)?;
    if input.is_empty() && !short {
        writeln!(streams.err, "{HOME_NOTE}")?;
    }
    Ok(())
}

/// Returns whether the meaning of a path argument depends on the current workspace.
pub fn is_relative(input: &str) -> bool {
    match path::interpret(input, session::home_dir().as_deref()).destination {
        Destination::Current | Destination::Root => true,
        Destination::Previous | Destination::Home(_) => false,
        Destination::Path(path) => !path.starts_with(':'),
    }
}

/// Prints the workspace that a server URL points to.
pub fn print_current(
    out: &mut dyn Write,
    server: &str,
    short: bool,
    kind: Option<&Reference>,
) -> anyhow::Result<()> {
    match (WorkspaceUrl::parse(server), kind) {
        (None, _) if short => {}
        (None, _) => writeln!(out, "Current workspace is the URL {server:?}.")?,
        (Some(url), _) if short => writeln!(out, "{}", url.path())?,
        (Some(url), None) => writeln!(out, "Current workspace is '{}'.", url.path())?,
        (Some(url), Some(kind)) => writeln!(
            out,
            "Current workspace is '{}' (type {}).",
            url.path(),
            kind.qualified_name()
        )?,
    }
    Ok(())
}

fn current_context(config: &Kubeconfig) -> anyhow::Result<ConfigEntry> {
    let name = config.current_context();
    config
        .entry(Section::Contexts, &name)
        .with_context(|| format!("current {name:?} context not found"))
}

/// Returns the path of the user's home workspace. Servers that support home workspaces expose it as
/// `~` in `root`.
fn home_path(client: &Client) -> anyhow::Result<ClusterPath> {
    let root = ClusterPath::parse("root").expect("a valid path");
    // The server responds with 429 while it creates the workspace.
    let fetch = || anyhow::Ok(session::get_workspace(client, &root, "~"));
    let is_done = |got: &Result<_, Error>| !got.as_ref().is_err_and(Error::is_too_many_requests);
    match Deadline::after(HOME_WAIT_MAX).poll(fetch, is_done)? {
        Ok(home) => match WorkspaceUrl::parse(&home.spec.url) {
            Some(url) => Ok(url.path().clone()),
            None => bail!("invalid home workspace URL {:?}", home.spec.url),
        },
        Err(error @ Error::Status { .. }) => {
            bail!(
                "no home workspace to go to: {error}\n\
                 Use \"kubectl ws .\" to print the current workspace, or \"kubectl ws :root\" to go to root."
            )
        }
        Err(error) => Err(error.into()),
    }
}

/// Checks that the user can enter the workspace, and returns its type if the parent is readable.
/// Access is checked with a discovery request, because a user may have access to a workspace but
/// not to its parent.
fn check_access(client: &Client, resolved: &ResolvedPath) -> anyhow::Result<Option<Reference>> {
    let denied = match client.discover(&resolved.path, "/apis") {
        Ok(0) => client.discover(&resolved.path, "/api").unwrap_or(0) == 0,
        Ok(_) => false,
        // Go kcp returns 403 for a workspace that does not exist.
        Err(error) if error.is_forbidden() || error.is_not_found() => true,
        Err(error) => return Err(error.into()),
    };
    let mut kind = None;
    let mut not_found = false;
    if resolved.path.as_str() == "root" {
        kind = Some(Reference { path: String::new(), name: "root".to_owned() });
    } else if let Some((parent, name)) = path::split(&resolved.path).filter(|_| !resolved.had_dots)
    {
        // The Go plugin prints no type if the path contains dots. Match that, because scripts may
        // compare the output.
        match session::get_workspace(client, &parent, name) {
            Ok(workspace) => kind = workspace.spec.kind,
            Err(error) => not_found = error.is_not_found(),
        }
    }
    match (denied, not_found) {
        (true, true) => bail!("workspace {:?} not found", resolved.unnormalized),
        (true, false) => bail!("access to workspace {:?} denied", resolved.unnormalized),
        (false, _) => Ok(kind),
    }
}

fn switch(
    session: &Session<'_>,
    context: &ConfigEntry,
    to: &WorkspaceUrl,
    kind: Option<&Reference>,
    short: bool,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let server = to.to_string();
    session.config.commit(&plan_switch(&session.config, context, &server)?)?;
    report_claims(&session.client, &server, streams)?;
    print_current(streams.out, &server, short, kind)
}

/// Returns an edit that points the current context at `server` and saves the old context as the
/// previous one.
fn plan_switch(config: &Kubeconfig, context: &ConfigEntry, server: &str) -> anyhow::Result<Edit> {
    let old_cluster = cluster_of(config, context)?;
    let mut edit = Edit { current_context: Some(CURRENT.to_owned()), ..Edit::default() };
    let mut put = |section, name: &str, entry| edit.entries.push((section, name.to_owned(), entry));
    put(Section::Clusters, CURRENT, old_cluster.with("server", server));
    put(Section::Contexts, CURRENT, context.with("cluster", CURRENT));
    if context.text("cluster") == CURRENT {
        put(Section::Clusters, PREVIOUS, old_cluster);
        put(Section::Contexts, PREVIOUS, context.with("cluster", PREVIOUS));
    } else {
        put(Section::Contexts, PREVIOUS, context.clone());
    }
    Ok(edit)
}

/// Returns an edit that swaps the current and previous contexts, along with the new server URL.
fn plan_swap(config: &Kubeconfig, context: &ConfigEntry) -> anyhow::Result<(Edit, String)> {
    let previous = config
        .entry(Section::Contexts, PREVIOUS)
        .context("no previous workspace found in kubeconfig")?;
    let mut edit = Edit { current_context: Some(CURRENT.to_owned()), ..Edit::default() };
    let mut put = |section, name: &str, entry| edit.entries.push((section, name.to_owned(), entry));
    let new_cluster = cluster_of(config, &previous)?;
    let server = new_cluster.text("server");
    if context.text("cluster") == CURRENT {
        put(Section::Clusters, PREVIOUS, cluster_of(config, context)?);
        put(Section::Contexts, PREVIOUS, context.with("cluster", PREVIOUS));
    } else {
        put(Section::Contexts, PREVIOUS, context.clone());
    }
    if previous.text("cluster") == PREVIOUS {
        put(Section::Clusters, CURRENT, new_cluster);
        put(Section::Contexts, CURRENT, previous.with("cluster", CURRENT));
    } else {
        put(Section::Contexts, CURRENT, previous);
    }
    Ok((edit, server))
}

fn cluster_of(config: &Kubeconfig, context: &ConfigEntry) -> anyhow::Result<ConfigEntry> {
    let name = context.text("cluster");
    config
        .entry(Section::Clusters, &name)
        .with_context(|| format!("cluster {name:?} not found in kubeconfig"))
}

/// Warns about permission claims that are neither accepted nor rejected. A failure to read them
/// does not fail the command.
fn report_claims(client: &Client, server: &str, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let Some(url) = WorkspaceUrl::parse(server) else {
        let reason = format!("current cluster URL {server} is not pointing to a workspace");
        return Ok(writeln!(streams.err, "error checking APIBindings: {reason}")?);
    };
    match client.get::<List<Binding>>(url.path(), API_BINDINGS, "") {
        Ok(bindings) => streams.err.write_all(claim_warnings(&bindings.items).as_bytes())?,
        Err(error) if error.is_not_found() || error.is_forbidden() => {}
        Err(error) => writeln!(streams.err, "error checking APIBindings: {error}")?,
    }
    Ok(())
}

fn claim_warnings(bindings: &[Binding]) -> String {
    let mut out = String::new();
    for binding in bindings {
        let name = &binding.metadata.name;
        for exported in &binding.status.export_permission_claims {
            let specified =
                binding.spec.permission_claims.iter().rfind(|c| c.same_resource(exported));
            let claim = exported.display_name();
            let Some(specified) = specified else {
                out.push_str(&format!(
                    "Warning: claim for {claim} exported but not specified on APIBinding {name}\n\
                     To accept or reject it, see: kubectl kcp why apibinding {name}\n"
                ));
                continue;
            };
            if specified.state != "Accepted" && specified.state != "Rejected" {
                out.push_str(&format!(
                    "Warning: claim for {claim} specified on APIBinding {name} but not accepted or rejected.\n"
                ));
            }
            if specified.verb_set() != exported.verb_set() {
                let list = |claim: &Claim| Vec::from_iter(claim.verb_set()).join(",");
                let (actual, expected) = (list(specified), list(exported));
                out.push_str(&format!(
                    "Warning: allowed verbs ({actual}) on claim for {claim} on APIBinding {name} do not match \
                     expected verbs ({expected}).\n"
                ));
            }
        }
    }
    out
}

#[cfg(test)]
mod tests;

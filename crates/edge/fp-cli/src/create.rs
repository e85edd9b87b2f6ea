//! `kubectl create workspace <name>`: creates a workspace and waits until it is ready.

use std::time::Duration;

use anyhow::{bail, ensure};
use serde_json::{Value, json};

use crate::session::{self, Reference, Session, WORKSPACES, Workspace};
use crate::streams::Streams;
use crate::wait::Deadline;
use crate::{context, enter, selector, why};

const READY_WAIT_MAX: Duration = Duration::from_secs(60);

/// Creates the workspace `name`.
pub fn run(session: &Session<'_>, name: &str, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let flags = session.flags;
    let selector = flags.text("location-selector").map(selector::parse).transpose();
    let selector = selector.map_err(|e| anyhow::anyhow!("invalid location selector: {e}"))?;
    let parent = session.current()?;
    let type_text = flags.text("type");
    let ignore_existing = flags.is_enabled("ignore-existing");
    ensure!(
        !ignore_existing || type_text.is_none_or(|t| t == "root" || t.starts_with("root:")),
        "--ignore-existing must not be used with non-absolute type path"
    );
    let requested_type = type_text.map(parse_type);
    let object = workspace_object(name, requested_type.as_ref(), selector);

    let mut existed = false;
    let mut workspace: Workspace = match session.client.create(parent.path(), WORKSPACES, &object) {
        Err(error) if error.is_already_exists() && ignore_existing => {
            existed = true;
            session::get_workspace(&session.client, parent.path(), name)?
        }
        result => result?,
    };
    if let (true, Some(requested)) = (existed, &requested_type) {
        check_type(name, requested, workspace.spec.kind.as_ref())?;
    }
    let title = format!("Workspace {name:?} (type {})", workspace.type_name());
    let outcome = if existed { "already exists." } else { "created." };
    let ready = workspace.is_ready();
    if existed || !ready {
        writeln!(
            streams.out,
            "{title} {outcome}{}",
            if ready { "" } else { " Waiting for it to be ready..." }
        )?;
        streams.out.flush()?;
    }
    if !ready {
        let deadline = Deadline::after(READY_WAIT_MAX);
        let (object, err) = ((WORKSPACES, name), &mut *streams.err);
        workspace = why::poll_and_explain(session, object, deadline, Workspace::is_ready, err)?;
        workspace.check_ready(deadline)?;
    }
    writeln!(streams.out, "{title} is ready to use.")?;

    if let Some(context_name) = flags.text("create-context") {
        let options = context::Options {
            name: context_name,
            overwrite: ignore_existing,
            keep_current: !flags.is_enabled("enter"),
            server: Some(&workspace.spec.url),
        };
        context::run(&session.config, &options, streams)
            .map_err(|e| anyhow::anyhow!("failed to create context: {e}"))
    } else if flags.is_enabled("enter") {
        enter::run(session, &workspace.metadata.name, false, streams)
    } else {
        Ok(())
    }
}

/// Parses `name` or `path:name`, and lowercases the name.
fn parse_type(text: &str) -> Reference {
    let (path, name) = text.rsplit_once(':').unwrap_or(("", text));
    Reference { path: path.to_owned(), name: name.to_lowercase() }
}

pub fn workspace_object(name: &str, kind: Option<&Reference>, selector: Option<Value>) -> Value {
    let mut spec = json!({});
    if let Some(kind) = kind {
        spec["type"] = json!({ "name": kind.name });
        if !kind.path.is_empty() {
            spec["type"]["path"] = kind.path.as_str().into();
        }
    }
    if let Some(selector) = selector {
        spec["location"] = json!({ "selector": selector });
    }
    json!({ "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace", "metadata": { "name": name }, "spec": spec })
}

fn check_type(
    name: &str,
    requested: &Reference,
    existing: Option<&Reference>,
) -> anyhow::Result<()> {
    let existing = existing.cloned().unwrap_or_default();
    let differs = (!existing.name.is_empty() && existing.name != requested.name)
        || existing.path != requested.path;
    if differs {
        bail!(
            "workspace {name:?} cannot be created with type {}, it already exists with different type {}",
            requested.qualified_name(),
            existing.qualified_name()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn builds_workspace_object() {
        let kind = parse_type("root:org:Team");
        let selector = selector::parse("region=eu").expect("a selector");
        expect![[r#"{"apiVersion":"tenancy.kcp.io/v1alpha1","kind":"Workspace","metadata":{"name":"a"},"spec":{"location":{"selector":{"matchLabels":{"region":"eu"}}},"type":{"name":"team","path":"root:org"}}}"#]]
            .assert_eq(&workspace_object("a", Some(&kind), Some(selector)).to_string());
        expect![[r#"{"apiVersion":"tenancy.kcp.io/v1alpha1","kind":"Workspace","metadata":{"name":"a"},"spec":{"type":{"name":"universal"}}}"#]]
            .assert_eq(&workspace_object("a", Some(&parse_type("Universal")), None).to_string());
    }

    #[test]
    fn rejects_existing_workspace_of_different_type() {
        let existing = parse_type("root:universal");
        assert!(check_type("a", &parse_type("root:universal"), Some(&existing)).is_ok());
        let error =
            check_type("a", &parse_type("root:team"), Some(&existing)).expect_err("types differ");
        expect![[r#"workspace "a" cannot be created with type root:team, it already exists with different type root:universal"#]]
            .assert_eq(&error.to_string());
    }
}

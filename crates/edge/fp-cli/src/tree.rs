//! `kubectl ws tree`: prints the workspaces below the current one as a tree.
//!
//! [`fetch_tree`] queries the server. [`draw`] is pure.

use anyhow::{Context as _, ensure};
use fp_base::ClusterPath;
use serde::Deserialize;

use crate::client::{Client, Error};
use crate::columns::align;
use crate::flags::Flags;
use crate::path::WorkspaceUrl;
use crate::session::{LOGICAL_CLUSTERS, List, PhaseStatus, Session, WORKSPACES, Workspace};
use crate::streams::Streams;

/// Guards against cycles in the server's responses. No valid path is this deep.
const DEPTH_MAX: usize = 128;
/// The number of spaces between columns with `--wide`.
const COLUMN_GAP: usize = 2;

/// A workspace to draw; columns of its label are separated by tabs.
#[derive(Debug, PartialEq, Eq)]
struct Node {
    label: String,
    children: Vec<Node>,
}

#[derive(Clone, Copy)]
pub struct Style {
    pub full: bool,
    wide: bool,
}

impl Style {
    pub fn from_flags(flags: &Flags) -> Self {
        Self { full: flags.is_enabled("full"), wide: flags.is_enabled("wide") }
    }
}

/// Prints the tree of the current workspace.
pub fn run(session: &Session<'_>, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let style = Style::from_flags(session.flags);
    let Some(url) = WorkspaceUrl::parse(&session.server) else {
        let server = &session.server;
        return Ok(writeln!(
            streams.out,
            "current context URL {server:?} does not point directly to a kcp workspace"
        )?);
    };
    let path = url.path();
    let name = match style.full {
        true => path.as_str(),
        false => path.as_str().rsplit(':').next().unwrap_or(path.as_str()),
    };
    let root = fetch_tree(
        &session.client,
        path,
        name,
        label(&session.client, path, name, "", style),
        style,
        0,
    )?;
    let drawn = draw(&root);
    if style.wide {
        streams.out.write_all(align(&drawn, COLUMN_GAP).as_bytes())?;
    } else {
        writeln!(streams.out, "{drawn}")?;
    }
    Ok(())
}

/// Fetches a workspace's descendants. Skips workspaces that are being deleted, because requests to
/// them may be rejected.
fn fetch_tree(
    client: &Client,
    path: &ClusterPath,
    name: &str,
    label_text: String,
    style: Style,
    depth: usize,
) -> anyhow::Result<Node> {
    ensure!(depth < DEPTH_MAX, "workspace {path} is nested deeper than {DEPTH_MAX} levels");
    let list: List<Workspace> = match client.get(path, WORKSPACES, "") {
        Err(error) if error.is_not_found() => List { items: vec![] },
        // One inaccessible child must not fail the whole command.
        Err(error) if error.is_forbidden() && depth > 0 => List { items: vec![] },
        result => result?,
    };
    let mut children = Vec::with_capacity(list.items.len());
    for workspace in list.items.iter().filter(|w| w.metadata.deletion_timestamp.is_none()) {
        let short_name = &workspace.metadata.name;
        let child_name =
            if style.full { format!("{name}:{short_name}") } else { short_name.clone() };
        if workspace.spec.mount.is_some() {
            // Don't descend into a mount. Another server provides its content, and its URL may
            // point back here.
            children.push(Node { label: format!("{child_name} [m]"), children: vec![] });
            continue;
        }
        let url = &workspace.spec.url;
        let child = WorkspaceUrl::parse(url).with_context(|| {
            format!("current config context URL {url:?} does not point to workspace")
        })?;
        let child_label = label(client, child.path(), &child_name, &workspace.status.phase, style);
        children.push(fetch_tree(
            client,
            child.path(),
            &child_name,
            child_label,
            style,
            depth + 1,
        )?);
    }
    Ok(Node { label: label_text, children })
}

/// Returns the name of a workspace, followed by its phases with `--wide`.
pub fn label(
    client: &Client,
    path: &ClusterPath,
    name: &str,
    workspace_phase: &str,
    style: Style,
) -> String {
    #[derive(Deserialize)]
    struct LogicalCluster {
        #[serde(default)]
        status: PhaseStatus,
    }
    if !style.wide {
        return name.to_owned();
    }
    let found: Result<LogicalCluster, Error> = client.get(path, LOGICAL_CLUSTERS, "cluster");
    let cluster_phase = found.ok().map(|c| c.status.phase).filter(|p| !p.is_empty());
    let workspace_phase = if workspace_phase.is_empty() { "-" } else { workspace_phase };
    format!("{name}\tws={workspace_phase}\tlc={}", cluster_phase.as_deref().unwrap_or("Unknown"))
}

/// Draws the tree under a root line that contains `.`.
fn draw(root: &Node) -> String {
    let mut out = ".\n".to_owned();
    draw_children(&mut out, "", std::slice::from_ref(root));
    out
}

fn draw_children(out: &mut String, indent: &str, nodes: &[Node]) {
    for (i, node) in nodes.iter().enumerate() {
        let last = i + 1 == nodes.len();
        out.push_str(&format!("{indent}{} {}\n", if last { "└──" } else { "├──" }, node.label));
        let child_indent = format!("{indent}{}", if last { "    " } else { "│   " });
        draw_children(out, &child_indent, &node.children);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    fn node<const N: usize>(label: &str, children: [Node; N]) -> Node {
        Node { label: label.to_owned(), children: children.into() }
    }

    #[test]
    fn trees() {
        let tree = node(
            "root",
            [
                node("acme", [node("team-a", [node("deep", [])]), node("m [m]", [])]),
                node("beta", [node("x", [])]),
            ],
        );
        expect![[r#"
            .
            └── root
                ├── acme
                │   ├── team-a
                │   │   └── deep
                │   └── m [m]
                └── beta
                    └── x
        "#]]
        .assert_eq(&draw(&tree));
    }

    #[test]
    fn wide_columns() {
        let tree = node(
            "root\tws=-\tlc=Ready",
            [
                node("acme\tws=Ready\tlc=Ready", [node("team-a\tws=Initializing\tlc=Unknown", [])]),
                node("m [m]", []),
                node("beta\tws=Ready\tlc=Ready", []),
            ],
        );
        expect![[r#"
            .
            └── root            ws=-             lc=Ready
                ├── acme        ws=Ready         lc=Ready
                │   └── team-a  ws=Initializing  lc=Unknown
                ├── m [m]
                └── beta  ws=Ready  lc=Ready
        "#]]
        .assert_eq(&align(&draw(&tree), COLUMN_GAP));
    }
}

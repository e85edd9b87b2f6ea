//! `kubectl ws create-context [name]`: creates a kubeconfig context for the current workspace.

use anyhow::{Context as _, bail};

use crate::kubeconfig::{Edit, Kubeconfig, Section};
use crate::path::WorkspaceUrl;
use crate::streams::Streams;

/// Options for the new context.
pub struct Options<'a> {
    /// The context name. If it is empty, the path of the current workspace is used.
    pub name: &'a str,
    /// Replace the context if it already exists.
    pub overwrite: bool,
    /// Do not switch to the new context.
    pub keep_current: bool,
    /// The server URL. Defaults to the current context's URL.
    pub server: Option<&'a str>,
}

/// Creates or replaces the context.
pub fn run(
    config: &Kubeconfig,
    options: &Options<'_>,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let (edit, message) = plan(config, options)?;
    config.commit(&edit)?;
    writeln!(streams.out, "{message}")?;
    Ok(())
}

fn plan(config: &Kubeconfig, options: &Options<'_>) -> anyhow::Result<(Edit, String)> {
    let current_name = config.current_context();
    let context = config
        .entry(Section::Contexts, &current_name)
        .with_context(|| format!("current context {current_name:?} is not found in kubeconfig"))?;
    let cluster_name = context.text("cluster");
    let cluster = config
        .entry(Section::Clusters, &cluster_name)
        .with_context(|| format!("current cluster {cluster_name:?} is not found in kubeconfig"))?;
    let server = cluster.text("server");
    let url = WorkspaceUrl::parse(&server)
        .with_context(|| format!("current URL {server:?} does not point to a workspace"))?;

    let name = if options.name.is_empty() { url.path().as_str() } else { options.name };
    let existed = config.entry(Section::Contexts, name).is_some();
    if existed && !options.overwrite {
        bail!("context {name:?} already exists in kubeconfig, use --overwrite to update it");
    }
    let cluster = options
        .server
        .filter(|s| !s.is_empty())
        .map_or(cluster.clone(), |s| cluster.with("server", s));
    let edit = Edit {
        entries: vec![
            (Section::Clusters, name.to_owned(), cluster),
            (Section::Contexts, name.to_owned(), context.with("cluster", name)),
        ],
        current_context: (!options.keep_current).then(|| name.to_owned()),
    };
    let verb = if existed { "Updated" } else { "Created" };
    let switched =
        if options.keep_current || current_name == name { "" } else { " and switched to it" };
    Ok((edit, format!("{verb} context {name:?}{switched}.")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    const CONFIG: &str = r#"
current-context: here
clusters:
- {name: c, cluster: {server: "https://h/clusters/root:a", certificate-authority-data: Q0E=}}
- {name: plain, cluster: {server: "https://h"}}
contexts:
- {name: here, context: {cluster: c, user: me, namespace: n}}
users: []
"#;

    fn check(
        name: &str,
        overwrite: bool,
        keep_current: bool,
        server: Option<&str>,
        expected: Expect,
    ) {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("config");
        std::fs::write(&file, CONFIG).expect("a file");
        let config = Kubeconfig::load(file.to_str(), None, None).expect("a kubeconfig");
        let output = match plan(&config, &Options { name, overwrite, keep_current, server }) {
            Err(error) => format!("Error: {error}\n"),
            Ok((edit, message)) => {
                let lines = edit.entries.iter().map(|(section, name, entry)| {
                    format!(
                        "{section:?} {name}: {}\n",
                        serde_json::Value::Object(entry.fields.clone())
                    )
                });
                format!(
                    "{}current: {:?}\n{message}\n",
                    lines.collect::<String>(),
                    edit.current_context
                )
            }
        };
        expected.assert_eq(&output);
    }

    #[test]
    fn creates_and_updates_contexts() {
        check(
            "",
            false,
            false,
            None,
            expect![[r#"
                Clusters root:a: {"certificate-authority-data":"Q0E=","server":"https://h/clusters/root:a"}
                Contexts root:a: {"cluster":"root:a","namespace":false,"user":"me"}
                current: Some("root:a")
                Created context "root:a" and switched to it.
            "#]],
        );
        check(
            "x",
            false,
            true,
            Some("https://h/clusters/root:a:x"),
            expect![[r#"
                Clusters x: {"certificate-authority-data":"Q0E=","server":"https://h/clusters/root:a:x"}
                Contexts x: {"cluster":"x","namespace":false,"user":"me"}
                current: None
                Created context "x".
            "#]],
        );
        check(
            "here",
            false,
            false,
            None,
            expect![[r#"
            Error: context "here" already exists in kubeconfig, use --overwrite to update it
        "#]],
        );
        check(
            "here",
            true,
            false,
            None,
            expect![[r#"
                Clusters here: {"certificate-authority-data":"Q0E=","server":"https://h/clusters/root:a"}
                Contexts here: {"cluster":"here","namespace":false,"user":"me"}
                current: Some("here")
                Updated context "here".
            "#]],
        );
    }
}

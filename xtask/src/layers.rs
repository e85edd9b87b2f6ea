//! Lists what each crate may depend on, checks that list, and renders it for `ARCHITECTURE.md`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

/// Libraries that do I/O. Unlike other libraries, a crate may only use them if its rule says so.
const IO_LIBRARIES: &[&str] = &["tokio", "http", "hyper", "rustls", "rusqlite", "tokio-postgres"];

/// One row per crate: its name, the crates that it may use (both without `fp-`), and the I/O
/// libraries that it may use. A row may only name crates from earlier rows.
#[rustfmt::skip]
const RULES: &[(&str, &str, &str)] = &[
    ("base", "", ""),
    ("net", "base", "tokio http hyper rustls"),
    ("profile", "", "tokio"),
    ("go", "", ""),
    ("object", "go", ""),
    ("cel", "go object", ""),
    ("schema", "base go object cel", ""),
    ("apply", "go object schema", ""),
    ("builtin", "base go object schema", ""),
    ("store", "base", "tokio"),
    ("store-sql", "base store", "tokio rustls rusqlite tokio-postgres"),
    ("etcd", "base net store", "tokio http hyper"),
    ("store-etcd", "base store etcd", "tokio http hyper rustls"),
    ("store-backup", "base store", ""),
    ("keyspace", "base object schema builtin store", ""),
    ("informer", "base object", "tokio"),
    ("registry", "base object schema store keyspace informer", "tokio"),
    ("auth", "base object informer", "tokio"),
    ("token", "base go object cel informer auth", "tokio"),
    ("admission", "base go object schema auth", ""),
    ("audit", "object auth", "tokio"),
    ("verbs", "base go object schema apply builtin store informer registry auth token admission audit", "tokio"),
    ("http", "base net profile go object schema builtin auth verbs", "tokio http"),
    ("kcp", "base object schema builtin informer auth token admission verbs", "tokio"),
    ("virtual", "base object schema informer registry auth token admission verbs kcp", "tokio"),
    ("runtime", "base object informer", "tokio"),
    ("controllers", "base go object schema builtin informer token verbs kcp runtime", "tokio"),
    ("front", "", "tokio"),
    ("roll", "base object front", "tokio rustls"),
    ("cli", "base go object", "rustls"),
];

pub struct Package {
    name: String,
    /// The name of the directory that contains the crate's directory.
    layer: String,
    description: String,
    /// Excludes development dependencies.
    dependencies: Vec<String>,
}

/// Returns the packages of the workspace.
pub fn packages(root: &Path) -> Result<Vec<Package>> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let output = Command::new(cargo)
        .args(["metadata", "--format-version=1", "--no-deps"])
        .current_dir(root)
        .output()
        .context("run cargo metadata")?;
    let metadata: Value = serde_json::from_slice(&output.stdout).context("parse cargo metadata")?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let package = |package: &Value| {
        let dependencies = package["dependencies"].as_array().into_iter().flatten();
        Package {
            name: text(&package["name"]),
            layer: text(&package["manifest_path"])
                .rsplit('/')
                .nth(2)
                .unwrap_or_default()
                .to_owned(),
            description: text(&package["description"]),
            dependencies: dependencies
                .filter(|d| d["kind"].is_null())
                .map(|d| text(&d["name"]))
                .collect(),
        }
    };
    Ok(metadata["packages"].as_array().into_iter().flatten().map(package).collect())
}

/// Returns one error for each dependency that [`RULES`] does not allow.
pub fn check(packages: &[Package]) -> Vec<String> {
    let row_of = |name: &str| RULES.iter().position(|rule| rule.0 == name);
    let lists = |list: &str, name: &str| list.split(' ').any(|listed| listed == name);
    let mut errors = Vec::new();
    for Package { name, dependencies, .. } in packages {
        let Some(short_name) = name.strip_prefix("fp-") else { continue };
        let Some(row) = row_of(short_name) else {
            errors.push(format!("{name} has no rule in {}", file!()));
            continue;
        };
        let (_, crates, libraries) = RULES[row];
        for dependency in dependencies {
            let is_allowed = match dependency.strip_prefix("fp-") {
                Some(other) => lists(crates, other) && row_of(other) < Some(row),
                None if IO_LIBRARIES.contains(&dependency.as_str()) => lists(libraries, dependency),
                None => packages.iter().all(|package| package.name != *dependency),
            };
            if !is_allowed {
                errors.push(format!("{name} may not use {dependency}; see {}", file!()));
            }
        }
    }
    errors
}

/// Returns `document` with its table of crates regenerated.
pub fn with_table(document: &str, packages: &[Package]) -> Result<String> {
    const HEADER: &str = "| Layer | Crate | Purpose | May use | I/O libraries |\n";
    let (before, rest) = document.split_once(HEADER).context("find the table of crates")?;
    let (_, after) = rest.split_once("\n\n").context("find the end of the table of crates")?;
    let mut rows = String::new();
    for (name, crates, libraries) in RULES {
        let name = format!("fp-{name}");
        let package = packages.iter().find(|package| package.name == name);
        let Package { layer, description, .. } = package.with_context(|| format!("find {name}"))?;
        let (crates, libraries) = (crates.replace(' ', ", "), libraries.replace(' ', ", "));
        rows += &format!("| {layer} | `{name}` | {description} | {crates} | {libraries} |\n");
    }
    Ok(format!("{before}{HEADER}|---|---|---|---|---|\n{rows}\n{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_dependencies_are_allowed() {
        let package = |name: &str, dependency: &str| Package {
            name: name.to_owned(),
            layer: String::new(),
            description: String::new(),
            dependencies: vec![dependency.to_owned()],
        };
        let allows = |name, dependency| {
            check(&[package(name, dependency), package("fuzz", "fp-go")]).is_empty()
        };
        assert!(
            allows("fp-store", "fp-base")
                && allows("fp-store", "tokio")
                && allows("fp-store", "bytes")
        );
        for dependency in ["fp-object", "fp-http", "hyper", "fuzz"] {
            assert!(!allows("fp-store", dependency), "{dependency}");
        }
        assert!(!allows("fp-unlisted", "bytes"));
    }
}

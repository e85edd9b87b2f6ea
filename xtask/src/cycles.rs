//! Reports import cycles between the files of a crate, including a module and its children.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};

use crate::imports::{Imports, ItemPath, ModuleTree};
use crate::sources::Source;

/// For each module, the modules that it uses and the names of the items.
type Graph<'a> = BTreeMap<&'a ItemPath, BTreeMap<ItemPath, BTreeSet<String>>>;

/// Returns one error for each group of files that import each other.
pub fn check(sources: &[Source]) -> Result<Vec<String>> {
    let is_root = |s: &&Source| s.path.ends_with("lib.rs") || s.path.ends_with("main.rs");
    let mut errors = Vec::new();
    for root in sources.iter().filter(is_root) {
        let directory = root.path.parent().context("a source file has a directory")?;
        let mut tree = ModuleTree::default();
        load(&mut tree, Vec::new(), root, directory, sources)?;
        let graph: Graph = tree.0.keys().map(|module| (module, tree.used_by(module))).collect();
        for cycle in cycles(&graph) {
            errors.push(format!(
                "{}: import cycle{}",
                directory.display(),
                describe(&graph, &cycle)
            ));
        }
    }
    Ok(errors)
}

/// Adds a module and its descendants, whose files are in `directory`.
fn load(
    tree: &mut ModuleTree,
    module: ItemPath,
    source: &Source,
    directory: &Path,
    sources: &[Source],
) -> Result<()> {
    let imports =
        Imports::parse(&source.text).with_context(|| format!("parse {}", source.path.display()))?;
    for child in &imports.children {
        let path = directory.join(format!("{child}.rs"));
        if let Some(source) = sources.iter().find(|source| source.path == path) {
            let module = module.iter().chain([child]).cloned().collect();
            load(tree, module, source, &directory.join(child), sources)?;
        }
    }
    tree.0.insert(module, imports);
    Ok(())
}

/// Returns the groups of modules that can all reach each other.
fn cycles<'a>(graph: &'a Graph) -> BTreeSet<Vec<&'a ItemPath>> {
    let reach: BTreeMap<_, _> = graph.keys().map(|m| (*m, reachable(graph, m))).collect();
    let group = |module| -> Vec<_> {
        reach[module].iter().copied().filter(|other| reach[other].contains(module)).collect()
    };
    graph.keys().map(group).filter(|group| !group.is_empty()).collect()
}

fn reachable<'a>(graph: &'a Graph, start: &'a ItemPath) -> BTreeSet<&'a ItemPath> {
    let (mut visited, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(module) = pending.pop() {
        pending.extend(graph[module].keys().filter(|other| visited.insert(*other)));
    }
    visited
}

fn describe(graph: &Graph, cycle: &[&ItemPath]) -> String {
    let name = |m: &ItemPath| if m.is_empty() { "crate".to_owned() } else { m.join("::") };
    let mut text = String::new();
    for module in cycle {
        for (other, items) in graph[module].iter().filter(|(other, _)| cycle.contains(other)) {
            let items = Vec::from_iter(items.iter().map(String::as_str)).join(", ");
            text += &format!("\n  {} uses {}: {items}", name(module), name(other));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors(lib: &str, a: &str, b: &str) -> String {
        let files =
            [("lib", &*format!("mod a; mod b; {lib}")), ("a", a), ("b", b)].map(|(name, text)| {
                Source { path: format!("src/{name}.rs").into(), text: text.to_owned() }
            });
        check(&files).unwrap().join("\n")
    }

    #[test]
    fn finds_cycles_however_the_item_is_named() {
        for b in [
            "use crate::a::A;",
            "use super::{a::{A as Other}};",
            "use crate::A;",
            "use crate::a; fn f(_: Vec<a::A>) {}",
            "fn f() { vec![Pair { left: crate::a::A::new() }]; }",
            "mod inline { use super::super::a::A; }",
        ] {
            let errors = errors("pub use a::A;", "use crate::b::B;", b);
            assert_eq!(errors, "src: import cycle\n  a uses b: B\n  b uses a: A", "{b}");
        }
    }

    #[test]
    fn finds_a_cycle_through_the_parent() {
        let errors = errors("struct Root(a::A);", "use crate::b::B;", "use super::Root;");
        assert_eq!(errors.lines().count(), 4, "{errors}");
    }

    #[test]
    fn ignores_reexports_and_tests() {
        let tests = "#[cfg(test)] mod tests { use crate::a::A; }";
        assert_eq!(errors("pub use a::A; struct Root;", "use crate::{Root, b::B};", tests), "");
    }
}

//! Reads the Rust sources and checks their module docs, names and lengths.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Files with more lines than this, excluding tests, are listed.
const FILE_LINES: usize = 600;
/// Functions with more lines than this are listed.
const FUNCTION_LINES: usize = 70;

pub struct Source {
    pub path: PathBuf,
    pub text: String,
}

/// Reads every Rust file in the workspace.
pub fn read_all(root: &Path) -> Result<Vec<Source>> {
    let mut out = Vec::new();
    for directory in ["crates", "xtask", "tests", "fuzz"] {
        collect(root, &root.join(directory), &mut out)?;
    }
    out.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(out)
}

fn collect(root: &Path, directory: &Path, out: &mut Vec<Source>) -> Result<()> {
    let Ok(entries) = fs::read_dir(directory) else { return Ok(()) };
    for entry in entries {
        let path = entry?.path();
        if path.is_dir() && !path.ends_with("target") {
            collect(root, &path, out)?;
        } else if path.extension().is_some_and(|e| e == "rs") {
            let text =
                fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
            out.push(Source { path: path.strip_prefix(root).unwrap_or(&path).to_owned(), text });
        }
    }
    Ok(())
}

/// Returns an error for each file that lacks module docs or has a vague name.
pub fn check(sources: &[Source]) -> Vec<String> {
    let mut errors = Vec::new();
    for source in sources {
        let path = source.path.display();
        if !source.text.trim_start().starts_with("//!") {
            errors.push(format!("{path} does not begin with //!"));
        }
        let stem = source.path.file_stem().and_then(|s| s.to_str()).unwrap_or_default();
        if ["mod", "utils", "util", "common", "helpers", "manager"].contains(&stem) {
            errors.push(format!("{path}: the name {stem} is too vague"));
        }
    }
    errors
}

/// Lists the files and functions that exceed the recommended length.
pub fn too_long(sources: &[Source]) -> Vec<String> {
    let mut out = Vec::new();
    for source in sources {
        let path = source.path.display();
        if source.text.contains("@generated") {
            continue;
        }
        let own: Vec<&str> = source.text.lines().take_while(|l| *l != "#[cfg(test)]").collect();
        if own.len() > FILE_LINES {
            out.push(format!("{path}: {} lines", own.len()));
        }
        for (at, name, length) in functions(&own) {
            if length > FUNCTION_LINES {
                out.push(format!("{path}:{at}: fn {name} has {length} lines"));
            }
        }
    }
    out
}

/// Returns the line, name and length of every function. A function ends at the next closing brace
/// with the same indentation.
fn functions<'a>(lines: &[&'a str]) -> Vec<(usize, &'a str, usize)> {
    let mut out = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let indent = line.len() - line.trim_start().len();
        let Some(rest) = line.split("fn ").nth(1) else { continue };
        let head = line.trim_start();
        if line.ends_with(';')
            || !["fn ", "pub", "async fn ", "const fn "].iter().any(|s| head.starts_with(s))
        {
            continue;
        }
        let name = rest.split(['(', '<']).next().unwrap_or_default();
        let closing = format!("{}}}", " ".repeat(indent));
        if let Some(end) = lines[at..].iter().position(|l| **l == closing) {
            out.push((at + 1, name, end + 1));
        }
    }
    out
}

//! Checks the index of the guide, and the relative links in the guide and the top-level documents.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use regex::Regex;

use super::page::{Page, REPOSITORY};

const INDEX: &str = "README.md";

/// Matches inline code, which may look like a link, or a link or image with its target.
static LINK: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"`[^`\n]*`|\]\(([^)\s]+)\)").expect("a valid pattern"));

#[test]
fn the_index_lists_every_page() {
    let pages = Page::read_all();
    let listed = targets(pages.iter().find(|page| page.name == INDEX).expect("an index"));
    let names = pages.iter().map(|page| &page.name);
    let missing: Vec<_> = names.filter(|name| *name != INDEX && !listed.contains(name)).collect();
    assert!(missing.is_empty(), "add these pages to docs/guide/{INDEX}: {missing:?}");
}

#[test]
fn relative_links_resolve() {
    let mut pages = Page::read_all();
    for dir in [".", "docs"] {
        for entry in fs::read_dir(Path::new(REPOSITORY).join(dir)).expect("list a directory") {
            let path = entry.expect("an entry").path();
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(Page::read(path));
            }
        }
    }
    let mut broken = Vec::new();
    for page in &pages {
        let targets = targets(page).into_iter();
        let failed = targets.filter(|target| !target.contains(':') && !resolves(page, target));
        broken.extend(failed.map(|target| format!("{}: {target}", page.path.display())));
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

fn targets(page: &Page) -> Vec<String> {
    let prose = page.prose();
    LINK.captures_iter(&prose).filter_map(|link| Some(link.get(1)?.as_str().to_owned())).collect()
}

fn resolves(page: &Page, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = page.path.with_file_name(if file.is_empty() { &page.name } else { file });
    if anchor.is_empty() || !path.is_file() {
        return anchor.is_empty() && path.exists();
    }
    let prose = Page::read(path).prose();
    prose.lines().filter(|line| line.starts_with('#')).any(|heading| slug(heading) == anchor)
}

/// Returns the anchor that GitHub gives a heading.
fn slug(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

//! Lays out the workspace browser as lines of text.

use super::state::Browser;
use crate::columns;

const HELP: &str = "↑/↓: navigate  →/←/Space: expand/collapse  Enter: switch  q: quit";
/// The number of lines that the header, the separator and the help take.
const FRAME_LINES: usize = 3;
const COLUMN_GAP: usize = 2;

/// Returns at most `height` lines of at most `width` characters.
pub fn render(browser: &Browser, width: usize, height: usize) -> Vec<String> {
    let selected = browser.selected();
    let available = height.saturating_sub(FRAME_LINES).max(1);
    let tree_height = browser.rows.len().min(available.div_ceil(2));
    let first =
        browser.cursor.saturating_sub(tree_height / 2).min(browser.rows.len() - tree_height);
    let tree: String =
        (first..first + tree_height).map(|index| tree_line(browser, index)).collect();

    let mut details = selected.content.as_ref().map(|c| c.details.clone()).unwrap_or_default();
    let details_height = available - tree_height;
    if details.len() > details_height && details_height > 0 {
        details[details_height - 1] = "  ...".to_owned();
    }
    details.resize(details_height, String::new());

    let mut lines = vec![format!("kcp Workspaces  {}", selected.summary)];
    lines.extend(columns::align(&tree, COLUMN_GAP).lines().map(str::to_owned));
    lines.push(format!("─ {}/{} {}", browser.cursor + 1, browser.rows.len(), "─".repeat(width)));
    lines.extend(details);
    lines.push(HELP.to_owned());
    // Other users control some of this text, so don't pass escape sequences to the terminal.
    let clip = |line: &String| line.chars().filter(|c| !c.is_control()).take(width).collect();
    lines.iter().take(height).map(clip).collect()
}

fn tree_line(browser: &Browser, index: usize) -> String {
    let row = &browser.rows[index];
    let cursor = if index == browser.cursor { '→' } else { ' ' };
    let icon = match &row.content {
        _ if browser.is_expanded(index) => '▼',
        Some(content) if content.children.is_empty() => ' ',
        _ => '▶',
    };
    format!("{cursor} {}{icon} {}\n", "  ".repeat(browser.depth(index)), row.label)
}

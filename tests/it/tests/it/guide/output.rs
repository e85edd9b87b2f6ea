//! Compares a command's output with the page's, apart from what changes between runs.

use std::sync::LazyLock;

use regex::Regex;

/// In a page, this stands for any text, including several lines.
const OMISSION: &str = "[...]";

/// Patterns and their replacements, in the order in which they apply.
const MASKS: [(&str, &str); 7] = [
    (r"\b\d{4}-\d\d-\d\dT[\d:.]+Z", "<time>"),
    (r"\b[IWE]\d{4} [\d:.]+", "<time>"),
    (r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b", "<uid>"),
    (r"\b[0-9a-z]{16}\b", "<cluster>"),
    (r"\b(\d+m)?\d+(\.\d+)? ?(ms|s|m)\b", "<duration>"),
    // A roll starts each line with the elapsed seconds.
    (r"(?m)^ +\d+\.\d ", "<duration> "),
    // The width of a table's columns depends on the values above.
    (r"[ \t]+", " "),
];

static PATTERNS: LazyLock<[(Regex, &str); MASKS.len()]> = LazyLock::new(|| {
    MASKS.map(|(pattern, mask)| (Regex::new(pattern).expect("a valid pattern"), mask))
});

pub fn matches(expected: &str, actual: &str) -> bool {
    // An omission on its own line may also stand for no lines.
    let expected = format!("\n{}", mask(expected)).replace("\n[...]\n", "\n[...]");
    let parts: Vec<String> = expected[1..].split(OMISSION).map(regex::escape).collect();
    let pattern = Regex::new(&format!("(?s)^{}$", parts.join(".*")));
    pattern.expect("the parts are escaped").is_match(&mask(actual))
}

/// Removes trailing spaces, and ends every line with a newline.
pub fn tidy(text: &str) -> String {
    text.lines().flat_map(|line| [line.trim_end(), "\n"]).collect()
}

fn mask(text: &str) -> String {
    PATTERNS
        .iter()
        .fold(tidy(text), |text, (pattern, mask)| pattern.replace_all(&text, *mask).into_owned())
}

#[test]
fn ignores_only_what_varies() {
    assert!(matches("acme   2k8wq0h1x6m3b7ce   1s\n", "acme  1fs8q0h1x6m3b7aa  2m10s"));
    assert!(matches("first\n[...]\nlast\n", "first\na\nb\nlast\n"));
    assert!(matches("[...]\nonly\n[...]\n", "only\n"));
    assert!(!matches("acme Ready 1s\n", "acme Initializing 1s\n"));
    assert!(!matches("3 keys\n", "4 keys\n"));
    assert!(!matches("created\n", "created\nWarning: deprecated\n"));
    assert!(!matches("", "error\n"));
}

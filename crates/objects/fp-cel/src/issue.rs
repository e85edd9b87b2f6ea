//! Compile errors, formatted as in cel-go (`common/error.go`).

use std::fmt;

/// The maximum number of stored issues. Further issues are only counted.
pub const ISSUES_MAX: usize = 100;
/// The maximum length in bytes of a source line that is quoted in an error.
const SNIPPET_MAX: usize = 16_384;

#[derive(Clone, Debug, PartialEq)]
pub struct Issue {
    /// The byte offset in the source, or `None` if the issue has no location.
    pub offset: Option<u32>,
    pub message: String,
}

/// The issues found in one expression.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Issues {
    list: Vec<Issue>,
    n: usize,
}

impl Issues {
    pub fn push(&mut self, offset: Option<u32>, message: impl Into<String>) {
        self.n += 1;
        if self.n <= ISSUES_MAX {
            self.list.push(Issue { offset, message: message.into() });
        }
    }

    pub fn is_empty(&self) -> bool {
        self.n == 0
    }

    pub fn list(&self) -> &[Issue] {
        &self.list
    }

    /// Formats the issues in source order, each with its source line and a caret.
    pub fn display<'a>(&'a self, text: &'a str) -> impl fmt::Display + 'a {
        DisplayIssues { issues: self, text }
    }
}

struct DisplayIssues<'a> {
    issues: &'a Issues,
    text: &'a str,
}

impl fmt::Display for DisplayIssues<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sorted: Vec<&Issue> = self.issues.list.iter().collect();
        sorted.sort_by_key(|issue| issue.offset.map_or(-1, i64::from));
        for (i, issue) in sorted.iter().enumerate() {
            if i > 0 {
                f.write_str("\n")?;
            }
            self.write_issue(f, issue)?;
        }
        if self.issues.n > ISSUES_MAX {
            write!(f, "\n{} more errors were truncated", self.issues.n - ISSUES_MAX)?;
        }
        Ok(())
    }
}

impl DisplayIssues<'_> {
    fn write_issue(&self, f: &mut fmt::Formatter<'_>, issue: &Issue) -> fmt::Result {
        let Some(offset) = issue.offset else {
            return write!(f, "ERROR: <input>:-1:0: {}", issue.message);
        };
        let before = &self.text[..(offset as usize).min(self.text.len())];
        let line = before.matches('\n').count() + 1;
        let start = before.rfind('\n').map_or(0, |n| n + 1);
        // cel-go reports column 0 for an empty expression.
        let column = before[start..].chars().count() + usize::from(!self.text.is_empty());
        write!(f, "ERROR: <input>:{line}:{column}: {}", issue.message)?;
        let rest = &self.text[start..];
        let snippet = &rest[..rest.find('\n').unwrap_or(rest.len())];
        if self.text.is_empty() || snippet.len() > SNIPPET_MAX {
            return Ok(());
        }
        write!(f, "\n | {}\n | ", snippet.replace('\t', " "))?;
        for c in before[start..].chars() {
            f.write_str(if c.is_ascii() { "." } else { "\u{ff0e}" })?;
        }
        let marked = self.text[before.len()..].chars().next();
        f.write_str(if marked.is_none_or(|c| c.is_ascii()) { "^" } else { "\u{ff3e}" })
    }
}

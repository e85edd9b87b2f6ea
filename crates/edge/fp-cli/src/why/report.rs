//! Findings, and how they are printed.

use std::borrow::Cow;

/// The maximum length of a finding. Parts of it can come from other tenants.
const TEXT_CHARS_MAX: usize = 600;

/// A statement about an object or a request, with its causes.
#[derive(Clone, Debug, Default)]
pub struct Finding {
    text: String,
    pub is_problem: bool,
    pub causes: Vec<Finding>,
    /// Suggestions, each a purpose and a command.
    steps: Vec<(String, String)>,
}

impl Finding {
    pub fn problem(text: impl Into<String>) -> Self {
        Self { is_problem: true, ..Self::note(text) }
    }

    pub fn note(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// Adds causes. A finding is a problem if any of its causes is.
    pub fn because(mut self, causes: impl IntoIterator<Item = Finding>) -> Self {
        self.causes.extend(causes);
        self.is_problem |= self.causes.iter().any(|cause| cause.is_problem);
        self
    }

    pub fn suggest(mut self, purpose: impl Into<String>, command: String) -> Self {
        self.steps.push((purpose.into(), command));
        self
    }

    /// Formats the tree of findings, followed by the suggestions for the deepest causes first.
    pub fn render(&self) -> String {
        let mut out = String::new();
        self.write_tree(&mut out, "", "");
        let mut steps = Vec::new();
        self.collect_steps(&mut steps);
        for (purpose, command) in steps {
            let command: Vec<String> = command.lines().map(printable).collect();
            out.push_str(&format!("\n{}:\n  {}\n", printable(purpose), command.join("\n  ")));
        }
        out
    }

    fn write_tree(&self, out: &mut String, first_prefix: &str, prefix: &str) {
        let mut text = printable(&self.text);
        if let Some((end, _)) = text.char_indices().nth(TEXT_CHARS_MAX) {
            text.replace_range(end.., "...");
        }
        out.push_str(&format!("{first_prefix}{text}\n"));
        for (i, cause) in self.causes.iter().enumerate() {
            let (branch, below) =
                if i + 1 == self.causes.len() { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            cause.write_tree(out, &format!("{prefix}{branch}"), &format!("{prefix}{below}"));
        }
    }

    fn collect_steps<'a>(&'a self, steps: &mut Vec<&'a (String, String)>) {
        self.causes.iter().for_each(|cause| cause.collect_steps(steps));
        for step in &self.steps {
            if !steps.contains(&step) {
                steps.push(step);
            }
        }
    }
}

/// Replaces control characters, so that a status message cannot control the terminal.
fn printable(text: &str) -> String {
    let reorders = |c| matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.replace(|c: char| c.is_control() || reorders(c), " ")
}

/// Quotes a word for the shell. Names in suggested commands can come from other tenants.
pub fn quote(word: &str) -> Cow<'_, str> {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "-_.:/@=,".contains(c);
    if !word.is_empty() && word.chars().all(is_safe) {
        return word.into();
    }
    format!("'{}'", printable(word).replace('\'', r"'\''")).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn prints_causes_then_suggestions() {
        let hostile = Finding::problem("b\x1b[2J\nc")
            .suggest("To see it", format!("kubectl get x {}", quote("$(id)'\n")));
        let first = Finding::note("a").because([hostile.clone()]);
        let top = Finding::note("top").because([first, hostile]).suggest("Last", "ls".into());
        assert!(top.is_problem);
        expect![[r#"
            top
            ├─ a
            │  └─ b [2J c
            └─ b [2J c

            To see it:
              kubectl get x '$(id)'\'' '

            Last:
              ls
        "#]]
        .assert_eq(&top.render());
    }
}

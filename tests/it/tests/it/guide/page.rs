//! Reads the pages of the guide, and turns their code blocks and comments into steps.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context as _, Result, bail, ensure};
use regex::Regex;

/// Cargo runs tests in the directory of their package.
pub const REPOSITORY: &str = "../..";

/// Languages of blocks that hold no commands. Any other, such as `bash`, would escape the test.
const DATA_LANGUAGES: [&str; 7] = ["text", "yaml", "json", "ini", "csv", "go", "promql"];

/// Matches a comment for the test, a code block, or both; and the output that follows a block.
static ITEM: LazyLock<Regex> = LazyLock::new(|| {
    let comment = r"^<!-- The test (?<comment>.*?)\s-->\n";
    let block =
        r"^```(?<language>[^\n]*)\n(?<code>.*?)^```\n(?<after>```text\n(?<output>.*?)^```\n)?";
    Regex::new(&format!("(?ms){comment}|{block}")).expect("a valid pattern")
});

pub struct Page {
    pub name: String,
    pub path: PathBuf,
    pub text: String,
}

#[derive(Default)]
pub struct Script {
    /// Programs that may be missing. The page only runs if all of them are there.
    pub needs: Vec<String>,
    /// The actions, each with its line number.
    pub steps: Vec<(usize, Action)>,
}

pub enum Action {
    /// Runs commands that the reader does not see. They must succeed.
    Prepare(String),
    Save {
        name: String,
        text: String,
    },
    Show(Example),
}

pub struct Example {
    pub commands: String,
    pub output: String,
    /// Where the output's block is in the page, or where it would go.
    pub output_span: Range<usize>,
}

impl Page {
    pub fn read_all() -> Vec<Self> {
        let entries = fs::read_dir(Path::new(REPOSITORY).join("docs/guide"));
        let paths = entries.expect("list docs/guide").map(|entry| entry.expect("an entry").path());
        let mut paths: Vec<_> =
            paths.filter(|path| path.extension().is_some_and(|end| end == "md")).collect();
        paths.sort();
        paths.into_iter().map(Self::read).collect()
    }

    pub fn read(path: PathBuf) -> Self {
        let name = path.file_name().expect("a file").to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).expect("read a page");
        Self { name, path, text }
    }

    /// Returns the text without code blocks and the test's comments.
    pub fn prose(&self) -> String {
        ITEM.replace_all(&self.text, "").into_owned()
    }

    pub fn script(&self) -> Result<Script> {
        let prose = self.prose();
        ensure!(!prose.contains("```"), "a code block is indented or not closed");
        ensure!(!prose.contains("<!-- The test"), "a comment for the test is malformed");

        let mut script = Script::default();
        let mut items = ITEM.captures_iter(&self.text).peekable();
        while let Some(mut item) = items.next() {
            let whole = item.get(0).expect("group 0 always matches").range();
            let line = self.text[..whole.start].lines().count() + 1;
            let comment = item.name("comment").map(|comment| comment.as_str());
            if let Some(comment) = comment {
                if let Some(commands) = comment.strip_prefix("runs:") {
                    script.steps.push((line, Action::Prepare(format!("{}\n", commands.trim()))));
                    continue;
                }
                if let Some(program) = between(comment, "needs ", " for this page.") {
                    script.needs.push(program.to_owned());
                    continue;
                }
                let block = items.next_if(|next| {
                    next.name("code").is_some()
                        && next.get(0).is_some_and(|m| m.start() == whole.end)
                });
                item = block.with_context(|| format!("line {line}: a code block must follow"))?;
            }
            let end = item.get(0).expect("group 0 always matches").end();
            let example = Example {
                commands: item["code"].to_owned(),
                output: item.name("output").map_or("", |output| output.as_str()).to_owned(),
                output_span: item.name("after").map_or(end..end, |after| after.range()),
            };
            let action = action(comment, &item["language"], example);
            script.steps.extend(action.context(format!("line {line}"))?.map(|a| (line, a)));
        }
        Ok(script)
    }
}

fn action(comment: Option<&str>, language: &str, mut example: Example) -> Result<Option<Action>> {
    ensure!(
        language == "sh" || DATA_LANGUAGES.contains(&language),
        "the language of a code block must be sh, or one of {DATA_LANGUAGES:?}"
    );
    let Some(comment) = comment else {
        return Ok((language == "sh").then_some(Action::Show(example)));
    };
    if between(comment, "skips this block: ", ".").is_some() {
        Ok(None)
    } else if let Some(name) = between(comment, "saves this block as ", ".") {
        Ok(Some(Action::Save { name: name.to_owned(), text: example.commands }))
    } else if comment == "stops this server once it is ready." {
        let start = format!("\n{}", example.commands).rfind("\nferroplane ");
        example.commands.insert_str(start.context("no server is started")?, "until_ready ");
        Ok(Some(Action::Show(example)))
    } else {
        bail!("unknown comment \"The test {comment}\"; see docs/writing.md")
    }
}

fn between<'a>(text: &'a str, prefix: &str, suffix: &str) -> Option<&'a str> {
    text.strip_prefix(prefix)?.strip_suffix(suffix).filter(|middle| !middle.is_empty())
}

#[test]
fn rejects_blocks_that_would_escape_the_test() {
    let n_steps = |text: &str| {
        let page = Page { name: String::new(), path: PathBuf::new(), text: text.to_owned() };
        page.script().map(|script| script.steps.len()).ok()
    };
    assert_eq!(n_steps("```sh\nls\n```\n```text\na\n```\n"), Some(1));
    assert_eq!(n_steps("<!-- The test skips this block: no root. -->\n```sh\nls\n```\n"), Some(0));
    for text in [
        "```\nls\n```\n",
        "```bash\nls\n```\n",
        "- a list\n  ```sh\n  ls\n  ```\n",
        "```sh\nls\n",
        "<!-- The test skips this block. -->\n```sh\nls\n```\n",
        "<!-- The test skips this block: no root. -->\n\n```sh\nls\n```\n",
    ] {
        assert_eq!(n_steps(text), None, "{text}");
    }
}

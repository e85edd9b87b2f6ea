//! Runs the commands in `docs/guide`, and compares their output with what the pages show.
//!
//! Each page gets its own shell and home directory, and its `sh` blocks run in order.
//! `docs/writing.md` describes the conventions for authors. `GUIDE_PAGE=login.md` selects one page,
//! and `UPDATE_EXPECT=1` rewrites the outputs that differ.

mod links;
mod output;
mod page;
mod shell;
mod stand_ins;

use std::io::Write as _;
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};
use it::TIMEOUT;
use regex::Regex;

use page::{Action, Example, Page};
use shell::{POLL_INTERVAL, Shell};
use stand_ins::StandIns;

/// The number of pages that run at the same time. They spend much of their time waiting.
const N_WORKERS: usize = 3;

/// A script is faster than a reader, so on a busy machine it can overtake a controller in the
/// middle of a block. A page that is wrong fails every time.
const N_ATTEMPTS: usize = 3;

/// How long `UPDATE_EXPECT` waits for an output to match before it accepts the new one.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(3);

/// Matches a command that changes nothing on the server.
static READ: LazyLock<Regex> = LazyLock::new(|| {
    let kubectl = r"kubectl (\S+ )*?(get|auth|describe|why|tree|api-resources)\b";
    Regex::new(&format!(r"^(\s|export |grep |jq |(\w+=\$\()?{kubectl})")).expect("a valid pattern")
});

#[test]
fn commands_print_what_the_guide_shows() {
    let selected = env::var("GUIDE_PAGE").ok();
    let mut pages = Page::read_all();
    pages.retain(|page| selected.as_ref().is_none_or(|name| *name == page.name));
    assert!(!pages.is_empty(), "GUIDE_PAGE must name a file in docs/guide");

    let (queue, failures) = (Mutex::new(pages), Mutex::new(Vec::new()));
    let next_page = || queue.lock().expect("no worker panics with the lock").pop();
    thread::scope(|scope| {
        for _ in 0..N_WORKERS {
            scope.spawn(|| {
                while let Some(page) = next_page() {
                    if let Err(error) = check_page(&page) {
                        let failure = format!("docs/guide/{}: {error:#}", page.name);
                        failures.lock().expect("no worker panics with the lock").push(failure);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().expect("no worker panics with the lock");
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

fn check_page(page: &Page) -> Result<()> {
    let script = page.script()?;
    if script.steps.is_empty() {
        return Ok(());
    }
    if let Some(program) = script.needs.iter().find(|program| !shell::has_program(program)) {
        it::report_skipped(&format!("{program}, which {} needs,", page.name));
        return Ok(());
    }
    if env::var_os("UPDATE_EXPECT").is_some() {
        let mut text = page.text.clone();
        for (example, output) in run(page, &script.steps, true)?.into_iter().rev() {
            let block = if output.is_empty() { output } else { format!("```text\n{output}```\n") };
            text.replace_range(example.output_span.clone(), &block);
        }
        return Ok(fs::write(&page.path, text)?);
    }
    for _ in 1..N_ATTEMPTS {
        match run(page, &script.steps, false) {
            Ok(_) => return Ok(()),
            Err(error) => notify(&format!("{} failed, and runs again: {error:#}", page.name)),
        }
    }
    run(page, &script.steps, false).map(drop)
}

/// Runs a page. With `update`, returns the outputs that differ instead of failing on the first.
fn run<'a>(
    page: &Page,
    steps: &'a [(usize, Action)],
    update: bool,
) -> Result<Vec<(&'a Example, String)>> {
    let mut shell = Shell::start()?;
    let stand_ins = StandIns::new(&page.text, &shell.home());
    shell.run(&stand_ins.apply("SECURE_PORT=6443"))?;
    let (mut changed, mut jobs) = (Vec::new(), Vec::new());
    for (line, action) in steps {
        let result = match action {
            Action::Save { name, text } => {
                fs::write(shell.home().join(name), stand_ins.apply(text)).context("save the block")
            }
            Action::Prepare(commands) => shell.run(&stand_ins.apply(commands)).and_then(|code| {
                ensure!(code == 0, "exit code {code}:\n{}", shell.output());
                Ok(())
            }),
            Action::Show(example) => {
                let timeout = if update { UPDATE_TIMEOUT } else { TIMEOUT };
                show(&mut shell, &stand_ins, example, timeout).and_then(|actual| {
                    if !update && example.commands.contains("&\n") {
                        jobs.push((line, example, shell.output_file()));
                    }
                    let Some(actual) = actual else { return Ok(()) };
                    let Example { commands, output, .. } = example;
                    ensure!(update, "\n{commands}\nexpected:\n{output}\nactual:\n{actual}");
                    changed.push((example, actual));
                    Ok(())
                })
            }
        };
        result
            .map_err(|error| anyhow::anyhow!("line {line}: {error:#}\n{}", shell.server_log()))?;
    }
    // Otherwise, a job that prints shortly after its block would only fail on some runs.
    for (line, example, file) in jobs {
        let actual = stand_ins.revert(&fs::read_to_string(file)?);
        let is_same = output::matches(&example.output, &actual);
        ensure!(is_same, "line {line}: a background job printed more:\n{actual}");
    }
    Ok(changed)
}

/// Runs an example, and returns its output if that differs from the page's.
fn show(
    shell: &mut Shell,
    stand_ins: &StandIns,
    example: &Example,
    timeout: Duration,
) -> Result<Option<String>> {
    // Reads are repeated, because a controller may not have finished yet.
    let only_reads = example.commands.lines().all(|line| READ.is_match(line));
    // A background job may print after the shell has finished the block.
    let can_change = only_reads || example.commands.ends_with("&\n");
    let commands = stand_ins.apply(&example.commands);
    shell.run(&commands)?;
    let deadline = Instant::now() + timeout;
    loop {
        let actual = stand_ins.revert(&shell.output());
        if output::matches(&example.output, &actual) {
            return Ok(None);
        }
        if !can_change || Instant::now() > deadline {
            return Ok(Some(output::tidy(&actual)));
        }
        thread::sleep(POLL_INTERVAL * 10);
        if only_reads {
            shell.run(&commands)?;
        }
    }
}

/// Avoids `eprintln!`, because the test runner hides its output for passing tests.
fn notify(message: &str) {
    let _ = writeln!(std::io::stderr(), "guide: {message}");
}

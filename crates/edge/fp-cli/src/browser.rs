//! `kubectl ws -i`: lets the user browse the workspace tree and enter a workspace.
//!
//! `state` and `view` are pure. `source` queries the server, and `terminal` reads keys and draws.

mod source;
mod state;
mod terminal;
mod view;

use fp_base::ClusterPath;

use self::source::Source;
use self::state::{Browser, Outcome};
use self::terminal::Terminal;
use crate::enter;
use crate::session::Session;
use crate::streams::Streams;
use crate::tree::Style;

/// Runs the browser, and enters the workspace that the user chooses.
pub fn run(session: &Session<'_>, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let source = Source { client: &session.client, style: Style::from_flags(session.flags) };
    let browser = source.open(session.current()?.path())?;
    let Some(path) = browse(&source, browser)? else { return Ok(()) };
    enter::run(session, &format!(":{path}"), session.flags.is_enabled("short"), streams)
}

fn browse(source: &Source<'_>, mut browser: Browser) -> anyhow::Result<Option<ClusterPath>> {
    let terminal = Terminal::open()?;
    loop {
        if let Some(path) = browser.needs_content() {
            browser.set_content(source.content(path));
        }
        terminal.draw(|width, height| view::render(&browser, width, height))?;
        match terminal.read_key()?.and_then(|key| browser.press(key)) {
            Some(Outcome::Enter(path)) => return Ok(Some(path)),
            Some(Outcome::Quit) => return Ok(None),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests;

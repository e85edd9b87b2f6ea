//! Draws the workspace browser on the terminal and reads its keys.

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::ensure;
use crossterm::event::{self, KeyCode, KeyModifiers};
use crossterm::style::Print;
use crossterm::terminal::{self, Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen};
use crossterm::{cursor, execute, queue};

use super::state::Key;

/// The terminal in raw mode. Dropping it restores the previous mode and screen.
pub struct Terminal(io::Stdout);

impl Terminal {
    pub fn open() -> anyhow::Result<Self> {
        ensure!(
            io::stdin().is_terminal() && io::stdout().is_terminal(),
            "interactive mode requires a terminal"
        );
        terminal::enable_raw_mode()?;
        let mut terminal = Self(io::stdout());
        execute!(terminal.0, EnterAlternateScreen, cursor::Hide)?;
        Ok(terminal)
    }

    /// Shows the lines that `render` returns for the terminal's width and height.
    pub fn draw(&self, render: impl FnOnce(usize, usize) -> Vec<String>) -> io::Result<()> {
        let (width, height) = terminal::size()?;
        let mut out = self.0.lock();
        for (row, line) in (0..height).zip(render(width.into(), height.into())) {
            queue!(out, cursor::MoveTo(0, row), Clear(ClearType::CurrentLine), Print(line))?;
        }
        out.flush()
    }

    /// Waits for an event. Returns `None` for unknown keys and for other events, such as a resize.
    pub fn read_key(&self) -> io::Result<Option<Key>> {
        let Some(key) = event::read()?.as_key_press_event() else { return Ok(None) };
        Ok(Some(match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => Key::Quit,
            KeyCode::Char('q') | KeyCode::Esc => Key::Quit,
            KeyCode::Char('k') | KeyCode::Up => Key::Up,
            KeyCode::Char('j') | KeyCode::Down => Key::Down,
            KeyCode::Char('l') | KeyCode::Right => Key::Expand,
            KeyCode::Char('h') | KeyCode::Left | KeyCode::Backspace => Key::Collapse,
            KeyCode::Char(' ') => Key::Toggle,
            KeyCode::Enter => Key::Enter,
            _ => return Ok(None),
        }))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _ = execute!(self.0, cursor::Show, LeaveAlternateScreen);
        let _ = terminal::disable_raw_mode();
    }
}

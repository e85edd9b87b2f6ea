//! Progress output on stderr: a bar on a terminal, and periodic lines otherwise.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
const LINE_INTERVAL: Duration = Duration::from_secs(5);
const BAR_CELLS: u64 = 30;

pub struct Progress {
    label: &'static str,
    unit: &'static str,
    /// 0 if unknown.
    total: u64,
    terminal: bool,
    next: Instant,
}

impl Progress {
    pub fn new(label: &'static str, unit: &'static str, total: u64) -> Self {
        let terminal = std::io::stderr().is_terminal();
        let next = Instant::now() + if terminal { Duration::ZERO } else { LINE_INTERVAL };
        Self { label, unit, total, terminal, next }
    }

    pub fn update(&mut self, n: u64) {
        let now = Instant::now();
        if now < self.next {
            return;
        }
        self.next = now + if self.terminal { REDRAW_INTERVAL } else { LINE_INTERVAL };
        self.show(n);
    }

    /// Prints the final count and ends the line.
    pub fn finish(&mut self, n: u64) {
        self.show(n);
        if self.terminal {
            print("\n");
        }
    }

    fn show(&self, n: u64) {
        let line = line(self.label, self.unit, n, self.total, self.terminal);
        print(&if self.terminal { format!("\r\x1b[K{line}") } else { format!("{line}\n") });
    }
}

fn line(label: &str, unit: &str, n: u64, total: u64, bar: bool) -> String {
    if total == 0 {
        return format!("{label}: {n} {unit}");
    }
    let n = n.min(total);
    let filled = usize::try_from(n.saturating_mul(BAR_CELLS) / total).unwrap_or_default();
    let rest = usize::try_from(BAR_CELLS).unwrap_or_default() - filled;
    let bar =
        if bar { format!("[{}{}] ", "#".repeat(filled), "-".repeat(rest)) } else { String::new() };
    format!("{label}: {bar}{n} of {total} {unit}")
}

/// Writes to stderr. Errors are ignored, because a closed terminal must not stop the command.
fn print(text: &str) {
    let _ = std::io::stderr().lock().write_all(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::line;

    #[test]
    fn lines() {
        assert_eq!(line("verify", "rows", 5, 0, true), "verify: 5 rows");
        assert_eq!(line("backup", "keys", 1, 3, false), "backup: 1 of 3 keys");
        assert_eq!(
            line("backup", "keys", 5, 10, true),
            "backup: [###############---------------] 5 of 10 keys"
        );
        assert_eq!(line("backup", "keys", 11, 10, false), "backup: 10 of 10 keys");
    }
}

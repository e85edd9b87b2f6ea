//! Startup progress output. On a terminal, it shows numbered steps and suggests commands to try.

use std::io::{IsTerminal, Write};
use std::time::Instant;

use tracing::info;

/// Reports the steps of startup.
pub struct Progress {
    terminal: bool,
    n_steps: usize,
    step: usize,
    started: Instant,
}

impl Progress {
    pub fn new(n_steps: usize) -> Self {
        Self {
            terminal: std::io::stdout().is_terminal(),
            n_steps,
            step: 0,
            started: Instant::now(),
        }
    }

    /// Reports that a step has completed.
    pub fn step(&mut self, description: &str) {
        self.step += 1;
        let millis = self.started.elapsed().as_millis();
        if self.terminal {
            print(&format!("[{}/{}] {description}\n", self.step, self.n_steps));
        } else {
            info!(
                step = self.step as u64,
                of = self.n_steps as u64,
                millis = millis as u64,
                "{description}"
            );
        }
    }

    /// Reports that the server is ready, and suggests commands to try.
    pub fn ready(&self, url: &str, kubeconfig: Option<&std::path::Path>) {
        let millis = self.started.elapsed().as_millis();
        if !self.terminal {
            let kubeconfig = kubeconfig.map(|path| tracing::field::display(path.display()));
            info!(url, kubeconfig, millis = millis as u64, "ready");
            return;
        }
        let mut text = format!("Ready at {url} after {millis} ms.\n");
        if let Some(path) = kubeconfig {
            let path = std::path::absolute(path).unwrap_or(path.to_owned());
            text.push_str(&format!(
                "\n  export KUBECONFIG={}\n  kubectl create workspace acme --enter\n  kubectl api-resources\n\n",
                path.display()
            ));
        }
        print(&text);
    }
}

/// Writes to stdout. Errors are ignored, because a closed terminal must not stop the server.
fn print(text: &str) {
    let _ = std::io::stdout().lock().write_all(text.as_bytes());
}

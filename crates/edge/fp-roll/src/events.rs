//! Reports the progress of a roll, as human-readable text or as JSON lines.

use std::io::{IsTerminal, Write};
use std::time::Instant;

use serde_json::{Map, Value, json};

/// Writes progress events to stdout.
pub struct Events {
    json: bool,
    start: Instant,
}

impl Events {
    /// If `json` is `None`, uses text on a terminal and JSON otherwise.
    pub fn new(json: Option<bool>) -> Self {
        let json = json.unwrap_or_else(|| !std::io::stdout().is_terminal());
        Self { json, start: Instant::now() }
    }

    /// Reports the start of a step.
    pub fn step(&self, name: &str, text: &str) {
        self.emit("step", name, text, Map::new());
    }

    /// Reports that a step is still waiting.
    pub fn waiting(&self, name: &str, text: &str) {
        self.emit("waiting", name, text, Map::new());
    }

    /// Reports the result of a step.
    pub fn result(&self, name: &str, text: &str, fields: Value) {
        let fields = if let Value::Object(fields) = fields { fields } else { Map::new() };
        self.emit("found", name, text, fields);
    }

    /// Reports a warning to the operator.
    pub fn warning(&self, text: &str) {
        self.emit("warning", "", text, Map::new());
    }

    /// Reports the outcome of the roll.
    pub fn end(&self, outcome: &str, code: u8, text: &str) {
        // In text mode, the caller prints failures to stderr.
        if !self.json && code != 0 {
            return;
        }
        let fields = json!({"outcome": outcome, "code": code});
        let fields = if let Value::Object(fields) = fields { fields } else { Map::new() };
        self.emit("end", "", text, fields);
    }

    fn emit(&self, event: &str, step: &str, text: &str, fields: Map<String, Value>) {
        let millis = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        let line = if self.json {
            let mut value = json!({"event": event, "millis": millis, "text": text});
            if !step.is_empty() {
                value["step"] = step.into();
            }
            if let Some(all) = value.as_object_mut() {
                all.extend(fields);
            }
            value.to_string()
        } else {
            let mark = match event {
                "step" => "•",
                "warning" => "!",
                _ => " ",
            };
            let (secs, tenths) = (millis / 1000, millis / 100 % 10);
            format!("{secs:>4}.{tenths} {mark} {text}")
        };
        // The roll continues even if stdout has been closed.
        let mut out = std::io::stdout().lock();
        let _ = writeln!(out, "{line}");
        let _ = out.flush();
    }
}

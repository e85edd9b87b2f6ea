//! What a roll says while it goes on: steps for a person, or a JSON object a line for a program.

use std::io::{IsTerminal, Write};
use std::time::Instant;

use serde_json::{Map, Value, json};

/// Who hears of a roll.
pub struct Events {
    json: bool,
    began: Instant,
}

impl Events {
    /// Steps on a terminal, else JSON, unless it was said.
    pub fn new(json: Option<bool>) -> Self {
        let json = json.unwrap_or_else(|| !std::io::stdout().is_terminal());
        Self { json, began: Instant::now() }
    }

    /// A step begins.
    pub fn step(&self, name: &str, text: &str) {
        self.say("step", name, text, Map::new());
    }

    /// A step goes on.
    pub fn waiting(&self, name: &str, text: &str) {
        self.say("waiting", name, text, Map::new());
    }

    /// What a step found.
    pub fn found(&self, name: &str, text: &str, fields: Value) {
        let fields = if let Value::Object(fields) = fields { fields } else { Map::new() };
        self.say("found", name, text, fields);
    }

    /// Something that the operator should know.
    pub fn warning(&self, text: &str) {
        self.say("warning", "", text, Map::new());
    }

    /// How the roll has ended.
    pub fn end(&self, outcome: &str, code: u8, text: &str) {
        // People read a failure on standard error.
        if !self.json && code != 0 {
            return;
        }
        let fields = json!({"outcome": outcome, "code": code});
        let fields = if let Value::Object(fields) = fields { fields } else { Map::new() };
        self.say("end", "", text, fields);
    }

    fn say(&self, event: &str, step: &str, text: &str, fields: Map<String, Value>) {
        let millis = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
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
        // Whoever listened may have gone; the roll goes on.
        let mut out = std::io::stdout().lock();
        let _ = writeln!(out, "{line}");
        let _ = out.flush();
    }
}

//! Go's regular expressions (RE2 syntax, package `regexp`): the same language, refused where Go
//! refuses, and with a limit for the work.
//!
//! Patterns and texts come from tenants. A [`Budget`] pays for compiling and for matching.

mod automaton;
mod syntax;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use regex_syntax::ParserBuilder;

pub use self::automaton::Regex;
pub use self::syntax::TOO_LARGE;
use crate::Budget;

/// How deep groups may nest (Go's `maxHeight`).
const MAX_GROUPS: u32 = 250;
/// Reading a byte of a pattern.
const STEPS_OF_BYTE: u64 = 20;

/// The patterns of one definition or one request, which share a budget. Each is compiled once.
/// Clones share them, too.
#[derive(Clone, Debug, Default)]
pub struct Patterns {
    budget: Budget,
    compiled: Rc<RefCell<HashMap<Box<str>, Arc<Regex>>>>,
}

impl Patterns {
    pub fn new(budget: &Budget) -> Self {
        Self { budget: budget.clone(), compiled: Rc::default() }
    }

    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    pub fn compile(&self, pattern: &str) -> Result<Arc<Regex>, String> {
        if let Some(known) = self.compiled.borrow().get(pattern) {
            return Ok(known.clone());
        }
        let regex = Arc::new(compile(pattern, &self.budget)?);
        self.keep(pattern, &regex);
        Ok(regex)
    }

    /// Adds a pattern that was compiled before.
    pub fn keep(&self, pattern: &str, regex: &Arc<Regex>) {
        self.compiled.borrow_mut().entry(pattern.into()).or_insert_with(|| regex.clone());
    }
}

/// Compiles a Go pattern; the error reads like Go's.
pub fn compile(pattern: &str, budget: &Budget) -> Result<Regex, String> {
    let failed = |why: &dyn std::fmt::Display| format!("error parsing regexp: {why}");
    let too_large = |_| failed(&TOO_LARGE);
    budget.take(pattern.len() as u64 * STEPS_OF_BYTE).map_err(too_large)?;
    let rewritten = syntax::rewrite(pattern, budget).map_err(|why| failed(&why))?;
    let parsed = ParserBuilder::new().nest_limit(MAX_GROUPS).build().parse(&rewritten);
    let parsed = parsed.map_err(|error| {
        let text = error.to_string();
        let why = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
        failed(&format_args!("{why}: `{pattern}`"))
    })?;
    Regex::new(&parsed, budget).map_err(too_large)
}

#[cfg(test)]
mod tests;

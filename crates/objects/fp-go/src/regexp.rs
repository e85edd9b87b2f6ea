//! Regular expressions that accept and reject the same syntax as Go's `regexp` package (RE2).
//!
//! Patterns and inputs come from tenants, so both compiling and matching are charged to a
//! [`Budget`].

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

/// The maximum nesting depth of groups (Go's `maxHeight`).
const GROUP_DEPTH_MAX: u32 = 250;
/// The cost of parsing one byte of a pattern.
const STEPS_PER_BYTE: u64 = 20;

/// A cache of the compiled patterns of one definition or request, all charged to the same budget.
/// Clones share the cache and the budget.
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
        if let Some(cached) = self.compiled.borrow().get(pattern) {
            return Ok(cached.clone());
        }
        let regex = Arc::new(compile(pattern, &self.budget)?);
        self.insert(pattern, &regex);
        Ok(regex)
    }

    /// Adds an already compiled pattern to the cache.
    pub fn insert(&self, pattern: &str, regex: &Arc<Regex>) {
        self.compiled.borrow_mut().entry(pattern.into()).or_insert_with(|| regex.clone());
    }
}

/// Compiles a Go pattern. Error messages follow Go's format.
pub fn compile(pattern: &str, budget: &Budget) -> Result<Regex, String> {
    let parse_error = |reason: &dyn std::fmt::Display| format!("error parsing regexp: {reason}");
    let too_large = |_| parse_error(&TOO_LARGE);
    budget.charge(pattern.len() as u64 * STEPS_PER_BYTE).map_err(too_large)?;
    let rewritten = syntax::rewrite(pattern, budget).map_err(|reason| parse_error(&reason))?;
    let parsed = ParserBuilder::new().nest_limit(GROUP_DEPTH_MAX).build().parse(&rewritten);
    let parsed = parsed.map_err(|error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
        parse_error(&format_args!("{reason}: `{pattern}`"))
    })?;
    Regex::new(&parsed, budget).map_err(too_large)
}

#[cfg(test)]
mod tests;

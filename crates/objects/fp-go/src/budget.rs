//! Limits the CPU work that a single definition or request can cause.

use std::cell::Cell;
use std::rc::Rc;

/// The default budget, equivalent to a few hundred milliseconds.
const STEPS_MAX: u64 = 30_000_000;

/// A work budget, measured in steps of about ten nanoseconds. Clones share the remaining steps.
#[derive(Clone, Debug)]
pub struct Budget {
    steps_left: Rc<Cell<u64>>,
}

/// The error returned when a [`Budget`] runs out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("work budget exhausted")]
pub struct BudgetExhausted;

impl Default for Budget {
    fn default() -> Self {
        Self::with_steps(STEPS_MAX)
    }
}

impl Budget {
    pub fn with_steps(n_steps: u64) -> Self {
        Self { steps_left: Rc::new(Cell::new(n_steps)) }
    }

    /// Deducts `n_steps` before the work is done. If too few steps remain, exhausts the budget and
    /// fails.
    pub fn charge(&self, n_steps: u64) -> Result<(), BudgetExhausted> {
        let left = self.steps_left.get().checked_sub(n_steps);
        self.steps_left.set(left.unwrap_or(0));
        left.map(drop).ok_or(BudgetExhausted)
    }

    pub fn is_exhausted(&self) -> bool {
        self.steps_left.get() == 0
    }
}

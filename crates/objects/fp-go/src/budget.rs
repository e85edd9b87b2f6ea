//! A limit for the work that one definition or one request causes.

use std::cell::Cell;
use std::rc::Rc;

/// A few tenths of a second of work.
const STEPS_MAX: u64 = 30_000_000;

/// How many steps are left. A step takes about ten nanoseconds. Clones share what is left.
#[derive(Clone, Debug)]
pub struct Budget {
    steps_left: Rc<Cell<u64>>,
}

/// No step is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("takes too much work")]
pub struct Spent;

impl Default for Budget {
    fn default() -> Self {
        Self::of(STEPS_MAX)
    }
}

impl Budget {
    pub fn of(n_steps: u64) -> Self {
        Self { steps_left: Rc::new(Cell::new(n_steps)) }
    }

    /// Pays for work that is about to be done. If too few steps are left, the budget is spent.
    pub fn take(&self, n_steps: u64) -> Result<(), Spent> {
        let left = self.steps_left.get().checked_sub(n_steps);
        self.steps_left.set(left.unwrap_or(0));
        left.map(drop).ok_or(Spent)
    }

    pub fn is_spent(&self) -> bool {
        self.steps_left.get() == 0
    }
}

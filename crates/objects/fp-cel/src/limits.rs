//! The cost limits of an evaluation.

use std::time::Instant;

use fp_go::regexp::Patterns;

/// The maximum cost of one evaluation (`apiserver/pkg/apis/cel/config.go`).
pub const COST_PER_CALL_MAX: u64 = 1_000_000;
/// The maximum total cost of all rules for one object.
pub const COST_BUDGET: u64 = 10_000_000;

/// The limits for one evaluation.
pub struct Limits {
    pub cost_max: u64,
    /// Loops are interrupted at this time.
    pub deadline: Option<Instant>,
    /// Its budget also covers the work on large values. Kubernetes' cost model reflects the real
    /// cost of neither.
    pub patterns: Patterns,
}

impl Limits {
    /// Returns Kubernetes' per-call cost limit, without a deadline.
    pub fn per_call(patterns: &Patterns) -> Self {
        Self { cost_max: COST_PER_CALL_MAX, deadline: None, patterns: patterns.clone() }
    }
}

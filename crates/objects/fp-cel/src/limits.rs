//! The cost limits of an evaluation.

use fp_go::regexp::Patterns;

/// The maximum cost of one evaluation (`apiserver/pkg/apis/cel/config.go`).
pub const COST_PER_CALL_MAX: u64 = 1_000_000;
/// The maximum total cost of all rules for one object.
pub const COST_BUDGET: u64 = 10_000_000;

/// The limits for one evaluation.
pub struct Limits<'a> {
    pub cost_max: u64,
    pub interrupted: &'a dyn Fn() -> bool,
    /// Its budget also covers the work on large values. Kubernetes' cost model reflects the real
    /// cost of neither.
    pub patterns: Patterns,
}

impl Limits<'_> {
    /// Returns Kubernetes' per-call cost limit, without an interruption check.
    pub fn per_call(patterns: &Patterns) -> Self {
        Self { cost_max: COST_PER_CALL_MAX, interrupted: &|| false, patterns: patterns.clone() }
    }
}

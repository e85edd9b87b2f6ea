//! The cost limits of an evaluation.

use fp_go::regexp::Patterns;

/// The most that one evaluation may cost (`apiserver/pkg/apis/cel/config.go`).
pub const COST_PER_CALL_MAX: u64 = 1_000_000;
/// The most that the rules of one object may cost together.
pub const COST_BUDGET: u64 = 10_000_000;

/// How an evaluation may end early.
pub struct Limits<'a> {
    pub cost_max: u64,
    pub interrupted: &'a dyn Fn() -> bool,
    /// Regular expressions have a budget of their own: Kubernetes' costs do not reflect their work.
    pub patterns: Patterns,
}

impl Limits<'_> {
    /// The limit of one call in Kubernetes, and no interruption.
    pub fn per_call(patterns: &Patterns) -> Self {
        Self { cost_max: COST_PER_CALL_MAX, interrupted: &|| false, patterns: patterns.clone() }
    }
}

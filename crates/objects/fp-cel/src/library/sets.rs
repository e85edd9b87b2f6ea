//! `sets.contains`, `sets.equivalent` and `sets.intersects`, which treat lists as sets
//! (`ext/sets.go`).

use super::arguments::{check_cost, list};
use crate::cost::{Estimate, Range, RuntimeCost};
use crate::error::EvalError;
use crate::function::{Function, Overload};
use crate::types::Type;
use crate::value::{List, Val};

pub fn functions() -> Vec<Function> {
    let set = |name, id, call, estimate: Estimate, cost: RuntimeCost| {
        let list = Type::list(Type::Param("T"));
        let overload = Overload::global(id, &[list.clone(), list], Type::Bool, call);
        Function::new(name, vec![overload.estimate(estimate).cost_if_resolved(cost)])
    };
    vec![
        set(
            "sets.contains",
            "list_sets_contains_list",
            |_, args| contains(list(args, 0)?, list(args, 1)?).map(Val::Bool),
            |nodes| Some(estimate(nodes, 1.0).into()),
            |args, _| Some(cost(args, 1)),
        ),
        // This costs twice as much, because it checks containment in both directions.
        set(
            "sets.equivalent",
            "list_sets_equivalent_list",
            |_, args| {
                let (a, b) = (list(args, 0)?, list(args, 1)?);
                Ok(Val::Bool(contains(a, b)? && contains(b, a)?))
            },
            |nodes| Some(estimate(nodes, 2.0).into()),
            |args, _| Some(cost(args, 2)),
        ),
        set(
            "sets.intersects",
            "list_sets_intersects_list",
            |_, args| {
                let (a, b) = (list(args, 0)?, list(args, 1)?);
                check_cost(pair_count(a.len(), b.len()))?;
                for item in a.iter() {
                    if b.contains(&item?) == Ok(true) {
                        return Ok(Val::Bool(true));
                    }
                }
                Ok(Val::Bool(false))
            },
            |nodes| Some(estimate(nodes, 1.0).into()),
            |args, _| Some(cost(args, 1)),
        ),
    ]
}

fn estimate(nodes: &[crate::cost::Node<'_>], times: f64) -> Range {
    match nodes {
        [a, b] => a.size().times(b.size()).scale(times).plus(Range::ONE),
        _ => Range::UNKNOWN,
    }
}

fn cost(args: &[Val<'_>], times: u64) -> u64 {
    let product = args.iter().map(Val::actual_size).fold(1, u64::saturating_mul);
    product.saturating_mul(times).saturating_add(1)
}

fn pair_count(a: usize, b: usize) -> u64 {
    (a as u64).saturating_mul(b as u64)
}

fn contains<'a>(superset: &List<'a>, subset: &List<'a>) -> Result<bool, EvalError> {
    check_cost(pair_count(superset.len(), subset.len()))?;
    for item in subset.iter() {
        if !superset.contains(&item?)? {
            return Ok(false);
        }
    }
    Ok(true)
}

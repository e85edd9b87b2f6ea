//! Evaluates a plan and tracks its cost exactly as cel-go does (`interpreter/interpretable.go`,
//! `attributes.go`, `runtimecost.go`).
//!
//! Errors are values: a failing step is still charged, and logical operators may absorb the error.
//! Only errors for which `EvalError::is_fatal` is true abort the evaluation.

mod attr;
mod call;
mod fold;
mod work;

use std::time::Instant;

pub use self::call::dispatch;
pub use self::fold::go_type_name;
use crate::cost::{LIST_CREATE, MAP_CREATE};
use crate::error::EvalError;
use crate::function::Context;
use crate::limits::Limits;
use crate::plan::Plan;
use crate::standard::put;
use crate::value::{Map, Str, Val, equal, take_parsed_bytes};

/// The result of an evaluation step.
type EvalResult<'a, T = Val<'a>> = Result<T, EvalError>;

/// The state of one evaluation.
pub struct Evaluator<'a> {
    globals: &'a [Val<'a>],
    binds: &'a [Plan],
    /// The values of comprehension variables. `None` means not evaluated yet.
    registers: Vec<Option<EvalResult<'a>>>,
    context: Context,
    cost: u64,
    cost_max: u64,
    deadline: Option<Instant>,
    n_iterations: u64,
}

impl<'a> Evaluator<'a> {
    pub fn new(
        globals: &'a [Val<'a>],
        binds: &'a [Plan],
        n_registers: usize,
        limits: &Limits,
    ) -> Self {
        // An earlier evaluation may have left its count behind.
        take_parsed_bytes();
        // If this exhausts the budget, the first node fails.
        let _ = limits.patterns.budget().charge(n_registers as u64);
        Self {
            globals,
            binds,
            registers: vec![None; n_registers],
            context: Context::new(limits.patterns.clone()),
            cost: 0,
            cost_max: limits.cost_max,
            deadline: limits.deadline,
            n_iterations: 0,
        }
    }

    pub fn cost(&self) -> u64 {
        self.cost
    }

    fn charge(&mut self, cost: u64) -> EvalResult<'a, ()> {
        self.cost = self.cost.saturating_add(cost);
        if self.cost > self.cost_max { Err(EvalError::CostLimit) } else { Ok(()) }
    }

    /// Charges `cost` and returns `out`. Errors are charged too, unless they are fatal.
    fn with_cost(&mut self, out: EvalResult<'a>, cost: u64) -> EvalResult<'a> {
        if let Err(error) = &out
            && error.is_fatal()
        {
            return out;
        }
        self.charge(cost)?;
        out
    }

    pub fn eval(&mut self, plan: &'a Plan) -> EvalResult<'a> {
        let out = self.eval_node(plan);
        work::after_node(self.context.patterns.budget(), &out)?;
        out
    }

    /// Evaluates a key, which is then looked up or inserted.
    fn eval_key(&mut self, plan: &'a Plan) -> EvalResult<'a> {
        let key = self.eval(plan)?;
        work::before_lookup(self.context.patterns.budget(), &key)?;
        Ok(key)
    }

    #[inline(always)]
    fn eval_node(&mut self, plan: &'a Plan) -> EvalResult<'a> {
        match plan {
            Plan::Const(val) => Ok(val.clone()),
            Plan::Text(text) => Ok(Val::String(Str::Borrowed(text))),
            Plan::Attr(attr) => self.attr(attr),
            Plan::Has(attr) => self.eval_has(attr),
            Plan::And(terms) => self.eval_logical(terms, false),
            Plan::Or(terms) => self.eval_logical(terms, true),
            Plan::Equal { args, negated } => self.eval_equality(args, *negated),
            Plan::NotStrictlyFalse(arg) => {
                let out = match self.eval(arg) {
                    Err(error) if error.is_fatal() => return Err(error),
                    Ok(Val::Bool(b)) => Val::Bool(b),
                    _ => Val::Bool(true),
                };
                self.with_cost(Ok(out), 1)
            }
            Plan::Call(call) => self.call(call),
            Plan::Matches { text, pattern, regex, overload } => {
                let text = self.eval(text)?;
                let out = match text.as_str() {
                    Some(text) => {
                        Ok(Val::Bool(regex.is_match(text, self.context.patterns.budget())?))
                    }
                    None => Err(EvalError::no_such_overload()),
                };
                let args = [text, Val::String(Str::Borrowed(pattern))];
                let cost = overload.cost.and_then(|cost| cost(&args, None)).unwrap_or(1);
                self.with_cost(out, cost)
            }
            Plan::InSet { item, set } => {
                let item = self.eval_key(item)?;
                Ok(Val::Bool(set.contains(&item)))
            }
            Plan::OptionalOr { args, unwrap } => match self.eval(&args[0])? {
                Val::Optional(Some(value)) if *unwrap => Ok((*value).clone()),
                some @ Val::Optional(Some(_)) => Ok(some),
                Val::Optional(None) => self.eval(&args[1]),
                _ => Err(EvalError::no_such_overload()),
            },
            Plan::List(items) => {
                let out = self.eval_list(items);
                self.with_cost(out, LIST_CREATE)
            }
            Plan::Map(entries) => {
                let out = self.eval_map(entries);
                self.with_cost(out, MAP_CREATE)
            }
            Plan::Fold(fold) => self.fold(fold),
        }
    }

    /// Evaluates `||` if `or` is true, and `&&` otherwise. If one operand determines the result, an
    /// error in the other is ignored.
    fn eval_logical(&mut self, terms: &'a [Plan; 2], or: bool) -> EvalResult<'a> {
        let mut first_error = None;
        for term in terms {
            match self.eval(term) {
                Ok(Val::Bool(b)) if b == or => return Ok(Val::Bool(or)),
                Ok(Val::Bool(_)) => {}
                Ok(_) => {
                    first_error.get_or_insert_with(EvalError::no_such_overload);
                }
                Err(error) if error.is_fatal() => return Err(error),
                Err(error) => {
                    first_error.get_or_insert(error);
                }
            }
        }
        first_error.map_or(Ok(Val::Bool(!or)), Err)
    }

    fn eval_equality(&mut self, args: &'a [Plan; 2], negated: bool) -> EvalResult<'a> {
        let (a, b) = (self.eval(&args[0]), self.eval(&args[1]));
        let is_fatal = |out: &EvalResult<'a>| matches!(out, Err(error) if error.is_fatal());
        if is_fatal(&a) {
            return a;
        }
        if is_fatal(&b) {
            return b;
        }
        if let (Ok(a), Ok(b)) = (&a, &b) {
            work::before_equality(self.context.patterns.budget(), a, b)?;
        }
        let size = |out: &EvalResult<'a>| match out {
            Ok(Val::Opaque(_)) | Err(_) => 1,
            Ok(val) => val.actual_size(),
        };
        let is_opaque = matches!(a, Ok(Val::Opaque(_)));
        let smaller = if is_opaque { 1 } else { size(&a).min(size(&b)) };
        let out = match (a, b) {
            (Ok(a), Ok(b)) if negated => Ok(Val::Bool(equal(&a, &b) != Ok(true))),
            (Ok(a), Ok(b)) => equal(&a, &b).map(Val::Bool),
            (Err(error), _) | (_, Err(error)) => Err(error),
        };
        self.with_cost(out, crate::cost::scale(smaller, crate::cost::STRING_TRAVERSAL))
    }

    fn eval_list(&mut self, items: &'a [(Plan, bool)]) -> EvalResult<'a> {
        work::before_literal(self.context.patterns.budget(), items.len())?;
        let mut all = Vec::with_capacity(items.len());
        for (item, optional) in items {
            let item = self.eval(item)?;
            match item {
                Val::Optional(Some(value)) if *optional => all.push((*value).clone()),
                Val::Optional(None) if *optional => {}
                other if *optional => {
                    let reason = "cannot initialize optional list element from non-optional value";
                    return Err(EvalError::new(format!("{reason} {}", other.to_go_string())));
                }
                item => all.push(item),
            }
        }
        Ok(Val::list(all))
    }

    fn eval_map(&mut self, entries: &'a [(Plan, Plan, bool)]) -> EvalResult<'a> {
        work::before_literal(self.context.patterns.budget(), 4 * entries.len())?;
        let mut all = Vec::with_capacity(entries.len());
        for (key, value, optional) in entries {
            let key = self.eval_key(key)?;
            let value = match self.eval(value)? {
                Val::Optional(Some(value)) if *optional => (*value).clone(),
                Val::Optional(None) if *optional => continue,
                other if *optional => {
                    let (key, value) = (key.to_go_string(), other.to_go_string());
                    return Err(EvalError::new(format!(
                        "cannot initialize optional entry '{key}' from non-optional value {value}"
                    )));
                }
                value => value,
            };
            all.push((key, value));
        }
        Map::from_entries(all).map(Val::Map)
    }

    /// Inserts an entry into the accumulator map.
    fn insert(map: &mut Val<'a>, key: &Val<'a>, value: &Val<'a>) -> EvalResult<'a, ()> {
        match map {
            Val::Map(Map::Owned(entries)) => put(entries, key, value),
            _ => Err(EvalError::no_such_overload()),
        }
    }
}

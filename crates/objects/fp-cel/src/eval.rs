//! Evaluation, with the cost of every step as cel-go counts it (`interpreter/interpretable.go`,
//! `attributes.go`, `runtimecost.go`).
//!
//! An error is a value: the step that has it is paid for, and logic may absorb it. What ends the
//! evaluation at once is `EvalError::is_final`.

mod attr;
mod call;
mod fold;

pub use self::call::dispatch;
pub use self::fold::go_name;
use crate::cost::{LIST_CREATE, MAP_CREATE};
use crate::error::EvalError;
use crate::function::Context;
use crate::limits::Limits;
use crate::plan::Plan;
use crate::standard::put;
use crate::value::{Map, Str, Val, equal};

/// What a step gives.
type Out<'a, T = Val<'a>> = Result<T, EvalError>;

/// One evaluation.
pub struct Run<'a> {
    globals: &'a [Val<'a>],
    binds: &'a [Plan],
    /// The variables of comprehensions; `None`: not evaluated yet.
    slots: Vec<Option<Out<'a>>>,
    context: Context,
    cost: u64,
    cost_max: u64,
    /// Whether to stop.
    interrupted: &'a dyn Fn() -> bool,
    n_rounds: u64,
}

impl<'a> Run<'a> {
    pub fn new(
        globals: &'a [Val<'a>],
        binds: &'a [Plan],
        n_slots: usize,
        limits: &Limits<'a>,
    ) -> Self {
        Self {
            globals,
            binds,
            slots: vec![None; n_slots],
            context: Context::new(limits.patterns.clone()),
            cost: 0,
            cost_max: limits.cost_max,
            interrupted: limits.interrupted,
            n_rounds: 0,
        }
    }

    pub fn cost(&self) -> u64 {
        self.cost
    }

    fn charge(&mut self, cost: u64) -> Out<'a, ()> {
        self.cost = self.cost.saturating_add(cost);
        if self.cost > self.cost_max { Err(EvalError::CostLimit) } else { Ok(()) }
    }

    /// A step that costs, whether it gives a value or an error.
    fn paid(&mut self, out: Out<'a>, cost: u64) -> Out<'a> {
        if let Err(error) = &out
            && error.is_final()
        {
            return out;
        }
        self.charge(cost)?;
        out
    }

    pub fn eval(&mut self, plan: &'a Plan) -> Out<'a> {
        match plan {
            Plan::Const(val) => Ok(val.clone()),
            Plan::Text(text) => Ok(Val::String(Str::Borrowed(text))),
            Plan::Attr(attr) => self.attr(attr),
            Plan::Has(attr) => self.has(attr),
            Plan::And(terms) => self.logic(terms, false),
            Plan::Or(terms) => self.logic(terms, true),
            Plan::Equal { args, negated } => self.equality(args, *negated),
            Plan::NotStrictlyFalse(arg) => {
                let out = match self.eval(arg) {
                    Err(error) if error.is_final() => return Err(error),
                    Ok(Val::Bool(b)) => Val::Bool(b),
                    _ => Val::Bool(true),
                };
                self.paid(Ok(out), 1)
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
                self.paid(out, cost)
            }
            Plan::InSet { item, set } => {
                let item = self.eval(item)?;
                Ok(Val::Bool(set.has(&item)))
            }
            Plan::OptionalOr { args, unwrap } => match self.eval(&args[0])? {
                Val::Optional(Some(value)) if *unwrap => Ok((*value).clone()),
                some @ Val::Optional(Some(_)) => Ok(some),
                Val::Optional(None) => self.eval(&args[1]),
                _ => Err(EvalError::no_such_overload()),
            },
            Plan::List(items) => {
                let out = self.list(items);
                self.paid(out, LIST_CREATE)
            }
            Plan::Map(entries) => {
                let out = self.map(entries);
                self.paid(out, MAP_CREATE)
            }
            Plan::Fold(fold) => self.fold(fold),
        }
    }

    /// `&&` (`or` false) and `||`: one term that decides makes up for an error in the other.
    fn logic(&mut self, terms: &'a [Plan; 2], or: bool) -> Out<'a> {
        let mut failed = None;
        for term in terms {
            match self.eval(term) {
                Ok(Val::Bool(b)) if b == or => return Ok(Val::Bool(or)),
                Ok(Val::Bool(_)) => {}
                Ok(_) => {
                    failed.get_or_insert_with(EvalError::no_such_overload);
                }
                Err(error) if error.is_final() => return Err(error),
                Err(error) => {
                    failed.get_or_insert(error);
                }
            }
        }
        failed.map_or(Ok(Val::Bool(!or)), Err)
    }

    fn equality(&mut self, args: &'a [Plan; 2], negated: bool) -> Out<'a> {
        let (a, b) = (self.eval(&args[0]), self.eval(&args[1]));
        let is_final = |out: &Out<'a>| matches!(out, Err(error) if error.is_final());
        if is_final(&a) {
            return a;
        }
        if is_final(&b) {
            return b;
        }
        let size = |out: &Out<'a>| match out {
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
        self.paid(out, crate::cost::factor(smaller, crate::cost::STRING_TRAVERSAL))
    }

    fn list(&mut self, items: &'a [(Plan, bool)]) -> Out<'a> {
        let mut all = Vec::with_capacity(items.len());
        for (item, optional) in items {
            let item = self.eval(item)?;
            match item {
                Val::Optional(Some(value)) if *optional => all.push((*value).clone()),
                Val::Optional(None) if *optional => {}
                other if *optional => {
                    let why = "cannot initialize optional list element from non-optional value";
                    return Err(EvalError::new(format!("{why} {}", other.show())));
                }
                item => all.push(item),
            }
        }
        Ok(Val::list(all))
    }

    fn map(&mut self, entries: &'a [(Plan, Plan, bool)]) -> Out<'a> {
        let mut all = Vec::with_capacity(entries.len());
        for (key, value, optional) in entries {
            let key = self.eval(key)?;
            let value = match self.eval(value)? {
                Val::Optional(Some(value)) if *optional => (*value).clone(),
                Val::Optional(None) if *optional => continue,
                other if *optional => {
                    let (key, value) = (key.show(), other.show());
                    return Err(EvalError::new(format!(
                        "cannot initialize optional entry '{key}' from non-optional value {value}"
                    )));
                }
                value => value,
            };
            all.push((key, value));
        }
        Map::of(all).map(Val::Map)
    }

    /// Adds to the accumulator's map.
    fn insert(map: &mut Val<'a>, key: &Val<'a>, value: &Val<'a>) -> Out<'a, ()> {
        match map {
            Val::Map(Map::Made(entries)) => put(entries, key, value),
            _ => Err(EvalError::no_such_overload()),
        }
    }
}

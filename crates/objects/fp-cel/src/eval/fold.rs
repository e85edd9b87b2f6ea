//! Evaluates comprehensions.

use std::sync::Arc;
use std::time::Instant;

use super::{EvalResult, Evaluator, work};
use crate::cost::{LIST_CREATE, SELECT_AND_IDENT};
use crate::error::EvalError;
use crate::plan::{Fold, FoldInit, FoldStep, Growth, Plan};
use crate::value::{List, Val};

/// The number of iterations between checks for interruption.
const ITERATIONS_PER_CHECK: u64 = 100;

/// Whether to continue.
type ContinueResult<'a> = EvalResult<'a, bool>;

impl<'a> Evaluator<'a> {
    pub(super) fn fold(&mut self, fold: &'a Fold) -> EvalResult<'a> {
        let range = self.eval(&fold.range)?;
        // A bound variable is evaluated lazily, on first use.
        self.registers[fold.register] = match &fold.init {
            FoldInit::Value(init) => Some(self.eval(init)),
            FoldInit::Bound => None,
        };
        match (range, fold.two_vars) {
            (Val::List(list), two_vars) => {
                for i in 0..list.len() {
                    let item = list.get(i);
                    let proceed = if two_vars {
                        self.iterate(fold, Ok(Val::Int(i as i64)), Some(item))
                    } else {
                        self.iterate(fold, item, None)
                    };
                    if !proceed? {
                        break;
                    }
                }
            }
            (Val::Map(map), two_vars) => {
                self.context.patterns.budget().charge(map.len() as u64)?;
                for key in map.keys() {
                    work::before_lookup(self.context.patterns.budget(), &key)?;
                    let value = if two_vars { Some(value_of(map.find(&key))) } else { None };
                    if !self.iterate(fold, Ok(key), value)? {
                        break;
                    }
                }
            }
            (other, true) => {
                let reason = "unsupported comprehension range type:";
                return Err(EvalError::new(format!("{reason} {}", go_type_name(&other))));
            }
            (other, false) => {
                let name = go_type_name(&other);
                return Err(EvalError::new(format!("got '{name}', expected iterable type")));
            }
        }
        self.eval(&fold.result)
    }

    fn iterate(
        &mut self,
        fold: &'a Fold,
        first: EvalResult<'a>,
        second: Option<EvalResult<'a>>,
    ) -> ContinueResult<'a> {
        self.n_iterations += 1;
        if self.n_iterations.is_multiple_of(ITERATIONS_PER_CHECK)
            && self.deadline.is_some_and(|at| at < Instant::now())
        {
            return Err(EvalError::Interrupted);
        }
        self.registers[fold.register + 1] = Some(first);
        if let Some(second) = second {
            self.registers[fold.register + 2] = Some(second);
        }
        match self.eval(&fold.condition) {
            Ok(Val::Bool(false)) => return Ok(false),
            Err(error) if error.is_fatal() => return Err(error),
            _ => {}
        }
        let out = match &fold.step {
            FoldStep::General(step) => self.eval(step),
            FoldStep::Grow { filter, growth } => match self.passes_filter(filter.as_ref()) {
                Ok(true) => self.grow(fold.register, growth),
                Ok(false) => return Ok(true),
                Err(error) => Err(error),
            },
        };
        if let Err(error) = &out
            && error.is_fatal()
        {
            return Err(error.clone());
        }
        self.registers[fold.register] = Some(out);
        Ok(true)
    }

    fn passes_filter(&mut self, filter: Option<&'a Plan>) -> ContinueResult<'a> {
        match filter.map(|filter| self.eval(filter)) {
            None | Some(Ok(Val::Bool(true))) => Ok(true),
            Some(Ok(Val::Bool(false))) => Ok(false),
            Some(Ok(_)) => Err(EvalError::no_such_overload()),
            Some(Err(error)) => Err(error),
        }
    }

    /// Adds to the accumulator in place, by moving it out of its register. The cost is the same as
    /// for the unoptimized expression.
    fn grow(&mut self, register: usize, growth: &'a Growth) -> EvalResult<'a> {
        self.charge(SELECT_AND_IDENT)?;
        match growth {
            Growth::Item { item, is_const } => {
                let item = self.eval(item);
                let item = if *is_const { item } else { self.with_cost(item, LIST_CREATE) };
                if matches!(&item, Err(error) if error.is_fatal()) {
                    return item;
                }
                self.charge(1)?;
                let mut list = self.take_register(register)?;
                let item = item?;
                match &mut list {
                    Val::List(List::Owned(items)) => {
                        Arc::make_mut(items).push(item);
                        Ok(list)
                    }
                    _ => Err(EvalError::no_such_overload()),
                }
            }
            Growth::Entry { key, value } => {
                // Behave like a call with three arguments: stop at the first error, and charge for
                // it only if the last argument failed.
                let mut map = self.take_register(register)?;
                let key = self.eval_key(key)?;
                let value = match self.eval(value) {
                    Err(error) => return self.with_cost(Err(error), 1),
                    Ok(value) => value,
                };
                let out = Self::insert(&mut map, &key, &value).map(|()| map);
                self.with_cost(out, 1)
            }
            Growth::Entries(entries) => {
                let entries = self.eval(entries);
                if matches!(&entries, Err(error) if error.is_fatal()) {
                    return entries;
                }
                self.charge(1)?;
                let mut map = self.take_register(register)?;
                let Val::Map(more) = entries? else { return Err(EvalError::no_such_overload()) };
                work::before_merge(self.context.patterns.budget(), &more)?;
                for key in more.keys() {
                    work::before_lookup(self.context.patterns.budget(), &key)?;
                    if let Some(value) = more.find(&key)? {
                        Self::insert(&mut map, &key, &value)?;
                    }
                }
                Ok(map)
            }
        }
    }

    fn take_register(&mut self, register: usize) -> EvalResult<'a> {
        self.registers[register].take().unwrap_or_else(|| Err(EvalError::no_such_overload()))
    }
}

fn value_of<'a>(found: EvalResult<'a, Option<Val<'a>>>) -> EvalResult<'a> {
    found.and_then(|value| value.ok_or_else(EvalError::no_such_overload))
}

/// Returns the Go type name of a value, for error messages.
pub fn go_type_name(val: &Val<'_>) -> &'static str {
    match val {
        Val::Null => "types.Null",
        Val::Bool(_) => "types.Bool",
        Val::Int(_) => "types.Int",
        Val::Uint(_) => "types.Uint",
        Val::Double(_) => "types.Double",
        Val::String(_) => "types.String",
        Val::Bytes(_) => "types.Bytes",
        Val::Duration(_) => "types.Duration",
        Val::Timestamp(_) => "types.Timestamp",
        Val::Optional(_) => "*types.Optional",
        Val::Type(_) => "*types.Type",
        Val::Unknown(_) => "*common.unknownPreserved",
        Val::List(_) => "*types.baseList",
        Val::Map(_) => "*types.baseMap",
        Val::Opaque(_) => "value",
    }
}

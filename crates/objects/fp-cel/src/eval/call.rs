//! Evaluates function calls.

use super::{EvalResult, Evaluator, work};
use crate::error::EvalError;
use crate::function::{Context, Overload};
use crate::plan::Call;
use crate::types::Type;
use crate::value::{Map, Val};

impl<'a> Evaluator<'a> {
    pub(super) fn call(&mut self, call: &'a Call) -> EvalResult<'a> {
        if let Some(compiled) = &call.regex {
            self.context.patterns.insert(&compiled.0, &compiled.1);
        }
        match &*call.args {
            [] => self.invoke(call, &[]),
            [one] => {
                let arg = self.eval(one);
                self.call_with_args(call, [arg])
            }
            [first, second] => {
                let first = self.eval(first);
                // cel-go treats a dynamically dispatched function as variadic, so it stops at the
                // first error (see below).
                let is_dynamic =
                    call.overload.is_none() && call.overloads.iter().any(|o| o.guarded);
                if let Err(error) = &first
                    && (is_dynamic || error.is_fatal())
                {
                    return first;
                }
                let second = self.eval(second);
                self.call_with_args(call, [first, second])
            }
            all => {
                // With three or more arguments, evaluation stops at the first error. The call is
                // then only charged if it was the last argument that failed.
                let mut args = Vec::with_capacity(all.len());
                for (i, arg) in all.iter().enumerate() {
                    match self.eval(arg) {
                        Err(error) if i + 1 == all.len() && !error.is_fatal() => {
                            args.push(Val::Null);
                            return self.skip(call, &args, error);
                        }
                        arg => args.push(arg?),
                    }
                }
                self.invoke(call, &args)
            }
        }
    }

    /// Calls a function with already evaluated arguments, some of which may be errors.
    fn call_with_args<const N: usize>(
        &mut self,
        call: &Call,
        args: [EvalResult<'a>; N],
    ) -> EvalResult<'a> {
        let mut first_error = None;
        let args = args.map(|arg| match arg {
            Ok(arg) => arg,
            Err(error) => {
                first_error.get_or_insert(error);
                // A placeholder for cost tracking. Like an error, null has size 1.
                Val::Null
            }
        });
        if let Some(error) = first_error {
            if error.is_fatal() {
                return Err(error);
            }
            return self.skip(call, &args, error);
        }
        self.invoke(call, &args)
    }

    /// Charges for a call whose argument has failed. Computing that cost reads the other arguments.
    fn skip(&mut self, call: &Call, args: &[Val<'a>], error: EvalError) -> EvalResult<'a> {
        work::before_call(self.context.patterns.budget(), &call.function, args)?;
        self.with_cost(Err(error), cost(call, args, None))
    }

    fn invoke(&mut self, call: &Call, args: &[Val<'a>]) -> EvalResult<'a> {
        work::before_call(self.context.patterns.budget(), &call.function, args)?;
        let out = dispatch(call, &mut self.context, args);
        if let Ok(result) = &out {
            work::after_call(self.context.patterns.budget(), &call.function, result)?;
        }
        let cost = cost(call, args, out.as_ref().ok());
        self.with_cost(out, cost)
    }
}

/// Calls the overload that the checker resolved, or else the first one that accepts the arguments.
pub fn dispatch<'a>(call: &Call, context: &mut Context, args: &[Val<'a>]) -> EvalResult<'a> {
    let no_overload = || {
        let types: Vec<String> = args.iter().map(|arg| arg.ty().name().to_owned()).collect();
        EvalError::new(format!("no such overload: {}({})", call.function, types.join(", ")))
    };
    if let Some(overload) = call.overload {
        if overload.guarded && call.regex.is_none() && !accepts(overload, args) {
            return Err(no_overload());
        }
        return (overload.call)(context, args);
    }
    let chosen = call.overloads.iter().find(|o| !o.guarded || accepts(o, args));
    chosen.map_or_else(|| Err(no_overload()), |overload| (overload.call)(context, args))
}

fn cost(call: &Call, args: &[Val<'_>], result: Option<&Val<'_>>) -> u64 {
    let overload = match call.overload {
        Some(overload) => Some(overload),
        None => call.overloads.iter().find(|o| !o.cost_needs_resolution),
    };
    overload.and_then(|o| o.cost).and_then(|cost| cost(args, result)).unwrap_or(1)
}

fn accepts(overload: &Overload, args: &[Val<'_>]) -> bool {
    overload.params.len() == args.len()
        && overload.params.iter().zip(args).all(|(param, arg)| has_type(param, arg))
}

/// Returns whether a value has the given type. Only the first entry of a list or map is checked.
fn has_type(ty: &Type, val: &Val<'_>) -> bool {
    match (ty, val) {
        (Type::Dyn | Type::Param(_), _) => true,
        (Type::List(item), Val::List(list)) => {
            list.is_empty() || list.get(0).is_ok_and(|first| has_type(item, &first))
        }
        (Type::Map(pair), Val::Map(map)) => {
            let any = |ty: &Type| matches!(ty, Type::Dyn | Type::Param(_));
            if map.is_empty() || (any(&pair.0) && any(&pair.1)) {
                return true;
            }
            first_entry(map)
                .is_some_and(|(key, value)| has_type(&pair.0, &key) && has_type(&pair.1, &value))
        }
        (Type::Object(_), Val::Map(_)) => true,
        _ => ty.name() == val.ty().name(),
    }
}

fn first_entry<'a>(map: &Map<'a>) -> Option<(Val<'a>, Val<'a>)> {
    let key = map.keys().into_iter().next()?;
    let value = map.find(&key).ok().flatten()?;
    Some((key, value))
}

//! Calls of functions.

use super::{Out, Run};
use crate::error::EvalError;
use crate::function::{Context, Overload};
use crate::plan::Call;
use crate::types::Type;
use crate::value::{Map, Val};

impl<'a> Run<'a> {
    pub(super) fn call(&mut self, call: &'a Call) -> Out<'a> {
        if let Some(known) = &call.regex {
            self.context.patterns.keep(&known.0, &known.1);
        }
        match &*call.args {
            [] => {
                let out = dispatch(call, &mut self.context, &[]);
                let cost = cost(call, &[], out.as_ref().ok());
                self.paid(out, cost)
            }
            [one] => {
                let arg = self.eval(one);
                self.with(call, [arg])
            }
            [first, second] => {
                let first = self.eval(first);
                // A function that chooses among overloads takes any number of arguments, see below.
                let chooses = call.overload.is_none() && call.overloads.iter().any(|o| o.guarded);
                if let Err(error) = &first
                    && (chooses || error.is_final())
                {
                    return first;
                }
                let second = self.eval(second);
                self.with(call, [first, second])
            }
            all => {
                // Unlike one or two, many arguments stop at the first error; the call is paid for
                // only if it was the last.
                let mut args = Vec::with_capacity(all.len());
                for (at, arg) in all.iter().enumerate() {
                    match self.eval(arg) {
                        Err(error) if at + 1 == all.len() && !error.is_final() => {
                            args.push(Val::Null);
                            let cost = cost(call, &args, None);
                            return self.paid(Err(error), cost);
                        }
                        arg => args.push(arg?),
                    }
                }
                let out = dispatch(call, &mut self.context, &args);
                let cost = cost(call, &args, out.as_ref().ok());
                self.paid(out, cost)
            }
        }
    }

    /// Calls with arguments that were all evaluated, some perhaps to errors.
    fn with<const N: usize>(&mut self, call: &Call, args: [Out<'a>; N]) -> Out<'a> {
        let mut failed = None;
        let args = args.map(|arg| match arg {
            Ok(arg) => arg,
            Err(error) => {
                failed.get_or_insert(error);
                // It has the size of an error, which is 1.
                Val::Null
            }
        });
        if let Some(error) = failed {
            if error.is_final() {
                return Err(error);
            }
            let cost = cost(call, &args, None);
            return self.paid(Err(error), cost);
        }
        let out = dispatch(call, &mut self.context, &args);
        let cost = cost(call, &args, out.as_ref().ok());
        self.paid(out, cost)
    }
}

/// Calls the overload that the checker found, or the first that fits the arguments.
pub fn dispatch<'a>(call: &Call, context: &mut Context, args: &[Val<'a>]) -> Out<'a> {
    let no_overload = || {
        let types: Vec<String> = args.iter().map(|arg| arg.ty().name().to_owned()).collect();
        EvalError::new(format!("no such overload: {}({})", call.function, types.join(", ")))
    };
    if let Some(overload) = call.overload {
        if overload.guarded && call.regex.is_none() && !fits(overload, args) {
            return Err(no_overload());
        }
        return (overload.call)(context, args);
    }
    let chosen = call.overloads.iter().find(|o| !o.guarded || fits(o, args));
    chosen.map_or_else(|| Err(no_overload()), |overload| (overload.call)(context, args))
}

fn cost(call: &Call, args: &[Val<'_>], result: Option<&Val<'_>>) -> u64 {
    let overload = match call.overload {
        Some(overload) => Some(overload),
        None => call.overloads.iter().find(|o| !o.costs_if_known),
    };
    overload.and_then(|o| o.cost).and_then(|cost| cost(args, result)).unwrap_or(1)
}

fn fits(overload: &Overload, args: &[Val<'_>]) -> bool {
    overload.params.len() == args.len()
        && overload.params.iter().zip(args).all(|(param, arg)| is_of(param, arg))
}

/// Whether a value can be of a type; of a list or map the first entry speaks for all.
fn is_of(ty: &Type, val: &Val<'_>) -> bool {
    match (ty, val) {
        (Type::Dyn | Type::Param(_), _) => true,
        (Type::List(item), Val::List(list)) => {
            list.is_empty() || list.get(0).is_ok_and(|first| is_of(item, &first))
        }
        (Type::Map(pair), Val::Map(map)) => {
            let any = |ty: &Type| matches!(ty, Type::Dyn | Type::Param(_));
            if map.is_empty() || (any(&pair.0) && any(&pair.1)) {
                return true;
            }
            first_entry(map)
                .is_some_and(|(key, value)| is_of(&pair.0, &key) && is_of(&pair.1, &value))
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

//! `find` and `findAll` (`library/regex.go`).

use super::arguments::{int, string_list, text};
use super::costs::regex_cost;
use crate::cost::{CallEstimate, REGEX_LENGTH, Range, STRING_TRAVERSAL};
use crate::error::EvalError;
use crate::function::{Context, Function, Overload};
use crate::types::Type;
use crate::value::Val;

pub fn functions() -> Vec<Function> {
    let list = Type::list(Type::String);
    let first = Overload::member(
        "string_find_string",
        &[Type::String, Type::String],
        Type::String,
        |context, args| {
            let found = find(context, args, 1)?;
            Ok(Val::string(found.first().copied().unwrap_or_default().to_owned()))
        },
    );
    let all = Overload::member(
        "string_find_all_string",
        &[Type::String, Type::String],
        list.clone(),
        |context, args| Ok(to_list(&find(context, args, usize::MAX)?)),
    );
    let limited = Overload::member(
        "string_find_all_string_int",
        &[Type::String, Type::String, Type::Int],
        list,
        |context, args| {
            let max = usize::try_from(int(args, 2)?).unwrap_or(usize::MAX);
            Ok(to_list(&find(context, args, max)?))
        },
    );
    vec![
        Function::new("find", vec![with_regex_cost(first)]),
        Function::new("findAll", vec![with_regex_cost(all), with_regex_cost(limited)]),
    ]
}

fn with_regex_cost(overload: Overload) -> Overload {
    overload
        .estimate(|nodes| {
            let size = nodes.first()?.size();
            let text = size.plus(Range::ONE).scale(STRING_TRAVERSAL);
            let regex = nodes.get(1)?.size().scale(REGEX_LENGTH);
            // In the worst case, every character is a separate match.
            let result_size = Some(Range::new(0, size.max));
            Some(CallEstimate { cost: text.times(regex), result_size })
        })
        .cost(|args, _| Some(regex_cost(args.first()?.actual_size(), args.get(1)?.actual_size())))
}

/// Returns up to `max` matches.
fn find<'v>(
    context: &mut Context,
    args: &'v [Val<'_>],
    max: usize,
) -> Result<Vec<&'v str>, EvalError> {
    let regex = context.patterns.compile(text(args, 1)?);
    let regex = regex.map_err(|reason| EvalError::new(format!("Illegal regex: {reason}")))?;
    Ok(regex.find_all(text(args, 0)?, max, context.patterns.budget())?)
}

fn to_list<'a>(found: &[&str]) -> Val<'a> {
    string_list(found.iter().map(|text| (*text).to_owned()))
}

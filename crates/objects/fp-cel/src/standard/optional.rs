//! Optional values (`cel/library.go`).

use super::signatures::intrinsic;
use crate::error::EvalError;
use crate::function::{Context, Function, Overload};
use crate::types::Type;
use crate::value::Val;
use crate::value::time::MIN_SECS;

type Result<'a> = std::result::Result<Val<'a>, EvalError>;

pub fn functions() -> Vec<Function> {
    let v = || Type::Param("V");
    let list = || Type::list(v());
    let map = || Type::map(Type::Param("K"), v());
    let optional = || Type::optional(v());
    let lists = || Type::list(optional());
    vec![
        Function::new("optional.of", vec![Overload::global("optional_of", &[v()], optional(), of)]),
        Function::new(
            "optional.ofNonZeroValue",
            vec![Overload::global("optional_ofNonZeroValue", &[v()], optional(), of_non_zero)],
        ),
        Function::new(
            "optional.none",
            vec![Overload::global("optional_none", &[], optional(), none)],
        ),
        Function::new("value", vec![Overload::member("optional_value", &[optional()], v(), value)]),
        Function::new(
            "hasValue",
            vec![Overload::member("optional_hasValue", &[optional()], Type::Bool, has_value)],
        ),
        Function::new(
            "or",
            vec![Overload {
                member: true,
                ..Overload::built_in(
                    "optional_or_optional",
                    &[optional(), optional()],
                    optional(),
                    intrinsic,
                )
            }],
        ),
        Function::new(
            "orValue",
            vec![Overload {
                member: true,
                ..Overload::built_in("optional_orValue_value", &[optional(), v()], v(), intrinsic)
            }],
        ),
        Function::new(
            "_?._",
            vec![Overload::built_in(
                "select_optional_field",
                &[Type::Dyn, Type::String],
                optional(),
                intrinsic,
            )],
        ),
        Function::new(
            "_[?_]",
            vec![
                Overload::built_in(
                    "list_optindex_optional_int",
                    &[list(), Type::Int],
                    optional(),
                    intrinsic,
                ),
                Overload::built_in(
                    "optional_list_optindex_optional_int",
                    &[Type::optional(list()), Type::Int],
                    optional(),
                    intrinsic,
                ),
                Overload::built_in(
                    "map_optindex_optional_value",
                    &[map(), Type::Param("K")],
                    optional(),
                    intrinsic,
                ),
                Overload::built_in(
                    "optional_map_optindex_optional_value",
                    &[Type::optional(map()), Type::Param("K")],
                    optional(),
                    intrinsic,
                ),
            ],
        ),
        Function::new("first", vec![Overload::member("list_first", &[list()], optional(), first)]),
        Function::new("last", vec![Overload::member("list_last", &[list()], optional(), last)]),
        Function::new(
            "optional.unwrap",
            vec![Overload::global("optional_unwrap", &[lists()], list(), unwrap)],
        ),
        Function::new(
            "unwrapOpt",
            vec![Overload::member("optional_unwrapOpt", &[lists()], list(), unwrap)],
        ),
    ]
}

fn of<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    args.first().cloned().map(Val::some).ok_or_else(EvalError::no_such_overload)
}

fn of_non_zero<'a>(context: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let is_zero = match args.first() {
        None | Some(Val::Null | Val::Bool(false) | Val::Int(0) | Val::Uint(0)) => true,
        Some(Val::Double(d)) => *d == 0.0,
        Some(Val::String(s)) => s.is_empty(),
        Some(Val::Bytes(b)) => b.is_empty(),
        Some(Val::Duration(nanos)) => *nanos == 0,
        // Go's zero time is the start of year 1.
        Some(Val::Timestamp(at)) => at.secs == MIN_SECS && at.nanos == 0,
        Some(Val::List(list)) => !list.is_typed() && list.is_empty(),
        Some(Val::Map(map)) => !map.is_typed() && map.is_empty(),
        _ => false,
    };
    if is_zero { Ok(Val::Optional(None)) } else { of(context, args) }
}

fn none<'a>(_: &mut Context, _: &[Val<'a>]) -> Result<'a> {
    Ok(Val::Optional(None))
}

fn value<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    match args {
        [Val::Optional(Some(value))] => Ok((**value).clone()),
        [Val::Optional(None)] => Err(EvalError::new("optional.none() dereference")),
        _ => Err(EvalError::no_such_overload()),
    }
}

fn has_value<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    match args {
        [Val::Optional(value)] => Ok(Val::Bool(value.is_some())),
        _ => Err(EvalError::no_such_overload()),
    }
}

fn first<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    match args {
        [Val::List(list)] if list.is_empty() => Ok(Val::Optional(None)),
        [Val::List(list)] => list.get(0).map(Val::some),
        _ => Err(EvalError::no_such_overload()),
    }
}

fn last<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    match args {
        [Val::List(list)] if list.is_empty() => Ok(Val::Optional(None)),
        [Val::List(list)] => list.get(list.len() - 1).map(Val::some),
        _ => Err(EvalError::no_such_overload()),
    }
}

fn unwrap<'a>(_: &mut Context, args: &[Val<'a>]) -> Result<'a> {
    let [Val::List(list)] = args else { return Err(EvalError::no_such_overload()) };
    let mut values = Vec::new();
    for item in list.iter() {
        match item? {
            Val::Optional(Some(value)) => values.push((*value).clone()),
            Val::Optional(None) => {}
            other => {
                return Err(EvalError::new(format!(
                    "value {} is not optional",
                    other.to_go_string()
                )));
            }
        }
    }
    Ok(Val::list(values))
}

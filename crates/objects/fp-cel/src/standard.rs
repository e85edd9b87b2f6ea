//! The CEL standard library (`common/stdlib/standard.go`), plus optionals (`cel/library.go`) and
//! map insertion (`ext/comprehensions.go`). Logical operators, conditionals and selections are only
//! declared here, and the evaluator implements them.

mod convert;
mod cost;
mod operators;
mod optional;
mod signatures;
mod time;

pub use self::operators::put;
use self::signatures::{a, intrinsic, list_of_a, map_of_ab};
use crate::function::{Function, Overload};
use crate::types::Type;

/// Returns the standard functions. The order matters, because overloads are tried in this order.
pub fn functions() -> Vec<Function> {
    let mut all = logic();
    all.extend(operators::arithmetic());
    all.extend(operators::relations());
    all.extend(containers());
    all.extend(strings());
    all.extend(convert::functions());
    all.extend(time::functions());
    all.extend(optional::functions());
    all
}

fn logic() -> Vec<Function> {
    use Type::Bool;
    let two = [Bool, Bool];
    vec![
        Function::new(
            "_?_:_",
            vec![Overload::built_in("conditional", &[Bool, a(), a()], a(), intrinsic)],
        ),
        Function::new("_&&_", vec![Overload::built_in("logical_and", &two, Bool, intrinsic)]),
        Function::new("_||_", vec![Overload::built_in("logical_or", &two, Bool, intrinsic)]),
        Function::new("!_", vec![Overload::built_in("logical_not", &[Bool], Bool, operators::not)]),
        Function::new(
            "@not_strictly_false",
            vec![Overload::built_in("not_strictly_false", &[Bool], Bool, intrinsic)],
        ),
        Function::new(
            "_==_",
            vec![
                Overload::built_in("equals", &[a(), a()], Bool, intrinsic)
                    .estimate(cost::estimate_compare)
                    .cost_if_resolved(cost::compare),
            ],
        ),
        Function::new(
            "_!=_",
            vec![
                Overload::built_in("not_equals", &[a(), a()], Bool, intrinsic)
                    .estimate(cost::estimate_compare)
                    .cost_if_resolved(cost::compare),
            ],
        ),
    ]
}

fn containers() -> Vec<Function> {
    use Type::{Bool, Bytes, Int, String};
    let size = |id, member_id, ty: Type| {
        let global = Overload::built_in(id, std::slice::from_ref(&ty), Int, operators::size);
        let member =
            Overload { member: true, ..Overload::built_in(member_id, &[ty], Int, operators::size) };
        [global, member]
    };
    vec![
        Function::new(
            "_[_]",
            vec![
                Overload::built_in("index_list", &[list_of_a(), Int], a(), intrinsic),
                Overload::built_in("index_map", &[map_of_ab(), a()], Type::Param("B"), intrinsic),
                Overload::built_in(
                    "optional_list_index_int",
                    &[Type::optional(Type::list(Type::Param("V"))), Int],
                    Type::optional(Type::Param("V")),
                    intrinsic,
                ),
                Overload::built_in(
                    "optional_map_index_value",
                    &[
                        Type::optional(Type::map(Type::Param("K"), Type::Param("V"))),
                        Type::Param("K"),
                    ],
                    Type::optional(Type::Param("V")),
                    intrinsic,
                ),
            ],
        ),
        Function::new(
            "@in",
            vec![
                Overload::built_in("in_list", &[a(), list_of_a()], Bool, operators::is_in)
                    .estimate(cost::estimate_in_list)
                    .cost_if_resolved(cost::in_list),
                Overload::built_in("in_map", &[a(), map_of_ab()], Bool, operators::is_in),
            ],
        ),
        Function::new(
            "size",
            [
                size("size_bytes", "bytes_size", Bytes),
                size("size_list", "list_size", list_of_a()),
                size("size_map", "map_size", map_of_ab()),
                size("size_string", "string_size", String),
            ]
            .into_iter()
            .flatten()
            .collect(),
        ),
        Function::new(
            "cel.@mapInsert",
            vec![
                Overload::global(
                    "@mapInsert_map_key_value",
                    &[map_of_ab(), a(), Type::Param("B")],
                    map_of_ab(),
                    operators::insert,
                ),
                Overload::global(
                    "@mapInsert_map_map",
                    &[map_of_ab(), map_of_ab()],
                    map_of_ab(),
                    operators::insert,
                ),
            ],
        ),
    ]
}

fn strings() -> Vec<Function> {
    use Type::{Bool, String};
    let two = [String, String];
    vec![
        Function::new(
            "contains",
            vec![
                Overload {
                    guarded: false,
                    ..Overload::member("contains_string", &two, Bool, operators::contains)
                }
                .estimate(cost::estimate_contains)
                .cost_if_resolved(cost::contains),
            ],
        ),
        Function::new(
            "endsWith",
            vec![
                Overload {
                    guarded: false,
                    ..Overload::member("ends_with_string", &two, Bool, operators::ends_with)
                }
                .estimate(cost::estimate_affix)
                .cost_if_resolved(cost::affix),
            ],
        ),
        Function::new(
            "startsWith",
            vec![
                Overload {
                    guarded: false,
                    ..Overload::member("starts_with_string", &two, Bool, operators::starts_with)
                }
                .estimate(cost::estimate_affix)
                .cost_if_resolved(cost::affix),
            ],
        ),
        Function::new(
            "matches",
            vec![
                Overload::built_in("matches", &two, Bool, operators::matches)
                    .estimate(cost::estimate_matches)
                    .cost_if_resolved(cost::matches),
                Overload {
                    member: true,
                    ..Overload::built_in("matches_string", &two, Bool, operators::matches)
                }
                .estimate(cost::estimate_matches)
                .cost_if_resolved(cost::matches),
            ],
        ),
    ]
}

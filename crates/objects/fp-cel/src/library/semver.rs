//! `semver(..)`: semantic versions, strict or normalized (`library/semverlib.go`).

mod version;

pub use self::version::Version;
use super::arguments::{LibraryType, opaque, text};
use super::costs::{nominal, traverse};
use crate::error::EvalError;
use crate::function::{Call, Function, Overload};
use crate::types::Type;
use crate::value::Val;

impl LibraryType for Version {
    const NAME: &'static str = "kubernetes.Semver";
}

const SEMVER: Type = Type::Opaque(Version::NAME);

pub fn functions() -> Vec<Function> {
    let getter = |name, id, call: Call| {
        Function::new(name, vec![nominal(Overload::member(id, &[SEMVER], Type::Int, call))])
    };
    let compare = |name, id, result, call: Call| {
        let overload = Overload::member(id, &[SEMVER, SEMVER], result, call);
        Function::new(name, vec![nominal(overload)])
    };
    let from_text = |name, ids: [&'static str; 2], result: Type, call: Call| {
        let strict = Overload::global(ids[0], &[Type::String], result.clone(), call);
        let with_normalize = Overload::global(ids[1], &[Type::String, Type::Bool], result, call);
        Function::new(name, vec![traverse(strict), traverse(with_normalize)])
    };
    vec![
        from_text("semver", ["string_to_semver", "string_bool_to_semver"], SEMVER, |_, args| {
            parse(args)?.map(Val::opaque).map_err(EvalError::new)
        }),
        from_text(
            "isSemver",
            ["is_semver_string", "is_semver_string_bool"],
            Type::Bool,
            |_, args| Ok(Val::Bool(parse(args)?.is_ok())),
        ),
        compare("isGreaterThan", "semver_is_greater_than", Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Version>(args, 0)? > opaque(args, 1)?))
        }),
        compare("isLessThan", "semver_is_less_than", Type::Bool, |_, args| {
            Ok(Val::Bool(opaque::<Version>(args, 0)? < opaque(args, 1)?))
        }),
        compare("compareTo", "semver_compare_to", Type::Int, |_, args| {
            Ok(Val::Int(opaque::<Version>(args, 0)?.cmp(opaque(args, 1)?) as i64))
        }),
        // The casts wrap around, as they do in Go.
        getter("major", "semver_major", |_, args| {
            Ok(Val::Int(opaque::<Version>(args, 0)?.major as i64))
        }),
        getter("minor", "semver_minor", |_, args| {
            Ok(Val::Int(opaque::<Version>(args, 0)?.minor as i64))
        }),
        getter("patch", "semver_patch", |_, args| {
            Ok(Val::Int(opaque::<Version>(args, 0)?.patch as i64))
        }),
    ]
}

/// Parses the version argument. The outer error is a type mismatch, and the inner one is a parse
/// error.
fn parse(args: &[Val<'_>]) -> Result<Result<Version, String>, EvalError> {
    let text = text(args, 0)?;
    match args.get(1) {
        None | Some(Val::Bool(false)) => Ok(Version::parse(text)),
        Some(Val::Bool(true)) => Ok(Version::parse_normalized(text)),
        _ => Err(EvalError::no_such_overload()),
    }
}

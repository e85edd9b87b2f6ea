//! `jsonpatch.escapeKey`, which is only available to expressions that build JSON patches
//! (`library/jsonpatch.go`).

use super::arguments::text;
use super::costs::traverse_same_size;
use crate::function::{Function, Overload};
use crate::types::Type;
use crate::value::Val;

pub fn functions() -> Vec<Function> {
    let escape = Overload::global(
        "string_jsonpatch_escapeKey_string",
        &[Type::String],
        Type::String,
        |_, args| Ok(Val::string(text(args, 0)?.replace('~', "~0").replace('/', "~1"))),
    );
    vec![Function::new("jsonpatch.escapeKey", vec![traverse_same_size(escape)])]
}

//! Reads the fields of a CRD that several checks need.

use fp_object::meta::Meta;
use fp_object::{Object, Value};

pub(super) fn versions(crd: &Object) -> &[Value] {
    crd.at(&["spec", "versions"]).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

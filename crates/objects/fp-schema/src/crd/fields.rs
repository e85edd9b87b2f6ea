//! Reads the fields of a CRD that several checks need.

use fp_object::meta::Meta;
use fp_object::{Object, Value};

/// A CRD of `system:bound-crds`: its name is its schema's uid.
pub(super) const BOUND_CRD: &str = "apis.kcp.io/bound-crd";

pub(super) fn versions(crd: &Object) -> &[Value] {
    crd.at(&["spec", "versions"]).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

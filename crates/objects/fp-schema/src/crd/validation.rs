//! Validates the spec and the schemas of a CRD.

pub(crate) mod costs;
pub(crate) mod defaults;
pub(crate) mod schema;
pub(crate) mod spec;
pub(crate) mod structurality;

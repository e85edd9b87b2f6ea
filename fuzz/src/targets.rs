//! The fuzz targets, one per parser.

mod apply;
mod bodies;
mod cel;
mod crd;
mod input;
mod patches;
mod protobuf;
mod texts;

use crate::FuzzTarget;

/// All targets, grouped by the crate that they test.
pub const ALL: [FuzzTarget; 20] = [
    texts::URL,
    texts::GO_URL,
    texts::LABEL_SELECTOR,
    texts::FIELD_SELECTOR,
    texts::QUANTITY,
    texts::REGEXP,
    texts::FORMATS,
    texts::JSONPATH,
    bodies::JSON,
    bodies::YAML,
    protobuf::WIRE,
    protobuf::CONFORM,
    patches::JSON_PATCH,
    patches::MERGE_PATCH,
    patches::STRATEGIC_MERGE_PATCH,
    cel::CEL,
    crd::SCHEMA,
    crd::CRD,
    apply::MANAGED_FIELDS,
    apply::APPLY,
];

//! Helpers for `as=Table` responses. `fp-schema` builds the tables.

use fp_object::Value;
use fp_object::meta::Meta;
use fp_object::status::Status;
pub use fp_schema::table::{Include, Options};
use fp_schema::table::{Now, Printer};
use fp_verbs::read::list::ListMeta;
use fp_verbs::request::{Query, query_param};
use fp_verbs::view::ObjectView;

use crate::encode;

/// Parses the `includeObject` parameter, which defaults to `Metadata`.
pub fn parse_include(query: &Query) -> Result<Include, Status> {
    match query_param(query, "includeObject").unwrap_or("") {
        "" | "Metadata" => Ok(Include::Metadata),
        "None" => Ok(Include::None),
        "Object" => Ok(Include::Object),
        other => Err(Status::bad_request(format!("unrecognized includeObject value: {other:?}"))),
    }
}

/// Builds a table for a single object. The table gets the object's resourceVersion.
pub fn for_object(view: &ObjectView, options: Options) -> Value {
    let version = view.info.version(&view.version).unwrap_or_else(|| view.info.storage_version());
    let object = encode::view_object(view);
    let resource_version = object.resource_version().to_owned();
    let list_meta = ListMeta { resource_version, ..ListMeta::default() };
    let metadata = encode::meta_object(&list_meta);
    Printer::new(version).table([&*object], metadata, options, Now::now_utc())
}

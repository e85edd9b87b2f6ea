//! Converts schemas to CEL type declarations (`apiserver/pkg/cel/common/schemas.go`).

use std::sync::Arc;

use fp_cel::Decl;
use fp_cel::decl::{DeclKind, Field, ListKind, ObjectDecl, escape};

use crate::structural::node::{Checks, ListType, Node};
use crate::structural::types::Types;

/// The maximum request size that Kubernetes' cost estimates assume, in bytes.
pub const REQUEST_BYTES_MAX: u64 = 3 * 1024 * 1024;
/// The JSON sizes assumed for dates, durations and timestamps, including quotes.
const DATE_BYTES: u64 = 12;
const TIME_BYTES_MAX: u64 = 32;
const MIN_DURATION_BYTES: u64 = 3;
const MIN_TIME_BYTES: u64 = 21;

/// A declaration, and whether expressions can access it.
pub struct Declaration {
    pub decl: Arc<Decl>,
    pub visible: bool,
}

/// Builds the declaration for a schema node. A resource root always exposes `apiVersion`, `kind`,
/// `metadata.name` and `metadata.generateName`.
pub fn declare(node: &Node, resource_root: bool) -> Declaration {
    let (kind, max_elements, min_bytes, visible) = type_info(node, resource_root);
    let decl = Decl { kind, nullable: node.nullable, max_elements, min_bytes };
    Declaration { decl: Arc::new(decl), visible }
}

/// Returns the node's CEL type, maximum element count, minimum size in bytes, and visibility.
fn type_info(node: &Node, resource_root: bool) -> (DeclKind, u64, u64, bool) {
    let checks = node.checks.as_deref();
    let int_or_string = Types::INTEGER.union(Types::STRING);
    if node.types == int_or_string {
        let max = max_length(checks).map_or(REQUEST_BYTES_MAX - 2, |n| n.saturating_mul(4));
        return (DeclKind::IntOrString, max, 1, true);
    }
    match node.types {
        Types::ARRAY => array_info(node, checks),
        Types::OBJECT => object_info(node, checks, resource_root),
        Types::STRING => string_info(node, checks),
        Types::BOOLEAN => (DeclKind::Bool, 0, 4, true),
        Types::NUMBER => (DeclKind::Double, 0, 1, true),
        Types::INTEGER => (DeclKind::Int, 0, 1, true),
        _ if node.preserve_unknown => (DeclKind::Unknown, 0, 1, false),
        _ => (DeclKind::Unreadable(node.types.names().into()), 0, 1, false),
    }
}

fn at_least_zero(n: i64) -> u64 {
    u64::try_from(n).unwrap_or(0)
}

fn max_length(checks: Option<&Checks>) -> Option<u64> {
    checks.and_then(|c| c.max_length).map(at_least_zero)
}

fn array_info(node: &Node, checks: Option<&Checks>) -> (DeclKind, u64, u64, bool) {
    let kind = match &node.list {
        ListType::Atomic => ListKind::Atomic,
        ListType::Set => ListKind::Set,
        ListType::Map(keys) => ListKind::Map(keys.to_vec().into()),
    };
    let Some(items) = &node.items else { return (DeclKind::List(kind, None), 0, 2, false) };
    let items = declare(items, items.embedded);
    let max = checks.and_then(|c| c.max_items).map(at_least_zero);
    let max = max.unwrap_or((REQUEST_BYTES_MAX - 2) / (items.decl.min_bytes + 1));
    (DeclKind::List(kind, Some(items.decl)), max, 2, items.visible)
}

fn string_info(node: &Node, checks: Option<&Checks>) -> (DeclKind, u64, u64, bool) {
    let format = node.format.as_ref().map_or("", |format| &format.name);
    let unbounded = REQUEST_BYTES_MAX - 2;
    let longest = || {
        let values = &checks?.enum_values.list;
        let lengths = values.iter().map(|v| v.as_str().map_or(0, |text| text.len() as u64));
        lengths.max()
    };
    match format {
        "byte" => (DeclKind::Bytes, max_length(checks).unwrap_or(unbounded), 2, true),
        "duration" => (DeclKind::Duration, TIME_BYTES_MAX, MIN_DURATION_BYTES, true),
        "date" => (DeclKind::Date, DATE_BYTES, DATE_BYTES, true),
        "date-time" => (DeclKind::DateTime, TIME_BYTES_MAX, MIN_TIME_BYTES, true),
        _ => {
            let by_length = max_length(checks).map(|n| n.saturating_mul(4));
            let max = by_length.or_else(longest).unwrap_or(unbounded);
            (DeclKind::String, max, 2, true)
        }
    }
}

fn object_info(
    node: &Node,
    checks: Option<&Checks>,
    resource_root: bool,
) -> (DeclKind, u64, u64, bool) {
    if let Some(values) = node.additional.schema().filter(|_| node.properties.is_empty()) {
        let values = declare(values, values.embedded);
        let max = checks.and_then(|c| c.max_properties).map(at_least_zero);
        let max = max.unwrap_or((REQUEST_BYTES_MAX - 2) / (values.decl.min_bytes + 6));
        return (DeclKind::Map(values.decl), max, 2, values.visible);
    }
    let mut fields = Vec::with_capacity(node.properties.len() + 3);
    let mut min_bytes = 2;
    for (name, child) in &node.properties {
        let field = declare(child, child.embedded);
        if field.visible && child.default.is_none() && is_required(checks, name) {
            min_bytes += name.len() as u64 + field.decl.min_bytes + 4;
        }
        fields.push(declare_field(name, field));
    }
    if resource_root && !has_type_and_meta(node) {
        fields.retain(|f| !matches!(&*f.name, "kind" | "apiVersion" | "metadata"));
        let meta = vec![
            declare_field("generateName", declare_string()),
            declare_field("name", declare_string()),
        ];
        let meta = DeclKind::Object(Arc::new(object_decl(meta)));
        let meta = Arc::new(Decl { min_bytes: 2, ..Decl::new(meta) });
        fields.push(declare_field("metadata", Declaration { decl: meta, visible: true }));
        fields.extend([
            declare_field("kind", declare_string()),
            declare_field("apiVersion", declare_string()),
        ]);
        fields.sort_by(|a, b| a.name.cmp(&b.name));
    }
    (DeclKind::Object(Arc::new(object_decl(fields))), 0, min_bytes, true)
}

fn object_decl(fields: Vec<Field>) -> ObjectDecl {
    let has_properties = !fields.is_empty();
    // Go generates an arbitrary name so that expressions cannot depend on it.
    ObjectDecl { name: "selfType".into(), fields: fields.into(), has_properties }
}

fn declare_field(name: &str, declaration: Declaration) -> Field {
    let escaped = escape(name).filter(|_| declaration.visible).map(|name| name.into_owned().into());
    Field { name: name.into(), escaped, decl: declaration.decl }
}

fn declare_string() -> Declaration {
    let decl =
        Decl { max_elements: REQUEST_BYTES_MAX - 2, min_bytes: 2, ..Decl::new(DeclKind::String) };
    Declaration { decl: Arc::new(decl), visible: true }
}

fn is_required(checks: Option<&Checks>, name: &str) -> bool {
    checks.is_some_and(|c| c.required.iter().any(|r| **r == *name))
}

/// Returns whether the schema already declares all the fields that a resource root exposes.
fn has_type_and_meta(node: &Node) -> bool {
    let has_type =
        |node: &Node, name: &str, types| node.property(name).is_some_and(|p| p.types == types);
    has_type(node, "kind", Types::STRING)
        && has_type(node, "apiVersion", Types::STRING)
        && has_type(node, "metadata", Types::OBJECT)
        && node.property("metadata").is_some_and(|meta| {
            has_type(meta, "name", Types::STRING) && has_type(meta, "generateName", Types::STRING)
        })
}

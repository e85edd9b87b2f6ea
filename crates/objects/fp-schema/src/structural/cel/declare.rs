//! What expressions see of a schema (`apiserver/pkg/cel/common/schemas.go`).

use std::sync::Arc;

use fp_cel::Decl;
use fp_cel::decl::{Field, Kind, ListKind, ObjectDecl, escape};

use crate::structural::node::{Checks, ListType, Node};
use crate::structural::types::Types;

/// The largest request that Kubernetes' estimates reckon with, in bytes.
pub const REQUEST_BYTES: u64 = 3 * 1024 * 1024;
/// Bytes of a quoted date; of durations and times at most, and of their shortest forms.
const DATE_BYTES: u64 = 12;
const TIME_BYTES: u64 = 32;
const MIN_DURATION_BYTES: u64 = 3;
const MIN_TIME_BYTES: u64 = 21;

/// A declaration, and whether expressions may see it.
pub struct Declared {
    pub decl: Arc<Decl>,
    pub visible: bool,
}

/// Declares a schema. At the root of a resource, type and name are always there, and nothing else
/// of the metadata.
pub fn declare(node: &Node, resource_root: bool) -> Declared {
    let (kind, max_elements, min_bytes, visible) = parts(node, resource_root);
    let decl = Decl { kind, nullable: node.nullable, max_elements, min_bytes };
    Declared { decl: Arc::new(decl), visible }
}

/// Kind, most elements, least bytes, and whether it is visible.
fn parts(node: &Node, resource_root: bool) -> (Kind, u64, u64, bool) {
    let checks = node.checks.as_deref();
    let int_or_string = Types::INTEGER.union(Types::STRING);
    if node.types == int_or_string {
        let max = max_length(checks).map_or(REQUEST_BYTES - 2, |n| n.saturating_mul(4));
        return (Kind::IntOrString, max, 1, true);
    }
    match node.types {
        Types::ARRAY => array(node, checks),
        Types::OBJECT => object(node, checks, resource_root),
        Types::STRING => string(node, checks),
        Types::BOOLEAN => (Kind::Bool, 0, 4, true),
        Types::NUMBER => (Kind::Double, 0, 1, true),
        Types::INTEGER => (Kind::Int, 0, 1, true),
        _ if node.preserve_unknown => (Kind::Unknown, 0, 1, false),
        _ => (Kind::Unreadable(node.types.names().into()), 0, 1, false),
    }
}

fn at_least_zero(n: i64) -> u64 {
    u64::try_from(n).unwrap_or(0)
}

fn max_length(checks: Option<&Checks>) -> Option<u64> {
    checks.and_then(|c| c.max_length).map(at_least_zero)
}

fn array(node: &Node, checks: Option<&Checks>) -> (Kind, u64, u64, bool) {
    let kind = match &node.list {
        ListType::Atomic => ListKind::Atomic,
        ListType::Set => ListKind::Set,
        ListType::Map(keys) => ListKind::Map(keys.to_vec().into()),
    };
    let Some(items) = &node.items else { return (Kind::List(kind, None), 0, 2, false) };
    let items = declare(items, items.embedded);
    let max = checks.and_then(|c| c.max_items).map(at_least_zero);
    let max = max.unwrap_or((REQUEST_BYTES - 2) / (items.decl.min_bytes + 1));
    (Kind::List(kind, Some(items.decl)), max, 2, items.visible)
}

fn string(node: &Node, checks: Option<&Checks>) -> (Kind, u64, u64, bool) {
    let format = node.format.as_ref().map_or("", |format| &format.name);
    let unbounded = REQUEST_BYTES - 2;
    let longest = || {
        let values = &checks?.choices.list;
        let lengths = values.iter().map(|v| v.as_str().map_or(0, |text| text.len() as u64));
        lengths.max()
    };
    match format {
        "byte" => (Kind::Bytes, max_length(checks).unwrap_or(unbounded), 2, true),
        "duration" => (Kind::Duration, TIME_BYTES, MIN_DURATION_BYTES, true),
        "date" => (Kind::Date, DATE_BYTES, DATE_BYTES, true),
        "date-time" => (Kind::DateTime, TIME_BYTES, MIN_TIME_BYTES, true),
        _ => {
            let by_length = max_length(checks).map(|n| n.saturating_mul(4));
            let max = by_length.or_else(longest).unwrap_or(unbounded);
            (Kind::String, max, 2, true)
        }
    }
}

fn object(node: &Node, checks: Option<&Checks>, resource_root: bool) -> (Kind, u64, u64, bool) {
    if let Some(values) = node.additional.schema().filter(|_| node.properties.is_empty()) {
        let values = declare(values, values.embedded);
        let max = checks.and_then(|c| c.max_properties).map(at_least_zero);
        let max = max.unwrap_or((REQUEST_BYTES - 2) / (values.decl.min_bytes + 6));
        return (Kind::Map(values.decl), max, 2, values.visible);
    }
    let mut fields = Vec::with_capacity(node.properties.len() + 3);
    let mut min_bytes = 2;
    for (name, child) in &node.properties {
        let field = declare(child, child.embedded);
        if field.visible && child.default.is_none() && is_required(checks, name) {
            min_bytes += name.len() as u64 + field.decl.min_bytes + 4;
        }
        fields.push(named(name, field));
    }
    if resource_root && !has_type_and_meta(node) {
        fields.retain(|f| !matches!(&*f.name, "kind" | "apiVersion" | "metadata"));
        let meta = vec![named("generateName", text()), named("name", text())];
        let meta = Kind::Object(Arc::new(declared_object(meta)));
        let meta = Arc::new(Decl { min_bytes: 2, ..Decl::new(meta) });
        fields.push(named("metadata", Declared { decl: meta, visible: true }));
        fields.extend([named("kind", text()), named("apiVersion", text())]);
        fields.sort_by(|a, b| a.name.cmp(&b.name));
    }
    (Kind::Object(Arc::new(declared_object(fields))), 0, min_bytes, true)
}

fn declared_object(fields: Vec<Field>) -> ObjectDecl {
    let has_properties = !fields.is_empty();
    // Go makes a name up, so that no expression relies on it.
    ObjectDecl { name: "selfType".into(), fields: fields.into(), has_properties }
}

fn named(name: &str, of: Declared) -> Field {
    let escaped = escape(name).filter(|_| of.visible).map(|name| name.into_owned().into());
    Field { name: name.into(), escaped, decl: of.decl }
}

fn text() -> Declared {
    let decl = Decl { max_elements: REQUEST_BYTES - 2, min_bytes: 2, ..Decl::new(Kind::String) };
    Declared { decl: Arc::new(decl), visible: true }
}

fn is_required(checks: Option<&Checks>, name: &str) -> bool {
    checks.is_some_and(|c| c.required.iter().any(|r| **r == *name))
}

/// Whether the schema itself declares all that expressions see of a resource.
fn has_type_and_meta(node: &Node) -> bool {
    let is = |node: &Node, name: &str, types| node.property(name).is_some_and(|p| p.types == types);
    is(node, "kind", Types::STRING)
        && is(node, "apiVersion", Types::STRING)
        && is(node, "metadata", Types::OBJECT)
        && node.property("metadata").is_some_and(|meta| {
            is(meta, "name", Types::STRING) && is(meta, "generateName", Types::STRING)
        })
}

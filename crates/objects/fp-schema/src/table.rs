//! Converts objects to the `meta.k8s.io/v1` `Table` that `kubectl get` prints
//! (`registry/customresource/tableconvertor/tableconvertor.go`).

use fp_go::{Budget, time};
use fp_object::jsonpath::{self, JsonPath};
use fp_object::meta::Meta;
use fp_object::{Object, Value};
use serde_json::json;

use crate::openapi::docs;
use crate::resource::CellSource;
use crate::{Column, VersionInfo};

/// The current time, used to compute ages.
pub type Now = ::time::OffsetDateTime;

/// How much of the object each row includes (`includeObject`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Include {
    None,
    /// `PartialObjectMetadata`.
    Metadata,
    Object,
}

/// Table output options.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub include: Include,
    /// Whether to include the column definitions. A watch only sends them with its first table.
    pub columns: bool,
    /// `meta.k8s.io/v1` or `meta.k8s.io/v1beta1`.
    pub api_version: &'static str,
}

/// Renders table rows for one version. Column paths are compiled once per response.
pub struct Printer<'a> {
    columns: &'a [Column],
    /// The compiled path for each column. `None` for function columns and invalid paths.
    paths: Vec<Option<CellPath>>,
    /// Whether to prepend the implicit `Name` column of custom resources.
    has_name_column: bool,
}

impl<'a> Printer<'a> {
    pub fn new(version: &'a VersionInfo) -> Self {
        let path = |column: &Column| match &column.cell {
            CellSource::JsonPath(text) => CellPath::compile(text),
            CellSource::Fn(_) => None,
        };
        Self {
            columns: &version.columns,
            paths: version.columns.iter().map(path).collect(),
            has_name_column: version.schema.is_some(),
        }
    }

    /// Returns the table's `columnDefinitions`.
    pub fn definitions(&self) -> Value {
        let name = self
            .has_name_column
            .then(|| definition("Name", "string", "name", docs::metadata("name"), 0));
        let declared = self
            .columns
            .iter()
            .map(|c| definition(&c.name, &c.kind, &c.format, &c.description, c.priority));
        name.into_iter().chain(declared).collect()
    }

    /// Returns the cells of one row.
    pub fn cells(&self, object: &Object, now: Now) -> Value {
        let name = self.has_name_column.then(|| Value::from(object.name()));
        let (mut bytes_left, budget) = (ROW_BYTES_MAX, Budget::with_steps(ROW_STEPS_MAX));
        let declared = self.columns.iter().zip(&self.paths).map(|(column, path)| {
            let mut rendered = match (&column.cell, path) {
                (CellSource::Fn(cell), _) => cell(object),
                (_, Some(path)) => {
                    path.first(object, &budget, |value| cell(&column.kind, value, now))
                }
                (_, None) => Value::Null,
            };
            if let Value::String(text) = &mut rendered {
                if text.len() > bytes_left {
                    text.truncate(text.floor_char_boundary(bytes_left));
                    text.shrink_to_fit();
                }
                bytes_left -= text.len();
            }
            rendered
        });
        name.into_iter().chain(declared).collect()
    }

    /// Returns one row, with its cells and the part of the object that `options` selects.
    pub fn row(&self, object: &Object, options: Options, now: Now) -> Value {
        let included = match options.include {
            Include::None => Value::Null,
            Include::Object => Value::Object(object.clone()),
            Include::Metadata => json!({
                "kind": "PartialObjectMetadata", "apiVersion": options.api_version,
                "metadata": object.get("metadata").cloned().unwrap_or_else(|| json!({})),
            }),
        };
        json!({"cells": self.cells(object, now), "object": included})
    }

    /// Returns a complete table. `metadata` is the list metadata.
    pub fn table<'o>(
        &self,
        objects: impl IntoIterator<Item = &'o Object>,
        metadata: Object,
        options: Options,
        now: Now,
    ) -> Value {
        let rows: Vec<Value> = objects.into_iter().map(|o| self.row(o, options, now)).collect();
        json!({
            "kind": "Table", "apiVersion": options.api_version, "metadata": metadata,
            "columnDefinitions": if options.columns { self.definitions() } else { Value::Null },
            "rows": rows,
        })
    }
}

/// The maximum amount of text in a row. Several columns could show the same large field.
const ROW_BYTES_MAX: usize = 1 << 20;
/// The JSONPath budget for one row, about a millisecond. Cells that exceed it are left empty.
const ROW_STEPS_MAX: u64 = 100_000;

fn definition(name: &str, kind: &str, format: &str, description: &str, priority: i32) -> Value {
    json!({"name": name, "type": kind, "format": format, "description": description, "priority": priority})
}

/// A column's path, split into leading member names and the remaining JSONPath. The fields can be
/// looked up without cloning the object.
struct CellPath {
    fields: Vec<String>,
    rest: Option<JsonPath>,
}

impl CellPath {
    fn compile(text: &str) -> Option<Self> {
        let mut rest = text;
        let mut fields = Vec::new();
        while let Some(after) = rest.strip_prefix('.') {
            let len = after
                .find(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '-')
                .unwrap_or(after.len());
            let plain = len > 0 && matches!(after[len..].chars().next(), None | Some('.' | '['));
            if !plain {
                break;
            }
            fields.push(after[..len].to_owned());
            rest = &after[len..];
        }
        // Leave the column empty unless the whole path is valid.
        JsonPath::compile(text).ok()?;
        let rest = if rest.is_empty() { None } else { Some(JsonPath::compile(rest).ok()?) };
        Some(Self { fields, rest })
    }

    /// Applies `render` to the first matching value. Returns null if there is none.
    fn first(&self, object: &Object, budget: &Budget, render: impl Fn(&Value) -> Value) -> Value {
        let fields: Vec<&str> = self.fields.iter().map(String::as_str).collect();
        let whole;
        let start = if fields.is_empty() {
            whole = Value::Object(object.clone());
            Some(&whole)
        } else {
            object.at(&fields)
        };
        let found = match (start, &self.rest) {
            (Some(value), Some(rest)) => rest.first(value, budget),
            (value, _) => value,
        };
        found.map_or(Value::Null, render)
    }
}

/// Converts a value to a cell of the column's type. Returns null if the types don't match.
fn cell(kind: &str, value: &Value, now: Now) -> Value {
    match kind {
        "string" => jsonpath::print(value).into(),
        "integer" => match value.as_i64() {
            Some(n) => n.into(),
            None => value.as_f64().map_or(Value::Null, |f| (f as i64).into()),
        },
        "number" if value.is_number() => value.clone(),
        "boolean" if value.is_boolean() => value.clone(),
        "date" => value.as_str().map_or(Value::Null, |text| age(text, now).into()),
        _ => Value::Null,
    }
}

/// Formats the age of a timestamp, such as `5d`. Returns `<unknown>` if it is empty and `<invalid>`
/// if it is malformed.
pub fn age(text: &str, now: Now) -> String {
    if text.is_empty() || text == "null" {
        return "<unknown>".into();
    }
    time::parse(text).map_or_else(|| "<invalid>".into(), |at| time::human_duration(now - at))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::{Origin, from_crd};
    use fp_base::Segment;

    const OPTIONS: Options =
        Options { include: Include::Metadata, columns: true, api_version: "meta.k8s.io/v1" };

    fn object(value: Value) -> Object {
        value.as_object().expect("an object").clone()
    }

    fn table(columns: Value, objects: Value, options: Options) -> Value {
        let crd = object(json!({"spec": {
            "group": "a.dev", "scope": "Cluster", "names": {"plural": "as", "kind": "A"},
            "versions": [{"name": "v1", "served": true, "storage": true, "additionalPrinterColumns": columns}],
        }}));
        let info = from_crd(&crd, Segment::CustomResources, Origin::System { name: "x".into() });
        let info = info.expect("a valid CRD");
        let objects: Vec<Object> =
            objects.as_array().expect("a list").iter().cloned().map(object).collect();
        let now = time::parse("2024-01-03T00:00:00Z").expect("a time");
        Printer::new(&info.versions[0]).table(
            &objects,
            object(json!({"resourceVersion": "7"})),
            options,
            now,
        )
    }

    #[test]
    fn cells_by_type() {
        let column = |name: &str, kind: &str, path: &str| json!({"name": name, "type": kind, "jsonPath": path});
        let columns = json!([
            column("S", "string", ".spec.s"),
            column("I", "integer", ".spec.i"),
            column("N", "number", ".spec.n"),
            column("B", "boolean", ".spec.b"),
            column("D", "date", ".metadata.creationTimestamp"),
            column("Ready", "string", ".status.conditions[?(@.type==\"Ready\")].status"),
            column("Bad", "string", ".spec["),
        ]);
        let ready = json!([{"type": "Other", "status": "x"}, {"type": "Ready", "status": "True"}]);
        let objects = json!([
            {"metadata": {"name": "a", "creationTimestamp": "2024-01-01T00:00:00Z"}, "spec": {"s": "x", "i": 3, "n": 1.5, "b": true}, "status": {"conditions": ready}},
            {"metadata": {"name": "b", "creationTimestamp": "x"}, "spec": {"s": {"a": 1}, "i": 2.5, "n": "x", "b": "x"}},
            {"metadata": {"name": "c"}, "spec": {"s": null, "i": "1"}},
        ]);
        let table = table(columns, objects, OPTIONS);
        let rows: Vec<String> = table["rows"]
            .as_array()
            .expect("rows")
            .iter()
            .map(|r| r["cells"].to_string())
            .collect();
        expect![[r#"
            ["a","x",3,1.5,true,"2d","True",null]
            ["b","{\"a\":1}",2,null,null,"<invalid>",null,null]
            ["c","<no value>",null,null,null,null,null,null]"#]]
        .assert_eq(&rows.join("\n"));
    }

    #[test]
    fn renders_full_table() {
        let objects = json!([{"kind": "A", "metadata": {"name": "a"}}]);
        let mut whole = table(json!([]), objects.clone(), OPTIONS);
        for (column, field) in ["name", "creationTimestamp"].into_iter().enumerate() {
            let description = whole["columnDefinitions"][column]["description"].take();
            assert_eq!(description, docs::metadata(field));
        }
        expect![[r#"{"apiVersion":"meta.k8s.io/v1","columnDefinitions":[{"description":null,"format":"name","name":"Name","priority":0,"type":"string"},{"description":null,"format":"","name":"Age","priority":0,"type":"date"}],"kind":"Table","metadata":{"resourceVersion":"7"},"rows":[{"cells":["a",null],"object":{"apiVersion":"meta.k8s.io/v1","kind":"PartialObjectMetadata","metadata":{"name":"a"}}}]}"#]].assert_eq(&whole.to_string());
        let bare = Options { include: Include::None, columns: false, ..OPTIONS };
        expect![[r#"{"apiVersion":"meta.k8s.io/v1","columnDefinitions":null,"kind":"Table","metadata":{"resourceVersion":"7"},"rows":[{"cells":["a",null],"object":null}]}"#]]
            .assert_eq(&table(json!([]), objects, bare).to_string());
    }
}

//! JSON patch (RFC 6902), including the quirks of `evanphx/json-patch` v4 that clients may rely on:
//!
//! - `replace` adds a missing member.
//! - `copy` and `test` treat a missing member as null.
//! - Indices may be negative.
//! - A missing `value` is null.
//! - Text before the first slash of a path is ignored.

use fp_go::Budget;

use super::{COPIED_BYTES_MAX, Error, OPERATIONS_MAX, PatchedObject};
use crate::{Object, Value, json};

/// Applies a JSON patch atomically.
pub fn json_patch(object: Object, body: &[u8]) -> Result<PatchedObject, Error> {
    let malformed = |e: String| Error::Malformed(format!("error decoding patch: {e}"));
    let (patch, duplicates) = json::decode_value(body).map_err(|e| malformed(e.to_string()))?;
    let operations = match patch {
        Value::Array(operations) => operations,
        Value::Null => Vec::new(),
        other => {
            let got = json::type_name(&other);
            return Err(malformed(format!(
                "json: cannot unmarshal {got} into Go value of type []handlers.jsonPatchOp"
            )));
        }
    };
    if operations.len() > OPERATIONS_MAX {
        return Err(Error::TooManyOperations(operations.len()));
    }
    let mut strict_errors: Vec<String> =
        duplicates.into_iter().map(|e| format!("json patch {e}")).collect();
    let mut doc = Value::Object(object);
    let mut copied_bytes = 0;
    let budget = Budget::default();
    for (at, operation) in operations.into_iter().enumerate() {
        let operation = Operation::parse(operation, at, &mut strict_errors).map_err(malformed)?;
        let applied = operation.apply(&mut doc, &mut copied_bytes, &budget);
        if budget.is_exhausted() {
            let reason = "the patch is too expensive to apply: split it into smaller patches";
            return Err(Error::Malformed(reason.into()));
        }
        applied.map_err(Error::Rejected)?;
    }
    match doc {
        Value::Object(object) => Ok(PatchedObject { object, strict_errors }),
        other => Err(Error::NotObject {
            patched: json::to_go_string(&other),
            detail: format!(
                "json: cannot unmarshal {} into Go value of type map[string]interface {{}}",
                json::type_name(&other)
            ),
        }),
    }
}

struct Operation {
    /// Defaults to `unknown`.
    op: String,
    path: Option<String>,
    from: Option<String>,
    /// Defaults to null.
    value: Value,
}

impl Operation {
    fn parse(operation: Value, at: usize, strict_errors: &mut Vec<String>) -> Result<Self, String> {
        let mut fields = match operation {
            Value::Object(fields) => fields,
            Value::Null => Object::new(),
            other => {
                let got = json::type_name(&other);
                return Err(format!(
                    "json: cannot unmarshal {got} into Go value of type handlers.jsonPatchOp"
                ));
            }
        };
        let mut text = |key: &str| match fields.remove(key) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(other) => {
                let got = json::type_name(&other);
                Err(format!(
                    "json: cannot unmarshal {got} into Go struct field jsonPatchOp.{key} of type string"
                ))
            }
        };
        let (op, path, from) = (text("op")?, text("path")?, text("from")?);
        let value = fields.remove("value").unwrap_or(Value::Null);
        strict_errors.extend(
            fields.keys().map(|k| {
                format!("json patch unknown field {}", fp_go::quote(&format!("[{at}].{k}")))
            }),
        );
        Ok(Self { op: op.unwrap_or_else(|| "unknown".into()), path, from, value })
    }

    fn apply(
        mut self,
        doc: &mut Value,
        copied_bytes: &mut usize,
        budget: &Budget,
    ) -> Result<(), String> {
        let value = std::mem::take(&mut self.value);
        let op = self.op.as_str();
        match op {
            "add" => {
                check_depth(self.path()?, &value)?;
                add_at(op, doc, self.path()?, value, budget)
            }
            "remove" => remove_at(op, doc, self.path()?, budget).map(drop),
            "replace" => self.replace(doc, value),
            "move" => {
                let value = remove_at(op, doc, self.from()?, budget)?;
                // Every move traverses the value to check its depth.
                charge(budget, json::encoded_len(&value))?;
                check_depth(self.path()?, &value)?;
                add_at(op, doc, self.path()?, value, budget)
            }
            "copy" => {
                let value = get_at(op, doc, self.from()?)?;
                check_depth(self.path()?, value)?;
                *copied_bytes += json::encoded_len(value);
                if *copied_bytes > COPIED_BYTES_MAX {
                    return Err(format!(
                        "Unable to complete the copy, the accumulated size increase of copy is {copied_bytes}, exceeding the limit {COPIED_BYTES_MAX}"
                    ));
                }
                let value = value.clone();
                add_at(op, doc, self.path()?, value, budget)
            }
            "test" => {
                let path = self.path()?;
                let is_equal = match path {
                    "" => *doc == value,
                    _ => *get_at(op, doc, path)? == value,
                };
                if is_equal {
                    Ok(())
                } else {
                    Err(format!("testing value {path} failed: test failed"))
                }
            }
            _ => Err(format!("Unexpected kind: {op}")),
        }
    }

    fn replace(&self, doc: &mut Value, value: Value) -> Result<(), String> {
        let path = self.path()?;
        check_depth(path, &value)?;
        if path.is_empty() {
            if !(value.is_object() || value.is_array()) {
                return Err("replace operation value must be object or array".into());
            }
            *doc = value;
            return Ok(());
        }
        let (parent, key) = parent_at(&self.op, doc, path)?;
        match parent {
            Value::Object(map) => drop(map.insert(key, value)),
            _ => *item(parent, &key).map_err(|e| path_error(&self.op, path, &e))? = value,
        }
        Ok(())
    }

    fn path(&self) -> Result<&str, String> {
        let missing = || format!("{} operation failed to decode path: missing value", self.op);
        self.path.as_deref().ok_or_else(missing)
    }

    fn from(&self) -> Result<&str, String> {
        let missing = || format!("{} operation failed to decode from: missing value", self.op);
        self.from.as_deref().ok_or_else(missing)
    }
}

/// Checks that inserting `value` at `path` keeps the document within [`json::DEPTH_MAX`].
fn check_depth(path: &str, value: &Value) -> Result<(), String> {
    let levels = path.bytes().filter(|b| *b == b'/').count() + json::depth(value);
    if levels <= json::DEPTH_MAX { Ok(()) } else { Err(json::Error::TooDeep.to_string()) }
}

/// Charges the budget for shifting list items or traversing a value.
fn charge(budget: &Budget, n_steps: usize) -> Result<(), String> {
    budget.charge(n_steps as u64).map_err(|error| error.to_string())
}

fn path_error(op: &str, path: &str, error: &str) -> String {
    format!("error in {op} for path: '{path}': {error}")
}

fn parent_at<'a>(
    op: &str,
    doc: &'a mut Value,
    path: &str,
) -> Result<(&'a mut Value, String), String> {
    find_parent(doc, path).ok_or_else(|| {
        format!("{op} operation does not apply: doc is missing path: {path}: missing value")
    })
}

fn add_at(
    op: &str,
    doc: &mut Value,
    path: &str,
    value: Value,
    budget: &Budget,
) -> Result<(), String> {
    let (parent, key) = parent_at(op, doc, path)?;
    add(parent, &key, value, budget).map_err(|e| path_error(op, path, &e))
}

fn remove_at(op: &str, doc: &mut Value, path: &str, budget: &Budget) -> Result<Value, String> {
    let (parent, key) = parent_at(op, doc, path)?;
    remove(parent, &key, budget).map_err(|e| path_error(op, path, &e))
}

/// Returns the value at `path`, treating a missing member as null.
fn get_at<'a>(op: &str, doc: &'a mut Value, path: &str) -> Result<&'a Value, String> {
    match parent_at(op, doc, path)? {
        (Value::Object(map), key) => Ok(map.get(&key).unwrap_or(&Value::Null)),
        (parent, key) => item(parent, &key).map(|v| &*v).map_err(|e| path_error(op, path, &e)),
    }
}

/// Returns the parent container of `path` and the final key, or `None` if the parent does not
/// exist.
fn find_parent<'a>(doc: &'a mut Value, path: &str) -> Option<(&'a mut Value, String)> {
    let (_, steps) = path.split_once('/')?;
    let (parent_path, last) = steps
        .rsplit_once('/')
        .map_or((None, steps), |(parent_path, last)| (Some(parent_path), last));
    let mut current = doc;
    for step in parent_path.into_iter().flat_map(|w| w.split('/')) {
        current = child(current, &unescape(step))?;
    }
    (current.is_object() || current.is_array()).then(|| (current, unescape(last)))
}

fn child<'a>(parent: &'a mut Value, key: &str) -> Option<&'a mut Value> {
    match parent {
        Value::Object(map) => map.get_mut(key),
        _ => item(parent, key).ok(),
    }
}

fn add(parent: &mut Value, key: &str, value: Value, budget: &Budget) -> Result<(), String> {
    match parent {
        Value::Object(map) => {
            map.insert(key.into(), value);
        }
        Value::Array(items) if key == "-" => items.push(value),
        Value::Array(items) => {
            let index = parse_index(key)
                .map_err(|e| format!("value was not a proper array index: '{key}': {e}"))?;
            // For `add`, an index of -1 appends.
            let at = resolve_index(index, items.len() + 1)?;
            charge(budget, items.len() - at)?;
            items.insert(at, value);
        }
        _ => return Err("invalid state detected".into()),
    }
    Ok(())
}

fn remove(parent: &mut Value, key: &str, budget: &Budget) -> Result<Value, String> {
    match parent {
        Value::Object(map) => map
            .remove(key)
            .ok_or_else(|| format!("Unable to remove nonexistent key: {key}: missing value")),
        Value::Array(items) => {
            let index = resolve_index(parse_index(key)?, items.len())?;
            charge(budget, items.len() - index)?;
            Ok(items.remove(index))
        }
        _ => Err("invalid state detected".into()),
    }
}

/// Returns the list item whose index is `key`.
fn item<'a>(list: &'a mut Value, key: &str) -> Result<&'a mut Value, String> {
    let items = list.as_array_mut().ok_or("invalid state detected")?;
    let index = resolve_index(parse_index(key)?, items.len())?;
    Ok(&mut items[index])
}

fn parse_index(key: &str) -> Result<i64, String> {
    key.parse().map_err(|_| format!("strconv.Atoi: parsing {}: invalid syntax", fp_go::quote(key)))
}

fn resolve_index(index: i64, len: usize) -> Result<usize, String> {
    let positive = if index < 0 { index.saturating_add(len as i64) } else { index };
    let at = usize::try_from(positive).ok().filter(|at| *at < len);
    at.ok_or_else(|| format!("Unable to access invalid index: {index}: invalid index referenced"))
}

fn unescape(step: &str) -> String {
    // Unescape in a single pass, so that `~01` becomes `~1` rather than `/`.
    let mut out = String::with_capacity(step.len());
    let mut rest = step;
    while let Some(at) = rest.find('~') {
        out.push_str(&rest[..at]);
        let (c, len) = match rest.as_bytes().get(at + 1) {
            Some(b'0') => ('~', 2),
            Some(b'1') => ('/', 2),
            _ => ('~', 1),
        };
        out.push(c);
        rest = &rest[at + len..];
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patch_to_string(object: &str, patch: &str) -> String {
        let object = json::decode(object.as_bytes()).expect("an object").object;
        match json_patch(object, patch.as_bytes()) {
            Ok(p) => [vec![json::to_string(&p.object)], p.strict_errors].concat().join(" "),
            Err(Error::Rejected(e)) => format!("rejected: {e}"),
            Err(e) => e.to_string(),
        }
    }

    #[test]
    fn applies_operations() {
        let doc = r#"{"a":[1,2],"b":{"c":"d","n":null},"x/y":{"~":0}}"#;
        for (patch, want) in [
            (r#"[]"#, doc),
            ("null", doc),
            (
                r#"[{"op":"add","path":"/a/1","value":9}]"#,
                r#"{"a":[1,9,2],"b":{"c":"d","n":null},"x/y":{"~":0}}"#,
            ),
            (
                r#"[{"op":"add","path":"/a/-","value":9}]"#,
                r#"{"a":[1,2,9],"b":{"c":"d","n":null},"x/y":{"~":0}}"#,
            ),
            (
                r#"[{"op":"add","path":"/a/-1","value":9}]"#,
                r#"{"a":[1,2,9],"b":{"c":"d","n":null},"x/y":{"~":0}}"#,
            ),
            (
                r#"[{"op":"add","path":"/b/e"}]"#,
                r#"{"a":[1,2],"b":{"c":"d","e":null,"n":null},"x/y":{"~":0}}"#,
            ),
            (
                r#"[{"op":"remove","path":"/a/-1"},{"op":"remove","path":"/x~1y/~0"}]"#,
                r#"{"a":[1],"b":{"c":"d","n":null},"x/y":{}}"#,
            ),
            (
                r#"[{"op":"replace","path":"/b/new","value":{}}]"#,
                r#"{"a":[1,2],"b":{"c":"d","n":null,"new":{}},"x/y":{"~":0}}"#,
            ),
            (
                r#"[{"op":"replace","path":"/a/0","value":"z"}]"#,
                r#"{"a":["z",2],"b":{"c":"d","n":null},"x/y":{"~":0}}"#,
            ),
            (r#"[{"op":"replace","path":"","value":{"q":1}}]"#, r#"{"q":1}"#),
            (
                r#"[{"op":"move","from":"/b/c","path":"/a/0"}]"#,
                r#"{"a":["d",1,2],"b":{"n":null},"x/y":{"~":0}}"#,
            ),
            (
                r#"[{"op":"copy","from":"/b/none","path":"/z"}]"#,
                r#"{"a":[1,2],"b":{"c":"d","n":null},"x/y":{"~":0},"z":null}"#,
            ),
            (
                r#"[{"op":"test","path":"/b","value":{"n":null,"c":"d"}},{"op":"test","path":"/b/none","value":null}]"#,
                doc,
            ),
            (r#"[{"op":"test","path":"/b/n"}]"#, doc),
            (r#"[{"op":"remove","path":"ignored/b"}]"#, r#"{"a":[1,2],"x/y":{"~":0}}"#),
        ] {
            assert_eq!(patch_to_string(doc, patch), want, "{patch}");
        }
    }

    #[test]
    fn rejects_invalid_patches() {
        let doc = r#"{"a":[1,2],"b":{"c":"d","n":null}}"#;
        for (patch, want) in [
            (
                r#"[{"op":"test","path":"/b/c","value":"x"}]"#,
                "rejected: testing value /b/c failed: test failed",
            ),
            (
                r#"[{"op":"test","path":"/a/0","value":1.0}]"#,
                "rejected: testing value /a/0 failed: test failed",
            ),
            (
                r#"[{"op":"add","path":"","value":1}]"#,
                "rejected: add operation does not apply: doc is missing path: : missing value",
            ),
            (
                r#"[{"op":"add","path":"/b/n/x","value":1}]"#,
                "rejected: add operation does not apply: doc is missing path: /b/n/x: missing value",
            ),
            (
                r#"[{"op":"add","path":"/a/3","value":1},{}]"#,
                "rejected: error in add for path: '/a/3': Unable to access invalid index: 3: invalid index referenced",
            ),
            (
                r#"[{"op":"add","path":"/a/x","value":1}]"#,
                "rejected: error in add for path: '/a/x': value was not a proper array index: 'x': strconv.Atoi: parsing \"x\": invalid syntax",
            ),
            (
                r#"[{"op":"remove","path":"/b/x"}]"#,
                "rejected: error in remove for path: '/b/x': Unable to remove nonexistent key: x: missing value",
            ),
            (
                r#"[{"op":"remove","path":"/a/2"}]"#,
                "rejected: error in remove for path: '/a/2': Unable to access invalid index: 2: invalid index referenced",
            ),
            (
                r#"[{"op":"move","from":"/b/x","path":"/y"}]"#,
                "rejected: error in move for path: '/b/x': Unable to remove nonexistent key: x: missing value",
            ),
            (
                r#"[{"op":"replace","path":"","value":1}]"#,
                "rejected: replace operation value must be object or array",
            ),
            (r#"[{"op":"add"}]"#, "rejected: add operation failed to decode path: missing value"),
            (r#"[{"op":"frob","path":"/a"}]"#, "rejected: Unexpected kind: frob"),
            ("[{}]", "rejected: Unexpected kind: unknown"),
            (
                r#"[{"op":"replace","path":"","value":[1]}]"#,
                "json: cannot unmarshal array into Go value of type map[string]interface {}",
            ),
            (
                "{}",
                "error decoding patch: json: cannot unmarshal object into Go value of type []handlers.jsonPatchOp",
            ),
            (
                "[1]",
                "error decoding patch: json: cannot unmarshal number into Go value of type handlers.jsonPatchOp",
            ),
            (
                r#"[{"op":1}]"#,
                "error decoding patch: json: cannot unmarshal number into Go struct field jsonPatchOp.op of type string",
            ),
            ("[", "error decoding patch: unexpected end of JSON input"),
        ] {
            assert_eq!(patch_to_string(doc, patch), want, "{patch}");
        }
        let strict_errors = r#"[{"op":"test","op":"remove","path":"/a","foo":1}]"#;
        assert_eq!(
            patch_to_string(doc, strict_errors),
            r#"{"b":{"c":"d","n":null}} json patch duplicate field "[0].op" json patch unknown field "[0].foo""#
        );
    }

    #[test]
    fn enforces_limits() {
        let many =
            format!("[{}]", vec![r#"{"op":"test","path":"/x"}"#; OPERATIONS_MAX + 1].join(","));
        assert_eq!(
            patch_to_string("{}", &many),
            "The allowed maximum operations in a JSON patch is 10000, got 10001"
        );
        let doubling: Vec<&str> = vec![r#"{"op":"copy","from":"/a","path":"/a/-"}"#; 40];
        let got = patch_to_string(r#"{"a":["xxxxxxxx"]}"#, &format!("[{}]", doubling.join(",")));
        assert!(got.starts_with("rejected: Unable to complete the copy"), "{got:.200}");
        let list = format!(r#"{{"a":[{}1]}}"#, "1,".repeat(200_000));
        let rotations = vec![r#"{"op":"move","from":"/a/0","path":"/a/-"}"#; 5_000];
        assert_eq!(
            patch_to_string(&list, &format!("[{}]", rotations.join(","))),
            "the patch is too expensive to apply: split it into smaller patches"
        );
    }
}

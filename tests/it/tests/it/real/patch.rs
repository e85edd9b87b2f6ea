//! The subset of JSON Patch (RFC 6902) that the recording uses: add, remove and replace.

use serde_json::Value;

/// Returns a copy of `object` with `patch` applied.
pub fn apply(object: &Value, patch: &Value) -> Value {
    let mut object = object.clone();
    for operation in patch.as_array().expect("a list of operations") {
        apply_operation(&mut object, operation);
    }
    object
}

fn apply_operation(object: &mut Value, operation: &Value) {
    let value = operation["value"].clone();
    let path = operation["path"].as_str().expect("a path");
    let Some((parent, last)) = path.rsplit_once('/') else {
        *object = value;
        return;
    };
    let key = last.replace("~1", "/").replace("~0", "~");
    let parent = object.pointer_mut(parent).unwrap_or_else(|| panic!("{parent} does not exist"));
    let op = operation["op"].as_str().expect("an operation");
    match (parent, op) {
        (Value::Object(map), "remove") => {
            map.remove(&key).unwrap_or_else(|| panic!("{path} does not exist"));
        }
        (Value::Object(map), "add" | "replace") => {
            map.insert(key, value);
        }
        (Value::Array(list), "add") if key == "-" => list.push(value),
        (Value::Array(list), op) => {
            let index: usize = key.parse().expect("an index");
            match op {
                "remove" => drop(list.remove(index)),
                "add" => list.insert(index, value),
                _ => list[index] = value,
            }
        }
        (other, op) => panic!("cannot {op} {key} in {other}"),
    }
}

//! The variables that generated expressions use. The generator and the oracle test share them.

use fp_object::Value;
use serde_json::json;

/// Returns the types and values of the variables.
pub fn standard_variables() -> (Value, Value) {
    let types = json!({
        "b": "bool", "i": "int", "j": "int", "d": "double", "s": "string", "t": "string",
        "l": "list(int)", "n": "list(string)", "m": "map(string, int)", "x": "dyn",
    });
    let values = json!({
        "b": true, "i": 5, "j": -3, "d": 2.5, "s": "abc", "t": "h\u{e9}ll\u{f6}",
        "l": [3, 1, 2], "n": ["b", "a"], "m": {"a": 1, "b": 2},
        "x": {"a": {"b": 7}, "l": [1, 2], "n": null, "s": "str"},
    });
    (types, values)
}

//! Encodes block-style YAML with sorted keys. Quotes any string that a YAML parser could mistake
//! for another type.

use super::resolve;
use crate::{Value, json};

/// The maximum size of block output relative to JSON. Indentation can inflate deeply nested values,
/// so larger documents are written as JSON, which is also valid YAML.
const BLOCK_FACTOR_MAX: usize = 4;
const BLOCK_SLACK_BYTES: usize = 1 << 20;
/// The maximum length of an implicit key. Like Go, we prefix longer keys with `?`, because YAML
/// parsers may reject implicit keys over 1,024 characters.
const SIMPLE_KEY_BYTES_MAX: usize = 128;

/// Encodes a value as a YAML document with a trailing newline.
pub fn to_string(value: &Value) -> String {
    let is_block = match value {
        Value::Object(map) => !map.is_empty(),
        Value::Array(items) => !items.is_empty(),
        _ => false,
    };
    if is_block {
        let max = json::encoded_len(value) * BLOCK_FACTOR_MAX + BLOCK_SLACK_BYTES;
        let mut writer = YamlWriter { out: String::new(), max };
        writer.block(value, 0);
        if !writer.is_full() {
            return writer.out;
        }
    }
    let mut out = format_flow(value);
    out.push('\n');
    out
}

struct YamlWriter {
    out: String,
    /// The output length beyond which writing stops.
    max: usize,
}

impl YamlWriter {
    fn is_full(&self) -> bool {
        self.out.len() > self.max
    }

    fn pad(&mut self, indent: usize) {
        self.out.extend(std::iter::repeat_n(' ', indent));
    }

    /// Writes a non-empty map or list in block style. The caller indents the first line.
    fn block(&mut self, value: &Value, indent: usize) {
        match value {
            Value::Object(map) => {
                for (index, (key, value)) in map.iter().enumerate() {
                    if self.is_full() {
                        return;
                    }
                    self.pad(if index == 0 { 0 } else { indent });
                    if key.len() > SIMPLE_KEY_BYTES_MAX {
                        self.out.push_str("? ");
                        self.out.push_str(&format_string(key));
                        self.out.push('\n');
                        self.pad(indent);
                    } else {
                        self.out.push_str(&format_string(key));
                    }
                    self.out.push(':');
                    self.member(value, indent);
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    if self.is_full() {
                        return;
                    }
                    self.pad(if index == 0 { 0 } else { indent });
                    self.out.push('-');
                    self.item(item, indent + 2);
                }
            }
            _ => {}
        }
    }

    /// Writes a member's value after its colon.
    fn member(&mut self, value: &Value, indent: usize) {
        // Like kubectl, don't indent a list relative to its key.
        let inner = match value {
            Value::Object(inner) if !inner.is_empty() => indent + 2,
            Value::Array(inner) if !inner.is_empty() => indent,
            _ => return self.scalar(value, indent + 2),
        };
        self.out.push('\n');
        self.pad(inner);
        self.block(value, inner);
    }

    /// Writes a list item after its dash.
    fn item(&mut self, item: &Value, indent: usize) {
        let is_block = match item {
            Value::Object(inner) => !inner.is_empty(),
            Value::Array(inner) => !inner.is_empty(),
            _ => false,
        };
        if !is_block {
            return self.scalar(item, indent);
        }
        self.out.push(' ');
        self.block(item, indent);
    }

    /// Writes a scalar or empty container after its `:` or `-`, followed by a newline.
    fn scalar(&mut self, value: &Value, indent: usize) {
        match value {
            Value::String(text) if fits_literal_block(text) => {
                let chomping = if text.ends_with("\n\n") {
                    "+"
                } else if text.ends_with('\n') {
                    ""
                } else {
                    "-"
                };
                self.out.push_str(&format!(" |{chomping}\n"));
                for line in text.strip_suffix('\n').unwrap_or(text).split('\n') {
                    if self.is_full() {
                        return;
                    }
                    if !line.is_empty() {
                        self.pad(indent);
                        self.out.push_str(line);
                    }
                    self.out.push('\n');
                }
            }
            _ => {
                self.out.push(' ');
                self.out.push_str(&format_flow(value));
                self.out.push('\n');
            }
        }
    }
}

/// Returns whether `text` is a multi-line string that a literal block can represent exactly.
fn fits_literal_block(text: &str) -> bool {
    let is_safe =
        |c: char| c == '\n' || c == '\t' || (' '..='~').contains(&c) || fp_go::is_print(c);
    text.contains('\n')
        && !text.starts_with([' ', '\t', '\n'])
        && !text.trim_matches('\n').is_empty()
        && text.chars().all(is_safe)
        && text.lines().all(|line| line.is_empty() || !line.trim().is_empty())
}

fn format_flow(value: &Value) -> String {
    match value {
        Value::String(string) => format_string(string),
        other => escape_forbidden(json::to_string(other)),
    }
}

/// Escapes the characters that YAML forbids. In JSON, they can only occur inside strings.
fn escape_forbidden(json: String) -> String {
    let is_forbidden = |c: char| matches!(c, '\u{7f}'..='\u{9f}' | '\u{fffe}' | '\u{ffff}');
    if !json.contains(is_forbidden) {
        return json;
    }
    let mut out = String::with_capacity(json.len() + json.len() / 2);
    for c in json.chars() {
        if is_forbidden(c) {
            out.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            out.push(c);
        }
    }
    out
}

/// Formats a string as a plain scalar if that is safe. Otherwise uses JSON quoting, which is valid
/// YAML.
fn format_string(text: &str) -> String {
    let is_word = |b: u8| b.is_ascii_alphanumeric() || b"_-./:+=@".contains(&b);
    let starts_ok =
        text.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'/');
    let inner_ok =
        text.bytes().all(|b| is_word(b) || b == b' ' || b == b',' || b == b'(' || b == b')')
            && !text.ends_with([' ', ':'])
            && !text.contains(": ");
    // Other parsers may read a string with a leading digit as a date, a time, or a base-60 or octal
    // number.
    let looks_like_number = text.bytes().next().is_some_and(|b| b.is_ascii_digit())
        && (text.contains(':')
            || !text.bytes().any(|b| b.is_ascii_alphabetic() && !b"eExXoObB".contains(&b)));
    if starts_ok && inner_ok && !looks_like_number && !resolve::is_ambiguous(text) {
        text.to_owned()
    } else {
        escape_forbidden(json::to_string(&text))
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::yaml;

    /// In block style, these values would need 200 MiB of indentation.
    #[test]
    fn deep_values_fall_back_to_json() {
        let many = json!(vec![0; 100_000]);
        let deep = (0..1000).fold(many, |value, _| json!([value]));
        let lines = json!("line\n".repeat(100_000));
        let text = (0..1000).fold(lines, |value, _| json!([value]));
        for value in [deep, text] {
            let written = to_string(&value);
            assert_eq!(written, format!("{}\n", json::to_string(&value)));
            assert_eq!(yaml::decode_value(written.as_bytes()).expect("JSON is YAML").0, value);
        }
    }

    #[test]
    fn writes_blocks() {
        let value = json!({
            "kind": "ConfigMap", "data": {"yes": "no", "1": "0777", "script": "a\n  b\n\nc\n", "end": "a\nb", "q": "a: b", "url": "https://h:1/x", "time": "2026-01-02T03:04:05Z", "date": "2026-01-02", "v": "v1.2"},
            "list": [{"a": 1, "b": [true, null]}, [], {}, [[1], "x y"], "- x"], "empty": "", "num": 1.5,
        });
        expect![[r#"
            data:
              "1": "0777"
              date: "2026-01-02"
              end: |-
                a
                b
              q: "a: b"
              script: |
                a
                  b

                c
              time: "2026-01-02T03:04:05Z"
              url: https://h:1/x
              v: v1.2
              "yes": "no"
            empty: ""
            kind: ConfigMap
            list:
            - a: 1
              b:
              - true
              - null
            - []
            - {}
            - - - 1
              - x y
            - "- x"
            num: 1.5
        "#]]
        .assert_eq(&to_string(&value));
    }

    #[test]
    fn control_characters_are_escaped() {
        let value = json!({"a\u{7f}": ["\u{80}\n", {"b": "\u{85}\u{9f}\u{fffe}\u{ffff}\u{fffd}"}]});
        let text = to_string(&value);
        expect![[r#"
            "a\u007f":
            - "\u0080\n"
            - b: "\u0085\u009f\ufffe\uffff\u{fffd}"
        "#]]
        .assert_eq(&text.replace('\u{fffd}', "\\u{fffd}"));
        assert_eq!(yaml::decode_value(text.as_bytes()).map(|(v, _)| v), Ok(value), "{text}");
    }

    #[test]
    fn long_keys_round_trip() {
        for (n_bytes, mark) in [(128, ""), (129, "? "), (3_000, "? ")] {
            let key = "k".repeat(n_bytes);
            for inner in
                [json!(1), json!([1, {"a": [2]}]), json!({"b": {&key: [3]}}), json!("a\nb")]
            {
                let value = json!({"a": [{&key: inner, "z": 1}]});
                let text = to_string(&value);
                assert!(text.starts_with(&format!("a:\n- {mark}{key}")), "{text}");
                assert_eq!(
                    yaml::decode_value(text.as_bytes()).map(|(v, _)| v),
                    Ok(value),
                    "{text}"
                );
            }
        }
    }

    proptest! {
        #[test]
        fn round_trips(value in value()) {
            let text = to_string(&value);
            prop_assert_eq!(yaml::decode_value(text.as_bytes()).map(|(v, _)| v), Ok(value), "{}", text);
        }
    }

    fn value() -> impl Strategy<Value = Value> {
        let text = prop_oneof![
            "[ -~\n\té]{0,6}",
            "(yes|no|on|y|null|~|0x1|1_0|1e3|-1|\\.5|2001-01-01|<<|a: b|# x|a #b|---|\\?|\\*a|&a|!t|%|@|`|\\||>|a\n\n|\n|a\n b\n|\u{85}|\u{feff})",
        ];
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            Just(json!(1.5)),
            text.clone().prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 20, 4, move |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::btree_map(text.clone(), inner, 0..4)
                    .prop_map(|m| Value::Object(m.into_iter().collect())),
            ]
        })
    }
}

//! Decodes YAML bodies to JSON like Kubernetes (`sigs.k8s.io/yaml`), resolving YAML 1.1 scalars
//! with the rules of go-yaml v2.
//!
//! Values are built from parser events on an explicit stack. Aliases are charged against a limit
//! before they are expanded, so alias bombs are rejected cheaply. A second document is an error,
//! whereas Kubernetes silently ignores it.

mod encode;
mod error;
mod resolve;

use std::collections::HashMap;

use granit_parser::{Event, Options, Parser, ScalarStyle, Span, Tag};

pub use self::encode::to_string;
pub use self::error::Error;
use crate::json::{self, ArrayBuilder, DecodedObject};
use crate::{Object, Value};

/// The maximum number of nodes that anchors and aliases may copy in one body.
const COPIED_NODES_MAX: usize = 20_000;
/// The maximum number of text bytes that anchors and aliases may copy in one body.
const COPIED_BYTES_MAX: usize = 3 * 1024 * 1024;

/// Decodes a body that must be a map. Duplicate keys are reported with their line numbers, and the
/// last value wins.
pub fn decode(body: &[u8]) -> Result<DecodedObject, Error> {
    let (value, strict_errors) = decode_value(body)?;
    match value {
        Value::Object(object) => Ok(DecodedObject { object, strict_errors }),
        other => Err(json::Error::NotObject(json::type_name(&other)).into()),
    }
}

/// Decodes any YAML value. An empty body decodes to null.
pub fn decode_value(body: &[u8]) -> Result<(Value, Vec<String>), Error> {
    let text = std::str::from_utf8(body).map_err(|_| Error::Value("invalid UTF-8".into()))?;
    let mut options = Options::default();
    options.emit_comments = false;
    options.bom_inside_document_as_content = true;
    options.block_scalar_eof_without_line_feed = true;
    options.flow_nesting_limit = json::DEPTH_MAX + 1;
    options.block_nesting_limit = json::DEPTH_MAX + 1;
    let mut builder = Builder::default();
    for event in Parser::new_from_str_with_options(text, options) {
        let (event, span) =
            event.map_err(|e| Error::Syntax { line: e.marker().line(), message: e.info() })?;
        builder.handle_event(event, span)?;
    }
    let mut strict_errors = Vec::new();
    if !builder.duplicates.is_empty() {
        strict_errors.push(format!("yaml: unmarshal errors:\n{}", builder.duplicates.join("\n")));
    }
    Ok((builder.root.unwrap_or(Value::Null), strict_errors))
}

/// Decodes a configuration file. As in Go, null fields are treated as missing.
pub fn decode_config<T: serde::de::DeserializeOwned>(text: &[u8]) -> Result<T, String> {
    fn drop_nulls(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(drop_nulls),
            Value::Object(fields) => fields.retain(|_, field| {
                drop_nulls(field);
                !field.is_null()
            }),
            _ => {}
        }
    }
    let (mut value, _) = decode_value(text).map_err(|error| error.to_string())?;
    drop_nulls(&mut value);
    serde_json::from_value(value).map_err(|error| error.to_string())
}

/// The size of a node, including its descendants.
#[derive(Clone, Copy, Default)]
struct Size {
    nodes: usize,
    bytes: usize,
    depth: usize,
}

impl Size {
    fn of_scalar(text: &str) -> Self {
        Self { nodes: 1, bytes: text.len(), depth: 0 }
    }

    fn add(&mut self, child: Self) {
        self.nodes += child.nodes;
        self.bytes += child.bytes;
        self.depth = self.depth.max(child.depth + 1);
    }
}

enum Container {
    List(ArrayBuilder),
    /// The members, and the key whose value comes next.
    Map(Object, Option<MapKey>),
}

enum MapKey {
    Text {
        text: String,
        display: String,
    },
    /// The merge key `<<`, which copies the members of its value into this map.
    Merge,
}

struct Frame {
    container: Container,
    anchor: usize,
    line: usize,
    size: Size,
}

#[derive(Default)]
struct Builder {
    stack: Vec<Frame>,
    root: Option<Value>,
    n_documents: usize,
    anchors: HashMap<usize, (Value, Size)>,
    copied: Size,
    /// The memory used so far, estimated as in the JSON parser. Alias copies are limited
    /// separately.
    n_bytes: usize,
    duplicates: Vec<String>,
}

impl Builder {
    fn handle_event(&mut self, event: Event<'_>, span: Span) -> Result<(), Error> {
        let line = span.start.line();
        match event {
            Event::DocumentStart(..) => self.n_documents += 1,
            Event::Scalar(text, style, anchor, tag) => {
                return self.add_scalar(&text, style, anchor, tag.as_deref(), line);
            }
            Event::Alias(id) => {
                let Some((value, size)) = self.anchors.get(&id) else {
                    return Err(Error::Value("anchor contains itself".into()));
                };
                let size = *size;
                charge_copy(&mut self.copied, size)?;
                if self.stack.len() + size.depth > json::DEPTH_MAX {
                    return Err(json::Error::TooDeep.into());
                }
                let value = value.clone();
                return self.add_node(value, size, line);
            }
            Event::SequenceStart(_, anchor, _) => {
                self.open(Container::List(ArrayBuilder::default()), anchor, line)?
            }
            Event::MappingStart(_, anchor, _) => {
                self.open(Container::Map(Object::new(), None), anchor, line)?
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let frame = self.stack.pop().expect("the parser pairs starts and ends");
                let value = match frame.container {
                    Container::List(items) => items.into_value(),
                    Container::Map(map, _) => Value::Object(map),
                };
                self.store_anchor(frame.anchor, &value, frame.size)?;
                return self.add_node(value, frame.size, frame.line);
            }
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, container: Container, anchor: usize, line: usize) -> Result<(), Error> {
        if self.stack.len() >= json::DEPTH_MAX {
            return Err(json::Error::TooDeep.into());
        }
        if let Some(Frame { container: Container::Map(_, None), .. }) = self.stack.last() {
            return Err(Error::Value("invalid map key: not a scalar".into()));
        }
        if matches!(container, Container::Map(..)) {
            self.charge(json::OBJECT_BYTES)?;
        }
        self.stack.push(Frame {
            container,
            anchor,
            line,
            size: Size { nodes: 1, ..Size::default() },
        });
        Ok(())
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        self.n_bytes += bytes;
        if self.n_bytes <= json::BYTES_MAX {
            Ok(())
        } else {
            Err(json::Error::TooManyValues.into())
        }
    }

    /// Stores a copy of the node if it has an anchor.
    fn store_anchor(&mut self, anchor: usize, value: &Value, size: Size) -> Result<(), Error> {
        if anchor != 0 {
            charge_copy(&mut self.copied, size)?;
            self.anchors.insert(anchor, (value.clone(), size));
        }
        Ok(())
    }

    fn add_scalar(
        &mut self,
        text: &str,
        style: ScalarStyle,
        anchor: usize,
        tag: Option<&Tag>,
        line: usize,
    ) -> Result<(), Error> {
        let is_plain = style == ScalarStyle::Plain;
        let is_key =
            matches!(self.stack.last(), Some(Frame { container: Container::Map(_, None), .. }));
        let size = Size::of_scalar(text);
        if is_key && text == "<<" && is_plain && tag.is_none() {
            return self.set_pending_key(MapKey::Merge);
        }
        let value = resolve::scalar(text, is_plain, tag)?;
        self.store_anchor(anchor, &value, size)?;
        self.add_node(value, size, line)
    }

    fn set_pending_key(&mut self, key: MapKey) -> Result<(), Error> {
        if let Some(Frame { container: Container::Map(_, pending_key), .. }) = self.stack.last_mut()
        {
            *pending_key = Some(key);
        }
        Ok(())
    }

    /// Adds a finished node as the root, a list item, a map key or a map value.
    fn add_node(&mut self, value: Value, size: Size, line: usize) -> Result<(), Error> {
        let Some(frame) = self.stack.last_mut() else {
            if self.n_documents > 1 {
                // Ignore the empty document after a trailing `---`.
                return if value.is_null() { Ok(()) } else { Err(Error::MultipleDocuments) };
            }
            self.root = Some(value);
            return self.charge(json::VALUE_BYTES);
        };
        frame.size.add(size);
        let reserved = match &mut frame.container {
            Container::List(items) => items.push(value),
            Container::Map(map, key) => {
                match key.take() {
                    None => *key = Some(to_map_key(&value)?),
                    Some(MapKey::Merge) => merge(map, value, line, &mut self.duplicates)?,
                    Some(MapKey::Text { text, display }) => {
                        if map.insert(text, value).is_some() {
                            record_duplicate(&mut self.duplicates, &display, line);
                        }
                    }
                }
                json::VALUE_BYTES
            }
        };
        self.charge(reserved)
    }
}

fn charge_copy(copied: &mut Size, size: Size) -> Result<(), Error> {
    copied.nodes += size.nodes;
    copied.bytes += size.bytes;
    if copied.nodes > COPIED_NODES_MAX || copied.bytes > COPIED_BYTES_MAX {
        Err(Error::ExcessiveAliasing)
    } else {
        Ok(())
    }
}

fn record_duplicate(out: &mut Vec<String>, display: &str, line: usize) {
    /// The same limit as for JSON.
    const DUPLICATES_MAX: usize = 100;
    if out.len() < DUPLICATES_MAX {
        out.push(format!("  line {line}: key {display} already set in map"));
    }
}

/// Applies a merge key (`<<`). The value is a map or a list of maps, in which earlier maps take
/// precedence. Contrary to the YAML spec, go-yaml v2 lets merged members override the keys before
/// them.
fn merge(
    map: &mut Object,
    value: Value,
    line: usize,
    duplicates: &mut Vec<String>,
) -> Result<(), Error> {
    let maps = match value {
        Value::Object(source) => vec![Value::Object(source)],
        Value::Array(sources) => sources,
        _ => Vec::new(),
    };
    if maps.is_empty() || !maps.iter().all(Value::is_object) {
        return Err(Error::Value("map merge requires map or sequence of maps as the value".into()));
    }
    for source in maps.into_iter().rev() {
        let Value::Object(source) = source else { continue };
        for (key, value) in source {
            let display = fp_go::quote(&key);
            if map.insert(key, value).is_some() {
                record_duplicate(duplicates, &display, line);
            }
        }
    }
    Ok(())
}

/// Converts a value to a map key. Numbers and booleans use their JSON text.
fn to_map_key(value: &Value) -> Result<MapKey, Error> {
    let (text, display) = match value {
        Value::String(text) => (text.clone(), fp_go::quote(text)),
        Value::Bool(_) | Value::Number(_) => (json::to_string(value), json::to_string(value)),
        other => {
            return Err(Error::Value(format!(
                "unsupported map key of type: {}",
                json::type_name(other)
            )));
        }
    };
    Ok(MapKey::Text { text, display })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_to_string(text: &str) -> String {
        match decode_value(text.as_bytes()) {
            Ok((value, strict_errors)) => {
                [vec![json::to_string(&value)], strict_errors].concat().join(" ")
            }
            Err(e) => e.to_string(),
        }
    }

    /// The expected values come from `sigs.k8s.io/yaml`, except that syntax errors use our parser's
    /// messages.
    #[test]
    fn decodes_like_kubernetes() {
        for (text, want) in [
            ("a: |\n  foo", r#"{"a":"foo"}"#),
            (
                "a: yes\nb: 'yes'\nc: on\nd: y\ne: No\nf: null\ng: ~\nh:\ni: Off",
                r#"{"a":true,"b":"yes","c":true,"d":true,"e":false,"f":null,"g":null,"h":null,"i":false}"#,
            ),
            ("a: 2001-01-01\nb: 12:30\nc: 1:2", r#"{"a":"2001-01-01","b":"12:30","c":"1:2"}"#),
            (
                "y: 1\n1: x\n1.5: z\ntrue: q",
                "{\"1\":\"x\",\"1.5\":\"z\",\"true\":\"q\"} yaml: unmarshal errors:\n  line 4: key true already set in map",
            ),
            (
                "a: &x {b: 1, c: 2}\nd: {<<: *x, b: 3}\nf: {<<: [*x, {c: 9, z: 1}]}",
                "{\"a\":{\"b\":1,\"c\":2},\"d\":{\"b\":3,\"c\":2},\"f\":{\"b\":1,\"c\":2,\"z\":1}} yaml: unmarshal errors:\n  line 2: key \"b\" already set in map\n  line 3: key \"c\" already set in map",
            ),
            ("[a, b]", r#"["a","b"]"#),
            ("foo", r#""foo""#),
            ("", "null"),
            ("# c", "null"),
            ("a: |+\n  x\n\n\nb: >-\n  p\n  q\n", r#"{"a":"x\n\n\n","b":"p q"}"#),
            ("{a: 1, b: [x, y,], c: {}}", r#"{"a":1,"b":["x",true],"c":{}}"#),
            (
                "a: 1\na: 2",
                "{\"a\":2} yaml: unmarshal errors:\n  line 2: key \"a\" already set in map",
            ),
            ("'<<': 1", r#"{"<<":1}"#),
            ("a: &x [1]\nb: *x\nc: &y t\nd: *y", r#"{"a":[1],"b":[1],"c":"t","d":"t"}"#),
            ("{\"a\": \"\\u00e9\", \"b\": [1.5, null]}", r#"{"a":"é","b":[1.5,null]}"#),
            ("---\na: 1\n---\n", r#"{"a":1}"#),
            ("a: 1\n---\nb: 2", "yaml: more than one document"),
            ("~: 1", "yaml: unsupported map key of type: null"),
            ("? [a]\n: b", "yaml: invalid map key: not a scalar"),
            ("a: .nan", "json: unsupported value: NaN"),
            ("<<: 1", "yaml: map merge requires map or sequence of maps as the value"),
        ] {
            assert_eq!(decode_to_string(text), want, "{text}");
        }
        for broken in ["a: b: c", "a: *x", "a: 'x", "a: [1", "a: &x [*x]", "}"] {
            assert!(decode(broken.as_bytes()).is_err(), "{broken}");
        }
        assert!(decode(b"a: \xff").is_err());
        assert!(decode(b"[1]").is_err());
    }

    #[test]
    fn rejects_alias_and_nesting_bombs() {
        let mut bomb = String::from("a0: &a0 [lol, lol, lol]\n");
        for level in 1..10 {
            let aliases = vec![format!("*a{}", level - 1); 9].join(", ");
            bomb.push_str(&format!("a{level}: &a{level} [{aliases}]\n"));
        }
        assert_eq!(decode(bomb.as_bytes()), Err(Error::ExcessiveAliasing));
        let wide = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), vec!["*a"; 100].join(", "));
        assert_eq!(decode(wide.as_bytes()), Err(Error::ExcessiveAliasing));
        for deep in ["[".repeat(10_001), "- ".repeat(10_001), "{a: ".repeat(10_001)] {
            assert!(decode(deep.as_bytes()).is_err());
        }
        let half = json::DEPTH_MAX * 3 / 5;
        let nested = format!(
            "a: &a {}1{}\nb: {}*a{}",
            "[".repeat(half),
            "]".repeat(half),
            "[".repeat(half),
            "]".repeat(half)
        );
        assert_eq!(decode(nested.as_bytes()), Err(json::Error::TooDeep.into()));
    }
}

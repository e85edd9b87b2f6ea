//! Changes JSON as a tree.

use fastrand::Rng;
use fp_object::json::length;
use fp_object::{Object, Value};
use serde_json::json;

use super::choices::{NUMBERS, repeats};
use super::text;

/// The deepest that one change nests: with the rest of an input it stays readable.
const NEST_MAX: usize = 2_000;

/// One change. `other` is what parts are taken from, `words` are keys.
pub fn change(value: &mut Value, other: &Value, words: &[&str], rng: &mut Rng) {
    let node = pick(value, rng);
    match rng.u8(..12) {
        0 | 1 => *node = scalar(words, rng),
        2 | 3 => *node = part(other, rng).clone(),
        4 => {
            let levels = repeats(1, rng).min(NEST_MAX);
            let inner = node.take();
            *node = nested(inner, levels, words, rng);
        }
        5 => {
            let item = part(other, rng);
            *node = Value::Array(vec![item.clone(); repeats(length(item), rng)]);
        }
        6 => long(node, rng),
        _ => match node {
            Value::Object(map) => members(map, other, words, rng),
            Value::Array(items) => list(items, other, rng),
            Value::String(old) => *old = text::changed(old, "", words, 2, rng),
            scalar_node => *scalar_node = scalar(words, rng),
        },
    }
}

/// A node, more often near the root than not.
fn pick<'v>(value: &'v mut Value, rng: &mut Rng) -> &'v mut Value {
    if rng.u8(..5) == 0 {
        return value;
    }
    let n = match value {
        Value::Object(map) => map.len(),
        Value::Array(items) => items.len(),
        _ => 0,
    };
    if n == 0 {
        return value;
    }
    let at = rng.usize(..n);
    match value {
        Value::Object(map) => pick(map.values_mut().nth(at).expect("it is below the length"), rng),
        Value::Array(items) => pick(&mut items[at], rng),
        leaf => leaf,
    }
}

/// The same, of a tree that stays as it is.
fn part<'v>(value: &'v Value, rng: &mut Rng) -> &'v Value {
    if rng.u8(..5) == 0 {
        return value;
    }
    match value {
        Value::Object(map) if !map.is_empty() => {
            part(map.values().nth(rng.usize(..map.len())).expect("it is below the length"), rng)
        }
        Value::Array(items) if !items.is_empty() => part(&items[rng.usize(..items.len())], rng),
        leaf => leaf,
    }
}

fn scalar(words: &[&str], rng: &mut Rng) -> Value {
    let number = |text: &str| fp_object::json::decode_value(text.as_bytes()).map(|(v, _)| v);
    match rng.u8(..8) {
        0 => Value::Null,
        1 => rng.bool().into(),
        2 | 3 => number(rng.choice(NUMBERS).unwrap_or("0")).unwrap_or_default(),
        4 => rng.choice(NUMBERS).unwrap_or("0").into(),
        5 => rng.choice([json!([]), json!({}), json!("")]).unwrap_or_default(),
        _ => rng.choice(words).copied().unwrap_or("x").into(),
    }
}

fn nested(inner: Value, levels: usize, words: &[&str], rng: &mut Rng) -> Value {
    let key = rng.choice(words).copied().unwrap_or("x");
    let objects = rng.bool();
    // The macro `json!` would copy what is below on every level.
    (0..levels).fold(inner, |below, _| match objects {
        true => Value::Object(Object::from_iter([(key.to_owned(), below)])),
        false => Value::Array(vec![below]),
    })
}

/// More of the same.
fn long(node: &mut Value, rng: &mut Rng) {
    match node {
        Value::String(text) => *text = text.repeat(repeats(text.len(), rng)),
        Value::Array(items) => {
            if let Some(first) = items.first().cloned() {
                let n = repeats(length(&first), rng);
                items.extend(std::iter::repeat_n(first, n));
            }
        }
        Value::Object(map) => {
            if let Some(first) = map.values().next().cloned() {
                let n = repeats(length(&first), rng);
                map.extend((0..n).map(|at| (format!("k{at}"), first.clone())));
            }
        }
        other => *other = json!("x".repeat(repeats(1, rng))),
    }
}

fn members(map: &mut Object, other: &Value, words: &[&str], rng: &mut Rng) {
    let keys: Vec<String> = map.keys().cloned().collect();
    let key = rng.choice(&keys).cloned().unwrap_or_default();
    let word = rng.choice(words).copied().unwrap_or("x").to_owned();
    match rng.u8(..4) {
        0 => drop(map.remove(&key)),
        1 => {
            if let Some(value) = map.remove(&key) {
                map.insert(word, value);
            }
        }
        2 => drop(map.insert(word, part(other, rng).clone())),
        _ => drop(map.insert(word, scalar(words, rng))),
    }
}

fn list(items: &mut Vec<Value>, other: &Value, rng: &mut Rng) {
    let at = rng.usize(..=items.len());
    let here = at.min(items.len().saturating_sub(1));
    match rng.u8(..4) {
        0 => items.truncate(at),
        1 if !items.is_empty() => items.swap(0, here),
        2 if !items.is_empty() => items.insert(at, items[here].clone()),
        _ => items.insert(at, part(other, rng).clone()),
    }
}

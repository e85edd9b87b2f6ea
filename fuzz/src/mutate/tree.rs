//! Mutates JSON values structurally.

use fastrand::Rng;
use fp_object::json::encoded_len;
use fp_object::{Object, Value};
use serde_json::json;

use super::choices::{BOUNDARY_NUMBERS, repeat_count};
use super::text;

/// The maximum nesting that one mutation adds. It leaves room for the rest of the input within the
/// parser's depth limit.
const NEST_MAX: usize = 2_000;

/// Applies one random mutation, which may copy subtrees from `other` and use `words` as keys or
/// strings.
pub fn mutate(value: &mut Value, other: &Value, words: &[&str], rng: &mut Rng) {
    let node = random_node_mut(value, rng);
    match rng.u8(..12) {
        0 | 1 => *node = random_scalar(words, rng),
        2 | 3 => *node = random_node(other, rng).clone(),
        4 => {
            let levels = repeat_count(1, rng).min(NEST_MAX);
            let inner = node.take();
            *node = nested(inner, levels, words, rng);
        }
        5 => {
            let item = random_node(other, rng);
            *node = Value::Array(vec![item.clone(); repeat_count(encoded_len(item), rng)]);
        }
        6 => enlarge(node, rng),
        _ => match node {
            Value::Object(map) => mutate_object(map, other, words, rng),
            Value::Array(items) => mutate_array(items, other, rng),
            Value::String(old) => *old = text::mutate(old, "", words, 2, rng),
            scalar_node => *scalar_node = random_scalar(words, rng),
        },
    }
}

/// Picks a random node, with a bias towards the root.
fn random_node_mut<'v>(value: &'v mut Value, rng: &mut Rng) -> &'v mut Value {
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
    let index = rng.usize(..n);
    match value {
        Value::Object(map) => {
            random_node_mut(map.values_mut().nth(index).expect("the index is in bounds"), rng)
        }
        Value::Array(items) => random_node_mut(&mut items[index], rng),
        leaf => leaf,
    }
}

/// Like [`random_node_mut`], for a shared reference.
fn random_node<'v>(value: &'v Value, rng: &mut Rng) -> &'v Value {
    if rng.u8(..5) == 0 {
        return value;
    }
    match value {
        Value::Object(map) if !map.is_empty() => random_node(
            map.values().nth(rng.usize(..map.len())).expect("the index is in bounds"),
            rng,
        ),
        Value::Array(items) if !items.is_empty() => {
            random_node(&items[rng.usize(..items.len())], rng)
        }
        leaf => leaf,
    }
}

fn random_scalar(words: &[&str], rng: &mut Rng) -> Value {
    let number = |text: &str| fp_object::json::decode_value(text.as_bytes()).map(|(v, _)| v);
    match rng.u8(..8) {
        0 => Value::Null,
        1 => rng.bool().into(),
        2 | 3 => number(rng.choice(BOUNDARY_NUMBERS).unwrap_or("0")).unwrap_or_default(),
        4 => rng.choice(BOUNDARY_NUMBERS).unwrap_or("0").into(),
        5 => rng.choice([json!([]), json!({}), json!("")]).unwrap_or_default(),
        _ => rng.choice(words).copied().unwrap_or("x").into(),
    }
}

fn nested(inner: Value, levels: usize, words: &[&str], rng: &mut Rng) -> Value {
    let key = rng.choice(words).copied().unwrap_or("x");
    let objects = rng.bool();
    // Avoid `json!`, which would copy the whole subtree at every level.
    (0..levels).fold(inner, |child, _| match objects {
        true => Value::Object(Object::from_iter([(key.to_owned(), child)])),
        false => Value::Array(vec![child]),
    })
}

/// Enlarges a node by repeating its contents.
fn enlarge(node: &mut Value, rng: &mut Rng) {
    match node {
        Value::String(text) => *text = text.repeat(repeat_count(text.len(), rng)),
        Value::Array(items) => {
            if let Some(first) = items.first().cloned() {
                let n = repeat_count(encoded_len(&first), rng);
                items.extend(std::iter::repeat_n(first, n));
            }
        }
        Value::Object(map) => {
            if let Some(first) = map.values().next().cloned() {
                let n = repeat_count(encoded_len(&first), rng);
                map.extend((0..n).map(|at| (format!("k{at}"), first.clone())));
            }
        }
        other => *other = json!("x".repeat(repeat_count(1, rng))),
    }
}

fn mutate_object(map: &mut Object, other: &Value, words: &[&str], rng: &mut Rng) {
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
        2 => drop(map.insert(word, random_node(other, rng).clone())),
        _ => drop(map.insert(word, random_scalar(words, rng))),
    }
}

fn mutate_array(items: &mut Vec<Value>, other: &Value, rng: &mut Rng) {
    let index = rng.usize(..=items.len());
    let here = index.min(items.len().saturating_sub(1));
    match rng.u8(..4) {
        0 => items.truncate(index),
        1 if !items.is_empty() => items.swap(0, here),
        2 if !items.is_empty() => items.insert(index, items[here].clone()),
        _ => items.insert(index, random_node(other, rng).clone()),
    }
}

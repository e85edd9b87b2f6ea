//! cel-go's string extension, version 2 (`ext/strings.go`). Indexes count code points.

mod format;
mod number;
mod position;

use fp_go::display_float;

pub use self::format::{Clause, Piece, walk as walk_format};
use super::arguments::{TEXT, check_size, int, list, string_list, text};
use super::costs::{traverse, traverse_same_size, traverse_twice};
use crate::cost::{CallEstimate, Node, Range, STRING_TRAVERSAL, scale};
use crate::error::EvalError;
use crate::function::{Call, Function, Overload};
use crate::types::Type;
use crate::value::{List, Val};

pub fn functions() -> Vec<Function> {
    let simple = |name, id, call: Call| {
        let overload = Overload::member(id, &[TEXT], TEXT, call);
        Function::new(name, vec![traverse_same_size(overload)])
    };
    let mut functions = position::functions();
    functions.extend([
        simple("lowerAscii", "string_lower_ascii", |_, args| {
            Ok(Val::string(text(args, 0)?.to_ascii_lowercase()))
        }),
        simple("upperAscii", "string_upper_ascii", |_, args| {
            Ok(Val::string(text(args, 0)?.to_ascii_uppercase()))
        }),
        simple("trim", "string_trim", |_, args| Ok(Val::string(text(args, 0)?.trim().to_owned()))),
        Function::new("replace", replace_overloads()),
        Function::new("split", split_overloads()),
        Function::new("join", join_overloads()),
        Function::new("strings.quote", vec![quote_overload()]),
        Function::new("format", vec![format_overload()]),
    ]);
    functions
}

fn replace_overloads() -> Vec<Overload> {
    let all =
        Overload::member("string_replace_string_string", &[TEXT, TEXT, TEXT], TEXT, |_, a| {
            replace(a, usize::MAX)
        });
    let limited = Overload::member(
        "string_replace_string_string_int",
        &[TEXT, TEXT, TEXT, Type::Int],
        TEXT,
        |_, args| replace(args, usize::try_from(int(args, 3)?).unwrap_or(usize::MAX)),
    );
    [all, limited].map(|overload| traverse_twice(overload).estimate(estimate_replace)).into()
}

/// Replaces the first `n` occurrences.
fn replace<'a>(args: &[Val<'a>], n: usize) -> Result<Val<'a>, EvalError> {
    let (text, old, new) = (text(args, 0)?, text(args, 1)?, text(args, 2)?);
    let n_found = text.matches(old).take(n).count();
    check_size(text.len().saturating_add(n_found.saturating_mul(new.len())))?;
    Ok(Val::string(text.replacen(old, new, n)))
}

fn estimate_replace(nodes: &[Node<'_>]) -> Option<CallEstimate> {
    let [text, old, new, ..] = nodes else { return None };
    let (text, old, new) = (text.size(), old.size(), new.size());
    let count = |size: u64, divisor: u64| (size as f64 / divisor as f64).ceil() as u64;
    // Compute the number of replacements and the retained length for the longest and the shortest
    // result. The input is retained if `old` can be empty, or if replacing cannot push the size
    // past that bound.
    let (n_max, kept_max) = if old.min == 0 {
        (text.max.saturating_add(1), text.max)
    } else if new.max <= old.min {
        (0, text.max)
    } else {
        (count(text.max, old.min), 0)
    };
    let (n_min, kept_min) = if old.max == 0 {
        (text.min.saturating_add(1), text.min)
    } else if old.max <= new.min {
        (0, text.min)
    } else {
        (count(text.min, old.max), 0)
    };
    let result = Range::new(n_min, n_max).times(new).plus(Range::new(kept_min, kept_max));
    let cost = text.scale(2.0 * STRING_TRAVERSAL);
    Some(CallEstimate { cost, result_size: Some(result) })
}

fn split_overloads() -> Vec<Overload> {
    let result = Type::list(TEXT);
    let all = Overload::member("string_split_string", &[TEXT, TEXT], result.clone(), |_, args| {
        split(args, usize::MAX)
    });
    let params = [TEXT, TEXT, Type::Int];
    let limited = Overload::member("string_split_string_int", &params, result, |_, args| {
        split(args, usize::try_from(int(args, 2)?).unwrap_or(usize::MAX))
    });
    let estimate = |nodes: &[Node<'_>]| {
        let size = nodes.first()?.size();
        // A negative limit wraps around to a large one, as in Go.
        let max = nodes.get(2).and_then(|n| n.literal_int).map_or(size.max, |n| n as u64);
        let cost = size.scale(2.0 * STRING_TRAVERSAL);
        Some(CallEstimate { cost, result_size: Some(Range::new(0, max)) })
    };
    [all, limited].map(|overload| traverse_twice(overload).estimate(estimate)).into()
}

/// Splits into at most `n` parts. An empty separator splits between characters.
fn split<'a>(args: &[Val<'a>], n: usize) -> Result<Val<'a>, EvalError> {
    let (text, separator) = (text(args, 0)?, text(args, 1)?);
    if n == 0 {
        return Ok(string_list([]));
    }
    if !separator.is_empty() {
        return Ok(string_list(text.splitn(n, separator).map(str::to_owned)));
    }
    let mut chars = text.char_indices();
    let mut parts: Vec<String> = chars.by_ref().take(n - 1).map(|(_, c)| c.into()).collect();
    if let Some((rest, _)) = chars.next() {
        parts.push(text[rest..].to_owned());
    }
    Ok(string_list(parts))
}

fn join_overloads() -> Vec<Overload> {
    let items = Type::list(TEXT);
    let plain = Overload::member("list_join", std::slice::from_ref(&items), TEXT, |_, args| {
        join(list(args, 0)?, "")
    });
    let separated = Overload::member("list_join_string", &[items, TEXT], TEXT, |_, args| {
        join(list(args, 0)?, text(args, 1)?)
    });
    let with_cost = |overload: Overload| {
        overload.estimate(estimate_join).cost(|_, result| {
            Some(scale(result.map_or(1, Val::actual_size), 2.0 * STRING_TRAVERSAL))
        })
    };
    vec![with_cost(plain), with_cost(separated)]
}

fn join<'a>(items: &List<'a>, separator: &str) -> Result<Val<'a>, EvalError> {
    let mut out = String::new();
    for (i, item) in items.iter().enumerate() {
        if i > 0 {
            out.push_str(separator);
        }
        let item = item?;
        let Some(text) = item.as_str() else {
            return Err(EvalError::new(format!("join: invalid input: {}", display(&item)?)));
        };
        out.push_str(text);
        check_size(out.len())?;
    }
    Ok(Val::string(out))
}

fn estimate_join(nodes: &[Node<'_>]) -> Option<CallEstimate> {
    let items = nodes.first()?;
    let n_items = items.size();
    let mut size = items.element().map_or(Range::ZERO, |item| n_items.times(item.size()));
    if let Some(separator) = nodes.get(1) {
        let n = Range::new(n_items.min.saturating_sub(1), n_items.max.saturating_sub(1));
        size = size.plus(separator.size().times(n));
    }
    let cost = size.scale(STRING_TRAVERSAL);
    Some(CallEstimate { cost, result_size: Some(size) })
}

/// Formats a value like Go's `%v`.
fn display(val: &Val<'_>) -> Result<String, EvalError> {
    let items = |items: Vec<String>| items.join(", ");
    Ok(match val {
        Val::String(s) => (**s).to_owned(),
        Val::Bool(b) => b.to_string(),
        Val::Int(n) => n.to_string(),
        Val::Uint(n) => n.to_string(),
        Val::Double(d) => display_float(*d),
        Val::Null => "0".into(),
        Val::List(list) => {
            let parts: Result<_, _> = list.iter().map(|item| display(&item?)).collect();
            format!("[{}]", items(parts?))
        }
        Val::Map(map) => {
            let mut parts = Vec::with_capacity(map.len());
            for key in map.keys() {
                let value = map.find(&key)?.unwrap_or(Val::Null);
                parts.push(format!("{}: {}", display(&key)?, display(&value)?));
            }
            format!("{{{}}}", items(parts))
        }
        other => other.ty().to_string(),
    })
}

fn quote_overload() -> Overload {
    traverse(Overload::global("strings_quote", &[TEXT], TEXT, |_, args| {
        let text = text(args, 0)?;
        let mut out = String::with_capacity(text.len() + 2);
        out.push('"');
        for c in text.chars() {
            match c {
                '\x07' => out.push_str("\\a"),
                '\x08' => out.push_str("\\b"),
                '\x0c' => out.push_str("\\f"),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                '\x0b' => out.push_str("\\v"),
                '\\' => out.push_str("\\\\"),
                '"' => out.push_str("\\\""),
                _ => out.push(c),
            }
        }
        out.push('"');
        Ok(Val::string(out))
    }))
    .estimate(|nodes| {
        let size = nodes.first()?.size();
        // An unknown size wraps around to zero, as in Go.
        let max = size.max.wrapping_mul(2).wrapping_add(2);
        let result_size = Some(Range::new(size.min.wrapping_add(2), max));
        Some(CallEstimate { cost: size.scale(STRING_TRAVERSAL), result_size })
    })
}

fn format_overload() -> Overload {
    let params = [TEXT, Type::list(Type::Dyn)];
    traverse(Overload::member("string_format", &params, TEXT, |_, args| {
        format::format(text(args, 0)?, list(args, 1)?).map(Val::string)
    }))
}

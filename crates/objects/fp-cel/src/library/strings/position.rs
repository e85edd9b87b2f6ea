//! The string functions that use indexes: `charAt`, `indexOf`, `lastIndexOf` and `substring`.

use crate::error::EvalError;
use crate::function::{Function, Overload};
use crate::library::arguments::{TEXT, int, text};
use crate::library::costs::{scan, traverse_same_size};
use crate::types::Type;
use crate::value::Val;

pub fn functions() -> Vec<Function> {
    const INT: Type = Type::Int;
    // `charAt` has the default cost, because Kubernetes defines none for it.
    let char_at = Overload::member("string_char_at_int", &[TEXT, INT], TEXT, |_, args| {
        let (text, at) = (text(args, 0)?, int(args, 1)?);
        let from = byte_offset(text, at)?;
        let found = text[from..].chars().next();
        Ok(Val::string(found.map(String::from).unwrap_or_default()))
    });
    let index = Overload::member("string_index_of_string", &[TEXT, TEXT], INT, |_, args| {
        index_of(text(args, 0)?, text(args, 1)?, 0).map(Val::Int)
    });
    let index_from =
        Overload::member("string_index_of_string_int", &[TEXT, TEXT, INT], INT, |_, args| {
            index_of(text(args, 0)?, text(args, 1)?, int(args, 2)?).map(Val::Int)
        });
    let last = Overload::member("string_last_index_of_string", &[TEXT, TEXT], INT, |_, args| {
        let haystack = text(args, 0)?;
        let part = text(args, 1)?;
        let n_chars = haystack.chars().count() as i64;
        if part.is_empty() {
            return Ok(Val::Int(n_chars));
        }
        if haystack.len() < part.len() {
            return Ok(Val::Int(-1));
        }
        last_index_of(haystack, part, n_chars - 1).map(Val::Int)
    });
    let last_from =
        Overload::member("string_last_index_of_string_int", &[TEXT, TEXT, INT], INT, |_, args| {
            last_index_of(text(args, 0)?, text(args, 1)?, int(args, 2)?).map(Val::Int)
        });
    let tail = Overload::member("string_substring_int", &[TEXT, INT], TEXT, |_, args| {
        let text = text(args, 0)?;
        Ok(Val::string(text[byte_offset(text, int(args, 1)?)?..].to_owned()))
    });
    let range = Overload::member("string_substring_int_int", &[TEXT, INT, INT], TEXT, |_, args| {
        let (text, start, end) = (text(args, 0)?, int(args, 1)?, int(args, 2)?);
        if start > end {
            let reason = format!("invalid substring range. start: {start}, end: {end}");
            return Err(EvalError::new(reason));
        }
        let from = byte_offset(text, start)?;
        Ok(Val::string(text[from..byte_offset(text, end)?].to_owned()))
    });
    vec![
        Function::new("charAt", vec![char_at]),
        Function::new("indexOf", vec![scan(index), scan(index_from)]),
        Function::new("lastIndexOf", vec![scan(last), scan(last_from)]),
        Function::new("substring", vec![traverse_same_size(tail), traverse_same_size(range)]),
    ]
}

fn out_of_range(index: i64) -> EvalError {
    EvalError::new(format!("index out of range: {index}"))
}

/// Converts a character index to a byte offset. The index may be one past the last character.
fn byte_offset(text: &str, at: i64) -> Result<usize, EvalError> {
    try_byte_offset(text, at).ok_or_else(|| out_of_range(at))
}

fn try_byte_offset(text: &str, at: i64) -> Option<usize> {
    let index = usize::try_from(at).ok()?;
    let starts = text.char_indices().map(|(byte, _)| byte);
    starts.chain([text.len()]).nth(index)
}

fn char_index(text: &str, byte: usize) -> i64 {
    text[..byte].chars().count() as i64
}

/// Returns the index of the first occurrence at or after `offset`, or -1. An empty `part` matches
/// at `offset`, clamped to the length of the text.
fn index_of(text: &str, part: &str, offset: i64) -> Result<i64, EvalError> {
    if offset < 0 {
        return Err(out_of_range(offset));
    }
    if part.is_empty() {
        return Ok(offset.min(char_index(text, text.len())));
    }
    let Some(from) = try_byte_offset(text, offset) else { return Ok(-1) };
    Ok(text[from..].find(part).map_or(-1, |at| char_index(text, from + at)))
}

/// Returns the index of the last occurrence at or before `offset`, or -1.
fn last_index_of(text: &str, part: &str, offset: i64) -> Result<i64, EvalError> {
    if offset < 0 {
        return Err(out_of_range(offset));
    }
    if part.is_empty() {
        return Ok(offset.min(char_index(text, text.len())));
    }
    let Some(from) = try_byte_offset(text, offset).filter(|byte| *byte < text.len()) else {
        return Ok(-1);
    };
    // Search up to where a match at `offset` would end, rounded down to a character boundary.
    let end = text.floor_char_boundary(from + part.len());
    Ok(text[..end].rfind(part).map_or(-1, |at| char_index(text, at)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_first_and_last_index() {
        let show = |r: Result<i64, EvalError>| r.map_or_else(|e| e.to_string(), |n| n.to_string());
        for (text, part, offset, first, last) in [
            ("tacocat", "ac", 3, "-1", "1"),
            ("tacocat", "a", 3, "5", "1"),
            ("t\u{f6}co\u{f6}", "\u{f6}", 2, "4", "1"),
            ("t\u{f6}co\u{f6}", "\u{f6}", 4, "4", "4"),
            ("abc", "", 9, "3", "3"),
            ("abc", "", 2, "2", "2"),
            ("abc", "", -1, "index out of range: -1", "index out of range: -1"),
            ("abc", "c", 3, "-1", "-1"),
            ("abc", "a", -1, "index out of range: -1", "index out of range: -1"),
            ("aaa", "aa", 2, "-1", "1"),
            ("a\u{65e5}a", "a", 0, "0", "0"),
            ("a~\u{65e5}", "\u{65e5}", 1, "2", "-1"),
        ] {
            assert_eq!(show(index_of(text, part, offset)), first, "{text} {part} {offset}");
            assert_eq!(show(last_index_of(text, part, offset)), last, "{text} {part} {offset}");
        }
    }
}

//! Converts etcd's `key` and `range_end` into bounds on store keys.
//!
//! etcd keys are arbitrary bytes, while store keys are UTF-8 without NUL. A bound that is not valid
//! UTF-8 is rounded up to the next valid string. This is safe because no store key can sort between
//! the two.

use bytes::Bytes;
use fp_store::{Key, check_key, prefix_end};

use crate::compact_key;
use crate::status::{EMPTY_KEY, GrpcStatus};

/// The set of keys that a request selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bounds {
    /// A single key, or `None` if it is not a valid store key.
    Key(Option<Key>),
    /// A half-open range. An end of `None` is unbounded.
    Range(String, Option<String>),
}

impl Bounds {
    pub fn new(key: &Bytes, range_end: &Bytes) -> Result<Self, GrpcStatus> {
        if key.is_empty() {
            return Err(EMPTY_KEY);
        }
        if range_end.is_empty() {
            let text = std::str::from_utf8(key).ok().filter(|text| check_key(text).is_ok());
            return Ok(Self::Key(text.map(|text| compact_key::to_stored(text.into()))));
        }
        // Clients select all keys with a range that starts at NUL.
        let from = if **key == [0] { String::new() } else { at_or_after(key).unwrap_or_default() };
        let is_past_last_key = at_or_after(key).is_none();
        let end = match &**range_end {
            _ if is_past_last_key => Some(String::new()),
            [0] => None,
            end => at_or_after(end),
        };
        Ok(Self::Range(from, end))
    }

    pub fn contains(&self, key: &str) -> bool {
        match self {
            Self::Key(one) => one.as_deref() == Some(key),
            Self::Range(from, end) => {
                key >= from.as_str() && end.as_deref().is_none_or(|end| key < end)
            }
        }
    }

    /// Returns a prefix shared by all keys within the bounds.
    pub fn prefix(&self) -> &str {
        match self {
            Self::Key(key) => key.as_deref().unwrap_or_default(),
            Self::Range(from, end) => common_prefix(from, end.as_deref()),
        }
    }

    /// Returns whether the bounds cannot match any key.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Key(key) => key.is_none(),
            Self::Range(from, end) => end.as_ref().is_some_and(|end| end <= from),
        }
    }
}

/// Returns the longest valid store prefix shared by all strings in `[from, end)`.
fn common_prefix<'a>(from: &'a str, end: Option<&str>) -> &'a str {
    let Some(end) = end else { return "" };
    let usable = from.find('\0').unwrap_or(from.len());
    let mut cuts = from[..usable].char_indices().map(|(i, c)| i + c.len_utf8()).rev();
    let covers_range =
        |n: &usize| prefix_end(&from[..*n]).is_some_and(|after| end <= after.as_str());
    cuts.find(covers_range).map_or("", |n| &from[..n])
}

/// Returns the smallest string that sorts at or after `bytes`, if there is one.
fn at_or_after(bytes: &[u8]) -> Option<String> {
    let error = match std::str::from_utf8(bytes) {
        Ok(text) => return Some(text.to_owned()),
        Err(error) => error,
    };
    let (good, rest) = bytes.split_at(error.valid_up_to());
    let mut text =
        String::from_utf8(good.to_vec()).expect("the bytes before `valid_up_to` are UTF-8");
    // Characters sort like their UTF-8 encodings, so binary-search for the first one at or after
    // `rest`.
    let (mut low, mut high) = (0, u32::from(char::MAX) + 1);
    while low < high {
        let middle = low + (high - low) / 2;
        // Map surrogates to the next valid character.
        let c = char::from_u32(middle).unwrap_or('\u{e000}');
        if c.encode_utf8(&mut [0; 4]).as_bytes() < rest {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if low > u32::from(char::MAX) {
        return prefix_end(&text);
    }
    text.push(char::from_u32(low).unwrap_or('\u{e000}'));
    Some(text)
}

/// Validates the key of a write and converts it to a store key.
pub fn parse_write_key(key: &Bytes) -> Result<Key, GrpcStatus> {
    if key.is_empty() {
        return Err(EMPTY_KEY);
    }
    let text = std::str::from_utf8(key).ok().filter(|text| check_key(text).is_ok());
    let has_valid_start = |text: &&str| text.starts_with(|c: char| c == '/' || c.is_alphabetic());
    match text.filter(has_valid_start) {
        Some(text) => Ok(compact_key::to_stored(text.into())),
        None => Err(GrpcStatus::invalid(
            "etcdserver: a key must be UTF-8 without NUL, start with / or a letter, and be at \
             most 2048 bytes long",
        )),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn converts_etcd_ranges() {
        let cases: &[(&[u8], &[u8])] = &[
            (b"/a", b""),
            (b"\xff", b""),
            (b"/a/", b"/a0"),
            (b"/a/b\0", b"/a0"),
            (b"/a/b", b"/a/d"),
            (b"/a", b"\0"),
            (b"\0", b"\0"),
            (b"\xc3\xa9", b"\xc3\xaa"),
            (b"/a\xff", b"/b"),
            (b"/a\xc3", b"/a\xc4"),
            (b"/b", b"/a"),
            (b"\xff", b"\0"),
        ];
        let mut out = String::new();
        for (key, end) in cases {
            let bounds = Bounds::new(&Bytes::from_static(key), &Bytes::from_static(end));
            let bounds = bounds.expect("the key is not empty");
            let empty = if bounds.is_empty() { " empty" } else { "" };
            out.push_str(&format!("{bounds:?} {:?}{empty}\n", bounds.prefix()));
        }
        expect![[r#"
            Key(Some("/a")) "/a"
            Key(None) "" empty
            Range("/a/", Some("/a0")) "/a/"
            Range("/a/b\0", Some("/a0")) "/a/"
            Range("/a/b", Some("/a/d")) "/a/"
            Range("/a", None) ""
            Range("", None) ""
            Range("é", Some("ê")) "é"
            Range("/b", Some("/b")) "/b" empty
            Range("/aÀ", Some("/aĀ")) "/a"
            Range("/b", Some("/a")) "/b" empty
            Range("", Some("")) "" empty
        "#]]
        .assert_eq(&out);
    }

    #[test]
    fn validates_write_keys() {
        for good in ["/a", "a", "\u{e9}t\u{e9}"] {
            assert_eq!(parse_write_key(&Bytes::from(good)).as_deref(), Ok(good));
        }
        for bad in [&b"1"[..], b"-a", b"/a\0", b"/\xff", b" "] {
            parse_write_key(&Bytes::from_static(bad)).expect_err("the key is invalid");
        }
        assert_eq!(parse_write_key(&Bytes::new()), Err(EMPTY_KEY));
    }
}

//! Reads and sets a few `metadata` fields in encoded JSON without parsing the whole document.
//!
//! The scanner assumes valid JSON with a single `metadata` member, as written by this crate or by
//! Go. Anything it cannot handle, such as escaped keys, unsorted keys or a non-object `metadata`,
//! requires a full parse.

use std::ops::Range;

use serde::de::DeserializeOwned;

use super::check::{Member, MetadataOutline};
use super::{DEPTH_MAX, Error, Parser, decode_stored, decode_value, to_go_vec, write_go_string};
use crate::meta::Meta;
use crate::{Object, Value};

/// The frequently used metadata fields of a stored object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaSummary {
    pub uid: String,
    /// Sorted by key.
    pub labels: Box<[(Box<str>, Box<str>)]>,
    pub deleting: bool,
}

/// Extracts a [`MetaSummary`] from an object's JSON. Missing or mistyped fields are left empty.
pub fn scan_meta(json: &[u8]) -> Result<MetaSummary, Error> {
    match metadata_members(json) {
        Some((_, found)) => MetaSummary::read(json, &found),
        None => Ok(MetaSummary::from_object(&decode_stored(json)?)),
    }
}

impl MetaSummary {
    fn read(json: &[u8], metadata: &[Member]) -> Result<Self, Error> {
        let mut out = Self::default();
        for member in metadata {
            out.read_field(&json[member.key.clone()], &json[member.value.clone()])?;
        }
        Ok(out)
    }

    fn read_field(&mut self, key: &[u8], raw: &[u8]) -> Result<(), Error> {
        match key {
            b"uid" => {
                if let (Value::String(uid), _) = decode_value(raw)? {
                    self.uid = uid;
                }
            }
            b"deletionTimestamp" => self.deleting = raw != b"null",
            b"labels" => {
                if let (Value::Object(map), _) = decode_value(raw)? {
                    self.labels = sorted_labels(&map);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Extracts the summary from a parsed object.
    pub fn from_object(object: &Object) -> Self {
        let labels = object.at(&["metadata", "labels"]).and_then(Value::as_object);
        Self {
            uid: object.uid().into(),
            labels: labels.map(sorted_labels).unwrap_or_default(),
            deleting: object.is_deleting(),
        }
    }
}

fn sorted_labels(map: &Object) -> Box<[(Box<str>, Box<str>)]> {
    map.iter().filter_map(|(k, v)| Some((k.as_str().into(), v.as_str()?.into()))).collect()
}

/// Returns the encoded `metadata` of an object, if the scanner can find it.
pub fn metadata_slice(json: &[u8]) -> Option<&[u8]> {
    let start = find_metadata(json)?;
    Some(&json[start..skip_value(json, start)?])
}

/// Returns the encoded value of a top-level member, if the scanner can find it.
pub fn member_slice<'a>(json: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let start = find_value(json, name)?;
    Some(&json[start..skip_value(json, start)?])
}

/// Deserializes a top-level member as `T`. Returns `None` if it is missing or has the wrong type.
pub fn read_member<T: DeserializeOwned>(json: &[u8], name: &str) -> Option<T> {
    match member_slice(json, name) {
        Some(raw) => serde_json::from_slice(raw).ok(),
        None => T::deserialize(decode_stored(json).ok()?.remove(name)?).ok(),
    }
}

fn find_metadata(json: &[u8]) -> Option<usize> {
    find_value(json, "metadata").filter(|start| json.get(*start) == Some(&b'{'))
}

/// Returns the offset of a top-level member's value. Stops at the first match, which avoids
/// scanning the bulk of an object that follows `metadata`.
fn find_value(json: &[u8], name: &str) -> Option<usize> {
    let mut offset = first_member_offset(json, 0)?;
    loop {
        let (key, start) = scan_key(json, offset)?;
        if json[key] == *name.as_bytes() {
            return Some(start);
        }
        match after_value(json, skip_value(json, start)?)? {
            AfterValue::Member(next) => offset = next,
            AfterValue::End(_) => return None,
        }
    }
}

/// Returns the offset and the members of `metadata`.
fn metadata_members(json: &[u8]) -> Option<(usize, Vec<Member>)> {
    let offset = find_metadata(json)?;
    Some((offset, scan_members(json, offset)?))
}

/// Returns three slices that concatenate to the object without `apiVersion` and `kind`.
///
/// Returns `None` unless both are found and followed by another member. The rest of the object is
/// not scanned.
pub fn without_type_meta(json: &[u8]) -> Option<[&[u8]; 3]> {
    let mut offset = first_member_offset(json, 0)?;
    let mut next_cut = || {
        loop {
            let (member, next) = scan_member(json, offset)?;
            let start = std::mem::replace(&mut offset, next?);
            if matches!(&json[member.key], b"apiVersion" | b"kind") {
                return Some(start..offset);
            }
        }
    };
    let (first, second) = (next_cut()?, next_cut()?);
    Some([&json[..first.start], &json[first.end..second.start], &json[second.end..]])
}

/// Decodes only the members at `paths`, which is much faster than parsing the whole document.
/// Returns `None` if the scanner cannot handle the input.
pub fn pick(json: &[u8], paths: &[&[&str]]) -> Option<Object> {
    let mut picked = Object::new();
    pick_from(json, 0, paths, &mut picked)?;
    Some(picked)
}

/// Copies the members at `paths` from the object that starts at `open`. Returns the object's end
/// offset.
fn pick_from(json: &[u8], open: usize, paths: &[&[&str]], into: &mut Object) -> Option<usize> {
    let mut offset = first_member_offset(json, open)?;
    if json.get(offset) == Some(&b'}') {
        return Some(offset + 1);
    }
    loop {
        let (key, start) = scan_key(json, offset)?;
        let key = std::str::from_utf8(&json[key]).ok()?;
        let subpaths = paths.iter().filter_map(|path| path.split_first());
        let subpaths: Vec<_> =
            subpaths.filter(|(first, _)| **first == key).map(|(_, rest)| rest).collect();
        let end = if subpaths.is_empty() {
            skip_value(json, start)?
        } else if into.contains_key(key) {
            return None;
        } else if json[start] == b'{' && subpaths.iter().all(|rest| !rest.is_empty()) {
            let mut inner = Object::new();
            let end = pick_from(json, start, &subpaths, &mut inner)?;
            into.insert(key.to_owned(), inner.into());
            end
        } else {
            let end = skip_value(json, start)?;
            into.insert(key.to_owned(), decode_value(&json[start..end]).ok()?.0);
            end
        };
        match after_value(json, end)? {
            AfterValue::Member(next) => offset = next,
            AfterValue::End(end) => return Some(end),
        }
    }
}

/// Returns `json` with its `metadata.resourceVersion` and one annotation set. Everything else is
/// copied unchanged, except for trailing whitespace. The annotation key must not need escaping.
pub fn with_server_fields(
    json: &[u8],
    resource_version: &str,
    annotation: (&'static str, &str),
) -> Result<Vec<u8>, Error> {
    let json = json.trim_ascii_end();
    let spliced = outline(json)
        .and_then(|found| splice_server_fields(json, &found, resource_version, annotation));
    spliced.map_or_else(|| set_in_object(json, resource_version, annotation), Ok)
}

fn outline(json: &[u8]) -> Option<MetadataOutline> {
    let (metadata_start, metadata) = metadata_members(json)?;
    let annotations = match find_member(json, &metadata, "annotations") {
        Some(member) if json[member.value.start] == b'{' => scan_members(json, member.value.start)?,
        _ => Vec::new(),
    };
    Some(MetadataOutline { metadata_start, metadata, annotations })
}

/// Like [`with_server_fields`], but first validates the JSON. Also returns the result of
/// [`scan_meta`].
pub fn validate_with_server_fields(
    json: &[u8],
    resource_version: &str,
    annotation: (&'static str, &str),
) -> Result<(Vec<u8>, MetaSummary), Error> {
    let json = json.trim_ascii();
    if json.first() == Some(&b'{')
        && let Some(found) = Parser::new(json, usize::MAX)?.outline(DEPTH_MAX)?
        && has_canonical_keys(json, &found.metadata)
        && has_canonical_keys(json, &found.annotations)
        && let Some(out) = splice_server_fields(json, &found, resource_version, annotation)
    {
        return Ok((out, MetaSummary::read(json, &found.metadata)?));
    }
    let out = set_in_object(json, resource_version, annotation)?;
    let scanned = scan_meta(&out)?;
    Ok((out, scanned))
}

fn set_in_object(
    json: &[u8],
    resource_version: &str,
    annotation: (&'static str, &str),
) -> Result<Vec<u8>, Error> {
    let mut object = decode_stored(json)?;
    object.set_meta("resourceVersion", resource_version);
    object.set_annotation(annotation.0, annotation.1);
    Ok(to_go_vec(&object))
}

/// Returns whether the keys are sorted, unique and free of escapes.
fn has_canonical_keys(json: &[u8], members: &[Member]) -> bool {
    let key = |member: &Member| &json[member.key.clone()];
    members.is_sorted_by(|a, b| key(a) < key(b))
        && members.iter().all(|member| !key(member).contains(&b'\\'))
}

fn splice_server_fields(
    json: &[u8],
    MetadataOutline { metadata_start: metadata_at, metadata, annotations }: &MetadataOutline,
    resource_version: &str,
    (key, value): (&'static str, &str),
) -> Option<Vec<u8>> {
    if metadata.is_empty() {
        return None;
    }
    let mut values = Vec::with_capacity(64);
    write_go_string(resource_version, &mut values);
    let version_end = values.len();
    write_go_string(value, &mut values);
    let (version, value) = values.split_at(version_end);
    let annotation;
    let annotations_edit = match find_member(json, metadata, "annotations") {
        Some(member) if json[member.value.start] == b'{' => {
            let start = member.value.start;
            set_member(json, start, annotations, key, [b"", value, b""])
        }
        _ => {
            annotation = [b"{\"", key.as_bytes(), b"\":", value].concat();
            set_member(json, *metadata_at, metadata, "annotations", [b"", &annotation, b"}"])
        }
    };
    let version = [b"", version, b""];
    let mut edits =
        [annotations_edit, set_member(json, *metadata_at, metadata, "resourceVersion", version)];
    // The sort is stable, so `annotations` stays before `resourceVersion` if both are inserted at
    // the same offset.
    edits.sort_by_key(|edit| edit.at.start);
    let n_added: usize = edits.iter().flat_map(Edit::pieces).map(<[u8]>::len).sum();
    let n_removed: usize = edits.iter().map(|edit| edit.at.len()).sum();
    let mut out = Vec::with_capacity(json.len() + n_added - n_removed);
    let mut from = 0;
    for edit in edits {
        out.extend_from_slice(&json[from..edit.at.start]);
        edit.pieces().for_each(|piece| out.extend_from_slice(piece));
        from = edit.at.end;
    }
    out.extend_from_slice(&json[from..]);
    Some(out)
}

/// A replacement for part of a document.
struct Edit<'a> {
    at: Range<usize>,
    before: [&'a [u8]; 4],
    value: [&'a [u8]; 3],
    after: &'a [u8],
}

impl<'a> Edit<'a> {
    fn pieces(&self) -> impl Iterator<Item = &'a [u8]> {
        self.before.into_iter().chain(self.value).chain([self.after])
    }
}

/// Returns an edit that sets `key` in the object starting at `open`. It replaces an existing value
/// or inserts the member in key order.
fn set_member<'a>(
    json: &[u8],
    open: usize,
    members: &[Member],
    key: &'a str,
    value: [&'a [u8]; 3],
) -> Edit<'a> {
    if let Some(member) = find_member(json, members, key) {
        return Edit { at: member.value.clone(), before: [b""; 4], value, after: b"" };
    }
    let next = members.iter().find(|m| json[m.key.clone()] > *key.as_bytes());
    let (at, comma, after): (_, &[u8], &[u8]) = match (next, members.last()) {
        (Some(next), _) => (next.key.start - 1, b"", b","),
        (None, Some(last)) => (last.value.end, b",", b""),
        (None, None) => (open + 1, b"", b""),
    };
    Edit { at: at..at, before: [comma, b"\"", key.as_bytes(), b"\":"], value, after }
}

fn find_member<'a>(json: &[u8], members: &'a [Member], key: &str) -> Option<&'a Member> {
    members.iter().find(|m| &json[m.key.clone()] == key.as_bytes())
}

/// Returns the members of the object that starts at `open`. Returns `None` if it is not a
/// well-formed object, a key contains escapes, or the keys are unsorted and could hide a duplicate.
fn scan_members(json: &[u8], open: usize) -> Option<Vec<Member>> {
    let mut offset = first_member_offset(json, open)?;
    // Enough for typical metadata.
    let mut out: Vec<Member> = Vec::with_capacity(12);
    if json.get(offset) == Some(&b'}') {
        return Some(out);
    }
    loop {
        let (found, next) = scan_member(json, offset)?;
        if out.last().is_some_and(|m| json[m.key.clone()] >= json[found.key.clone()]) {
            return None;
        }
        out.push(found);
        match next {
            Some(next) => offset = next,
            None => return Some(out),
        }
    }
}

/// Returns the offset of the first member of the object that starts at `open`.
fn first_member_offset(json: &[u8], open: usize) -> Option<usize> {
    let offset = skip_space(json, open);
    (json.get(offset) == Some(&b'{')).then(|| skip_space(json, offset + 1))
}

/// Returns the member that starts at `at` and the offset of the next member, if any.
fn scan_member(json: &[u8], at: usize) -> Option<(Member, Option<usize>)> {
    let (key, start) = scan_key(json, at)?;
    let end = skip_value(json, start)?;
    let member = Member { key, value: start..end };
    match after_value(json, end)? {
        AfterValue::Member(next) => Some((member, Some(next))),
        AfterValue::End(_) => Some((member, None)),
    }
}

/// Returns the key range (without quotes) and value offset of the member that starts at `at`.
pub(super) fn scan_key(json: &[u8], at: usize) -> Option<(Range<usize>, usize)> {
    if json.get(at) != Some(&b'"') {
        return None;
    }
    let end = skip_string(json, at)?;
    let key = at + 1..end - 1;
    if memchr::memchr(b'\\', &json[key.clone()]).is_some() {
        return None;
    }
    let colon = skip_space(json, end);
    (json.get(colon) == Some(&b':')).then(|| (key, skip_space(json, colon + 1)))
}

/// The position after a member's value: the start of the next member or the end of the object.
enum AfterValue {
    Member(usize),
    End(usize),
}

fn after_value(json: &[u8], value_end: usize) -> Option<AfterValue> {
    let offset = skip_space(json, value_end);
    match json.get(offset)? {
        b',' => Some(AfterValue::Member(skip_space(json, offset + 1))),
        b'}' => Some(AfterValue::End(offset + 1)),
        _ => None,
    }
}

fn skip_space(json: &[u8], mut at: usize) -> usize {
    while json.get(at).is_some_and(u8::is_ascii_whitespace) {
        at += 1;
    }
    at
}

/// The number of bytes of a string to scan before switching to `memchr`.
const SHORT_STRING_BYTES: usize = 16;

/// Returns the offset just past the string that starts at `at`.
fn skip_string(json: &[u8], mut at: usize) -> Option<usize> {
    at += 1;
    // For short strings, a plain loop is faster than a vectorised search.
    for _ in 0..SHORT_STRING_BYTES {
        match json.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    loop {
        at += memchr::memchr2(b'"', b'\\', json.get(at..)?)?;
        match json[at] {
            b'"' => return Some(at + 1),
            _ => at += 2,
        }
    }
}

/// Returns the offset just past the value that starts at `at`.
fn skip_value(json: &[u8], mut at: usize) -> Option<usize> {
    match json.get(at)? {
        b'"' => return skip_string(json, at),
        b'{' | b'[' => {}
        _ => {
            let end = json[at..]
                .iter()
                .position(|b| matches!(b, b',' | b'}' | b']' | b' ' | b'\n' | b'\t' | b'\r'));
            return Some(end.map_or(json.len(), |n| at + n));
        }
    }
    let mut depth = 0_usize;
    loop {
        match json.get(at)? {
            b'"' => {
                at = skip_string(json, at)?;
                continue;
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
        if depth == 0 {
            return Some(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::json::decode;

    const CLUSTER: &str = "kcp.io/cluster";

    #[test]
    fn picks_members() {
        let paths: &[&[&str]] = &[&["metadata", "name"], &["metadata", "labels"], &["spec"]];
        for (json, want) in [
            (
                r#"{"kind":"}","metadata":{"a":[{}],"labels":{"b":"c"},"name":"n"},"spec":{"x":1}}"#,
                r#"{"metadata":{"labels":{"b":"c"},"name":"n"},"spec":{"x":1}}"#,
            ),
            (r#"{ "spec" : [ 1 ] , "metadata" : { } }"#, r#"{"metadata":{},"spec":[1]}"#),
            (r#"{"metadata":null}"#, r#"{"metadata":null}"#),
            ("{}", "{}"),
            (r#"{"spec":1,"spec":2}"#, "-"),
            (r#"{"metadata":{"n\u0061me":"n"}}"#, "-"),
            (r#"{"spec":{"#, "-"),
            ("[]", "-"),
        ] {
            let got =
                pick(json.as_bytes(), paths).map_or("-".into(), |o| Value::from(o).to_string());
            assert_eq!(got, want, "{json}");
        }
    }

    fn check(json: &str, want: &str) {
        let out = with_server_fields(json.as_bytes(), "7", (CLUSTER, "c1"))
            .map(|b| String::from_utf8(b).expect("UTF-8"));
        assert_eq!(out.unwrap_or_else(|e| e.to_string()), want, "{json}");
    }

    #[test]
    fn sets_server_fields() {
        check(
            "{\"metadata\":{}}\n",
            r#"{"metadata":{"annotations":{"kcp.io/cluster":"c1"},"resourceVersion":"7"}}"#,
        );
        check(
            r#"{"a":{"metadata":1},"metadata":{"name":"n","uid":"u"},"z":"}\"{"}"#,
            r#"{"a":{"metadata":1},"metadata":{"annotations":{"kcp.io/cluster":"c1"},"name":"n","resourceVersion":"7","uid":"u"},"z":"}\"{"}"#,
        );
        check(
            r#"{"metadata":{"annotations":{"a":"b","z":"y"},"name":"n","resourceVersion":"3"}}"#,
            r#"{"metadata":{"annotations":{"a":"b","kcp.io/cluster":"c1","z":"y"},"name":"n","resourceVersion":"7"}}"#,
        );
        check(
            r#"{"metadata": {"annotations": {"kcp.io/cluster": "forged"} , "name": "n"} }"#,
            r#"{"metadata": {"annotations": {"kcp.io/cluster": "c1"} , "name": "n","resourceVersion":"7"} }"#,
        );
        check(
            r#"{"metadata":{"annotations":null}}"#,
            r#"{"metadata":{"annotations":{"kcp.io/cluster":"c1"},"resourceVersion":"7"}}"#,
        );
        check(
            r#"{"metadata":{"annotations":{}}}"#,
            r#"{"metadata":{"annotations":{"kcp.io/cluster":"c1"},"resourceVersion":"7"}}"#,
        );
    }

    #[test]
    fn falls_back_to_full_parse() {
        check(
            r#"{"kind":"X"}"#,
            r#"{"kind":"X","metadata":{"annotations":{"kcp.io/cluster":"c1"},"resourceVersion":"7"}}"#,
        );
        check(
            r#"{"metadata":{"annotations":{"kcp\u002eio/cluster":"forged"}}}"#,
            r#"{"metadata":{"annotations":{"kcp.io/cluster":"c1"},"resourceVersion":"7"}}"#,
        );
        check(
            r#"{"metadata":{"resourceVersion":"1","resourceVersion":"2"}}"#,
            r#"{"metadata":{"annotations":{"kcp.io/cluster":"c1"},"resourceVersion":"7"}}"#,
        );
        check("[]", "json: cannot unmarshal array into Go value of type map[string]interface {}");
        check(r#"{"metadata":{"a":["#, "unexpected end of JSON input");
    }

    #[test]
    fn strips_type_meta() {
        for (json, want) in [
            (
                r#"{"aggregationRule":{"kind":1},"apiVersion":"v1","data":{"kind":"}"},"kind":"A","metadata":{}}"#,
                r#"{"aggregationRule":{"kind":1},"data":{"kind":"}"},"metadata":{}}"#,
            ),
            (
                r#"{"kind":"A","apiVersion":"v1","metadata":{"kind":2}}"#,
                r#"{"metadata":{"kind":2}}"#,
            ),
            (r#"{"apiVersion":"v1","metadata":{},"kind":"A"}"#, "-"),
            (r#"{"apiVersion":"v1","metadata":{}}"#, "-"),
            (r#"{"apiVersion":"v1","k\u0069nd":"A","metadata":{}}"#, "-"),
            ("{}", "-"),
            ("[]", "-"),
        ] {
            let got =
                without_type_meta(json.as_bytes()).map_or_else(|| b"-".to_vec(), |p| p.concat());
            assert_eq!(String::from_utf8(got).expect("UTF-8"), want, "{json}");
        }
    }

    #[test]
    fn scans_metadata() {
        let json = br#"{"apiVersion":"v1","kind":"Pod","metadata":{"creationTimestamp":"t","deletionTimestamp":"d","generation":3,"labels":{"b":"2","a":"\u0031"},"managedFields":[{"name":"no"}],"name":"n","namespace":"ns","resourceVersion":"9","uid":"u"},"spec":{"metadata":{}}}"#;
        let scanned = scan_meta(json).expect("scans");
        assert_eq!(scanned, MetaSummary::from_object(&decode(json).expect("parses").object));
        assert_eq!(
            (&*scanned.labels[0].0, &*scanned.labels[0].1, scanned.deleting),
            ("a", "1", true)
        );
        assert!(!scan_meta(br#"{"metadata":{"deletionTimestamp":null}}"#).expect("scans").deleting);
    }

    fn json_value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            "[a-z\\\\\"{}<é]{0,4}".prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 12, 3, |inner| {
            let key = "metadata|annotations|kcp.io/cluster|resourceVersion|[a-z\\\\\"{}]{0,3}";
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                prop::collection::btree_map(key, inner, 0..4)
                    .prop_map(|m| Value::Object(m.into_iter().collect())),
            ]
        })
    }

    proptest! {
        /// Splicing must give the same result as parsing, setting the fields and re-encoding.
        #[test]
        fn splice_equals_parse(metadata in json_value(), rest in json_value()) {
            let mut object = Object::new();
            object.insert("metadata".into(), metadata);
            object.insert("spec".into(), rest);
            let spliced = with_server_fields(&to_go_vec(&object), "12", (CLUSTER, "root")).expect("an object");
            object.set_meta("resourceVersion", "12");
            object.set_annotation(CLUSTER, "root");
            prop_assert_eq!(String::from_utf8(spliced).expect("UTF-8"), super::super::to_go_string(&object));
        }
    }
}

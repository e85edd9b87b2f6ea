//! Tests for set operations and `FieldsV1` serialization.

use serde_json::json;

use super::*;

/// Builds a set from space-separated paths such as `a.b a`.
fn set(paths: &str) -> Set {
    let path = |text: &str| text.split('.').map(Element::field).collect::<Vec<_>>();
    let mut set = Set::default();
    paths.split_whitespace().for_each(|text| set.insert(&path(text)));
    set
}

fn text(set: &Set) -> String {
    let mut out = Vec::new();
    set.for_each_path(&mut |path| out.push(crate::element::Path(path).to_string()[1..].to_owned()));
    out.join(" ")
}

#[test]
fn set_operations() {
    for (a, b, union, both, difference, recursive) in [
        ("", "", "", "", "", ""),
        ("a", "", "a", "", "a", "a"),
        ("a b", "b c", "a b c", "b", "a", "a"),
        ("a a.x", "a", "a a.x", "a", "a.x", ""),
        ("a.x a.y", "a.x", "a.x a.y", "a.x", "a.y", "a.y"),
        ("a a.x.p a.x.q", "a.x", "a a.x a.x.p a.x.q", "", "a a.x.p a.x.q", "a"),
        ("b.x", "a.x b.y", "a.x b.x b.y", "", "b.x", "b.x"),
    ] {
        let (a, b) = (set(a), set(b));
        assert_eq!(text(&Set::union([a.clone(), b.clone()])), union);
        assert_eq!(text(&Set::union([b.clone(), Set::default(), a.clone()])), union);
        assert_eq!(text(&a.intersection(&b)), both);
        assert_eq!(text(&a.clone().difference(&b)), difference);
        assert_eq!(text(&a.clone().recursive_difference(&b)), recursive);
        assert!(a.intersection(&b).is_subset(&a) && a.is_subset(&Set::union([b, a.clone()])));
    }
    assert!(!set("a.x").is_subset(&set("a")));
}

#[test]
fn fields_v1_round_trips() {
    for value in [
        json!({}),
        json!({"f:a": {}, "f:b": {".": {}, "f:c": {}}}),
        json!({"f:list": {"k:{\"port\":443}": {".": {}, "f:port": {}}, "k:{\"port\":80}": {}, "v:10": {}, "v:9": {}, "i:2": {}}}),
    ] {
        assert_eq!(Set::from_value(&value).unwrap().to_value(), value);
    }
    // A node without children is a member. Unknown element types are skipped.
    let read = Set::from_value(&json!({"f:a": null, "x:b": {}, "f:c": {"x:d": {}}})).unwrap();
    assert_eq!(read.to_value(), json!({"f:a": {}, "f:c": {}}));
    for (bad, want) in [
        (json!({"f:a": 1}), "ReadMapCB: expect { or n, but found number"),
        (json!({"f:a": {"b": {}}}), "parsing key as path element: key must be 2 characters long:"),
    ] {
        assert_eq!(Set::from_value(&bad).unwrap_err().to_string(), want);
    }
}

#[test]
fn numbers_sort_as_numbers() {
    let read = Set::from_value(&json!({"v:10": {}, "v:9": {}, "v:1e1": {}})).unwrap();
    assert_eq!(text(&read), "=9] =10]");
}

//! Fuzzes the parsers for URLs, selectors, quantities, regular expressions, string formats and
//! JSONPath.

use std::borrow::Cow;

use fp_go::quantity::Quantity;
use fp_go::{Budget, netip, regexp, strfmt, time, url as go_url};
use fp_object::jsonpath::{self, JsonPath};
use fp_object::names;
use fp_object::selector::{FieldSelector, LabelSelector};
use serde_json::json;

use super::input::{parse_args, str_arg};
use crate::{FuzzTarget, InputFormat, seeds};

fn with_hostile(texts: &[&str]) -> Vec<Vec<u8>> {
    let handwritten = texts.iter().map(|text| text.as_bytes().to_vec());
    handwritten.chain(seeds::hostile()).collect()
}

fn utf8(input: &[u8]) -> &str {
    std::str::from_utf8(input).expect("the mutator keeps text UTF-8")
}

pub const URL: FuzzTarget = FuzzTarget {
    name: "url",
    format: InputFormat::Text,
    words: &[
        "/",
        "/clusters/",
        "*",
        "root:a",
        "/services/",
        "/apis/",
        "/api/v1",
        "%2f",
        "%",
        "..",
        "?",
    ],
    seeds: || {
        with_hostile(&[
            "/clusters/root:org:ws/apis/apps.example.dev/v1/namespaces/a/things/x/status?watch=1&a=%41",
            "/clusters/*/api/v1/configmaps?labelSelector=a%3Db&limit=500",
            "/services/apiexport/root/x/clusters/*/apis/a/v1/b",
            "/openapi/v3/apis/a.b/v1?hash=AB",
            "/readyz/etcd?verbose",
            "/api/v1/namespaces/a/finalize",
            "https://a.example/clusters/root/version",
            "/clusters/root/",
            "//",
            "/a/../b",
            "/%00",
        ])
    },
    check: |input| {
        let Ok(target) = fp_base::url::parse(utf8(input)) else { return };
        let _ = fp_base::url::route(&target.path);
        let _ = fp_base::url::query_pairs(target.query.as_deref().unwrap_or(""));
    },
};

pub const GO_URL: FuzzTarget = FuzzTarget {
    name: "go_url",
    format: InputFormat::Text,
    words: &["://", "@", "[::1]", ":", "%zz", "%41", "?", "#", "//", ";", "&", "=", "+"],
    seeds: || {
        with_hostile(&[
            "https://user:pw@example.dev:8443/a%2fb/c?x=1&y=a+b#part",
            "http://[fe80::1%25en0]:80/",
            "mailto:a@b.example",
            "//host/path",
            "/path?a;b&c",
            "http://a b/",
            "http://[::1",
            ":",
        ])
    },
    check: |input| {
        for parse in [go_url::parse_url, go_url::parse_request_uri] {
            let Ok(url) = parse(utf8(input)) else { continue };
            let _ = (url.host_and_port(), url.escaped_path(), url.query(), url.to_string());
        }
    },
};

pub const LABEL_SELECTOR: FuzzTarget = FuzzTarget {
    name: "label_selector",
    format: InputFormat::Text,
    words: &["in", "notin", "(", ")", "!", "=", "==", "!=", ",", ">", "<", "a.example/b"],
    seeds: || {
        with_hostile(&[
            "a=b,c!=d,e in (f, g),h notin (i),!j,k,l>1,m<2",
            "x.example/y==z",
            "in in (in)",
            "a in ()",
            "a=,b",
            "!",
            " a = b ",
        ])
    },
    check: |input| {
        let Ok(selector) = LabelSelector::parse(utf8(input)) else { return };
        let labels = [("a".into(), "b".into()), ("e".into(), "f".into()), ("l".into(), "5".into())];
        let formatted = selector.to_string();
        let again = LabelSelector::parse(&formatted).expect("parse the formatted selector");
        assert_eq!(again.to_string(), formatted);
        assert_eq!(selector.matches(&labels), again.matches(&labels), "{formatted}");
        let _ = selector.requires_exact("a");
    },
};

pub const FIELD_SELECTOR: FuzzTarget = FuzzTarget {
    name: "field_selector",
    format: InputFormat::Text,
    words: &["metadata.name", "=", "==", "!=", ",", "\\", "\\,", "\\="],
    seeds: || {
        with_hostile(&[
            "metadata.name=a,metadata.namespace!=b",
            r"spec.x==a\,b\=c\\d",
            "a=",
            "=a",
            ",,",
            r"a=\x",
        ])
    },
    check: |input| {
        let Ok(selector) = FieldSelector::parse(utf8(input)) else { return };
        let formatted = selector.to_string();
        let again = FieldSelector::parse(&formatted).expect("parse the formatted selector");
        assert_eq!(again.to_string(), formatted);
        let value_of = |field: &str| Cow::Owned(field.to_owned());
        assert_eq!(selector.matches(value_of), again.matches(value_of), "{formatted}");
    },
};

pub const QUANTITY: FuzzTarget = FuzzTarget {
    name: "quantity",
    format: InputFormat::Text,
    words: &["Ki", "Ei", "m", "n", "k", "e", "E", "+", "-", ".", "e-", "e2147483647"],
    seeds: || {
        with_hostile(&[
            "0",
            "100m",
            "1.5Gi",
            "1e3",
            "-1E",
            "+2.",
            ".5",
            "12345678901234567890",
            "1e-2147483648",
            "9223372036854775807Ei",
            "0.000000000000001",
            "1n",
        ])
    },
    check: |input| {
        let Ok(quantity) = Quantity::parse(utf8(input)) else { return };
        let formatted = quantity.to_string();
        let again = Quantity::parse(&formatted).expect("parse the formatted quantity");
        assert_eq!(again.to_string(), formatted);
        assert_eq!(quantity.signum(), again.signum(), "{formatted}");
        for other in ["1", "-0.5", "7Ei", "1e-9"] {
            let other = Quantity::parse(other).expect("a quantity");
            let _ = (quantity.plus(&other), quantity.minus(&other), quantity.cmp(&other));
        }
        let _ = (quantity.as_i64(), quantity.approximate_f64(), quantity.is_integer());
    },
};

pub const REGEXP: FuzzTarget = FuzzTarget {
    name: "regexp",
    format: InputFormat::Text,
    words: &[
        "(?",
        "(?i)",
        "(?P<a>",
        "[[:alpha:]]",
        "[^",
        "]",
        "{1000}",
        "{,",
        "*?",
        "\\pL",
        "\\Q",
        "\\E",
        "\\x{",
        "|",
        "^",
        "$",
        "\\b",
        "&&",
        "--",
    ],
    seeds: || {
        with_hostile(&[
            r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]+)*$",
            r"(?i:a|b){2,5}?\d+\s\w[^\D\n]",
            r"\p{Greek}\PL[\p{L}&&a]",
            r"((a{0,30}){0,30})",
            r"(?P<n>x)|(?:y)(?s).\z",
            r"\Q.*\E\x{10FFFF}\07",
            r"[[:^word:]-z]",
            "(((((((((a*)*)*)*)*)*)*)*)*)$",
        ])
    },
    check: |input| {
        let budget = Budget::default();
        let Ok(regexp) = regexp::compile(utf8(input), &budget) else { return };
        for text in ["", "abc-0.example", "a\u{e9}\n\u{10ffff}", &"a".repeat(1_000)] {
            let _ = regexp.is_match(text, &budget);
        }
    },
};

pub const FORMATS: FuzzTarget = FuzzTarget {
    name: "formats",
    format: InputFormat::Text,
    words: &["T", "Z", "+", ":", "-", ".", "::", "/", "%", "=", "ffff"],
    seeds: || {
        with_hostile(&[
            "2024-02-29T12:30:45.123456Z",
            "0000-01-01",
            "9999-12-31T23:59:60+23:59",
            "192.168.0.1/16",
            "fe80::1%eth0",
            "::ffff:1.2.3.4",
            "2001:db8::/128",
            "f47ac10b-58cc-4372-a567-0e02b2c3d479",
            "aGk=",
            "a.example/b-c_d",
            "*.example.dev",
            "127.0.0.1",
        ])
    },
    check: |input| {
        let text = utf8(input);
        let _ = (strfmt::is_uuid(text, None), strfmt::is_base64(text), strfmt::is_date(text));
        let _ = (strfmt::is_date_time(text), netip::parse_addr(text), fp_go::quote(text));
        if let Ok(prefix) = netip::parse_prefix(text) {
            let _ = prefix.masked();
        }
        if let Some(at) = time::parse(text) {
            let _ = (time::format(at), time::format_micro(at));
        }
        let checks = [
            names::dns1123_label_errors,
            names::dns1123_subdomain_errors,
            names::dns1035_label_errors,
            names::qualified_name_errors,
            names::label_value_errors,
            names::config_map_key_errors,
        ];
        for check in checks {
            let _ = check(text);
        }
        let _ = names::generate(text);
    },
};

pub const JSONPATH: FuzzTarget = FuzzTarget {
    name: "jsonpath",
    format: InputFormat::Json,
    words: &["path", "value", "..", "[*]", "[?(@.a==1)]", "[-1:]", "['a','b']", ".a\\.b", "a", "b"],
    seeds: || {
        let value = json!({"a": [{"a": 1, "b": "x"}, {"a": 2}, [1, 2, 3]], "b": {"a.b": null, "a": {"a": []}}});
        let paths = [
            ".a[0].b",
            ".b['a.b']",
            ".a[*]",
            "..a",
            "..",
            ".a[?(@.a==1)].b",
            ".a[-2:]",
            ".a[::2]",
            "['a','b']",
            "$.a[2][0:3:1]",
            ".a[?(@..a>\"x\")]",
            "..[?(@.a<=2)]..a",
            ".",
            "[",
            "",
        ];
        let long = ["..a".repeat(1_000), "[*]".repeat(1_000), "[?(@".repeat(500)];
        let paths = paths.map(String::from).into_iter().chain(long);
        let handwritten = paths.map(|path| json!({"path": path, "value": value}));
        seeds::encode(
            handwritten.chain([json!({"path": "..a..a..a", "value": seeds::deep(1_000)})]),
        )
    },
    check: |input| {
        let Some(args) = parse_args(input) else { return };
        let Ok(path) = JsonPath::compile(str_arg(&args, "path")) else { return };
        let value = args.get("value").cloned().unwrap_or_default();
        let found = path.eval(&value, &Budget::default());
        assert_eq!(path.first(&value, &Budget::default()), found.first().copied());
        if let Some(first) = found.first() {
            let _ = jsonpath::print(first);
        }
    },
};

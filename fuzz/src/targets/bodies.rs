//! Fuzzes the JSON and YAML decoders for request bodies.

use fp_object::{Value, json, partial, yaml};

use crate::{FuzzTarget, InputFormat, seeds};

pub const JSON: FuzzTarget = FuzzTarget {
    name: "json",
    format: InputFormat::Bytes,
    words: &[
        "{", "}", "[", "]", ",", ":", "null", "true", "\"a\"", "\\u", "\\ud83d", "e+", "metadata",
    ],
    seeds: || {
        let objects = seeds::objects().into_iter().step_by(40).map(Into::into);
        let handwritten: [&[u8]; 3] = [
            br#"{"a": [1, -2.5e3, true, null, "\u00e9\n\ud83d\ude00<&>"], "b": {"c": {}, "c": []}}"#,
            br#"{"metadata":{"name":"a","labels":{"a":"b"},"managedFields":[]},"kind":"K"}"#,
            br#"{"metadata":{"name":1,"name":[{}],"uid":"u"},"metadata":null}"#,
        ];
        let handwritten = handwritten.map(<[u8]>::to_vec);
        handwritten
            .into_iter()
            .chain(seeds::encode(objects))
            .chain(seeds::hostile_bytes())
            .collect()
    },
    check: |input| {
        let _ = json::scan_meta(input);
        let _ = (json::metadata_slice(input), partial::from_json(input, "v1"));
        assert_eq!(
            json::validate_with_server_fields(input, "1", ("kcp.io/cluster", "c")).is_ok(),
            json::decode_stored(input).is_ok()
        );
        let Ok((value, strict)) = json::decode_value(input) else { return };
        let _ = json::strict_message(&strict);
        let plain = json::to_vec(&value);
        assert_eq!(json::encoded_len(&value), plain.len());
        if has_negative_zero(&value) {
            return;
        }
        for text in [plain.clone(), json::to_go_vec(&value)] {
            let (again, strict) = json::decode_value(&text).expect("decode the encoded value");
            assert!(strict.is_empty(), "{strict:?}");
            assert!(json::to_vec(&again) == plain, "the value changed in a round trip");
        }
        if let Ok(decoded) = json::decode(input) {
            let _ = partial::from_object(&decoded.object, "v1");
            json::scan_meta(&plain).expect("scan the encoded value");
        }
    },
};

/// Detects -0.0, which doesn't round-trip: Go encodes it as `-0`, which decodes as the integer 0.
fn has_negative_zero(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.as_f64().is_some_and(|n| n == 0.0 && n.is_sign_negative()),
        Value::Array(items) => items.iter().any(has_negative_zero),
        Value::Object(map) => map.values().any(has_negative_zero),
        _ => false,
    }
}

pub const YAML: FuzzTarget = FuzzTarget {
    name: "yaml",
    format: InputFormat::Bytes,
    words: &[
        "- ",
        ": ",
        "\n",
        "\n  ",
        "&a ",
        "*a",
        "<<: *a",
        "|",
        ">-",
        "!!binary ",
        "!!str ",
        "---",
        "...",
        "{",
        "}",
        "[",
        "]",
        "\"",
        "'",
        "# ",
        "%YAML 1.1\n",
        "? ",
        "~",
        "0x1F",
        "0o7",
        ".inf",
        "1_000",
        "yes",
        "2001-01-01",
        "\t",
    ],
    seeds: || {
        let bomb: String = (0..12)
            .map(|at| format!("a{at}: &a{at} [{}]\n", format!("*a{},", at.max(1) - 1).repeat(9)))
            .collect();
        let handwritten = [
            bomb.replacen("*a0,", "x,", 9),
            "a: &x {b: 1}\nc: {<<: *x, d: [*x, *x]}\n".into(),
            "a: |\n  text\n   more\nb: >-\n  folded\n\n  text\n? key\n: value\n".into(),
            "- - - 1\n    - 0b11\n  - .NaN\n- 'it''s'\n- \"\\x41\\u00e9\\\n  x\"\n".into(),
            "- ".repeat(2_600),
            "a: 1\na: 2\n---\nb: 3\n".into(),
            "1: a\ntrue: b\nnull: c\n1.5: d\n[a]: e\n".into(),
        ];
        let handwritten = handwritten.map(String::into_bytes).into_iter();
        handwritten.chain(seeds::yaml()).chain(seeds::hostile_bytes()).collect()
    },
    check: |input| {
        let Ok((value, _)) = yaml::decode_value(input) else { return };
        let text = yaml::to_string(&value);
        let (again, strict) = yaml::decode_value(text.as_bytes())
            .unwrap_or_else(|error| panic!("cannot decode the encoded value: {error}"));
        assert!(strict.is_empty(), "{strict:?}");
        assert!(json::to_vec(&again) == json::to_vec(&value), "the value changed in a round trip");
    },
};

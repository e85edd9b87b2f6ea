//! Tests malformed and oversized request bodies.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use super::*;

#[test]
fn rejects_yaml_alias_bombs() {
    let fixture = Fixture::start();
    let level = |n: usize, item: &str| {
        let items = [item; 9].join(",");
        format!("a{n}: &a{n} [{items}]\n")
    };
    let lists: String = (0..9)
        .map(|n| level(n, &if n == 0 { "x".into() } else { format!("*a{}", n - 1) }))
        .collect();
    let maps: String = (0..9)
        .map(|n| {
            let value = if n == 0 { "x".to_owned() } else { format!("*a{}", n - 1) };
            let members: Vec<String> = (0..9).map(|m| format!("k{m}: {value}")).collect();
            format!("a{n}: &a{n} {{{}}}\n", members.join(", "))
        })
        .collect();
    // Only a few nodes, but each is a long string.
    let long = format!("a: &a {}\nb: [{}]\n", "x".repeat(1 << 20), vec!["*a"; 1000].join(","));
    let recursive = "a: &a [*a]\n".to_owned();
    for (what, body) in
        [("lists", lists), ("maps", maps), ("strings", long), ("recursion", recursive)]
    {
        let cost = fixture.check_and_measure(what, "400 [BadRequest]", || {
            fixture.send_body("POST", CONFIG_MAPS, YAML, &body)
        });
        // The server has to read 1 MiB of this body before it reaches the aliases.
        let cpu_ms = if what == "strings" { 30 } else { 10 };
        cost.assert_within_slack(&format!("alias bomb of {what}"), cpu_ms, PEAK_MIB);
    }
}

#[test]
fn rejects_oversized_bodies() {
    let fixture = Fixture::start();
    const LIMIT: usize = 3 << 20;
    let cost = fixture.check_and_measure("3 MiB + 1", "413 [RequestEntityTooLarge]", || {
        fixture.send_body("POST", CONFIG_MAPS, JSON, vec![b' '; LIMIT + 1])
    });
    cost.assert_within_slack("3 MiB + 1", 100, PEAK_MIB);
    // A body exactly at the limit is read in full, and then fails to parse.
    fixture.check(
        "3 MiB",
        &fixture.send_body("POST", CONFIG_MAPS, JSON, vec![b' '; LIMIT]),
        "400 [BadRequest]",
    );
    for length in ["9223372036854775808", "9223372036854775807", "1099511627776"] {
        let cost = fixture.check_and_measure(length, "413 [RequestEntityTooLarge]", || {
            let mut raw = fixture.server.connect("http/1.1");
            raw.write(&fixture.head("POST", &format!("Content-Length: {length}\r\n")));
            raw.read_response()
        });
        cost.assert_within_slack(&format!("Content-Length {length}"), 10, PEAK_MIB);
    }
    let cost = fixture.check_and_measure("endless chunks", "413 [RequestEntityTooLarge]", || {
        let mut raw = fixture.server.connect("http/1.1");
        raw.write(&fixture.head("POST", "Transfer-Encoding: chunked\r\n"));
        let chunk = [b"10000\r\n".as_slice(), &[b' '; 0x10000], b"\r\n"].concat();
        // Keep sending until the server stops reading.
        for _ in 0..16 * LIMIT / 0x10000 {
            if !raw.try_write(&chunk) {
                break;
            }
        }
        raw.read_response()
    });
    cost.assert_within_slack("endless chunks", 100, PEAK_MIB);
    // The limit also applies to PATCH and DELETE.
    let patch =
        fixture.send_body("PATCH", &format!("{CONFIG_MAPS}/x"), MERGE, vec![b' '; LIMIT + 1]);
    fixture.check("a patch", &patch, "413 [RequestEntityTooLarge]");
    let delete =
        fixture.send_body("DELETE", &format!("{CONFIG_MAPS}/x"), JSON, vec![b' '; LIMIT + 1]);
    fixture.check("a delete", &delete, "413 [RequestEntityTooLarge]");
}

/// This test is slow because it waits for the server's one-minute request deadline.
#[test]
fn stalled_bodies_time_out() {
    let fixture = Fixture::start();
    let stall = |framing: &str, start: &[u8]| {
        let mut raw = fixture.server.connect("http/1.1");
        raw.set_read_timeout(Duration::from_secs(120));
        raw.write(&[fixture.head("POST", framing), start.to_vec()].concat());
        raw
    };
    let mut stalled = [
        stall("Content-Length: 100\r\n", b"{\"metadata\":"),
        stall("Transfer-Encoding: chunked\r\n", b"5\r\n{\"met\r\n"),
        // The declared length is over the limit, so the server must not wait for the deadline.
        stall("Content-Length: 3145729\r\n", b"{"),
    ];
    fixture.server.assert_alive("bodies that stall");
    let responses: Vec<String> =
        stalled.iter_mut().map(|raw| raw.read_response().code_and_reason()).collect();
    assert_eq!(responses, ["504 [Timeout]", "504 [Timeout]", "413 [RequestEntityTooLarge]"]);
    fixture.server.assert_alive("bodies that stalled");
}

#[test]
fn validates_duplicate_and_unknown_fields() {
    let fixture = Fixture::start();
    fixture.create_widget_crd(json!({"type": "object", "properties": {"a": {"type": "string"}}}));
    let config_map = |name: &str| {
        format!(r#"{{"metadata":{{"name":"{name}"}},"data":{{"a":"first","a":"last"}},"zzz":1}}"#)
    };
    let widget = |name: &str| {
        format!(
            r#"{{"apiVersion":"example.dev/v1","kind":"Widget","metadata":{{"name":"{name}"}},"spec":{{"a":"first","a":"last","zzz":1}}}}"#
        )
    };
    let yaml =
        |name: &str| format!("metadata: {{name: {name}}}\ndata:\n  a: first\n  a: last\nzzz: 1\n");
    type Body<'a> = &'a dyn Fn(&str) -> String;
    let bodies: [(&str, &str, Body<'_>, &str); 3] = [
        (CONFIG_MAPS, JSON, &config_map, "/data/a"),
        (CONFIG_MAPS, YAML, &yaml, "/data/a"),
        (WIDGETS, JSON, &widget, "/spec/a"),
    ];
    for (index, (target, media, body, duplicate_field)) in bodies.into_iter().enumerate() {
        let post = |mode: &str| {
            let name = format!("n{index}-{}", mode.to_lowercase());
            fixture.send_body(
                "POST",
                &format!("{target}?fieldValidation={mode}"),
                media,
                body(&name),
            )
        };
        let strict = post("Strict");
        fixture.check("Strict", &strict, "400 [BadRequest]");
        for word in ["strict decoding error", "unknown field", "zzz"] {
            assert!(strict.text().contains(word), "{word}: {}", strict.text());
        }
        let warned = post("Warn");
        assert_eq!(warned.code, 201, "{}", warned.text());
        let warnings: Vec<&str> = warned
            .headers
            .iter()
            .filter(|(name, _)| name == "warning")
            .map(|(_, value)| value.as_str())
            .collect();
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(warnings.iter().all(|w| w.starts_with("299 - ")), "{warnings:?}");
        let ignored = post("Ignore");
        assert_eq!(ignored.code, 201, "{}", ignored.text());
        assert_eq!(ignored.header("warning"), None);
        for created in [warned, ignored] {
            let object = created.json();
            assert_eq!(object.pointer(duplicate_field), Some(&json!("last")), "{object}");
            assert!(!created.text().contains("zzz"), "{object}");
        }
        let wrong = post("Nope");
        fixture.check("an unknown mode", &wrong, "422 [Invalid]");
    }
}

#[test]
fn rejects_invalid_unicode() {
    let fixture = Fixture::start();
    fixture
        .create_widget_crd(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    let data = |member: &[u8]| {
        [br#"{"metadata":{"name":"text"},"data":{"#.as_slice(), member, b"}}"].concat()
    };
    let spec = |member: &[u8]| {
        let head = br#"{"apiVersion":"example.dev/v1","kind":"Widget","metadata":{"name":"text"},"spec":{"#;
        [head.as_slice(), member, b"}}"].concat()
    };
    let members: [(&str, &[u8]); 8] = [
        ("invalid UTF-8 in a value", b"\"a\":\"\xff\""),
        ("invalid UTF-8 in a key", b"\"\xc3\x28\":\"a\""),
        ("an overlong form", b"\"a\":\"\xc0\xaf\""),
        ("a surrogate in UTF-8", b"\"a\":\"\xed\xa0\x80\""),
        ("a lone high surrogate in a value", br#""a":"\ud800""#),
        ("a lone low surrogate in a value", br#""a":"\udc00""#),
        ("a lone surrogate in a key", br#""\ud800":"a""#),
        ("a surrogate before another character", br#""a":"\ud800\u0041""#),
    ];
    for (what, member) in members {
        fixture.check(
            what,
            &fixture.send_body("POST", CONFIG_MAPS, JSON, data(member)),
            "400 [BadRequest]",
        );
        fixture.check(
            what,
            &fixture.send_body("POST", WIDGETS, JSON, spec(member)),
            "400 [BadRequest]",
        );
        let patch = [b"{\"data\":{".as_slice(), member, b"}}"].concat();
        let target = format!("{CONFIG_MAPS}/kube-root-ca.crt");
        fixture.check(what, &fixture.send_body("PATCH", &target, MERGE, patch), "400 [BadRequest]");
    }
    let yaml = b"metadata: {name: text}\ndata: {a: \"\xff\"}\n";
    fixture.check("YAML", &fixture.send_body("POST", CONFIG_MAPS, YAML, yaml), "400 [BadRequest]");
    // A complete surrogate pair is valid.
    let pair = fixture.send_body("POST", CONFIG_MAPS, JSON, data(br#""a":"\ud83d\ude00""#));
    assert_eq!(pair.json()["data"]["a"], "😀");
}

#[test]
fn rejects_invalid_and_out_of_range_numbers() {
    let fixture = Fixture::start();
    fixture.create_widget_crd(json!({"type": "object", "properties": {
        "n": {"type": "integer", "format": "int64"},
        "i": {"type": "integer", "format": "int32"},
        "f": {"type": "number"},
        "any": {"x-kubernetes-preserve-unknown-fields": true},
    }}));
    let spec = |text: &str| {
        format!(
            r#"{{"apiVersion":"example.dev/v1","kind":"Widget","metadata":{{"name":"n"}},"spec":{{{text}}}}}"#
        )
    };
    let post = |text: &str| fixture.send_body("POST", WIDGETS, JSON, spec(text));
    let digits = "9".repeat(100_000);
    for number in ["1e400", "-1e400", "NaN", "Infinity", "-Infinity", &digits, "1.", "0x10", "01"] {
        for field in ["n", "f", "any"] {
            let what = &number[..number.len().min(12)];
            let cost = fixture.check_and_measure(what, "400 [BadRequest]", || {
                post(&format!("\"{field}\":{number}"))
            });
            cost.assert_within_slack(what, 10, PEAK_MIB);
        }
    }
    for text in ["\"n\":9223372036854775808", "\"n\":-9223372036854775809", "\"i\":2147483648"] {
        fixture.check(text, &post(text), "422 [Invalid]");
    }
    for number in [".nan", ".inf", "-.inf", "1e400"] {
        let text = format!(
            "apiVersion: example.dev/v1\nkind: Widget\nmetadata: {{name: n}}\nspec: {{any: {number}}}\n"
        );
        let response = fixture.send_body("POST", WIDGETS, YAML, text);
        fixture.check(number, &response, "400 [BadRequest]");
    }
    // Kubernetes decodes built-in resources into Go types, so a number that doesn't fit is a
    // decoding error rather than a validation error.
    let lease = "/clusters/root/apis/coordination.k8s.io/v1/namespaces/default/leases";
    for number in ["2147483648", "1.5", "1e400", "\"1\"", "9223372036854775808"] {
        let body =
            format!(r#"{{"metadata":{{"name":"n"}},"spec":{{"leaseDurationSeconds":{number}}}}}"#);
        fixture.check(number, &fixture.send_body("POST", lease, JSON, body), "400 [BadRequest]");
    }
}

#[test]
fn rejects_malformed_protobuf() {
    let fixture = Fixture::start();
    let field = |tag: u8, bytes: &[u8]| {
        let mut out = vec![tag << 3 | 2];
        let mut length = bytes.len();
        while length >= 0x80 {
            out.push(length as u8 | 0x80);
            length >>= 7;
        }
        out.push(length as u8);
        [out.as_slice(), bytes].concat()
    };
    // The envelope: a TypeMeta, then the object's bytes.
    let envelope = |version: &str, kind: &str, raw: &[u8]| {
        let meta = [field(1, version.as_bytes()), field(2, kind.as_bytes())].concat();
        [b"k8s\0".as_slice(), &field(1, &meta), &field(2, raw)].concat()
    };
    let map = |raw: &[u8]| envelope("v1", "ConfigMap", raw);
    let bodies: Vec<(&str, Vec<u8>)> = vec![
        ("no magic", map(b"")[4..].to_vec()),
        ("wrong magic", [b"k9s\0".as_slice(), &map(b"")[4..]].concat()),
        ("nothing", Vec::new()),
        ("JSON", br#"{"metadata":{"name":"a"}}"#.to_vec()),
        ("a truncated varint", map(&[0x0a, 0x80])),
        (
            "a varint of eleven bytes",
            map(&[0x0a, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1]),
        ),
        ("a length of 2^31", map(&[0x0a, 0x80, 0x80, 0x80, 0x80, 0x08])),
        ("a length of 2^63", map(&[0x0a, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 1])),
        (
            "an oversized envelope length",
            [b"k8s\0".as_slice(), &[0x12, 0xff, 0xff, 0xff, 0xff, 0x07]].concat(),
        ),
        ("invalid UTF-8 in a name", map(&field(1, &field(1, b"a\xff")))),
        ("invalid UTF-8 in a key", map(&field(2, &field(1, b"a\xff")))),
        ("a group", map(&[0x0b])),
        ("field 0", map(&[0x02, 0x00])),
        ("a wrong wire type", map(&[0x08, 0x01])),
        ("a truncated map entry", map(&[0x12, 0x03, 0x0a, 0x05, b'a'])),
    ];
    for (what, body) in bodies {
        let cost = fixture.check_and_measure(what, "400 [BadRequest]", || {
            fixture.send_body("POST", CONFIG_MAPS, PROTOBUF, &body)
        });
        cost.assert_within_slack(what, 10, PEAK_MIB);
    }
    // An empty message is an object without a name.
    fixture.check(
        "only the magic",
        &fixture.send_body("POST", CONFIG_MAPS, PROTOBUF, b"k8s\0"),
        "422 [Invalid]",
    );
    // Nest JSONSchemaProps through `not` (field 27). Each length prefix depends on the contents, so
    // build from the inside out.
    let mut schema = Vec::new();
    for _ in 0..10_000 {
        let mut outer = vec![0xda, 0x01];
        let mut length = schema.len();
        while length >= 0x80 {
            outer.push(length as u8 | 0x80);
            length >>= 7;
        }
        outer.push(length as u8);
        outer.extend_from_slice(&schema);
        schema = outer;
    }
    // spec.versions[0].schema.openAPIV3Schema.
    let version = [field(1, b"v1"), field(4, &field(1, &schema))].concat();
    let body = envelope(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        &field(2, &field(7, &version)),
    );
    let cost = fixture.check_and_measure("10,000 schemas", "400 [BadRequest]", || {
        fixture.send_body("POST", CRDS, PROTOBUF, &body)
    });
    cost.assert_within_slack("10,000 nested schemas", 10, PEAK_MIB);
    fixture.create_widget_crd(json!({"type": "object"}));
    let response =
        fixture.send_body("POST", WIDGETS, PROTOBUF, envelope("example.dev/v1", "Widget", b""));
    fixture.check("a custom resource", &response, "415 [UnsupportedMediaType]");
}

#[test]
fn rejects_unsupported_media_types() {
    let fixture = Fixture::start();
    for media in ["text/xml", "text/plain", "application/x-www-form-urlencoded", "x", "*/*"] {
        let response = fixture.send_body("POST", CONFIG_MAPS, media, "<a/>");
        fixture.check(media, &response, "415 [UnsupportedMediaType]");
    }
    for media in ["text/xml", "application/json", "application/yaml", PROTOBUF] {
        let response =
            fixture.send_body("PATCH", &format!("{CONFIG_MAPS}/kube-root-ca.crt"), media, "{}");
        fixture.check(media, &response, "415 [UnsupportedMediaType]");
    }
    for accept in [
        "image/png",
        "text/html",
        "application/json;q=0",
        "application/json;as=Table;v=v9;g=meta.k8s.io",
    ] {
        let accept = [("Accept", accept)];
        for target in [
            CONFIG_MAPS.to_owned(),
            format!("{CONFIG_MAPS}/kube-root-ca.crt"),
            format!("{CONFIG_MAPS}?watch=1"),
        ] {
            let response = fixture.send("GET", &target, &accept, b"");
            fixture.check(&format!("{target} {accept:?}"), &response, "406 [NotAcceptable]");
        }
    }
    // An object followed by 100 MiB of spaces. It would be valid if the server decompressed it.
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    gzip.write_all(br#"{"metadata":{"name":"inflated"}}"#).expect("compress");
    for _ in 0..100 {
        gzip.write_all(&[b' '; 1 << 20]).expect("compress");
    }
    let bomb = gzip.finish().expect("compress");
    for encoding in [None, Some(("Content-Encoding", "gzip"))] {
        let headers: Vec<_> = [("Content-Type", JSON)].into_iter().chain(encoding).collect();
        let cost = fixture.check_and_measure("a gzip bomb", "400 [BadRequest]", || {
            fixture.send("POST", CONFIG_MAPS, &headers, &bomb)
        });
        cost.assert_within_slack("gzip bomb", 10, PEAK_MIB);
    }
}

/// These bodies take far more memory when parsed than on the wire.
#[test]
fn rejects_bodies_with_too_many_small_values() {
    let fixture = Fixture::start();
    fixture
        .create_widget_crd(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    const LENGTH: usize = (3 << 20) - 1024;
    let many = |value: &str| vec![value; LENGTH / (value.len() + 1)].join(",");
    for value in
        ["{\"\":0}", "{}", "[]", "[0]", "0", "\"\"", "null", "[[0]]", "[0,0]", "{\"a\":{\"a\":0}}"]
    {
        let object = format!(
            r#"{{"apiVersion":"example.dev/v1","kind":"Widget","metadata":{{"name":"m"}},"spec":{{"a":[{}]}}}}"#,
            many(value)
        );
        for media in [JSON, YAML] {
            let (response, cost) =
                fixture.server.measure(|| fixture.send_body("POST", WIDGETS, media, &object));
            assert!(matches!(response.code, 400 | 413), "{value}: {}", response.code_and_reason());
            // Allow twice the memory limit for parsed values, and as much time as an accepted body
            // takes.
            cost.assert_within_slack(
                &format!("{value} as {media}: {}", response.code_and_reason()),
                500,
                32,
            );
            fixture.server.assert_alive(value);
        }
    }
    // Repeat one deeply nested key. A naive error report would include its path for every
    // duplicate.
    let deep = "{\"a\":".repeat(2_400);
    let duplicates = "\"b\":0,".repeat(400_000);
    let body = format!("{deep}{{{duplicates}\"b\":0}}{}", "}".repeat(2_400));
    let cost = fixture.check_and_measure("400,000 duplicates", "400 [BadRequest]", || {
        fixture.send_body("POST", &format!("{WIDGETS}?fieldValidation=Strict"), JSON, &body)
    });
    cost.assert_within_slack("400,000 duplicates in 2,400 levels", 100, PEAK_MIB);
}

impl Fixture {
    /// Builds the request head for a ConfigMap write. `framing` is the `Content-Length` or
    /// `Transfer-Encoding` header.
    fn head(&self, method: &str, framing: &str) -> Vec<u8> {
        format!(
            "{method} {CONFIG_MAPS} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\
             Content-Type: application/json\r\n{framing}\r\n",
            self.admin_token
        )
        .into_bytes()
    }
}

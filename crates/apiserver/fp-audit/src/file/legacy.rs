//! Kubernetes' one-line text format (apiserver's `audit/format.go`).

use std::fmt::Write;
use std::io;

use fp_object::Value;

/// Each field's label, its JSON pointer in the event, and its default value.
const FIELDS: [(&str, &str, &str); 12] = [
    ("id", "/auditID", ""),
    ("stage", "/stage", ""),
    ("ip", "/sourceIPs/0", "<unknown>"),
    ("method", "/verb", ""),
    ("user", "/user/username", "<none>"),
    ("groups", "/user/groups", "<none>"),
    ("as", "/impersonatedUser/username", "<self>"),
    ("asgroups", "/impersonatedUser/groups", "<lookup>"),
    ("user-agent", "/userAgent", ""),
    ("namespace", "/objectRef/namespace", "<none>"),
    ("uri", "/requestURI", ""),
    ("response", "/responseStatus/code", "<deferred>"),
];

/// Converts JSON lines to the legacy format.
pub fn format(lines: &[u8]) -> io::Result<String> {
    let mut out = String::new();
    for line in lines.split_inclusive(|&b| b == b'\n') {
        // Tenants control the objects, so they are skipped rather than parsed.
        let fields: std::collections::BTreeMap<&str, &serde_json::value::RawValue> =
            serde_json::from_slice(line)?;
        let fields = fields.into_iter().filter(|(key, _)| !key.ends_with("Object"));
        let parsed = fields.map(|(key, raw)| Ok((key, serde_json::from_str::<Value>(raw.get())?)));
        let event = parsed.collect::<io::Result<Value>>()?;
        out.push_str(event["requestReceivedTimestamp"].as_str().unwrap_or_default());
        out.push_str(" AUDIT:");
        for (label, pointer, absent) in FIELDS {
            let text = match event.pointer(pointer) {
                None => absent.to_owned(),
                Some(Value::String(text)) => text.clone(),
                Some(other) => other.to_string().trim_matches(['[', ']']).to_owned(),
            };
            let _ = write!(out, " {label}={text:?}");
        }
        out.push('\n');
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_event_becomes_one_line() {
        let event =
            br#"{"requestReceivedTimestamp":"T","user":{"username":"a\nb","groups":["x","y"]}}"#;
        expect_test::expect![[r#"
            T AUDIT: id="" stage="" ip="<unknown>" method="" user="a\nb" groups="\"x\",\"y\"" as="<self>" asgroups="<lookup>" user-agent="" namespace="<none>" uri="" response="<deferred>"
        "#]]
        .assert_eq(&super::format(event).unwrap());
    }
}

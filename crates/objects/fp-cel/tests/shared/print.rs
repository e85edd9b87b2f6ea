//! Formats values the way `tests/tools/celoracle` does.

use fp_cel::Val;
use fp_cel::value::{format_double, format_duration, format_timestamp};
use fp_go::quote;

/// A function that formats values of library types.
pub type PrintOpaque = fn(&Val<'_>) -> Option<String>;

/// Formats a value as a CEL expression. Map entries are sorted by their text.
pub fn print(val: &Val<'_>, opaque: PrintOpaque) -> String {
    match val {
        Val::Null => "null".into(),
        Val::Bool(b) => b.to_string(),
        Val::Int(n) => n.to_string(),
        Val::Uint(n) => format!("{n}u"),
        Val::Double(d) => {
            let text = format_double(*d);
            let whole = !text.contains(['.', 'e', 'I', 'N']);
            if whole { format!("{text}.0") } else { text }
        }
        Val::String(s) => quote(s),
        Val::Bytes(bytes) => {
            let hex: String = hex::encode(bytes);
            format!("b\"{hex}\"")
        }
        Val::Duration(nanos) => {
            format!("google.protobuf.Duration({})", quote(&format_duration(*nanos)))
        }
        Val::Timestamp(at) => {
            format!("google.protobuf.Timestamp({})", quote(&format_timestamp(*at)))
        }
        Val::Type(ty) => format!("type({})", ty.name()),
        Val::Optional(Some(value)) => format!("optional.of({})", print(value, opaque)),
        Val::Optional(None) => "optional.none()".into(),
        Val::List(list) => {
            let items =
                list.iter().map(|item| item.map_or_else(|e| e.to_string(), |v| print(&v, opaque)));
            format!("[{}]", items.collect::<Vec<_>>().join(", "))
        }
        Val::Map(map) => {
            let entry = |key: Val<'_>| {
                let value = map.find(&key).ok().flatten();
                format!(
                    "{}: {}",
                    print(&key, opaque),
                    value.map(|v| print(&v, opaque)).unwrap_or_default()
                )
            };
            let mut entries: Vec<String> = map.keys().into_iter().map(entry).collect();
            entries.sort();
            format!("{{{}}}", entries.join(", "))
        }
        Val::Opaque(value) => opaque(val).unwrap_or_else(|| format!("{}()", value.type_name())),
        Val::Unknown(_) => "unknown()".into(),
    }
}

//! `metadata.managedFields`: who manages what, and when they last changed it.

use std::collections::BTreeMap;

use fp_go::time;
use fp_object::meta::Meta;
use fp_object::{Object, Value, json};

use crate::set::{self, Set};

/// How many managers an object may have. Kubernetes knows no limit; it keeps ten that update.
pub const MANAGERS_MAX: usize = 1_000;

const FIELDS_TYPE: &str = "FieldsV1";

/// Who wrote, and how. One who applies is the same manager in every version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Manager {
    pub name: String,
    pub applies: bool,
    /// Empty for one who applies.
    pub api_version: String,
    pub subresource: String,
}

/// What a manager manages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    pub set: Set,
    /// The version that the set is of.
    pub api_version: String,
    pub applied: bool,
    /// RFC 3339.
    pub time: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Managed {
    pub shares: BTreeMap<Manager, Share>,
}

/// Why a list is no managed fields: Kubernetes' words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("operation must be `Apply` or `Update`")]
    Operation,
    #[error("apiVersion must not be empty")]
    ApiVersion,
    #[error("missing fieldsType in managed fields entry {0}")]
    NoFieldsType(usize),
    #[error("invalid fieldsType {} in managed fields entry {at}", fp_go::quote(.text))]
    FieldsType { text: String, at: usize },
    #[error("error decoding versioned set: error decoding set: {0}")]
    Set(#[from] set::Error),
    #[error("more than {MANAGERS_MAX} managers")]
    TooMany,
}

impl Manager {
    /// The JSON text that Kubernetes tells managers apart by, and sorts them by.
    pub fn identity(&self) -> String {
        let mut out = String::from("{");
        for (key, value) in [
            ("manager", self.name.as_str()),
            ("operation", self.operation()),
            ("apiVersion", &self.api_version),
            ("subresource", &self.subresource),
        ] {
            if !value.is_empty() {
                let comma = if out.len() > 1 { "," } else { "" };
                out.push_str(&format!("{comma}\"{key}\":{}", json::to_go_string(&value)));
            }
        }
        out.push('}');
        out
    }

    fn operation(&self) -> &'static str {
        if self.applies { "Apply" } else { "Update" }
    }
}

/// The list in an object's metadata: `None` when there is none, as with null.
pub fn entries(object: &Object) -> Option<&Vec<Value>> {
    object.at(&["metadata", "managedFields"])?.as_array()
}

impl Managed {
    pub fn decode(entries: &[Value]) -> Result<Self, Error> {
        if entries.len() > MANAGERS_MAX {
            return Err(Error::TooMany);
        }
        let mut shares = BTreeMap::new();
        for (at, entry) in entries.iter().enumerate() {
            let (manager, share) = decode(entry, at)?;
            shares.insert(manager, share);
        }
        Ok(Self { shares })
    }

    /// Writes the list into an object; without managers there is none.
    pub fn encode_into(&self, object: &mut Object) {
        if self.shares.is_empty() {
            object.remove_at(&["metadata", "managedFields"]);
            return;
        }
        let mut all: Vec<(&Manager, &Share, i64)> = Vec::with_capacity(self.shares.len());
        for (manager, share) in &self.shares {
            all.push((manager, share, seconds(share.time.as_deref())));
        }
        all.sort_by(|(a, share_a, at_a), (b, share_b, at_b)| {
            (!share_a.applied, at_a, &a.name, &share_a.api_version, &a.subresource).cmp(&(
                !share_b.applied,
                at_b,
                &b.name,
                &share_b.api_version,
                &b.subresource,
            ))
        });
        let list = all.into_iter().map(|(manager, share, _)| encode(manager, share));
        object.set_meta("managedFields", list.collect::<Vec<_>>());
    }
}

/// A time's seconds since 1970, by which managers are sorted.
pub(crate) fn seconds(text: Option<&str>) -> i64 {
    text.and_then(time::parse).map_or(0, |at| at.unix_timestamp())
}

fn decode(entry: &Value, at: usize) -> Result<(Manager, Share), Error> {
    let text = |key: &str| entry.get(key).and_then(Value::as_str).unwrap_or("");
    let applied = match text("operation") {
        "Apply" => true,
        "Update" => false,
        _ => return Err(Error::Operation),
    };
    let api_version = text("apiVersion");
    if api_version.is_empty() {
        return Err(Error::ApiVersion);
    }
    match text("fieldsType") {
        FIELDS_TYPE => {}
        "" => return Err(Error::NoFieldsType(at)),
        other => return Err(Error::FieldsType { text: other.into(), at }),
    }
    let set = entry.get("fieldsV1").map(Set::from_value).transpose()?.unwrap_or_default();
    let manager = Manager {
        name: text("manager").into(),
        applies: applied,
        api_version: if applied { String::new() } else { api_version.into() },
        subresource: text("subresource").into(),
    };
    let time = entry.get("time").and_then(Value::as_str).map(str::to_owned);
    Ok((manager, Share { set, api_version: api_version.into(), applied, time }))
}

fn encode(manager: &Manager, share: &Share) -> Value {
    let mut out = Object::new();
    let operation = if share.applied { "Apply" } else { "Update" };
    for (key, text) in [
        ("manager", manager.name.as_str()),
        ("operation", operation),
        ("apiVersion", &share.api_version),
        ("time", share.time.as_deref().unwrap_or("")),
        ("fieldsType", FIELDS_TYPE),
        ("subresource", &manager.subresource),
    ] {
        if !text.is_empty() {
            out.insert(key.into(), text.into());
        }
    }
    out.insert("fieldsV1".into(), share.set.to_value());
    out.into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn entries_come_back_sorted() {
        let entry = |manager: &str, operation: &str, time: &str| {
            json!({"manager": manager, "operation": operation, "apiVersion": "v1", "time": time,
                "fieldsType": "FieldsV1", "fieldsV1": {"f:data": {}}})
        };
        let list = [
            entry("c", "Update", "2026-01-01T00:00:00Z"),
            entry("b", "Update", "2025-12-31T23:00:00-02:00"),
            entry("a", "Update", "2026-01-01T00:00:00Z"),
            entry("z", "Apply", "2026-01-02T00:00:00Z"),
        ];
        let mut object = Object::new();
        Managed::decode(&list).unwrap().encode_into(&mut object);
        let names: Vec<&Value> =
            entries(&object).unwrap().iter().map(|entry| &entry["manager"]).collect();
        assert_eq!(names, ["z", "a", "c", "b"]);
    }

    #[test]
    fn what_is_wrong_is_said() {
        for (entry, want) in [
            (json!({}), "operation must be `Apply` or `Update`"),
            (json!({"operation": "Apply"}), "apiVersion must not be empty"),
            (
                json!({"operation": "Apply", "apiVersion": "v1"}),
                "missing fieldsType in managed fields entry 0",
            ),
            (
                json!({"operation": "Apply", "apiVersion": "v1", "fieldsType": "V2"}),
                "invalid fieldsType \"V2\" in managed fields entry 0",
            ),
        ] {
            assert_eq!(Managed::decode(&[entry]).unwrap_err().to_string(), want);
        }
        let many = vec![json!({}); MANAGERS_MAX + 1];
        assert_eq!(Managed::decode(&many), Err(Error::TooMany));
    }

    #[test]
    fn identity_is_kubernetes() {
        let manager = Manager {
            name: "a<".into(),
            applies: false,
            api_version: "v1".into(),
            subresource: "status".into(),
        };
        let want = r#"{"manager":"a\u003c","operation":"Update","apiVersion":"v1","subresource":"status"}"#;
        assert_eq!(manager.identity(), want);
    }
}

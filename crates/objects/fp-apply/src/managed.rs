//! Decodes and encodes `metadata.managedFields`.

use std::collections::BTreeMap;

use fp_go::time;
use fp_object::meta::Meta;
use fp_object::{Object, Value, json};

use crate::set::{self, Set};

/// The maximum number of managers per object. Kubernetes only limits `Update` managers, to ten.
pub const MANAGERS_MAX: usize = 1_000;

const FIELDS_TYPE: &str = "FieldsV1";

/// The identity of a manager. An `Apply` manager has the same identity in all API versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Manager {
    pub name: String,
    pub is_apply: bool,
    /// Empty for an `Apply` manager.
    pub api_version: String,
    pub subresource: String,
}

/// The fields that one manager owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnedFields {
    pub set: Set,
    /// The API version that the paths in `set` refer to.
    pub api_version: String,
    pub applied: bool,
    /// The time of the last change, in RFC 3339 format.
    pub time: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManagedFields {
    pub managers: BTreeMap<Manager, OwnedFields>,
}

/// An invalid `managedFields` list. The messages match Kubernetes.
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
    /// Returns the JSON string that Kubernetes uses to identify and sort managers.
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
        if self.is_apply { "Apply" } else { "Update" }
    }
}

/// Returns an object's `managedFields` list, or `None` if it is missing or null.
pub fn entries(object: &Object) -> Option<&Vec<Value>> {
    object.at(&["metadata", "managedFields"])?.as_array()
}

impl ManagedFields {
    pub fn decode(entries: &[Value]) -> Result<Self, Error> {
        if entries.len() > MANAGERS_MAX {
            return Err(Error::TooMany);
        }
        let mut managers = BTreeMap::new();
        for (at, entry) in entries.iter().enumerate() {
            let (manager, owned) = decode(entry, at)?;
            managers.insert(manager, owned);
        }
        Ok(Self { managers })
    }

    /// Writes `managedFields` to an object, or removes the field if there are no managers.
    pub fn encode_into(&self, object: &mut Object) {
        if self.managers.is_empty() {
            object.remove_at(&["metadata", "managedFields"]);
            return;
        }
        let mut all: Vec<(&Manager, &OwnedFields, i64)> = Vec::with_capacity(self.managers.len());
        for (manager, owned) in &self.managers {
            all.push((manager, owned, unix_seconds(owned.time.as_deref())));
        }
        all.sort_by(|(a, owned_a, time_a), (b, owned_b, time_b)| {
            (!owned_a.applied, time_a, &a.name, &owned_a.api_version, &a.subresource).cmp(&(
                !owned_b.applied,
                time_b,
                &b.name,
                &owned_b.api_version,
                &b.subresource,
            ))
        });
        let list = all.into_iter().map(|(manager, owned, _)| encode(manager, owned));
        object.set_meta("managedFields", list.collect::<Vec<_>>());
    }
}

/// Converts a timestamp to Unix seconds for sorting. A missing or invalid one becomes 0.
pub(crate) fn unix_seconds(text: Option<&str>) -> i64 {
    text.and_then(time::parse).map_or(0, |at| at.unix_timestamp())
}

fn decode(entry: &Value, at: usize) -> Result<(Manager, OwnedFields), Error> {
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
        is_apply: applied,
        api_version: if applied { String::new() } else { api_version.into() },
        subresource: text("subresource").into(),
    };
    let time = entry.get("time").and_then(Value::as_str).map(str::to_owned);
    Ok((manager, OwnedFields { set, api_version: api_version.into(), applied, time }))
}

fn encode(manager: &Manager, owned: &OwnedFields) -> Value {
    let mut out = Object::new();
    let operation = if owned.applied { "Apply" } else { "Update" };
    for (key, text) in [
        ("manager", manager.name.as_str()),
        ("operation", operation),
        ("apiVersion", &owned.api_version),
        ("time", owned.time.as_deref().unwrap_or("")),
        ("fieldsType", FIELDS_TYPE),
        ("subresource", &manager.subresource),
    ] {
        if !text.is_empty() {
            out.insert(key.into(), text.into());
        }
    }
    out.insert("fieldsV1".into(), owned.set.to_value());
    out.into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn encodes_entries_in_sorted_order() {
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
        ManagedFields::decode(&list).unwrap().encode_into(&mut object);
        let names: Vec<&Value> =
            entries(&object).unwrap().iter().map(|entry| &entry["manager"]).collect();
        assert_eq!(names, ["z", "a", "c", "b"]);
    }

    #[test]
    fn rejects_invalid_entries() {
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
            assert_eq!(ManagedFields::decode(&[entry]).unwrap_err().to_string(), want);
        }
        let many = vec![json!({}); MANAGERS_MAX + 1];
        assert_eq!(ManagedFields::decode(&many), Err(Error::TooMany));
    }

    #[test]
    fn identity_matches_kubernetes() {
        let manager = Manager {
            name: "a<".into(),
            is_apply: false,
            api_version: "v1".into(),
            subresource: "status".into(),
        };
        let want = r#"{"manager":"a\u003c","operation":"Update","apiVersion":"v1","subresource":"status"}"#;
        assert_eq!(manager.identity(), want);
    }
}

//! Supports migrating from client-side to server-side `kubectl apply`. Fields in the last-applied
//! annotation do not cause conflicts (`managedfields/internal/lastapplied*.go`).

use fp_object::meta::Meta;
use fp_object::object_meta::ANNOTATION_BYTES_MAX;
use fp_object::{Object, Value, json};
use fp_schema::merge::Schema;

use crate::conflict::Conflicts;
use crate::set::Set;
use crate::typed;

const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Returns the fields in the annotation whose live values are unchanged, or `None` if the
/// annotation is missing or unusable.
pub fn unchanged_fields(schema: &Schema, live: &Object, api_version: &str) -> Option<Set> {
    let text = live.annotation(ANNOTATION).filter(|text| !text.is_empty())?;
    let last = json::decode(text.as_bytes()).ok()?.object;
    if last.api_version() != api_version {
        return None;
    }
    typed::validate(schema, live, false).ok()?;
    typed::validate(schema, &last, false).ok()?;
    let changes = typed::compare(schema, &last, live);
    let applied = typed::field_set(schema, &last);
    Some([changes.modified, changes.added, changes.removed].iter().fold(applied, Set::difference))
}

/// Removes the conflicts on `allowed` fields.
pub fn filter_conflicts(conflicts: Conflicts, allowed: &Set) -> Conflicts {
    Conflicts(conflicts.0.into_iter().filter(|c| !allowed.has(&c.path)).collect())
}

/// Updates an existing annotation to match `config`. Removes it instead if the annotations would
/// become too large.
pub fn update_annotation(object: &mut Object, config: &Object) {
    if object.annotation(ANNOTATION).is_none_or(str::is_empty) {
        return;
    }
    let mut config = config.clone();
    config.remove_at(&["metadata", "annotations", ANNOTATION]);
    let text = json::to_go_string(&config) + "\n";
    object.set_annotation(ANNOTATION, &text);
    let annotations = object.map_mut(&["metadata", "annotations"]);
    let length = |value: &Value| value.as_str().map_or(0, str::len);
    let total: usize = annotations.iter().map(|(key, value)| key.len() + length(value)).sum();
    if total > ANNOTATION_BYTES_MAX {
        annotations.remove(ANNOTATION);
    }
}

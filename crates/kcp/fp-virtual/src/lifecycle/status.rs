//! Restricts a hook's changes to a LogicalCluster. It may only remove itself and report conditions.

use std::sync::Arc;

use async_trait::async_trait;
use fp_admission::{Attributes, Plugin};
use fp_kcp::names::group;
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::{Status, StatusSubject};
use fp_object::{Object, Value};

use super::hook::Hook;

/// Prefixes of the condition types that the server's controllers rely on.
const RESERVED_CONDITIONS: [&str; 3] = ["Workspace", "APIBindings", "Ready"];

pub struct OwnStatus(pub Arc<Hook>);

#[async_trait]
impl Plugin for OwnStatus {
    fn name(&self) -> &'static str {
        "virtual.kcp.io/OwnStatus"
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let name = attributes.name;
        let (Some(old), Some(new)) = (attributes.old, object) else {
            return Err(Status::not_found(StatusSubject {
                group: group::CORE,
                resource: "logicalclusters",
                name,
            }));
        };
        check(&self.0, old, new)
            .map_err(|error| Status::invalid(group::CORE, "LogicalCluster", name, &[error]))
    }
}

fn check(hook: &Hook, old: &Object, new: &Object) -> Result<(), FieldError> {
    let field = format!("{}s", hook.noun);
    let (before, after) = (list(old, &field), list(new, &field));
    if before != after && !before.iter().filter(|name| **name != hook.name).eq(after) {
        let message = format!("only removing the {:?} {} is supported", hook.name, hook.noun);
        return Err(FieldError::invalid(format!("status.{field}"), after.to_vec(), message));
    }
    if protected_parts(old, &field) != protected_parts(new, &field) {
        let message = format!(
            "only {field} and conditions may be changed, except for condition types that begin with {}",
            RESERVED_CONDITIONS.join(", ")
        );
        return Err(FieldError::forbidden("status", message));
    }
    Ok(())
}

fn list<'a>(object: &'a Object, field: &str) -> &'a [Value] {
    object.at(&["status", field]).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns a copy of the object without the parts that a hook may change.
fn protected_parts(object: &Object, field: &str) -> Object {
    let mut conditions = list(object, "conditions").to_vec();
    let type_of = |condition: &Value| condition["type"].as_str().unwrap_or_default().to_owned();
    conditions.retain(|c| RESERVED_CONDITIONS.iter().any(|prefix| type_of(c).starts_with(prefix)));
    conditions.sort_by_key(type_of);
    let mut rest = object.clone();
    rest.remove_at(&["metadata", "managedFields"]);
    rest.remove_at(&["status", field]);
    rest.map_mut(&["status"]).insert("conditions".into(), conditions.into());
    rest
}

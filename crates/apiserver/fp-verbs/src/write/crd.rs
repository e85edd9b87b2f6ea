//! Special handling for writes of CustomResourceDefinitions, beyond their strategy.
//!
//! Source: apiextensions' `registry/customresourcedefinition/{etcd,strategy}.go`.

use fp_go::time;
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};
use fp_schema::{ResourceInfo, crd};
use serde_json::json;

use crate::resolved_request::ResolvedRequest;

const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

pub fn is_crd(info: &ResourceInfo) -> bool {
    &*info.gr.group == "apiextensions.k8s.io" && &*info.gr.resource == "customresourcedefinitions"
}

/// The maximum number of JSON objects in a CRD body. This is higher than the limit on schemas per
/// version.
const OBJECTS_MAX: usize = 60_000;

/// Rejects a JSON or flow-style YAML body that contains too many schemas. It counts braces instead
/// of parsing, because the parsed tree would take fifty times as much memory as the body.
pub fn check_body(body: &[u8]) -> Result<(), Status> {
    if body.iter().filter(|b| **b == b'{').count() <= OBJECTS_MAX {
        return Ok(());
    }
    let reason = format!("must not contain more than {OBJECTS_MAX} '{{' characters");
    Err(too_large("", FieldError::invalid("spec.versions", "", reason)))
}

/// Rejects schemas that are too large or too deep, before any code traverses them.
pub fn check_size(crd: &Object) -> Result<(), Status> {
    crd::size_limit_error(crd).map_or(Ok(()), |error| Err(too_large(crd.name(), error)))
}

fn too_large(name: &str, error: FieldError) -> Status {
    Status::invalid("apiextensions.k8s.io", "CustomResourceDefinition", name, &[error])
}

/// The result of validating a CRD. `errors` is `None` for other resources, which are cheap to
/// validate and are validated inline later.
#[derive(Default)]
pub struct CrdValidation {
    pub errors: Option<Vec<FieldError>>,
    pub warnings: Vec<String>,
}

/// Validates a CRD on the thread pool, because that can be slow. `object` is moved to the pool and
/// put back afterwards.
pub async fn validate_on_pool(
    resolved: ResolvedRequest<'_>,
    object: &mut Object,
    old: Option<&Object>,
) -> Result<CrdValidation, Status> {
    let Some(strategy) = resolved.info.strategy.filter(|_| is_crd(resolved.info)) else {
        return Ok(CrdValidation::default());
    };
    let (new, old, sub) = (std::mem::take(object), old.cloned(), resolved.sub);
    let work = move || {
        let errors = match &old {
            Some(old) => (strategy.validate_update)(&new, old, sub),
            None => (strategy.validate)(&new),
        };
        let warnings =
            if errors.is_empty() { crd::warnings(&new, old.as_ref()) } else { Vec::new() };
        (new, CrdValidation { errors: Some(errors), warnings })
    };
    let (new, validation) = resolved.surface.pool.run(resolved.scope, work).await?;
    *object = new;
    Ok(validation)
}

/// Marks a CRD as terminating and adds the finalizer that keeps it until its objects have been
/// deleted.
pub fn mark_deleted(crd: &mut Object) {
    let now = time::now();
    crd.set_meta("deletionTimestamp", now.as_str());
    let mut finalizers: Vec<Value> = crd.finalizers().into_iter().map(Value::from).collect();
    if !finalizers.iter().any(|f| f == CLEANUP_FINALIZER) {
        finalizers.push(CLEANUP_FINALIZER.into());
    }
    crd.set_meta("finalizers", finalizers);
    let condition = json!({
        "type": "Terminating", "status": "True", "lastTransitionTime": now, "reason": "InstanceDeletionPending",
        "message": "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon",
    });
    let status = crd.map_mut(&["status"]);
    let mut conditions = match status.remove("conditions") {
        Some(Value::Array(list)) => list,
        _ => Vec::new(),
    };
    conditions.retain(|c| c["type"] != "Terminating");
    conditions.push(condition);
    status.insert("conditions".into(), conditions.into());
}

//! Admission for LogicalClusters. Copies the initializers and terminators to the status when
//! initialization starts, and prevents users from interfering with the lifecycle.

use std::collections::BTreeSet;

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_auth::{User, effective};
use fp_base::ClusterName;
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::status::Status;
use fp_object::{Object, Value};

use super::context::PluginContext;
use super::errors::forbidden;
use crate::api::{self, LogicalClusterSpec, LogicalClusterStatus, Phase, TypeRef};
use crate::clusters::is_marked_inactive;
use crate::names::{self, group, groups};

pub struct LogicalCluster(pub PluginContext);

/// The groups with unrestricted access to LogicalClusters.
const PRIVILEGED_GROUPS: [&str; 4] = [
    groups::MASTERS,
    groups::LOGICAL_CLUSTER_ADMIN,
    groups::EXTERNAL_LOGICAL_CLUSTER_ADMIN,
    groups::BOOTSTRAPPER,
];

/// Returns whether the user acts on behalf of the server. Warrants are ignored.
pub(super) fn is_privileged(user: &User, cluster: &ClusterName) -> bool {
    effective::in_scope(user, cluster.as_str())
        && PRIVILEGED_GROUPS.iter().any(|g| user.in_group(g))
}

fn starts_initializing(old: &Object, new: &Object) -> bool {
    Phase::of(old) != Phase::Initializing && Phase::of(new) == Phase::Initializing
}

#[async_trait]
impl Plugin for LogicalCluster {
    fn name(&self) -> &'static str {
        "core.kcp.io/LogicalCluster"
    }

    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        if !attributes.is(group::CORE, "logicalclusters")
            || attributes.operation != Operation::Update
        {
            return Ok(());
        }
        if !attributes.old.is_some_and(|old| starts_initializing(old, object)) {
            return Ok(());
        }
        for field in ["initializers", "terminators"] {
            match object.at(&["spec", field]).cloned() {
                Some(list) => object.map_mut(&["status"]).insert(field.into(), list),
                None => object.remove_at(&["status", field]),
            };
        }
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        if !attributes.is(group::CORE, "logicalclusters") {
            return Ok(());
        }
        if attributes.operation == Operation::Delete && *attributes.cluster == ClusterName::root() {
            // Without `root`, no workspace would be accessible and no server could start.
            return Err(forbidden(attributes, object, "the workspace root cannot be deleted"));
        }
        if let (Operation::Update, Some(new)) = (attributes.operation, object) {
            check_object_limit(attributes, new)?;
        }
        if is_privileged(attributes.user, attributes.cluster) {
            return Ok(());
        }
        let error = match (attributes.operation, attributes.old, object) {
            (Operation::Create, ..) => Some("LogicalCluster cannot be created".to_owned()),
            (Operation::Delete, old, _) => {
                let spec: LogicalClusterSpec =
                    old.map(|o| api::parse_field(o, "spec")).unwrap_or_default();
                (!spec.directly_deletable).then(|| "LogicalCluster cannot be deleted".to_owned())
            }
            (Operation::Update, Some(old), Some(new)) => match validate_update(old, new) {
                Some(message) => Some(message),
                None => self.authorize_lifecycle_change(attributes, old, new).await,
            },
            _ => None,
        };
        error.map_or(Ok(()), |message| Err(forbidden(attributes, object, message)))
    }
}

impl LogicalCluster {
    /// Checks that the user may act for the WorkspaceType of each removed initializer or
    /// terminator. Returns an error message if not.
    async fn authorize_lifecycle_change(
        &self,
        attributes: &Attributes<'_>,
        old: &Object,
        new: &Object,
    ) -> Option<String> {
        let (before, after): (LogicalClusterStatus, LogicalClusterStatus) =
            (api::parse_field(old, "status"), api::parse_field(new, "status"));
        if after.terminators.iter().any(|name| !before.terminators.contains(name)) {
            return Some("status.terminators must not grow".into());
        }
        if effective::in_group(attributes.user, attributes.cluster, groups::ADMIN) {
            return None;
        }
        let initializers = before.initializers.iter().filter(|n| !after.initializers.contains(n));
        let terminators = before.terminators.iter().filter(|n| !after.terminators.contains(n));
        let finished = initializers
            .map(|name| ("initialize", name))
            .chain(terminators.map(|name| ("terminate", name)));
        for (verb, name) in finished {
            if !self.may_act_for(attributes.user, verb, name).await {
                return Some(format!("missing verb={verb:?} permission on workspacetype {name}"));
            }
        }
        None
    }

    /// Checks `verb` on the WorkspaceType `name`, which has the form `<cluster>:<name>`.
    async fn may_act_for(&self, user: &User, verb: &str, name: &str) -> bool {
        let Some(type_ref) = TypeRef::parse(name) else { return false };
        let Ok(cluster) = ClusterName::parse(&type_ref.path) else { return false };
        self.0.is_allowed_on_type(user, &cluster, verb, &type_ref.name).await
    }
}

/// Rejects a limit that is not a number, which would otherwise be silently ignored.
fn check_object_limit(attributes: &Attributes<'_>, new: &Object) -> Result<(), Status> {
    let limit = |object: &Object| object.annotation(names::MAX_TOTAL_OBJECTS).map(str::to_owned);
    let before = attributes.old.and_then(limit);
    match limit(new).filter(|value| !value.is_empty() && Some(value) != before.as_ref()) {
        Some(value) if value.parse::<u64>().is_err() => {
            let path = format!("metadata.annotations[{}]", names::MAX_TOTAL_OBJECTS);
            let error = FieldError::invalid(path, value, "must be a whole number");
            Err(forbidden(attributes, Some(new), error))
        }
        _ => Ok(()),
    }
}

fn validate_update(old: &Object, new: &Object) -> Option<String> {
    let created_by = |o: &Object| o.at(&["spec", "createdBy"]).cloned();
    if created_by(old) != created_by(new) {
        let value = created_by(new).unwrap_or(Value::Null);
        return Some(
            FieldError::invalid("spec.createdBy", value, "field is immutable").to_string(),
        );
    }
    let (old_spec, new_spec): (LogicalClusterSpec, LogicalClusterSpec) =
        (api::parse_field(old, "spec"), api::parse_field(new, "spec"));
    let (before, after): (LogicalClusterStatus, LogicalClusterStatus) =
        (api::parse_field(old, "status"), api::parse_field(new, "status"));
    let set = |list: &[String]| list.iter().cloned().collect::<BTreeSet<_>>();
    let (old_initializers, new_initializers) =
        (set(&before.initializers), set(&after.initializers));
    if set(&old_spec.initializers) != set(&new_spec.initializers) {
        return Some("spec.initializers is immutable".into());
    }
    if starts_initializing(old, new) && set(&new_spec.initializers) != new_initializers {
        return Some("status.initializers do not equal spec.initializers".into());
    }
    if !starts_initializing(old, new)
        && after.phase == Phase::Initializing
        && !old_initializers.is_superset(&new_initializers)
    {
        return Some("status.initializers must not grow".into());
    }
    if after.phase != Phase::Initializing && old_initializers != new_initializers {
        return Some("status.initializers is immutable after initialization".into());
    }
    if before.phase == Phase::Initializing
        && after.phase != Phase::Initializing
        && !new_initializers.is_empty()
    {
        return Some("status.initializers is not empty".into());
    }
    if rank(before.phase) > rank(after.phase) {
        return Some(format!(
            "cannot transition from {:?} to {:?}",
            before.phase.as_str(),
            after.phase.as_str()
        ));
    }
    let becomes_inactive = is_marked_inactive(new) && !is_marked_inactive(old);
    if becomes_inactive && after.phase != Phase::Ready {
        let phase = after.phase.as_str();
        return Some(format!(
            "LogicalCluster can only be marked inactive in phase \"Ready\", but is in phase {phase:?}"
        ));
    }
    None
}

/// Orders the phases so that a user's write can only move forward. Phases with rank 0 are reserved
/// for the server.
fn rank(phase: Phase) -> u8 {
    match phase {
        Phase::Scheduling => 2,
        Phase::Initializing => 3,
        Phase::Ready => 4,
        _ => 0,
    }
}

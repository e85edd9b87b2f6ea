//! Enforces the rules for trusted metadata (`crate::trusted`) on every write.

use async_trait::async_trait;
use fp_admission::{Attributes, Operation, Plugin};
use fp_auth::{User, effective};
use fp_base::ClusterName;
use fp_object::Object;
use fp_object::meta::Meta;
use fp_object::status::Status;

use super::errors::forbidden;
use super::logicalcluster;
use crate::names::groups;
use crate::trusted::{Privilege, RULES, Rule, TrustedKey, ValueSource};

pub struct TrustedMetadata;

/// Returns the user's highest privilege in a cluster.
fn privilege(user: &User, cluster: &ClusterName) -> Privilege {
    if logicalcluster::is_privileged(user, cluster) {
        Privilege::Server
    } else if effective::in_group(user, cluster, groups::ADMIN) {
        Privilege::Administrators
    } else {
        Privilege::Anyone
    }
}

/// Returns the rules that a write violates.
fn violated_rules(attributes: &Attributes<'_>, object: &Object) -> Vec<&'static Rule> {
    let gr = &attributes.info.gr;
    let changed = RULES.iter().filter(|rule| {
        rule.applies_to(&gr.group, &gr.resource)
            && rule.required_privilege(attributes.old) > Privilege::Anyone
            && rule.is_changed(attributes.old, object)
    });
    let changed: Vec<&Rule> = changed.collect();
    if changed.is_empty() {
        return changed;
    }
    let privilege = privilege(attributes.user, attributes.cluster);
    changed.into_iter().filter(|rule| rule.required_privilege(attributes.old) > privilege).collect()
}

fn drop_key(object: &mut Object, key: TrustedKey) {
    match key {
        TrustedKey::Annotation(name) => {
            object.remove_at(&["metadata", "annotations", name]);
        }
        TrustedKey::Label(name) => {
            object.remove_at(&["metadata", "labels", name]);
        }
        TrustedKey::Labels(prefix) => {
            object.map_mut(&["metadata", "labels"]).retain(|name, _| !name.starts_with(prefix));
        }
        TrustedKey::Finalizer(name) => object.remove_finalizer(name),
        // Setting these on a new object is an error, which `validate` reports.
        TrustedKey::Finalizers | TrustedKey::Field(_) => {}
    }
}

#[async_trait]
impl Plugin for TrustedMetadata {
    fn name(&self) -> &'static str {
        crate::trusted::PLUGIN
    }

    /// Drops server-owned metadata from new objects, as is done for `uid`, because manifests are
    /// often exported from existing objects. On an update, restores the finalizers that a PUT
    /// omits.
    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        for rule in violated_rules(attributes, object) {
            match (attributes.old, rule.key) {
                (None, key) => drop_key(object, key),
                (Some(old), TrustedKey::Finalizer(name)) if old.finalizers().contains(&name) => {
                    object.add_finalizer(name);
                }
                (Some(old), TrustedKey::Annotation(name))
                    if matches!(rule.source, ValueSource::Preserved | ValueSource::Creation) =>
                {
                    match old.annotation(name) {
                        Some(value) => object.set_annotation(name, value),
                        None => drop_key(object, rule.key),
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn validate(
        &self,
        attributes: &Attributes<'_>,
        object: Option<&Object>,
    ) -> Result<(), Status> {
        let Some(object) = object.filter(|_| attributes.operation != Operation::Delete) else {
            return Ok(());
        };
        let Some(rule) = violated_rules(attributes, object).into_iter().next() else {
            return Ok(());
        };
        let who = match rule.required_privilege(attributes.old) {
            Privilege::Administrators => "members of system:kcp:admin",
            Privilege::Server | Privilege::Anyone => "the server",
        };
        Err(forbidden(attributes, Some(object), format!("{} can only be set by {who}", rule.key)))
    }
}

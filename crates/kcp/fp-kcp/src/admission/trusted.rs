//! Enforces the table of what the server trusts (`crate::trusted`) on every write.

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
use crate::trusted::{Key, RULES, Rule, Source, Writer};

pub struct Trusted;

/// The highest level that the user has in a cluster.
fn level(user: &User, cluster: &ClusterName) -> Writer {
    if logicalcluster::is_privileged(user, cluster) {
        Writer::Server
    } else if effective::in_group(user, cluster, groups::ADMIN) {
        Writer::Administrators
    } else {
        Writer::Anyone
    }
}

/// The rules that a write breaks.
fn broken(attributes: &Attributes<'_>, object: &Object) -> Vec<&'static Rule> {
    let gr = &attributes.info.gr;
    let changed = RULES.iter().filter(|rule| {
        rule.is_for(&gr.group, &gr.resource)
            && rule.writer(attributes.old) > Writer::Anyone
            && rule.is_changed(attributes.old, object)
    });
    let changed: Vec<&Rule> = changed.collect();
    if changed.is_empty() {
        return changed;
    }
    let level = level(attributes.user, attributes.cluster);
    changed.into_iter().filter(|rule| rule.writer(attributes.old) > level).collect()
}

fn drop_key(object: &mut Object, key: Key) {
    match key {
        Key::Annotation(name) => {
            object.remove_at(&["metadata", "annotations", name]);
        }
        Key::Label(name) => {
            object.remove_at(&["metadata", "labels", name]);
        }
        Key::Labels(prefix) => {
            object.map_mut(&["metadata", "labels"]).retain(|name, _| !name.starts_with(prefix));
        }
        Key::Finalizer(name) => object.remove_finalizer(name),
        // What a new object says there is an error of its author.
        Key::Finalizers | Key::Field(_) => {}
    }
}

#[async_trait]
impl Plugin for Trusted {
    fn name(&self) -> &'static str {
        crate::trusted::PLUGIN
    }

    /// Metadata of the server is dropped from new objects, like `uid`: manifests are often exported
    /// from an object that exists. An existing object keeps finalizers that a PUT leaves out.
    async fn mutate(&self, attributes: &Attributes<'_>, object: &mut Object) -> Result<(), Status> {
        for rule in broken(attributes, object) {
            match (attributes.old, rule.key) {
                (None, key) => drop_key(object, key),
                (Some(old), Key::Finalizer(name)) if old.finalizers().contains(&name) => {
                    object.add_finalizer(name);
                }
                (Some(old), Key::Annotation(name))
                    if matches!(rule.source, Source::Kept | Source::Creation) =>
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
        let Some(rule) = broken(attributes, object).into_iter().next() else { return Ok(()) };
        let who = match rule.writer(attributes.old) {
            Writer::Administrators => "members of system:kcp:admin",
            Writer::Server | Writer::Anyone => "the server",
        };
        Err(forbidden(attributes, Some(object), format!("{} can only be set by {who}", rule.key)))
    }
}

//! Plans the Partitions and the status of a PartitionSet.
//!
//! Follows kcp's `pkg/reconciler/topology/partitionset`.

use std::collections::{BTreeMap, BTreeSet};

use fp_base::ClusterName;
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::condition::{PARTITION_SET_VALID, PARTITIONS_READY};
use fp_object::meta::Meta;
use fp_object::selector::LabelSelector;
use fp_object::{Object, Value};
use serde_json::json;

use crate::action::{self, Action, Plan};
use crate::context::{cluster_scoped, gvr};

/// The maximum length of a `generateName`, without its final dash.
const NAME_PREFIX_MAX: usize = 252;

/// The label values that the shards of one partition share.
type ShardGroup<'a> = BTreeMap<&'a str, &'a str>;

/// `owned` holds the set's existing Partitions.
pub fn plan(
    cluster: &ClusterName,
    set: &Object,
    owned: &[Object],
    shards: &[Object],
    now: &str,
) -> Plan {
    let given = set.at(&["spec", "shardSelector"]).cloned().unwrap_or_else(|| json!({}));
    let mut new = set.clone();
    let mut writes = Vec::new();
    match LabelSelector::from_object(Some(&given)) {
        Ok(selector) => {
            let selected = shards.iter().filter(|shard| selector.matches_object(shard));
            let groups: BTreeSet<_> =
                selected.filter_map(|shard| group_of(set, &given, shard)).collect();
            match groups.len() {
                0 => new.remove_at(&["status", "count"]),
                count => new.map_mut(&["status"]).insert("count".into(), count.into()),
            };
            writes = replace(
                cluster,
                owned,
                groups.iter().map(|group| partition(set, &given, group)).collect(),
            );
            conditions::set(&mut new, now, Condition::new_true(PARTITION_SET_VALID));
            conditions::set(&mut new, now, Condition::new_true(PARTITIONS_READY));
        }
        Err(error) => {
            for (kind, reason) in [
                (PARTITION_SET_VALID, "InvalidSelector"),
                (PARTITIONS_READY, "ErrorGeneratingPartitions"),
            ] {
                conditions::set(
                    &mut new,
                    now,
                    Condition::new_false(kind, reason, "Error", error.to_string()),
                );
            }
        }
    }
    let status = action::update(cluster_scoped(cluster, gvr::topology("partitionsets")), set, new);
    Plan::none().then(writes).then(Vec::from_iter(status))
}

fn dimensions(set: &Object) -> BTreeSet<&str> {
    let list = set.at(&["spec", "dimensions"]).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Returns `None` if the shard lacks a label, or if there is nothing to group by.
fn group_of<'a>(set: &'a Object, selector: &'a Value, shard: &'a Object) -> Option<ShardGroup<'a>> {
    let selected =
        selector["matchLabels"].as_object().into_iter().flatten().map(|(key, _)| key.as_str());
    let labels =
        dimensions(set).into_iter().chain(selected).map(|key| Some((key, shard.label(key)?)));
    labels.collect::<Option<ShardGroup<'_>>>().filter(|group| !group.is_empty())
}

fn partition(set: &Object, shard_selector: &Value, group: &ShardGroup<'_>) -> Value {
    let mut prefix = set.name().to_owned();
    for dimension in dimensions(set) {
        prefix += &format!("-{}", group[dimension].to_lowercase().replace('_', "-"));
    }
    prefix.truncate(NAME_PREFIX_MAX);
    let mut selector = json!({"matchLabels": group});
    if let Some(expressions) =
        shard_selector["matchExpressions"].as_array().filter(|list| !list.is_empty())
    {
        selector["matchExpressions"] = expressions.clone().into();
    }
    let owner = json!({
        "apiVersion": set.api_version(), "kind": set.kind(), "name": set.name(), "uid": set.uid(),
        "controller": true, "blockOwnerDeletion": true,
    });
    json!({
        "metadata": {"generateName": format!("{prefix}-"), "ownerReferences": [owner]},
        "spec": {"selector": selector},
    })
}

/// Returns the writes that turn the `existing` Partitions into the `desired` ones.
fn replace(cluster: &ClusterName, existing: &[Object], mut desired: Vec<Value>) -> Vec<Action> {
    let target = || cluster_scoped(cluster, gvr::topology("partitions"));
    let mut writes = Vec::new();
    for old in existing {
        match desired.iter().position(|new| new.get("spec") == old.get("spec")) {
            Some(index) => drop(desired.remove(index)),
            None => writes.push(Action::Delete {
                target: target(),
                name: old.name().into(),
                uid: old.uid().into(),
            }),
        }
    }
    writes.extend(desired.into_iter().map(|new| action::create(target(), new)));
    writes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_selector_keeps_the_partitions() {
        let set = json!({"spec": {"shardSelector": {"matchLabels": {"%": ""}}}});
        let writes =
            plan(&ClusterName::root(), set.as_object().unwrap(), &[Object::new()], &[], "")
                .stages
                .concat();
        let [Action::Update { object, .. }] = &writes[..] else { panic!("{writes:?}") };
        let reasons: Vec<_> = conditions::list(object).into_iter().map(|c| c.reason).collect();
        assert_eq!(reasons, ["InvalidSelector", "ErrorGeneratingPartitions"]);
    }
}

//! ClusterRole aggregation: a role with an aggregation rule holds the rules of the roles it
//! selects (kube's clusterroleaggregation controller).

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::{Budget, Spent};
use fp_informer::{Entry, ObjectKey};
use fp_kcp::names::group;
use fp_object::meta::Meta;
use fp_object::selector::LabelSelector;
use fp_object::{Object, Value};
use fp_runtime::{Error, Next, Reconciler};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::action::{self, Plan};
use crate::routes::{Controller, Keys, Route};
use crate::world::{World, cluster_scoped, gvr};

pub const CONTROLLER: Controller = Controller {
    name: "kube-cluster-role-aggregation-controller",
    routes: &[Route {
        group: group::RBAC,
        resource: "clusterroles",
        keys: Keys::Lookup(of_cluster),
    }],
    watch: None,
    make: |world| {
        Arc::new(Aggregation { world, written: Mutex::new((Instant::now(), HashMap::new())) })
    },
};

fn is_aggregate(entry: &Entry) -> bool {
    // A scan of the bytes: nearly no role has the member.
    entry.mentions("\"aggregationRule\"")
}

fn of_cluster(world: &World, at: &ObjectKey) -> Vec<ObjectKey> {
    let all = world.in_cluster(&world.builtin(group::RBAC, "clusterroles"), &at.cluster);
    all.iter().filter(|e| is_aggregate(e)).map(|e| e.key.clone()).collect()
}

/// What one pass may cost, in steps of a [`Budget`]: a few hundredths of a second.
const STEPS_MAX: u64 = 4_000_000;
const STEPS_OF_SELECTOR: u64 = 50;
const STEPS_OF_MATCH: u64 = 5;
const STEPS_OF_BYTE: u64 = 2;
/// How many roles of one workspace are written within [`PERIOD`]. Roles that aggregate each other
/// in a circle may change without end.
const WRITES_MAX: usize = 100;
const PERIOD: Duration = Duration::from_secs(10);

struct Aggregation {
    world: Arc<World>,
    /// Writes of the current period, by workspace.
    written: Mutex<(Instant, HashMap<ClusterName, usize>)>,
}

impl Aggregation {
    /// Counts a write. If the workspace has had too many, returns how long to wait instead.
    fn wait(&self, cluster: &ClusterName) -> Option<Duration> {
        let (began, written) = &mut *self.written.lock();
        if began.elapsed() >= PERIOD {
            *began = Instant::now();
            written.clear();
        }
        let n_writes = written.entry(cluster.clone()).or_default();
        *n_writes += 1;
        (*n_writes > WRITES_MAX).then(|| PERIOD.saturating_sub(began.elapsed()))
    }
}

#[async_trait]
impl Reconciler for Aggregation {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    async fn reconcile(&self, at: &ObjectKey) -> Result<Next, Error> {
        let world = &self.world;
        let table = world.builtin(group::RBAC, "clusterroles");
        let Some(entry) = table.get(at) else { return Ok(Next::Done) };
        let role = entry.object();
        let rules = match aggregated(&role, &world.in_cluster(&table, &at.cluster)) {
            Ok(Some(rules)) => rules,
            Ok(None) => return Ok(Next::Done),
            Err(error) => {
                let (cluster, role) = (&at.cluster, &at.name);
                tracing::warn!(%cluster, %role, "the aggregation rule of a ClusterRole {error}");
                return Ok(Next::Done);
            }
        };
        let mut new = role.clone();
        new.insert("rules".into(), rules.into());
        if new == role {
            return Ok(Next::Done);
        }
        if let Some(wait) = self.wait(&at.cluster) {
            return Ok(Next::After(wait));
        }
        let update =
            action::update(cluster_scoped(&at.cluster, gvr::rbac("clusterroles")), &role, new);
        Ok(action::run(world, Plan::none().then(update.into_iter().collect())).await?)
    }
}

/// The rules of all selected roles, in order of the selectors and the roles' names, each rule once.
/// Returns `None` for a role without an aggregation rule.
fn aggregated(role: &Object, all: &[Arc<Entry>]) -> Result<Option<Vec<Value>>, Spent> {
    let selectors = role.at(&["aggregationRule", "clusterRoleSelectors"]);
    let Some(selectors) = selectors.and_then(Value::as_array) else { return Ok(None) };
    let budget = Budget::of(STEPS_MAX);
    let mut left: Vec<&Arc<Entry>> = all.iter().filter(|e| *e.key.name != *role.name()).collect();
    let (mut rules, mut known) = (Vec::new(), HashSet::new());
    for selector in selectors {
        budget.take(STEPS_OF_SELECTOR + STEPS_OF_MATCH * left.len() as u64)?;
        let Ok(selector) = LabelSelector::from_object(Some(selector)) else { continue };
        // Take each role only once.
        let (selected, others) =
            left.into_iter().partition(|entry| selector.matches(&entry.labels));
        left = others;
        for entry in selected {
            budget.take(STEPS_OF_BYTE * entry.json.len() as u64)?;
            let object = entry.object();
            let list = object.get("rules").and_then(Value::as_array);
            for rule in list.into_iter().flatten() {
                if known.insert(rule.to_string()) {
                    rules.push(rule.clone());
                }
            }
        }
    }
    Ok(Some(rules))
}

#[cfg(test)]
mod tests {
    use fp_base::{ClusterName, Revision};
    use serde_json::json;

    use super::*;
    use crate::world::key;

    fn role(name: &str, label: &str, verb: &str) -> Arc<Entry> {
        let object =
            json!({"metadata": {"name": name}, "rules": [{"verbs": [verb]}, {"verbs": ["get"]}]});
        let labels = [(label.into(), "true".into())].into();
        let json = object.to_string().into_bytes().into();
        Arc::new(Entry::new(key(&ClusterName::root(), name), Revision(1), json, labels, false))
    }

    #[test]
    fn rules_are_taken_once_and_within_the_budget() {
        let all = [role("a", "x", "list"), role("b", "y", "watch"), role("c", "x", "list")];
        let aggregate = |selectors: Value| {
            let role = json!({
                "metadata": {"name": "c"}, "aggregationRule": {"clusterRoleSelectors": selectors},
            });
            let role = role.as_object().expect("an object").clone();
            aggregated(&role, &all).map(|rules| Value::from(rules.unwrap_or_default()).to_string())
        };
        let by = |label: &str| json!({"matchLabels": {label: "true"}});
        assert_eq!(
            aggregate(json!([by("y"), by("x"), {}])),
            Ok(r#"[{"verbs":["watch"]},{"verbs":["get"]},{"verbs":["list"]}]"#.to_owned())
        );
        assert_eq!(aggregate(vec![json!({"matchLabels": {"z": "1"}}); 100_000].into()), Err(Spent));
    }
}

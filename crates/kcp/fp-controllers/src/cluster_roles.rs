//! ClusterRole aggregation: a role with an aggregation rule receives the rules of the roles it
//! selects (Kubernetes' clusterroleaggregation controller).

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fp_base::ClusterName;
use fp_go::{Budget, BudgetExhausted};
use fp_informer::{Entry, ObjectKey};
use fp_kcp::names::group;
use fp_object::meta::Meta;
use fp_object::selector::LabelSelector;
use fp_object::{Object, Value};
use fp_runtime::{Error, Next, Reconciler};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::action::{self, Plan};
use crate::context::{ControllerContext, cluster_scoped, gvr};
use crate::routes::{Controller, Keys, Route};

pub const CONTROLLER: Controller = Controller {
    name: "kube-cluster-role-aggregation-controller",
    routes: &[Route {
        group: group::RBAC,
        resource: "clusterroles",
        keys: Keys::Lookup(aggregated_roles_in_cluster),
    }],
    watch: None,
    build: |context| {
        Arc::new(Aggregation { context, written: Mutex::new((Instant::now(), HashMap::new())) })
    },
};

fn is_aggregate(entry: &Entry) -> bool {
    // Very few roles have this field, so search the raw JSON instead of parsing it.
    entry.json_contains("\"aggregationRule\"")
}

fn aggregated_roles_in_cluster(
    context: &ControllerContext,
    object_key: &ObjectKey,
) -> Vec<ObjectKey> {
    let all = context
        .in_cluster(&context.builtin_table(group::RBAC, "clusterroles"), &object_key.cluster);
    all.iter().filter(|e| is_aggregate(e)).map(|e| e.key.clone()).collect()
}

/// The maximum cost of one reconcile, in [`Budget`] steps. This is a few tens of milliseconds.
const STEPS_MAX: u64 = 4_000_000;
const STEPS_PER_SELECTOR: u64 = 50;
const STEPS_PER_MATCH: u64 = 5;
const STEPS_PER_BYTE: u64 = 2;
/// The maximum number of role updates per workspace and [`PERIOD`]. Roles that aggregate each other
/// in a cycle could otherwise change forever.
const WRITES_MAX: usize = 100;
const PERIOD: Duration = Duration::from_secs(10);

struct Aggregation {
    context: Arc<ControllerContext>,
    /// The start of the current period, and the number of writes per workspace since then.
    written: Mutex<(Instant, HashMap<ClusterName, usize>)>,
}

impl Aggregation {
    /// Counts a write. Returns how long to wait if the workspace is over its limit.
    fn throttle(&self, cluster: &ClusterName) -> Option<Duration> {
        let (started, written) = &mut *self.written.lock();
        if started.elapsed() >= PERIOD {
            *started = Instant::now();
            written.clear();
        }
        let n_writes = written.entry(cluster.clone()).or_default();
        *n_writes += 1;
        (*n_writes > WRITES_MAX).then(|| PERIOD.saturating_sub(started.elapsed()))
    }
}

#[async_trait]
impl Reconciler for Aggregation {
    fn name(&self) -> &'static str {
        CONTROLLER.name
    }

    async fn reconcile(&self, object_key: &ObjectKey) -> Result<Next, Error> {
        let context = &self.context;
        let table = context.builtin_table(group::RBAC, "clusterroles");
        let Some(entry) = table.get(object_key) else { return Ok(Next::Done) };
        let role = entry.object();
        let rules = match aggregate_rules(&role, &context.in_cluster(&table, &object_key.cluster)) {
            Ok(Some(rules)) => rules,
            Ok(None) => return Ok(Next::Done),
            Err(error) => {
                let (cluster, role) = (&object_key.cluster, &object_key.name);
                tracing::warn!(%cluster, %role, "the aggregation rule of a ClusterRole {error}");
                return Ok(Next::Done);
            }
        };
        let mut new = role.clone();
        new.insert("rules".into(), rules.into());
        if new == role {
            return Ok(Next::Done);
        }
        if let Some(wait) = self.throttle(&object_key.cluster) {
            return Ok(Next::After(wait));
        }
        let update = action::update(
            cluster_scoped(&object_key.cluster, gvr::rbac("clusterroles")),
            &role,
            new,
        );
        Ok(action::run(context, Plan::none().then(update.into_iter().collect())).await?)
    }
}

/// Returns the deduplicated rules of all selected roles, ordered by selector and then by role name.
/// Returns `None` for a role without an aggregation rule.
fn aggregate_rules(
    role: &Object,
    all: &[Arc<Entry>],
) -> Result<Option<Vec<Value>>, BudgetExhausted> {
    let selectors = role.at(&["aggregationRule", "clusterRoleSelectors"]);
    let Some(selectors) = selectors.and_then(Value::as_array) else { return Ok(None) };
    let budget = Budget::with_steps(STEPS_MAX);
    let mut remaining: Vec<&Arc<Entry>> =
        all.iter().filter(|e| *e.key.name != *role.name()).collect();
    let (mut rules, mut seen) = (Vec::new(), HashSet::new());
    for selector in selectors {
        budget.charge(STEPS_PER_SELECTOR + STEPS_PER_MATCH * remaining.len() as u64)?;
        let Ok(selector) = LabelSelector::from_object(Some(selector)) else { continue };
        // Take each role only once.
        let (selected, others) =
            remaining.into_iter().partition(|entry| selector.matches(&entry.labels));
        remaining = others;
        for entry in selected {
            budget.charge(STEPS_PER_BYTE * entry.json.len() as u64)?;
            let object = entry.object();
            let list = object.get("rules").and_then(Value::as_array);
            for rule in list.into_iter().flatten() {
                if seen.insert(rule.to_string()) {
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
    use crate::context::key;

    fn role(name: &str, label: &str, verb: &str) -> Arc<Entry> {
        let object =
            json!({"metadata": {"name": name}, "rules": [{"verbs": [verb]}, {"verbs": ["get"]}]});
        let labels = [(label.into(), "true".into())].into();
        let json = object.to_string().into_bytes().into();
        Arc::new(Entry::new(key(&ClusterName::root(), name), Revision(1), json, labels, false))
    }

    #[test]
    fn deduplicates_rules_and_enforces_budget() {
        let all = [role("a", "x", "list"), role("b", "y", "watch"), role("c", "x", "list")];
        let aggregate = |selectors: Value| {
            let role = json!({
                "metadata": {"name": "c"}, "aggregationRule": {"clusterRoleSelectors": selectors},
            });
            let role = role.as_object().expect("an object").clone();
            aggregate_rules(&role, &all)
                .map(|rules| Value::from(rules.unwrap_or_default()).to_string())
        };
        let by = |label: &str| json!({"matchLabels": {label: "true"}});
        assert_eq!(
            aggregate(json!([by("y"), by("x"), {}])),
            Ok(r#"[{"verbs":["watch"]},{"verbs":["get"]},{"verbs":["list"]}]"#.to_owned())
        );
        assert_eq!(
            aggregate(vec![json!({"matchLabels": {"z": "1"}}); 100_000].into()),
            Err(BudgetExhausted)
        );
    }
}

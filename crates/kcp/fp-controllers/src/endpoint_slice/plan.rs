//! Plans the status of an APIExportEndpointSlice.
//!
//! Follows kcp's `pkg/reconciler/apis/apiexportendpointslice` and `...urls`.

use fp_base::ClusterName;
use fp_kcp::conditions::{self, Condition};
use fp_kcp::names::condition;
use fp_object::meta::Meta;
use fp_object::selector::LabelSelector;
use fp_object::{Object, Value};
use serde_json::json;

use crate::action::{self, Plan};
use crate::context::{cluster_scoped, gvr};

pub struct EndpointSliceSnapshot<'a> {
    pub slice: &'a Object,
    pub cluster: &'a ClusterName,
    /// The export's path. Defaults to the slice's own cluster.
    pub path: &'a str,
    /// The export's cluster, if the export exists.
    pub export: Option<&'a ClusterName>,
    /// The referenced partition. `None` if there is no reference, `Some(None)` if the partition
    /// does not exist.
    pub partition: Option<Option<&'a Object>>,
    pub shard_labels: &'a [(Box<str>, Box<str>)],
    pub virtual_workspace_url: &'a str,
    /// The virtual workspace URLs from all Shard objects.
    pub shard_urls: &'a [String],
    /// Whether this shard has a binding to the export.
    pub has_bindings: bool,
    pub now: &'a str,
}

pub fn plan(s: &EndpointSliceSnapshot<'_>) -> Plan {
    let mut new = s.slice.clone();
    if let Some(selector) = validate_references(s, &mut new) {
        // A selector that matches everything is formatted as an empty string, which Go omits.
        match selector.to_string() {
            text if text.is_empty() => new.remove_at(&["status", "shardSelector"]),
            text => new.map_mut(&["status"]).insert("shardSelector".into(), text.into()),
        };
        update_endpoints(s, &selector, &mut new);
    }
    let target = cluster_scoped(s.cluster, gvr::endpoint_slices());
    Plan::none().then(action::update(target, s.slice, new).into_iter().collect())
}

/// Sets the conditions for the export and partition references. Returns the shard selector if both
/// are valid.
fn validate_references(s: &EndpointSliceSnapshot<'_>, new: &mut Object) -> Option<LabelSelector> {
    let name = s.slice.text(&["spec", "export", "name"]).unwrap_or("");
    if s.export.is_none() {
        new.remove_at(&["status", "endpoints"]);
        let message = format!("Error getting APIExport {}|{name}", s.path);
        conditions::set(
            new,
            s.now,
            Condition::new_false(
                condition::API_EXPORT_VALID,
                "APIExportNotFound",
                "Error",
                message,
            ),
        );
        return None;
    }
    conditions::set(new, s.now, Condition::new_true(condition::API_EXPORT_VALID));
    let invalid = |new: &mut Object, message: String| {
        let failed = Condition::new_false(
            condition::PARTITION_VALID,
            "PartitionInvalidReference",
            "Error",
            message,
        );
        conditions::set(new, s.now, failed);
        None
    };
    let selector = match s.partition {
        None => LabelSelector::everything(),
        Some(None) => {
            new.remove_at(&["status", "endpoints"]);
            let partition = s.slice.text(&["spec", "partition"]).unwrap_or("");
            return invalid(new, format!("partition.topology.kcp.io {partition:?} not found"));
        }
        Some(Some(partition)) => {
            let given = partition.at(&["spec", "selector"]).cloned().unwrap_or_else(|| json!({}));
            match LabelSelector::from_object(Some(&given)) {
                Ok(selector) => selector,
                Err(error) => return invalid(new, error.to_string()),
            }
        }
    };
    conditions::set(new, s.now, Condition::new_true(condition::PARTITION_VALID));
    Some(selector)
}

/// Adds this shard's endpoint if the shard is selected and has a binding, and removes it if there
/// is no binding.
///
/// Also removes the stale endpoint that a shard leaves behind when its address changes. In Go kcp,
/// server-side apply does that through field ownership.
fn update_endpoints(s: &EndpointSliceSnapshot<'_>, selector: &LabelSelector, new: &mut Object) {
    let Some(export) = s.export else { return };
    let name = s.slice.text(&["spec", "export", "name"]).unwrap_or("");
    let suffix = format!("/services/apiexport/{export}/{name}");
    let own_url = format!("{}{suffix}", s.virtual_workspace_url);
    let list =
        new.at(&["status", "endpoints"]).and_then(Value::as_array).cloned().unwrap_or_default();
    let mut endpoints: Vec<Value> = list;
    endpoints.retain(|e| {
        let base = e["url"].as_str().and_then(|url| url.strip_suffix(&suffix));
        base.is_some_and(|base| {
            base == s.virtual_workspace_url || s.shard_urls.iter().any(|u| u == base)
        })
    });
    let is_listed = endpoints.iter().any(|e| e["url"] == own_url.as_str());
    match (s.has_bindings, selector.matches(s.shard_labels)) {
        (true, true) if !is_listed => endpoints.push(json!({"url": own_url})),
        (false, _) => endpoints.retain(|e| e["url"] != own_url.as_str()),
        _ => {}
    }
    if endpoints.is_empty() {
        new.remove_at(&["status", "endpoints"]);
    } else {
        new.map_mut(&["status"]).insert("endpoints".into(), endpoints.into());
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use crate::action::Action;

    /// Checks the status that a shard at `https://new` writes to a slice with these endpoints.
    fn check(endpoints: &[&str], has_bindings: bool, shard_urls: &[&str], want: Expect) {
        let to_endpoint = |base: &&str| json!({"url": format!("{base}/services/apiexport/root/x")});
        let endpoints: Vec<Value> = endpoints.iter().map(to_endpoint).collect();
        let slice = json!({
            "metadata": {"name": "x"},
            "spec": {"export": {"name": "x"}},
            "status": {"shardSelector": "", "endpoints": endpoints},
        });
        let root = ClusterName::root();
        let plan = plan(&EndpointSliceSnapshot {
            slice: slice.as_object().expect("an object"),
            cluster: &root,
            path: "root",
            export: Some(&root),
            partition: None,
            shard_labels: &[],
            virtual_workspace_url: "https://new",
            shard_urls: &shard_urls.iter().map(|u| (*u).to_owned()).collect::<Vec<_>>(),
            has_bindings,
            now: "now",
        });
        let Some(Action::Update { object, .. }) = plan.stages.first().and_then(|s| s.first())
        else {
            panic!("no update: {plan:?}");
        };
        let status = &object["status"];
        let urls = status["endpoints"].as_array().into_iter().flatten();
        let urls: Vec<&str> = urls.filter_map(|e| e["url"].as_str()).collect();
        let keys: Vec<&String> = status.as_object().expect("a status").keys().collect();
        want.assert_eq(&format!("{keys:?} {urls:?}"));
    }

    #[test]
    fn only_lists_endpoints_of_existing_shards() {
        check(
            &[],
            true,
            &["https://new"],
            expect![[r#"["conditions", "endpoints"] ["https://new/services/apiexport/root/x"]"#]],
        );
        check(
            &["https://old", "https://other"],
            true,
            &["https://new", "https://other"],
            expect![[
                r#"["conditions", "endpoints"] ["https://other/services/apiexport/root/x", "https://new/services/apiexport/root/x"]"#
            ]],
        );
        check(
            &["https://old", "https://new"],
            false,
            &["https://new"],
            expect![[r#"["conditions"] []"#]],
        );
    }
}

//! Explains the state of an object, and follows it to the objects that it waits for.

use fp_base::ClusterPath;
use serde_json::{Value, json};

use super::inquiry::{
    Inquiry, Located, binding_of, export_of, has_lost_export, items, namespace_flag, text, texts,
    title,
};
use super::report::Finding;
use super::workspaces;
use crate::binding::{BindingSpec, BindingStatus};
use crate::discovery::ResourceType;

/// The maximum number of remaining objects to describe for one deletion.
const REMAINING_MAX: usize = 5;
/// The finalizers that the server removes by itself, once the object's content is gone.
const SERVER_FINALIZERS: [&str; 7] = [
    "core.kcp.io/logicalcluster",
    "core.kcp.io/logicalcluster-deletion",
    "kcp.io/has-terminators",
    "apis.kcp.io/apibinding-finalizer",
    "customresourcecleanup.apiextensions.k8s.io",
    "foregroundDeletion",
    "orphan",
];

/// Gets an object and explains it.
pub fn by_name(
    inquiry: &Inquiry<'_>,
    workspace: &ClusterPath,
    kind: &ResourceType,
    namespace: &str,
    name: &str,
) -> Finding {
    let title = title(workspace, kind, namespace, name);
    match inquiry.get(workspace, &kind.path(namespace, name)) {
        Ok(object) => explain(inquiry, Located { workspace, kind, object: &object }),
        Err(error) if error.is_not_found() => {
            let all = if kind.namespaced { "--all-namespaces" } else { "" };
            let list = inquiry.kubectl(workspace, &["get", &kind.name(), all]);
            Finding::problem(format!("{title} does not exist.")).suggest("To see what exists", list)
        }
        Err(error) if error.is_forbidden() => {
            let command = inquiry.kubectl(
                workspace,
                &["kcp", "why", &format!("{}/{name}", kind.name()), &namespace_flag(namespace)],
            );
            Finding::note(format!("You may not read {title}."))
                .suggest(format!("An admin of {workspace} can continue with"), command)
        }
        Err(error) => Finding::problem(format!("Cannot read {title}: {error}")),
    }
}

/// Explains why a workspace does not serve a resource.
pub fn unknown_type(inquiry: &Inquiry<'_>, workspace: &ClusterPath, resource: &str) -> Finding {
    let providers = [ResourceType::api_bindings(), ResourceType::crds()];
    Finding::problem(format!("{workspace} has no resource {resource:?}."))
        .because(providers.iter().flat_map(|kind| with_problems(inquiry, workspace, kind)))
        .suggest("To see its resources", inquiry.kubectl(workspace, &["api-resources"]))
}

fn explain(inquiry: &Inquiry<'_>, it: Located<'_>) -> Finding {
    let title = it.title();
    if !inquiry.take_budget() {
        return Finding::note(format!(
            "{title} was not examined, because the search has reached its limit."
        ));
    }
    let mut causes = if it.is_deleting() { finalizers(inquiry, it) } else { Vec::new() };
    causes.extend(match (it.kind.group.as_str(), it.kind.plural.as_str()) {
        ("tenancy.kcp.io", "workspaces") => workspace(inquiry, it),
        ("core.kcp.io", "logicalclusters") => logical_cluster(inquiry, it),
        ("apis.kcp.io", "apibindings") => binding(inquiry, it),
        ("apis.kcp.io", "apiexports") => export(inquiry, it),
        ("", "namespaces") if it.is_deleting() => {
            remaining(inquiry, (it.workspace, it.name()), None, |kind| kind.namespaced)
        }
        ("apiextensions.k8s.io", _) if it.is_deleting() => {
            remaining(inquiry, (it.workspace, ""), None, |kind| kind.name() == it.name())
        }
        _ => generic_causes(inquiry, it),
    });
    let has_problem = causes.iter().any(|cause| cause.is_problem);
    match it.phase() {
        _ if it.is_deleting() => Finding::problem(format!("{title} is being deleted.")),
        phase @ ("Scheduling" | "Initializing" | "Binding" | "Unavailable" | "Inactive") => {
            Finding::problem(format!("{title} is not ready (phase {phase})."))
        }
        _ if has_problem => Finding::problem(format!("{title} needs attention.")),
        "" => Finding::note(format!("{title} reports no problem.")),
        phase => Finding::note(format!("{title} is {phase}.")),
    }
    .because(causes)
}

fn workspace(inquiry: &Inquiry<'_>, it: Located<'_>) -> Vec<Finding> {
    let mut causes = workspaces::lifecycle(inquiry, it);
    // The cluster's name still resolves while the workspace is unavailable.
    let path = format!("{}:{}", it.workspace, it.name());
    let cluster = text(&it.object["spec"]["cluster"]);
    let inside = ClusterPath::parse(if it.phase() == "Unavailable" { cluster } else { &path });
    let Some(inside) = inside.ok().filter(|_| !cluster.is_empty()) else { return causes };
    let kind = &ResourceType::logical_clusters();
    match inquiry.get(&inside, &kind.path("", "cluster")) {
        Ok(object) => {
            let cluster = Located { workspace: &inside, kind, object: &object };
            if cluster.is_deleting() {
                causes.extend(finalizers(inquiry, cluster));
            }
            causes.extend(contents(inquiry, cluster));
        }
        Err(error) if error.is_forbidden() => causes.push(
            Finding::note(format!("You may not read the LogicalCluster inside {inside}.")).suggest(
                "To check your permissions there",
                inquiry.kubectl(&inside, &["kcp", "why", "logicalcluster", "cluster"]),
            ),
        ),
        Err(_) => {}
    }
    causes
}

fn logical_cluster(inquiry: &Inquiry<'_>, it: Located<'_>) -> Vec<Finding> {
    workspaces::lifecycle(inquiry, it).into_iter().chain(contents(inquiry, it)).collect()
}

/// Finds the causes inside a LogicalCluster.
fn contents(inquiry: &Inquiry<'_>, cluster: Located<'_>) -> Vec<Finding> {
    match cluster.phase() {
        "Terminating" => Vec::new(),
        "Deleting" => remaining(inquiry, (cluster.workspace, ""), None, |kind| {
            // These only wait for their contents, which are listed separately.
            !matches!(&*kind.plural, "logicalclusters" | "namespaces" | "apibindings")
                && kind.group != "apiextensions.k8s.io"
        }),
        "Inactive" => vec![workspaces::inactive(inquiry, cluster)],
        _ => with_problems(inquiry, cluster.workspace, &ResourceType::api_bindings()),
    }
}

/// Explains the objects of a resource that have a failed condition.
fn with_problems(inquiry: &Inquiry<'_>, at: &ClusterPath, kind: &ResourceType) -> Vec<Finding> {
    let objects = inquiry.list(at, kind, "");
    let all = objects.iter().map(|object| Located { workspace: at, kind, object });
    let failing = all.filter(|it| !it.failed_conditions(&[]).is_empty()).take(REMAINING_MAX);
    failing.map(|it| explain(inquiry, it)).collect()
}

fn binding(inquiry: &Inquiry<'_>, it: Located<'_>) -> Vec<Finding> {
    if it.is_deleting() {
        let bound = items(&it.object["status"]["boundResources"]);
        return remaining(inquiry, (it.workspace, ""), None, |kind| {
            bound.iter().any(|b| kind.is(text(&b["group"]), text(&b["resource"])))
        });
    }
    let mut causes = it.failed_conditions(&[]);
    let conditions = items(&it.object["status"]["conditions"]);
    if conditions.iter().any(|c| c["reason"] == "NamingConflicts") {
        let list = inquiry.kubectl(it.workspace, &["get", "apibindings,crds"]);
        let text = "Only one APIBinding or CRD in a workspace can provide a resource.";
        causes.push(Finding::problem(text).suggest("To find the other one", list));
    } else if let Some(lost) = lost_provider(inquiry, it) {
        causes.push(lost);
    } else if conditions.iter().any(|c| c["status"] != "True" && c["type"] != "Ready") {
        let (provider, name) = export_of(it.object, it.workspace);
        causes.push(by_name(inquiry, &provider, &ResourceType::api_exports(), "", name));
    }
    causes.extend(pending_claims(inquiry, it));
    causes
}

/// Detects that the workspace of a bound export has been deleted, or replaced by a namesake.
fn lost_provider(inquiry: &Inquiry<'_>, it: Located<'_>) -> Option<Finding> {
    let bound_to = it.object["status"]["apiExportClusterName"].as_str()?;
    let (provider, _) = export_of(it.object, it.workspace);
    if !has_lost_export(it.object) {
        return None;
    }
    let fate = match inquiry.get(&provider, &ResourceType::logical_clusters().path("", "cluster")) {
        Err(error) if error.is_not_found() => "has been deleted",
        Ok(found) if found["metadata"]["annotations"]["kcp.io/cluster"] != bound_to => {
            "has been replaced by a new one, and a binding does not follow it there"
        }
        _ => return None,
    };
    let purpose = "Restore the server from a backup. Or save your objects, delete the binding along with \
                   them, and bind again";
    let finding = Finding::problem(format!("The provider's workspace {provider} {fate}."));
    Some(finding.suggest(purpose, it.kubectl(inquiry, "delete", &[])))
}

fn pending_claims(inquiry: &Inquiry<'_>, it: Located<'_>) -> Vec<Finding> {
    let spec: BindingSpec = serde_json::from_value(it.object["spec"].clone()).unwrap_or_default();
    let status: BindingStatus =
        serde_json::from_value(it.object["status"].clone()).unwrap_or_default();
    let requested = status.export_permission_claims.iter();
    let pending =
        requested.filter(|claim| !spec.permission_claims.iter().any(|c| c.same_resource(claim)));
    pending
        .map(|claim| {
            let (resource, verbs) = (claim.resource.name(), claim.verbs.join(", "));
            let decide = |verb| {
                inquiry.kubectl(
                    it.workspace,
                    &["kcp", "claims", verb, it.name(), "--resource", &resource],
                )
            };
            let selector = claim.other.get("defaultSelector").filter(|s| s["matchAll"] != true);
            let objects = selector
                .map_or(format!("all {resource}"), |s| format!("the {resource} that match {s}"));
            Finding::problem(format!(
                "The provider claims {objects} ({verbs}). The claim is still pending."
            ))
            .suggest(format!("To accept the claim on {resource}"), decide("accept"))
            .suggest(format!("To reject the claim on {resource}"), decide("reject"))
        })
        .collect()
}

fn export(inquiry: &Inquiry<'_>, it: Located<'_>) -> Vec<Finding> {
    let mut causes = it.failed_conditions(&[]);
    let schemas = ResourceType::schemas();
    let names =
        items(&it.object["spec"]["resources"]).iter().map(|resource| text(&resource["schema"]));
    let is_missing = |name: &&str| {
        inquiry.get(it.workspace, &schemas.path("", name)).is_err_and(|e| e.is_not_found())
    };
    let missing = names.filter(is_missing).take(REMAINING_MAX);
    causes.extend(missing.map(|name| by_name(inquiry, it.workspace, &schemas, "", name)));
    causes
}

/// Explains any other object. If a provider offers its API, it may be waiting for that provider.
fn generic_causes(inquiry: &Inquiry<'_>, it: Located<'_>) -> Vec<Finding> {
    let mut causes = it.failed_conditions(&[]);
    if texts(&it.object["metadata"]["finalizers"]).contains(&"foregroundDeletion") {
        let uid = &it.object["metadata"]["uid"];
        causes.extend(remaining(inquiry, (it.workspace, ""), Some(uid), |_| true));
    }
    let binding = binding_of(inquiry, it.workspace, it.kind);
    let Some(binding) = binding.filter(|_| !it.kind.group.ends_with(".kcp.io")) else {
        return causes;
    };
    let (provider, export) = export_of(&binding, it.workspace);
    let state = if it.object["status"].is_null() { "It has no status yet. " } else { "" };
    let text =
        format!("{state}The provider of the APIExport {provider}:{export} is responsible for it.");
    let kind = &ResourceType::api_bindings();
    let binding = Located { workspace: it.workspace, kind, object: &binding };
    // A binding that is being deleted waits for this object, not the other way around.
    let binding = (!binding.is_deleting()).then(|| explain(inquiry, binding));
    causes.push(Finding::note(text).because(binding.filter(|finding| finding.is_problem)));
    causes
}

/// Describes the finalizers that a controller outside the server must remove.
fn finalizers(inquiry: &Inquiry<'_>, it: Located<'_>) -> Vec<Finding> {
    let all = texts(&it.object["metadata"]["finalizers"]).into_iter().enumerate();
    let describe = |(i, name): (usize, &str)| {
        let path = format!("/metadata/finalizers/{i}");
        let patch =
            json!([{"op": "test", "path": path, "value": name}, {"op": "remove", "path": path}]);
        let command = it.kubectl(inquiry, "patch", &["--type=json", "-p", &patch.to_string()]);
        let purpose =
            format!("If that controller is gone for good, skip its cleanup of {}", it.name());
        Finding::problem(format!("It is waiting for a controller to remove the finalizer {name}."))
            .suggest(purpose, command)
    };
    all.filter(|(_, name)| !SERVER_FINALIZERS.contains(name))
        .take(REMAINING_MAX)
        .map(describe)
        .collect()
}

/// Explains the objects that hold up a deletion. `owner` limits them to one object's dependents.
fn remaining(
    inquiry: &Inquiry<'_>,
    (workspace, namespace): (&ClusterPath, &str),
    owner: Option<&Value>,
    is_wanted: impl Fn(&ResourceType) -> bool,
) -> Vec<Finding> {
    let types = match inquiry.types(workspace) {
        Ok(types) => types,
        Err(error) => {
            return vec![Finding::note(format!("Cannot look inside {workspace}: {error}"))];
        }
    };
    let (mut found, mut failure) = (Vec::new(), None);
    for kind in types.iter().filter(|kind| kind.is_listable() && is_wanted(kind)) {
        match inquiry.list_deleting(workspace, kind, namespace, owner) {
            Ok(names) => found.extend(names.into_iter().map(|names| (kind, names))),
            Err(error) => {
                _ = failure.get_or_insert(format!("Cannot list {}: {error}", kind.name()))
            }
        }
    }
    let first = found.iter().take(REMAINING_MAX);
    let mut causes: Vec<Finding> = first
        .map(|(kind, [namespace, name])| by_name(inquiry, workspace, kind, namespace, name))
        .collect();
    if let Some(n_more @ 1..) = found.len().checked_sub(REMAINING_MAX) {
        causes.push(Finding::note(format!("At least {n_more} more objects are being deleted.")));
    }
    causes.extend(failure.map(Finding::note));
    causes
}

//! Explains the lifecycle of a Workspace or LogicalCluster: scheduling, initializers and
//! terminators.

use fp_base::ClusterPath;

use super::inquiry::{Inquiry, Located, items, texts};
use super::report::Finding;

/// The initializers that the server runs itself.
const OWN_INITIALIZERS: [&str; 2] = ["system:apibindings", "root:universal"];
const INACTIVE_ANNOTATIONS: [&str; 2] = ["core.kcp.io/inactive", "internal.kcp.io/inactive"];

pub fn lifecycle(inquiry: &Inquiry<'_>, it: Located<'_>) -> Vec<Finding> {
    let status = &it.object["status"];
    let initializers = texts(&status["initializers"]);
    // Conditions that only repeat the lists below add nothing.
    let mut repeated = vec!["TerminatorExists", "SomeResourcesRemain"];
    if !initializers.contains(&OWN_INITIALIZERS[0]) {
        repeated.push("InitializerExists");
    }
    let mut causes = it.failed_conditions(&repeated);
    if it.is_deleting() {
        let terminators = texts(&status["terminators"]).into_iter();
        causes.extend(
            terminators
                .map(|name| waiting_for_controller(inquiry, "terminator", "terminating", name)),
        );
        return causes;
    }
    let external = initializers.into_iter().filter(|name| !OWN_INITIALIZERS.contains(name));
    causes.extend(
        external.map(|name| waiting_for_controller(inquiry, "initializer", "initializing", name)),
    );
    if it.phase() == "Scheduling" {
        causes.extend(scheduling(inquiry, it));
    }
    causes
}

/// Describes an initializer or a terminator, whose controller acts during `phase`.
fn waiting_for_controller(inquiry: &Inquiry<'_>, role: &str, phase: &str, name: &str) -> Finding {
    let waiting = Finding::problem(format!("It is waiting for the {role} {name}."));
    let Some((cluster, type_name)) = name.rsplit_once(':') else { return waiting };
    let Ok(cluster) = ClusterPath::parse(cluster) else { return waiting };
    let text = format!(
        "The owner of the WorkspaceType {type_name} must run a controller that removes it, \
         through /services/{phase}workspaces/{name}."
    );
    let show = inquiry.kubectl(&cluster, &["get", "workspacetype", type_name, "-o", "yaml"]);
    waiting
        .because([Finding::note(text)])
        .suggest("To see the type and that controller's URL", show)
}

fn scheduling(inquiry: &Inquiry<'_>, it: Located<'_>) -> Option<Finding> {
    let spec = &it.object["spec"];
    if spec["location"]["selector"].is_object() {
        let selector = &spec["location"]["selector"];
        let root = ClusterPath::parse("root").expect("a valid path");
        let shards = inquiry.kubectl(&root, &["get", "shards", "--show-labels"]);
        let finding = Finding::problem(format!("It needs a shard whose labels match {selector}."));
        return Some(finding.suggest("To see the shards", shards));
    }
    let is_untouched = items(&it.object["status"]["conditions"]).is_empty();
    if spec["mount"].is_object() {
        return Some(Finding::problem("It is a mount, and Ferroplane does not implement mounts."));
    }
    is_untouched.then(|| {
        let text = "No controller has processed it yet. One server must run the controllers.";
        Finding::problem(text)
            .suggest("To check the server", "kubectl get --raw '/readyz?verbose'".into())
    })
}

pub fn inactive(inquiry: &Inquiry<'_>, cluster: Located<'_>) -> Finding {
    let annotations = &cluster.object["metadata"]["annotations"];
    let present = INACTIVE_ANNOTATIONS.iter().filter(|key| annotations[**key].is_string());
    let removals: Vec<String> = present.map(|key| format!("{key}-")).collect();
    let removals: Vec<&str> = removals.iter().map(String::as_str).collect();
    Finding::problem("Its LogicalCluster is marked inactive, so it rejects all other requests.")
        .suggest("To activate it", cluster.kubectl(inquiry, "annotate", &removals))
}

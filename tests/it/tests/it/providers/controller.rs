//! Tests a controller-runtime controller against the wildcard URL of the APIExport virtual
//! workspace. The controller is in `tests/tools/provider`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use it::{Files, TIMEOUT, tool};
use serde_json::{Value, json};

use crate::it::roll::fixture::{Fixture, wait_until};

const N_WORKSPACES: usize = 200;
const VIRTUAL_WORKSPACE: &str = "/services/apiexport/root/widgets";
const WIDGETS: &str = "apis/example.io/v1/namespaces/default/widgets";

#[test]
fn reconciles_each_object_once_across_a_restart_and_a_roll() {
    let files = Files::default();
    let tokens = files.write("tokens", "provider-token,provider,provider\n");
    let fixture = Fixture::with_slot(&["--", &format!("--token-auth-file={tokens}")]);
    create_export(&fixture);
    let clusters = create_consumers(&fixture);

    // The controller finds half of the widgets when it starts, and the rest while it runs.
    let (early, late) = clusters.split_at(N_WORKSPACES / 2);
    bind_and_create_widgets(&fixture, early);
    let controller = Controller::start(&fixture);
    controller.expect_reconciles(early, 1);
    bind_and_create_widgets(&fixture, late);
    controller.expect_reconciles(late, 1);

    let widgets = reconciled_widgets(&fixture, &clusters, 1);
    let (before, after) = widgets.split_at(N_WORKSPACES / 2);
    before.iter().for_each(|widget| change_spec(&fixture, widget));
    fixture.kill(&fixture.live());
    // Without a supervisor, a roll restarts a dead server.
    fixture.roll_ok(&[]);
    after.iter().for_each(|widget| change_spec(&fixture, widget));
    controller.expect_reconciles(&clusters, 2);

    let widgets = reconciled_widgets(&fixture, &clusters, 2);
    let (last, others) = widgets.split_last().expect("a widget");
    let n_lists = controller.n_lists();
    std::thread::scope(|scope| {
        let roll = scope.spawn(|| fixture.roll_ok(&[]));
        for widget in others {
            change_spec(&fixture, widget);
            if !roll.is_finished() {
                std::thread::sleep(Duration::from_millis(40));
            }
        }
    });
    // However long the roll takes, one event must come from the new server.
    change_spec(&fixture, last);
    controller.expect_reconciles(&clusters, 3);
    reconciled_widgets(&fixture, &clusters, 3);
    assert_eq!(controller.n_lists(), n_lists, "the watch must resume: {}", controller.log());
    let extra = controller.lines.recv_timeout(Duration::from_millis(300));
    assert_eq!(extra, Err(RecvTimeoutError::Timeout), "{}", controller.log());
}

/// The controller's process. It is killed on drop.
struct Controller {
    child: Child,
    lines: Receiver<String>,
    log: PathBuf,
}

impl Controller {
    fn start(fixture: &Fixture) -> Self {
        let log = fixture.temp_dir().join("provider.log");
        let mut child = Command::new(tool("provider"))
            .arg(format!("https://{}{VIRTUAL_WORKSPACE}", fixture.address()))
            .arg("provider-token")
            .stdout(Stdio::piped())
            .stderr(File::create(&log).expect("create the log file"))
            .spawn()
            .expect("run the controller");
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { child, lines, log }
    }

    /// Asserts that the next lines report one reconcile of `generation` in each cluster.
    fn expect_reconciles(&self, clusters: &[String], generation: u64) {
        let mut missing: BTreeSet<String> = clusters
            .iter()
            .map(|name| format!("{name} default/same {generation} {name}"))
            .collect();
        while !missing.is_empty() {
            let Ok(line) = self.lines.recv_timeout(TIMEOUT) else {
                panic!("missing reconciles: {missing:?}\n{}", self.log());
            };
            assert!(missing.remove(&line), "unexpected line: {line}\n{}", self.log());
        }
    }

    fn n_lists(&self) -> usize {
        self.log().matches("reading all objects").count()
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Creates a cluster-scoped object as `kcp-admin`, and returns its path.
fn create(fixture: &Fixture, cluster: &str, object: &Value) -> String {
    let (api, kind) = (text(&object["apiVersion"]), text(&object["kind"]));
    let path = format!("/clusters/{cluster}/apis/{api}/{}s", kind.to_lowercase());
    let (code, body) = fixture.request("kcp-admin", "POST", &path, object).expect("a response");
    assert_eq!(code, 201, "{path}: {body}");
    format!("{path}/{}", text(&object["metadata"]["name"]))
}

fn await_phase(fixture: &Fixture, path: &str, phase: &str) -> Value {
    let mut object = Value::Null;
    wait_until(&format!("{path} is {phase}"), || {
        object = fixture.shard_admin("GET", path, &Value::Null);
        object["status"]["phase"] == phase
    });
    object
}

/// Exports widgets from root, and lets the user `provider` access the export's content.
fn create_export(fixture: &Fixture) {
    let any = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let schema = json!({
        "apiVersion": "apis.kcp.io/v1alpha1", "kind": "APIResourceSchema",
        "metadata": {"name": "v1.widgets.example.io"},
        "spec": {
            "group": "example.io", "scope": "Namespaced",
            "names": {
                "plural": "widgets", "singular": "widget",
                "kind": "Widget", "listKind": "WidgetList",
            },
            "versions": [{
                "name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
                "schema": {"type": "object", "properties": {"spec": any, "status": any}},
            }],
        },
    });
    let export = json!({
        "apiVersion": "apis.kcp.io/v1alpha1", "kind": "APIExport", "metadata": {"name": "widgets"},
        "spec": {"latestResourceSchemas": ["v1.widgets.example.io"]},
    });
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": "provider"},
        "rules": [
            {"apiGroups": ["apis.kcp.io"], "resources": ["apiexports/content"], "verbs": ["*"]},
            {"nonResourceURLs": ["/"], "verbs": ["access"]},
        ],
    });
    let role_binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
        "metadata": {"name": "provider"},
        "roleRef": {"kind": "ClusterRole", "name": "provider"},
        "subjects": [{"kind": "User", "name": "provider"}],
    });
    for object in [schema, export, role, role_binding] {
        create(fixture, "root", &object);
    }
}

/// Creates the workspaces and returns their logical cluster names.
fn create_consumers(fixture: &Fixture) -> Vec<String> {
    let workspace = |n: usize| {
        json!({
            "apiVersion": "tenancy.kcp.io/v1alpha1", "kind": "Workspace",
            "metadata": {"name": format!("consumer{n}")},
            "spec": {"type": {"name": "universal", "path": "root"}},
        })
    };
    let paths: Vec<_> = (0..N_WORKSPACES).map(|n| create(fixture, "root", &workspace(n))).collect();
    let ready = paths.iter().map(|path| await_phase(fixture, path, "Ready"));
    ready.map(|workspace| text(&workspace["spec"]["cluster"]).to_owned()).collect()
}

/// Gives each cluster a widget with the same name. Its `spec.owner` names the cluster.
fn bind_and_create_widgets(fixture: &Fixture, clusters: &[String]) {
    let binding = json!({
        "apiVersion": "apis.kcp.io/v1alpha2", "kind": "APIBinding", "metadata": {"name": "widgets"},
        "spec": {"reference": {"export": {"path": "root", "name": "widgets"}}},
    });
    let paths: Vec<_> = clusters.iter().map(|cluster| create(fixture, cluster, &binding)).collect();
    for (cluster, path) in clusters.iter().zip(paths) {
        await_phase(fixture, &path, "Bound");
        let widget = json!({
            "apiVersion": "example.io/v1", "kind": "Widget", "metadata": {"name": "same"},
            "spec": {"owner": cluster},
        });
        fixture.shard_admin("POST", &format!("/clusters/{cluster}/{WIDGETS}"), &widget);
    }
}

/// Reads each widget from its own workspace, and asserts that the controller wrote its status.
fn reconciled_widgets(fixture: &Fixture, clusters: &[String], generation: u64) -> Vec<Value> {
    let read = |cluster: &String| {
        let path = format!("/clusters/{cluster}/{WIDGETS}/same");
        let widget = fixture.shard_admin("GET", &path, &Value::Null);
        assert_eq!(widget["status"], json!({"cluster": cluster, "observedGeneration": generation}));
        widget
    };
    clusters.iter().map(read).collect()
}

fn change_spec(fixture: &Fixture, widget: &Value) {
    let mut changed = widget.clone();
    changed["spec"]["previous"] = widget["metadata"]["generation"].clone();
    let path = format!("/clusters/{}/{WIDGETS}/same", text(&widget["spec"]["owner"]));
    fixture.shard_admin("PUT", &path, &changed);
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

//! Lints and renders every set of values, and validates the objects against published schemas.
//!
//! `make schemas` downloads them. Our own server validates the custom resources.

use std::fs::File;
use std::process::{Command, Output};

use it::{Files, Server};
use serde_json::{Value, json};

use super::{HELMS, Release, deploy_file, helm, run, text};

const CUSTOM_GROUPS: [&str; 3] =
    ["cert-manager.io/", "monitoring.coreos.com/", "gateway.networking.k8s.io/"];
const CREATE: [&str; 4] = ["create", "--dry-run=server", "--validate=strict", "-f"];

fn all_sets() -> Vec<String> {
    let files = std::fs::read_dir(deploy_file("chart/ci")).expect("list the sets");
    let names = files.map(|file| file.expect("an entry").file_name().display().to_string());
    names.map(|name| name.replace("-values.yaml", "")).collect()
}

fn write_stream(files: &Files, objects: &[Value]) -> String {
    files.write("objects.json", &objects.iter().map(Value::to_string).collect::<String>())
}

fn check_built_in(objects: &[Value]) -> Output {
    let files = Files::default();
    let input = File::open(write_stream(&files, objects)).expect("open the file");
    let mut command = Command::new(it::tool("manifestcheck"));
    command.arg(it::tool("schemas/swagger.json")).stdin(input).output().expect("run manifestcheck")
}

fn check_custom(server: &Server, objects: &[Value]) -> (String, i32) {
    let files = Files::default();
    server.kubectl(&[&CREATE[..], &[&write_stream(&files, objects)]].concat())
}

fn server_with_crds() -> Server {
    let server = Server::start();
    for file in std::fs::read_dir(it::tool("schemas")).expect("list the schemas") {
        let path = file.expect("an entry").path().display().to_string();
        if path.ends_with(".yaml") {
            server.kubectl_ok(&["create", "--validate=false", "-f", &path]);
        }
    }
    server.kubectl_ok(&["wait", "--for=condition=Established", "crd", "--all"]);
    server
}

#[test]
fn every_set_renders_valid_objects() {
    let sets = all_sets();
    assert!(sets.len() >= 12, "{sets:?}");
    let mut objects = Vec::new();
    for (set, binary) in sets.iter().flat_map(|set| HELMS.map(|binary| (set, binary))) {
        run(&mut helm(binary, &["lint", "--strict"], set, &[]));
        let manifest = run(&mut helm(binary, &["template", set], set, &[]));
        objects.extend(Release::parse(&manifest).objects);
    }
    let is_custom = |o: &Value| CUSTOM_GROUPS.iter().any(|g| text(&o["apiVersion"]).starts_with(g));
    let (custom, built_in): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_custom);
    let output = check_built_in(&built_in);
    assert!(output.status.success(), "{output:?}");
    let server = server_with_crds();
    let (output, code) = check_custom(&server, &custom);
    assert_eq!(code, 0, "{output}");

    // Make sure that both validators would catch a mistake.
    let release = Release::render("postgres", &["kcp.podSecurityContext.runAsUser=0"]);
    let [mut deployment, mut monitor] =
        ["Deployment", "ServiceMonitor"].map(|kind| release.first(kind).clone());
    deployment["spec"]["template"]["spec"]["containers"][0]["arguments"] = json!([]);
    monitor["spec"]["endpoints"][0]["schema"] = json!("https");
    let output = String::from_utf8(check_built_in(&[deployment]).stdout).expect("text");
    assert!(output.contains("unknown field \"arguments\""), "{output}");
    assert!(output.contains("not restricted: runAsUser=0"), "{output}");
    let (output, _) = check_custom(&server, &[monitor]);
    assert!(output.contains("unknown field \"spec.endpoints[0].schema\""), "{output}");
}

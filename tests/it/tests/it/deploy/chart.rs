//! Tests the Helm chart with the sets of values in `deploy/chart/ci`.
//!
//! These tests do not need a cluster: [`pod`] stands in for the kubelet, and [`service`] for a Service.

mod downtime;
mod invalid;
mod pod;
mod rolling;
mod schemas;
mod secrets;
mod service;
mod startup;

use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::deploy_file;

const HELMS: [&str; 2] = ["helm3", "helm4"];

/// Returns a Helm command for the chart, with a set of values and `--set` overrides.
fn helm(binary: &str, verb: &[&str], set: &str, overrides: &[&str]) -> Command {
    let mut command = Command::new(it::tool(binary));
    command.args(verb).arg(deploy_file("chart"));
    command.arg("--values").arg(deploy_file(&format!("chart/ci/{set}-values.yaml")));
    command.args(overrides.iter().map(|value| format!("--set={value}")));
    command.env_clear().env("HOME", env!("CARGO_TARGET_TMPDIR")).stdin(Stdio::null());
    command
}

/// Runs a command, asserts that it succeeds and returns its output.
fn run(command: &mut Command) -> String {
    let output = command.output().expect("run the command");
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{command:?}: {out}{err}");
    out.into_owned()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string"))
}

/// Returns the items of an optional list.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn parse_yaml(yaml: &str) -> Value {
    let (value, duplicates) = fp_object::yaml::decode_value(yaml.as_bytes()).expect("valid YAML");
    assert_eq!(duplicates, [""; 0]);
    value
}

/// Returns a CRD whose objects may have any fields.
fn schemaless_crd(group: &str, kind: &str) -> Value {
    let plural = format!("{}s", kind.to_lowercase());
    let name = format!("{plural}.{}", if group.is_empty() { "core" } else { group });
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": name},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind},
            "versions": [{
                "name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema},
            }],
        },
    })
}

/// The objects that the chart renders, and those that the user adds to its namespace.
struct Release {
    objects: Vec<Value>,
}

impl Release {
    fn render(set: &str, overrides: &[&str]) -> Self {
        Self::parse(&run(&mut helm("helm4", &["template", "ferroplane"], set, overrides)))
    }

    fn parse(manifest: &str) -> Self {
        Self { objects: manifest.split("\n---\n").map(parse_yaml).collect() }
    }

    /// Returns the first object of a kind.
    fn first(&self, kind: &str) -> &Value {
        let found = self.objects.iter().find(|object| object["kind"] == kind);
        found.unwrap_or_else(|| panic!("no {kind}"))
    }

    fn named(&self, kind: &str, name: &str) -> &Value {
        let found =
            self.objects.iter().find(|o| o["kind"] == kind && o["metadata"]["name"] == name);
        found.unwrap_or_else(|| panic!("no {kind} {name}"))
    }

    fn pod_template(&self) -> &Value {
        &self.first("Deployment")["spec"]["template"]
    }

    /// Returns the decoded value of a key in a Secret or ConfigMap.
    fn read(&self, kind: &str, name: &str, key: &str) -> String {
        let value = text(&self.named(kind, name)["data"][key]);
        if kind == "ConfigMap" {
            return value.to_owned();
        }
        String::from_utf8(STANDARD.decode(value).expect("base64")).expect("text")
    }

    /// Returns the value that a `{name, key}` reference to a Secret selects.
    fn resolve(&self, selector: &Value) -> String {
        self.read("Secret", text(&selector["name"]), text(&selector["key"]))
    }

    fn credential(&self, key: &str) -> String {
        let name = text(&self.first("Deployment")["metadata"]["name"]);
        self.read("Secret", &format!("{name}-credentials"), key)
    }

    /// Adds a Secret or ConfigMap.
    fn add(&mut self, kind: &str, name: &str, data: &[(&str, &str)]) {
        let encode = |v: &str| if kind == "Secret" { STANDARD.encode(v) } else { v.to_owned() };
        let data: Value = data.iter().map(|(key, value)| (*key, encode(value))).collect();
        self.objects.push(
            json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": data}),
        );
    }
}

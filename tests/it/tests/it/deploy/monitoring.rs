//! Tests the alert rules and the dashboard.

use std::process::Command;

use it::{Files, Server};
use regex::Regex;
use serde_json::Value;

use super::deploy_file;
use crate::it::audit::policy_flag;

fn read(name: &str) -> String {
    std::fs::read_to_string(deploy_file("monitoring").join(name)).expect("read the file")
}

#[test]
fn every_alert_fires() {
    let tests = read("alerts.test.yaml");
    for alert in
        read("alerts.yaml").lines().filter_map(|line| line.trim().strip_prefix("- alert: "))
    {
        assert!(tests.contains(&format!("- alertname: {alert}\n")), "{alert} has no test");
    }
    let mut promtool = Command::new(it::tool("promtool"));
    match promtool.args(["test", "rules"]).arg(deploy_file("monitoring/alerts.test.yaml")).output()
    {
        Ok(output) => assert!(output.status.success(), "{output:?}"),
        Err(_) => it::report_skipped("promtool"),
    }
}

#[test]
fn the_server_has_every_metric_that_is_queried() {
    let files = Files::default();
    let server = Server::start_with(&[
        &policy_flag(&files, "{level: Metadata}"),
        "--audit-log-path=-",
        "--oidc-issuer-url=https://127.0.0.1:1",
        "--oidc-client-id=test",
    ]);
    server.admin("GET", "/clusters/root/api/v1/namespaces?watch=1&timeoutSeconds=1", &Value::Null);
    let metrics = server.shard_admin("GET", "/metrics", &Value::Null).text();
    serde_json::from_str::<Value>(&read("dashboard.json")).expect("the dashboard is JSON");
    let queries = read("alerts.yaml") + &read("dashboard.json");
    for name in Regex::new(r"(\w+_\w+)\{job=").unwrap().captures_iter(&queries) {
        let matches_name = |line: &str| line.split(['{', ' ']).next() == Some(&name[1]);
        assert!(metrics.lines().any(matches_name), "the server does not export {}", &name[1]);
    }
}

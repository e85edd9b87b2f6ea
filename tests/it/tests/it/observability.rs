//! Tests request logs, metrics, traces and profiles.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use it::{Files, Server, tool};
use serde_json::Value;

const CONFIG_MAPS: &str = "api/v1/namespaces/default/configmaps";

fn has_line(text: &str, parts: &[&str]) -> bool {
    text.lines().any(|line| parts.iter().all(|part| line.contains(part)))
}

#[test]
fn logs_only_failed_requests_below_verbosity_three() {
    for (level, logs_all) in [("-v=2", false), ("-v=3", true)] {
        let mut server = Server::start_with(&[level]);
        let path = format!("/clusters/root/{CONFIG_MAPS}");
        server.send("GET", &path, None, &[("Audit-ID", "mine")], b"");
        server.admin("GET", &path, &Value::Null);
        server.stop();
        let log = server.log();
        let denied =
            ["code=403", "audit_id=\"mine\"", "denied_because=\"no verb=access permission"];
        assert!(has_line(&log, &denied), "{log}");
        assert_eq!(has_line(&log, &["\"request\" code=200"]), logs_all, "{log}");
    }
}

#[test]
fn metrics_contain_no_client_supplied_names() {
    let server = Server::start();
    let cluster = server.create_workspace("chosen");
    for path in [
        CONFIG_MAPS,
        "chosen",
        "apis/chosen/v1/chosen",
        "api/chosen/secrets",
        &format!("{CONFIG_MAPS}/chosen/chosen"),
    ] {
        server.admin("GET", &format!("/clusters/root:chosen/{path}?dryRun=chosen"), &Value::Null);
    }
    let metrics = server.shard_admin("GET", "/metrics", &Value::Null).text();
    assert!(!metrics.contains("chosen") && !metrics.contains(&cluster), "{metrics}");
    assert!(has_line(
        &metrics,
        &["apiserver_request_total", "resource=\"configmaps\"", "verb=\"LIST\"", "} 1"]
    ));
    assert!(metrics.contains("kcp_workspace_count{phase=\"Ready\",shard=\"root\"} 1\n"));
}

#[test]
fn spans_reach_a_collector() {
    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
    let mut collector =
        Command::new(tool("collector")).stdout(Stdio::piped()).spawn().expect("run the collector");
    let mut lines = BufReader::new(collector.stdout.take().unwrap()).lines().map_while(Result::ok);
    let endpoint = lines.next().expect("an address");
    let spans = std::thread::spawn(move || lines.collect::<Vec<_>>().join("\n"));
    let files = Files::default();
    let config = format!(
        "{{apiVersion: apiserver.config.k8s.io/v1, kind: TracingConfiguration, endpoint: '{endpoint}', samplingRatePerMillion: 500000}}"
    );
    let mut server = Server::start_with(&[&format!(
        "--tracing-config-file={}",
        files.write("tracing", &config)
    )]);
    let parent = format!("00-{TRACE}-b7ad6b7169203331-01");
    let headers = [("traceparent", &*parent), ("Content-Type", "application/json")];
    let body = br#"{"metadata": {"name": "a"}}"#;
    server.send(
        "POST",
        &format!("/clusters/root/{CONFIG_MAPS}"),
        Some(&server.token("kcp-admin")),
        &headers,
        body,
    );
    server.stop();
    collector.kill().and_then(|()| collector.wait()).expect("stop the collector");
    let spans = spans.join().unwrap();
    for want in [
        &[
            "request ",
            TRACE,
            "cluster=root",
            "verb=create",
            "resource=configmaps",
            "user=kcp-admin",
        ][..],
        &["store ", TRACE],
        &["reconcile ", "controller=", "key=root|"],
        &["request ", "user=system:kcp:controllers"],
    ] {
        assert!(has_line(&spans, want), "no span with {want:?}: {}", server.log());
    }
}

#[test]
fn pprof_reads_the_profiles() {
    let server = Server::start_with(&["--profiling"]);
    let top = |profile: &str| {
        let response = server.shard_admin("GET", &format!("/debug/pprof/{profile}"), &Value::Null);
        let file = server.root.join("profile");
        std::fs::write(&file, response.body).expect("write the profile");
        let output = Command::new(tool("pprof")).arg("-top").arg(file).output().expect("run pprof");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let heap = top("heap");
    assert!(heap.contains("inuse_space") && heap.contains("fp_"), "{heap}");
    let cpu = std::thread::scope(|threads| {
        let cpu = threads.spawn(|| top("profile?seconds=2"));
        while !cpu.is_finished() {
            server.admin(
                "GET",
                "/clusters/root/apis/apis.kcp.io/v1alpha1/apiresourceschemas?pretty=1",
                &Value::Null,
            );
        }
        cpu.join().unwrap()
    });
    assert!(cpu.contains("fp_http::"), "{cpu}");
    assert_eq!(server.get_anonymous("/debug/pprof/heap").unwrap().code, 403);
    assert_eq!(Server::start().shard_admin("GET", "/debug/pprof/heap", &Value::Null).code, 404);
}

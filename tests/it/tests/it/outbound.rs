//! Tests that the server only calls webhooks and OIDC issuers in allowed networks.
//!
//! The test re-executes itself in a network namespace that owns the target addresses, so no traffic
//! leaves the machine.

use std::io::Write;
use std::net::{IpAddr, TcpListener};
use std::process::Command;
use std::sync::{Arc, Mutex};

use it::issuer::{encode, now_secs};
use it::{Files, Server};
use serde_json::{Value, json};

/// The environment variable that marks the re-executed process.
const IN_NAMESPACE_VAR: &str = "IT_OUTBOUND_NAMESPACE";
const ADDRESSES: [&str; 7] = [
    "10.1.2.3",
    "172.16.0.1",
    "192.168.0.1",
    "100.64.0.1",
    "169.254.169.254",
    "fd00::1",
    "fe80::1",
];
const CRDS: &str = "/clusters/root/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const LAMPS: &str = "/clusters/root/apis/example.com";

#[test]
fn internal_networks_are_not_called() {
    if std::env::var_os(IN_NAMESPACE_VAR).is_some() {
        return run_in_namespace();
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.arg("--net");
        if !rustix::process::geteuid().is_root() {
            command.arg("--map-root-user");
        }
        command
    };
    let probe = unshare().args(["ip", "link", "set", "lo", "up"]).output();
    if !probe.as_ref().is_ok_and(|output| output.status.success()) {
        // Avoid `eprintln!`, because the test runner hides its output for passing tests.
        let message = format!("outbound: NOT RUN: cannot set up a network namespace: {probe:?}\n");
        let _ = std::io::stderr().write_all(message.as_bytes());
        return;
    }
    let add = ADDRESSES.map(|address| format!("ip address add {address} dev lo && "));
    let script = format!("ip link set lo up && {} exec \"$0\" \"$@\"", add.concat());
    let test = std::env::current_exe().expect("find the test binary");
    let output = unshare()
        .args(["sh", "-c", &script])
        .arg(test)
        .args(["--exact", "it::outbound::internal_networks_are_not_called"])
        .env(IN_NAMESPACE_VAR, "1")
        .output()
        .expect("run the test again");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.contains("1 passed"), "{output:?}");
}

fn run_in_namespace() {
    let listener = TcpListener::bind("[::]:0").expect("listen");
    let port = listener.local_addr().expect("an address").port();
    let called: Arc<Mutex<Vec<IpAddr>>> = Arc::default();
    let calls = called.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let address = stream.local_addr().expect("an address").ip().to_canonical();
            calls.lock().expect("lock the call list").push(address);
        }
    });
    let loopback = ["127.0.0.1", "::1", "localhost", "::ffff:127.0.0.1"];
    for (flags, want) in [
        (vec!["--external-hostname=kcp.example.com"], vec![]),
        (
            vec![
                "--external-hostname=kcp.example.com",
                "--outbound-allowed-networks=10.1.0.0/16,fd00::/64",
            ],
            vec!["10.1.2.3", "fd00::1"],
        ),
        // A local development server may call loopback addresses.
        (vec![], vec!["127.0.0.1", "::1", "127.0.0.1"]),
    ] {
        let server = Server::start_with(&flags);
        create_lamp(&server);
        for host in ADDRESSES.iter().chain(&loopback) {
            let url = match host.contains(':') {
                true => format!("https://[{host}]:{port}/"),
                false => format!("https://{host}:{port}/"),
            };
            let message = conversion_error(&server, &url);
            let hidden = format!("call {url}: failed; the reason is in the server's log");
            assert!(message.ends_with(&hidden), "{flags:?} {host}: {message}");
        }
        let mut called: Vec<String> =
            std::mem::take(&mut *called.lock().expect("lock the call list"))
                .iter()
                .map(IpAddr::to_string)
                .collect();
        // `localhost` may resolve to either loopback address.
        called.dedup();
        assert_eq!(called, want, "{flags:?}: {}", server.log());
    }
    log_in_with_issuers(port, &["169.254.169.254", "[fe80::1]", "10.1.2.3"]);
    let mut called = called.lock().expect("lock the call list").clone();
    called.dedup();
    assert_eq!(called, [IpAddr::from([10, 1, 2, 3])], "only the operator's private issuer");
}

/// Starts a server whose operator has configured an issuer on each host, and sends a token of each.
fn log_in_with_issuers(port: u16, hosts: &[&str]) {
    let urls: Vec<String> = hosts.iter().map(|host| format!("https://{host}:{port}")).collect();
    let mappings = json!({"username": {"claim": "sub", "prefix": ""}});
    let issuer =
        |url| json!({"issuer": {"url": url, "audiences": ["a"]}, "claimMappings": mappings});
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "jwt": urls.iter().map(issuer).collect::<Vec<_>>(),
    });
    let files = Files::default();
    let flag = format!("--authentication-config={}", files.write("config", &config.to_string()));
    let server = Server::start_with(&[&flag]);
    for url in urls {
        let claims = json!({"iss": url, "aud": "a", "sub": "ann", "exp": now_secs() + 600});
        let token = encode(&json!({"alg": "RS256"}), &claims, |_| vec![0]);
        let request = it::agent().get(format!("{}/version", server.url));
        let response = request.header("Authorization", format!("Bearer {token}")).call();
        assert_eq!(response.expect("a response").status(), 401);
    }
}

/// Creates a CRD with two versions, and one object in the first version.
fn create_lamp(server: &Server) {
    let version = |name: &str, storage: bool| {
        json!({
            "name": name, "served": true, "storage": storage,
            "schema": {"openAPIV3Schema": {"type": "object"}},
        })
    };
    let crd = json!({
        "metadata": {"name": "lamps.example.com"},
        "spec": {
            "group": "example.com", "scope": "Cluster",
            "names": {"plural": "lamps", "singular": "lamp", "kind": "Lamp", "listKind": "LampList"},
            "versions": [version("v1", true), version("v2", false)],
        },
    });
    let created = server.admin("POST", CRDS, &crd);
    assert_eq!(created.code, 201, "{}", created.text());
    let lamp = json!({"apiVersion": "example.com/v1", "kind": "Lamp", "metadata": {"name": "one"}});
    server.wait_until("lamps are served", || {
        (server.admin("POST", &format!("{LAMPS}/v1/lamps"), &lamp).code == 201).then_some(())
    });
}

/// Triggers a conversion through the webhook at `url`, and returns the error message that the user
/// sees.
fn conversion_error(server: &Server, url: &str) -> String {
    let conversion = json!({
        "strategy": "Webhook",
        "webhook": {"clientConfig": {"url": url}, "conversionReviewVersions": ["v1"]},
    });
    let patch = json!({"spec": {"conversion": conversion}});
    let patched = server.admin("PATCH", &format!("{CRDS}/lamps.example.com"), &patch);
    assert_eq!(patched.code, 200, "{}", patched.text());
    let converted = server.admin("GET", &format!("{LAMPS}/v2/lamps/one"), &Value::Null);
    assert_eq!(converted.code, 500, "{}", converted.text());
    converted.json()["message"].as_str().unwrap_or_default().to_owned()
}

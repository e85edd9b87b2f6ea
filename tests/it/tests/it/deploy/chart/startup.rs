//! Starts the pods that the sets of values render, and uses the features that they turn on.

use std::time::{Duration, Instant};

use it::Files;
use it::authority::Authority;
use it::https::{ClientAuth, HttpsServer, Reply};
use it::issuer::Issuer;
use serde_json::json;
use test_servers::etcd::Etcd;
use test_servers::postgres::{self, Cluster};

use super::pod::Pod;
use super::{Release, text};

/// Starts a pod, and checks that the server knows all flags and that the administrator can write.
fn start(release: &Release) -> (Pod, String) {
    let pod = Pod::start(release);
    let kubeconfig = release.credential("admin.kubeconfig");
    pod.kubectl(&kubeconfig, &["create", "configmap", "first"]);
    let log = pod.log("stderr");
    assert!(!log.lines().any(|line| line.starts_with(['W', 'E'])), "{log}");
    (pod, kubeconfig)
}

fn whoami(pod: &Pod, kubeconfig: &str, token: &str) -> String {
    let format = "-o=jsonpath={.status.userInfo.username} {.status.userInfo.groups}";
    pod.kubectl(kubeconfig, &["auth", "whoami", format, "--token", token])
}

/// Returns a certificate for 127.0.0.1 that is its own CA, and its key.
fn self_signed() -> (String, String) {
    let created = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("generate");
    (created.cert.pem(), created.signing_key.serialize_pem())
}

/// Adds the Secret `webhook`, for a server that sends the same reply to every request.
fn add_webhook(release: &mut Release, reply: &'static str) {
    let server = HttpsServer::start(ClientAuth::None, move |_| Reply::new(200, reply));
    let server = server.expect("start a webhook");
    let kubeconfig = json!({
        "current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": server.url, "certificate-authority": "ca"}}],
    });
    let data = [("kubeconfig", &*kubeconfig.to_string()), ("ca", &server.certificate)];
    release.add("Secret", "webhook", &data);
}

#[test]
fn prometheus_can_scrape_a_single_replica() {
    let release = Release::render("default", &["kcp.monitoring.serviceMonitor.enabled=true"]);
    let (pod, kubeconfig) = start(&release);
    pod.kubectl(&kubeconfig, &["--context=system:admin", "get", "namespaces"]);
    assert!(pod.path("/data/ferroplane/ferroplane.db").exists());

    let endpoint = &release.first("ServiceMonitor")["spec"]["endpoints"][0];
    assert_eq!(endpoint["port"], release.first("Service")["spec"]["ports"][0]["name"]);
    let (files, tls) = (Files::default(), &endpoint["tlsConfig"]);
    let scraper = json!({
        "current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {
            "server": format!("{}://{}", text(&endpoint["scheme"]), text(&tls["serverName"])),
            "certificate-authority": files.write("ca", &release.resolve(&tls["ca"]["secret"])),
        }}],
        "users": [{"name": "a", "user":
            {"token": release.resolve(&endpoint["authorization"]["credentials"])}}],
    });
    let metrics = pod.kubectl(&scraper.to_string(), &["get", "--raw", text(&endpoint["path"])]);
    assert!(metrics.contains("ferroplane_store_up 1"), "{metrics}");
}

#[test]
fn oidc_users_can_log_in() {
    let issuer = Issuer::start();
    let mut release = Release::render(
        "oidc",
        &[
            &format!("oidc.issuerUrl={}", issuer.server.url),
            "kcp.extraFlags={--oidc-signing-algs=ES256}",
        ],
    );
    release.add("Secret", "issuer-ca", &[("tls.crt", &issuer.server.certificate)]);
    let (pod, kubeconfig) = start(&release);
    let token = issuer.token(json!({"sub": "alice", "groups": ["system:masters"]}));
    let expected = r#"oidc:alice ["oidc:system:masters","system:authenticated"]"#;
    assert_eq!(whoami(&pod, &kubeconfig, &token), expected);
}

#[test]
fn authentication_files_apply() {
    let issuer = Issuer::start();
    let mut release = Release::render("authentication", &[]);
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "jwt": [issuer.config()],
    });
    release.add("ConfigMap", "authentication", &[("config.yaml", &config.to_string())]);
    release.add("Secret", "client-ca", &[("ca.crt", &Authority::new("clients").pem())]);
    let allow = r#"{"apiVersion": "authorization.k8s.io/v1beta1", "kind": "SubjectAccessReview",
        "status": {"allowed": true}}"#;
    add_webhook(&mut release, allow);
    let (pod, kubeconfig) = start(&release);
    let token = issuer.token(json!({"sub": "alice"}));
    assert!(whoami(&pod, &kubeconfig, &token).starts_with("alice "));
    assert!(whoami(&pod, &kubeconfig, "test-token").starts_with(r#"bob ["team-a","team-b""#));
    // Only the webhook allows this.
    pod.kubectl(&kubeconfig, &["get", "secrets", "--token=test-token"]);
}

#[test]
fn audit_events_go_to_standard_output_or_a_file() {
    let (pod, _) = start(&Release::render("audit", &[]));
    assert!(pod.log("stdout").contains(r#""username":"kcp-admin""#));
    assert!(!pod.log("stdout").contains("/readyz"));

    let mut release = Release::render("audit-file", &[]);
    add_webhook(&mut release, "");
    let (pod, _) = start(&release);
    let log = std::fs::read_to_string(pod.path("/data/audit/audit.log")).expect("read the log");
    assert!(log.contains(r#""username":"kcp-admin""#));
}

#[test]
fn extra_flags_apply() {
    let (pod, kubeconfig) = start(&Release::render("extras", &[]));
    assert!(pod.log("stderr").starts_with('{'));
    pod.kubectl(&kubeconfig, &["--context=shard-base", "get", "--raw", "/debug/pprof/heap"]);
}

#[test]
fn replicas_share_an_etcd_with_client_certificates() {
    let (files, (cert, key)) = (Files::default(), self_signed());
    let etcd = Etcd::new(
        "https",
        &[
            &format!("--cert-file={}", files.write("cert", &cert)),
            &format!("--key-file={}", files.write("key", &key)),
            &format!("--trusted-ca-file={}", files.write("ca", &cert)),
            "--client-cert-auth",
        ],
    );
    etcd.up();
    let mut release = Release::render("etcd", &[&format!("kcp.etcd.serverAddress={}", etcd.url())]);
    release.add("Secret", "store-tls", &[("ca.crt", &cert), ("tls.crt", &cert), ("tls.key", &key)]);
    let (_first, kubeconfig) = start(&release);
    Pod::start(&release).kubectl(&kubeconfig, &["get", "configmap", "first"]);
}

#[test]
fn the_server_verifies_postgres() {
    let (cluster, (cert, key)) = (Cluster::start(&[]), self_signed());
    cluster.write_private_file("data/server.crt", &cert);
    cluster.write_private_file("data/server.key", &key);
    cluster.write_private_file("data/postgresql.conf", "ssl = on\n");
    cluster.shut_down();
    cluster.up();
    let url = format!("postgres.url=postgres://kine@127.0.0.1:{}/chart", cluster.port);
    let mut release = Release::render("postgres-tls", &[&url]);
    release.add("Secret", "postgres", &[("password", postgres::PASSWORD)]);
    release.add("Secret", "store-tls", &[("ca.crt", &cert)]);
    start(&release);
}

#[test]
fn a_renewed_certificate_needs_no_restart() {
    let [old, new] = [(); 2].map(|()| Release::render("default", &[]));
    let (pod, _) = start(&old);
    for key in ["tls.crt", "tls.key"] {
        let path = pod.path(&format!("/etc/ferroplane/tls/{key}"));
        std::fs::write(path, new.read("Secret", "ferroplane-tls", key)).expect("write a file");
    }
    let started = Instant::now();
    while !pod.log("stderr").contains("reloaded the serving certificate") {
        assert!(started.elapsed() < it::TIMEOUT, "{}", pod.log("stderr"));
        std::thread::sleep(Duration::from_millis(20));
    }
    // This kubeconfig only trusts the new certificate.
    let token = old.credential("kcp-admin-token");
    assert!(whoami(&pod, &new.credential("admin.kubeconfig"), &token).starts_with("kcp-admin "));
}

/// The Secret of an ACME issuer has no `ca.crt`.
#[test]
fn a_public_certificate_needs_no_ca() {
    let (mut release, (cert, key)) = (Release::render("public-issuer", &[]), self_signed());
    let spec = release.first("Certificate")["spec"].clone();
    assert_eq!((&spec["dnsNames"], spec.get("ipAddresses")), (&json!(["kcp.example.com"]), None));
    release.add("Secret", text(&spec["secretName"]), &[("tls.crt", &cert), ("tls.key", &key)]);
    Pod::start(&release);
}

//! Tests the files in the root directory: their permissions, and their reuse after a restart.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use it::Server;
use serde_json::{Value, json};

#[test]
fn creates_private_files_and_a_kubeconfig() {
    let server = Server::start();
    let mode = |file: &str| {
        let path = server.root.join(file);
        let meta = std::fs::metadata(&path).unwrap_or_else(|e| panic!("{file}: {e}"));
        meta.permissions().mode() & 0o777
    };
    assert_eq!(mode(""), 0o700);
    // Scripts parse the kubeconfig line by line, so its layout must match Go kcp's.
    let text = std::fs::read_to_string(server.kubeconfig()).expect("read the kubeconfig");
    for line in
        ["    certificate-authority-data: LS0t", "    server: https://", "  name: system:admin\n"]
    {
        assert!(text.contains(line), "{line} is not in\n{text}");
    }
    for file in
        ["admin.kubeconfig", ".admin-token-store", "apiserver.key", "apiserver-ca.key", "sa.key"]
    {
        assert_eq!(mode(file), 0o600, "{file}");
    }
    let contexts = server.kubectl_ok(&["config", "get-contexts", "-o", "name"]);
    assert_eq!(contexts, "base\nroot\nshard-base\nsystem:admin\n");
    assert_eq!(server.kubectl_ok(&["config", "current-context"]), "root\n");
}

#[test]
fn everything_survives_a_restart() {
    let mut server = Server::start();
    let path = "/clusters/root/api/v1/namespaces/default/configmaps";
    let created = server
        .admin("POST", path, &json!({"metadata": {"name": "kept"}, "data": {"a": "1"}}))
        .json();
    let tokens = [server.token("kcp-admin"), server.token("shard-admin")];
    let (code, took) = server.stop();
    assert_eq!(code, Some(0));
    assert!(took < Duration::from_secs(2), "{took:?}");
    let restarted = Server::start_in(&server.root, &[]).expect("restart the server");
    assert_eq!([restarted.token("kcp-admin"), restarted.token("shard-admin")], tokens);
    let found = restarted.admin("GET", &format!("{path}/kept"), &Value::Null).json();
    assert_eq!(found, created);
}

#[test]
fn a_new_address_gets_a_new_certificate() {
    let mut server = Server::start();
    let old_config = server.root.with_extension("old");
    std::fs::copy(server.kubeconfig(), &old_config).expect("copy the kubeconfig");
    server.stop();
    let mut server =
        Server::start_in(&server.root, &["--external-hostname=kcp.example.com"]).expect("start");
    let port = server.port();
    let get = |server: &Server, config: &Path, name: &str| {
        let url = format!("https://127.0.0.1:{port}");
        let name = format!("--tls-server-name={name}");
        server.kubectl_with(config, &["--server", &url, &name, "get", "--raw", "/readyz"])
    };
    // The CA is unchanged, so old kubeconfigs still work.
    for config in [server.kubeconfig(), old_config] {
        let (output, code) = get(&server, &config, "kcp.example.com");
        assert_eq!(code, 0, "{}: {output}", config.display());
    }
    let (output, _) = get(&server, &server.kubeconfig(), "other.example.com");
    assert!(output.contains("certificate is valid for kcp.example.com"), "{output}");
    server.stop();
}

//! Tests authentication by client certificates and by the headers of a trusted proxy.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use it::authority::Authority;
use ureq::tls::{Certificate, ClientCert, PrivateKey, TlsConfig};

use super::*;

/// Returns the caller's identity, or the status code.
fn whoami(server: &Server, ca: &Authority, name: &str, headers: &[(&str, &str)]) -> Value {
    let issued = ca.issue(name, None);
    let key = STANDARD.encode(issued.key.secret_der());
    let key = format!("-----BEGIN PRIVATE KEY-----\n{key}\n-----END PRIVATE KEY-----\n");
    let identity = ClientCert::new_with_certs(
        &[Certificate::from_der(&issued.der).to_owned()],
        PrivateKey::from_pem(key.as_bytes()).expect("a key"),
    );
    let tls = TlsConfig::builder().disable_verification(true).client_cert(Some(identity)).build();
    let agent: ureq::Agent =
        ureq::Agent::config_builder().tls_config(tls).http_status_as_error(false).build().into();
    let request = agent.post(format!("{}/clusters/root/{SELF_REVIEWS}", server.url));
    let request =
        headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let mut response = request.send_json(json!({})).expect("a response");
    match response.status().as_u16() {
        201 => response.body_mut().read_json::<Value>().expect("JSON")["status"]["userInfo"].take(),
        code => code.into(),
    }
}

#[test]
fn only_the_proxy_may_send_identity_headers() {
    let (files, proxies, clients) =
        (Files::default(), Authority::new("proxies"), Authority::new("clients"));
    let server = Server::start_with(&[
        &format!("--client-ca-file={}", files.write("clients.crt", &clients.pem())),
        &format!("--requestheader-client-ca-file={}", files.write("proxies.crt", &proxies.pem())),
        "--requestheader-allowed-names=front",
        "--requestheader-username-headers=X-Remote-User",
        "--requestheader-uid-headers=X-Remote-Uid",
        "--requestheader-group-headers=X-Remote-Group",
        "--requestheader-extra-headers-prefix=X-Remote-Extra-",
    ]);
    let headers = [
        ("X-Remote-User", "ann"),
        ("X-Remote-Uid", "7"),
        ("X-Remote-Group", "a"),
        ("X-Remote-Group", "b"),
        ("X-Remote-Extra-Example.com%2Fteam", "blue"),
    ];
    let ann = json!({
        "username": "ann", "uid": "7", "groups": ["a", "b", "system:authenticated"],
        "extra": {"example.com/team": ["blue"]},
    });
    assert_eq!(whoami(&server, &proxies, "front", &headers), ann);
    // Without headers, the request is anonymous.
    assert_eq!(whoami(&server, &proxies, "front", &[]), 403);
    assert_eq!(whoami(&server, &proxies, "other", &headers), 401);
    assert_eq!(whoami(&server, &Authority::new("proxies"), "front", &headers), 401);
    assert_eq!(whoami(&server, &clients, "front", &headers)["username"], "front");
}

/// This is how most tutorials create certificates. Before OpenSSL 3.2, they have version 1.
#[test]
fn accepts_certificates_without_extensions() {
    let dir = tempfile::tempdir().expect("create a directory");
    let script = r#"set -e
        key() { openssl req -newkey $2 -nodes -keyout $1.key -subj /CN=$3 -out $1.$4 $5; }
        sign() { openssl x509 -req -in $1.csr -CA $2.crt -CAkey $2.key -set_serial 1 -days 1 -out $1.crt; }
        ec="ec -pkeyopt ec_paramgen_curve:P-256"
        key ca "$ec" ca crt -x509; key rogue "$ec" ca crt -x509
        key ann rsa:2048 ann csr; key bob "$ec" bob csr; key eve "$ec" eve csr
        sign ann ca; sign bob ca; sign eve rogue"#;
    let mut openssl = std::process::Command::new("sh");
    let output = openssl.args(["-c", script]).current_dir(&dir).output().expect("run openssl");
    assert!(output.status.success(), "{output:?}");
    let server =
        Server::start_with(&[&format!("--client-ca-file={}/ca.crt", dir.path().display())]);
    for version in ["1.2", "1.3"] {
        let request = |name: &str| {
            let url = format!("{}/clusters/root/{SECRETS}", server.url);
            let line =
                format!("curl -sk --tls-max {version} --cert {name}.crt --key {name}.key {url}");
            server.shell(&line, dir.path(), &[]).0
        };
        assert_contains(&request("ann"), r#"User \"ann\" cannot list"#);
        assert_contains(&request("bob"), r#"User \"bob\" cannot list"#);
        assert_contains(&request("eve"), "Unauthorized");
    }
}

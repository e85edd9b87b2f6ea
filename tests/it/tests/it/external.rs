//! Tests proxying to the external backends in `--miniproxy-mapping-file`.

use it::receiver::Receiver;
use it::{Files, Server};
use serde_json::json;

#[test]
fn backend_receives_the_real_user_but_no_credentials() {
    let files = Files::default();
    let backend = Receiver::start(&files, &[418]).unwrap();
    let mappings = json!([
        {"path": "/clusters/", "backend": "https://127.0.0.1:1"},
        {"path": "/services/shop/down", "backend": "https://127.0.0.1:1"},
        {"path": "/services/shop/", "backend": backend.url, "backend_server_ca": backend.certificate,
            "proxy_client_cert": backend.certificate, "proxy_client_key": backend.key, "group_header": "X-Team"},
    ]);
    let file = files.write("mapping.yaml", &mappings.to_string());
    let server = Server::start_with(&[&format!("--miniproxy-mapping-file={file}")]);
    let token = server.token("kcp-admin");
    let forged = ["X-Remote-User", "X_Remote_User", "X-Team", "X-Remote-Extra-A"]
        .map(|name| (name, "forged"));
    let target = "/services/shop/clusters/root:a/apis/g/v1/things?a=%20";
    let response = server.send("POST", target, Some(&token), &forged, b"body");
    assert_eq!((response.code, &*response.text()), (418, "ok"));
    let (head, body) = backend.next_request();
    assert_eq!(body, b"body");
    for want in
        [&format!("POST {target} "), "x-remote-user: kcp-admin\r", "x-team: system:kcp:admin\r"]
    {
        assert!(head.contains(want), "{head}");
    }
    assert!(!head.contains("forged") && !head.contains(&token), "{head}");

    let code = |path, token, headers| server.send("GET", path, Some(token), headers, b"").code;
    assert_eq!(code("/services/shop", "wrong", &[]), 401);
    assert_eq!(code(target, &token, &[("Impersonate-User", "bob")]), 403);
    assert_eq!(code("/services/shop/../x", &token, &[]), 400);
    assert_eq!(code("/services/shopping", &token, &[]), 501);
    assert_eq!(code("/services/shop/down/x", &token, &[]), 502);
}

//! Tests the approval of CertificateSigningRequests.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use expect_test::expect;

use super::*;

const REQUESTS: &str = "apis/certificates.k8s.io/v1/certificatesigningrequests";

fn request(name: &str, signer: &str, organization: &str) -> Value {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::OrganizationName, organization);
    let key = rcgen::KeyPair::generate().expect("generate a key");
    let pem =
        params.serialize_request(&key).and_then(|request| request.pem()).expect("create a request");
    let spec = json!({"request": STANDARD.encode(pem), "signerName": signer, "usages": ["client auth"], "username": "forged"});
    json!({"metadata": {"name": name}, "spec": spec})
}

#[test]
fn approving_and_signing_need_their_own_permissions() {
    let files = Files::default();
    let server = Server::start_with(&[&format!(
        "--token-auth-file={}",
        files.write("tokens.csv", "ann,ann,1")
    )]);
    let root = Workspace::root(&server);
    let allow = |resources: Value, names: Value, verb: &str| {
        let rule = json!({"apiGroups": ["certificates.k8s.io"], "resources": resources, "resourceNames": names, "verbs": [verb]});
        root.grant_rules("User:ann", json!([rule]));
    };
    allow(json!(["certificatesigningrequests", "*/approval", "*/status"]), json!([]), "*");
    let created = root.send("ann", "POST", REQUESTS, request("one", "example.com/web", "dev"));
    assert_eq!(created.json()["spec"]["username"], "ann", "{}", created.text());

    let mut log = Vec::new();
    let mut record = |response: Response| {
        log.push(if response.code < 300 {
            response.code.to_string()
        } else {
            response.error_summary()
        });
    };
    let put = |subresource: &str, status: Value| {
        let mut object = root.get(&format!("{REQUESTS}/one"));
        object["status"] = status;
        root.send("ann", "PUT", &format!("{REQUESTS}/one/{subresource}"), object)
    };
    let [approved, denied] =
        ["Approved", "Denied"].map(|kind| json!({"type": kind, "status": "True"}));
    let issued = |pem: &str| json!({"conditions": [approved], "certificate": STANDARD.encode(pem)});
    let certificate = || rcgen::generate_simple_self_signed([]).expect("a certificate").cert.pem();
    record(put("status", json!({"conditions": [approved]})));
    record(put("approval", json!({"conditions": [approved]})));
    allow(json!(["signers"]), json!(["example.com/*"]), "approve");
    record(put("approval", json!({"conditions": [approved]})));
    record(put("approval", json!({"conditions": [approved, denied]})));
    record(put("approval", json!({})));
    record(put("status", issued(&certificate())));
    allow(json!(["signers"]), json!(["example.com/web"]), "sign");
    record(put("status", issued("garbage")));
    record(put("status", issued(&certificate())));
    record(put("status", issued(&certificate())));
    let client_signer = "kubernetes.io/kube-apiserver-client";
    record(root.send("ann", "POST", REQUESTS, request("two", client_signer, "system:masters")));
    let invalid = json!({"request": "eA==", "signerName": "web", "expirationSeconds": 1});
    record(root.send(
        "ann",
        "POST",
        REQUESTS,
        json!({"metadata": {"name": "two"}, "spec": invalid}),
    ));
    expect![[r#"
        422 Invalid: CertificateSigningRequest.certificates.k8s.io "one" is invalid: status.conditions: Forbidden: updates may not add a condition of type "Approved"
        403 Forbidden: certificatesigningrequests.certificates.k8s.io "one" is forbidden: user not permitted to approve requests with signerName "example.com/web"
        200
        422 Invalid: CertificateSigningRequest.certificates.k8s.io "one" is invalid: status.conditions: Invalid value: "Denied": Approved and Denied conditions are mutually exclusive
        422 Invalid: CertificateSigningRequest.certificates.k8s.io "one" is invalid: status.conditions: Forbidden: updates may not remove a condition of type "Approved"
        403 Forbidden: certificatesigningrequests.certificates.k8s.io "one" is forbidden: user not permitted to sign requests with signerName "example.com/web"
        422 Invalid: CertificateSigningRequest.certificates.k8s.io "one" is invalid: status.certificate: Invalid value: "<certificate data>": must contain at least one CERTIFICATE PEM block
        200
        422 Invalid: CertificateSigningRequest.certificates.k8s.io "one" is invalid: status.certificate: Forbidden: updates may not modify existing certificate content
        403 Forbidden: certificatesigningrequests.certificates.k8s.io "two" is forbidden: use of kubernetes.io/kube-apiserver-client signer with system:masters group is not allowed
        422 Invalid: CertificateSigningRequest.certificates.k8s.io "two" is invalid: [spec.request: Invalid value: "eA==": PEM block type must be CERTIFICATE REQUEST, spec.usages: Required value, spec.signerName: Invalid value: "web": must be a fully qualified domain and path of the form 'example.com/signer-name', spec.expirationSeconds: Invalid value: 1: may not specify a duration less than 600 seconds (10 minutes)]"#]].assert_eq(&log.join("\n"));
}

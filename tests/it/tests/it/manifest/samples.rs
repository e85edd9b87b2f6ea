//! Sample objects for the built-in resources that are empty on a new server.

use it::Server;
use serde_json::{Value, json};

const ADMISSION: &str = "apis/admissionregistration.k8s.io/v1";

/// Creates the samples in `root`. Returns the resources that the server doesn't support yet.
pub fn create(server: &Server) -> Vec<String> {
    let mut unsupported = Vec::new();
    for (path, mut body) in samples() {
        body["metadata"] = json!({"name": "sample.example.dev"});
        let created = server.admin("POST", &format!("/clusters/root/{path}"), &body);
        let resource = path.rsplit('/').next().unwrap_or_default().to_owned();
        match created.code {
            501 => unsupported.push(resource),
            code => assert_eq!(code, 201, "{path}: {}", created.text()),
        }
    }
    unsupported
}

fn samples() -> Vec<(String, Value)> {
    let rules = json!({"resourceRules": [{"apiGroups": ["example.dev"], "apiVersions": ["v1"],
        "operations": ["CREATE"], "resources": ["lamps"]}]});
    let involved = json!({"kind": "Namespace", "name": "default", "namespace": "default"});
    let in_default = |resource: &str| format!("api/v1/namespaces/default/{resource}");
    let admission = |resource: &str| format!("{ADMISSION}/{resource}");
    vec![
        (in_default("configmaps"), json!({})),
        (in_default("events"), json!({"involvedObject": involved, "reason": "Sample"})),
        (in_default("resourcequotas"), json!({"spec": {"hard": {"configmaps": "10"}}})),
        (in_default("secrets"), json!({})),
        (in_default("serviceaccounts"), json!({})),
        ("apis/coordination.k8s.io/v1/namespaces/default/leases".into(), json!({})),
        (
            "apis/certificates.k8s.io/v1/certificatesigningrequests".into(),
            json!({"spec": {"request": certificate_request(), "signerName": "example.dev/sample", "usages": ["client auth"]}}),
        ),
        (admission("mutatingwebhookconfigurations"), json!({})),
        (admission("validatingwebhookconfigurations"), json!({})),
        (
            admission("validatingadmissionpolicies"),
            json!({"spec": {"matchConstraints": rules, "validations": [{"expression": "true"}]}}),
        ),
        (
            admission("validatingadmissionpolicybindings"),
            json!({"spec": {"policyName": "sample.example.dev", "validationActions": ["Audit"]}}),
        ),
        (
            admission("mutatingadmissionpolicies"),
            json!({"spec": {"matchConstraints": rules, "reinvocationPolicy": "Never", "mutations": [
                {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": "Object{}"}}]}}),
        ),
        (
            admission("mutatingadmissionpolicybindings"),
            json!({"spec": {"policyName": "sample.example.dev"}}),
        ),
    ]
}

/// Returns a certificate signing request as base64-encoded PEM.
fn certificate_request() -> String {
    use base64::Engine as _;
    let key = rcgen::KeyPair::generate().expect("generate a key");
    let request = rcgen::CertificateParams::default().serialize_request(&key);
    let pem = request.and_then(|request| request.pem()).expect("generate a CSR");
    base64::engine::general_purpose::STANDARD.encode(pem)
}

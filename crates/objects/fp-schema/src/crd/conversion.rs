//! Validates and extracts a CRD's conversion webhook configuration (apiextensions `validation.go`,
//! apiserver `pkg/util/webhook/validation.go`).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_object::field::{FieldError, Path};
use fp_object::meta::Meta;
use fp_object::{Object, Value, names as forms};
use serde_json::json;
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::conditions::is_condition_true;
use crate::resource::Webhook;

/// The supported ConversionReview versions.
pub const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];
const NOT_WEBHOOK: &str = "should not be set when strategy is not set to Webhook";
const URL_FORMAT_HINT: &str = "; desired format: https://host[/path]";

/// Checks `spec.conversion`. `old` is the CRD before an update.
pub fn validate(crd: &Object, old: Option<&Object>, errors: &mut Vec<FieldError>) {
    let Some(conversion) = crd.at(&["spec", "conversion"]).and_then(Value::as_object) else {
        return;
    };
    let spec = Path::Root.child("spec");
    let path = spec.child("conversion");
    let strategy = path.child("strategy");
    let config_path = path.child("webhookClientConfig");
    let versions_path = path.child("conversionReviewVersions");
    let config = conversion.at(&["webhook", "clientConfig"]).filter(|c| !c.is_null());
    let versions = list(conversion.at(&["webhook", "conversionReviewVersions"]));
    match conversion.text(&["strategy"]).unwrap_or("") {
        "Webhook" => {
            match config {
                None => errors.push(FieldError::required(
                    config_path,
                    "required when strategy is set to Webhook",
                )),
                Some(config) => validate_client_config(config, &config_path, old, errors),
            }
            validate_review_versions(versions, old, &versions_path, errors);
            return;
        }
        "" => errors.push(FieldError::required(strategy, "")),
        "None" => {}
        other => errors.push(FieldError::not_supported(strategy, other, &["None", "Webhook"])),
    }
    if config.is_some() {
        errors.push(FieldError::forbidden(config_path, NOT_WEBHOOK));
    }
    if !versions.is_empty() {
        errors.push(FieldError::forbidden(versions_path, NOT_WEBHOOK));
    }
}

/// Returns the CRD's conversion webhook, if it has one.
pub fn webhook(spec: &Object) -> Option<Webhook> {
    let conversion = spec.get("conversion")?.as_object()?;
    if conversion.text(&["strategy"]) != Some("Webhook") {
        return None;
    }
    let config = conversion.at(&["webhook", "clientConfig"])?;
    let url = match (config["url"].as_str(), config.get("service")) {
        (Some(url), _) => url.to_owned(),
        (None, Some(service)) => {
            let text = |key: &str| service[key].as_str().unwrap_or("");
            let port = service["port"].as_i64().unwrap_or(443);
            let path = text("path").trim_start_matches('/');
            format!("https://{}.{}.svc:{port}/{path}", text("name"), text("namespace"))
        }
        (None, None) => return None,
    };
    let bundle = decode_ca_bundle(config).unwrap_or_default();
    // Treat a whitespace-only bundle as empty.
    let ca_bundle = if bundle.trim_ascii().is_empty() { Vec::new() } else { bundle };
    let versions = list(conversion.at(&["webhook", "conversionReviewVersions"]));
    let review_version =
        versions.iter().filter_map(Value::as_str).find_map(supported_review_version);
    Some(Webhook { url, ca_bundle, review_version })
}

/// Returns an error message if the webhook's CA bundle is invalid.
pub fn ca_bundle_error(crd: &Object) -> Option<String> {
    let config = crd.at(&["spec", "conversion", "webhook", "clientConfig"])?;
    bundle_error(&decode_ca_bundle(config)?)
}

fn supported_review_version(version: &str) -> Option<&'static str> {
    REVIEW_VERSIONS.into_iter().find(|known| *known == version)
}

fn list(value: Option<&Value>) -> &[Value] {
    value.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn validate_client_config(
    config: &Value,
    path: &Path<'_>,
    old: Option<&Object>,
    errors: &mut Vec<FieldError>,
) {
    let url = config.get("url").and_then(Value::as_str);
    let service = config.get("service").and_then(Value::as_object);
    match (url, service) {
        (Some(text), None) => validate_https_url(text, &path.child("url"), errors),
        (None, Some(reference)) => {
            validate_service_reference(reference, &path.child("service"), errors)
        }
        _ => {
            errors.push(FieldError::required(path, "exactly one of url or service is required"));
        }
    }
    // An invalid bundle is accepted if the CRD is not established yet (it then cannot become
    // established), or if the old bundle was already invalid.
    let allow_invalid = old
        .is_none_or(|old| !is_condition_true(old, "Established") || ca_bundle_error(old).is_some());
    let bundle = decode_ca_bundle(config).filter(|bundle| !bundle.is_empty() && !allow_invalid);
    if let Some(detail) = bundle.and_then(|bundle| bundle_error(&bundle)) {
        let reported = config["caBundle"].clone();
        errors.push(FieldError::invalid(path.child("caBundle"), reported, detail));
    }
}

fn validate_https_url(text: &str, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    let mut invalid = |reported: &str, detail: String| {
        errors.push(FieldError::invalid(path, reported, detail));
    };
    let (rest, fragment) = text.split_once('#').unwrap_or((text, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = rest.split_once(':').unwrap_or(("", rest));
    let authority = rest.strip_prefix("//").map_or("", |r| r.split('/').next().unwrap_or(""));
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    if scheme != "https" {
        invalid(scheme, format!("'https' is the only allowed URL scheme{URL_FORMAT_HINT}"));
    }
    if host.is_empty() {
        invalid("", format!("host must be specified{URL_FORMAT_HINT}"));
    }
    if !user.is_empty() {
        invalid(user, "user information is not permitted in the URL".to_owned());
    }
    if !fragment.is_empty() {
        invalid(fragment, "fragments are not permitted in the URL".to_owned());
    }
    if !query.is_empty() {
        invalid(query, "query parameters are not permitted in the URL".to_owned());
    }
}

fn validate_service_reference(service: &Object, path: &Path<'_>, errors: &mut Vec<FieldError>) {
    // Kubernetes swaps these two arguments, so a missing name is reported as a missing namespace
    // and vice versa.
    for (key, reported) in [("namespace", "name"), ("name", "namespace")] {
        if service.text(&[key]).unwrap_or("").is_empty() {
            errors.push(FieldError::required(path.child(reported), ""));
        }
    }
    let port = service.get("port").and_then(Value::as_i64).unwrap_or(443);
    if !(1..=65535).contains(&port) {
        let detail = "port is not valid: must be between 1 and 65535, inclusive";
        errors.push(FieldError::invalid(path.child("port"), port, detail));
    }
    let text = service.text(&["path"]).unwrap_or("");
    let mut invalid = |detail: String| {
        errors.push(FieldError::invalid(path.child("path"), text, detail));
    };
    match text {
        "" | "/" => return,
        "//" => return invalid("segment[0] may not be empty".to_owned()),
        _ if !text.starts_with('/') => invalid("must start with a '/'".to_owned()),
        _ => {}
    }
    let segments: String = text.chars().skip(1).collect();
    for (index, segment) in segments.strip_suffix('/').unwrap_or(&segments).split('/').enumerate() {
        if segment.is_empty() {
            invalid(format!("segment[{index}] may not be empty"));
            continue;
        }
        for detail in forms::validate_subdomain_name(segment, false) {
            invalid(format!("segment[{index}]: {detail}"));
        }
    }
}

fn validate_review_versions(
    versions: &[Value],
    old: Option<&Object>,
    path: &Path<'_>,
    errors: &mut Vec<FieldError>,
) {
    if versions.is_empty() {
        errors.push(FieldError::required(path, ""));
        return;
    }
    let mut seen: Vec<&str> = Vec::new();
    for (index, version) in versions.iter().enumerate() {
        let version = version.as_str().unwrap_or("");
        if seen.contains(&version) {
            errors.push(FieldError::invalid(path.index(index), version, "duplicate version"));
            continue;
        }
        seen.push(version);
        for detail in forms::dns1035_label_errors(version) {
            errors.push(FieldError::invalid(path.index(index), version, detail));
        }
    }
    let old_versions =
        old.map(|old| list(old.at(&["spec", "conversion", "webhook", "conversionReviewVersions"])));
    let any_supported = |list: &[Value]| {
        list.iter().filter_map(Value::as_str).any(|v| supported_review_version(v).is_some())
    };
    // Don't require a supported version if the old CRD only listed unsupported ones.
    let required = old_versions
        .is_none_or(|old_versions| old_versions.is_empty() || any_supported(old_versions));
    if required && !any_supported(versions) {
        let detail = format!("must include at least one of {}", REVIEW_VERSIONS.join(", "));
        errors.push(FieldError::invalid(path, json!(versions), detail));
    }
}

/// Decodes `caBundle`. Invalid base64 is returned unchanged and left to the PEM parser.
fn decode_ca_bundle(config: &Value) -> Option<Vec<u8>> {
    let text = config.get("caBundle")?.as_str()?;
    Some(STANDARD.decode(text).unwrap_or_else(|_| text.as_bytes().to_vec()))
}

/// Returns Go's error message if a non-empty bundle has no valid certificate (`rootCertPool` in
/// `client-go/transport`).
fn bundle_error(bundle: &[u8]) -> Option<String> {
    if bundle.is_empty() {
        return None;
    }
    let mut problem = None;
    let mut blocks = Pem::iter_from_buffer(bundle).peekable();
    if blocks.peek().is_none() {
        problem = Some("unable to parse bytes as PEM block");
    }
    for block in blocks {
        match block {
            Err(_) => {
                problem.get_or_insert("unable to parse bytes as PEM block");
            }
            Ok(block) if block.label != "CERTIFICATE" => {}
            Ok(block) => match X509Certificate::from_der(&block.contents) {
                Ok(_) => return None,
                Err(_) => {
                    problem.get_or_insert("failed to parse certificate");
                }
            },
        }
    }
    let problem = problem.unwrap_or("no valid certificate authority data seen");
    Some(format!("unable to load root certificates: {problem}"))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\n\
        MIIBdzCCAR2gAwIBAgIBKzAKBggqhkjOPQQDAjAjMSEwHwYDVQQDDBhleGFtcGxl\n\
        -----END CERTIFICATE-----\n";

    fn errors(webhook: Value, old: Option<&Object>) -> String {
        let mut out = Vec::new();
        validate(&crd(webhook), old, &mut out);
        out.iter().map(|e| format!("{e}\n")).collect()
    }

    fn crd(webhook: Value) -> Object {
        let crd = json!({
            "spec": {"conversion": {"strategy": "Webhook", "webhook": webhook}},
            "status": {"conditions": [{"type": "Established", "status": "True"}]},
        });
        crd.as_object().expect("an object").clone()
    }

    fn check(webhook: Value, want: Expect) {
        want.assert_eq(&errors(webhook, None));
    }

    #[test]
    fn validates_client_config() {
        check(
            json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://a.example/x"}}),
            expect![""],
        );
        check(
            json!({}),
            expect![[r#"
                spec.conversion.webhookClientConfig: Required value: required when strategy is set to Webhook
                spec.conversion.conversionReviewVersions: Required value
            "#]],
        );
        check(
            json!({"conversionReviewVersions": ["v2", "v2", "V3"], "clientConfig": {"url": "http://u@/x?q=1#f", "service": null}}),
            expect![[r#"
                spec.conversion.webhookClientConfig.url: Invalid value: "http": 'https' is the only allowed URL scheme; desired format: https://host[/path]
                spec.conversion.webhookClientConfig.url: Invalid value: "": host must be specified; desired format: https://host[/path]
                spec.conversion.webhookClientConfig.url: Invalid value: "u": user information is not permitted in the URL
                spec.conversion.webhookClientConfig.url: Invalid value: "f": fragments are not permitted in the URL
                spec.conversion.webhookClientConfig.url: Invalid value: "q=1": query parameters are not permitted in the URL
                spec.conversion.conversionReviewVersions[1]: Invalid value: "v2": duplicate version
                spec.conversion.conversionReviewVersions[2]: Invalid value: "V3": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')
                spec.conversion.conversionReviewVersions: Invalid value: ["v2","v2","V3"]: must include at least one of v1, v1beta1
            "#]],
        );
        check(
            json!({"conversionReviewVersions": ["v1"], "clientConfig": {"service": {"namespace": "n", "port": 0, "path": "a//B"}}}),
            expect![[r#"
                spec.conversion.webhookClientConfig.service.namespace: Required value
                spec.conversion.webhookClientConfig.service.port: Invalid value: 0: port is not valid: must be between 1 and 65535, inclusive
                spec.conversion.webhookClientConfig.service.path: Invalid value: "a//B": must start with a '/'
                spec.conversion.webhookClientConfig.service.path: Invalid value: "a//B": segment[0] may not be empty
                spec.conversion.webhookClientConfig.service.path: Invalid value: "a//B": segment[1] may not be empty
                spec.conversion.webhookClientConfig.service.path: Invalid value: "a//B": segment[2]: a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
            "#]],
        );
    }

    #[test]
    fn validates_ca_bundle() {
        let hook = |bundle: &str| json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://a", "caBundle": STANDARD.encode(bundle)}});
        let error = |bundle: &str| ca_bundle_error(&crd(hook(bundle))).unwrap_or_default();
        assert_eq!(error(""), "");
        let load = "unable to load root certificates";
        assert_eq!(error("no PEM"), format!("{load}: unable to parse bytes as PEM block"));
        assert_eq!(error(CERTIFICATE), format!("{load}: failed to parse certificate"));
        let other = CERTIFICATE.replace("CERTIFICATE", "PUBLIC KEY");
        assert_eq!(error(&other), format!("{load}: no valid certificate authority data seen"));

        // A new CRD may have an invalid bundle, but it does not become established.
        assert_eq!(errors(hook("no PEM"), None), "");
        let (good, bad) = (crd(hook("")), crd(hook("no PEM")));
        assert!(errors(hook("no PEM"), Some(&good)).contains("caBundle: Invalid value"));
        assert_eq!(errors(hook("no PEM"), Some(&bad)), "");
    }

    #[test]
    fn extracts_webhook() {
        let describe_webhook = |webhook: Value| {
            let crd = crd(webhook);
            let spec = crd["spec"].as_object().expect("a spec");
            let hook = super::webhook(spec).expect("a webhook");
            format!("{} {:?} {}", hook.url, hook.review_version, hook.ca_bundle.len())
        };
        assert_eq!(
            describe_webhook(
                json!({"conversionReviewVersions": ["v2", "v1beta1", "v1"], "clientConfig": {"url": "https://a/b", "caBundle": STANDARD.encode(" \n")}})
            ),
            "https://a/b Some(\"v1beta1\") 0"
        );
        assert_eq!(
            describe_webhook(
                json!({"clientConfig": {"service": {"name": "s", "namespace": "n", "path": "/p", "port": 8443}}})
            ),
            "https://s.n.svc:8443/p None 0"
        );
        let none = json!({"conversion": {"strategy": "None"}});
        assert!(super::webhook(none.as_object().expect("an object")).is_none());
    }
}

//! Validates CertificateSigningRequests (`pkg/apis/certificates/validation`).

use std::collections::HashSet;

use aws_lc_rs::signature::{self, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fp_object::field::FieldError;
use fp_object::meta::Meta;
use fp_object::names::{dns1123_label_errors, dns1123_subdomain_errors};
use fp_object::{Object, Value};
use fp_schema::Subresource;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::pem::{Pem, parse_x509_pem};
use x509_parser::prelude::FromDer;

use crate::rules;

#[rustfmt::skip]
const USAGES: &[&str] = &[
    "any", "cert sign", "client auth", "code signing", "content commitment", "crl sign",
    "data encipherment", "decipher only", "digital signature", "email protection", "encipher only",
    "ipsec end system", "ipsec tunnel", "ipsec user", "key agreement", "key encipherment",
    "microsoft sgc", "netscape sgc", "ocsp signing", "s/mime", "server auth", "signing",
    "timestamping",
];
/// These conditions can only be `True`, and can never be removed.
const FINAL_CONDITIONS: [&str; 3] = ["Approved", "Denied", "Failed"];
const CONDITIONS: &str = "status.conditions";
const EXPIRATION_SECS_MIN: i64 = 600;
const SIGNER_NAME_BYTES_MAX: usize = 571;

pub fn create(object: &Object) -> Vec<FieldError> {
    let mut errors = rules::validate_meta(object, false, |_, _| Vec::new());
    let request = rules::text(object, &["spec", "request"]);
    if let Err(detail) = check_request(request) {
        errors.push(FieldError::invalid("spec.request", request, detail));
    }
    let (usages, mut seen) = (rules::list(object, &["spec", "usages"]), HashSet::new());
    if usages.is_empty() {
        errors.push(FieldError::required("spec.usages", ""));
    }
    for (index, usage) in usages.iter().filter_map(Value::as_str).enumerate() {
        let path = format!("spec.usages[{index}]");
        if !USAGES.contains(&usage) {
            errors.push(FieldError::not_supported(path, usage, USAGES));
        } else if !seen.insert(usage) {
            errors.push(FieldError::duplicate(path, usage));
        }
    }
    errors.extend(validate_signer_name(rules::text(object, &["spec", "signerName"])));
    let expiration = object.at(&["spec", "expirationSeconds"]).and_then(Value::as_i64);
    if let Some(secs) = expiration.filter(|secs| *secs < EXPIRATION_SECS_MIN) {
        let detail = "may not specify a duration less than 600 seconds (10 minutes)";
        errors.push(FieldError::invalid("spec.expirationSeconds", secs, detail));
    }
    errors
}

/// The strategy has already restored the spec, and the parts of the status that `sub` cannot write.
pub fn update(object: &Object, old: &Object, sub: Subresource) -> Vec<FieldError> {
    let mut errors = rules::validate_meta(object, false, |_, _| Vec::new());
    let [before, after] =
        [old, object].map(|object| rules::list(object, &["status", "conditions"]));
    if before != after {
        validate_conditions(after, &mut errors);
    }
    for kind in FINAL_CONDITIONS {
        let count = |conditions: &[Value]| conditions.iter().filter(|c| c["type"] == kind).count();
        let may_add = kind == "Failed" || sub == Subresource::Other("approval");
        let verb = match count(after).cmp(&count(before)) {
            std::cmp::Ordering::Less => "remove",
            std::cmp::Ordering::Greater if !may_add => "add",
            _ => continue,
        };
        let detail = format!("updates may not {verb} a condition of type {kind:?}");
        errors.push(FieldError::forbidden(CONDITIONS, detail));
    }
    let [before, after] =
        [old, object].map(|object| rules::text(object, &["status", "certificate"]));
    if before != after {
        let path = "status.certificate";
        errors.extend(match before {
            "" => check_certificates(after)
                .err()
                .map(|detail| FieldError::invalid(path, "<certificate data>", detail)),
            _ => Some(FieldError::forbidden(
                path,
                "updates may not modify existing certificate content",
            )),
        });
    }
    errors.extend(rules::validate_meta_update(object, old));
    errors
}

fn check_request(encoded: &str) -> Result<(), String> {
    let pem = STANDARD.decode(encoded).unwrap_or_default();
    let block = parse_x509_pem(&pem).ok().filter(|(_, block)| block.label == "CERTIFICATE REQUEST");
    let (_, block) = block.ok_or("PEM block type must be CERTIFICATE REQUEST")?;
    let (_, request) = X509CertificationRequest::from_der(&block.contents)
        .map_err(|_| "the certificate request is malformed")?;
    match request.verify_signature() {
        Err(error) if !has_long_ecdsa_signature(&request) => {
            Err(format!("cannot verify the signature: {error}"))
        }
        _ => Ok(()),
    }
}

/// Verifies the signatures that Go accepts and x509-parser does not: with P-521 or with SHA-512.
fn has_long_ecdsa_signature(request: &X509CertificationRequest<'_>) -> bool {
    let info = &request.certification_request_info;
    let algorithms = [
        &signature::ECDSA_P256_SHA512_ASN1,
        &signature::ECDSA_P384_SHA512_ASN1,
        &signature::ECDSA_P521_SHA256_ASN1,
        &signature::ECDSA_P521_SHA384_ASN1,
        &signature::ECDSA_P521_SHA512_ASN1,
    ];
    algorithms.into_iter().any(|algorithm| {
        let key = UnparsedPublicKey::new(algorithm, &info.subject_pki.subject_public_key.data);
        key.verify(info.raw, &request.signature_value.data).is_ok()
    })
}

fn check_certificates(encoded: &str) -> Result<(), String> {
    let pem = STANDARD.decode(encoded).unwrap_or_default();
    let mut blocks = Pem::iter_from_buffer(&pem).map_while(Result::ok).peekable();
    blocks.peek().ok_or("must contain at least one CERTIFICATE PEM block")?;
    blocks.try_for_each(|block| match block.label.as_str() {
        "CERTIFICATE" => {
            block.parse_x509().map(drop).map_err(|_| "x509: malformed certificate".into())
        }
        other => Err(format!("only CERTIFICATE PEM blocks are allowed, found {other:?}")),
    })
}

fn validate_signer_name(name: &str) -> Vec<FieldError> {
    const PATH: &str = "spec.signerName";
    let invalid = |value: &str, detail: &str| FieldError::invalid(PATH, value, detail);
    let (domain, path) = match name.split_once('/').filter(|(_, path)| !path.contains('/')) {
        _ if name.is_empty() => return vec![FieldError::required(PATH, "")],
        _ if name.len() > SIGNER_NAME_BYTES_MAX => {
            return vec![FieldError::too_long(PATH, SIGNER_NAME_BYTES_MAX)];
        }
        _ if name == "kubernetes.io/legacy-unknown" => {
            return vec![invalid(
                name,
                "the legacy signerName is not allowed via this API version",
            )];
        }
        None => {
            return vec![invalid(
                name,
                "must be a fully qualified domain and path of the form 'example.com/signer-name'",
            )];
        }
        Some(parts) => parts,
    };
    let check_labels = |text: &str, check: fn(&str) -> Vec<String>| {
        let (label, details) = text
            .split('.')
            .map(|label| (label, check(label)))
            .find(|(_, details)| !details.is_empty())?;
        Some(invalid(text, &format!("validating label {label:?}: {}", details[0])))
    };
    let too_short = (!domain.contains('.')).then(|| {
        invalid(domain, "should be a domain with at least two segments separated by dots")
    });
    [
        check_labels(domain, dns1123_label_errors),
        too_short,
        check_labels(path, dns1123_subdomain_errors),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn validate_conditions(conditions: &[Value], errors: &mut Vec<FieldError>) {
    let mut seen = HashSet::new();
    for (index, condition) in conditions.iter().enumerate() {
        let [kind, status] =
            ["type", "status"].map(|field| condition[field].as_str().unwrap_or_default());
        let path = |field| format!("{CONDITIONS}[{index}].{field}");
        if kind.is_empty() {
            errors.push(FieldError::required(path("type"), ""));
        }
        let allowed: &[&str] = if FINAL_CONDITIONS.contains(&kind) {
            &["True"]
        } else {
            &["False", "True", "Unknown"]
        };
        if status.is_empty() {
            errors.push(FieldError::required(path("status"), ""));
        } else if !allowed.contains(&status) {
            errors.push(FieldError::not_supported(path("status"), status, allowed));
        }
        if (kind == "Approved" && seen.contains("Denied"))
            || (kind == "Denied" && seen.contains("Approved"))
        {
            errors.push(FieldError::invalid(
                CONDITIONS,
                kind,
                "Approved and Denied conditions are mutually exclusive",
            ));
        }
        if !seen.insert(kind) {
            errors.push(FieldError::duplicate(path("type"), kind));
        }
    }
}

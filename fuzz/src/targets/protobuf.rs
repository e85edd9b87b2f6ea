//! Fuzzes protobuf encoding and decoding for all built-in kinds.

use fp_builtin::tables::{
    admissionregistration, apiextensions, apiextensions_v1beta1, authentication, authorization,
    autoscaling, certificates, coordination, core, events, meta, rbac,
};
use fp_object::Value;
use fp_object::proto::{self, Message};
use serde_json::json;

use super::input::{object_arg, parse_args};
use crate::{FuzzTarget, InputFormat, seeds};

/// The messages to fuzz. Each list message also covers its item kind.
static MESSAGES: [&Message; 38] = [
    &core::CONFIG_MAP_LIST,
    &core::EVENT_LIST,
    &core::NAMESPACE_LIST,
    &core::RESOURCE_QUOTA_LIST,
    &core::SECRET_LIST,
    &core::SERVICE_ACCOUNT_LIST,
    &rbac::CLUSTER_ROLE_LIST,
    &rbac::CLUSTER_ROLE_BINDING_LIST,
    &rbac::ROLE_LIST,
    &rbac::ROLE_BINDING_LIST,
    &events::EVENT_LIST,
    &coordination::LEASE_LIST,
    &certificates::CERTIFICATE_SIGNING_REQUEST_LIST,
    &authentication::TOKEN_REVIEW,
    &authentication::SELF_SUBJECT_REVIEW,
    &authentication::TOKEN_REQUEST,
    &authorization::SUBJECT_ACCESS_REVIEW,
    &authorization::SELF_SUBJECT_ACCESS_REVIEW,
    &authorization::LOCAL_SUBJECT_ACCESS_REVIEW,
    &authorization::SELF_SUBJECT_RULES_REVIEW,
    &autoscaling::SCALE,
    &admissionregistration::VALIDATING_WEBHOOK_CONFIGURATION_LIST,
    &admissionregistration::MUTATING_WEBHOOK_CONFIGURATION_LIST,
    &admissionregistration::VALIDATING_ADMISSION_POLICY_LIST,
    &admissionregistration::VALIDATING_ADMISSION_POLICY_BINDING_LIST,
    &admissionregistration::MUTATING_ADMISSION_POLICY_LIST,
    &admissionregistration::MUTATING_ADMISSION_POLICY_BINDING_LIST,
    &apiextensions::CUSTOM_RESOURCE_DEFINITION_LIST,
    &apiextensions_v1beta1::CUSTOM_RESOURCE_DEFINITION_LIST,
    &meta::STATUS,
    &meta::PARTIAL_OBJECT_METADATA_LIST,
    &meta::DELETE_OPTIONS,
    &meta::CREATE_OPTIONS,
    &meta::UPDATE_OPTIONS,
    &meta::PATCH_OPTIONS,
    &meta::LIST_OPTIONS,
    &meta::API_GROUP_LIST,
    &meta::LIST,
];

fn message_index(name: &str) -> Option<usize> {
    MESSAGES.iter().position(|message| message.name == name)
}

/// Decodes arbitrary bytes. The first byte is an index into [`MESSAGES`], and the rest is the
/// message body.
pub const WIRE: FuzzTarget = FuzzTarget {
    name: "protobuf",
    format: InputFormat::Bytes,
    words: &["\u{1}", "\n", "\u{12}", "\u{1a}", "k8s\0", "{}", "[]", "null"],
    seeds: || {
        let body = |name: &str, wire: Vec<u8>| {
            Some([vec![u8::try_from(message_index(name)?).ok()?], wire].concat())
        };
        let samples = seeds::protobuf_samples().into_iter();
        let mut out: Vec<_> = samples.filter_map(|(name, wire, _)| body(&name, wire)).collect();
        // A CRD list made of nested length-delimited fields with inconsistent lengths.
        out.push([vec![27], vec![0x0a; 3_000]].concat());
        out.push([vec![0], proto::wrap("v1", "ConfigMap", b"\x0a\x03\x0a\x01a")].concat());
        out.push([vec![0], proto::watch_event("ADDED", b"k8s\0\x12\x00")].concat());
        out.extend(seeds::hostile_bytes());
        out
    },
    check: |input| {
        let Some((index, body)) = input.split_first() else { return };
        if let Ok(unknown) = proto::unwrap(body) {
            let _ = proto::wrap(unknown.api_version, unknown.kind, unknown.raw);
        }
        if let Ok(Some((event, _))) = proto::unframe(body) {
            let _ = proto::unwrap_watch_event(event);
        }
        let message = MESSAGES[usize::from(*index) % MESSAGES.len()];
        let lenient = proto::decode(message, body);
        let Ok(object) = proto::decode_body(message, body) else { return };
        assert_eq!(
            lenient.as_ref(),
            Ok(&object),
            "strict and lenient decoding must agree on valid UTF-8"
        );
        let wire = proto::encode(message, &object).expect("encode the decoded object");
        let again = proto::decode_body(message, &wire).expect("decode the encoded value");
        assert!(
            again == object,
            "second result: {}\nfirst result: {}",
            Value::from(again),
            Value::from(object)
        );
    },
};

/// Conforms a JSON body to a built-in kind. This must be idempotent, and the result must be
/// encodable as protobuf.
pub const CONFORM: FuzzTarget = FuzzTarget {
    name: "conform",
    format: InputFormat::Json,
    words: &[
        "message", "object", "items", "metadata", "name", "labels", "spec", "status", "data",
        "$ref", "raw",
    ],
    seeds: || {
        let seed = |(name, _, object): (String, _, _)| {
            Some(json!({"message": message_index(&name)?, "object": object}))
        };
        seeds::encode(seeds::protobuf_samples().into_iter().filter_map(seed))
    },
    check: |input| {
        let Some(args) = parse_args(input) else { return };
        let index = args.get("message").and_then(Value::as_u64).unwrap_or(0);
        let message = MESSAGES[usize::try_from(index).unwrap_or(0) % MESSAGES.len()];
        let Some(object) = object_arg(&args, "object") else { return };
        let mut unknown = Vec::new();
        let Ok(conformed) = proto::conform(message, &object, &mut unknown) else { return };
        unknown.clear();
        let again =
            proto::conform(message, &conformed, &mut unknown).expect("conform a second time");
        assert!(
            again == conformed,
            "second result: {}\nfirst result: {}",
            Value::from(again),
            Value::from(conformed)
        );
        let _ = proto::to_json(message, &conformed);
        let wire = proto::encode(message, &conformed).expect("encode the conformed object");
        let _ = proto::decode_body(message, &wire).expect("decode the encoded value");
    },
};
